//! A daemon whose status changes, and `hearth web` in front of it.

use super::daemon::replies;
use hearth_control::{Reply, Request, Status};
use std::io::{BufRead, BufReader, Write};
use std::net::{Shutdown, SocketAddr};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

/// Longest wait for anything that must happen.
pub const DEADLINE: Duration = Duration::from_secs(20);

/// A daemon that tells everybody the same status, and each change of it to those who watch.
pub struct Daemon {
    folder: tempfile::TempDir,
    status: Arc<(Mutex<(u64, Status)>, Condvar)>,
    /// Every connection that it has accepted.
    pub connections: Arc<Mutex<Vec<UnixStream>>>,
}

impl Daemon {
    pub fn start(status: Status) -> Daemon {
        let folder = tempfile::tempdir().expect("a folder");
        let listener = UnixListener::bind(folder.path().join("control")).expect("a socket");
        let status = Arc::new((Mutex::new((0, status)), Condvar::new()));
        let connections = Arc::new(Mutex::new(Vec::new()));
        let (shared, accepted) = (status.clone(), connections.clone());
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                accepted.lock().expect("nobody panicked").push(stream.try_clone().expect("a stream"));
                let status = shared.clone();
                std::thread::spawn(move || serve(&stream, &status));
            }
        });
        Daemon { folder, status, connections }
    }

    /// Closes all connections, as a restart does.
    pub fn disconnect(&self) {
        self.connections.lock().expect("nobody panicked").drain(..).for_each(|it| _ = it.shutdown(Shutdown::Both));
    }

    /// Answers no status query while the closure runs.
    pub fn while_frozen(&self, run: impl FnOnce()) {
        let _status = self.status.0.lock().expect("nobody panicked");
        run();
    }

    /// Everybody who watches is told.
    pub fn change(&self, change: impl FnOnce(&mut Status)) {
        let mut status = self.status.0.lock().expect("nobody panicked");
        status.0 += 1;
        change(&mut status.1);
        self.status.1.notify_all();
    }

    /// Nobody is told, as of delays and shares of time.
    pub fn drift(&self, change: impl FnOnce(&mut Status)) {
        change(&mut self.status.0.lock().expect("nobody panicked").1);
    }

    /// `hearth web` in front of it.
    pub fn serve(&self, clusters: &[String]) -> Server {
        let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
        command.args(["web", "--listen", "127.0.0.1:0"]).args(clusters).env("HEARTH_SOCKET", self.socket());
        let mut program = command.stderr(Stdio::piped()).spawn().expect("hearth runs");
        let mut line = String::new();
        BufReader::new(program.stderr.take().expect("a pipe")).read_line(&mut line).expect("it says where");
        let place = line.trim().strip_prefix("hearth: http://").and_then(|rest| rest.strip_suffix('/'));
        Server { place: place.and_then(|place| place.parse().ok()).unwrap_or_else(|| panic!("{line}")), program }
    }

    pub fn socket(&self) -> PathBuf {
        self.folder.path().join("control")
    }
}

/// `hearth web` for as long as it is looked at.
pub struct Server {
    pub place: SocketAddr,
    pub program: Child,
}

impl Drop for Server {
    fn drop(&mut self) {
        // One that has ended by itself is a failure that the test has seen already.
        let _ = self.program.kill();
        let _ = self.program.wait();
    }
}

fn serve(stream: &UnixStream, status: &(Mutex<(u64, Status)>, Condvar)) {
    for line in BufReader::new(stream).lines().map_while(Result::ok) {
        answer(stream, serde_json::from_str(&line).expect("a request"), status);
    }
}

fn answer(mut stream: &UnixStream, request: Request, status: &(Mutex<(u64, Status)>, Condvar)) {
    let mut send = |reply: &Reply| {
        let line = serde_json::to_string(reply).expect("a reply") + "\n";
        stream.write_all(line.as_bytes()).is_ok()
    };
    if let Request::Timeline { .. } = request {
        send(&Reply::Timeline { events: Vec::new(), dropped: 0 });
        return;
    }
    let mut now = status.0.lock().expect("nobody panicked");
    loop {
        let (number, told) = (now.0, Reply::Status { status: Box::new(now.1.clone()) });
        if !send(&told) || request == Request::Status {
            return;
        }
        now = status.1.wait_while(now, |now| now.0 == number).expect("nobody panicked");
    }
}

/// web1 runs everything, a script with markup in its name among it.
pub fn status() -> Status {
    let reply = replies("healthy").remove(0);
    let Ok(Reply::Status { mut status }) = serde_json::from_str(&reply) else { panic!("no status: {reply}") };
    status.summary = "All groups run.".into();
    status.local = "web1".into();
    status.groups.truncate(1);
    (status.groups[0].id, status.groups[0].node) = ("10.0.0.50".into(), Some("web1".into()));
    status.resources.truncate(1);
    status.resources[0].group = "10.0.0.50".into();
    status.resources[0].id = "web::<script>alert(1)</script>".into();
    *status
}
