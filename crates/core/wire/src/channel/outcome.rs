//! The results of sending to a channel and of receiving from it.

use alloc::vec::Vec;

/// The reason why the channel rejected a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SendError {
    /// The queue would exceed [`super::MAX_QUEUED`] bytes. The caller should wait, or reset the channel.
    #[error("the channel is full")]
    Full,
    /// The message is longer than [`super::MAX_MESSAGE`], so it will never be accepted.
    #[error("the message is too long for the channel")]
    TooLong,
}

/// The reason why a session ended. Its undelivered messages are lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionBreak {
    /// The peer started a new session.
    PeerReset,
    /// The peer sent a message longer than [`super::MAX_MESSAGE`], or acknowledged a fragment that was never sent.
    ProtocolViolation,
}

/// The result of receiving a segment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReceiveOutcome {
    /// Set if the segment ended the session, in which case `messages` is empty.
    pub session_break: Option<SessionBreak>,
    /// True if a session was opened. Earlier messages may have been lost, so the caller must call `reconnected`.
    pub session_opened: bool,
    /// The messages that the segment completed, in order.
    pub messages: Vec<Vec<u8>>,
}
