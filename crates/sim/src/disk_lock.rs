//! The lock on the shared disk of a pair (`tiebreaker disk`). Each disk access is a separate event, so anything can
//! happen between two accesses.
//!
//! The locking protocol is the daemon's real code, `hearth_slots::DiskLock`.

use crate::disk_state::{LockThread, PathMode};
use crate::layout::ms;
use crate::mutant::Mutant;
use crate::queue::SimEvent;
use crate::world::Simulator;
use hearth_controller::{Input, TiebreakerCommand, TiebreakerResponse};
use hearth_slots::{
    BLOCK_SIZE, BlockDevice, DeviceError, DiskError, DiskLock, LockBlock, LockOutcome, LockProposal, SECTOR_SIZE,
};
use hearth_types::{DiskLockHolder, DiskLockRequest, NodeName, Timestamp};
use std::time::Duration;

/// The duration of one disk access.
const ACCESS_TIME: Duration = ms(5);
/// The duration of one disk access over a slow path.
const SLOW_ACCESS_TIME: Duration = ms(60);
/// The interval at which an access is retried while the path hangs or the node is frozen.
const POLL_INTERVAL: Duration = ms(20);

impl Simulator {
    pub(crate) fn handle_tiebreaker_command(&mut self, node: usize, command: Option<TiebreakerCommand>) {
        let host = &mut self.site.hosts[node];
        let incarnation = host.incarnation;
        let Some(command) = command else {
            host.slot.lock_thread = None;
            return;
        };

        let local = host.config.cluster.local.clone();
        let thread = host.slot.lock_thread.get_or_insert_with(|| LockThread {
            incarnation,
            lock: DiskLock::new(local, command.peer.clone()),
            command: command.clone(),
            attempt: None,
            wakeup: 0,
            found_free: false,
        });

        thread.command = command;
        thread.wakeup += 1;
        let wakeup = thread.wakeup;
        self.schedule(ms(1), SimEvent::LockAttempt { node, incarnation, wakeup });
    }

    /// Returns the disk lock thread of this daemon incarnation, or `None` if that daemon has exited.
    fn lock_thread(&mut self, node: usize, incarnation: u64) -> Option<&mut LockThread> {
        let host = &mut self.site.hosts[node];
        let is_current = host.incarnation == incarnation && host.controller.is_some();
        host.slot.lock_thread.as_mut().filter(|thread| is_current && thread.incarnation == incarnation)
    }

    pub(crate) fn begin_lock_attempt(&mut self, node: usize, incarnation: u64, wakeup: u64) {
        let Some(thread) = self.lock_thread(node, incarnation) else { return };
        if thread.attempt.is_none() && thread.wakeup == wakeup {
            thread.attempt = Some((thread.command.request_number, thread.command.desired_state.clone()));
            self.schedule(ACCESS_TIME, SimEvent::LockAccess { node, incarnation });
        }
    }

    pub(crate) fn continue_lock_attempt(&mut self, node: usize, incarnation: u64) {
        let host = &self.site.hosts[node];
        let path = host.slot.path;
        let is_unfrozen = host.is_unfrozen();
        let now = host.local_time(self.site.now);
        if self.lock_thread(node, incarnation).is_none() {
            return;
        }
        if path == PathMode::Hangs || !is_unfrozen {
            return self.schedule(POLL_INTERVAL, SimEvent::LockAccess { node, incarnation });
        }

        let duration = if path == PathMode::Slow { SLOW_ACCESS_TIME } else { ACCESS_TIME };
        match self.access_lock(node, path, now) {
            Some((_, Ok(None))) => self.schedule(duration, SimEvent::LockAccess { node, incarnation }),
            Some((request_number, result)) => {
                let to_response = |LockOutcome { read_began_at, holder, .. }| TiebreakerResponse {
                    request_number,
                    read_began_at,
                    holder,
                };
                let response = result.map(|outcome| outcome.map(to_response));
                let Some(response) = response.transpose() else { return };
                self.schedule(duration, SimEvent::LockResult { node, incarnation, result: response });

                let Some(thread) = self.lock_thread(node, incarnation) else { return };
                thread.attempt = None;
                thread.wakeup += 1;
                let (wakeup, has_new_command) = (thread.wakeup, thread.command.request_number != request_number);
                let delay = if has_new_command { ACCESS_TIME } else { thread.command.interval };
                self.schedule(delay, SimEvent::LockAttempt { node, incarnation, wakeup });
            }
            None => {}
        }
    }

