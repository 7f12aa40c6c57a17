//! Operations on a resource that is a systemd unit.

use super::bus::UnitJob;
use super::record::ServiceRecord;
use super::service::{self, StopSet, SystemdService, UnitSnapshot};
use super::state::UnitState;
use super::systemd::SystemdClient;
use super::{NOT_INSTALLED, Scripts, triggers};
use crate::cancel::Cancel;
use crate::operation::format_duration;
use crate::process::procfs::{self, ProcessStat};
use crate::process::reason::reason_suffix;
use crate::process::{ProcessResult, Termination};
use anyhow::{Context, Result, bail};
use hearth_types::{OpAction, OpOutcome, OpRequest};
use nix::sys::signal::Signal;
use std::io;
use std::time::{Duration, Instant, SystemTime};

/// The suffixes of the systemd unit types. A name without one of them refers to a service.
const UNIT_SUFFIXES: [&str; 10] =
    [".service", ".socket", ".target", ".mount", ".automount", ".timer", ".path", ".swap", ".slice", ".scope"];
/// The time that a unit's leftover processes have to exit by themselves, before they are sent SIGTERM.
const LEFTOVER_EXIT_GRACE: Duration = Duration::from_millis(250);
const SIGTERM_GRACE: Duration = Duration::from_secs(5);
/// The time that a stop waits for a unit that is still starting, within its start timeout. MariaDB hangs until it is killed
/// if it is stopped before it listens.
const ACTIVATION_TIMEOUT: Duration = Duration::from_secs(3);
/// The time that killed units may take to disappear.
const SIGKILL_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the full name of a unit, or `None` if the name is invalid or a bare template.
fn full_unit_name(name: &str) -> Option<String> {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b":-_.\\@".contains(&byte);
    let is_name = !name.is_empty() && !name.starts_with(['-', '.']) && name.bytes().all(allowed);
    let suffix = if UNIT_SUFFIXES.iter().any(|kind| name.ends_with(kind)) { "" } else { ".service" };
    let is_template = |name: &String| name.rsplit_once('.').is_some_and(|(stem, _)| stem.ends_with('@'));
    is_name.then(|| format!("{name}{suffix}")).filter(|name| !is_template(name))
}

/// Returns the units whose start or stop a `systemctl` among `processes` is waiting for.
pub(super) fn awaited_services(scripts: &Scripts, processes: &[ProcessStat], timeout: Duration) -> Vec<SystemdService> {
    let clients = processes.iter().filter(|process| process.name == "systemctl");
    let commands =
        Vec::from_iter(clients.flat_map(|client| std::fs::read_to_string(format!("/proc/{}/cmdline", client.pid))));
    let is_verb = |word: &&str| *word == "stop" || word.ends_with("start");
    let names = commands.iter().flat_map(|command| command.split('\0').skip_while(move |word| !is_verb(word)).skip(1));
    names.flat_map(|name| service_by_name(scripts, name, timeout, &Cancel::never())).collect()
}

/// Returns the unit of that name, or the reason why there can be none on this node.
pub(super) fn service_by_name(
    scripts: &Scripts,
    name: &str,
    timeout: Duration,
    cancel: &Cancel,
) -> Result<SystemdService> {
    let name = full_unit_name(name).with_context(|| format!("`{name}` is not the name of a systemd unit"))?;
    match SystemdClient::new(scripts, timeout, cancel) {
        Some(control) => Ok(SystemdService { control, name }),
        None => bail!("{name} cannot run: this node was not booted with systemd"),
    }
}

/// One resource operation on one systemd unit.
struct UnitOperation<'a> {
    scripts: &'a Scripts,
    service: &'a SystemdService,
    control: &'a SystemdClient,
    request: &'a OpRequest,
}

