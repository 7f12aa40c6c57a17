//! Operations on a resource that is a systemd unit.

use super::bus::Job;
use super::service::{self, Service, Snapshot, StopSet};
use super::state::Unit;
use super::systemd::Control;
use super::{NOT_INSTALLED, Scripts, wakers};
use crate::cancel::Cancel;
use crate::operation::span;
use crate::process::census::{self, Stat};
use crate::process::{Ending, Finished};
use crate::reason::said;
use hearth_types::{OpAction, OpOutcome, OpRequest};
use nix::sys::signal::Signal;
use std::io;
use std::time::{Duration, Instant, SystemTime};

/// Kinds of units; a name that ends otherwise is a service.
const KINDS: [&str; 10] =
    [".service", ".socket", ".target", ".mount", ".automount", ".timer", ".path", ".swap", ".slice", ".scope"];
/// How long what a unit has left may take to end by itself, and then by TERM.
const ENDING: Duration = Duration::from_millis(250);
const TERM_WAIT: Duration = Duration::from_secs(5);
/// How long one may go on starting before it is stopped: MariaDB that is told to end before it listens hangs until it is killed.
const STARTING: Duration = Duration::from_secs(3);
/// How long killed units may take to be gone.
const KILL_WAIT: Duration = Duration::from_secs(5);

/// The full name of a unit; none: no unit can have it.
fn full(name: &str) -> Option<String> {
    let allowed = |letter: u8| letter.is_ascii_alphanumeric() || b":-_.\\@".contains(&letter);
    let is_name = !name.is_empty() && !name.starts_with(['-', '.']) && name.bytes().all(allowed);
    let suffix = if KINDS.iter().any(|kind| name.ends_with(kind)) { "" } else { ".service" };
    let is_template = |name: &String| name.rsplit_once('.').is_some_and(|(stem, _)| stem.ends_with('@'));
    is_name.then(|| format!("{name}{suffix}")).filter(|name| !is_template(name))
}

/// Returns the unit of that name, or the reason why there can be none on this node.
pub(super) fn named(scripts: &Scripts, name: &str, timeout: Duration, cancel: &Cancel) -> Result<Service, String> {
    let name = full(name).ok_or_else(|| format!("`{name}` is not the name of a systemd unit"))?;
    match Control::of(scripts, timeout, cancel) {
        Some(control) => Ok(Service { control, name }),
        None => Err(format!("{name} cannot run: this node was not booted with systemd")),
    }
}

/// One operation on one unit.
struct Operation<'a> {
    service: &'a Service,
    control: &'a Control,
    request: &'a OpRequest,
}

/// Performs one operation. `remark` receives what operators should know about one that succeeded.
///
/// # Errors
/// The state of the unit is unknown, or the operation was cancelled.
pub(super) async fn run(service: &Service, request: &OpRequest, remark: &mut Option<String>) -> io::Result<OpOutcome> {
    let operation = Operation { service, control: &service.control, request };
    match request.action {
        OpAction::Probe | OpAction::Monitor => operation.check().await,
        OpAction::Start => operation.start().await,
        OpAction::Stop => operation.stop(remark).await,
        _ => Ok(OpOutcome::Ok),
    }
}

/// Returns the outcome for a resource that is not installed on this node.
pub(super) fn missing(message: String) -> OpOutcome {
    OpOutcome::Failed { code: Some(NOT_INSTALLED), message }
}

fn failed(message: String) -> OpOutcome {
    OpOutcome::Failed { code: None, message }
}

