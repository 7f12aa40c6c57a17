//! Starts a script resource, and verifies that the service is running afterwards.

use super::ScriptOperation;
use super::file::CallingConvention;
use super::record::{ServiceRecord, StatusQuality};
use super::status::StatusVerdict;
use crate::cancel::Cancel;
use crate::process::{ProcessResult, Termination};
use hearth_types::OpOutcome;
use std::io;
use std::time::{Duration, Instant, SystemTime};

/// The time that the status may take to report "running" after a successful start.
const STATUS_DELAY: Duration = Duration::from_secs(3);
/// The time that the status may take to report "running" after a start, if the service has processes. A database may
/// have to replay its journal first.
const STATUS_DELAY_WITH_PROCESSES: Duration = Duration::from_secs(15);
/// The time for which a status is polled that reports neither "running" nor "stopped".
const UNCLEAR_STATUS_DELAY: Duration = Duration::from_millis(500);
/// The delay before the second status call. Each later delay is twice as long.
const INITIAL_BACKOFF: Duration = Duration::from_millis(50);
/// The reason and remedy for a masked unit.
const MASKED_REMEDY: &str = "its systemd unit is masked. Run `systemctl unmask`; `systemctl disable` is enough to keep it \
    from starting at boot";
/// The exit codes of a shell that cannot run a script.
const SHELL_CANNOT_RUN_CODES: std::ops::RangeInclusive<i32> = 126..=127;

/// Runs the script's start action. The start fails if both the status and the absence of processes show that the
/// service is not running afterwards.
pub(super) async fn run(
    operation: &ScriptOperation<'_>,
    cancel: &Cancel,
    remark: &mut Option<String>,
) -> io::Result<OpOutcome> {
    let deadline = Instant::now() + operation.request.timeout;
    let remaining = || deadline.saturating_duration_since(Instant::now());

    let distrusted = !operation.record.is_status_usable();
    let mut was_reported_running = false;
    if operation.script.convention == CallingConvention::Heartbeat || distrusted {
        // As in Heartbeat, a service that is reported as running is not started again. Old scripts rely on that.
        match operation.status_outcome(remaining(), cancel).await {
            OpOutcome::Ok if distrusted => was_reported_running = true,
            OpOutcome::NotRunning | OpOutcome::Failed { .. } => {}
            other => return Ok(other),
        }
    }

    if let Some(service) = &operation.service {
        service.prepare_start().await?;
    }

    let started_at = SystemTime::now();
    let finished = match operation.invoke("start", remaining(), cancel).await {
        Ok(finished) => finished,
        Err(outcome) => return Ok(outcome),
    };
    match finished.termination {
        Termination::Exited(0) => {}
        // A status call executes the script without the wrapper shell, so the kernel reports the exact reason.
        Termination::Exited(code) if SHELL_CANNOT_RUN_CODES.contains(&code) => {
            match operation.invoke("status", remaining(), cancel).await {
                Err(outcome @ OpOutcome::Failed { .. }) => return Ok(outcome),
                _ => return Ok(operation.failure_outcome("start", finished.termination, &finished)),
            }
        }
        _ => return Ok(explain_failure(operation, started_at, &finished).await),
    }

    *remark = extract_warnings(&finished.output);
    if let Some(warning) = &remark {
        tracing::warn!(resource = %operation.request.resource.id, "the start action printed a warning: {warning}");
    }

    if operation.script.convention == CallingConvention::Ocf {
        // An OCF agent returns only when its service is running.
        return Ok(OpOutcome::Ok);
    }

    let outcome = verify_start(operation, deadline, cancel).await?;
    if outcome == OpOutcome::Ok && was_reported_running {
        distrust_running_status(operation, "it reported the service as running both before and after the start")
            .await?;
    }
    Ok(outcome)
}

/// Returns the outcome of a failed start. An init script that only calls systemd does not know the reason, but the journal does.
async fn explain_failure(
    operation: &ScriptOperation<'_>,
    started_at: SystemTime,
    finished: &ProcessResult,
) -> OpOutcome {
    let outcome = operation.failure_outcome("start", finished.termination, finished);
    if let (OpOutcome::Failed { code, .. }, Some(service)) = (&outcome, &operation.service)
        && let Some(reason) = Box::pin(service.logged_reason(started_at)).await
    {
        return OpOutcome::Failed { code: *code, message: format!("{} did not start: {reason}", service.name) };
    }
    outcome
}

