//! The program `heartbeat`, which passes the start and stop of Heartbeat on to hearthd's systemd unit.

use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const HEARTHD_UNIT: &str = "hearthd.service";
/// The file in which scripts look for Heartbeat's process.
pub(crate) const PID_FILE: &str = "/run/heartbeat.pid";
/// The interval at which the stand-in checks whether hearthd's process still exists.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The exit code of an init script's `status` for a stopped service.
const EXIT_STOPPED: u8 = 3;

/// Runs `heartbeat [-f|-k|-r|-s]`, and returns the exit code.
pub(crate) fn run(arguments: &[String]) -> u8 {
    let result = match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => systemctl(&["start"]).map(drop),
        ["-f"] => stand_in(),
        ["-k"] => systemctl(&["stop"]).map(drop),
        ["-r"] => systemctl(&["reload"]).map(drop),
        ["-s"] => match unit_property("ActiveState") {
            Ok(state) if is_running(&state) => {
                println!("heartbeat OK [hearthd] is running");
                Ok(())
            }
            Ok(_) => {
                println!("heartbeat is stopped. No process");
                return EXIT_STOPPED;
            }
            Err(error) => Err(error),
        },
        _ => Err(anyhow::anyhow!("Hearth has replaced Heartbeat, and supports only the options -f, -k, -r and -s")),
    };
    result.map_or_else(
        |error| {
            eprintln!("heartbeat: {error:#}");
            1
        },
        |()| 0,
    )
}

/// Runs as the main process of heartbeat.service for as long as hearthd is running, and stops hearthd on SIGTERM.
fn stand_in() -> anyhow::Result<()> {
    nix::sys::prctl::set_name(c"heartbeat")?;
    let signals = SigSet::from_iter([Signal::SIGTERM, Signal::SIGHUP]);
    signals.thread_block()?;
    let signals = SignalFd::with_flags(&signals, SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC)?;
    std::fs::write(PID_FILE, format!("{:10}\n", std::process::id()))?;
    systemctl(&["start", "--no-block"])?;

    let mut daemon = String::new();
    loop {
        std::thread::sleep(POLL_INTERVAL);
        match signals.read_signal()?.map(|signal| signal.ssi_signo) {
            Some(signal) if signal == Signal::SIGHUP as u32 => drop(systemctl(&["reload", "--no-block"])),
            Some(_) if is_package_changing() => return Ok(()),
            Some(_) => return systemctl(&["stop"]).map(drop),
            None if Path::new(&format!("/proc/{daemon}/stat")).exists() && !daemon.is_empty() => {}
            // A daemon that has crashed, or has not started yet, has no process although its unit has not stopped.
            None if is_running(&unit_property("ActiveState")?) || !unit_property("Job")?.is_empty() => {
                daemon = unit_property("MainPID")?;
            }
            None => return Ok(()),
        }
    }
}

/// Returns true while dpkg is removing or upgrading Heartbeat. Its scripts stop the unit, which must not stop hearthd.
fn is_package_changing() -> bool {
    let processes = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    processes.filter_map(|process| std::fs::read(process.path().join("environ")).ok()).any(|environment| {
        environment.split(|byte| *byte == 0).any(|variable| variable == b"DPKG_MAINTSCRIPT_PACKAGE=heartbeat")
    })
}

fn is_running(active_state: &str) -> bool {
    !["inactive", "failed"].contains(&active_state)
}

fn unit_property(name: &str) -> anyhow::Result<String> {
    systemctl(&["show", "--value", "--property", name])
}

/// Runs `systemctl` for hearthd's unit, and returns its trimmed output.
fn systemctl(arguments: &[&str]) -> anyhow::Result<String> {
    let output = Command::new("systemctl").args(arguments).arg(HEARTHD_UNIT).output()?;
    anyhow::ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
