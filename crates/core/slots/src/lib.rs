//! The layout and protocols of the shared disk, which has one slot for each node.
//!
//! A slot holds a status block that its owner writes, a mailbox for a poison pill (`stonith disk`), the node's part of
//! the disk lock (`tiebreaker disk`), and its heartbeats (`disk`). [`DiskHeader`], [`StatusBlock`] and [`PoisonPill`] are the
//! on-disk structures, which README.md specifies.
//!
//! * [`DiskFencer`] polls the local mailbox, writes a pill for another node, and reports when that node must have been
//!   reset.
//! * [`DiskLock`] acquires, reads and releases the disk lock, by rounds of Disk Paxos over each node's [`LockBlock`].
//! * [`DiskTransport`] writes signed packets to the local [`PacketBlock`] and reads those of the other nodes.
//!
//! The crate has no files, threads or clock. The caller passes a [`BlockDevice`] and the time, and any disk access may block
//! indefinitely. `controller` decides what a node does when it finds a pill or cannot read its slot.
//!
//! Invariants:
//! * No disk content causes a panic, and a damaged block is never treated as empty.
//! * The time of a poll is taken just before it reads the mailbox, and that read begins only after the status block is
//!   written. A node that writes a pill and then reads the status block therefore sees the timeouts that the target is
//!   using.
//! * In each term at most one node learns that it holds the lock, however reads and writes are reordered, delayed or
//!   lost.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod blocks;
mod device;
mod disk_lock;
mod error;
mod fencer;
mod layout;
mod lock_block;
mod packets;
mod pending_fence;
mod transport;

pub use blocks::{
    BLOCK_SIZE, BlockError, DiskHeader, MAX_NAME_LEN, MAX_SLOTS, PoisonPill, ResetSettings, SECTOR_SIZE, StatusBlock,
    WatchdogKind,
};
pub use device::{BlockDevice, DeviceError};
pub use disk_lock::{DiskLock, LockOutcome};
pub use error::DiskError;
pub use fencer::{DiskFencer, MailboxPoll};
pub use layout::{DiskContents, SlotContents, add_slot, init_disk, lock_offset, read_disk, required_disk_size};
pub use lock_block::{LockBlock, LockProposal};
pub use packets::PacketBlock;
pub use pending_fence::time_until_reset;
pub use transport::DiskTransport;

/// A random identifier of a disk, or of one boot of a node.
pub type RandomId = [u8; 16];
