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
mod frame;
mod key;
mod message;
mod nesting;
mod second;
mod serial;
mod stranger;
mod window;

pub use channel::{
    ACK_DELAY, Break, Channel, FRAGMENT, LONGEST_TIMEOUT, MAX_MESSAGE, MAX_QUEUED, NotSent, Received, SEND_WINDOW,
    SHORTEST_TIMEOUT,
};
pub use frame::{
    Fault, HEADER_LENGTH, KeyRing, LONGEST_PACKET, LONGEST_TAG, MAGIC, MAX_PACKET, MAX_PAYLOAD, Oversize, Refusal,
    RefusalKind, RingError,
};
pub use hearth_types::{NEWEST_WIRE_VERSION as NEWEST_VERSION, OLDEST_WIRE_VERSION as OLDEST_VERSION};
pub use key::Method;
pub use message::*;
pub use nesting::{DEEPEST, is_shallow};
pub use serial::{FRAME_DATA, SerialReceiver, SerialSender, line_bytes, line_time};
pub use stranger::said_sender;
pub use window::{SequenceWindow, WINDOW_BITS};