/// Records that the service is started, and that its status reports "running" in every case.
async fn distrust_running_status(operation: &ScriptOperation<'_>, reason: &str) -> io::Result<()> {
    let has_processes = operation.has_processes().await?;
    let record = ServiceRecord { is_started: true, has_processes, status: StatusQuality::AlwaysRunning, script: None };
    operation.distrust_status(record, reason);
    Ok(())
}

/// Polls the status until it confirms the start. If it does not, the service's processes decide.
async fn verify_start(operation: &ScriptOperation<'_>, deadline: Instant, cancel: &Cancel) -> io::Result<OpOutcome> {
    let started_at = Instant::now();
    let mut backoff = INITIAL_BACKOFF;
    loop {
        let remaining = deadline.saturating_duration_since(Instant::now());
        let response = match operation.query_status(remaining.max(INITIAL_BACKOFF), cancel).await {
            Ok((response, _)) => response,
            Err(OpOutcome::Cancelled) => return Ok(OpOutcome::Cancelled),
            // The start action succeeded, and nothing more can be determined.
            Err(_) => {
                return Ok(distrust_stopped_status(
                    operation,
                    operation.has_processes().await?,
                    "did not respond".to_owned(),
                ));
            }
        };

        if response.verdict == StatusVerdict::Running {
            if let Some(service) = &operation.service
                && let Some(message) = operation.describe_failed_part(&service.snapshot().await?)
            {
                return Ok(ineffective_start_outcome(&message));
            }
            if !operation.has_processes().await? {
                if operation.is_masked().await? {
                    return Ok(ineffective_start_outcome(MASKED_REMEDY));
                }
                if operation.script.convention == CallingConvention::Lsb && response.is_silent() {
                    distrust_running_status(
                        operation,
                        "it exits with 0 without output, and nothing shows that the service is running",
                    )
                    .await?;
                    return Ok(OpOutcome::Ok);
                }
            }
            ServiceRecord { is_started: true, ..ServiceRecord::default() }
                .store(operation.scripts, &operation.request.resource.id);
            return Ok(OpOutcome::Ok);
        }

        let has_processes = operation.has_processes().await?;
        let limit = match (response.verdict, has_processes) {
            _ if !operation.record.is_status_usable() => Duration::ZERO,
            (StatusVerdict::Stopped, true) => STATUS_DELAY_WITH_PROCESSES,
            (StatusVerdict::Stopped, false) => STATUS_DELAY,
            _ => UNCLEAR_STATUS_DELAY,
        };
        if started_at.elapsed() >= limit || remaining <= backoff * 2 {
            let report = format!("reported {}", response.quoted_output());
            return Ok(match (response.verdict, has_processes) {
                (StatusVerdict::Stopped, false) => ineffective_start_outcome(&format!(
                    "{} {report}, and the service has no processes",
                    operation.status_command()
                )),
                _ => distrust_stopped_status(operation, has_processes, report),
            });
        }

        let mut cancelled = cancel.clone();
        tokio::select! {
            _ = tokio::time::sleep(backoff) => {}
            _ = cancelled.cancelled() => return Ok(OpOutcome::Cancelled),
        }
        backoff *= 2;
    }
}

fn ineffective_start_outcome(reason: &str) -> OpOutcome {
    OpOutcome::Failed {
        code: None,
        message: format!("start reported success, but the service is not running: {reason}"),
    }
}

/// Accepts a start that only the script's own status contradicts, and records that the status is unreliable.
fn distrust_stopped_status(operation: &ScriptOperation<'_>, has_processes: bool, report: String) -> OpOutcome {
    let record = ServiceRecord { is_started: true, has_processes, status: StatusQuality::NeverRunning, script: None };
    operation.distrust_status(record, &format!("right after the start it {report}"));
    OpOutcome::Ok
}

/// Returns the first three warnings in the output of a successful action.
fn extract_warnings(output: &str) -> Option<String> {
    let lines: Vec<&str> = output.lines().filter(|line| line.starts_with("WARNING: ")).take(3).collect();
    (!lines.is_empty()).then(|| lines.join("; "))
}
