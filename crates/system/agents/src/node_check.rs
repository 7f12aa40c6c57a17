//! Runs a `needs::` or `prefers::` node check periodically, and reports when its state or the reason for its failure changes.

use crate::check::attempt_check;
use crate::process::procfs::find_process;
use crate::reason_filter::ReasonFilter;
use crate::script::Scripts;
use anyhow::{Result, anyhow};
use hearth_types::resource::check::{CheckSchedule, HealthCheck, Hysteresis};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;

/// Runs the check that a token such as `needs::process:haproxy` describes, once.
///
/// # Errors
/// Returns the reason for the failure.
pub async fn run_check_once(scripts: &Scripts, token: &str, timeout: Duration) -> Result<()> {
    let args = HealthCheck::parse_arguments(token);
    attempt_check(scripts, &HealthCheck::parse(&args).map_err(|(reason, _)| anyhow!(reason))?, timeout).await
}

/// Runs a check until the future is dropped, and calls `report` with its first state and with each change. While the check is
/// failing, `report` also receives the new reasons that a [`ReasonFilter`] accepts.
pub async fn run_periodically(
    scripts: watch::Receiver<Arc<Scripts>>,
    token: &str,
    schedule: CheckSchedule,
    report: impl Fn(Result<()>),
) {
    let args = HealthCheck::parse_arguments(token);
    let process = HealthCheck::parse(&args)
        .ok()
        .and_then(|check| if let HealthCheck::Process(name) = check { Some(name) } else { None });
    let mut state = Hysteresis::new(schedule);
    let mut ticks = tokio::time::interval(schedule.interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut reasons: Option<ReasonFilter> = None;
    let new_filter = |reason: &anyhow::Error| ReasonFilter::new(format!("{reason:#}"), Instant::now());

    loop {
        ticks.tick().await;
        let current = scripts.borrow().clone();
        let result = run_check_once(&current, token, schedule.timeout).await;
        if state.record_result(result.is_ok(), false) {
            reasons = result.as_ref().err().map(new_filter);
            report(result);
        } else if let (Some(reasons), Err(reason)) = (&mut reasons, result)
            && reasons.record_reason(format!("{reason:#}"), Instant::now())
        {
            report(Err(reason));
        }

        if let Some(name) = process.filter(|_| state.passes() == Some(true))
            && let Some(reason) = wait_for_last_exit(name).await
            && state.record_result(false, true)
        {
            reasons = Some(new_filter(&reason));
            report(Err(reason));
            ticks.reset();
        }
    }
}

/// Waits until no process is called `name`, and returns the failure message of the check. Returns `None` if the kernel
/// cannot watch a process.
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
