//! The layout and protocols of the shared disk, which has one slot for each node.
//!
//! A slot holds a status block that its owner writes, a mailbox for a poison pill (`stonith disk`), the node's part of
//! the disk lock (`tiebreaker disk`), and its heartbeats (`disk`). [`Header`], [`Heart`] and [`Pill`] are the on-disk
//! structures, which README.md specifies.
//!
//! * [`Keeper`] polls the local mailbox, writes a pill for another node, and reports when that node must have been
//!   reset.
//! * [`Claimant`] acquires, reads and releases the disk lock, by rounds of Disk Paxos over the two nodes' [`Claim`]s.
//! * [`Courier`] writes signed packets to the local [`Board`] and reads those of the other nodes.
//!
//! The crate has no files, threads or clock. The caller passes a [`Device`] and the time, and any disk access may block
//! indefinitely. `controller` decides what a node does when it finds a pill or cannot read its slot.
//!
//! Invariants:
//! * No disk content causes a panic, and a damaged block is never treated as empty.
//! * A poll is dated from just before its read, and the read begins only after the status block is written. A node that
//!   writes a pill and then reads the status block therefore knows the timeouts that the target is using.
//! * In each term at most one node learns that it holds the lock, however reads and writes are reordered, delayed or
//!   lost.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod board;
mod claim;
mod claimant;
mod courier;
mod keeper;
mod layout;
mod record;
mod shot;

pub use board::Board;
pub use claim::{Claim, Favour};
pub use claimant::{Claimant, Known};
pub use courier::Courier;
pub use keeper::{Device, Found, Keeper};
pub use layout::{SECTOR, SLOTS_MAX, Shown, SlotShown, add, area, init, show};
pub use record::{Damage, Guard, Header, Heart, NAME_MAX, Pill, RECORD, Stated};
pub use shot::proven_after;

/// Identity of a disk, or of a boot of a machine.
pub type Id = [u8; 16];
