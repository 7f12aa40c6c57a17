//! The errors of operations on the shared disk. Their messages are for the operator.

use crate::blocks::BlockError;
use crate::device::DeviceError;
use alloc::string::String;
use core::time::Duration;
use hearth_types::NodeName;

/// The reason why an operation on the shared disk failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DiskError {
    /// The device failed.
    #[error(transparent)]
    Device(#[from] DeviceError),
    /// A block cannot be decoded.
    #[error(transparent)]
    Block(#[from] BlockError),
    /// The id of the disk has changed since the slots were located.
    #[error("the disk was reinitialised")]
    Reinitialised,
    /// A node that must use the disk has no slot.
    #[error("the disk has no slot for {0}; create one with `hearth disk add`")]
    NoSlot(NodeName),
    /// The node that should be added already has the slot with this number.
    #[error("{0} already has slot {1}")]
    SlotExists(NodeName, u16),
    /// Every slot has an owner or is damaged.
    #[error("no slot is free")]
    NoFreeSlot,
    /// Another host is using this node's name, or the disk is losing writes.
    #[error("the slot of {0} does not contain what was just written to it")]
    StatusMismatch(NodeName),
    /// The poison pill could not be read back.
    #[error("the mailbox of {0} does not contain what was just written to it")]
    MailboxMismatch(NodeName),
    /// This node's lock block could not be read back.
    #[error("the disk lock of {0} does not contain what was just written to it")]
    LockMismatch(NodeName),
    /// Another host has written this node's lock block.
    #[error("the disk lock of {0} is newer than what this node wrote; another host may be using the same node name")]
    ForeignLockWrite(NodeName),
    /// No pill can be written, because the latest poll failed or none has run.
    #[error("this node has not found its own slot on the disk")]
    LocalSlotNotFound,
    /// The check failed, because the latest poll failed or none has run.
    #[error("this node cannot use its own slot on the disk")]
    LocalSlotUnusable,
    /// Another node has fenced this node first.
    #[error("this node has received a poison pill itself")]
    PillReceived,
    /// The node that should be fenced has no slot.
    #[error("the disk has no slot for {0}")]
    NoTargetSlot(NodeName),
    /// The target's status block has never been seen to change.
    #[error("{0} has not been seen reading its slot, so a poison pill would not prove that it is fenced")]
    TargetNeverPolled(NodeName),
    /// The target stayed alive for this long without polling, so its watchdog does not work.
    #[error(
        "{} sent heartbeats for {} s after it last read its slot, so a poison pill would not prove that it is fenced",
        .0, .1.as_secs()
    )]
    TargetStoppedPolling(NodeName, Duration),
    /// The target has the described watchdog, with which elapsed time does not prove a reset.
    #[error("{0} reads its slot, but reports {1}, so a poison pill would not prove that it is fenced")]
    NoHardwareWatchdog(NodeName, String),
}
