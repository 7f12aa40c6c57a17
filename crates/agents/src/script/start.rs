//! A start, and whether anything came of it.

use super::Call;
use super::doubt::Doubt;
use super::find::Manner;
use super::status::Says;
use crate::cancel::Cancel;
use crate::process::{Ending, Finished};
use hearth_types::OpOutcome;
use std::io;
use std::time::{Duration, Instant, SystemTime};

/// How long a service may need until its status says that it runs, once the script has said that it is started.
const LATE: Duration = Duration::from_secs(3);
/// The same while processes of it are there: a database reads its journal first.
const LATE_AND_THERE: Duration = Duration::from_secs(15);
/// How long a status is asked that answers neither yes nor no.
const MUTE: Duration = Duration::from_millis(500);
/// Pause before it is asked again; each later one is twice as long.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
/// The way out of a masked unit.
const MASKED: &str = "its systemd unit is masked. Run `systemctl unmask`; `systemctl disable` is enough to keep it \
    from starting at boot";
/// What a shell exits with that cannot run a script.
const CANNOT_RUN: std::ops::RangeInclusive<i32> = 126..=127;

/// Starts by the script. What does not run afterwards, by its own word and by what is there, has not been started.
pub(super) async fn run(call: &Call<'_>, cancel: &Cancel, remark: &mut Option<String>) -> io::Result<OpOutcome> {
    let deadline = Instant::now() + call.request.timeout;
    let left = || deadline.saturating_duration_since(Instant::now());
    let distrusted = call.doubt.is_some();
    let mut said_so_before = false;
    if call.found.manner == Manner::Heartbeat || distrusted {
        // As Heartbeat did: what reports that it runs is not started again. Old scripts rely on it.
        match call.status(left(), cancel).await {
            OpOutcome::Ok if distrusted => said_so_before = true,
            OpOutcome::NotRunning | OpOutcome::Failed { .. } => {}
            other => return Ok(other),
        }
    }
    if let Some(service) = &call.service {
        service.prepare_start().await?;
    }
    let began = SystemTime::now();
    let finished = match call.call("start", left(), cancel).await {
        Ok(finished) => finished,
        Err(outcome) => return Ok(outcome),
    };
    match finished.ending {
        Ending::Exited(0) => {}
        // The kernel knows the reason better.
        Ending::Exited(code) if CANNOT_RUN.contains(&code) => match call.call("status", left(), cancel).await {
            Err(outcome @ OpOutcome::Failed { .. }) => return Ok(outcome),
            _ => return Ok(call.refused("start", finished.ending, &finished)),
        },
        _ => return Ok(explain_failure(call, began, &finished).await),
    }
    *remark = warnings(&finished.said);
    if let Some(warning) = &remark {
        tracing::warn!(resource = %call.request.resource.id, "the start action printed a warning: {warning}");
    }
    if call.found.manner == Manner::Ocf {
        // Such an agent returns when its service runs, and not before.
        return Ok(OpOutcome::Ok);
    }
    let outcome = confirmed(call, deadline, cancel).await?;
    if outcome == OpOutcome::Ok && said_so_before {
        affirms(call, "it reported the service as running both before and after the start").await?;
    }
    Ok(outcome)
}

/// Returns the outcome of a failed start. An init script that only calls systemd does not know the reason, but the journal does.
async fn explain_failure(call: &Call<'_>, began: SystemTime, finished: &Finished) -> OpOutcome {
    let outcome = call.refused("start", finished.ending, finished);
    if let (OpOutcome::Failed { code, .. }, Some(service)) = (&outcome, &call.service)
        && let Some(reason) = Box::pin(service.logged_reason(began)).await
    {
        return OpOutcome::Failed { code: *code, message: format!("{} did not start: {reason}", service.name) };
    }
    outcome
}

/// It runs, and its status would say so of anything.
async fn affirms(call: &Call<'_>, why: &str) -> io::Result<()> {
    let by_processes = call.is_there().await?;
    Doubt { started: true, by_processes, affirms: true }.keep(call, why);
    Ok(())
}

/// What its own status makes of it, and where that does not say yes, what is there.
async fn confirmed(call: &Call<'_>, deadline: Instant, cancel: &Cancel) -> io::Result<OpOutcome> {
    let began = Instant::now();
    let mut pause = FIRST_PAUSE;
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        let answer = match call.answer(left.max(FIRST_PAUSE), cancel).await {
            Ok((answer, _)) => answer,
            Err(OpOutcome::Cancelled) => return Ok(OpOutcome::Cancelled),
            // It was started, and that is all that can be said.
            Err(_) => return Ok(disputed(call, call.is_there().await?, "did not respond".to_owned())),
        };
        if answer.says == Says::Running {
            if let Some(service) = &call.service
                && let Some(message) = call.dead_part(&service.snapshot().await?)
            {
                return Ok(nothing_came(&message));
            }
            if !call.is_there().await? {
                if call.is_masked().await? {
                    return Ok(nothing_came(MASKED));
                }
                if call.found.manner == Manner::Lsb && answer.is_silent() {
                    affirms(call, "it exits with 0 without output, and nothing shows that the service is running")
                        .await?;
                    return Ok(OpOutcome::Ok);
                }
            }
            Doubt::forget(call);
            return Ok(OpOutcome::Ok);
        }
        let there = call.is_there().await?;
        let patience = match (answer.says, there) {
            _ if call.doubt.is_some() => Duration::ZERO,
            (Says::Stopped, true) => LATE_AND_THERE,
            (Says::Stopped, false) => LATE,
            _ => MUTE,
        };
        if began.elapsed() >= patience || left <= pause * 2 {
            let said = format!("reported {}", answer.quoted());
            return Ok(match (answer.says, there) {
                (Says::Stopped, false) => {
                    nothing_came(&format!("{} {said}, and the service has no processes", call.status_of()))
                }
                _ => disputed(call, there, said),
            });
        }
        let mut cancelled = cancel.clone();
        tokio::select! {
            _ = tokio::time::sleep(pause) => {}
            _ = cancelled.cancelled() => return Ok(OpOutcome::Cancelled),
        }
        pause *= 2;
    }
}

fn nothing_came(why: &str) -> OpOutcome {
    OpOutcome::Failed { code: None, message: format!("start reported success, but the service is not running: {why}") }
}

/// Its script says that it is started, and nothing speaks against it but the same script.
fn disputed(call: &Call<'_>, by_processes: bool, said: String) -> OpOutcome {
    Doubt { started: true, by_processes, affirms: false }.keep(call, &format!("right after the start it {said}"));
    OpOutcome::Ok
}

/// What a script warned of that was done all the same.
fn warnings(said: &str) -> Option<String> {
    let lines: Vec<&str> = said.lines().filter(|line| line.starts_with("WARNING: ")).take(3).collect();
    (!lines.is_empty()).then(|| lines.join("; "))
}
