//! Fencing through the shared disk: polls this node's mailbox, and writes poison pills for other nodes. Every call may
//! block for as long as the disk takes.

use crate::blocks::{Pill, ResetSettings, StatusBlock, WatchdogKind};
use crate::device::Device;
use crate::error::DiskError;
use crate::layout::{mailbox_offset, read_header, read_sectors, status_offset, write_block};
use crate::pending_fence::{PendingFence, time_until_reset};
use crate::{Id, SECTOR_SIZE};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::time::Duration;
use hearth_types::{FenceId, NodeName, Timestamp};

/// The result of a successful poll of this node's slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MailboxPoll {
    /// The time just before the mailbox was read. A pill written after that may have been missed.
    pub began_at: Timestamp,
    /// The node that has ordered this one to reset itself, if the mailbox holds a new poison pill.
    pub pill: Option<String>,
}

/// The location and state of this node's slot.
#[derive(Clone)]
struct LocalSlot {
    disk: Id,
    slot: u16,
    sequence: u64,
    ignored_pill: u64,
}

/// The last known status block of another node.
#[derive(Clone)]
struct PeerSlot {
    slot: u16,
    status: StatusBlock,
    /// The local time of the last read.
    read_at: Timestamp,
    /// The latest time after which the block is known to have changed, which is that of the read before the one that
    /// saw the change. `None` if no change has been seen.
    changed_at: Option<Timestamp>,
}

impl PeerSlot {
    fn update(&mut self, now: Timestamp, status: StatusBlock) {
        if (status.boot, status.sequence) != (self.status.boot, self.status.sequence) {
            self.changed_at = Some(self.read_at);
        }
        (self.status, self.read_at) = (status, now);
    }
}

/// One daemon's state for fencing through a shared disk.
#[derive(Clone)]
pub struct DiskFencer {
    local: NodeName,
    boot: Id,
    local_slot: Option<LocalSlot>,
    peers: BTreeMap<NodeName, PeerSlot>,
    pending: Vec<PendingFence>,
    finished: Vec<(FenceId, String)>,
}

impl DiskFencer {
    /// Creates the state of the node `local`. `boot` identifies this boot of the node, and must differ after every
    /// reset.
    pub fn new(local: NodeName, boot: Id) -> DiskFencer {
        DiskFencer { local, boot, local_slot: None, peers: BTreeMap::new(), pending: Vec::new(), finished: Vec::new() }
    }

    /// Writes this node's status block, checks its mailbox for a pill, and then reads the peers' status blocks. The
    /// order matters: a node that writes a pill and then reads the status block sees the timeouts that this node is
    /// using.
    ///
    /// # Errors
    /// The slot could not be found, written or read.
    pub fn poll(
        &mut self,
        disk: &mut impl Device,
        settings: &ResetSettings,
        wall_ms: u64,
        clock: impl Fn() -> Timestamp,
    ) -> Result<MailboxPoll, DiskError> {
        let result = self.try_poll(disk, settings, wall_ms, &clock);
        if result.is_err() {
            // After any error, locate the slot again. Its status block records which pill this boot ignores.
            self.local_slot = None;
        }
        result
    }

    fn try_poll(
        &mut self,
        disk: &mut impl Device,
        settings: &ResetSettings,
        wall_ms: u64,
        clock: &impl Fn() -> Timestamp,
    ) -> Result<MailboxPoll, DiskError> {
        let local_slot = match self.local_slot.take() {
            Some(local_slot) => local_slot,
            None => self.locate_slots(disk, clock())?,
        };

        let header = read_header(disk)?;
        if header.disk != local_slot.disk {
            return Err(DiskError::Reinitialised);
        }

        let sequence = local_slot.sequence + 1;
        let status = StatusBlock {
            disk: local_slot.disk,
            slot: local_slot.slot,
            owner: Some(self.local.clone()),
            boot: self.boot,
            sequence,
            wall_ms,
            settings: *settings,
            ignored_pill: local_slot.ignored_pill,
        };
        write_block(disk, status_offset(local_slot.slot), &status.encode())?;

        let began_at = clock();
        let sectors = read_sectors(disk, status_offset(local_slot.slot), 2)?;
        let stored = StatusBlock::decode(&sectors, local_slot.disk, local_slot.slot)?;
        if (stored.boot, stored.sequence) != (self.boot, sequence) {
            return Err(DiskError::StatusMismatch(self.local.clone()));
        }

        let mailbox = Pill::decode(&sectors[SECTOR_SIZE..], local_slot.disk, local_slot.slot)?;
        let is_new_pill = mailbox.number != 0 && mailbox.number != local_slot.ignored_pill;
        let sender = || mailbox.sender.as_ref().map_or_else(|| "somebody".to_string(), ToString::to_string);
        let pill = is_new_pill.then(sender);

        let disk_id = local_slot.disk;
        self.local_slot = Some(LocalSlot { sequence, ..local_slot });
        self.poll_peers(disk, disk_id, clock)?;
        Ok(MailboxPoll { began_at, pill })
    }

