//! Encodes messages as authenticated packets, segments and serial frames, and decodes them.
//!
//! A decoded message proves only that its sender knew the cluster's key; the caller decides whether to trust it
//! further. The crate opens no socket, reads no clock and knows nothing about membership.
//!
//! Invariants:
//! * Only the fixed header of a packet is interpreted before authentication (R-WIRE-1).
//! * No input makes a decoder panic or allocate more than the named limits.
//! * A channel delivers each message of a session once and in order (R-LEDGER-8).
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod channel;
mod claimed_sender;
mod frame;
mod key;
mod message;
mod nesting;
mod serial;
mod v2;
mod window;

pub use channel::{
    ACK_DELAY, Channel, MAX_FRAGMENT, MAX_MESSAGE, MAX_QUEUED, MAX_RTO, MIN_RTO, ReceiveOutcome, SEND_WINDOW,
    SendError, SessionBreak,
};
pub use claimed_sender::claimed_sender;
pub use frame::{
    HEADER_LENGTH, KeyRing, KeyRingError, MAGIC, MAX_HEARTBEAT_PACKET, MAX_PACKET, MAX_PAYLOAD, MAX_TAG_LENGTH,
    OversizeError, PacketError, PacketErrorKind, RejectionCause,
};
pub use hearth_types::{NEWEST_WIRE_VERSION as NEWEST_VERSION, OLDEST_WIRE_VERSION as OLDEST_VERSION};
pub use key::AuthMethod;
pub use message::*;
pub use nesting::{MAX_NESTING_DEPTH, is_within_nesting_limit};
pub use serial::{MAX_FRAME_DATA_LEN, SerialReceiver, SerialSender, framed_length, serial_transmission_time};
pub use window::{SequenceWindow, WINDOW_BITS};
