//! The disk that all nodes share, and each node's path to it. Daemons fence each other by writing poison pills into its
//! slots (`stonith disk`).
//!
//! The protocol is the daemon's real code, `hearth_slots::DiskFencer`. This module simulates only the bytes and the
//! access times.

use crate::check::Observation;
use crate::disk_state::{PathMode, PendingFence};
use crate::layout::ms;
use crate::mutant::Mutant;
use crate::queue::SimEvent;
use crate::world::Simulator;
use hearth_config::SLOT_IO_TIMEOUT;
use hearth_controller::{Input, SlotCommand, SlotRead};
use hearth_slots::{DiskFencer, ResetSettings, WatchdogKind};
use hearth_types::{FenceId, FenceTask, Timestamp};
use std::time::Duration;

/// The interval at which a daemon reads its slot.
const POLL_INTERVAL: Duration = ms(1000);
const ACCESS_TIME: Duration = ms(5);
const SLOW_ACCESS_TIME: Duration = ms(1500);

impl Simulator {
    /// Updates the settings that a daemon publishes in its slot, and starts polling if this is the first command.
    pub(crate) fn handle_slot_command(&mut self, node: usize, command: Option<SlotCommand>) {
        let host = &mut self.site.hosts[node];
        let incarnation = host.incarnation;
        let begins = host.slot.command.is_none() && command.is_some();
        host.slot.command = command;
        if begins {
            let mut boot = [0; 16];
            boot[..8].copy_from_slice(&host.boots.to_be_bytes());
            boot[8] = 1;
            let fencer = DiskFencer::new(host.config.cluster.local.clone(), boot);
            host.slot.fencer = Some((incarnation, fencer));
            self.schedule(ACCESS_TIME, SimEvent::SlotPoll { node, incarnation });
        }
    }

    pub(crate) fn poll_slot(&mut self, node: usize, incarnation: u64) {
        let host = &mut self.site.hosts[node];
        if host.incarnation != incarnation || host.controller.is_none() || host.slot.command.is_none() {
            return;
        }

        self.schedule(POLL_INTERVAL, SimEvent::SlotPoll { node, incarnation });
        let host = &self.site.hosts[node];
        let path = host.slot.path;
        if !host.is_unfrozen() || path == PathMode::Hangs {
            return;
        }

        let now = host.local_time(self.site.now);
        let duration = if path == PathMode::Slow { SLOW_ACCESS_TIME } else { ACCESS_TIME };
        let result = match path {
            PathMode::Broken if self.site.mutant == Some(Mutant::FakesSlotReads) => {
                let timeout = host.slot.command.as_ref().map_or(Duration::ZERO, |command| command.timeout);
                Ok(SlotRead { began_at: now, timeout, pill_sender: None })
            }
            PathMode::Broken => Err("input/output error".to_owned()),
            _ => self.read_slot(node, now),
        };
        self.schedule(duration, SimEvent::SlotResult { node, incarnation, result });
    }

    fn read_slot(&mut self, node: usize, now: Timestamp) -> Result<SlotRead, String> {
        let slot = &mut self.site.hosts[node].slot;
        let (Some((_, fencer)), Some(command)) = (&mut slot.fencer, &slot.command) else {
            return Err("no slot".into());
        };

        let watchdog = match command.watchdog {
            None => WatchdogKind::None,
            Some((_, false)) => WatchdogKind::Software,
            Some((_, true)) => WatchdogKind::Hardware,
        };
        let reset_timeout = command.watchdog.map_or(Duration::ZERO, |(timeout, _)| timeout);
        let settings = ResetSettings { poll_timeout: command.timeout, watchdog, reset_timeout };
        let found = fencer.poll(&mut self.site.shared_disk, &settings, now.0 / 1_000_000, || now);
        let found = found.map_err(|error| error.to_string())?;
        Ok(SlotRead { began_at: found.began_at, timeout: settings.poll_timeout, pill_sender: found.pill })
    }

