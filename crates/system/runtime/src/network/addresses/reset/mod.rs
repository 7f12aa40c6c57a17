//! Resets the clients that still wait for the previous owner of a virtual IP.
//!
//! The owner lists its connections and sends the changes to all nodes. The next owner sends an ACK to each client once its
//! group is running. All of this happens on a thread of ordinary priority that talks to the core loop through a socket pair,
//! so the number of connections affects neither heartbeats nor a failover. Any datagram may be lost.

mod datagram;
mod incoming;
mod outgoing;

use crate::messages::{LoopMessage, LoopSender};
use crate::os::sys::STACK_SIZE;
use hearth_config::Config;
use hearth_controller::{AddressDuties, AddressRole};
use hearth_types::{Incarnation, ResourceId};
use incoming::ClientResetter;
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::sys::socket::{MsgFlags, recv, setsockopt, sockopt};
use outgoing::ConnectionPublisher;
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::net::UnixDatagram;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

/// The maximum number of connections that a node lists, stores or resets: about 8 MB for each of the three.
const MAX_CONNECTIONS: usize = 1 << 17;
/// The buffer size of the socket that leads to the client reset thread. It holds two seconds of datagrams, in case the
/// thread gets no CPU time.
const INBOX_BYTES: usize = 1 << 20;
/// The pause between two datagrams, per heartbeat path that carries them, because the core loop sends every copy.
const PAUSE_PER_PATH: Duration = Duration::from_millis(1);
const MIN_PAUSE: Duration = Duration::from_millis(5);

/// The socket pair between the daemon and the client reset thread.
#[derive(Clone)]
pub(crate) struct ListInbox {
    daemon: Arc<UnixDatagram>,
    thread: Arc<UnixDatagram>,
}

impl ListInbox {
    pub(crate) fn new() -> io::Result<ListInbox> {
        let (daemon, thread) = UnixDatagram::pair()?;
        daemon.set_nonblocking(true)?;
        // The default size is enough unless the node is overloaded.
        let _ = setsockopt(&daemon, sockopt::SndBufForce, &INBOX_BYTES);
        Ok(ListInbox { daemon: Arc::new(daemon), thread: Arc::new(thread) })
    }

    /// Passes a peer's datagram to the thread, or drops it if the socket buffer is full. An empty datagram only wakes
    /// the thread.
    pub(crate) fn deliver(&self, datagram: &[u8]) {
        let _ = self.daemon.send(datagram);
    }
}

/// A virtual IP whose clients are reset.
#[derive(Clone, PartialEq)]
struct ResetAddress {
    id: ResourceId,
    interface: Option<String>,
    role: AddressRole,
}

type AddressMap = BTreeMap<IpAddr, ResetAddress>;

enum ResetCommand {
    /// The complete set of addresses, the peers that are alive, and the pause between two datagrams.
    SetAddresses(AddressMap, Vec<Incarnation>, Duration),
    /// The provider has moved this address here, so earlier ACKs may not have had any effect.
    Repeat(IpAddr),
}

/// The main thread's handle for the client reset thread.
#[derive(Clone)]
pub(super) struct ResetHandle {
    commands: mpsc::Sender<ResetCommand>,
    inbox: ListInbox,
}

impl ResetHandle {
    /// Starts the thread, and the task that passes its datagrams to the core loop.
    pub(super) fn start(inbox: &ListInbox, to_loop: LoopSender) -> io::Result<ResetHandle> {
        let (commands, command_receiver) = mpsc::channel();
        let (socket, reports) = (inbox.thread.clone(), to_loop.clone());
        let thread = std::thread::Builder::new().name("clients".into()).stack_size(STACK_SIZE);
        thread.spawn(move || run_thread(&socket, &command_receiver, &reports))?;

        let socket = tokio::net::UnixDatagram::from_std(inbox.daemon.try_clone()?)?;
        tokio::spawn(async move {
            let mut buffer = vec![0; datagram::MAX_DATAGRAM_BYTES];
            while let Ok(length) = socket.recv(&mut buffer).await {
                to_loop.send(LoopMessage::ClientList(buffer[..length].to_vec()));
            }
        });
        Ok(ResetHandle { commands, inbox: inbox.clone() })
    }

    pub(super) fn apply_duties(&self, config: &Config, duties: &AddressDuties) {
        let is_witness = config.resources.is_witness(&config.cluster.local);
        let configured = config.resources.resources().filter(|_| !is_witness).filter_map(|(_, resource)| {
            let (ip, role) = *duties.addresses.get(&resource.id)?;
            let local_name = |name: &String| config.addressing.interface_names.local_name(name).to_owned();
            let interface = resource.address()?.interface.as_ref().map(local_name);
            let address = ResetAddress { id: resource.id.clone(), interface, role };
            (!config.addressing.without_reset.contains(&resource.id)).then_some((ip, address))
        });

        let pause = (PAUSE_PER_PATH * config.cluster.heartbeat_paths.len() as u32).max(MIN_PAUSE);
        self.send(ResetCommand::SetAddresses(configured.collect(), duties.live_peers.clone(), pause));
    }

    pub(super) fn repeat_acks(&self, ip: IpAddr) {
        self.send(ResetCommand::Repeat(ip));
    }

    fn send(&self, command: ResetCommand) {
        // The thread ends only with the daemon.
        let _ = self.commands.send(command);
        self.inbox.deliver(&[]);
    }
}

/// Waits for a datagram until `due`, and returns its length. A timeout of the socket would end only at a later tick of the
/// kernel, which more than doubles a pause of 5 ms.
fn receive_until(socket: &UnixDatagram, buffer: &mut [u8], due: Option<Instant>) -> nix::Result<usize> {
    let timeout = due.map(|at| at.saturating_duration_since(Instant::now()).into());
    ppoll(&mut [PollFd::new(socket.as_fd(), PollFlags::POLLIN)], timeout, None)?;
    recv(socket.as_raw_fd(), buffer, MsgFlags::MSG_DONTWAIT)
}

fn run_thread(socket: &UnixDatagram, commands: &mpsc::Receiver<ResetCommand>, to_loop: &LoopSender) {
    let (mut outgoing, mut incoming) = (ConnectionPublisher::new(Instant::now()), ClientResetter::default());
    let (mut addresses, mut pause) = (AddressMap::new(), MIN_PAUSE);
    let mut buffer = vec![0; hearth_wire::MAX_PAYLOAD];
    loop {
        let due = outgoing.next_deadline().into_iter().chain(incoming.next_deadline()).min();
        let length = receive_until(socket, &mut buffer, due).unwrap_or(0);

        let now = Instant::now();
        for command in commands.try_iter() {
            match command {
                ResetCommand::SetAddresses(next, peers, next_pause) => {
                    (addresses, pause) = (next, next_pause);
                    outgoing.set_addresses(&addresses, now);
                    outgoing.set_peers(peers);
                    incoming.set_addresses(&addresses, now);
                }
                ResetCommand::Repeat(ip) => incoming.repeat_acks(ip, now),
            }
        }

        if let Some(entries) = datagram::decode_entries(&buffer[..length]) {
            incoming.receive_entries(&entries, &addresses, now);
        }
        incoming.send_acks(&addresses, now);
        incoming.count_responses(&addresses, to_loop, now);

        if let Some(bytes) = outgoing.next_datagram(&addresses, pause) {
            // If this datagram is lost, the next refresh repeats its contents.
            let _ = socket.send(&bytes);
        }
    }
}
