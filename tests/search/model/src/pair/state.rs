//! The state of two nodes. Every counter is bounded, so there are finitely many states.

use super::world::Resource;

/// Whether a node and its daemon are running.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Power {
    #[default]
    Off,
    /// The node is on, and its daemon is not running.
    NoDaemon,
    Running,
    Frozen,
    GuestPaused,
}

/// The cluster state on a node's disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Saved {
    #[default]
    Empty,
    /// An epoch of both nodes, and the node that the resource is assigned to.
    Paired(Option<usize>),
    /// An epoch of this node alone.
    Alone {
        /// True if a heartbeat of the peer has arrived since the epoch began.
        has_heard_peer: bool,
        /// True if the resource can no longer be active on the peer.
        is_cleared: bool,
    },
}

/// The state of the network during one tick.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Network {
    Up,
    Split,
    /// Only this node receives heartbeats.
    OneWay(usize),
    NoCarrier(usize),
    DeadUplink(usize),
}

/// The memory of a daemon. It is lost when the daemon ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Daemon {
    /// The peer or a permit has confirmed the saved state.
    pub is_confirmed: bool,
    /// True if the daemon has had a gap, and has since neither received a heartbeat of its epoch nor listened for
    /// deadtime.
    pub is_listening: bool,
    /// Ticks since the peer's last packet or this node's last gap, at most deadtime.
    pub silence: u8,
    /// Ticks since the last contact in both directions, or since the start. Whole periods of the turns are subtracted.
    pub since_contact: u8,
    /// The consecutive ticks for which the daemon has been frozen, at most a lease.
    pub frozen_for: u8,
    pub has_had_contact: bool,
    /// True if the daemon has no state, and has seen that its peer is in an epoch.
    pub has_heard_epoch: bool,
    /// With `tiebreaker ping`, the remaining ticks for which the last reply from the peer's kernel counts.
    pub host_answer: u8,
    pub peer_has_released: bool,
    pub peer_is_fenced: bool,
    /// True if the daemon's last fence command has failed.
    pub is_retrying: bool,
    /// The ticks for which the tiebreaker has favoured this node.
    pub favoured_for: Option<u8>,
}

/// A command to switch the peer off. The device carries it out even if its sender is gone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct FenceCommand {
    /// The ticks since the command was sent.
    pub age: u8,
    /// True if the confirmation will not count, because the sender has since restarted or received a packet from the
    /// peer.
    pub is_outdated: bool,
    /// True if the nodes have been in contact since the command was sent.
    pub has_seen_contact: bool,
}

/// One node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Node {
    pub power: Power,
    pub saved: Saved,
    pub daemon: Daemon,
    /// The resource was started, and has not been stopped.
    pub runs: bool,
    /// Ticks until the kernel closes the address gate.
    pub lease: u8,
    /// Ticks since the watchdog was petted.
    pub unpetted: u8,
    /// The right to fence, which lasts for one boot (R-PAIR-3).
    pub may_fence: bool,
    pub command: Option<FenceCommand>,
}

/// Both nodes and the shared disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct State {
    pub nodes: [Node; 2],
    /// The holder of the disk lock.
    pub lock: Option<usize>,
    /// With `tiebreaker ping`, the node that has lost the ping nodes since the last contact.
    pub cut_off: Option<usize>,
}

impl Node {
    /// Returns true if the resource is in use on this node.
    pub fn serves(&self, resource: Resource) -> bool {
        self.runs && self.power != Power::GuestPaused && (resource == Resource::FileSystem || self.lease > 0)
    }

    pub fn is_alone(&self) -> bool {
        matches!(self.saved, Saved::Alone { .. })
    }

    pub fn end_daemon(&mut self) {
        (self.power, self.daemon) = (Power::NoDaemon, Daemon::default());
        self.command = self.command.map(|command| FenceCommand { is_outdated: true, ..command });
    }

    pub fn switch_off(&mut self) {
        self.end_daemon();
        *self = Node { saved: self.saved, command: self.command, ..Node::default() };
    }
}

impl State {
    /// Returns two new nodes that are off.
    pub fn both_off() -> State {
        State { nodes: [Node::default(); 2], lock: None, cut_off: None }
    }

    /// Returns true if the peer's heartbeats reach `node`.
    pub fn receives(&self, network: Network, node: usize) -> bool {
        let is_open = network == Network::Up || network == Network::OneWay(node);
        is_open && self.nodes[1 - node].power == Power::Running
    }

    /// Returns true if each daemon receives the other's heartbeats.
    pub fn is_connected(&self, network: Network) -> bool {
        self.receives(network, 0) && self.receives(network, 1)
    }

    /// Returns true if both nodes have the same state of an epoch of two.
    pub fn is_paired(&self) -> bool {
        matches!(self.nodes[0].saved, Saved::Paired(_)) && self.nodes[0].saved == self.nodes[1].saved
    }
}
