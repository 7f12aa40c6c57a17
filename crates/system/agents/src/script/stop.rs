//! The escalation stages of a script resource's stop (R-TAKE-8).

use super::file::CallingConvention;
use super::record::{ServiceRecord, StatusQuality};
use super::service::{self, StopSet};
use super::state::UnitState;
use super::status::StatusVerdict;
use super::systemd::SystemdClient;
use super::time_limit::{LONG_LIMIT, timeout_advice};
use super::{ActionSupport, NOT_INSTALLED, ScriptOperation, drop_ins, triggers};
use crate::cancel::Cancel;
use crate::operation::format_duration;
use crate::process::ProcessResult;
use crate::process::procfs::{self, ProcessStat};
use hearth_types::OpOutcome;
use nix::sys::signal::Signal;
use std::time::{Duration, Instant};
use std::{fmt, io};

/// The time that processes have to exit after SIGTERM.
const SIGTERM_GRACE: Duration = Duration::from_secs(5);
/// The time that killed processes may take to disappear.
const SIGKILL_TIMEOUT: Duration = Duration::from_secs(2);
/// The time that the final status call and the repeated stop action may take together.
const FINAL_STATUS_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout of the repeated stop action if the status has already confirmed the stop, so that a script which always
/// hangs barely delays a failover.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(2);
/// The longest time that a stop may take beyond its timeout. It covers killing a hanging script, SIGTERM, SIGKILL, the
/// final calls, and killing one of them.
pub const MAX_STOP_OVERRUN: Duration = Duration::from_secs(27);
/// The maximum number of calls of the stop action.
const MAX_STOP_ATTEMPTS: u32 = 4;
/// The delay before the second attempt. Each later delay is twice as long.
const INITIAL_BACKOFF: Duration = Duration::from_millis(250);
/// The time after a successful stop action at which leftover processes are sent SIGTERM, unless they may already be
/// shutting down.
const LEFTOVER_GRACE: Duration = Duration::from_secs(2);
/// The time after a successful stop by an OCF agent at which leftover processes are sent SIGTERM. It is short, because
/// an OCF stop should return only when nothing is running, so the agent has overlooked any remaining process.
const OCF_LEFTOVER_GRACE: Duration = Duration::from_millis(250);
/// The time after which a slow stop action is assumed to wait for a suspended service. All suspended processes of the
/// cluster are then resumed.
const RESUME_DELAY: Duration = Duration::from_secs(3);
/// The time for which the status may still report "running" after all processes are gone.
const STATUS_DELAY: Duration = Duration::from_secs(2);
/// The longest interval between two checks for remaining processes.
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The result of the agent's own stop action.
enum StopActionResult {
    /// The operation is complete, with this outcome.
    Done(OpOutcome),
    /// The action failed, and escalation is needed. Holds what was tried, and the time to wait after SIGTERM.
    Failed(String, Duration),
    /// The action succeeded, but the described processes did not exit.
    Incomplete(String),
}

/// Runs the script's stop action, and escalates to SIGTERM and SIGKILL for any remaining processes. After an
/// escalation, the script must confirm the stop, because it may have activated a volume too.
///
/// # Errors
/// systemd or /proc did not respond, so the resource may be active.
pub(super) async fn run(
    operation: &ScriptOperation<'_>,
    cancel: &Cancel,
    remark: &mut Option<String>,
) -> io::Result<OpOutcome> {
    let outcome = match prepare_stop(operation).await? {
        Some(units) => {
            let stop = stop_with_escalation(operation, Some(&units), cancel, remark);
            units.with_deadlock_prevention(Box::pin(stop)).await?
        }
        None => stop_with_escalation(operation, None, cancel, remark).await?,
    };
    if outcome != OpOutcome::Ok {
        return Ok(outcome);
    }

    let (record, resource) = (&operation.record, &operation.request.resource);
    if let Some(service) = operation.service.as_ref().filter(|_| record.is_untraceable() || resource.holds_data())
        && let Some(failure) = service.query_unit().await?.failed_stop(record, resource)
    {
        return Ok(failure);
    }
    operation.processes.remove_cgroup().await;
    // The stop may have changed the record.
    let (scripts, id) = (operation.scripts, &operation.request.resource.id);
    ServiceRecord::load(scripts, id)?.store_stopped(scripts, id);
    Ok(OpOutcome::Ok)
}