    /// Performs one disk access of the current attempt. Returns the number of the attempt's command and the result,
    /// which is `Ok(None)` while more accesses are needed.
    fn access_lock(
        &mut self,
        node: usize,
        path: PathMode,
        now: Timestamp,
    ) -> Option<(u64, Result<Option<LockOutcome>, String>)> {
        let mutant = self.site.mutant;
        let thread = self.site.hosts[node].slot.lock_thread.as_mut()?;
        let (number, request) = thread.attempt.clone()?;
        let wall_ms = now.0 / 1_000_000;
        let disk = &mut self.site.shared_disk;

        let should_hold = matches!(request, DiskLockRequest::Hold { .. });
        let result = match path {
            PathMode::Broken => thread.lock.step(&mut BrokenPath, &request, wall_ms, || now),
            _ if mutant == Some(Mutant::KeepsDiskLock) && !should_hold => {
                thread.lock.step(&mut disk.clone(), &request, wall_ms, || now)
            }
            _ if mutant == Some(Mutant::LocksAfterOneRead) && should_hold => {
                let found = acquire_without_recheck(disk, node, &self.site.layout.names[node], thread.found_free);
                thread.found_free = found == Ok(None);
                found.map(|found| found.map(|holder| LockOutcome { read_began_at: now, term: 0, holder }))
            }
            _ => thread.lock.step(disk, &request, wall_ms, || now),
        };
        Some((number, result.map_err(|error| error.to_string())))
    }

    pub(crate) fn report_lock_result(
        &mut self,
        node: usize,
        incarnation: u64,
        response: Result<TiebreakerResponse, String>,
    ) {
        if self.lock_thread(node, incarnation).is_some() && self.site.hosts[node].is_unfrozen() {
            self.feed_input(node, Input::TiebreakerRead(response));
        }
    }
}

/// A disk path on which every access fails.
struct BrokenPath;

impl BlockDevice for BrokenPath {
    fn read(&mut self, _: u64, _: &mut [u8]) -> Result<(), DeviceError> {
        Err(DeviceError::new("input/output error"))
    }

    fn write(&mut self, _: u64, _: &[u8]) -> Result<(), DeviceError> {
        Err(DeviceError::new("input/output error"))
    }
}

/// Takes the lock in a deliberately racy way: the first call reads both slots, and the second writes the lock without
/// checking that it is still free.
fn acquire_without_recheck(
    disk: &mut impl BlockDevice,
    node: usize,
    name: &NodeName,
    found_free: bool,
) -> Result<Option<DiskLockHolder>, DiskError> {
    let offset_of = |slot: usize| hearth_slots::lock_offset(slot as u16);
    let mut sector = [0; SECTOR_SIZE];
    if found_free {
        let proposal = Some(LockProposal { node: name.clone(), epoch: 0 });
        let block =
            LockBlock { promised_round: 1, voted_round: 1, proposal, ..LockBlock::empty([1; 16], node as u16, 0) };
        sector[..BLOCK_SIZE].copy_from_slice(&block.encode());
        disk.write(offset_of(node), &sector)?;
        return Ok(Some(DiskLockHolder::Local));
    }

    for (slot, holder) in [(node, DiskLockHolder::Local), (1 - node, DiskLockHolder::Peer)] {
        disk.read(offset_of(slot), &mut sector)?;
        let block = LockBlock::decode(&sector, [1; 16], slot as u16)?;
        if block.voted_round > 0 {
            return Ok(Some(holder));
        }
    }
    Ok(None)
}