    /// Reports a slot read to the daemon, and completes the fence commands that this read has decided.
    pub(crate) fn report_slot_read(&mut self, node: usize, incarnation: u64, mut result: Result<SlotRead, String>) {
        let host = &self.site.hosts[node];
        if host.incarnation != incarnation || host.controller.is_none() || !host.is_unfrozen() {
            return;
        }

        if self.site.mutant == Some(Mutant::IgnoresPill)
            && let Ok(read) = &mut result
        {
            read.pill_sender = None;
        }
        self.feed_input(node, Input::SlotRead(result));

        let now = self.site.hosts[node].local_time(self.site.now);
        let slot = &mut self.site.hosts[node].slot;
        let Some((_, fencer)) = &mut slot.fencer else { return };
        let mut finished = fencer.take_finished_fences();
        for (id, pending) in &slot.pending {
            if pending.task == FenceTask::Check
                && let Ok(message) = fencer.check_target(&pending.target, pending.last_packet_at, now)
            {
                finished.push((*id, message));
            }
        }

        for (id, proof) in finished {
            self.finish_disk_fence(node, id, Ok(proof));
        }
    }

    /// Writes a poison pill into the slot of `target`, or only checks whether a pill would work there.
    pub(crate) fn fence_by_pill(
        &mut self,
        node: usize,
        (id, target, task): (FenceId, usize, FenceTask),
        timeout: Duration,
        last_packet_at: Option<Timestamp>,
    ) {
        let name = self.site.layout.names[target].clone();
        let host = &mut self.site.hosts[node];
        let (incarnation, now) = (host.incarnation, host.local_time(self.site.now));
        let pending = PendingFence { target: name.clone(), task, began_at: now, last_packet_at };
        host.slot.pending.insert(id, pending);
        self.schedule(timeout, SimEvent::PillTimeout { node, incarnation, id });

        if task == FenceTask::Check {
            return;
        }

        self.observe(&Observation::FenceRequested { node, target });
        let path = self.site.hosts[node].slot.path;
        let fencer = self.site.hosts[node].slot.fencer.as_mut();
        let Some((_, fencer)) = fencer.filter(|_| path != PathMode::Hangs) else { return };

        let number = self.site.now.0.max(1);
        let result = match path {
            PathMode::Broken => Err("input/output error".to_owned()),
            _ => fencer
                .fence(&mut self.site.shared_disk, (id, &name), (number, 0), last_packet_at, || now)
                .map_err(|error| error.to_string()),
        };
        match result {
            Ok(()) => {
                self.site.hosts[target].slot.poisoned = true;
                let requester = self.site.name(node);
                self.add_to_timeline(format!("{requester} puts a pill into the slot of {name}"));
                if self.site.mutant == Some(Mutant::PillProvesAtOnce) {
                    self.finish_disk_fence(node, id, Ok("the pill is written".to_owned()));
                }
            }
            Err(reason) => self.finish_disk_fence(node, id, Err(reason)),
        }
    }

    /// Fails a disk fence command that has timed out. If the poison pill will soon have been in the slot long enough to
    /// prove the target's reset, the timeout is extended instead.
    pub(crate) fn on_pill_timeout(&mut self, node: usize, incarnation: u64, id: FenceId) {
        let host = &mut self.site.hosts[node];
        if host.incarnation != incarnation || !host.slot.pending.contains_key(&id) {
            return;
        }

        let now = host.local_time(self.site.now);
        let proven_at = host.slot.fencer.as_ref().and_then(|(_, fencer)| fencer.proven_at(id));
        if let Some(at) = proven_at.filter(|at| now < *at + SLOT_IO_TIMEOUT) {
            return self.schedule((at + SLOT_IO_TIMEOUT).since(now), SimEvent::PillTimeout { node, incarnation, id });
        }

        let pending_check = host.slot.pending.get(&id).filter(|pending| pending.task == FenceTask::Check);
        let checked = pending_check.map(|pending| (pending.target.clone(), pending.last_packet_at));
        let reason = host.slot.fencer.as_mut().and_then(|(_, fencer)| match checked {
            Some((target, heard_at)) => {
                fencer.check_target(&target, heard_at, now).err().map(|error| error.to_string())
            }
            None => fencer.abandon_fence(id),
        });
        self.finish_disk_fence(node, id, Err(reason.unwrap_or_else(|| "the disk does not answer".to_owned())));
    }

    fn finish_disk_fence(&mut self, node: usize, id: FenceId, result: Result<String, String>) {
        let host = &mut self.site.hosts[node];
        let Some(pending) = host.slot.pending.remove(&id) else { return };
        let (incarnation, now) = (host.incarnation, host.local_time(self.site.now));
        let duration = now.since(pending.began_at);
        self.schedule(ms(1), SimEvent::FenceResponse { node, incarnation, id, result, duration });
    }
}
