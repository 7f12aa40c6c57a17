//! A fence agent that reads its options from stdin, like those of the fence-agents package. It forwards the action to
//! the harness, which controls the power of all guests.

use super::ports;
use nix::fcntl::{Flock, FlockArg};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::process::ExitCode;

/// The exit code of a fence agent's `status` action if the node is off.
const EXIT_POWER_OFF: u8 = 2;
/// The output of the `metadata` action. hearthd reports an agent as broken if it accepts this action but prints
/// nothing.
const AGENT_METADATA_XML: &str = r#"<resource-agent name="fence_vm"><actions>
<action name="on"/><action name="off"/><action name="reboot"/><action name="monitor"/><action name="metadata"/>
</actions></resource-agent>"#;

/// Performs one action, and returns the exit code that is expected of a fence agent.
pub fn run() -> ExitCode {
    match send_request() {
        Ok(response) if response == "ok" => ExitCode::SUCCESS,
        Ok(response) if response == "off" => EXIT_POWER_OFF.into(),
        Ok(response) => {
            eprintln!("the power switch reported an error: {response}");
            ExitCode::FAILURE
        }
        Err(error) => {
            eprintln!("cannot reach the power switch: {error}");
            ExitCode::FAILURE
        }
    }
}

fn send_request() -> io::Result<String> {
    let mut options = String::new();
    io::stdin().read_to_string(&mut options)?;
    let option = |name: &str| options.lines().filter_map(|line| line.split_once('=')).find(|(key, _)| *key == name);
    let action = option("action").map_or("reboot", |(_, value)| value);
    if action == "metadata" {
        println!("{AGENT_METADATA_XML}");
        return Ok("ok".to_owned());
    }

    // Allow one request at a time. The lock is released however this process exits.
    let lock = Flock::lock(File::create("/run/switch")?, FlockArg::LockExclusive).map_err(|(_, error)| error)?;
    let mut port = BufReader::new(ports::open("power")?);
    let id = std::process::id().to_string();
    writeln!(port.get_mut(), "{id} {action}")?;

    loop {
        let mut line = String::new();
        if port.read_line(&mut line)? == 0 {
            return Err(io::Error::other("the harness closed the port"));
        }
        // Skip responses to earlier agents that were killed before their response arrived.
        if let Some((response_id, response)) = line.trim().split_once(' ')
            && response_id == id
        {
            drop(lock);
            return Ok(response.to_owned());
        }
    }
}
