//! The messages between the daemon's threads, and the core loop's mailbox.

use crate::heartbeat::transport::PreparedPort;
use crate::os::self_fence::ResetTrigger;
use hearth_config::Config;
use hearth_controller::{AddressDuties, ConfigReview, Input, LazyText, Output, ReloadPrecedence};
use hearth_net::Gate;
use hearth_wire::KeyRing;
use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, mpsc};

/// A message from the core loop to the main thread.
pub(crate) enum MainMessage {
    /// An output that the core loop does not carry out itself.
    Output(Box<Output>),
    /// The address duties of this node have changed.
    Duties(Box<AddressDuties>),
    /// True if a resource may be active on this node. This message is sent whenever the value changes.
    HoldsResources(bool),
    /// The node is about to reset itself because the named resources have not stopped. The main thread logs this, and
    /// drops the sender once the history is durable.
    AboutToReset(String, mpsc::Sender<()>),
}

/// A failed write to the state directory.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{directory} cannot be written: {cause}")]
pub struct WriteError {
    pub(crate) directory: String,
    pub(crate) cause: Arc<io::Error>,
}

/// A write that the core loop requests from the storage thread.
pub(crate) struct PersistRequest {
    pub(crate) ticket: u64,
    pub(crate) state: Option<LazyText>,
    pub(crate) log: Vec<String>,
}

impl PersistRequest {
    /// Merges this write and the next into one that has the same effect on disk. Its ticket covers both.
    pub(crate) fn merge(mut self, next: PersistRequest) -> PersistRequest {
        // A new state empties the log, so it supersedes all earlier writes.
        if next.state.is_some() {
            return next;
        }
        self.log.extend(next.log);
        PersistRequest { ticket: next.ticket, ..self }
    }
}

/// A configuration that the core loop must switch to, with the sockets and files that were opened for it in advance.
pub(crate) struct ReloadedConfig {
    pub(crate) config: Config,
    pub(crate) precedence: ReloadPrecedence,
    pub(crate) ring: KeyRing,
    pub(crate) ports: Vec<PreparedPort>,
    /// The address gate, if the reload enables it.
    pub(crate) gate: Option<Gate>,
    /// The means to reset this node, if the reload enables `self_fence`.
    pub(crate) reset_trigger: Option<ResetTrigger>,
}

/// A query to the core loop whether a configuration can be loaded safely.
pub(crate) struct ReloadQuery {
    pub(crate) config: Config,
    /// The indexes of the keys that the new authkeys no longer has.
    pub(crate) removed_keys: BTreeSet<u8>,
    pub(crate) failures: hearth_controller::PreflightFailures,
    /// The channel for the response: the reasons to refuse the reload, and the comparison with the cluster's resources.
    pub(crate) reply_tx: tokio::sync::oneshot::Sender<(Vec<String>, ConfigReview)>,
}

/// A message from another thread to the core loop.
pub(crate) enum LoopMessage {
    Input(Box<Input>),
    /// A part of this node's connection list, for all peers.
    ClientList(Vec<u8>),
    /// An interface for heartbeats or virtual IPs was added, removed or changed.
    InterfacesChanged,
    /// Interfaces with which only the address gate is concerned were added, removed or changed.
    OtherInterfacesChanged,
    /// A query whether a valid configuration would harm the running cluster. The response has one line for each reason
    /// to refuse it.
    ReloadQuery(Box<ReloadQuery>),
    Reconfigured(Box<ReloadedConfig>),
    /// The result of all writes to the storage up to this ticket.
    Persisted(u64, Result<(), WriteError>),
}

/// The receiving end of the core loop's channel. Its file descriptor becomes readable when a message arrives.
pub(crate) struct Mailbox {
    messages: mpsc::Receiver<LoopMessage>,
    wake_rx: UnixStream,
}

/// The sending end of the core loop's channel.
#[derive(Clone)]
pub(crate) struct LoopSender {
    messages: mpsc::Sender<LoopMessage>,
    wake_tx: Arc<UnixStream>,
}

/// Creates the channel to the core loop.
pub(crate) fn create_mailbox() -> io::Result<(LoopSender, Mailbox)> {
    let (wake_tx, wake_rx) = UnixStream::pair()?;
    wake_tx.set_nonblocking(true)?;
    wake_rx.set_nonblocking(true)?;
    let (sender, messages) = mpsc::channel();
    Ok((LoopSender { messages: sender, wake_tx: Arc::new(wake_tx) }, Mailbox { messages, wake_rx }))
}

impl LoopSender {
    /// Queues a message and wakes the core loop. Never blocks.
    pub(crate) fn send(&self, message: LoopMessage) {
        // The send fails only after the core loop has ended. The write fails if the socket is full, and then a wakeup
        // is already pending.
        let _ = self.messages.send(message);
        let _ = (&*self.wake_tx).write(&[0]);
    }

    /// Queues an input for the controller, after masking secrets in any program output that it contains.
    pub(crate) fn send_input(&self, mut controller_input: Input) {
        crate::secrets::mask_program_output(&mut controller_input);
        self.send(LoopMessage::Input(Box::new(controller_input)));
    }
}

impl Mailbox {
    /// Returns the next message without blocking.
    pub(crate) fn try_recv(&mut self) -> Option<LoopMessage> {
        if let Ok(message) = self.messages.try_recv() {
            return Some(message);
        }
        // Drain the wakeups before checking again, so that the wakeup of a later message is not lost.
        let mut buffer = [0; 256];
        while matches!((&self.wake_rx).read(&mut buffer), Ok(count) if count == buffer.len()) {}
        self.messages.try_recv().ok()
    }
}

impl AsFd for Mailbox {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.wake_rx.as_fd()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: log lines of an older state follow a newer state, or an output waits forever for its write to be confirmed
    /// (R-LEDGER-3).
    #[test]
    fn merged_writes_have_the_same_effect_as_separate_writes() {
        let write = |ticket, state: Option<&str>, line: &str| PersistRequest {
            ticket,
            state: state.map(LazyText::from),
            log: vec![line.to_owned()],
        };
        let later = [write(2, None, "b"), write(3, Some("new"), "c"), write(4, None, "d")];
        let merged = later.into_iter().fold(write(1, Some("old"), "a"), PersistRequest::merge);
        assert_eq!((merged.ticket, merged.state.as_deref(), merged.log.concat()), (4, Some("new"), "cd".into()));
        let merged = write(1, None, "a").merge(write(2, None, "b"));
        assert_eq!((merged.state.as_deref(), merged.log.concat()), (None, "ab".into()));
    }
}
