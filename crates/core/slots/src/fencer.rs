//! Fencing through the shared disk: polls this node's mailbox, and writes poison pills for other nodes. Every call may
//! block for as long as the disk takes.

use crate::blocks::{PoisonPill, ResetSettings, StatusBlock, WatchdogKind};
use crate::device::BlockDevice;
use crate::error::DiskError;
use crate::layout::{mailbox_offset, read_header, read_sectors, status_offset, write_block};
use crate::pending_fence::{PendingFence, time_until_reset};
use crate::{RandomId, SECTOR_SIZE};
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
    disk_id: RandomId,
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
    /// A lower bound for the time at which the peer last changed its status block. It is the time of the last read that
    /// still saw the old content. `None` if no change has been seen.
    changed_at: Option<Timestamp>,
}

impl PeerSlot {
    fn update_status(&mut self, now: Timestamp, status: StatusBlock) {
        if (status.boot_id, status.sequence) != (self.status.boot_id, self.status.sequence) {
            self.changed_at = Some(self.read_at);
        }
        (self.status, self.read_at) = (status, now);
    }
}

/// One daemon's state for fencing through a shared disk.
#[derive(Clone)]
pub struct DiskFencer {
    local: NodeName,
    boot_id: RandomId,
    local_slot: Option<LocalSlot>,
    peers: BTreeMap<NodeName, PeerSlot>,
    pending_fences: Vec<PendingFence>,
    finished_fences: Vec<(FenceId, String)>,
}

impl DiskFencer {
    /// Creates the state of the node `local`. `boot` identifies this boot of the node, and must differ after every
    /// reset.
    pub fn new(local: NodeName, boot_id: RandomId) -> DiskFencer {
        DiskFencer {
            local,
            boot_id,
            local_slot: None,
            peers: BTreeMap::new(),
            pending_fences: Vec::new(),
            finished_fences: Vec::new(),
        }
    }

    /// Writes this node's status block, checks its mailbox for a pill, and then reads the peers' status blocks. The
    /// order matters: a node that writes a pill and then reads the status block sees the timeouts that this node is
    /// using.
    ///
    /// # Errors
    /// The slot could not be found, written or read.
    pub fn poll(
        &mut self,
        disk: &mut impl BlockDevice,
        settings: &ResetSettings,
        wall_ms: u64,
        clock: impl Fn() -> Timestamp,
    ) -> Result<MailboxPoll, DiskError> {
        let result = self.try_poll(disk, settings, wall_ms, &clock);
        if result.is_err() {
            // After any error, locate the slot again. No state is lost, because the status block records which old pill
            // to ignore during this boot.
            self.local_slot = None;
        }
        result
    }

    fn try_poll(
        &mut self,
        disk: &mut impl BlockDevice,
        settings: &ResetSettings,
        wall_ms: u64,
        clock: &impl Fn() -> Timestamp,
    ) -> Result<MailboxPoll, DiskError> {
        let local_slot = match self.local_slot.take() {
            Some(local_slot) => local_slot,
            None => self.locate_slots(disk, clock())?,
        };

        let header = read_header(disk)?;
        if header.disk_id != local_slot.disk_id {
            return Err(DiskError::Reinitialised);
        }

        let sequence = local_slot.sequence + 1;
        let status = StatusBlock {
            disk_id: local_slot.disk_id,
            slot: local_slot.slot,
            owner: Some(self.local.clone()),
            boot_id: self.boot_id,
            sequence,
            wall_ms,
            settings: *settings,
            ignored_pill: local_slot.ignored_pill,
        };
        write_block(disk, status_offset(local_slot.slot), &status.encode())?;

        let began_at = clock();
        let sectors = read_sectors(disk, status_offset(local_slot.slot), 2)?;
        let stored = StatusBlock::decode(&sectors, local_slot.disk_id, local_slot.slot)?;
        if (stored.boot_id, stored.sequence) != (self.boot_id, sequence) {
            return Err(DiskError::StatusMismatch(self.local.clone()));
        }

        let mailbox = PoisonPill::decode(&sectors[SECTOR_SIZE..], local_slot.disk_id, local_slot.slot)?;
        let is_new_pill = mailbox.number != 0 && mailbox.number != local_slot.ignored_pill;
        let sender = || mailbox.sender.as_ref().map_or_else(|| "somebody".to_string(), ToString::to_string);
        let pill = is_new_pill.then(sender);

        let disk_id = local_slot.disk_id;
        self.local_slot = Some(LocalSlot { sequence, ..local_slot });
        self.poll_peers(disk, disk_id, clock)?;
        Ok(MailboxPoll { began_at, pill })
    }