/// Performs one operation. `remark` receives a note for the operator about an operation that succeeded.
///
/// # Errors
/// The state of the unit is unknown, or the operation was cancelled.
pub(super) async fn run(
    scripts: &Scripts,
    service: &SystemdService,
    request: &OpRequest,
    record: &ServiceRecord,
    remark: &mut Option<String>,
) -> io::Result<OpOutcome> {
    let operation = UnitOperation { scripts, service, control: &service.control, request };
    let outcome = match request.action {
        OpAction::Probe | OpAction::Monitor => operation.check_state().await?,
        OpAction::Start => operation.start().await?,
        OpAction::Stop => operation.stop(remark).await?,
        _ => OpOutcome::Ok,
    };

    let id = &request.resource.id;
    match (request.action, &outcome) {
        // The state of a unit with processes needs no record, unless it holds data.
        (OpAction::Start | OpAction::Probe, OpOutcome::Ok) => {
            let snapshot = service.snapshot().await.ok();
            // systemd reports a successful start as soon as it has forked. A process that has exited since then must not pass for a
            // service without processes, whose failure would block the failover.
            if let Some(unit) = snapshot.as_ref().map(|it| &it.unit).filter(|unit| unit.state == "failed") {
                return Ok(match request.action {
                    OpAction::Start => {
                        OpOutcome::Failed { code: None, message: format!("{} {}", unit.name, unit.describe_exit()) }
                    }
                    _ => outcome,
                });
            }
            let is_untraceable = snapshot.is_some_and(|snapshot| {
                snapshot.unit.name.ends_with(".service") && !snapshot.all().any(UnitState::is_running_service)
            });
            let has_processes = !is_untraceable && request.resource.holds_data();
            ServiceRecord { is_started: is_untraceable || has_processes, has_processes, ..ServiceRecord::default() }
                .store(scripts, id);
        }
        // A record that names a script belongs to a service that this unit has not run.
        _ if !record.is_started || record.script.is_some() => {}
        (OpAction::Stop, OpOutcome::Ok)
        | (OpAction::Probe, OpOutcome::NotRunning | OpOutcome::Failed { code: Some(NOT_INSTALLED), .. }) => {
            match service.query_unit().await?.failed_stop(record, &request.resource) {
                Some(failure) => return Ok(failure),
                None => record.store_stopped(scripts, id),
            }
        }
        _ => {}
    }
    Ok(outcome)
}

/// Returns the outcome for a resource that is not installed on this node.
pub(super) fn not_installed_outcome(message: String) -> OpOutcome {
    OpOutcome::Failed { code: Some(NOT_INSTALLED), message }
}

fn failure_outcome(message: String) -> OpOutcome {
    OpOutcome::Failed { code: None, message }
}

