//! Reports once a second which exclusive resources this guest holds, according to its kernel.

use super::ports::{self, sleep_ms};
use std::fs;
use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;

/// Reports the held resources to the harness, and exits when the harness can no longer be reached.
pub fn run() -> ExitCode {
    let Err(error) = report_held_resources();
    eprintln!("vm-holds: {error}");
    ExitCode::FAILURE
}

fn report_held_resources() -> io::Result<std::convert::Infallible> {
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
        sleep_ms(1000);
    }
}
