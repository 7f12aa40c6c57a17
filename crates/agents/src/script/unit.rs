//! Operations on a resource that is a systemd unit.

use super::bus::Job;
use super::service::{self, Service, Snapshot, StopSet};
use super::state::Unit;
use super::systemd::Control;
use super::{NOT_INSTALLED, Scripts, triggers};
use crate::cancel::Cancel;
use crate::operation::format_duration;
use crate::process::procfs::{self, Stat};
use crate::process::reason::reason_suffix;
use crate::process::{Ending, Finished};
use anyhow::{Context, Result, bail};
use hearth_types::{OpAction, OpOutcome, OpRequest};
use nix::sys::signal::Signal;
use std::io;
use std::time::{Duration, Instant, SystemTime};

/// The suffixes of the unit types. A name with any other ending is a service.
const UNIT_SUFFIXES: [&str; 10] =
    [".service", ".socket", ".target", ".mount", ".automount", ".timer", ".path", ".swap", ".slice", ".scope"];
/// The time that a unit's leftover processes have to exit by themselves, before they are sent SIGTERM.
const EXIT_WAIT: Duration = Duration::from_millis(250);
const TERM_WAIT: Duration = Duration::from_secs(5);
/// The time that a stop waits for a unit that is still starting. MariaDB hangs until it is killed if it is stopped
/// before it listens.
const ACTIVATION_WAIT: Duration = Duration::from_secs(3);
/// The time that killed units may take to disappear.
const KILL_WAIT: Duration = Duration::from_secs(5);

/// Returns the full name of a unit, or `None` if the name is invalid or a bare template.
fn full_name(name: &str) -> Option<String> {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b":-_.\\@".contains(&byte);
    let is_name = !name.is_empty() && !name.starts_with(['-', '.']) && name.bytes().all(allowed);
    let suffix = if UNIT_SUFFIXES.iter().any(|kind| name.ends_with(kind)) { "" } else { ".service" };
    let is_template = |name: &String| name.rsplit_once('.').is_some_and(|(stem, _)| stem.ends_with('@'));
    is_name.then(|| format!("{name}{suffix}")).filter(|name| !is_template(name))
}

/// Returns the unit of that name, or the reason why there can be none on this node.
pub(super) fn service_by_name(scripts: &Scripts, name: &str, timeout: Duration, cancel: &Cancel) -> Result<Service> {
    let name = full_name(name).with_context(|| format!("`{name}` is not the name of a systemd unit"))?;
    match Control::new(scripts, timeout, cancel) {
        Some(control) => Ok(Service { control, name }),
        None => bail!("{name} cannot run: this node was not booted with systemd"),
    }
}

/// One operation on one unit.
struct Operation<'a> {
    service: &'a Service,
    control: &'a Control,
    request: &'a OpRequest,
}

