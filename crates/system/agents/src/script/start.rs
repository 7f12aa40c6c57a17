//! Starts a script resource, and verifies that the service is running afterwards.

use super::file::CallingConvention;
use super::record::{ServiceRecord, StatusQuality};
use super::status::{StatusResponse, StatusVerdict};
use super::{ActionSupport, SIGTERM_GRACE, ScriptOperation};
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
/// The time that a start's background commands have to finish, if the service can only be monitored by its processes.
const BACKGROUND_COMMAND_GRACE: Duration = Duration::from_millis(500);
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
    let deadline = Instant::now() + operation.time_limit;
    let time_left = || deadline.saturating_duration_since(Instant::now());
    // Only the start action may outlast the timeout.
    let remaining = || time_left().min(operation.request.timeout);

    let has_status = operation.source.actions == ActionSupport::Status;
    let mut useless_status = (!has_status).then_some(StatusQuality::NeverRunning);
    let checks_first = match operation.record.status {
        StatusQuality::Trusted | StatusQuality::Broken => operation.script.convention == CallingConvention::Heartbeat,
        StatusQuality::Silent => false,
        StatusQuality::AlwaysRunning | StatusQuality::NeverRunning => true,
    };
    if has_status && checks_first {
        match (operation.query_status(remaining(), cancel).await, operation.record.status) {
            (Ok((response, _)), status) => match (response.verdict, status) {
                (StatusVerdict::Running, StatusQuality::AlwaysRunning) => useless_status = Some(status),
                // As in Heartbeat, a service that is reported as running is not started again. Old scripts rely on that.
                (StatusVerdict::Running, _) => return Ok(trust_status(operation)),
                (StatusVerdict::Unclear, StatusQuality::NeverRunning) if !operation.source.prints_running => {
                    useless_status = Some(status);
                }
                _ => {}
            },
            (Err(OpOutcome::Failed { .. }), _) => {}
            (Err(outcome), _) => return Ok(outcome),
        }
    }

    if let Some(service) = &operation.service {
        service.prepare_start().await?;
    }

    let started_at = SystemTime::now();
    let finished = match operation.unless_hung(operation.invoke("start", time_left(), cancel)).await {
        Ok(Ok(finished)) => finished,
        Ok(Err(outcome)) => return Ok(outcome),
        Err(message) => {
            operation.processes.terminate(&[], SIGTERM_GRACE).await;
            return Ok(OpOutcome::TimedOut { message });
        }
    };
    operation.service.iter().for_each(|service| service.control.restart_timeout());
    match finished.termination {
        Termination::Exited(0) => {}
        // A status call executes the script without the wrapper shell, so the kernel reports the exact reason.
        Termination::Exited(code) if has_status && SHELL_CANNOT_RUN_CODES.contains(&code) => {
            match operation.invoke("status", remaining(), cancel).await {
                Err(outcome @ OpOutcome::Failed { .. }) => return Ok(outcome),
                _ => return Ok(operation.failure_outcome("start", finished.termination, &finished)),
            }
        }
        // The service may have been running, which makes some scripts fail. Heartbeat would not have called the start then.
        _ if !operation.record.is_status_usable()
            && operation.source.actions != ActionSupport::None
            && operation
                .invoke("status", remaining(), cancel)
                .await
                .is_ok_and(|status| StatusResponse::prevents_start(&status)) =>
        {
            let reason = "it reports the service as running, although the start has failed";
            return match useless_status {
                Some(_) => accept_unconfirmed_start(operation, StatusQuality::AlwaysRunning, reason).await,
                None => Ok(trust_status(operation)),
            };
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

    match useless_status {
        Some(_) if operation.is_masked().await? => Ok(ineffective_start_outcome(MASKED_REMEDY)),
        Some(status) => accept_unconfirmed_start(operation, status, "its result does not depend on the service").await,
        None => verify_start(operation, Instant::now() + remaining(), cancel).await,
    }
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

/// Records that the status has confirmed the start.
fn trust_status(operation: &ScriptOperation<'_>) -> OpOutcome {
    ServiceRecord { is_started: true, ..ServiceRecord::default() }
        .store(operation.scripts, &operation.request.resource.id);
    OpOutcome::Ok
}

/// Accepts a start that the status cannot confirm, and records whether the service can be monitored by its processes.
async fn accept_unconfirmed_start(
    operation: &ScriptOperation<'_>,
    status: StatusQuality,
    reason: &str,
) -> io::Result<OpOutcome> {
    // The exit of a command such as `arping &` must not count as a crash of the service.
    if !operation.processes.service_processes().await?.is_empty() {
        tokio::time::sleep(BACKGROUND_COMMAND_GRACE).await;
    }
    let has_processes = operation.has_processes().await?;
    operation.distrust_status(ServiceRecord { is_started: true, has_processes, status, script: None }, reason);
    Ok(OpOutcome::Ok)
}

/// Polls the status while it reports "stopped". If it does not confirm the start, the service's processes decide.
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
                let reason = "right after the start it did not respond";
                return accept_unconfirmed_start(operation, StatusQuality::NeverRunning, reason).await;
            }
        };

        if response.verdict == StatusVerdict::Running {
            if let Some(service) = &operation.service
                && let Some(message) = service.snapshot().await?.describe_loss_of_all_parts()
            {
                return Ok(ineffective_start_outcome(&message));
            }
            if !operation.has_processes().await? {
                if operation.is_masked().await? {
                    return Ok(ineffective_start_outcome(MASKED_REMEDY));
                }
                if operation.script.convention == CallingConvention::Lsb && response.is_silent() {
                    let reason = "it exits with 0 without output, and nothing shows that the service is running";
                    return accept_unconfirmed_start(operation, StatusQuality::AlwaysRunning, reason).await;
                }
            }
            return Ok(trust_status(operation));
        }

        let has_processes = operation.has_processes().await?;
        let limit = match has_processes {
            _ if response.verdict != StatusVerdict::Stopped => Duration::ZERO,
            true if operation.record.status == StatusQuality::NeverRunning => Duration::ZERO,
            true => STATUS_DELAY_WITH_PROCESSES,
            false => STATUS_DELAY,
        };
        if started_at.elapsed() >= limit || remaining <= backoff * 2 {
            let report = format!("reported {}", response.quoted_output());
            if response.verdict == StatusVerdict::Stopped && !has_processes {
                let command = operation.status_command();
                return Ok(ineffective_start_outcome(&format!("{command} {report}, and the service has no processes")));
            }
            let reason = format!("right after the start it {report}");
            return accept_unconfirmed_start(operation, StatusQuality::NeverRunning, &reason).await;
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

/// Returns the first three warnings in the output of a successful action.
fn extract_warnings(output: &str) -> Option<String> {
    let lines: Vec<&str> = output.lines().filter(|line| line.starts_with("WARNING: ")).take(3).collect();
    (!lines.is_empty()).then(|| lines.join("; "))
}
