//! All processes of one resource, however they were started.

use super::census::{self, Stat};
use super::group::{Group, hash};
use nix::sys::signal::Signal;
use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Between two looks at who is left.
const LOOK_AGAIN: Duration = Duration::from_millis(100);

/// By what the processes of one resource are known (R-TAKE-8): its control group where there is one, and the variables that
/// its scripts were started with, which also tell what a daemon without groups had started.
#[derive(Clone, Debug)]
pub struct Kin {
    marks: Vec<String>,
    group: Option<Group>,
}

impl Kin {
    pub(crate) fn new(marks: Vec<String>, group: Option<Group>) -> Kin {
        Kin { marks, group }
    }

    /// Its control group, if this machine has them.
    pub(crate) fn group(&self) -> Option<&Group> {
        self.group.as_ref()
    }

    /// Where the control groups of its cluster lie.
    pub fn folder(&self) -> Option<PathBuf> {
        self.group().and_then(Group::folder)
    }

    /// A name for files about it.
    pub(crate) fn name(&self) -> String {
        format!("{:016x}", hash(&self.marks.join(" ")))
    }

    /// Whether it was started in a control group, so that nobody is outside of it.
    fn is_grouped(&self) -> bool {
        self.group().is_some_and(Group::is_made)
    }

    /// Takes its control group away, if nobody is in it.
    pub async fn remove(&self) {
        if let Some(group) = self.group.clone() {
            // It would be found empty by the next one, too.
            let _ = tokio::task::spawn_blocking(move || group.remove()).await;
        }
    }

    /// Returns the live processes of the resource.
    pub(crate) async fn alive(&self) -> io::Result<Vec<Stat>> {
        let kin = self.clone();
        census::in_background(move || kin.look()).await
    }

    /// Returns the members of the resource's control group, which is cheap; without control groups, all its processes.
    pub(crate) async fn seen(&self) -> io::Result<Vec<Stat>> {
        match self.group() {
            Some(group) => group.members().map(census::without_spared),
            None => self.alive().await,
        }
    }

    /// Returns the members of the control group if the resource was started in one, else all its processes.
    pub(crate) async fn started(&self) -> io::Result<Vec<Stat>> {
        if self.is_grouped() { self.seen().await } else { self.alive().await }
    }

    /// Returns the live processes that any script of the same cluster has started on this node.
    pub(crate) async fn neighbours(&self) -> io::Result<Vec<Stat>> {
        let marks = self.marks.get(1..).unwrap_or_default().to_vec();
        Kin::new(marks, self.folder().map(Group::whole)).alive().await
    }

    fn look(&self) -> io::Result<Vec<Stat>> {
        let mut found = census::marked(&self.marks)?;
        let known: BTreeSet<i32> = found.iter().map(|stat| stat.pid).collect();
        let members = self.group().map(Group::members).transpose()?.unwrap_or_default();
        found.extend(census::without_spared(members).into_iter().filter(|stat| !known.contains(&stat.pid)));
        Ok(found)
    }

    /// TERM, `grace`, KILL to all of them and to `others`; what is forked meanwhile gets it, too. True when nobody is left.
    pub(crate) async fn end(&self, others: &[Stat], grace: Duration) -> bool {
        for (signal, span) in [(Signal::SIGTERM, grace), (Signal::SIGKILL, super::KILL_WAIT)] {
            let until = Instant::now() + span;
            let mut told = BTreeSet::new();
            loop {
                let Ok(mut left) = self.alive().await else { return false };
                left.extend(others.iter().filter(|other| still(other)).cloned());
                if left.is_empty() {
                    return true;
                }
                left.retain(|stat| told.insert((stat.pid, stat.started)));
                census::signal(&left, signal);
                if Instant::now() >= until {
                    break;
                }
                tokio::time::sleep(LOOK_AGAIN.min(span)).await;
            }
        }
        false
    }
}

/// Returns false if the process is known to have ended.
fn still(stat: &Stat) -> bool {
    Stat::read(stat.pid).map_or(true, |now| now.is_some_and(|now| now.started == stat.started && now.is_alive()))
}
