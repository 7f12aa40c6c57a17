//! Mock daemons: one serves a single connection according to a script, and the other asks a function for each response.

use serde_json::Value;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;
use std::time::Duration;

/// The behaviour of the mock daemon.
#[derive(Clone, Debug, PartialEq)]
pub enum MockBehavior {
    /// There is no socket.
    Absent,
    /// The socket file exists, but nothing listens on it.
    Dead,
    /// The daemon reads the request and closes the connection.
    Closes,
    /// The daemon replies with these lines, then closes the connection.
    Replies(Vec<String>),
    /// The daemon replies with these lines, then stops responding to all clients.
    Hangs(Vec<String>),
}

/// A mock daemon whose socket is in a temporary directory.
pub struct MockDaemon {
    dir: tempfile::TempDir,
    thread: Option<JoinHandle<Vec<String>>>,
}

impl MockDaemon {
    /// Creates the socket and starts the thread that serves it, as far as the script requires them.
    pub fn start(script: MockBehavior) -> MockDaemon {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("control");
        if script == MockBehavior::Absent {
            return MockDaemon { dir, thread: None };
        }

        let listener = UnixListener::bind(&path).expect("bind");
        let hangs = matches!(script, MockBehavior::Hangs(_));
        let lines = match script {
            // Dropping the listener leaves the socket file behind.
            MockBehavior::Absent | MockBehavior::Dead => return MockDaemon { dir, thread: None },
            MockBehavior::Closes => Vec::new(),
            MockBehavior::Replies(lines) | MockBehavior::Hangs(lines) => lines,
        };

        let thread = std::thread::spawn(move || {
            let (mut stream, request) = loop {
                let (stream, _) = listener.accept().expect("accept");
                let mut request = String::new();
                BufReader::new(stream.try_clone().expect("clone")).read_line(&mut request).expect("read");
                // Ignore history requests. Commands that change files send one to record the change, and must also work
                // if it is not answered.
                if !request.starts_with(r#"{"request":"history""#) {
                    break (stream, request);
                }
            };
            if request.is_empty() {
                return Vec::new();
            }

            for line in lines {
                // The client may disconnect before the last reply.
                if stream.write_all(format!("{line}\n").as_bytes()).is_err() {
                    break;
                }
            }
            if hangs {
                stream.set_read_timeout(Some(Duration::from_secs(30))).expect("a deadline");
                stream.read_to_end(&mut Vec::new()).expect("the client disconnects");
            }
            vec![request.trim_end().to_owned()]
        });
        MockDaemon { dir, thread: Some(thread) }
    }

    /// Returns the path of the control socket.
    pub fn socket(&self) -> PathBuf {
        self.dir.path().join("control")
    }

    /// Returns the requests that the daemon received. Call this after the client has exited.
    pub fn requests(mut self) -> Vec<String> {
        let Some(thread) = self.thread.take() else { return Vec::new() };
        // Unblock `accept` in case the client never connected.
        drop(std::os::unix::net::UnixStream::connect(self.socket()));
        thread.join().expect("the scripted daemon")
    }
}

/// The reaction of [`serve`] to a request.
pub enum MockResponse {
    Reply(Value),
    /// The connection stays open without a reply.
    Hang,
    /// The connection is closed without a reply.
    Close,
}

impl MockResponse {
    /// Returns the reply to a command that has succeeded.
    pub fn done() -> MockResponse {
        MockResponse::Reply(serde_json::from_str(&replies("moved").pop().unwrap()).unwrap())
    }
}

/// Listens on `path` until the test program ends, and passes the line of each request to `respond`.
pub fn serve(path: &Path, mut respond: impl FnMut(&str) -> MockResponse + Send + 'static) {
    let listener = UnixListener::bind(path).unwrap();
    std::thread::spawn(move || {
        let mut unanswered = Vec::new();
        for mut stream in listener.incoming().map(Result::unwrap) {
            match respond(&BufReader::new(&stream).lines().next().unwrap().unwrap()) {
                MockResponse::Reply(reply) => writeln!(stream, "{reply}").unwrap(),
                MockResponse::Hang => unanswered.push(stream),
                MockResponse::Close => {}
            }
        }
    });
}

/// Returns the reply lines from replies/NAME.json.
///
/// The file holds one reply, a list of replies, or `{"base": NAME, "patch": {...}}`. The last form takes the status
/// from another file and patches it: objects are merged, and other values are replaced.
pub fn replies(name: &str) -> Vec<String> {
    let value = load_reply(name);
    let list = match value {
        Value::Array(list) => list,
        single => vec![single],
    };
    list.iter().map(Value::to_string).collect()
}

/// Loads replies/NAME.json. If the file is a patch, returns its base with the patch applied.
pub fn load_reply(name: &str) -> Value {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cargo/cli/replies").join(format!("{name}.json"));
    let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let value: Value = serde_json::from_str(&text).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    match (value.get("base").and_then(Value::as_str), value.get("patch")) {
        (Some(base), Some(patch)) => {
            let mut target = load_reply(base);
            merge_json(&mut target["status"], patch);
            target
        }
        _ => value,
    }
}

fn merge_json(target: &mut Value, patch: &Value) {
    match (target, patch) {
        (Value::Object(target), Value::Object(patch)) => {
            for (key, value) in patch {
                merge_json(target.entry(key.clone()).or_insert(Value::Null), value);
            }
        }
        (target, patch) => *target = patch.clone(),
    }
}
