//! The stages of a stop (R-TAKE-8).

use super::Call;
use super::doubt::Doubt;
use super::find::Manner;
use super::hold;
use super::service::{self, StopSet};
use super::state::Unit;
use super::systemd::Control;
use super::wakers;
use crate::cancel::Cancel;
use crate::operation::span;
use crate::process::Finished;
use crate::process::census::{self, Stat};
use hearth_types::OpOutcome;
use nix::sys::signal::Signal;
use std::fmt;
use std::io;
use std::time::{Duration, Instant};

/// How long processes get to end after TERM.
const TERM_WAIT: Duration = Duration::from_secs(5);
/// How long killed processes may take to be gone.
const KILL_WAIT: Duration = Duration::from_secs(2);
/// Most that the last status may take.
const LAST_STATUS: Duration = Duration::from_secs(10);
/// Longest time that a stop may take beyond its timeout: ending a hanging script, TERM, KILL, the last status and ending
/// that.
pub const LONGEST_AFTERMATH: Duration = Duration::from_secs(27);
/// How often the script is asked to stop, at most.
const TRIES: u32 = 4;
/// Pause before the second try; each later one is twice as long.
const FIRST_PAUSE: Duration = Duration::from_millis(250);
/// After what time what its stop has left gets TERM, unless it may be at its end already.
const FORGOTTEN: Duration = Duration::from_secs(2);
/// The same for an OCF agent, which says that it has stopped when nothing runs any more: what is there then it has not seen.
const UNSEEN: Duration = Duration::from_millis(250);
/// After what time of a stop what it may wait for is looked at.
const SLOW: Duration = Duration::from_secs(3);
/// How long a status may go on saying that it runs when nothing of it is left.
const LATE: Duration = Duration::from_secs(2);
/// Longest pause between two looks at what ends.
const LOOK_AGAIN: Duration = Duration::from_millis(250);

/// What the agent's own stop came to.
enum Asked {
    /// It is over, one way or the other.
    Done(OpOutcome),
    /// It did not work; what was tried, in words.
    Failed(String),
}

/// Stops by the script; then TERM, then KILL to what it left; then the script's status must say that it does not run.
///
/// # Errors
/// systemd or /proc did not respond, so the resource may be active.
pub(super) async fn run(call: &Call<'_>, cancel: &Cancel, remark: &mut Option<String>) -> io::Result<OpOutcome> {
    match prepare(call).await? {
        Some(units) => units.unblocking(Box::pin(escalate(call, Some(&units), cancel, remark))).await,
        None => escalate(call, None, cancel, remark).await,
    }
}

async fn escalate(
    call: &Call<'_>,
    units: Option<&StopSet<'_>>,
    cancel: &Cancel,
    remark: &mut Option<String>,
) -> io::Result<OpOutcome> {
    let mut stages = match ask(call, units, cancel).await? {
        Asked::Done(outcome) => {
            if outcome == OpOutcome::Ok {
                call.kin.remove().await;
                settle(call);
            }
            return Ok(outcome);
        }
        Asked::Failed(stage) => vec![stage],
    };
    for (signal, wait) in [(Signal::SIGTERM, TERM_WAIT), (Signal::SIGKILL, KILL_WAIT)] {
        let Some(stage) = end(call, units, signal, wait, cancel).await? else { break };
        stages.push(stage);
        if cancel.is_cancelled() {
            return Ok(OpOutcome::Cancelled);
        }
    }
    let left = Left::of(call, units).await?;
    if stages.len() == 1 {
        stages.push("no process that it started is left".to_string());
    }
    let timeout = call.request.resource.timeouts.monitor.min(LAST_STATUS);
    let last = match runs(call, timeout, cancel).await {
        OpOutcome::NotRunning if left.is_empty() => {
            call.kin.remove().await;
            settle(call);
            *remark = Some(stages.join("; "));
            return Ok(OpOutcome::Ok);
        }
        OpOutcome::NotRunning => "the status action reports that it is not running".to_string(),
        OpOutcome::Ok => "the status action still reports that it is running".to_string(),
        OpOutcome::Failed { message, .. } | OpOutcome::TimedOut { message } => {
            format!("its status is unknown: {message}")
        }
        OpOutcome::Cancelled => return Ok(OpOutcome::Cancelled),
    };
    if !left.is_empty() {
        stages.push(format!("still running: {left}"));
    }
    stages.push(last);
    Ok(OpOutcome::Failed { code: None, message: format!("may still be active. {}", stages.join("; ")) })
}

