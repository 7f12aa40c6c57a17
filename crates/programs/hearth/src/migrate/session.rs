//! The ssh connections to the helpers. They stay open, so that a step reaches all nodes within milliseconds.

use super::protocol::{HelperRequest, HelperResponse, NodeFacts};
use crate::error::{CliError, Exit};
use crate::output::quote_argument;
use crate::remote::SshHost;
use hearth_import::FileSource;
use std::io::{BufRead, BufReader, Read, Write};
use std::path::Path;
use std::process::Child;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

/// The timeout for a helper's response, which is longer than any step takes.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(300);

/// The ssh connection to the helper on one node.
pub(super) struct HelperSession {
    host: SshHost,
    child: Child,
    lines: Receiver<Vec<u8>>,
}

/// The sessions with all nodes, and the state of each node when the command began.
pub(super) struct NodeSessions {
    pub(super) sessions: Vec<HelperSession>,
    pub(super) facts: Vec<NodeFacts>,
}

pub(super) fn unexpected_response() -> CliError {
    CliError::new(Exit::Error, "a node sent an unexpected response")
        .help("install the same release of Hearth everywhere")
}

impl HelperSession {
    fn open(name: &str) -> Result<HelperSession, CliError> {
        let host = SshHost::new(name)?;
        let mut child = host.spawn("hearth migrate-node")?;

        let (sender, lines) = channel();
        if let Some(output) = child.stdout.take() {
            std::thread::spawn(move || {
                BufReader::new(output).split(b'\n').map_while(Result::ok).try_for_each(|line| sender.send(line))
            });
        }
        Ok(HelperSession { host, child, lines })
    }

    fn send(&mut self, request: &HelperRequest) {
        let line = serde_json::to_string(request).unwrap_or_default() + "\n";
        // Ignore write errors. A broken connection is detected later, when the response does not arrive.
        let _ = self.child.stdin.as_mut().map(|input| input.write_all(line.as_bytes()));
    }

    fn receive(&mut self) -> Result<HelperResponse, CliError> {
        loop {
            let Ok(line) = self.lines.recv_timeout(RESPONSE_TIMEOUT) else { return Err(self.connection_lost()) };
            // Skip lines that are not JSON responses, because a login script may print to stdout.
            match serde_json::from_slice(&line) {
                Ok(HelperResponse::Failed(reason)) => {
                    return Err(CliError::new(Exit::Error, format!("{}: {reason}", self.host.name())));
                }
                Ok(response) => return Ok(response),
                Err(_) => {}
            }
        }
    }

    /// Kills ssh, and returns an error that includes its standard error output.
    fn connection_lost(&mut self) -> CliError {
        let _ = self.child.kill();
        let mut stderr_text = String::new();
        let _ = self.child.stderr.take().map(|mut errors| errors.read_to_string(&mut stderr_text));

        let detail = match stderr_text.trim() {
            "" => String::new(),
            text => format!(": {text}"),
        };
        CliError::new(Exit::Error, format!("{} does not respond{detail}", self.host.name()))
    }

    pub(super) fn call(&mut self, request: &HelperRequest) -> Result<HelperResponse, CliError> {
        self.send(request);
        self.receive()
    }
}

impl Drop for HelperSession {
    /// Closes the helper's input, which makes the helper carry out its pending fallback and exit.
    fn drop(&mut self) {
        drop(self.child.stdin.take());
        let _ = self.lines.recv_timeout(Duration::from_secs(2));
        let _ = (self.child.kill(), self.child.wait());
    }
}

impl FileSource for HelperSession {
    fn read(&mut self, path: &Path) -> anyhow::Result<String> {
        match self.call(&HelperRequest::Read(path.to_owned()))? {
            HelperResponse::Text(text) => Ok(text),
            _ => Err(unexpected_response().into()),
        }
    }

    fn list(&mut self, directory: &Path) -> anyhow::Result<Vec<String>> {
        match self.call(&HelperRequest::List(directory.to_owned()))? {
            HelperResponse::Names(names) => Ok(names),
            _ => Err(unexpected_response().into()),
        }
    }
}

impl NodeSessions {
    pub(super) fn open(hosts: &[String]) -> Result<NodeSessions, CliError> {
        let mut nodes = NodeSessions { sessions: Vec::new(), facts: Vec::new() };
        for host in hosts {
            let mut session = HelperSession::open(host)?;
            let help = |error: CliError| {
                error.help(format!(
                    "this command must work without a prompt: ssh {} hearth --version",
                    quote_argument(host)
                ))
            };
            let HelperResponse::Facts(facts) = session.call(&HelperRequest::Survey).map_err(help)? else {
                return Err(unexpected_response());
            };
            if facts.version != env!("CARGO_PKG_VERSION") {
                return Err(unexpected_response());
            }

            nodes.sessions.push(session);
            nodes.facts.push(*facts);
        }
        Ok(nodes)
    }

    pub(super) fn names(&self) -> String {
        self.facts.iter().map(|facts| facts.name.as_str()).collect::<Vec<_>>().join(", ")
    }

    /// Sends a request to all nodes at once, and returns their responses or the first error.
    pub(super) fn call_all(&mut self, request: &HelperRequest) -> Result<Vec<HelperResponse>, CliError> {
        self.sessions.iter_mut().for_each(|session| session.send(request));
        // Receive every response before returning an error, so that all sessions stay in step.
        let responses: Vec<_> = self.sessions.iter_mut().map(HelperSession::receive).collect();
        responses.into_iter().collect()
    }
}