impl UnitOperation<'_> {
    /// Returns whether the unit is running, once it is no longer between two states.
    async fn check_state(&self) -> io::Result<OpOutcome> {
        let mut backoff = self.control.backoff();
        loop {
            let snapshot = match self.request.action {
                OpAction::Monitor => self.service.snapshot_after_restart(self.request).await?,
                _ => Some(self.service.snapshot().await?),
            };
            let Some(snapshot) = snapshot else { return Ok(OpOutcome::Ok) };
            if let Some(outcome) = self.evaluate_snapshot(&snapshot)? {
                if self.request.action == OpAction::Probe && matches!(outcome, OpOutcome::Ok | OpOutcome::NotRunning) {
                    self.service.adopt(&snapshot.unit, outcome == OpOutcome::Ok).await?;
                }
                return Ok(outcome);
            }

            if self.control.time_left() <= backoff.delay {
                let UnitState { name, state, .. } = snapshot.unit;
                return Ok(OpOutcome::TimedOut { message: format!("{name} is still {state}") });
            }
            backoff.wait().await?;
        }
    }

    /// Returns the outcome for a state, or `None` if the unit is between two states.
    fn evaluate_snapshot(&self, snapshot: &UnitSnapshot) -> io::Result<Option<OpOutcome>> {
        let UnitSnapshot { unit, parts } = snapshot;
        let (name, is_probe) = (&unit.name, self.request.action == OpAction::Probe);
        if unit.is_up() {
            return Ok(if is_probe { Some(OpOutcome::Ok) } else { self.evaluate_parts(snapshot) });
        }
        if unit.awaits_auto_restart() {
            return Ok(Some(failure_outcome(format!("{name} {}", unit.describe_exit()))));
        }
        if !unit.is_down() {
            return Ok((is_probe && unit.is_active()).then_some(OpOutcome::Ok));
        }
        // A stopped unit that has a job and has been active before is in the middle of a restart. A part may also be
        // running although its parent unit is stopped. A probe reports both cases as running.
        if is_probe && ((unit.has_job && unit.has_been_active()) || parts.iter().any(UnitState::is_running_service)) {
            return Ok(Some(OpOutcome::Ok));
        }

        let leftovers =
            snapshot.all().map(UnitState::leftover_processes).collect::<io::Result<Vec<Vec<ProcessStat>>>>()?.concat();
        Ok(Some(match unit.load_state.as_str() {
            _ if !leftovers.is_empty() => failure_outcome(format!(
                "{name} {}, and left running: {}",
                unit.describe_exit(),
                procfs::format_list(&leftovers)
            )),
            "loaded" if is_probe || unit.state == "inactive" => OpOutcome::NotRunning,
            "loaded" => failure_outcome(format!("{name} {}", unit.describe_exit())),
            "not-found" => not_installed_outcome(format!("there is no systemd unit {name}")),
            "masked" => not_installed_outcome(format!("{name} is masked: `systemctl unmask {name}`")),
            other => not_installed_outcome(format!("systemd cannot use {name}: {other}")),
        }))
    }

    /// Evaluates an active unit by its parts. Returns `None` while a part is stopping.
    fn evaluate_parts(&self, snapshot: &UnitSnapshot) -> Option<OpOutcome> {
        let is_stopping = snapshot.parts.iter().any(|part| part.state == "deactivating");
        if is_stopping && self.control.time_left() > self.request.timeout / 2 {
            return None;
        }
        Some(snapshot.describe_lost_part().map_or(OpOutcome::Ok, failure_outcome))
    }

    async fn start(&self) -> io::Result<OpOutcome> {
        self.service.prepare_start().await?;
        let (name, started_at) = (&self.service.name, SystemTime::now());
        let finished = match self.unless_hung(self.control.run_resource_job(UnitJob::Start, &[name])).await {
            Ok(finished) => finished?,
            Err(message) => return Ok(OpOutcome::TimedOut { message }),
        };
        Ok(match finished.termination {
            Termination::Exited(0) => match self.check_state().await? {
                OpOutcome::NotRunning => failure_outcome(format!(
                    "{name} was started, but has already exited; a oneshot unit needs RemainAfterExit=yes"
                )),
                outcome => outcome,
            },
            Termination::Exited(code) => self.explain_failed_start(started_at, Some(code), &finished).await?,
            Termination::Signalled(_) => self.explain_failed_start(started_at, None, &finished).await?,
            Termination::TimedOut { .. } => OpOutcome::TimedOut { message: self.timeout_message() },
            Termination::Cancelled => OpOutcome::Cancelled,
        })
    }

    /// Explains a failed start. Prefers what the service itself logged, because systemd knows only that it exited.
    async fn explain_failed_start(
        &self,
        started_at: SystemTime,
        code: Option<i32>,
        finished: &ProcessResult,
    ) -> io::Result<OpOutcome> {
        let unit = self.service.query_unit().await?;
        let message = match self.service.logged_reason(started_at).await {
            Some(reason) => format!("{} did not start: {reason}", unit.name),
            None if unit.state == "failed" => format!("{} {}", unit.name, unit.describe_exit()),
            None => format!("systemctl start {} failed{}", unit.name, reason_suffix(finished)),
        };
        Ok(OpOutcome::Failed { code, message })
    }

    async fn stop(&self, remark: &mut Option<String>) -> io::Result<OpOutcome> {
        let unit = self.service.query_unit().await?;
        // Fast path: a unit that has already exited should be restarted soon, so skip the other queries.
        let is_alone = unit.stopped_with.is_empty() && unit.triggers.is_empty();
        if is_alone && unit.is_down() && !unit.has_job && unit.leftover_processes()?.is_empty() {
            return Ok(OpOutcome::Ok);
        }

        triggers::stop(self.control, &unit).await?;
        let units = self.service.stop_set(&unit).await?;
        units.with_deadlock_prevention(Box::pin(self.stop_with_escalation(&unit.name, &units, remark))).await
    }

    /// Runs the unit's own stop, which systemd enforces after `TimeoutStopSec=`. Sends SIGKILL to any units that are
    /// still running afterwards.
    async fn stop_with_escalation(
        &self,
        name: &str,
        units: &StopSet<'_>,
        remark: &mut Option<String>,
    ) -> io::Result<OpOutcome> {
        let mut states = units.query_units().await?;
        let (deadline, mut backoff) = (Instant::now() + ACTIVATION_TIMEOUT, self.control.backoff());
        let limit = self.request.resource.timeouts.start;
        let is_starting = |unit: &UnitState| {
            unit.state == "activating" && !unit.awaits_auto_restart() && unit.time_in_state() < limit
        };
        while states.first().is_some_and(is_starting) && Instant::now() < deadline {
            backoff.wait().await?;
            states = units.query_units().await?;
        }

        if states.iter().all(|unit| unit.is_down() && !unit.has_job) {
            return self
                .kill_leftovers(units, units.remaining_units_and_processes(UnitState::is_active).await?.1, remark)
                .await;
        }

        procfs::resume_stopped(&service::unit_processes(&states).unwrap_or_default());
        let job = async {
            let finished = match units.would_deadlock().await? {
                true => units.stop_now().await?,
                false => self.control.run_resource_job(UnitJob::Stop, &[name]).await?,
            };
            if finished.termination != Termination::Cancelled {
                units.wait_for_jobs().await?;
            }
            io::Result::Ok(finished)
        };
        let (reason, time_left) = match self.unless_hung(job).await {
            Ok(finished) => {
                let finished = finished?;
                let reason = match finished.termination {
                    Termination::Exited(0) => "systemctl stop reported success".to_owned(),
                    Termination::Exited(_) | Termination::Signalled(_) => {
                        format!("systemctl stop failed{}", reason_suffix(&finished))
                    }
                    Termination::TimedOut { .. } => self.timeout_message(),
                    Termination::Cancelled => return Ok(OpOutcome::Cancelled),
                };
                (reason, self.control.time_left())
            }
            Err(reason) => (reason, Duration::ZERO),
        };

        let (remaining, leftovers) = self.await_stopped(units, time_left).await?;
        if remaining.is_empty() {
            if units.query_units().await?.first().is_some_and(UnitState::has_timed_out) {
                *remark = Some(format!("{name} did not stop within its TimeoutStopSec=, so systemd killed it"));
            }
            return self.kill_leftovers(units, leftovers, remark).await;
        }

        units.signal_units(&remaining, Signal::SIGKILL).await;
        let stage = format!("{reason}; KILL sent to {}", remaining.join(", "));
        let (remaining, leftovers) = self.await_stopped(units, SIGKILL_TIMEOUT).await?;
        if remaining.is_empty() {
            *remark = Some(format!("{stage}: they exited"));
            return self.kill_leftovers(units, leftovers, remark).await;
        }
        Ok(failure_outcome(format!("may still be active. {stage}; still running: {}", remaining.join(", "))))
    }

    /// Terminates the processes that stopped units have left behind: waits briefly, then sends SIGTERM, then SIGKILL
    /// (R-TAKE-8).
    async fn kill_leftovers(
        &self,
        units: &StopSet<'_>,
        mut remaining: Vec<ProcessStat>,
        remark: &mut Option<String>,
    ) -> io::Result<OpOutcome> {
        let mut stages = Vec::new();
        for (signal, wait) in [
            (None, LEFTOVER_EXIT_GRACE),
            (Some(Signal::SIGTERM), SIGTERM_GRACE),
            (Some(Signal::SIGKILL), SIGKILL_TIMEOUT),
        ] {
            if let Some(signal) = signal.filter(|_| !remaining.is_empty()) {
                let name = &self.service.name;
                stages.push(format!("{} sent to {}, left by {name}", signal.as_str(), procfs::format_list(&remaining)));
                procfs::signal_all(&remaining, signal);
            }
            let (deadline, mut backoff) = (Instant::now() + wait, self.control.backoff());
            while !remaining.is_empty() && Instant::now() < deadline {
                backoff.wait().await?;
                remaining = units.remaining_units_and_processes(UnitState::is_active).await?.1;
            }
        }

        let summary = stages.join("; ");
        if !remaining.is_empty() {
            return Ok(failure_outcome(format!(
                "may still be active. {summary}; still running: {}",
                procfs::format_list(&remaining)
            )));
        }
        if !summary.is_empty() {
            *remark = Some(summary);
        }
        Ok(OpOutcome::Ok)
    }

    /// Waits at most `timeout` for the units to stop. Returns the units that have not stopped, and any leftover
    /// processes.
    async fn await_stopped(
        &self,
        units: &StopSet<'_>,
        timeout: Duration,
    ) -> io::Result<(Vec<String>, Vec<ProcessStat>)> {
        let (deadline, mut backoff) = (Instant::now() + timeout, self.control.backoff());
        loop {
            let (remaining, leftovers) = units.remaining_units_and_processes(UnitState::is_active).await?;
            if remaining.is_empty() || Instant::now() >= deadline {
                return Ok((remaining, leftovers));
            }
            backoff.wait().await?;
        }
    }

    /// Waits for a job of a unit, and returns a message instead if the job hangs and systemd would wait for ever.
    async fn unless_hung<T>(&self, job: impl Future<Output = T>) -> Result<T, String> {
        let result = self.scripts.unless_hung(self.request, || self.service.unlimited_tasks(), Box::pin(job)).await;
        result.map_err(|message| format!("{}: its {message}", self.service.name))
    }

    fn timeout_message(&self) -> String {
        format!(
            "{} of {} did not finish within {}{}",
            self.request.action,
            self.service.name,
            format_duration(self.request.timeout),
            crate::script::time_limit::timeout_advice(self.request)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::full_unit_name;

    #[test]
    fn name_without_a_unit_suffix_is_a_service() {
        let name = |text| full_unit_name(text).unwrap_or_default();
        assert_eq!((name("nginx"), name("ssh.socket")), ("nginx.service".into(), "ssh.socket".into()));
        assert_eq!(
            (name("postgresql@15-main"), name("my.app")),
            ("postgresql@15-main.service".into(), "my.app.service".into())
        );
        assert_eq!((name("--now"), name("a b"), name("../x"), name(""), name("db@")), Default::default());
    }
}