/// Performs one operation. `remark` receives a note for the operator about an operation that succeeded.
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

    /// Returns the outcome for a state, or `None` if the unit is between two states.
    fn evaluate(&self, snapshot: &Snapshot) -> io::Result<Option<OpOutcome>> {
        let Snapshot { unit, parts } = snapshot;
        let (name, is_probe) = (&unit.name, self.request.action == OpAction::Probe);
        if unit.is_up() {
            return Ok(if is_probe { Some(OpOutcome::Ok) } else { self.evaluate_parts(snapshot) });
        }
        if unit.awaits_auto_restart() {
            return Ok(Some(failed(format!("{name} {}", unit.describe_exit()))));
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
            _ if !leftovers.is_empty() => failed(format!(
                "{name} {}, and left running: {}",
                unit.describe_exit(),
                procfs::format_list(&leftovers)
            )),
            "loaded" if is_probe || unit.state == "inactive" => OpOutcome::NotRunning,
            "loaded" => failed(format!("{name} {}", unit.describe_exit())),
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
            Some(part) => failed(format!("{}, which is part of {}, {}", part.name, unit.name, part.describe_exit())),
            None => OpOutcome::Ok,
        })
    }

    async fn start(&self) -> io::Result<OpOutcome> {
        self.service.prepare_start().await?;
        let (name, started_at) = (&self.service.name, SystemTime::now());
        let finished = self.control.run_job(Job::Start, &[name], self.control.time_left()).await?;
        Ok(match finished.ending {
            Ending::Exited(0) => match self.check().await? {
                OpOutcome::NotRunning => failed(format!(
                    "{name} was started, but has already exited; a oneshot unit needs RemainAfterExit=yes"
                )),
                outcome => outcome,
            },
            Ending::Exited(code) => self.explain_failed_start(started_at, Some(code), &finished).await?,
            Ending::Signalled(_) => self.explain_failed_start(started_at, None, &finished).await?,
            Ending::TimedOut { .. } => OpOutcome::TimedOut { message: self.timeout_message() },
            Ending::Cancelled => OpOutcome::Cancelled,
        })
    }

    /// Explains a failed start. Prefers what the service itself logged, because systemd knows only that it exited.
    async fn explain_failed_start(
        &self,
        started_at: SystemTime,
        code: Option<i32>,
        finished: &Finished,
    ) -> io::Result<OpOutcome> {
        let unit = self.service.unit().await?;
        let message = match self.service.logged_reason(started_at).await {
            Some(reason) => format!("{} did not start: {reason}", unit.name),
            None if unit.state == "failed" => format!("{} {}", unit.name, unit.describe_exit()),
            None => format!("systemctl start {} failed{}", unit.name, reason_suffix(finished)),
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

        triggers::stop(self.control, &unit).await?;
        let units = self.service.stop_set(&unit).await?;
        units.unblocking(Box::pin(self.escalate(&unit.name, &units, remark))).await
    }

    /// Runs the unit's own stop, which systemd ends by force after `TimeoutStopSec=`, and then sends KILL.
    async fn escalate(&self, name: &str, units: &StopSet<'_>, remark: &mut Option<String>) -> io::Result<OpOutcome> {
        let mut states = units.show().await?;
        let (deadline, mut backoff) = (Instant::now() + ACTIVATION_WAIT, self.control.backoff());
        let is_starting = |unit: &Unit| unit.state == "activating" && !unit.awaits_auto_restart();
        while states.first().is_some_and(is_starting) && Instant::now() < deadline {
            backoff.wait().await?;
            states = units.show().await?;
        }

        if states.iter().all(|unit| unit.is_down() && !unit.has_job) {
            return self.kill_leftovers(units, units.remaining(Unit::is_active).await?.1, remark).await;
        }

        procfs::resume(&service::processes(&states).unwrap_or_default());
        let finished = match units.would_deadlock().await? {
            true => units.stop_now().await?,
            false => self.control.run_job(Job::Stop, &[name], self.control.time_left()).await?,
        };
        let reason = match finished.ending {
            Ending::Exited(0) => "systemctl stop reported success".to_owned(),
            Ending::Exited(_) | Ending::Signalled(_) => format!("systemctl stop failed{}", reason_suffix(&finished)),
            Ending::TimedOut { .. } => self.timeout_message(),
            Ending::Cancelled => return Ok(OpOutcome::Cancelled),
        };

        let (remaining, leftovers) = self.await_stopped(units, self.control.time_left()).await?;
        if remaining.is_empty() {
            return self.kill_leftovers(units, leftovers, remark).await;
        }

        units.signal(&remaining, Signal::SIGKILL).await;
        let stage = format!("{reason}; KILL sent to {}", remaining.join(", "));
        let (remaining, leftovers) = self.await_stopped(units, KILL_WAIT).await?;
        if remaining.is_empty() {
            *remark = Some(format!("{stage}: they exited"));
            return self.kill_leftovers(units, leftovers, remark).await;
        }
        Ok(failed(format!("may still be active. {stage}; still running: {}", remaining.join(", "))))
    }

    /// Ends the processes that stopped units have left: waits briefly, then sends TERM, then KILL (R-TAKE-8).
    async fn kill_leftovers(
        &self,
        units: &StopSet<'_>,
        mut remaining: Vec<Stat>,
        remark: &mut Option<String>,
    ) -> io::Result<OpOutcome> {
        let mut stages = Vec::new();
        for (signal, wait) in
            [(None, EXIT_WAIT), (Some(Signal::SIGTERM), TERM_WAIT), (Some(Signal::SIGKILL), KILL_WAIT)]
        {
            if let Some(signal) = signal.filter(|_| !remaining.is_empty()) {
                let name = &self.service.name;
                stages.push(format!("{} sent to {}, left by {name}", signal.as_str(), procfs::format_list(&remaining)));
                procfs::signal(&remaining, signal);
            }
            let (deadline, mut backoff) = (Instant::now() + wait, self.control.backoff());
            while !remaining.is_empty() && Instant::now() < deadline {
                backoff.wait().await?;
                remaining = units.remaining(Unit::is_active).await?.1;
            }
        }

        let summary = stages.join("; ");
        if !remaining.is_empty() {
            return Ok(failed(format!(
                "may still be active. {summary}; still running: {}",
                procfs::format_list(&remaining)
            )));
        }
        if !summary.is_empty() {
            *remark = Some(summary);
        }
        Ok(OpOutcome::Ok)
    }

    /// Waits at most `timeout` for the units to stop, and returns [what remains](StopSet::remaining).
    async fn await_stopped(&self, units: &StopSet<'_>, timeout: Duration) -> io::Result<(Vec<String>, Vec<Stat>)> {
        let (deadline, mut backoff) = (Instant::now() + timeout, self.control.backoff());
        loop {
            let (remaining, leftovers) = units.remaining(Unit::is_active).await?;
            if remaining.is_empty() || Instant::now() >= deadline {
                return Ok((remaining, leftovers));
            }
            backoff.wait().await?;
        }
    }

    fn timeout_message(&self) -> String {
        format!(
            "{} of {} did not finish within {}",
            self.request.action,
            self.service.name,
            format_duration(self.request.timeout)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::full_name;

    #[test]
    fn name_without_a_unit_suffix_is_a_service() {
        let name = |text| full_name(text).unwrap_or_default();
        assert_eq!((name("nginx"), name("ssh.socket")), ("nginx.service".into(), "ssh.socket".into()));
        assert_eq!(
            (name("postgresql@15-main"), name("my.app")),
            ("postgresql@15-main.service".into(), "my.app.service".into())
        );
        assert_eq!((name("--now"), name("a b"), name("../x"), name(""), name("db@")), Default::default());
    }
}
