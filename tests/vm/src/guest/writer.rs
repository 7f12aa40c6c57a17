//! The service: writes numbered lines into one file of the shared file system, each of them synced, and tells the
//! harness of each only then.

use super::ports::{self, pause};
use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::process::ExitCode;

/// The file on the shared file system.
const LOG: &str = "/srv/log";
/// Between two writes: without it emulation would take a whole processor for nothing but these.
const PERIOD_MS: u16 = 5;

/// Runs until it is ended or cannot write. Optional arguments: the file, and the pause between writes in milliseconds.
pub fn run(arguments: &[String]) -> ExitCode {
    match write(arguments) {
        Ok(never) => match never {},
        Err(error) => {
            eprintln!("vm-writer: {error}");
            ExitCode::FAILURE
        }
    }
}

fn write(arguments: &[String]) -> io::Result<std::convert::Infallible> {
    let file = arguments.first().map_or(LOG, String::as_str);
    let period_ms = arguments.get(1).map_or(Ok(PERIOD_MS), |text| text.parse()).map_err(io::Error::other)?;
    let mut tell = ports::open("write")?;
    let node = nix::unistd::gethostname()?.to_string_lossy().into_owned();
    match work(&mut tell, &node, file, period_ms) {
        Ok(never) => match never {},
        Err(error) => {
            // The harness judges what came before it.
            let _ = writeln!(tell, "trouble {error}");
            Err(error)
        }
    }
}

fn work(tell: &mut File, node: &str, file: &str, period_ms: u16) -> io::Result<std::convert::Infallible> {
    let mut log = OpenOptions::new().read(true).append(true).create(true).custom_flags(libc::O_SYNC).open(file)?;
    let mut text = String::new();
    log.read_to_string(&mut text)?;
    let mut number = last(&text);
    writeln!(tell, "open {number}")?;
    loop {
        number += 1;
        log.write_all(format!("{number:010} {node}\n").as_bytes())?;
        writeln!(tell, "wrote {number}")?;
        pause(period_ms);
    }
}

/// Number of the last whole line.
fn last(text: &str) -> u64 {
    let whole = text.rsplit_once('\n').map_or("", |(lines, _)| lines);
    whole.lines().next_back().and_then(|line| line.split(' ').next()?.parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_line_that_was_cut_short_does_not_count() {
        assert_eq!(super::last(""), 0);
        assert_eq!(super::last("0000000001 a\n0000000002 b\n"), 2);
        assert_eq!(super::last("0000000001 a\n0000000002 a\n00000"), 2);
    }
}