async fn stop_with_escalation(
    operation: &ScriptOperation<'_>,
    units: Option<&StopSet<'_>>,
    cancel: &Cancel,
    remark: &mut Option<String>,
) -> io::Result<OpOutcome> {
    let result = operation.unless_hung(stop_with_retries(operation, units, cancel)).await;
    let (mut stages, has_failed, grace) =
        match result.unwrap_or_else(|why| Ok(StopActionResult::Failed(why, SIGTERM_GRACE)))? {
            StopActionResult::Done(outcome) => return Ok(outcome),
            StopActionResult::Failed(stage, grace) => (vec![stage], true, grace),
            StopActionResult::Incomplete(stage) => (vec![stage], false, SIGTERM_GRACE),
        };

    let resource = &operation.request.resource;
    let is_forced = has_failed && !resource.is_stateless() && !Leftovers::find_all(operation, units).await?.is_empty();
    if is_forced {
        // A later stop or probe must not take the exit of these processes as evidence either.
        ServiceRecord { has_processes: false, ..operation.record.clone() }.store(operation.scripts, &resource.id);
    }
    for (signal, wait) in [(Signal::SIGTERM, grace), (Signal::SIGKILL, SIGKILL_TIMEOUT)] {
        let Some(stage) = signal_and_wait(operation, units, signal, wait, cancel).await? else { break };
        stages.push(stage);
        if cancel.is_cancelled() {
            return Ok(OpOutcome::Cancelled);
        }
    }

    let leftovers = Leftovers::find(operation, units).await?;
    if stages.len() == 1 {
        stages.push("no process that it started is left".to_string());
    }

    let (began_at, timeout) = (Instant::now(), resource.timeouts.monitor.min(FINAL_STATUS_TIMEOUT));
    let status = status_after_failed_stop(operation, is_forced, timeout, cancel).await;
    let mut is_stopped = status == OpOutcome::NotRunning && !(has_failed && requires_successful_stop(operation));
    // The stop action may have hung on the processes, before it got to release anything else.
    let has_stop_action = operation.source.actions != ActionSupport::None;
    if is_forced && has_stop_action && matches!(status, OpOutcome::NotRunning | OpOutcome::Failed { .. }) {
        let time_left = FINAL_STATUS_TIMEOUT.saturating_sub(began_at.elapsed());
        let repeated =
            operation.invoke("stop", time_left.min(if is_stopped { CLEANUP_TIMEOUT } else { timeout }), cancel);
        is_stopped |= repeated.await.is_ok_and(|finished| operation.stop_outcome(&finished) == OpOutcome::Ok);
    }

    let final_status = match status {
        _ if is_stopped && leftovers.is_empty() => {
            *remark = Some(stages.join("; "));
            return Ok(OpOutcome::Ok);
        }
        OpOutcome::NotRunning if !is_stopped => {
            format!("it holds data, so its stop action must succeed; {}", operation.describe_remedy())
        }
        OpOutcome::NotRunning => "the status action reports that it is not running".to_string(),
        OpOutcome::Ok => "the status action still reports that it is running".to_string(),
        OpOutcome::Failed { message, .. } | OpOutcome::TimedOut { message } => {
            format!("its status is unknown: {message}")
        }
        OpOutcome::Cancelled => return Ok(OpOutcome::Cancelled),
    };

    if !leftovers.is_empty() {
        stages.push(format!("still running: {leftovers}"));
    }
    stages.push(final_status);
    Ok(OpOutcome::Failed { code: None, message: format!("may still be active. {}", stages.join("; ")) })
}

/// Prepares the script's stop, and returns the units that stop with it. They are queried now, because systemd may unload them.
async fn prepare_stop<'a>(operation: &'a ScriptOperation<'_>) -> io::Result<Option<StopSet<'a>>> {
    // A process that a signal has suspended cannot exit, and the stop would wait for it until its timeout.
    procfs::resume_stopped(&operation.processes.service_processes().await.unwrap_or_default());

    let Some(service) = &operation.service else { return Ok(None) };
    let unit = service.query_unit().await?;
    let units = service.stop_set(&unit).await?;
    triggers::stop(&service.control, &unit).await?;
    procfs::resume_stopped(&service::unit_processes(&units.query_units().await?).unwrap_or_default());

    if units.would_deadlock().await? {
        // Stop the units before calling the script, because a unit's own stop may run that script too. The result is
        // verified afterwards.
        units.stop_now().await?;
    }
    Ok(Some(units))
}