impl Operation<'_> {
    /// Returns whether the unit is running, once it is no longer between two states.
    async fn check(&self) -> io::Result<OpOutcome> {
        let mut backoff = self.control.backoff();
        loop {
            let snapshot = match self.request.action {
                OpAction::Monitor => self.service.snapshot_after_restart(self.request).await?,
                _ => Some(self.service.snapshot().await?),
            };
            let Some(snapshot) = snapshot else { return Ok(OpOutcome::Ok) };
            if let Some(outcome) = self.evaluate(&snapshot)? {
                if self.request.action == OpAction::Probe && matches!(outcome, OpOutcome::Ok | OpOutcome::NotRunning) {
                    self.service.adopt(&snapshot.unit, outcome == OpOutcome::Ok).await?;
                }
                return Ok(outcome);
            }
            if self.control.time_left() <= backoff.pause {
                let Unit { name, state, .. } = snapshot.unit;
                return Ok(OpOutcome::TimedOut { message: format!("{name} is still {state}") });
            }
            backoff.wait().await?;
        }
    }

    /// Returns the outcome for a state; none if the unit is between two states.
    fn evaluate(&self, snapshot: &Snapshot) -> io::Result<Option<OpOutcome>> {
        let Snapshot { unit, parts } = snapshot;
        let (name, is_probe) = (&unit.name, self.request.action == OpAction::Probe);
        if unit.is_up() {
            return Ok(if is_probe { Some(OpOutcome::Ok) } else { self.evaluate_parts(snapshot) });
        }
        if unit.awaits_auto_restart() {
            return Ok(Some(failed(format!("{name} {}", unit.fate()))));
        }
        if !unit.is_down() {
            return Ok((is_probe && unit.is_active()).then_some(OpOutcome::Ok));
        }
        // A job on a unit that has run before is the middle of a restart. A part can be started without its unit.
        if is_probe && ((unit.has_job && unit.has_run) || parts.iter().any(Unit::is_running_service)) {
            return Ok(Some(OpOutcome::Ok));
        }
        let leftovers = snapshot.all().map(Unit::leftovers).collect::<io::Result<Vec<Vec<Stat>>>>()?.concat();
        Ok(Some(match unit.load.as_str() {
            _ if !leftovers.is_empty() => {
                failed(format!("{name} {}, and left running: {}", unit.fate(), census::names(&leftovers)))
            }
            "loaded" if is_probe || unit.state == "inactive" => OpOutcome::NotRunning,
            "loaded" => failed(format!("{name} {}", unit.fate())),
            "not-found" => missing(format!("there is no systemd unit {name}")),
            "masked" => missing(format!("{name} is masked: `systemctl unmask {name}`")),
            other => missing(format!("systemd cannot use {name}: {other}")),
        }))
    }

    /// Evaluates an active unit by its parts. A unit that only starts others, as Debian's postgresql.service, stays active when
    /// they fail.
    fn evaluate_parts(&self, Snapshot { unit, parts }: &Snapshot) -> Option<OpOutcome> {
        let is_stopping = parts.iter().any(|part| part.state == "deactivating");
        if is_stopping && self.control.time_left() > self.request.timeout / 2 {
            return None;
        }
        Some(match parts.iter().find(|part| part.state == "failed" && !part.has_job) {
            Some(part) => failed(format!("{}, which is part of {}, {}", part.name, unit.name, part.fate())),
            None => OpOutcome::Ok,
        })
    }

    async fn start(&self) -> io::Result<OpOutcome> {
        self.service.prepare_start().await?;
        let (name, began) = (&self.service.name, SystemTime::now());
        let finished = self.control.run_job(Job::Start, &[name], self.control.time_left()).await?;
        Ok(match finished.ending {
            Ending::Exited(0) => match self.check().await? {
                OpOutcome::NotRunning => failed(format!(
                    "{name} was started, but has already exited; a oneshot unit needs RemainAfterExit=yes"
                )),
                outcome => outcome,
            },
            Ending::Exited(code) => self.explain_failed_start(began, Some(code), &finished).await?,
            Ending::Signalled(_) => self.explain_failed_start(began, None, &finished).await?,
            Ending::TimedOut { .. } => OpOutcome::TimedOut { message: self.overdue() },
            Ending::Cancelled => OpOutcome::Cancelled,
        })
    }

    /// Prefers what the service itself logged: systemd knows only that it ended.
    async fn explain_failed_start(
        &self,
        began: SystemTime,
        code: Option<i32>,
        finished: &Finished,
    ) -> io::Result<OpOutcome> {
        let unit = self.service.unit().await?;
        let message = match self.service.logged_reason(began).await {
            Some(reason) => format!("{} did not start: {reason}", unit.name),
            None if unit.state == "failed" => format!("{} {}", unit.name, unit.fate()),
            None => format!("systemctl start {} failed{}", unit.name, said(finished)),
        };
        Ok(OpOutcome::Failed { code, message })
    }

    async fn stop(&self, remark: &mut Option<String>) -> io::Result<OpOutcome> {
        let unit = self.service.unit().await?;
        // A unit that has died should be restarted soon, so skip the other queries.
        let is_alone = unit.stops.is_empty() && unit.triggers.is_empty();
        if is_alone && unit.is_down() && !unit.has_job && unit.leftovers()?.is_empty() {
            return Ok(OpOutcome::Ok);
        }
        wakers::stop(self.control, &unit).await?;
        let units = self.service.stop_set(&unit).await?;
        units.unblocking(Box::pin(self.escalate(&unit.name, &units, remark))).await
    }

    /// Runs the unit's own stop, which systemd ends by force after `TimeoutStopSec=`, and then sends KILL.
    async fn escalate(&self, name: &str, units: &StopSet<'_>, remark: &mut Option<String>) -> io::Result<OpOutcome> {
        let mut found = units.show().await?;
        let (until, mut backoff) = (Instant::now() + STARTING, self.control.backoff());
        let is_starting = |unit: &Unit| unit.state == "activating" && !unit.awaits_auto_restart();
        while found.first().is_some_and(is_starting) && Instant::now() < until {
            backoff.wait().await?;
            found = units.show().await?;
        }
        if found.iter().all(|unit| unit.is_down() && !unit.has_job) {
            return self.end_leftovers(units, units.remaining(Unit::is_active).await?.1, remark).await;
        }
        census::resume(&service::processes(&found).unwrap_or_default());
        let finished = match units.would_deadlock().await? {
            true => units.stop_now().await?,
            false => self.control.run_job(Job::Stop, &[name], self.control.time_left()).await?,
        };
        let why = match finished.ending {
            Ending::Exited(0) => "systemctl stop reported success".to_owned(),
            Ending::Exited(_) | Ending::Signalled(_) => format!("systemctl stop failed{}", said(&finished)),
            Ending::TimedOut { .. } => self.overdue(),
            Ending::Cancelled => return Ok(OpOutcome::Cancelled),
        };
        let (left, leftovers) = self.await_stopped(units, self.control.time_left()).await?;
        if left.is_empty() {
            return self.end_leftovers(units, leftovers, remark).await;
        }
        units.signal(&left, Signal::SIGKILL).await;
        let stage = format!("{why}; KILL sent to {}", left.join(", "));
        let (left, leftovers) = self.await_stopped(units, KILL_WAIT).await?;
        if left.is_empty() {
            *remark = Some(format!("{stage}: they exited"));
            return self.end_leftovers(units, leftovers, remark).await;
        }
        Ok(failed(format!("may still be active. {stage}; still running: {}", left.join(", "))))
    }

    /// Ends the processes that stopped units have left: waits briefly, then sends TERM, then KILL (R-TAKE-8).
    async fn end_leftovers(
        &self,
        units: &StopSet<'_>,
        mut left: Vec<Stat>,
        remark: &mut Option<String>,
    ) -> io::Result<OpOutcome> {
        let mut stages = Vec::new();
        for (signal, wait) in [(None, ENDING), (Some(Signal::SIGTERM), TERM_WAIT), (Some(Signal::SIGKILL), KILL_WAIT)] {
            if let Some(signal) = signal.filter(|_| !left.is_empty()) {
                let name = &self.service.name;
                stages.push(format!("{} sent to {}, left by {name}", signal.as_str(), census::names(&left)));
                census::signal(&left, signal);
            }
            let (until, mut backoff) = (Instant::now() + wait, self.control.backoff());
            while !left.is_empty() && Instant::now() < until {
                backoff.wait().await?;
                left = units.remaining(Unit::is_active).await?.1;
            }
        }
        let told = stages.join("; ");
        if !left.is_empty() {
            return Ok(failed(format!("may still be active. {told}; still running: {}", census::names(&left))));
        }
        if !told.is_empty() {
            *remark = Some(told);
        }
        Ok(OpOutcome::Ok)
    }

    /// Waits at most `timeout` for the units to stop, and returns [what remains](StopSet::remaining).
    async fn await_stopped(&self, units: &StopSet<'_>, timeout: Duration) -> io::Result<(Vec<String>, Vec<Stat>)> {
        let (until, mut backoff) = (Instant::now() + timeout, self.control.backoff());
        loop {
            let (left, leftovers) = units.remaining(Unit::is_active).await?;
            if left.is_empty() || Instant::now() >= until {
                return Ok((left, leftovers));
            }
            backoff.wait().await?;
        }
    }

    fn overdue(&self) -> String {
        format!("{} of {} did not finish within {}", self.request.action, self.service.name, span(self.request.timeout))
    }
}

#[cfg(test)]
mod tests {
    use super::full;

    #[test]
    fn a_name_without_a_kind_is_a_service() {
        let name = |text| full(text).unwrap_or_default();
        assert_eq!((name("nginx"), name("ssh.socket")), ("nginx.service".into(), "ssh.socket".into()));
        assert_eq!(
            (name("postgresql@15-main"), name("my.app")),
            ("postgresql@15-main.service".into(), "my.app.service".into())
        );
        assert_eq!((name("--now"), name("a b"), name("../x"), name(""), name("db@")), Default::default());
    }
}
