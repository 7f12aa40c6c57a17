//! Tests of `hearth drill` against a mock daemon: the measured downtime, and the restoration of the original placement.

use super::daemon::replies;
use hearth_api::{FileResult, ProbeReport, Reply, Request, ResponsePeriod, Status};
use hearth_runtime::PortProbe;
use nix::sys::signal::{Signal, kill};
use nix::sys::socket::{Shutdown, shutdown};
use nix::unistd::Pid;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::os::fd::AsRawFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::process::{Command, Output, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const DRILL_GROUP_ID: &str = "127.0.0.1/8/lo";

/// A local service that accepts connections until it is dropped.
struct Service(TcpListener);

impl Service {
    /// Listens on `port`, or on any free port if that is 0.
    fn start(port: u16) -> Service {
        let listener = TcpListener::bind(("127.0.0.1", port)).expect("a port");
        let acceptor = listener.try_clone().expect("a socket");
        std::thread::spawn(move || while acceptor.accept().is_ok() {});
        Service(listener)
    }

    fn port(&self) -> u16 {
        self.0.local_addr().expect("a port").port()
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        shutdown(self.0.as_raw_fd(), Shutdown::Both).expect("a listening socket");
    }
}

/// Returns the status as reported by web1, which runs the group.
fn initial_status() -> Status {
    let reply = replies("healthy").remove(0);
    let Ok(Reply::Status { mut status }) = serde_json::from_str(&reply) else { panic!("no status: {reply}") };
    status.local = "web1".into();
    status.groups.truncate(1);
    (status.groups[0].id, status.groups[0].node) = (DRILL_GROUP_ID.into(), Some("web1".into()));
    status.groups[0].resources = vec![DRILL_GROUP_ID.into()];
    status.fencing = None;
    for (node, name) in status.nodes.iter_mut().zip(["web1", "web2"]) {
        (node.name, node.local) = (name.into(), name == "web1");
    }
    *status
}

/// Returns a peer that probes a local port, and reports the responses as those of another node.
fn measuring_peer(port: u16) -> impl FnMut(&Status) -> Option<FileResult> {
    let probe = PortProbe::start(([127, 0, 0, 1], port).into()).expect("a thread");
    move |_| {
        let report = probe.read_report();
        let periods = report.periods.into_iter().map(|period| ResponsePeriod { is_local: false, ..period }).collect();
        Some(FileResult::Probed(ProbeReport { periods, ..report }))
    }
}

/// Responds to one request. `during_move` is called while the group is moving to web2. If `peer` returns `None`, the
/// request for its report is never answered.
fn answer_request(
    mut stream: UnixStream,
    status: &Mutex<Status>,
    peer: &mut impl FnMut(&Status) -> Option<FileResult>,
    during_move: &mut impl FnMut(),
) {
    let mut line = String::new();
    BufReader::new(stream.try_clone().expect("a stream")).read_line(&mut line).expect("a request");

    let mut status = status.lock().expect("nobody panicked");
    let done = Reply::Done { text: String::new(), took_ms: 1, notes: Vec::new() };
    let reply = match serde_json::from_str(&line).expect("a request") {
        Request::Status => Reply::Status { status: Box::new(status.clone()) },
        Request::Drill { .. } => done,
        Request::Files { .. } => match peer(&status) {
            Some(result) => Reply::Files { result: Box::new(result) },
            None => return std::mem::forget(stream),
        },
        Request::AsDrill { order } => {
            status.groups[0].node = match *order {
                Request::Standby { .. } => {
                    during_move();
                    Some("web2".into())
                }
                Request::Move { to, .. } => to,
                other => panic!("{other:?}"),
            };
            done
        }
        other => panic!("{other:?}"),
    };
    // The client may already have been killed.
    let _ = writeln!(stream, "{}", serde_json::to_string(&reply).expect("a reply"));
}

/// Runs the drill to completion, and returns its output and the group's final node. `during_move` receives the process
/// id of the drill.
fn run_drill(status: Status, port: u16, during_move: impl FnMut(Pid) + Send + 'static) -> (Output, Option<String>) {
    run_drill_with_peer(status, port, measuring_peer(port), during_move)
}

fn run_drill_with_peer(
    status: Status,
    port: u16,
    mut peer: impl FnMut(&Status) -> Option<FileResult> + Send + 'static,
    mut during_move: impl FnMut(Pid) + Send + 'static,
) -> (Output, Option<String>) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let listener = UnixListener::bind(dir.path().join("control")).expect("a socket");
    let status = Arc::new(Mutex::new(status));
    let (sender, pid): (_, Receiver<Pid>) = channel();
    let shared = status.clone();

    std::thread::spawn(move || {
        let mut cached_pid = None;
        let mut during_move = || during_move(*cached_pid.get_or_insert_with(|| pid.recv().expect("a process")));
        for stream in listener.incoming().flatten() {
            answer_request(stream, &shared, &mut peer, &mut during_move);
        }
    });

    let child = Command::new(env!("CARGO_BIN_EXE_hearth"))
        .args(["drill", DRILL_GROUP_ID, "--yes", "--json", "--port", &port.to_string(), "--keep"])
        .arg(dir.path().join("drills"))
        .env("HEARTH_SOCKET", dir.path().join("control"))
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("hearth runs");
    sender.send(Pid::from_raw(child.id() as i32)).expect("the daemon runs");

    let output = child.wait_with_output().expect("hearth ends");
    let node = status.lock().expect("nobody panicked").groups[0].node.clone();
    (output, node)
}

