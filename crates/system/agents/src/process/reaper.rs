//! Reaps the orphans that this process inherits as a subreaper.
//!
//! A child that other code in this process waits for must not be reaped, because its exit code would be lost. The
//! children that this crate starts are therefore registered before they can exit. If this crate starts all children
//! ([`Reaper::immediate`]), every other zombie is an orphan and is reaped at once, so that a stop script that polls
//! with `kill -0` is not delayed. Otherwise ([`Reaper::new`]), a zombie is reaped only if it still exists
//! [`REAP_DELAY`] later, long after any waiter would have collected it.

use super::procfs::{self, ProcessStat};
use nix::errno::Errno;
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid, waitpid};
use nix::unistd::{Pid, getpid};
use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};

/// The time between the two checks of a zombie that other code in this process may be waiting for.
const REAP_DELAY: Duration = Duration::from_secs(1);
/// The time in which a registered child is usually collected. A sweep that finds no zombie need not list all processes.
const WAITER_DELAY: Duration = Duration::from_millis(5);

static REGISTERED_PIDS: Mutex<BTreeSet<i32>> = Mutex::new(BTreeSet::new());

fn registered_pids() -> MutexGuard<'static, BTreeSet<i32>> {
    REGISTERED_PIDS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A guard for a child that is being waited for. The reaper ignores the child while the guard exists.
pub(crate) struct ChildRegistration(i32);

impl Drop for ChildRegistration {
    fn drop(&mut self) {
        registered_pids().remove(&self.0);
    }
}

/// Starts and registers a child in one step, so that the reaper cannot run in between.
pub(crate) fn spawn_registered(command: &mut Command) -> std::io::Result<(Child, ChildRegistration)> {
    let mut registered = registered_pids();
    let child = command.spawn()?;
    let pid = child.id().unwrap_or_default() as i32;
    registered.insert(pid);
    Ok((child, ChildRegistration(pid)))
}

/// Makes this process the parent of every orphaned descendant (`PR_SET_CHILD_SUBREAPER`). Call it once, before the
/// first operation, and run a [`Reaper`] as well.
pub fn become_subreaper() -> std::io::Result<()> {
    Ok(nix::sys::prctl::set_child_subreaper(true)?)
}

/// Reaps the zombies that nothing waits for.
#[derive(Debug, Default)]
pub struct Reaper {
    is_immediate: bool,
    seen_zombies: BTreeSet<(i32, u64)>,
}

impl Reaper {
    /// Creates a reaper that waits before it reaps a zombie, for a process that also starts children elsewhere.
    pub fn new() -> Reaper {
        Reaper::default()
    }

    /// Creates a reaper that reaps orphans at once, for a process whose children are all started by this crate.
    pub fn immediate() -> Reaper {
        Reaper { is_immediate: true, ..Reaper::default() }
    }

    /// Reaps zombies indefinitely, and sleeps while no child exits. Fails only if SIGCHLD cannot be watched.
    pub async fn run(mut self) -> std::io::Result<()> {
        let mut children = signal(SignalKind::child())?;
        loop {
            while self.sweep_zombies() > 0 {
                tokio::time::sleep(REAP_DELAY).await;
            }
            children.recv().await;
            // One sweep covers all children that exit at about the same time.
            tokio::time::sleep(if self.is_immediate { WAITER_DELAY } else { REAP_DELAY }).await;
        }
    }

    /// Reaps the unregistered zombies that the previous sweep saw, and records new ones. Returns the number of new
    /// ones.
    pub fn sweep_zombies(&mut self) -> usize {
        let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
        if matches!(waitid(Id::All, flags), Ok(WaitStatus::StillAlive) | Err(Errno::ECHILD)) {
            self.seen_zombies.clear();
            return 0;
        }

        let registered = registered_pids();
        let daemon_pid = getpid().as_raw();
        let zombies: Vec<ProcessStat> = procfs::list_processes()
            .into_iter()
            .flatten()
            .filter(|stat| stat.parent == daemon_pid && stat.state == 'Z' && !registered.contains(&stat.pid))
            .collect();

        let mut new_zombies = BTreeSet::new();
        for zombie in zombies {
            let key = (zombie.pid, zombie.start_time);
            if self.is_immediate || self.seen_zombies.contains(&key) {
                let _ = waitpid(Pid::from_raw(zombie.pid), Some(WaitPidFlag::WNOHANG));
            } else {
                new_zombies.insert(key);
            }
        }

        self.seen_zombies = new_zombies;
        self.seen_zombies.len()
    }
}