    /// Locates all slots, and restores the state that this boot has already recorded in the local one.
    fn locate_slots(&mut self, disk: &mut impl Device, now: Timestamp) -> Result<LocalSlot, DiskError> {
        let header = read_header(disk)?;
        let mut local_slot = None;
        for slot in 0..header.slots {
            let sectors = read_sectors(disk, status_offset(slot), 2)?;
            let status = match StatusBlock::decode(&sectors, header.disk, slot) {
                Ok(status) => status,
                // The owner of a damaged block is unknown. If it is another node, that node has to deal with it.
                Err(_) => continue,
            };
            let Some(owner) = status.owner.clone() else { continue };
            if owner != self.local {
                match self.peers.get_mut(&owner).filter(|peer| peer.status.disk == header.disk) {
                    Some(peer) => {
                        peer.slot = slot;
                        peer.update(now, status);
                    }
                    None => {
                        self.peers.insert(owner, PeerSlot { slot, status, read_at: now, changed_at: None });
                    }
                }
                continue;
            }

            let mailbox = Pill::decode(&sectors[SECTOR_SIZE..], header.disk, slot)?;
            // A pill that was there before this boot's first poll was meant for an earlier boot.
            let is_first_poll = status.boot != self.boot;
            let (sequence, ignored_pill) =
                if is_first_poll { (0, mailbox.number) } else { (status.sequence, status.ignored_pill) };
            local_slot = Some(LocalSlot { disk: header.disk, slot, sequence, ignored_pill });
        }

        local_slot.ok_or_else(|| DiskError::NoSlot(self.local.clone()))
    }

    fn poll_peers(&mut self, disk: &mut impl Device, id: Id, clock: &impl Fn() -> Timestamp) -> Result<(), DiskError> {
        for peer in self.peers.values_mut() {
            let bytes = read_sectors(disk, status_offset(peer.slot), 1)?;
            // A damaged block counts as unchanged.
            let Ok(status) = StatusBlock::decode(&bytes, id, peer.slot) else { continue };
            peer.update(clock(), status);
        }

        for pending_fence in core::mem::take(&mut self.pending) {
            self.evaluate_pending(pending_fence, clock());
        }
        Ok(())
    }

    fn evaluate_pending(&mut self, mut pending_fence: PendingFence, now: Timestamp) {
        let status = self.peers.get(&pending_fence.target).map(|peer| &peer.status);
        match status.and_then(|status| pending_fence.evaluate(now, status)) {
            Some(proof) => self.finished.push((pending_fence.id, proof)),
            None => self.pending.push(pending_fence),
        }
    }

