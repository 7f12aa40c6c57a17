//! The systemd unit behind a resource, with its parts and the units that stop with it.
//!
//! Init scripts have such a unit too: on many systems `/etc/init.d/NAME start` only starts `NAME.service`. The script can return
//! while related units are still stopping, each by a job of its own.

use super::bus::UnitJob;
use super::state::UnitState;
use super::systemd::SystemdClient;
use super::{ScriptFile, Scripts, drop_ins, triggers};
use crate::cancel::Cancel;
use crate::process::procfs::{self, ProcessStat};
use crate::process::{ProcessResult, Termination};
use hearth_types::output::extract_failure_reason;
use hearth_types::{OpAction, OpRequest};
use nix::sys::signal::Signal;
use std::io;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The maximum number of dependency levels that are followed to find the units that stop with a unit.
const MAX_STOP_PROPAGATION_DEPTH: usize = 4;
/// The interval between two checks of whether a systemd stop job is waiting for hearthd.
const UNBLOCK_INTERVAL: Duration = Duration::from_millis(500);
/// Time that systemd has to send a signal.
const SIGNAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The systemd unit that runs a resource.
pub(super) struct SystemdService {
    pub control: SystemdClient,
    /// The name in the configuration, which may be an alias.
    pub name: String,
}

/// The state of a systemd unit and of its [parts](UnitState::parts).
pub(super) struct UnitSnapshot {
    pub unit: UnitState,
    pub parts: Vec<UnitState>,
}

impl UnitSnapshot {
    /// Returns the unit, then its parts.
    pub(super) fn all(&self) -> impl Iterator<Item = &UnitState> {
        std::iter::once(&self.unit).chain(&self.parts)
    }

    /// Describes a part that has failed, or that has stopped although the unit only starts others. Such a unit, as Debian's
    /// postgresql.service or a target, stays active without its parts.
    pub(super) fn describe_lost_part(&self) -> Option<String> {
        let has_running_part = self.parts.iter().any(UnitState::is_running_service);
        self.parts.iter().filter(|part| !part.has_job).find_map(|part| {
            let is_needed = !(self.unit.is_running_service() || (has_running_part && part.may_be_finished_job()));
            let event = match part.state.as_str() {
                "failed" => part.describe_exit(),
                _ if is_needed && part.has_stopped_under(&self.unit) => "has stopped".to_owned(),
                _ => return None,
            };
            Some(format!("{}, which is part of {}, {event}", part.name, self.unit.name))
        })
    }

    /// Describes a lost part of an active unit, but only if no other part is active.
    pub(super) fn describe_loss_of_all_parts(&self) -> Option<String> {
        self.describe_lost_part().filter(|_| self.unit.is_active() && !self.parts.iter().any(UnitState::is_active))
    }
}

impl SystemdService {
    /// Returns the unit that systemd generates from an init script or uses in its place, or `None` for any other
    /// script.
    pub(super) fn for_init_script(
        scripts: &Scripts,
        script_file: &ScriptFile,
        timeout: Duration,
        cancel: &Cancel,
    ) -> Option<SystemdService> {
        let control = SystemdClient::new(scripts, timeout, cancel)?;
        let script = script_file.path.canonicalize().ok()?;
        let is_init = scripts.init_dirs.iter().any(|dir| dir.canonicalize().is_ok_and(|dir| script.starts_with(dir)));
        let name = script_file.path.file_name().filter(|_| is_init)?.to_str()?;
        Some(SystemdService { control, name: format!("{}.service", name.strip_suffix(".sh").unwrap_or(name)) })
    }

    /// Lets `TimeoutStartSec=`, `TimeoutStopSec=` and requests for more time outrank the default timeouts.
    pub(super) fn with_own_limits(mut self, scripts: &Scripts, request: &OpRequest) -> SystemdService {
        let (id, timeouts) = (&request.resource.id, request.resource.timeouts);
        self.control.has_unit_limits = match request.action {
            // A monitor may have to wait for a restart.
            OpAction::Monitor => {
                scripts.is_default_timeout(id, OpAction::Start, timeouts.start)
                    && scripts.is_default_timeout(id, OpAction::Stop, timeouts.stop)
            }
            _ => scripts.may_overrun(request),
        };
        self
    }

    pub(super) async fn query_unit(&self) -> io::Result<UnitState> {
        self.control.query_unit(&self.name).await
    }

