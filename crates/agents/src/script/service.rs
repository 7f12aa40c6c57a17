//! The systemd unit behind a resource, with its parts and the units that stop with it.
//!
//! Init scripts have such a unit too: on many systems `/etc/init.d/NAME start` only starts `NAME.service`. The script can return
//! while related units are still stopping, each by a job of its own.

use super::bus::Job;
use super::state::Unit;
use super::systemd::Control;
use super::{ScriptFile, Scripts, hold, triggers};
use crate::cancel::Cancel;
use crate::process::procfs::{self, Stat};
use crate::process::{Ending, Finished};
use hearth_types::OpRequest;
use hearth_types::output::reason_line;
use nix::sys::signal::Signal;
use std::io;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Number of steps for which the relations that propagate a stop are followed.
const DEPTH: usize = 4;
/// Time between two checks whether a stop is waiting for hearthd.
const UNBLOCK_INTERVAL: Duration = Duration::from_millis(500);
/// Time that systemd has to send a signal.
const SIGNAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The unit behind a resource.
pub(super) struct Service {
    pub control: Control,
    /// The name in the configuration, which may be an alias.
    pub name: String,
}

/// The state of a unit and of its [parts](Unit::parts).
pub(super) struct Snapshot {
    pub unit: Unit,
    pub parts: Vec<Unit>,
}

impl Snapshot {
    /// Returns the unit, then its parts.
    pub(super) fn all(&self) -> impl Iterator<Item = &Unit> {
        std::iter::once(&self.unit).chain(&self.parts)
    }
}

impl Service {
    /// Returns the unit that systemd generates from an init script or uses in its place, or `None` for any other
    /// script.
    pub(super) fn of_script(
        scripts: &Scripts,
        script_file: &ScriptFile,
        timeout: Duration,
        cancel: &Cancel,
    ) -> Option<Service> {
        let control = Control::new(scripts, timeout, cancel)?;
        let script = script_file.path.canonicalize().ok()?;
        let is_init = scripts.init_dirs.iter().any(|dir| dir.canonicalize().is_ok_and(|dir| script.starts_with(dir)));
        let name = script_file.path.file_name().filter(|_| is_init)?.to_str()?;
        Some(Service { control, name: format!("{}.service", name.strip_suffix(".sh").unwrap_or(name)) })
    }

    pub(super) async fn unit(&self) -> io::Result<Unit> {
        self.control.show_one(&self.name).await
    }

    /// Returns the line that best explains a failed start, from what the unit's processes have logged since `began`.
    pub(super) async fn logged_reason(&self, started_at: SystemTime) -> Option<String> {
        let unit = format!("_SYSTEMD_UNIT={}", self.unit().await.ok()?.name);
        let since = started_at.duration_since(UNIX_EPOCH).ok()?;
        let since = format!("--since=@{}.{:06}", since.as_secs(), since.subsec_micros());
        let log = self.control.journal(&["--quiet", "--output=cat", "--lines=50", &since, &unit]).await;
        Some(reason_line(&log)).filter(|reason| !reason.is_empty())
    }

    pub(super) async fn snapshot(&self) -> io::Result<Snapshot> {
        let unit = self.unit().await?;
        let parts = self.control.show(&unit.parts()).await?;
        Ok(Snapshot { unit, parts })
    }

    /// Returns the state for a monitor, after waiting for a restart that an operator or a package has requested.
    ///
    /// Returns `None` if the restart is still in progress after half of the monitor's timeout. A restart has not failed
    /// until it takes longer than the resource's stop and start timeouts together.
    pub(super) async fn snapshot_after_restart(&self, monitor: &OpRequest) -> io::Result<Option<Snapshot>> {
        let limit = monitor.resource.timeouts.stop + monitor.resource.timeouts.start;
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
    pub(super) async fn adopt(&self, unit: &Unit, is_running: bool) -> io::Result<()> {
        if is_running {
            hold::release(&self.control, unit);
        } else {
            triggers::stop(&self.control, unit).await?;
        }
        hold::hold(&self.control, unit).await;
        Ok(())
    }

    /// Installs the drop-ins, lifts the hold from boot, and starts the triggers that were stopped.
    pub(super) async fn prepare_start(&self) -> io::Result<()> {
        let unit = self.unit().await?;
        hold::hold(&self.control, &unit).await;
        hold::release(&self.control, &unit);
        triggers::start(&self.control, &unit).await;
        Ok(())
    }

    /// Returns the processes of the unit and its parts whose parent is not among them.
    pub(super) async fn main_processes(&self) -> io::Result<Vec<Stat>> {
        processes(self.snapshot().await?.all()).map(procfs::top_level)
    }

    /// Returns the unit, whose state is `unit`, and all units that stop with it.
    pub(super) async fn stop_set(&self, unit: &Unit) -> io::Result<StopSet<'_>> {
        let (mut names, mut next) = (vec![unit.name.clone()], unit.stops.clone());
        for _ in 0..DEPTH {
            next.sort();
            next.dedup();
            next.retain(|name| !names.contains(name));
            names.extend(next.clone());
            next = self.control.show(&next).await?.into_iter().flat_map(|unit| unit.stops).collect();
        }

        let unit_and_parts = unit.parts().into_iter().chain([unit.name.as_str()]).map(str::to_owned).collect();
        Ok(StopSet { control: &self.control, names, unit_and_parts })
    }
}

