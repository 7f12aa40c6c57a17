//! What a real server says of its load: HAProxy's agent protocol, one line of words (`75%`, `ready`, `drain`).

use super::{Checker, span};
use hearth_agents::cancel::Cancel;
use hearth_agents::process::{self, Ending, Invocation};
use hearth_director::balance::{Agent, Check, Load, Pace, Question};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::timeout;

/// How long an agent may take.
const PATIENCE: Duration = Duration::from_secs(2);
const LONGEST: usize = 256;

impl Checker {
    /// Asks an agent about that real server.
    ///
    /// # Errors
    /// It is silent, or says nothing that is known: a few words.
    pub async fn load(&self, server: SocketAddr, agent: &Agent) -> Result<Load, String> {
        let said = match agent {
            Agent::Port(port) => self.line(server, *port).await?,
            Agent::Program(program) => printed(program, server).await?,
        };
        understood(&said).ok_or_else(|| format!("`{}` is not a valid agent response", said.trim()))
    }

    async fn line(&self, server: SocketAddr, port: u16) -> Result<String, String> {
        let pace = Pace { every: PATIENCE, connect: PATIENCE, answer: PATIENCE, fall: 1, rise: 1 };
        let check = Check { ip: server.ip(), port, question: Question::Connect, pace };
        let mut stream = self.connect(&check, port).await?;
        let read = super::read_until(&mut stream, |so_far| so_far.contains(&b'\n') || so_far.len() >= LONGEST);
        let answer = timeout(PATIENCE, read).await.map_err(|_| format!("no response within {}", span(PATIENCE)))?;
        answer.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).map_err(|error| super::plain(&error))
    }
}

async fn printed(program: &str, server: SocketAddr) -> Result<String, String> {
    let invocation = Invocation {
        program: program.into(),
        args: vec![server.ip().to_string().into(), server.port().to_string().into()],
        env: vec![("PATH".into(), super::PATH.into())],
        stdin: None,
        timeout: PATIENCE,
        grace: super::GRACE,
    };
    let finished = process::run(&invocation, Cancel::never()).await.map_err(|error| error.to_string())?;
    match finished.ending {
        Ending::Exited(0) => Ok(finished.said),
        _ => Err(format!("{program} failed")),
    }
}

/// The first line up to its comment; of several words the last one that says anything of weights counts. `maxconn:` has no
/// counterpart here, and health is for checks to say.
fn understood(said: &str) -> Option<Load> {
    let line = said.lines().next()?.split('#').next()?;
    let word = |word: &str| match word.to_ascii_lowercase().as_str() {
        "ready" | "up" => Some(Load::Percent(100)),
        "drain" | "maint" | "down" | "stopped" | "fail" => Some(Load::Percent(0)),
        word => match word.strip_suffix('%') {
            Some(percent) => percent.parse().ok().map(Load::Percent),
            None => word.parse().ok().map(Load::Weight),
        },
    };
    let all: Vec<Load> = line.split([' ', '\t', ',', '\r']).filter_map(word).collect();
    // Whoever is to rest rests, whatever share it would have.
    all.iter()
        .copied()
        .find(|load| *load == Load::Percent(0))
        .or_else(|| all.iter().copied().find(|load| *load != Load::Percent(100)).or(all.first().copied()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agents_are_understood_as_haproxy_understands_them() {
        for (said, load) in [
            ("75%\n", Some(Load::Percent(75))),
            ("ready 50%\r\n", Some(Load::Percent(50))),
            ("up\n", Some(Load::Percent(100))),
            ("drain\n", Some(Load::Percent(0))),
            ("50%, maint # backup\n", Some(Load::Percent(0))),
            ("maxconn:30\n", None),
            ("7\n", Some(Load::Weight(7))),
            ("", None),
            ("\n50%\n", None),
        ] {
            assert_eq!(understood(said), load, "{said:?}");
        }
        assert_eq!(Load::Percent(75).weight(100), 75);
        assert_eq!((Load::Percent(1).weight(1), Load::Percent(0).weight(9), Load::Weight(3).weight(100)), (1, 0, 3));
    }
}
