//! `hearth drill` against a daemon that the test plays: what is measured, and what is put back.

use super::daemon::replies;
use hearth_control::{Reply, Request, Status};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::os::unix::net::{UnixListener, UnixStream};
use std::process::{Command, Output, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const GROUP: &str = "127.0.0.1/8/lo";

/// web1 runs the group, and is asked.
fn status() -> Status {
    let reply = replies("healthy").remove(0);
    let Ok(Reply::Status { mut status }) = serde_json::from_str(&reply) else { panic!("no status: {reply}") };
    status.local = "web1".into();
    status.groups.truncate(1);
    (status.groups[0].id, status.groups[0].node) = (GROUP.into(), Some("web1".into()));
    status.groups[0].resources = vec![GROUP.into()];
    status.fencing = None;
    *status
}

/// One answer. `leaves` is what happens while the group is on its way to web2.
fn answer(mut stream: UnixStream, status: &Mutex<Status>, leaves: &mut impl FnMut()) {
    let mut line = String::new();
    BufReader::new(stream.try_clone().expect("a stream")).read_line(&mut line).expect("a request");
    let mut status = status.lock().expect("nobody panicked");
    let done = Reply::Done { text: String::new(), took_ms: 1, notes: Vec::new() };
    let reply = match serde_json::from_str(&line).expect("a request") {
        Request::Status => Reply::Status { status: Box::new(status.clone()) },
        Request::Drill { .. } => done,
        Request::AsDrill { order } => {
            status.groups[0].node = match *order {
                Request::Standby { .. } => {
                    leaves();
                    Some("web2".into())
                }
                Request::Move { to, .. } => to,
                other => panic!("{other:?}"),
            };
            done
        }
        other => panic!("{other:?}"),
    };
    // One who was killed does not listen any more.
    let _ = writeln!(stream, "{}", serde_json::to_string(&reply).expect("a reply"));
}

/// Runs the drill to its end; says where the group is then. `leaves` gets the process.
fn drill(port: u16, mut leaves: impl FnMut(Pid) + Send + 'static) -> (Output, Option<String>) {
    let folder = tempfile::tempdir().expect("a folder");
    let listener = UnixListener::bind(folder.path().join("control")).expect("a socket");
    let status = Arc::new(Mutex::new(status()));
    let (sender, pid): (_, Receiver<Pid>) = channel();
    let shared = status.clone();
    std::thread::spawn(move || {
        let mut known = None;
        let mut leaves = || leaves(*known.get_or_insert_with(|| pid.recv().expect("a process")));
        for stream in listener.incoming().flatten() {
            answer(stream, &shared, &mut leaves);
        }
    });
    let program = Command::new(env!("CARGO_BIN_EXE_hearth"))
        .args(["drill", GROUP, "--yes", "--json", "--port", &port.to_string(), "--keep"])
        .arg(folder.path().join("drills"))
        .env("HEARTH_SOCKET", folder.path().join("control"))
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("hearth runs");
    sender.send(Pid::from_raw(program.id() as i32)).expect("the daemon runs");
    let output = program.wait_with_output().expect("hearth ends");
    let node = status.lock().expect("nobody panicked").groups[0].node.clone();
    (output, node)
}

/// Harm: who stops a drill with Ctrl-C, or loses the connection, leaves the service on the wrong node.
#[test]
fn what_was_moved_is_put_back_when_the_drill_is_interrupted() {
    for signal in [Signal::SIGINT, Signal::SIGHUP] {
        let port = TcpListener::bind("127.0.0.1:0").and_then(|free| free.local_addr()).expect("a port").port();
        let (output, node) = drill(port, move |pid| kill(pid, signal).expect("it runs"));
        assert_eq!((node.as_deref(), output.status.code()), (Some("web1"), Some(1)), "{output:?}");
        assert!(
            String::from_utf8_lossy(&output.stderr).contains("interrupted: 127.0.0.1/8/lo is on web1"),
            "{output:?}"
        );
    }
}

/// Harm: the drill says that clients waited for 40 ms, since the address was there, while the service took a minute to start.
#[test]
fn clients_wait_until_the_service_answers() {
    const DOWN: Duration = Duration::from_millis(400);
    let mut service = Some(TcpListener::bind("127.0.0.1:0").expect("a port"));
    let place = service.as_ref().expect("it listens").local_addr().expect("a port");
    let (output, _) = drill(place.port(), move |_| {
        drop(service.take());
        std::thread::sleep(DOWN);
        service = Some(TcpListener::bind(place).expect("the same port"));
    });
    let record: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let waited = record["steps"][0]["waited_ms"].as_u64().expect("a figure");
    assert!(waited >= DOWN.as_millis() as u64, "{record}");
    assert_eq!(record["served"], true);
}