    /// Returns the journal line that best explains a failed start, from what the unit's processes have logged since
    /// `started_at`.
    pub(super) async fn logged_reason(&self, started_at: SystemTime) -> Option<String> {
        let unit = format!("_SYSTEMD_UNIT={}", self.query_unit().await.ok()?.name);
        let since = started_at.duration_since(UNIX_EPOCH).ok()?;
        let since = format!("--since=@{}.{:06}", since.as_secs(), since.subsec_micros());
        let log = self.control.read_journal(&["--quiet", "--output=cat", "--lines=50", &since, &unit]).await;
        Some(extract_failure_reason(&log)).filter(|reason| !reason.is_empty())
    }

    pub(super) async fn snapshot(&self) -> io::Result<UnitSnapshot> {
        let unit = self.query_unit().await?;
        let parts = self.control.query_units(&unit.parts()).await?;
        Ok(UnitSnapshot { unit, parts })
    }

    /// Returns the directories in /proc of the processes of the unit and its parts. Returns `None` while systemd will end the
    /// wait itself: a unit is changing within a finite timeout, or its job is waiting for other units.
    pub(super) async fn unlimited_tasks(&self) -> Option<Vec<String>> {
        let snapshot = self.snapshot().await.ok()?;
        let mut changing = snapshot.all().filter_map(UnitState::is_change_unlimited).peekable();
        let is_unlimited = match changing.peek() {
            Some(_) => changing.all(|is_unlimited| is_unlimited),
            None => !snapshot.all().any(|unit| unit.has_job),
        };
        is_unlimited.then(|| crate::process::progress::task_paths(unit_processes(snapshot.all()).unwrap_or_default()))
    }

    /// Returns the state for a monitor, after waiting for a restart that an operator or a package has requested.
    ///
    /// Returns `None` if the restart is still in progress after half of the monitor's timeout. A restart has not failed
    /// until it takes longer than the unit's own limits, or the configured stop and start timeouts together.
    pub(super) async fn snapshot_after_restart(&self, monitor: &OpRequest) -> io::Result<Option<UnitSnapshot>> {
        let timeouts = monitor.resource.timeouts;
        let limit = if self.control.has_unit_limits { Duration::MAX } else { timeouts.stop + timeouts.start };
        let mut backoff = self.control.backoff();
        loop {
            let snapshot = self.snapshot().await?;
            if !snapshot.all().any(|unit| unit.is_restarting(limit)) {
                return Ok(Some(snapshot));
            }
            if self.control.time_left() <= monitor.timeout / 2 {
                return Ok(None);
            }
            backoff.wait().await?;
        }
    }

    /// Takes control of the unit after a probe: installs the drop-ins and, unless it is running, stops its triggers.
    pub(super) async fn adopt(&self, unit: &UnitState, is_running: bool) -> io::Result<()> {
        if is_running {
            drop_ins::release_boot_hold(&self.control, unit);
        } else {
            triggers::stop(&self.control, unit).await?;
        }
        drop_ins::install_for_unit(&self.control, unit).await;
        Ok(())
    }

    /// Prepares the unit for a start: installs the drop-ins, lifts the hold that `hearth-generator` set at boot, and
    /// starts the trigger units that were stopped.
    pub(super) async fn prepare_start(&self) -> io::Result<()> {
        let unit = self.query_unit().await?;
        drop_ins::install_for_unit(&self.control, &unit).await;
        drop_ins::release_boot_hold(&self.control, &unit);
        triggers::start(&self.control, &unit).await;
        Ok(())
    }

    /// Returns the processes of the unit and its parts whose parent is not among them.
    pub(super) async fn main_processes(&self) -> io::Result<Vec<ProcessStat>> {
        unit_processes(self.snapshot().await?.all()).map(procfs::top_level_processes)
    }

    /// Returns the unit, whose state is `unit`, and all units that stop with it.
    pub(super) async fn stop_set(&self, unit: &UnitState) -> io::Result<StopSet<'_>> {
        let (mut names, mut next) = (vec![unit.name.clone()], unit.stopped_with.clone());
        for _ in 0..MAX_STOP_PROPAGATION_DEPTH {
            next.sort();
            next.dedup();
            next.retain(|name| !names.contains(name));
            names.extend(next.clone());
            next = self.control.query_units(&next).await?.into_iter().flat_map(|unit| unit.stopped_with).collect();
        }

        let unit_and_parts = unit.parts().into_iter().chain([unit.name.as_str()]).map(str::to_owned).collect();
        Ok(StopSet { control: &self.control, names, unit_and_parts })
    }
}

/// A unit and all units that stop with it.
pub(super) struct StopSet<'a> {
    control: &'a SystemdClient,
    names: Vec<String>,
    /// The unit and its parts.
    unit_and_parts: Vec<String>,
}