/// A unit and all units that stop with it.
pub(super) struct StopSet<'a> {
    control: &'a Control,
    names: Vec<String>,
    /// The unit and its parts.
    unit_and_parts: Vec<String>,
}

impl StopSet<'_> {
    /// Returns the state of each unit; the first is that of the resource.
    pub(super) async fn show(&self) -> io::Result<Vec<Unit>> {
        self.control.show(&self.names).await
    }

    /// Returns the units that have not stopped, and the processes that stopped units have left. The resource's unit and its parts
    /// count while `is_active` holds; the others only while they are changing.
    pub(super) async fn remaining(&self, is_active: fn(&Unit) -> bool) -> io::Result<(Vec<String>, Vec<Stat>)> {
        let (mut names, mut leftovers) = (Vec::new(), Vec::new());
        for unit in self.show().await? {
            leftovers.extend(unit.leftovers()?);
            if unit.is_changing() || (self.unit_and_parts.contains(&unit.name) && is_active(&unit)) {
                names.push(unit.name);
            }
        }
        Ok((names, leftovers))
    }

    /// Returns true if a normal stop job could wait for hearthd to exit, while hearthd waits for that job.
    pub(super) async fn would_deadlock(&self) -> io::Result<bool> {
        Ok(self.control.is_shutting_down().await || self.control.show_one(hold::DAEMON).await?.is_changing())
    }

    /// Runs a stop, and meanwhile pushes through the stop jobs that would wait for hearthd. A script queues such a job with a plain
    /// `systemctl stop`, even for a unit that has stopped; and a shutdown can begin in the middle of any stop.
    pub(super) async fn unblocking<T>(&self, stop: impl Future<Output = T>) -> T {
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
    pub(super) async fn stop_now(&self) -> io::Result<Finished> {
        let mut pending = self.show().await?;
        pending.retain(|unit| !unit.is_down() || unit.has_job);

        let mut last = Finished { ending: Ending::Exited(0), stdout: String::new(), output: String::new() };
        while !pending.is_empty() && matches!(last.ending, Ending::Exited(_)) {
            let is_needed = |unit: &Unit| pending.iter().any(|other| other.after.contains(&unit.name));
            let (mut later, mut now): (Vec<Unit>, Vec<Unit>) = pending.iter().cloned().partition(is_needed);
            if now.is_empty() {
                // The units are ordered in a cycle.
                std::mem::swap(&mut now, &mut later);
            }
            let names: Vec<&str> = now.iter().map(|unit| unit.name.as_str()).collect();
            last = self.control.run_job(Job::StopNow, &names, self.control.time_left()).await?;
            pending = later;
        }
        Ok(last)
    }

    /// Sends a signal to all processes of the named units. A failure is logged; the caller queries the units afterwards.
    pub(super) async fn signal(&self, names: &[String], signal: Signal) {
        let mut arguments = vec!["kill", "--signal", signal.as_str()];
        arguments.extend(names.iter().map(String::as_str));
        if let Err(error) = self.control.systemctl(&arguments, SIGNAL_TIMEOUT).await {
            tracing::warn!("{error}");
        }
    }
}

/// Returns the processes of all the units.
pub(super) fn processes<'a>(units: impl IntoIterator<Item = &'a Unit>) -> io::Result<Vec<Stat>> {
    Ok(units.into_iter().map(Unit::processes).collect::<io::Result<Vec<Vec<Stat>>>>()?.concat())
}