/// Prepares the script's stop, and returns the units that stop with it. They are queried now, because systemd may unload them.
async fn prepare<'a>(call: &'a Call<'_>) -> io::Result<Option<StopSet<'a>>> {
    // A process that a signal has suspended cannot exit, and the stop would wait for it until its timeout.
    census::resume(&call.kin.started().await.unwrap_or_default());
    let Some(service) = &call.service else { return Ok(None) };
    let unit = service.unit().await?;
    let units = service.stop_set(&unit).await?;
    wakers::stop(&service.control, &unit).await?;
    census::resume(&service::processes(&units.show().await?).unwrap_or_default());
    if units.would_deadlock().await? {
        // Before the script, because the unit's own stop may run that script too. The result is verified afterwards.
        units.stop_now().await?;
    }
    Ok(Some(units))
}

/// The script's own stop, once. It may ask another service, as `tgtadm` asks tgtd, and hang with that: after a while all services
/// of the cluster go on that a signal has stopped.
async fn try_once(call: &Call<'_>, left: Duration, cancel: &Cancel) -> Result<Finished, OpOutcome> {
    let stop = call.call("stop", left, cancel);
    tokio::pin!(stop);
    tokio::select! {
        finished = &mut stop => return finished,
        () = tokio::time::sleep(SLOW) => {}
    }
    // This only helps the stop along, so errors are ignored.
    let mut others = call.kin.neighbours().await.unwrap_or_default();
    if let Some(control) = Control::of(call.scripts, Duration::ZERO, cancel) {
        let held = control.show(&hold::all(&control)).await;
        others.extend(held.and_then(|units| service::processes(&units)).unwrap_or_default());
    }
    census::resume(&others);
    stop.await
}

/// The script's own stop, a few times with growing pauses, all within the operation's timeout.
async fn ask(call: &Call<'_>, units: Option<&StopSet<'_>>, cancel: &Cancel) -> io::Result<Asked> {
    let deadline = Instant::now() + call.request.timeout;
    let mut pause = FIRST_PAUSE;
    let mut tries = 0;
    loop {
        tries += 1;
        let left = deadline.saturating_duration_since(Instant::now());
        let why = match try_once(call, left, cancel).await {
            Ok(finished) => match call.stopped(&finished) {
                OpOutcome::Failed { message, .. } => message,
                _ => return ended(call, units, deadline, cancel).await,
            },
            Err(OpOutcome::TimedOut { message }) => return Ok(Asked::Failed(message)),
            Err(OpOutcome::Failed { message, .. }) => message,
            Err(outcome) => return Ok(Asked::Done(outcome)),
        };
        // Some scripts refuse to stop what does not run; that is no failure.
        let left = deadline.saturating_duration_since(Instant::now());
        match runs(call, left, cancel).await {
            OpOutcome::NotRunning if Left::everything(call, units).await?.is_empty() => {
                tracing::warn!(resource = %call.request.resource.id, why, "stop failed, but it is not running");
                return Ok(Asked::Done(OpOutcome::Ok));
            }
            OpOutcome::Cancelled => return Ok(Asked::Done(OpOutcome::Cancelled)),
            _ => {}
        }
        let left = deadline.saturating_duration_since(Instant::now());
        if tries >= TRIES || left <= pause * 2 {
            let tried = if tries == 1 { "once".to_string() } else { format!("{tries} times") };
            return Ok(Asked::Failed(format!("stop was tried {tried} within {}: {why}", span(call.request.timeout))));
        }
        let mut cancelled = cancel.clone();
        tokio::select! {
            _ = tokio::time::sleep(pause) => {}
            _ = cancelled.cancelled() => return Ok(Asked::Done(OpOutcome::Cancelled)),
        }
        pause *= 2;
    }
}

/// Its script says that it is stopped: it is when all of it has ended. A database may write its last pages long after, and
/// whoever unmounts or starts it elsewhere before that loses them.
async fn ended(call: &Call<'_>, units: Option<&StopSet<'_>>, deadline: Instant, cancel: &Cancel) -> io::Result<Asked> {
    let began = Instant::now();
    let mut pause = Duration::from_millis(5);
    let mut was_told = false;
    loop {
        let left = Left::of(call, units).await?;
        if left.is_empty() {
            break;
        }
        if Instant::now() >= deadline {
            return Ok(Asked::Failed(format!(
                "stop reported success, but {left} did not exit within {}",
                span(call.request.timeout)
            )));
        }
        let is_ocf = call.found.manner == Manner::Ocf;
        if !was_told && began.elapsed() >= if is_ocf { UNSEEN } else { FORGOTTEN } {
            was_told = true;
            // Who catches TERM may have got it from the script and be writing what it has; the others end at once.
            let forgotten = left.processes.into_iter().filter(|stat| is_ocf || census::ends_by_term(stat.pid));
            let forgotten: Vec<Stat> = forgotten.collect();
            if !forgotten.is_empty() {
                tracing::info!(
                    resource = %call.request.resource.id,
                    "terminated processes left over after the stop: {}",
                    census::names(&forgotten)
                );
                census::signal(&forgotten, Signal::SIGTERM);
            }
        }
        let mut cancelled = cancel.clone();
        tokio::select! {
            _ = tokio::time::sleep(pause) => {}
            _ = cancelled.cancelled() => return Ok(Asked::Done(OpOutcome::Cancelled)),
        }
        pause = (pause * 2).min(LOOK_AGAIN);
    }
    // Of an OCF agent an exit code of 0 is its word that nothing runs.
    let is_known = call.doubt.is_some() || call.found.manner == Manner::Ocf;
    Ok(Asked::Done(if is_known { OpOutcome::Ok } else { believed(call, deadline, cancel).await }))
}