    /// Locates the slots of all nodes. If this node has already polled since it booted, restores its sequence number
    /// and ignored pill from its status block.
    fn locate_slots(&mut self, disk: &mut impl BlockDevice, now: Timestamp) -> Result<LocalSlot, DiskError> {
        let header = read_header(disk)?;
        let mut local_slot = None;
        for slot in 0..header.slot_count {
            let sectors = read_sectors(disk, status_offset(slot), 2)?;
            let status = match StatusBlock::decode(&sectors, header.disk_id, slot) {
                Ok(status) => status,
                // The owner of a damaged block is unknown. If it is another node, that node has to deal with it.
                Err(_) => continue,
            };
            let Some(owner) = status.owner.clone() else { continue };
            if owner != self.local {
                match self.peers.get_mut(&owner).filter(|peer| peer.status.disk_id == header.disk_id) {
                    Some(peer) => {
                        peer.slot = slot;
                        peer.update_status(now, status);
                    }
                    None => {
                        self.peers.insert(owner, PeerSlot { slot, status, read_at: now, changed_at: None });
                    }
                }
                continue;
            }

            let mailbox = PoisonPill::decode(&sectors[SECTOR_SIZE..], header.disk_id, slot)?;
            // A pill that was there before this boot's first poll was meant for an earlier boot.
            let is_first_poll = status.boot_id != self.boot_id;
            let (sequence, ignored_pill) =
                if is_first_poll { (0, mailbox.number) } else { (status.sequence, status.ignored_pill) };
            local_slot = Some(LocalSlot { disk_id: header.disk_id, slot, sequence, ignored_pill });
        }

        local_slot.ok_or_else(|| DiskError::NoSlot(self.local.clone()))
    }

    fn poll_peers(
        &mut self,
        disk: &mut impl BlockDevice,
        id: RandomId,
        clock: &impl Fn() -> Timestamp,
    ) -> Result<(), DiskError> {
        for peer in self.peers.values_mut() {
            let bytes = read_sectors(disk, status_offset(peer.slot), 1)?;
            // A damaged block counts as unchanged.
            let Ok(status) = StatusBlock::decode(&bytes, id, peer.slot) else { continue };
            peer.update_status(clock(), status);
        }

        for pending_fence in core::mem::take(&mut self.pending_fences) {
            self.evaluate_pending_fence(pending_fence, clock());
        }
        Ok(())
    }

    fn evaluate_pending_fence(&mut self, mut pending_fence: PendingFence, now: Timestamp) {
        let status = self.peers.get(&pending_fence.target).map(|peer| &peer.status);
        match status.and_then(|status| pending_fence.check_fenced(now, status)) {
            Some(proof) => self.finished_fences.push((pending_fence.id, proof)),
            None => self.pending_fences.push(pending_fence),
        }
    }

