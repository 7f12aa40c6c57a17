//! What the threads say to each other.

use crate::media::Ready;
use crate::self_fence::Trigger;
use hearth_config::Config;
use hearth_controller::{AddressDuties, Draft, Input, Output, Precedence, Review};
use hearth_net::Gate;
use hearth_wire::KeyRing;
use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::net::IpAddr;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, mpsc};

/// To the main thread.
pub(crate) enum ToMain {
    /// Something that the core loop does not do itself.
    Output(Box<Output>),
    /// These addresses are stopped next, one right after the other.
    GivesUp(Vec<IpAddr>),
    /// The duties have changed.
    Duties(Box<AddressDuties>),
    /// Whether a resource may be active on this node. Sent at each change.
    HoldsResources(bool),
    /// The cluster state has changed without an event, for example by an attribute of another node. An alert may follow.
    StateChanged,
    /// The machine is about to reset itself, for it cannot stop these: logs it, and then drops the end of a channel.
    LastWords(String, mpsc::Sender<()>),
}

/// To the storage thread.
pub(crate) struct Persist {
    pub(crate) ticket: u64,
    pub(crate) state: Option<Draft>,
    pub(crate) log: Vec<String>,
}

impl Persist {
    /// One that leaves on the disk what these leave one after the other, and their tickets.
    pub(crate) fn together(mut first: Persist, later: impl Iterator<Item = Persist>) -> (Vec<u64>, Persist) {
        let mut tickets = vec![first.ticket];
        for next in later {
            tickets.push(next.ticket);
            match next.state {
                // It empties the log.
                Some(_) => first = next,
                None => first.log.extend(next.log),
            }
        }
        (tickets, first)
    }
}

/// Files that are taken over, with what was opened for them beforehand.
pub(crate) struct Reloaded {
    pub(crate) config: Config,
    pub(crate) precedence: Precedence,
    pub(crate) ring: KeyRing,
    pub(crate) ports: Vec<Ready>,
    /// A gate where there was none.
    pub(crate) gate: Option<Gate>,
    /// What resets the machine, where nothing did.
    pub(crate) trigger: Option<Trigger>,
}

/// Files that might be taken over.
pub(crate) struct MayReload {
    pub(crate) config: Config,
    /// Numbers of the keys that they do not have any more.
    pub(crate) keys_gone: BTreeSet<u8>,
    /// Their resources whose agent is not installed here.
    pub(crate) lacking: BTreeSet<hearth_types::ResourceId>,
    /// Gets the objections, and the comparison with the cluster's resources.
    pub(crate) answer: tokio::sync::oneshot::Sender<(Vec<String>, Review)>,
}

/// To the core loop.
pub(crate) enum News {
    Input(Box<Input>),
    /// A part of this node's connection list, for all peers.
    ClientList(Vec<u8>),
    /// Interfaces came, went, or changed their names.
    Interfaces,
    /// Whether good files would harm what runs; the answer is one line each.
    MayReload(Box<MayReload>),
    Reconfigured(Box<Reloaded>),
    Persisted(u64, Result<(), String>),
}

/// The core loop's end.
pub(crate) struct Mailbox {
    news: mpsc::Receiver<News>,
    woken: UnixStream,
}

/// Everybody else's end.
#[derive(Clone)]
pub(crate) struct Post {
    news: mpsc::Sender<News>,
    wake: Arc<UnixStream>,
}

/// A mailbox and its post.
pub(crate) fn mailbox() -> io::Result<(Post, Mailbox)> {
    let (wake, woken) = UnixStream::pair()?;
    wake.set_nonblocking(true)?;
    woken.set_nonblocking(true)?;
    let (sender, news) = mpsc::channel();
    Ok((Post { news: sender, wake: Arc::new(wake) }, Mailbox { news, woken }))
}

impl Post {
    /// Hands over and wakes the thread.
    pub(crate) fn send(&self, news: News) {
        // Fails only when the core loop has ended; a full pipe wakes it already.
        let _ = self.news.send(news);
        let _ = (&*self.wake).write(&[0]);
    }

    /// Hands over an input.
    pub(crate) fn input(&self, mut input: Input) {
        crate::secrets::mask_program_output(&mut input);
        self.send(News::Input(Box::new(input)));
    }
}

impl Mailbox {
    /// The next news, if there is one.
    pub(crate) fn take(&mut self) -> Option<News> {
        if let Ok(news) = self.news.try_recv() {
            return Some(news);
        }
        // Emptied before the second look, so that a wake behind it is kept.
        let mut buffer = [0; 256];
        while matches!((&self.woken).read(&mut buffer), Ok(count) if count == buffer.len()) {}
        self.news.try_recv().ok()
    }
}

impl AsFd for Mailbox {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.woken.as_fd()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// R-LEDGER-3. Harm: lines of an older state stand behind a newer one, or somebody waits for ever for a ticket.
    #[test]
    fn writes_that_wait_leave_together_what_they_would_leave_in_turn() {
        let write = |ticket, state: Option<&str>, line: &str| Persist {
            ticket,
            state: state.map(Draft::from),
            log: vec![line.to_owned()],
        };
        let later = [write(2, None, "b"), write(3, Some("new"), "c"), write(4, None, "d")];
        let (tickets, all) = Persist::together(write(1, Some("old"), "a"), later.into_iter());
        assert_eq!((tickets, all.state.as_deref(), all.log.concat()), (vec![1, 2, 3, 4], Some("new"), "cd".into()));
        let (_, all) = Persist::together(write(1, None, "a"), [write(2, None, "b")].into_iter());
        assert_eq!((all.state.as_deref(), all.log.concat()), (None, "ab".into()));
    }
}