/// Runs the script's stop action once. The action may hang on another service, as `tgtadm` does on tgtd, so after a
/// while all of the cluster's processes that a signal has suspended are resumed.
async fn run_stop_action(
    operation: &ScriptOperation<'_>,
    timeout: Duration,
    cancel: &Cancel,
) -> Result<ProcessResult, OpOutcome> {
    let stop = operation.invoke("stop", timeout, cancel);
    tokio::pin!(stop);
    tokio::select! {
        finished = &mut stop => return finished,
        () = tokio::time::sleep(RESUME_DELAY) => {}
    }

    // Resuming processes is only an attempt to speed up the stop, so errors are ignored.
    let mut others = operation.processes.cluster_processes().await.unwrap_or_default();
    if let Some(control) = SystemdClient::new(operation.scripts, Duration::ZERO, cancel) {
        let held = control.query_units(&drop_ins::managed_units(&control)).await;
        others.extend(held.and_then(|units| service::unit_processes(&units)).unwrap_or_default());
    }
    procfs::resume_stopped(&others);
    stop.await
}

/// Runs the script's stop action up to `MAX_STOP_ATTEMPTS` times with growing delays, all within the operation's
/// time limit.
async fn stop_with_retries(
    operation: &ScriptOperation<'_>,
    units: Option<&StopSet<'_>>,
    cancel: &Cancel,
) -> io::Result<StopActionResult> {
    let started_at = Instant::now();
    let deadline = started_at + operation.time_limit;
    let mut backoff = INITIAL_BACKOFF;
    let mut attempts = 0;
    loop {
        attempts += 1;
        let remaining = deadline.saturating_duration_since(Instant::now());
        let why = match run_stop_action(operation, remaining, cancel).await {
            Ok(finished) => match operation.stop_outcome(&finished) {
                OpOutcome::Failed { message, .. } => message,
                _ => return wait_for_exit(operation, units, deadline, cancel).await,
            },
            Err(OpOutcome::TimedOut { message }) => return Ok(StopActionResult::Failed(message, SIGTERM_GRACE)),
            Err(OpOutcome::Failed { message, .. }) => message,
            Err(outcome) => return Ok(StopActionResult::Done(outcome)),
        };

        // Some scripts fail to stop a service that is not running, which is not an error.
        let remaining = deadline.saturating_duration_since(Instant::now());
        let mut grace = SIGTERM_GRACE;
        match status_after_failed_stop(operation, false, remaining.min(operation.request.timeout), cancel).await {
            // A broken script has not asked the service to exit, so a database has not begun its last checkpoint yet.
            OpOutcome::Failed { .. } if !operation.request.options.is_urgent => {
                grace = grace.max(operation.request.timeout.saturating_sub(started_at.elapsed()));
            }
            OpOutcome::NotRunning if requires_successful_stop(operation) => {}
            OpOutcome::NotRunning if Leftovers::find_all(operation, units).await?.is_empty() => {
                tracing::warn!(resource = %operation.request.resource.id, why, "stop failed, but it is not running");
                return Ok(StopActionResult::Done(OpOutcome::Ok));
            }
            OpOutcome::Cancelled => return Ok(StopActionResult::Done(OpOutcome::Cancelled)),
            _ => {}
        }

        let remaining = deadline.saturating_duration_since(Instant::now());
        if attempts >= MAX_STOP_ATTEMPTS || operation.source.actions == ActionSupport::None || remaining <= backoff * 2
        {
            let tried = if attempts == 1 { "once".to_string() } else { format!("{attempts} times") };
            return Ok(StopActionResult::Failed(format!("stop was tried {tried}: {why}"), grace));
        }

        let mut cancelled = cancel.clone();
        tokio::select! {
            _ = tokio::time::sleep(backoff) => {}
            _ = cancelled.cancelled() => return Ok(StopActionResult::Done(OpOutcome::Cancelled)),
        }
        backoff *= 2;
    }
}

