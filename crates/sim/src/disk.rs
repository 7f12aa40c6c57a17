//! A node's local disk: its speed, its durable contents and the pending writes.

use crate::layout::{ms, us};
use crate::rng::Rng;
use hearth_types::Timestamp;
use std::collections::VecDeque;
use std::time::Duration;

/// The behaviour of a local disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskMode {
    /// Most writes take less than 2 ms.
    Fast,
    /// A write takes 20 to 900 ms.
    Slow,
    /// A write takes 4 to 6 s.
    Hangs,
    /// No write completes until the disk is repaired.
    NeverCompletes,
    /// Every write fails, and writes keep failing until the daemon is restarted.
    Full,
}

/// A daemon's request to make data durable.
#[derive(Clone, Debug)]
pub struct PendingWrite {
    /// The daemon's id for the write.
    pub ticket: u64,
    /// The new state file, if any. Writing it truncates the log.
    pub state: Option<String>,
    /// The lines to append to the log.
    pub log: Vec<String>,
}

/// The local disk of one node.
#[derive(Clone, Debug)]
pub struct Disk {
    /// The current behaviour of the disk.
    pub mode: DiskMode,
    /// False if a fast disk never has an occasional slow write.
    pub may_stall: bool,
    /// True if a write of the current daemon has failed.
    pub failed: bool,
    /// The contents of the state file.
    pub state: Option<String>,
    /// The log lines that follow the state file.
    pub log: Vec<String>,
    /// The time at which the last write completed.
    pub written_at: Option<Timestamp>,
    /// The writes that are not durable yet, oldest first.
    pub writes: VecDeque<PendingWrite>,
    /// True if the first pending write is in progress.
    pub is_writing: bool,
    /// The time at which the latest write began.
    pub began_at: Timestamp,
    /// The end of the latest write that took at least half a deadtime, which is long enough to stall a daemon.
    pub hung_until: Timestamp,
    /// True if the write in progress completed while the daemon was frozen.
    pub completed_while_frozen: bool,
    /// The state file and log that were saved by the last backup.
    pub backup: Option<(Option<String>, Vec<String>)>,
    /// True if the disk was restored from a backup, and the node has not begun another epoch since.
    pub is_restored: bool,
}

impl Default for Disk {
    /// Returns an empty, fast disk.
    fn default() -> Disk {
        Disk {
            mode: DiskMode::Fast,
            may_stall: true,
            failed: false,
            state: None,
            log: Vec::new(),
            written_at: None,
            writes: VecDeque::new(),
            is_writing: false,
            began_at: Timestamp::ZERO,
            hung_until: Timestamp::ZERO,
            completed_while_frozen: false,
            backup: None,
            is_restored: false,
        }
    }
}

impl Disk {
    /// Returns true if writes succeed and complete promptly.
    pub(crate) fn is_healthy(&self, now: Timestamp) -> bool {
        !self.failed && !self.is_slow(now)
    }

    /// Returns true if writes may be delayed. A write that began while the disk hung stays slow after the repair.
    pub(crate) fn is_slow(&self, now: Timestamp) -> bool {
        self.mode != DiskMode::Fast || (self.is_writing && now.since(self.began_at) > ms(100))
    }

    /// Makes the data durable. A new state file truncates the log.
    pub fn persist(&mut self, state: Option<String>, log: Vec<String>) {
        if let Some(state) = state {
            self.state = Some(state);
            self.log.clear();
        }
        self.log.extend(log);
    }

    /// Combines the queued writes into one that has the newest ticket, as the daemon's storage thread does. The
    /// simulator does so after a slow write, when the queued writes can differ greatly in age.
    pub(crate) fn merge_queued_writes(&mut self) {
        let merged = self.writes.drain(..).reduce(|older, newer| match newer.state {
            Some(_) => newer,
            None => PendingWrite { ticket: newer.ticket, state: older.state, log: [older.log, newer.log].concat() },
        });
        self.writes.extend(merged);
    }

    /// Returns a random duration for the next write.
    pub fn write_duration(&self, rng: &mut Rng) -> Duration {
        match self.mode {
            DiskMode::Slow => rng.duration(ms(20), ms(900)),
            DiskMode::Hangs => rng.duration(ms(4_000), ms(6_000)),
            _ if self.may_stall && rng.chance(20) => rng.duration(ms(2), ms(40)),
            _ => rng.duration(us(50), ms(2)),
        }
    }

    /// Simulates the death of the daemon: pending writes are lost, and the write in progress may be torn.
    pub fn crash(&mut self, rng: &mut Rng) {
        let in_progress = self.writes.pop_front().filter(|_| self.is_writing && !self.failed);
        if let Some(write) = in_progress.filter(|write| write.state.is_none() || rng.chance(500)) {
            // The state file is replaced atomically. The log survives up to its last complete line.
            let complete_lines = rng.below(write.log.len() as u64 + 1) as usize;
            self.persist(write.state, write.log.into_iter().take(complete_lines).collect());
        }

        self.writes.clear();
        self.is_writing = false;
        self.completed_while_frozen = false;
    }

    /// Deletes the state file and the log.
    pub fn erase(&mut self) {
        self.state = None;
        self.log.clear();
    }
}

/// Corrupts the stored log by duplicating its last entry. Mutation tests use this to verify that the checkers notice.
pub fn repeat_last_entry(disk: &mut Disk) {
    let last = disk.log.iter().rposition(|line| line.starts_with("{\"entries\""));
    let Some(index) = last else { return };
    let Ok(mut line) = serde_json::from_str::<serde_json::Value>(&disk.log[index]) else { return };

    if let Some(entries) = line["entries"][1].as_array_mut()
        && let Some(entry) = entries.last().cloned()
    {
        entries.push(entry);
    }
    disk.log[index] = line.to_string();
}

/// Corrupts the state file by removing a voter from its epoch. Mutation tests use this to verify that the checkers
/// notice.
pub fn forget_voter(disk: &mut Disk, name: &str) {
    let Some(mut state) = disk.state.as_ref().and_then(|state| serde_json::from_str::<serde_json::Value>(state).ok())
    else {
        return;
    };
    if let Some(voters) = state["epoch"]["base"]["voters"].as_array_mut() {
        voters.retain(|voter| voter["name"] != name);
    }
    disk.state = Some(state.to_string());
}
