//! The test service. It appends numbered lines to a file on the shared file system, and reports each line to the
//! harness only after it has been synced.

use super::ports::{self, sleep_ms};
use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::process::ExitCode;

/// The file to which the writer appends by default. It is on the shared file system.
const DEFAULT_OUTPUT_FILE: &str = "/srv/log";
/// The pause between two writes. Without it, the emulated guest would use a whole host CPU for writing.
const WRITE_INTERVAL_MS: u16 = 5;

/// Runs until it is killed or a write fails. Optional arguments: the file, and the pause between writes in
/// milliseconds.
pub fn run(arguments: &[String]) -> ExitCode {
    match run_writer(arguments) {
        Ok(never) => match never {},
        Err(error) => {
            eprintln!("vm-writer: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run_writer(arguments: &[String]) -> io::Result<std::convert::Infallible> {
    let file = arguments.first().map_or(DEFAULT_OUTPUT_FILE, String::as_str);
    let period_ms = arguments.get(1).map_or(Ok(WRITE_INTERVAL_MS), |text| text.parse()).map_err(io::Error::other)?;

    let mut port = ports::open("write")?;
    let node = nix::unistd::gethostname()?.to_string_lossy().into_owned();
    match append_lines(&mut port, &node, file, period_ms) {
        Ok(never) => match never {},
        Err(error) => {
            // If this report is lost, the harness still checks the earlier writes.
            let _ = writeln!(port, "trouble {error}");
            Err(error)
        }
    }
}

fn append_lines(port: &mut File, node: &str, file: &str, period_ms: u16) -> io::Result<std::convert::Infallible> {
    let mut log = OpenOptions::new().read(true).append(true).create(true).custom_flags(libc::O_SYNC).open(file)?;
    let mut text = String::new();
    log.read_to_string(&mut text)?;
    let mut number = last_line_number(&text);
    writeln!(port, "open {number}")?;

    loop {
        number += 1;
        log.write_all(format!("{number:010} {node}\n").as_bytes())?;
        writeln!(port, "wrote {number}")?;
        sleep_ms(period_ms);
    }
}

/// Returns the number of the last complete line, or 0 if there is none.
fn last_line_number(text: &str) -> u64 {
    let complete_lines = text.rsplit_once('\n').map_or("", |(lines, _)| lines);
    complete_lines.lines().next_back().and_then(|line| line.split(' ').next()?.parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    #[test]
    fn truncated_line_is_ignored() {
        assert_eq!(super::last_line_number(""), 0);
        assert_eq!(super::last_line_number("0000000001 a\n0000000002 b\n"), 2);
        assert_eq!(super::last_line_number("0000000001 a\n0000000002 a\n00000"), 2);
    }
}