/// Waits after a successful stop action until all processes of the resource have exited. A database may write its last
/// pages much later, and they are lost if the disk is unmounted or the service starts elsewhere before that.
async fn wait_for_exit(
    operation: &ScriptOperation<'_>,
    units: Option<&StopSet<'_>>,
    deadline: Instant,
    cancel: &Cancel,
) -> io::Result<StopActionResult> {
    if let Some(units) = units {
        units.wait_for_jobs().await?;
    }

    let (started_at, timeout) = (Instant::now(), operation.request.timeout);
    let limit = deadline.saturating_duration_since(started_at).min(LONG_LIMIT.max(timeout));
    let is_ocf = operation.script.convention == CallingConvention::Ocf;
    // The times at which processes are sent SIGTERM, each with whether those that catch it are included. They are left
    // alone at first: the script may already have sent the signal, and they may be flushing their data.
    let mut signal_times =
        vec![(timeout, true), if is_ocf { (OCF_LEFTOVER_GRACE, true) } else { (LEFTOVER_GRACE, false) }];
    let mut backoff = Duration::from_millis(5);
    loop {
        let leftovers = Leftovers::find(operation, units).await?;
        if leftovers.is_empty() {
            break;
        }
        // A unit without a job will not stop by itself.
        let limit = if leftovers.units.is_empty() { limit } else { limit.min(timeout) };
        if started_at.elapsed() >= limit {
            return Ok(StopActionResult::Incomplete(format!(
                "stop reported success, but {leftovers} did not exit within {}{}",
                format_duration(if limit > timeout { LONG_LIMIT } else { timeout }),
                timeout_advice(operation.request)
            )));
        }

        if let Some((_, includes_all)) = signal_times.pop_if(|(delay, _)| started_at.elapsed() >= *delay) {
            let is_busy = |stat: &&ProcessStat| !includes_all && !procfs::has_default_sigterm_action(stat.pid);
            let busy: Vec<&ProcessStat> = leftovers.processes.iter().filter(is_busy).collect();
            // The children of such a process may be doing its last work.
            let is_straggler =
                |stat: &&ProcessStat| !busy.iter().any(|other| [stat.pid, stat.parent].contains(&other.pid));
            let stragglers: Vec<ProcessStat> = leftovers.processes.iter().filter(is_straggler).cloned().collect();
            let stragglers = if includes_all && !is_ocf { procfs::top_level_processes(stragglers) } else { stragglers };
            if !stragglers.is_empty() {
                tracing::info!(
                    resource = %operation.request.resource.id,
                    "terminated processes left over after the stop: {}",
                    procfs::format_list(&stragglers)
                );
                procfs::signal_all(&stragglers, Signal::SIGTERM);
            }
        }

        let mut cancelled = cancel.clone();
        tokio::select! {
            _ = tokio::time::sleep(backoff) => {}
            _ = cancelled.cancelled() => return Ok(StopActionResult::Done(OpOutcome::Cancelled)),
        }
        backoff = (backoff * 2).min(MAX_POLL_INTERVAL);
    }

    // An OCF agent's exit code 0 already confirms that nothing is running, and an unreliable status proves nothing.
    let skip_status = !operation.record.is_status_usable() || operation.script.convention == CallingConvention::Ocf;
    Ok(StopActionResult::Done(if skip_status {
        OpOutcome::Ok
    } else {
        verify_status_after_stop(operation, deadline, cancel).await
    }))
}

/// Returns true if the status cannot make up for a failed stop. It may check only a process, and not the storage.
fn requires_successful_stop(operation: &ScriptOperation<'_>) -> bool {
    operation.record.is_started && operation.request.resource.holds_data()
}

/// Returns whether the resource is running after a failed stop. The caller checks for remaining processes.
/// `is_forced` is true if signals have ended the processes.
///
/// A started service counts as stopped only if its status reports that explicitly, or if its known processes have exited
/// by themselves and its script still runs. Otherwise another node would start a service that may still be active here.
async fn status_after_failed_stop(
    operation: &ScriptOperation<'_>,
    is_forced: bool,
    timeout: Duration,
    cancel: &Cancel,
) -> OpOutcome {
    let record = &operation.record;
    let has_exited = !record.is_started || (record.has_processes && !is_forced);
    let needs_no_script = has_exited && (!record.is_started || operation.request.resource.is_stateless());
    // A script that ignores its action has no stop that could fail.
    if operation.source.actions == ActionSupport::None {
        return OpOutcome::NotRunning;
    }
    if !record.is_status_usable() {
        let message = format!("the script has no usable status action; {}", operation.describe_remedy());
        return if has_exited { OpOutcome::NotRunning } else { OpOutcome::Failed { code: None, message } };
    }
    match operation.query_status(timeout, cancel).await {
        Ok((response, _)) if response.verdict == StatusVerdict::Running => OpOutcome::Ok,
        Ok((response, _)) if response.is_explicit || (has_exited && operation.is_stopped_by(&response)) => {
            OpOutcome::NotRunning
        }
        Ok((response, _)) if response.verdict == StatusVerdict::Broken && needs_no_script => OpOutcome::NotRunning,
        Err(OpOutcome::Failed { code: Some(NOT_INSTALLED), .. }) if needs_no_script => OpOutcome::NotRunning,
        Ok((_, finished)) => operation.unconfirmed_outcome(&finished),
        Err(outcome) => outcome,
    }
}