/// Harm: after Ctrl-C or a lost terminal connection, the service is left on the wrong node.
#[test]
fn interrupted_drill_moves_the_group_back() {
    for signal in [Signal::SIGINT, Signal::SIGHUP] {
        let port = TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr()).expect("a port").port();
        let (output, node) =
            run_drill(initial_status(), port, move |pid| kill(pid, signal).expect("the drill is running"));
        assert_eq!((node.as_deref(), output.status.code()), (Some("web1"), Some(1)), "{output:?}");
        assert!(
            String::from_utf8_lossy(&output.stderr).contains("interrupted: 127.0.0.1/8/lo is on web1"),
            "{output:?}"
        );
    }
}

/// Harm: the drill reports 40 ms of downtime because the address was up, although the service took a minute to start.
#[test]
fn downtime_lasts_until_the_service_accepts_connections() {
    const SERVICE_DOWNTIME: Duration = Duration::from_millis(400);
    let mut service = Some(Service::start(0));
    let port = service.as_ref().expect("the service is listening").port();
    let (output, _) = run_drill(initial_status(), port, move |_| {
        drop(service.take());
        std::thread::sleep(SERVICE_DOWNTIME);
        service = Some(Service::start(port));
    });

    let report: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let waited_ms = report["steps"][0]["waited_ms"].as_u64().expect("a number");
    assert!(waited_ms >= SERVICE_DOWNTIME.as_millis() as u64, "{report}");
    assert_eq!(report["served"], true);
}

/// Harm: a cluster whose disk has no fencing can no longer be drilled, or a drill begins in spite of a fault.
#[test]
fn only_a_fault_prevents_a_drill() {
    let service = Service::start(0);
    let port = service.port();
    let mut status = Status { health: "degraded".into(), is_only_unprotected: true, ..initial_status() };
    let (output, _) = run_drill(status.clone(), port, |_| {});
    assert_eq!(output.status.code(), Some(0), "{output:?}");

    (status.health, status.is_only_unprotected) = ("degraded".into(), false);
    let (output, _) = run_drill(status, port, |_| {});
    assert!(String::from_utf8_lossy(&output.stderr).contains("not healthy"), "{output:?}");
}

/// Harm: during an upgrade, the drill passes although no other node has been served, or it waits forever.
#[test]
fn drill_moves_nothing_if_no_peer_can_measure() {
    let service = Service::start(0);
    let port = service.port();
    for response in [Some(FileResult::Failed("that node runs a different version of hearthd".into())), None] {
        let (output, _) = run_drill_with_peer(initial_status(), port, move |_| response.clone(), |_| panic!("a move"));
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(text.contains("could not be verified: web2 cannot measure"), "{output:?}");
        assert_eq!(output.status.code(), Some(2), "{output:?}");
    }
}

/// Harm: the peer stops measuring, and the responses over loopback make the drill pass.
#[test]
fn step_is_not_verified_if_the_peer_stops_measuring() {
    let service = Service::start(0);
    let port = service.port();
    let mut peer = measuring_peer(port);
    let peer = move |status: &Status| match status.groups[0].node.as_deref() {
        Some("web1") => peer(status),
        _ => Some(FileResult::Failed("hearthd is not responding there".into())),
    };
    let (output, node) = run_drill_with_peer(initial_status(), port, peer, |_| {});

    let report: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert!(report["steps"][0]["trouble"].as_str().is_some_and(|it| it.contains("could not be verified")), "{report}");
    assert_eq!((node.as_deref(), output.status.code()), (Some("web1"), Some(1)), "{output:?}");
}