    /// Writes a poison pill to the mailbox of `target`. Refuses unless `target` is known to poll its mailbox, because a
    /// pill that is never read proves nothing.
    ///
    /// `number` must be non-zero and never reused. `last_contact` is the local time at which anything was last received
    /// from `target`.
    ///
    /// # Errors
    /// The pill was not written, or is not known to be.
    pub fn fence(
        &mut self,
        disk: &mut impl BlockDevice,
        (id, target): (FenceId, &NodeName),
        (number, wall_ms): (u64, u64),
        last_contact: Option<Timestamp>,
        clock: impl Fn() -> Timestamp,
    ) -> Result<(), DiskError> {
        let local_slot = self.local_slot.as_ref().ok_or(DiskError::LocalSlotNotFound)?;
        let (disk_id, local) = (local_slot.disk_id, self.local.clone());

        let bytes = read_sectors(disk, mailbox_offset(local_slot.slot), 1)?;
        let mailbox = PoisonPill::decode(&bytes, disk_id, local_slot.slot)?;
        if mailbox.number != 0 && mailbox.number != local_slot.ignored_pill {
            // R-PAIR-2: the node that writes its pill first survives.
            return Err(DiskError::PillReceived);
        }

        let peer = self.peers.get_mut(target).ok_or_else(|| DiskError::NoTargetSlot(target.clone()))?;
        let sectors = read_sectors(disk, status_offset(peer.slot), 2)?;
        let status = StatusBlock::decode(&sectors, disk_id, peer.slot)?;
        let mailbox = PoisonPill::decode(&sectors[SECTOR_SIZE..], disk_id, peer.slot)?;

        // This node may already have written a pill for the target's current boot, possibly before a daemon restart.
        // The check that the target polls its mailbox passed then, and is not repeated.
        let is_repeat =
            mailbox.number != 0 && mailbox.sender.as_ref() == Some(&local) && mailbox.boot_id == status.boot_id;
        let boot_id = status.boot_id;
        peer.update_status(clock(), status);
        if !is_repeat {
            ensure_target_is_polling(target, &peer.status, peer.changed_at, last_contact)?;
        }

        let pill =
            PoisonPill { disk_id, slot: peer.slot, number: number.max(1), sender: Some(local), boot_id, wall_ms };
        write_block(disk, mailbox_offset(peer.slot), &pill.encode())?;
        let written_at = clock();

        let bytes = read_sectors(disk, status_offset(peer.slot), 2)?;
        if PoisonPill::decode(&bytes[SECTOR_SIZE..], disk_id, peer.slot).as_ref() != Ok(&pill) {
            return Err(DiskError::MailboxMismatch(target.clone()));
        }
        peer.update_status(written_at, StatusBlock::decode(&bytes, disk_id, peer.slot)?);
        self.evaluate_pending_fence(PendingFence::new(id, target.clone(), boot_id, written_at), written_at);
        Ok(())
    }

    /// Checks whether a pill for `target` would work according to the last poll, and returns a description if so.
    ///
    /// # Errors
    /// A pill would not prove that `target` is fenced.
    pub fn check_target(
        &self,
        target: &NodeName,
        last_contact: Option<Timestamp>,
        now: Timestamp,
    ) -> Result<String, DiskError> {
        if self.local_slot.is_none() {
            return Err(DiskError::LocalSlotUnusable);
        }
        let peer = self.peers.get(target).ok_or_else(|| DiskError::NoTargetSlot(target.clone()))?;
        ensure_target_is_polling(target, &peer.status, peer.changed_at, last_contact)?;

        let age = peer.changed_at.map_or(Duration::ZERO, |at| now.since(at));
        let watchdog = peer.status.describe_watchdog();
        match peer.status.settings.watchdog {
            WatchdogKind::Hardware => Ok(format!("{target} read its slot {:.1} s ago, {watchdog}", age.as_secs_f32())),
            _ => Err(DiskError::NoHardwareWatchdog(target.clone(), watchdog)),
        }
    }

    /// Returns the fence operations that have succeeded since the last call, each with its proof.
    pub fn take_finished_fences(&mut self) -> Vec<(FenceId, String)> {
        core::mem::take(&mut self.finished_fences)
    }

    /// Returns the time at which the target of a pending fence operation must have been reset, according to the
    /// timeouts that it has reported.
    pub fn proven_at(&self, id: FenceId) -> Option<Timestamp> {
        self.pending_fences.iter().find(|pending_fence| pending_fence.id == id)?.proven_at()
    }

    /// Abandons a fence operation that has timed out. Returns the reason why it is unproven, or `None` if it was not
    /// pending.
    pub fn abandon_fence(&mut self, id: FenceId) -> Option<String> {
        let index = self.pending_fences.iter().position(|pending_fence| pending_fence.id == id)?;
        Some(self.pending_fences.remove(index).describe_pending_reason())
    }
}

/// Checks that `target` polls its mailbox, so that a poison pill would fence it.
///
/// A node that cannot poll is reset within a known time. If `target` kept sending heartbeats for longer than that after
/// its status block last changed, that mechanism is not working, and the check fails. If nothing was ever received from
/// `target`, one observed change of its status block is enough.
fn ensure_target_is_polling(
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
