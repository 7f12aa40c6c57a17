//! The ssh connections to the helpers. They stay open, so that a step reaches all nodes within milliseconds.

use super::protocol::{Facts, Request, Response};
use crate::import::Files;
use crate::remote::Host;
use crate::trouble::{Exit, Trouble};
use std::io::{BufRead, BufReader, Read, Write};
use std::path::Path;
use std::process::Child;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

/// Longer than any step takes.
const ANSWER_WITHIN: Duration = Duration::from_secs(300);
const HELPER: &str =
    "if [ \"$(id -u)\" = 0 ]; then exec hearth migrate-node; else exec sudo -n hearth migrate-node; fi";

/// One node.
pub(super) struct Session {
    host: Host,
    child: Child,
    lines: Receiver<String>,
}

/// All nodes, with their state when the command began.
pub(super) struct Nodes {
    pub(super) sessions: Vec<Session>,
    pub(super) facts: Vec<Facts>,
}

pub(super) fn unexpected() -> Trouble {
    Trouble::new(Exit::Error, "a node sent an unexpected response")
        .help("install the same release of Hearth everywhere")
}

impl Session {
    fn open(name: &str) -> Result<Session, Trouble> {
        let host = Host::new(name)?;
        let mut child = host.spawn(HELPER)?;
        let (sender, lines) = channel();
        if let Some(output) = child.stdout.take() {
            std::thread::spawn(move || {
                BufReader::new(output).lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
            });
        }
        Ok(Session { host, child, lines })
    }

    fn send(&mut self, request: &Request) {
        let line = serde_json::to_string(request).unwrap_or_default() + "\n";
        // A broken connection shows when the answer is missing.
        let _ = self.child.stdin.as_mut().map(|input| input.write_all(line.as_bytes()));
    }

    fn receive(&mut self) -> Result<Response, Trouble> {
        loop {
            let Ok(line) = self.lines.recv_timeout(ANSWER_WITHIN) else { return Err(self.lost()) };
            // A login script may print other lines.
            match serde_json::from_str(&line) {
                Ok(Response::Failed(reason)) => {
                    return Err(Trouble::new(Exit::Error, format!("{}: {reason}", self.host.name())));
                }
                Ok(response) => return Ok(response),
                Err(_) => {}
            }
        }
    }

    fn lost(&mut self) -> Trouble {
        let (mut said, _) = (String::new(), self.child.kill());
        let _ = self.child.stderr.take().map(|mut errors| errors.read_to_string(&mut said));
        let said =
            Some(said.trim()).filter(|said| !said.is_empty()).map(|said| format!(": {said}")).unwrap_or_default();
        Trouble::new(Exit::Error, format!("{} does not respond{said}", self.host.name()))
    }

    pub(super) fn ask(&mut self, request: &Request) -> Result<Response, Trouble> {
        self.send(request);
        self.receive()
    }
}

impl Drop for Session {
    /// Closes the helper's input, at which it carries out its pending fallback and exits.
    fn drop(&mut self) {
        drop(self.child.stdin.take());
        let _ = self.lines.recv_timeout(Duration::from_secs(2));
        let _ = (self.child.kill(), self.child.wait());
    }
}

impl Files for Session {
    fn read(&mut self, path: &Path) -> Result<String, String> {
        match self.ask(&Request::Read(path.to_owned())).map_err(|trouble| trouble.text)? {
            Response::Text(text) => Ok(text),
            _ => Err(unexpected().text),
        }
    }

    fn list(&mut self, directory: &Path) -> Result<Vec<String>, String> {
        match self.ask(&Request::List(directory.to_owned())).map_err(|trouble| trouble.text)? {
            Response::Names(names) => Ok(names),
            _ => Err(unexpected().text),
        }
    }
}

impl Nodes {
    pub(super) fn open(hosts: &[String]) -> Result<Nodes, Trouble> {
        let mut nodes = Nodes { sessions: Vec::new(), facts: Vec::new() };
        for host in hosts {
            let mut session = Session::open(host)?;
            let help = |trouble: Trouble| {
                trouble.help(format!("this command must work without a prompt: ssh {host} hearth --version"))
            };
            let Response::Facts(facts) = session.ask(&Request::Survey).map_err(help)? else { return Err(unexpected()) };
            if facts.version != env!("CARGO_PKG_VERSION") {
                return Err(unexpected());
            }
            nodes.sessions.push(session);
            nodes.facts.push(*facts);
        }
        Ok(nodes)
    }

    pub(super) fn names(&self) -> String {
        self.facts.iter().map(|facts| facts.name.as_str()).collect::<Vec<_>>().join(", ")
    }

    /// Sends a request to all nodes at once, and returns their answers or the first error.
    pub(super) fn all(&mut self, request: &Request) -> Result<Vec<Response>, Trouble> {
        self.sessions.iter_mut().for_each(|session| session.send(request));
        let answers: Vec<_> = self.sessions.iter_mut().map(Session::receive).collect();
        answers.into_iter().collect()
    }
}
