//! Reports once a second which exclusive resources this guest holds, according to its kernel.

use super::ports::{self, pause};
use std::fs;
use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;

/// Runs until the harness cannot be reached.
pub fn run() -> ExitCode {
    let Err(error) = report();
    eprintln!("vm-holds: {error}");
    ExitCode::FAILURE
}

fn report() -> io::Result<std::convert::Infallible> {
    let mut port = ports::open("holds")?;
    let contains = |file: &str, text: &str| fs::read_to_string(file).is_ok_and(|content| content.contains(text));
    loop {
        let resources = [
            ("primary", contains("/proc/drbd", "ro:Primary")),
            ("mounted", contains("/proc/mounts", " /srv ext4 ")),
            ("active", Path::new("/sys/block/dm-0").exists()),
        ];
        let held: Vec<&str> = resources.iter().filter(|(_, held)| *held).map(|(name, _)| *name).collect();
        writeln!(port, "{}", held.join(" "))?;
        pause(1000);
    }
}