impl StopSet<'_> {
    /// Returns the state of each unit; the first is that of the resource.
    pub(super) async fn query_units(&self) -> io::Result<Vec<UnitState>> {
        self.control.query_units(&self.names).await
    }

    /// Returns the units that have not stopped, and the processes that stopped units have left behind. A unit counts as
    /// not stopped while it is changing state. The resource's own unit and its parts also count while `is_active`
    /// returns true.
    pub(super) async fn remaining_units_and_processes(
        &self,
        is_active: fn(&UnitState) -> bool,
    ) -> io::Result<(Vec<String>, Vec<ProcessStat>)> {
        let (mut names, mut leftovers) = (Vec::new(), Vec::new());
        for unit in self.query_units().await? {
            leftovers.extend(unit.leftover_processes()?);
            if unit.is_changing() || (self.unit_and_parts.contains(&unit.name) && is_active(&unit)) {
                names.push(unit.name);
            }
        }
        Ok((names, leftovers))
    }

    /// Waits while systemd is stopping one of the units within that unit's own limits, if those apply.
    pub(super) async fn wait_for_jobs(&self) -> io::Result<()> {
        if !self.control.has_unit_limits {
            return Ok(());
        }
        let mut backoff = self.control.backoff();
        loop {
            self.control.restart_timeout();
            if !self.query_units().await?.iter().any(|unit| unit.has_job || unit.state == "deactivating") {
                return Ok(());
            }
            backoff.wait().await?;
        }
    }

    /// Returns true if a normal stop job could wait for hearthd to exit, while hearthd waits for that job.
    pub(super) async fn would_deadlock(&self) -> io::Result<bool> {
        Ok(self.control.is_shutting_down().await || self.control.query_unit(drop_ins::DAEMON_UNIT).await?.is_changing())
    }

    /// Runs `stop`, and meanwhile forces any systemd stop jobs that would otherwise wait for hearthd to exit.
    ///
    /// A script queues such a job with a plain `systemctl stop`, even for a unit that has already stopped. A system
    /// shutdown can also begin in the middle of any stop.
    pub(super) async fn with_deadlock_prevention<T>(&self, stop: impl Future<Output = T>) -> T {
        let unblock = async {
            loop {
                tokio::time::sleep(UNBLOCK_INTERVAL).await;
                // The stop itself finds out whether this has worked.
                if self.would_deadlock().await.unwrap_or_default() {
                    let _ = self.stop_now().await;
                }
            }
        };
        tokio::select! {
            result = stop => result,
            never = Box::pin(unblock) => never,
        }
    }

    /// Stops the units without waiting for other jobs, in the order that systemd would use. Returns the result of the last job; a
    /// timeout or a cancellation ends the sequence.
    pub(super) async fn stop_now(&self) -> io::Result<ProcessResult> {
        let mut pending = self.query_units().await?;
        pending.retain(|unit| !unit.is_down() || unit.has_job);

        let mut last =
            ProcessResult { termination: Termination::Exited(0), stdout: String::new(), output: String::new() };
        while !pending.is_empty() && matches!(last.termination, Termination::Exited(_)) {
            let is_needed = |unit: &UnitState| pending.iter().any(|other| other.after.contains(&unit.name));
            let (mut later, mut now): (Vec<UnitState>, Vec<UnitState>) = pending.iter().cloned().partition(is_needed);
            if now.is_empty() {
                // The units are ordered in a cycle.
                std::mem::swap(&mut now, &mut later);
            }
            let names: Vec<&str> = now.iter().map(|unit| unit.name.as_str()).collect();
            last = self.control.run_resource_job(UnitJob::StopNow, &names).await?;
            pending = later;
        }
        Ok(last)
    }

    /// Sends a signal to all processes of the named units. A failure is logged; the caller queries the units afterwards.
    pub(super) async fn signal_units(&self, names: &[String], signal: Signal) {
        let mut arguments = vec!["kill", "--signal", signal.as_str()];
        arguments.extend(names.iter().map(String::as_str));
        if let Err(error) = self.control.systemctl(&arguments, SIGNAL_TIMEOUT).await {
            tracing::warn!("{error}");
        }
    }
}

/// Returns the processes of all the units.
pub(super) fn unit_processes<'a>(units: impl IntoIterator<Item = &'a UnitState>) -> io::Result<Vec<ProcessStat>> {
    Ok(units.into_iter().map(UnitState::processes).collect::<io::Result<Vec<Vec<ProcessStat>>>>()?.concat())
}