/// Checks that the status agrees once all processes are gone, and distrusts it otherwise. The stop succeeds in either
/// case.
async fn verify_status_after_stop(operation: &ScriptOperation<'_>, deadline: Instant, cancel: &Cancel) -> OpOutcome {
    let wait_until = deadline.min(Instant::now() + STATUS_DELAY);
    let mut backoff = Duration::from_millis(50);
    loop {
        let timeout = operation.request.resource.timeouts.monitor.min(FINAL_STATUS_TIMEOUT);
        match operation.status_outcome(timeout, cancel).await {
            OpOutcome::Ok => {}
            OpOutcome::Cancelled => return OpOutcome::Cancelled,
            _ => return OpOutcome::Ok,
        }
        if Instant::now() + backoff >= wait_until {
            operation.distrust_status(
                ServiceRecord { status: StatusQuality::AlwaysRunning, ..ServiceRecord::default() },
                "right after the stop it reported the service as running, although no process was left",
            );
            return OpOutcome::Ok;
        }
        tokio::time::sleep(backoff).await;
        backoff *= 2;
    }
}

/// Sends a signal to all processes of the resource and waits for them to exit. Returns a description of the stage, or
/// `None` if there were no processes.
async fn signal_and_wait(
    operation: &ScriptOperation<'_>,
    units: Option<&StopSet<'_>>,
    signal: Signal,
    wait: Duration,
    cancel: &Cancel,
) -> io::Result<Option<String>> {
    let targets = Leftovers::find_all(operation, units).await?;
    if targets.is_empty() {
        return Ok(None);
    }

    targets.signal(units, signal).await;
    let mut stage = format!("{} sent to {targets}", signal.as_str());

    let wait_until = Instant::now() + wait;
    let mut backoff = Duration::from_millis(5);
    while Instant::now() < wait_until && !cancel.is_cancelled() {
        tokio::time::sleep(backoff).await;
        backoff = (backoff * 2).min(Duration::from_millis(100));
        let leftovers = Leftovers::find_all(operation, units).await?;
        if leftovers.is_empty() {
            stage.push_str(": they exited");
            return Ok(Some(stage));
        }
        if signal == Signal::SIGKILL {
            // Also kill the processes that were forked in the meantime.
            leftovers.signal(units, signal).await;
        }
    }

    stage.push_str(&format!(": not all exited within {}", format_duration(wait)));
    Ok(Some(stage))
}

/// The processes and units of a resource that are still running.
struct Leftovers {
    processes: Vec<ProcessStat>,
    units: Vec<String>,
}

impl Leftovers {
    async fn find(operation: &ScriptOperation<'_>, units: Option<&StopSet<'_>>) -> io::Result<Leftovers> {
        Leftovers::with_units(operation.processes.service_processes().await?, units).await
    }

    async fn find_all(operation: &ScriptOperation<'_>, units: Option<&StopSet<'_>>) -> io::Result<Leftovers> {
        Leftovers::with_units(operation.processes.live_processes().await?, units).await
    }

    async fn with_units(mut processes: Vec<ProcessStat>, units: Option<&StopSet<'_>>) -> io::Result<Leftovers> {
        let (units, others) = match units {
            Some(units) => units.remaining_units_and_processes(UnitState::is_running_service).await?,
            None => Default::default(),
        };
        processes.extend(others);
        processes.sort();
        processes.dedup_by_key(|stat| stat.pid);
        Ok(Leftovers { processes, units })
    }

    fn is_empty(&self) -> bool {
        self.processes.is_empty() && self.units.is_empty()
    }

    async fn signal(&self, units: Option<&StopSet<'_>>, signal: Signal) {
        procfs::signal_all(&self.processes, signal);
        if let Some(units) = units.filter(|_| !self.units.is_empty()) {
            units.signal_units(&self.units, signal).await;
        }
    }
}

impl fmt::Display for Leftovers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let processes = (!self.processes.is_empty()).then(|| procfs::format_list(&self.processes));
        let names: Vec<String> = processes.into_iter().chain(self.units.iter().cloned()).collect();
        f.write_str(&names.join(", "))
    }
}
