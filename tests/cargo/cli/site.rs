//! A mock daemon with a changeable status, and a `hearth web` process that is connected to it.

use super::daemon::replies;
use hearth_api::{Reply, Request, Status};
use std::io::{BufRead, BufReader, Write};
use std::net::{Shutdown, SocketAddr};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

/// The timeout for any event that a test expects.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

/// A mock daemon that returns the same status to all clients, and sends each change to the watching ones.
pub struct MockStatusDaemon {
    socket_dir: tempfile::TempDir,
    /// The status with its version number, and the condition variable that announces a new version.
    status: Arc<(Mutex<(u64, Status)>, Condvar)>,
    /// All connections that the daemon has accepted.
    pub connections: Arc<Mutex<Vec<UnixStream>>>,
}

impl MockStatusDaemon {
    pub fn start(status: Status) -> MockStatusDaemon {
        let socket_dir = tempfile::tempdir().expect("a directory");
        let listener = UnixListener::bind(socket_dir.path().join("control")).expect("a socket");
        let status = Arc::new((Mutex::new((0, status)), Condvar::new()));
        let connections = Arc::new(Mutex::new(Vec::new()));

        let (shared, accepted) = (status.clone(), connections.clone());
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                accepted.lock().expect("nobody panicked").push(stream.try_clone().expect("a stream"));
                let status = shared.clone();
                std::thread::spawn(move || serve_connection(&stream, &status));
            }
        });
        MockStatusDaemon { socket_dir, status, connections }
    }

    /// Closes all connections, as a restart does.
    pub fn disconnect(&self) {
        self.connections
            .lock()
            .expect("nobody panicked")
            .drain(..)
            .for_each(|stream| _ = stream.shutdown(Shutdown::Both));
    }

    /// Blocks all status queries while the closure runs.
    pub fn while_frozen(&self, run: impl FnOnce()) {
        let _status = self.status.0.lock().expect("nobody panicked");
        run();
    }

    /// Changes the status and notifies the watching clients.
    pub fn update_status(&self, change: impl FnOnce(&mut Status)) {
        let mut status = self.status.0.lock().expect("nobody panicked");
        status.0 += 1;
        change(&mut status.1);
        self.status.1.notify_all();
    }

    /// Changes the status without a notification, as happens with round-trip times and availability ratios.
    pub fn update_status_silently(&self, change: impl FnOnce(&mut Status)) {
        change(&mut self.status.0.lock().expect("nobody panicked").1);
    }

    /// Starts `hearth web` for this daemon, on a free loopback port.
    pub fn start_web_server(&self, clusters: &[String]) -> WebProcess {
        let mut command = Command::new(env!("CARGO_BIN_EXE_hearth"));
        command.args(["web", "--listen", "127.0.0.1:0"]).args(clusters).env("HEARTH_SOCKET", self.socket());
        let mut child = command.stderr(Stdio::piped()).spawn().expect("hearth runs");

        let mut line = String::new();
        BufReader::new(child.stderr.take().expect("a pipe"))
            .read_line(&mut line)
            .expect("the server prints its address");
        let address = line.trim().strip_prefix("hearth: http://").and_then(|tail| tail.strip_suffix('/'));
        WebProcess {
            address: address.and_then(|address| address.parse().ok()).unwrap_or_else(|| panic!("{line}")),
            child,
        }
    }

    pub fn socket(&self) -> PathBuf {
        self.socket_dir.path().join("control")
    }
}

/// A `hearth web` process, which is killed when this value is dropped.
pub struct WebProcess {
    pub address: SocketAddr,
    pub child: Child,
}

impl Drop for WebProcess {
    fn drop(&mut self) {
        // If the process has already exited, the test has already failed because of that.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn serve_connection(stream: &UnixStream, status: &(Mutex<(u64, Status)>, Condvar)) {
    for line in BufReader::new(stream).lines().map_while(Result::ok) {
        answer_request(stream, serde_json::from_str(&line).expect("a request"), status);
    }
}

fn answer_request(mut stream: &UnixStream, request: Request, status: &(Mutex<(u64, Status)>, Condvar)) {
    let mut send = |reply: &Reply| {
        let line = serde_json::to_string(reply).expect("a reply") + "\n";
        stream.write_all(line.as_bytes()).is_ok()
    };

    if let Request::Timeline { .. } = request {
        send(&Reply::Timeline { events: Vec::new(), dropped: 0 });
        return;
    }

    let mut current = status.0.lock().expect("nobody panicked");
    loop {
        let (version, reply) = (current.0, Reply::Status { status: Box::new(current.1.clone()) });
        if !send(&reply) || request == Request::Status {
            return;
        }
        current = status.1.wait_while(current, |current| current.0 == version).expect("nobody panicked");
    }
}

/// Returns a status in which web1 runs everything, including a script with HTML markup in its name.
pub fn sample_status() -> Status {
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
