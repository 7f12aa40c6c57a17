//! The contents of the shared disk, and the state of each node's access to it.

use hearth_controller::{SlotCommand, TiebreakerCommand};
use hearth_slots::{BlockDevice, DeviceError, DiskFencer, DiskLock};
use hearth_types::{DiskLockRequest, FenceId, FenceTask, NodeName, Timestamp};
use std::collections::BTreeMap;

/// The behaviour of a node's path to the shared disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PathMode {
    /// An access takes a few milliseconds.
    #[default]
    Works,
    /// A slot read or a fence command takes 1.5 s.
    Slow,
    /// An access never completes.
    Hangs,
    /// Every access fails at once.
    Broken,
}

/// A fence command that is waiting for the shared disk.
#[derive(Clone)]
pub struct PendingFence {
    pub(crate) target: NodeName,
    pub(crate) task: FenceTask,
    pub(crate) began_at: Timestamp,
    pub(crate) last_packet_at: Option<Timestamp>,
}

/// One node's path to the shared disk, and the state of the daemon threads that use it.
#[derive(Clone, Default)]
pub struct SharedDiskAccess {
    /// The behaviour of the path.
    pub path: PathMode,
    /// True if a poison pill was written to this node's slot since it booted.
    pub poisoned: bool,
    /// The daemon's fencing thread, with the incarnation that it belongs to.
    pub(crate) fencer: Option<(u64, DiskFencer)>,
    pub(crate) command: Option<SlotCommand>,
    pub(crate) pending: BTreeMap<FenceId, PendingFence>,
    /// The daemon's thread for the disk lock.
    pub(crate) lock_thread: Option<LockThread>,
}

impl SharedDiskAccess {
    /// Discards the state that belonged to the daemon.
    pub fn discard_daemon_state(&mut self) {
        *self = SharedDiskAccess { path: self.path, poisoned: self.poisoned, ..SharedDiskAccess::default() };
    }
}

/// The contents of the shared disk.
#[derive(Clone)]
pub struct SharedDisk(Vec<u8>);

impl SharedDisk {
    /// Returns an initialised disk with a slot for each owner.
    pub fn new(owners: &[NodeName]) -> SharedDisk {
        let slots = owners.len() as u16;
        let mut disk = SharedDisk(vec![0; hearth_slots::required_disk_size(slots) as usize]);
        // Writing to memory cannot fail.
        let _ = hearth_slots::init_disk(&mut disk, [1; 16], slots, owners);
        disk
    }

    /// Returns the latest vote in the current term of the disk lock. The other node cannot get the lock, even if the vote's
    /// author has lost power before it learned the result.
    pub fn lock_vote(&self) -> Option<LockVote> {
        let decode = |slot: u16| {
            let bytes = self.0.get(hearth_slots::lock_offset(slot) as usize..)?.get(..hearth_slots::SECTOR_SIZE)?;
            hearth_slots::LockBlock::decode(bytes, [1; 16], slot).ok()
        };
        let block = (0..2).filter_map(decode).max_by_key(|block| (block.term, block.voted_round))?;
        Some(LockVote { holder: block.proposal?.node, term: block.term })
    }
}

/// A vote on the disk lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockVote {
    /// The node that gets the lock.
    pub holder: NodeName,
    term: u64,
}

impl BlockDevice for SharedDisk {
    fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), DeviceError> {
        let stored = self
            .0
            .get(offset as usize..offset as usize + buffer.len())
            .ok_or_else(|| DeviceError::new("beyond the end"))?;
        buffer.copy_from_slice(stored);
        Ok(())
    }

    fn write(&mut self, offset: u64, bytes: &[u8]) -> Result<(), DeviceError> {
        let stored = self
            .0
            .get_mut(offset as usize..offset as usize + bytes.len())
            .ok_or_else(|| DeviceError::new("beyond the end"))?;
        stored.copy_from_slice(bytes);
        Ok(())
    }
}

/// The daemon's thread that operates the disk lock.
#[derive(Clone)]
pub(crate) struct LockThread {
    pub(crate) incarnation: u64,
    pub(crate) lock: DiskLock,
    pub(crate) command: TiebreakerCommand,
    /// The attempt in progress: the number of its command, and its request.
    pub(crate) attempt: Option<(u64, DiskLockRequest)>,
    /// The number of the latest scheduled wakeup. Older wakeups are ignored.
    pub(crate) wakeup: u64,
    /// True if the last read found the lock free. Only [`Mutant::LocksAfterOneRead`] uses this.
    pub(crate) found_free: bool,
}