    /// Writes a poison pill to the mailbox of `target`, but only if `target` is known to poll it: its status block must
    /// have changed no longer before the last contact than its own timeouts allow.
    ///
    /// `number` must be non-zero and never reused. `last_contact` is the local time at which anything was last received
    /// from `target`.
    ///
    /// # Errors
    /// The pill was not written, or is not known to be.
    pub fn fence(
        &mut self,
        disk: &mut impl Device,
        (id, target): (FenceId, &NodeName),
        (number, wall_ms): (u64, u64),
        last_contact: Option<Timestamp>,
        clock: impl Fn() -> Timestamp,
    ) -> Result<(), DiskError> {
        let local_slot = self.local_slot.as_ref().ok_or(DiskError::LocalSlotNotFound)?;
        let (disk_id, local) = (local_slot.disk, self.local.clone());

        let bytes = read_sectors(disk, mailbox_offset(local_slot.slot), 1)?;
        let mailbox = Pill::decode(&bytes, disk_id, local_slot.slot)?;
        if mailbox.number != 0 && mailbox.number != local_slot.ignored_pill {
            // R-PAIR-2: the node that writes its pill first survives.
            return Err(DiskError::PillReceived);
        }

        let peer = self.peers.get_mut(target).ok_or_else(|| DiskError::NoTargetSlot(target.clone()))?;
        let sectors = read_sectors(disk, status_offset(peer.slot), 2)?;
        let status = StatusBlock::decode(&sectors, disk_id, peer.slot)?;
        let mailbox = Pill::decode(&sectors[SECTOR_SIZE..], disk_id, peer.slot)?;

        // If this node has already written a pill for that boot, possibly before a daemon restart, the target was known
        // to poll then.
        let is_repeat = mailbox.number != 0 && mailbox.sender.as_ref() == Some(&local) && mailbox.boot == status.boot;
        let boot = status.boot;
        peer.update(clock(), status);
        if !is_repeat {
            check_target_polls(target, &peer.status, peer.changed_at, last_contact)?;
        }

        let pill = Pill { disk: disk_id, slot: peer.slot, number: number.max(1), sender: Some(local), boot, wall_ms };
        write_block(disk, mailbox_offset(peer.slot), &pill.encode())?;
        let written_at = clock();

        let bytes = read_sectors(disk, status_offset(peer.slot), 2)?;
        if Pill::decode(&bytes[SECTOR_SIZE..], disk_id, peer.slot).as_ref() != Ok(&pill) {
            return Err(DiskError::MailboxMismatch(target.clone()));
        }
        peer.update(written_at, StatusBlock::decode(&bytes, disk_id, peer.slot)?);
        self.evaluate_pending(PendingFence::new(id, target.clone(), boot, written_at), written_at);
        Ok(())
    }

    /// Checks whether a pill for `target` would work according to the last poll, and returns a description if so.
    ///
    /// # Errors
    /// A pill would not prove that `target` is fenced.
    pub fn check(
        &self,
        target: &NodeName,
        last_contact: Option<Timestamp>,
        now: Timestamp,
    ) -> Result<String, DiskError> {
        if self.local_slot.is_none() {
            return Err(DiskError::LocalSlotUnusable);
        }
        let peer = self.peers.get(target).ok_or_else(|| DiskError::NoTargetSlot(target.clone()))?;
        check_target_polls(target, &peer.status, peer.changed_at, last_contact)?;

        let age = peer.changed_at.map_or(Duration::ZERO, |at| now.since(at));
        let watchdog = peer.status.describe_watchdog();
        match peer.status.settings.watchdog {
            WatchdogKind::Hardware => Ok(format!("{target} read its slot {:.1} s ago, {watchdog}", age.as_secs_f32())),
            _ => Err(DiskError::NoHardwareWatchdog(target.clone(), watchdog)),
        }
    }

    /// Returns the fence operations that have succeeded since the last call, each with its proof.
    pub fn take_finished(&mut self) -> Vec<(FenceId, String)> {
        core::mem::take(&mut self.finished)
    }

    /// Returns when a pending fence operation will be proven by elapsed time alone, according to the target's reported
    /// timeouts.
    pub fn proven_at(&self, id: FenceId) -> Option<Timestamp> {
        self.pending.iter().find(|pending_fence| pending_fence.id == id)?.proven_at()
    }

    /// Abandons a fence operation that has timed out. Returns the reason why it is unproven, or `None` if it was not
    /// pending.
    pub fn abandon(&mut self, id: FenceId) -> Option<String> {
        let index = self.pending.iter().position(|pending_fence| pending_fence.id == id)?;
        Some(self.pending.remove(index).describe_wait())
    }
}

/// Checks that `target` polls its mailbox. Its status block must have changed no longer before the last contact than it
/// takes to reset a node that cannot poll. Without any contact, one observed change is enough.
fn check_target_polls(
    target: &NodeName,
    status: &StatusBlock,
    changed_at: Option<Timestamp>,
    last_contact: Option<Timestamp>,
) -> Result<(), DiskError> {
    let changed_at = changed_at.ok_or_else(|| DiskError::TargetNeverPolled(target.clone()))?;
    let limit = time_until_reset(&status.settings);
    match last_contact {
        Some(last_contact) if last_contact.since(changed_at) > limit => {
            Err(DiskError::TargetStoppedPolling(target.clone(), last_contact.since(changed_at)))
        }
        _ => Ok(()),
    }
}
