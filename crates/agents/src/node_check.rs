//! Runs a check of `needs::` or `prefers::` again and again, and reports when its state changes.

use crate::check::attempt;
use crate::script::Scripts;
use anyhow::{Context, Result, anyhow, bail};
use hearth_types::resource::check::{Check, Hysteresis, Schedule};
use nix::net::if_::InterfaceFlags;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;

/// The kernel keeps this many bytes of a process name.
const COMM_MAX: usize = 15;

/// Runs the check that a token such as `needs::process:haproxy` describes, once.
///
/// # Errors
/// Returns the reason for the failure.
pub async fn run_once(scripts: &Scripts, token: &str, timeout: Duration) -> Result<()> {
    let args = Check::arguments(token);
    attempt(scripts, &Check::parse(&args).map_err(|(reason, _)| anyhow!(reason))?, timeout).await
}

/// Runs a check until the future is dropped, and calls `report` with its first state and with each change.
pub async fn watch(
    scripts: watch::Receiver<Arc<Scripts>>,
    token: &str,
    schedule: Schedule,
    report: impl Fn(Result<()>),
) {
    let args = Check::arguments(token);
    let process =
        Check::parse(&args).ok().and_then(|check| if let Check::Process(name) = check { Some(name) } else { None });
    let mut state = Hysteresis::new(schedule);
    let mut ticks = tokio::time::interval(schedule.interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

    loop {
        ticks.tick().await;
        let current = scripts.borrow().clone();
        let result = run_once(&current, token, schedule.timeout).await;
        if state.record(result.is_ok(), false) {
            report(result);
        }

        if let Some(name) = process.filter(|_| state.passes() == Some(true))
            && let Some(reason) = wait_for_last_exit(name).await
            && state.record(false, true)
        {
            report(Err(reason));
            ticks.reset();
        }
    }
}

/// Waits until no process has that name, and returns the reason. Returns `None` if the kernel cannot watch a process.
async fn wait_for_last_exit(name: &str) -> Option<anyhow::Error> {
    loop {
        let pid = match find_process(name) {
            Ok(pid) => pid,
            Err(reason) => return Some(reason),
        };
        match crate::sys::open_pidfd(pid) {
            Ok(exit) => drop(exit.readable().await.ok()?),
            Err(error) if error.raw_os_error() == Some(libc::ESRCH) => {}
            Err(_) => return None,
        }
    }
}

/// Returns the id of a live process with that name.
pub(crate) fn find_process(name: &str) -> Result<libc::pid_t> {
    let wanted = &name.as_bytes()[..name.len().min(COMM_MAX)];
    let is_wanted = |pid: &libc::pid_t| {
        // The file reads `PID (NAME) STATE ...`, and the name may contain parentheses.
        let stat = std::fs::read(format!("/proc/{pid}/stat")).unwrap_or_default();
        let name = stat.iter().position(|byte| *byte == b'(').zip(stat.iter().rposition(|byte| *byte == b')'));
        name.is_some_and(|(open, close)| {
            stat.get(open + 1..close) == Some(wanted) && !matches!(stat.get(close + 2), Some(b'Z' | b'X'))
        })
    };

    let entries = std::fs::read_dir("/proc").context("/proc cannot be read")?;
    let mut pids = entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    pids.find(is_wanted).with_context(|| format!("no process {name} is running"))
}

/// Succeeds if the interface is up and has a link.
pub(crate) fn check_carrier(interface: &str) -> Result<()> {
    let mut interfaces = nix::ifaddrs::getifaddrs().context("the interfaces cannot be listed")?;
    let found = interfaces
        .find(|entry| entry.interface_name == interface)
        .with_context(|| format!("there is no interface {interface}"))?;
    let has_link = found.flags.contains(InterfaceFlags::IFF_UP | InterfaceFlags::IFF_RUNNING);
    if has_link { Ok(()) } else { bail!("no link on {interface}") }
}
