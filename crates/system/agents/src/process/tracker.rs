//! Finds all processes of one resource, however they were started.

use super::cgroup::Cgroup;
use super::procfs::{self, ProcessStat};
use crate::hash::stable_hash;
use nix::sys::signal::Signal;
use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// The interval between two scans for remaining processes.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Identifies the processes of one resource (R-TAKE-8) by its control group, if there is one, and by the environment
/// variables that its scripts were started with. The variables also identify processes that a daemon without control
/// groups has started.
#[derive(Clone, Debug)]
pub struct ProcessTracker {
    markers: Vec<String>,
    cgroup: Option<Cgroup>,
}

impl ProcessTracker {
    pub(crate) fn new(markers: Vec<String>, cgroup: Option<Cgroup>) -> ProcessTracker {
        ProcessTracker { markers, cgroup }
    }

    /// Returns the resource's control group, if this node supports them.
    pub(crate) fn cgroup(&self) -> Option<&Cgroup> {
        self.cgroup.as_ref()
    }

    /// Returns the directory that contains the control groups of the cluster.
    pub fn cluster_cgroup_dir(&self) -> Option<PathBuf> {
        self.cgroup().and_then(Cgroup::cluster_dir)
    }

    /// Returns a key that identifies the resource in file names.
    pub(crate) fn file_key(&self) -> String {
        format!("{:016x}", stable_hash(self.markers.join(" ")))
    }

    /// Returns true if the resource was started in a control group, which then contains all its processes.
    fn has_cgroup(&self) -> bool {
        self.cgroup().is_some_and(Cgroup::exists)
    }

    /// Removes the resource's control group if it is empty.
    pub async fn remove_cgroup(&self) {
        if let Some(cgroup) = self.cgroup.clone() {
            // A group that stays behind is harmless, because the next operation finds it empty too.
            let _ = tokio::task::spawn_blocking(move || cgroup.remove()).await;
        }
    }

    /// Returns the live processes of the resource.
    pub(crate) async fn live_processes(&self) -> io::Result<Vec<ProcessStat>> {
        let tracker = self.clone();
        procfs::scan_in_background(move || tracker.scan_processes()).await
    }

    /// Returns the members of the resource's control group, which is cheap; without control groups, all its processes.
    pub(crate) async fn cgroup_members(&self) -> io::Result<Vec<ProcessStat>> {
        match self.cgroup() {
            Some(cgroup) => cgroup.members().map(procfs::without_protected),
            None => self.live_processes().await,
        }
    }

    /// Returns the members of the control group if the resource was started in one, else all its processes.
    pub(crate) async fn service_processes(&self) -> io::Result<Vec<ProcessStat>> {
        if self.has_cgroup() { self.cgroup_members().await } else { self.live_processes().await }
    }

    /// Returns the live processes that any script of the same cluster has started on this node.
    pub(crate) async fn cluster_processes(&self) -> io::Result<Vec<ProcessStat>> {
        let markers = self.markers.get(1..).unwrap_or_default().to_vec();
        ProcessTracker::new(markers, self.cluster_cgroup_dir().map(Cgroup::from_dir)).live_processes().await
    }

    /// Kills all processes of the resource, including those forked in the meantime, and removes its control group. Blocks until
    /// they have exited, for at most two seconds.
    pub(super) fn kill_blocking(&self) {
        let (deadline, cgroup) = (Instant::now() + super::SIGKILL_TIMEOUT, self.cgroup().filter(|it| it.exists()));
        while let Ok(remaining) = cgroup.map_or_else(|| self.scan_processes(), Cgroup::members)
            && !remaining.is_empty()
            && Instant::now() < deadline
        {
            procfs::signal_all(&remaining, Signal::SIGKILL);
            std::thread::sleep(super::POLL_INTERVAL);
        }
        cgroup.into_iter().for_each(Cgroup::remove);
    }

    fn scan_processes(&self) -> io::Result<Vec<ProcessStat>> {
        let mut found = procfs::find_by_environment(&self.markers)?;
        let pids: BTreeSet<i32> = found.iter().map(|stat| stat.pid).collect();
        let members = self.cgroup().map(Cgroup::members).transpose()?.unwrap_or_default();
        found.extend(procfs::without_protected(members).into_iter().filter(|stat| !pids.contains(&stat.pid)));
        Ok(found)
    }

    /// Sends SIGTERM, and SIGKILL after `grace`, to all processes of the resource and to `others`, including those
    /// forked in the meantime. Returns true if none is left.
    pub(crate) async fn terminate(&self, others: &[ProcessStat], grace: Duration) -> bool {
        for (signal, wait) in [(Signal::SIGTERM, grace), (Signal::SIGKILL, super::SIGKILL_TIMEOUT)] {
            let deadline = Instant::now() + wait;
            let mut signalled = BTreeSet::new();
            loop {
                let Ok(mut remaining) = self.live_processes().await else { return false };
                remaining.extend(others.iter().filter(|other| may_be_alive(other)).cloned());
                if remaining.is_empty() {
                    return true;
                }

                remaining.retain(|stat| signalled.insert((stat.pid, stat.start_time)));
                procfs::signal_all(&remaining, signal);
                if Instant::now() >= deadline {
                    break;
                }
                tokio::time::sleep(POLL_INTERVAL.min(wait)).await;
            }
        }
        false
    }
}

/// Returns true unless the process is known to have exited.
fn may_be_alive(stat: &ProcessStat) -> bool {
    ProcessStat::read(stat.pid).map_or(true, |current| {
        current.is_some_and(|current| current.start_time == stat.start_time && current.is_alive())
    })
}
