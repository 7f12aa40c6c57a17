//! Runs a check of `needs::` or `prefers::` again and again, and reports when its state changes.

use crate::check::{attempt, find_process};
use crate::script::Scripts;
use anyhow::{Result, anyhow};
use hearth_types::resource::check::{Check, Hysteresis, Schedule};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;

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
        let pid = match find_process(name).await {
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