/// Whether it runs, for a stop that failed. Of what nothing but its orders tells a failed one says no more than before: the
/// silence of its status is no proof, or another machine would start it as well.
async fn runs(call: &Call<'_>, timeout: Duration, cancel: &Cancel) -> OpOutcome {
    match call.doubt {
        None => call.status(timeout, cancel).await,
        Some(doubt) if doubt.started && !doubt.by_processes => {
            OpOutcome::Failed { code: None, message: "the status action is known to be unreliable".to_owned() }
        }
        Some(_) => OpOutcome::NotRunning,
    }
}

/// What is known of its status stays known; it is stopped.
fn settle(call: &Call<'_>) {
    if let Some(doubt) = call.doubt {
        Doubt { started: false, ..doubt }.keep(call, "as before");
    }
}

/// Nothing of it is left; whether its status sees that, too.
async fn believed(call: &Call<'_>, deadline: Instant, cancel: &Cancel) -> OpOutcome {
    let until = deadline.min(Instant::now() + LATE);
    let mut pause = Duration::from_millis(50);
    loop {
        let timeout = call.request.resource.timeouts.monitor.min(LAST_STATUS);
        match call.status(timeout, cancel).await {
            OpOutcome::Ok => {}
            OpOutcome::Cancelled => return OpOutcome::Cancelled,
            _ => return OpOutcome::Ok,
        }
        if Instant::now() + pause >= until {
            let doubt = Doubt { started: false, by_processes: false, affirms: true };
            doubt.keep(call, "right after the stop it reported the service as running, although no process was left");
            return OpOutcome::Ok;
        }
        tokio::time::sleep(pause).await;
        pause *= 2;
    }
}

/// One signal to all processes of the resource; none if there are none.
async fn end(
    call: &Call<'_>,
    units: Option<&StopSet<'_>>,
    signal: Signal,
    wait: Duration,
    cancel: &Cancel,
) -> io::Result<Option<String>> {
    let targets = Left::everything(call, units).await?;
    if targets.is_empty() {
        return Ok(None);
    }
    targets.signal(units, signal).await;
    let mut stage = format!("{} sent to {targets}", signal.as_str());
    let until = Instant::now() + wait;
    let mut pause = Duration::from_millis(5);
    while Instant::now() < until && !cancel.is_cancelled() {
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(Duration::from_millis(100));
        let left = Left::everything(call, units).await?;
        if left.is_empty() {
            stage.push_str(": they exited");
            return Ok(Some(stage));
        }
        if signal == Signal::SIGKILL {
            // What was forked in the meantime.
            left.signal(units, signal).await;
        }
    }
    stage.push_str(&format!(": not all exited within {}", span(wait)));
    Ok(Some(stage))
}

/// What of the resource has not ended.
struct Left {
    processes: Vec<Stat>,
    units: Vec<String>,
}

impl Left {
    async fn of(call: &Call<'_>, units: Option<&StopSet<'_>>) -> io::Result<Left> {
        Left::with(call.kin.started().await?, units).await
    }

    async fn everything(call: &Call<'_>, units: Option<&StopSet<'_>>) -> io::Result<Left> {
        Left::with(call.kin.alive().await?, units).await
    }

    async fn with(mut processes: Vec<Stat>, units: Option<&StopSet<'_>>) -> io::Result<Left> {
        let (units, others) = match units {
            Some(units) => units.remaining(Unit::is_running_service).await?,
            None => Default::default(),
        };
        processes.extend(others);
        processes.sort();
        processes.dedup_by_key(|stat| stat.pid);
        Ok(Left { processes, units })
    }

    fn is_empty(&self) -> bool {
        self.processes.is_empty() && self.units.is_empty()
    }

    async fn signal(&self, units: Option<&StopSet<'_>>, signal: Signal) {
        census::signal(&self.processes, signal);
        if let Some(units) = units.filter(|_| !self.units.is_empty()) {
            units.signal(&self.units, signal).await;
        }
    }
}

impl fmt::Display for Left {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let processes = (!self.processes.is_empty()).then(|| census::names(&self.processes));
        let all: Vec<String> = processes.into_iter().chain(self.units.iter().cloned()).collect();
        f.write_str(&all.join(", "))
    }
}
