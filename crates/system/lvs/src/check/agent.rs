//! Queries the load of a real server with HAProxy's agent protocol, whose response is one line of tokens (`75%`,
//! `ready`, `drain`).

use super::{HealthChecker, no_response};
use anyhow::{Context, Result, bail};
use hearth_agents::cancel::Cancel;
use hearth_agents::process::{self, Invocation, Termination};
use hearth_director::balance::{CheckKind, CheckTiming, LoadAgent, ReportedLoad, ServerCheck};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::timeout;

/// The time that an agent has to respond.
const AGENT_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_LINE_LEN: usize = 256;

impl HealthChecker {
    /// Queries an agent for the load of the real server `server`.
    ///
    /// # Errors
    /// Returns a short reason if the agent does not respond, or its response has no known token.
    pub async fn query_load(&self, server: SocketAddr, agent: &LoadAgent) -> Result<ReportedLoad> {
        let response = match agent {
            LoadAgent::Port(port) => self.read_agent_line(server, *port).await?,
            LoadAgent::Program(program) => run_agent_program(program, server).await?,
        };
        parse_agent_response(&response).with_context(|| format!("`{}` is not a valid agent response", response.trim()))
    }

    async fn read_agent_line(&self, server: SocketAddr, port: u16) -> Result<String> {
        let timing = CheckTiming {
            interval: AGENT_TIMEOUT,
            connect_timeout: AGENT_TIMEOUT,
            response_timeout: AGENT_TIMEOUT,
            fall: 1,
            rise: 1,
        };
        let check = ServerCheck { ip: server.ip(), port, kind: CheckKind::Connect, timing };
        let mut stream = self.connect(&check, port).await?;
        let read =
            super::read_until(&mut stream, |received| received.contains(&b'\n') || received.len() >= MAX_LINE_LEN);
        let result = timeout(AGENT_TIMEOUT, read).await.map_err(|_| no_response(AGENT_TIMEOUT))?;
        result.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).map_err(super::describe_error)
    }
}

async fn run_agent_program(program: &str, server: SocketAddr) -> Result<String> {
    let invocation = Invocation {
        program: program.into(),
        args: vec![server.ip().to_string().into(), server.port().to_string().into()],
        env: vec![("PATH".into(), super::PROGRAM_PATH.into())],
        stdin: None,
        timeout: AGENT_TIMEOUT,
        grace: super::KILL_GRACE_PERIOD,
    };
    let finished = process::run(&invocation, Cancel::never()).await?;
    match finished.termination {
        Termination::Exited(0) => Ok(finished.output),
        _ => bail!("{program} failed"),
    }
}

/// Parses the first line of an agent's response, up to a comment. Returns `None` if it has no known token.
///
/// `maxconn:` has no equivalent here and is ignored. Tokens such as `down` only set the weight to 0, because the checks
/// decide on health.
fn parse_agent_response(response: &str) -> Option<ReportedLoad> {
    let line = response.lines().next()?.split('#').next()?;
    let parse_token = |token: &str| match token.to_ascii_lowercase().as_str() {
        "ready" | "up" => Some(ReportedLoad::Percent(100)),
        "drain" | "maint" | "down" | "stopped" | "fail" => Some(ReportedLoad::Percent(0)),
        token => match token.strip_suffix('%') {
            Some(percent) => percent.parse().ok().map(ReportedLoad::Percent),
            None => token.parse().ok().map(ReportedLoad::Weight),
        },
    };
    let loads: Vec<ReportedLoad> = line.split([' ', '\t', ',', '\r']).filter_map(parse_token).collect();

    // A request to drain wins over any weight, and an explicit weight wins over `ready`.
    let drained = loads.iter().find(|load| **load == ReportedLoad::Percent(0));
    let weighted = loads.iter().find(|load| **load != ReportedLoad::Percent(100));
    drained.or(weighted).or(loads.first()).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agent_responses_are_parsed_as_in_haproxy() {
        for (response, load) in [
            ("75%\n", Some(ReportedLoad::Percent(75))),
            ("ready 50%\r\n", Some(ReportedLoad::Percent(50))),
            ("up\n", Some(ReportedLoad::Percent(100))),
            ("drain\n", Some(ReportedLoad::Percent(0))),
            ("50%, maint # backup\n", Some(ReportedLoad::Percent(0))),
            ("maxconn:30\n", None),
            ("7\n", Some(ReportedLoad::Weight(7))),
            ("", None),
            ("\n50%\n", None),
        ] {
            assert_eq!(parse_agent_response(response), load, "{response:?}");
        }
        assert_eq!(ReportedLoad::Percent(75).weight(100), 75);
        assert_eq!(
            (
                ReportedLoad::Percent(1).weight(1),
                ReportedLoad::Percent(0).weight(9),
                ReportedLoad::Weight(3).weight(100)
            ),
            (1, 0, 3)
        );
    }
}
