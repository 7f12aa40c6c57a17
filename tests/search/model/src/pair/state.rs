//! The state of two nodes. Every counter is bounded, so there are finitely many states.

use super::third_machine::ProbeHistory;
use super::world::ResourceKind;

/// Whether a node and its daemon are running.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum RunState {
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
pub enum SavedState {
    #[default]
    Empty,
    /// An epoch of both nodes, and the node that the resource is assigned to.
    Paired(Option<usize>),
    /// An epoch of this node alone.
    Alone {
        /// True if a heartbeat of the peer has arrived since the epoch began.
        has_seen_peer: bool,
        /// True if the resource can no longer be active on the peer.
        is_peer_cleared: bool,
    },
}

/// The state of the network during one tick.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Network {
    Up,
    Split,
    /// The heartbeats are lost, but echo requests and their replies pass.
    Filtered,
    /// Only this node receives heartbeats.
    OneWay(usize),
    NoCarrier(usize),
    /// The node's switch port has a link, but forwards nothing.
    SilentPort(usize),
    /// A port that was silent for at least a lease, or since a boot, forwards again,
    /// and the third machine's reply arrives before any heartbeat.
    PortOpening,
    /// The heartbeats arrive, but this node receives no reply from the third machine.
    LostProbe(usize),
    /// The direct cable that carries the heartbeats has no carrier at either end. The service network works.
    DarkCable,
}

/// The in-memory state of a daemon, which is lost when the daemon exits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct DaemonMemory {
    /// True if the peer or a permit has confirmed that the saved cluster state is current.
    pub is_confirmed: bool,
    /// True if the daemon was unable to receive for a while (it was frozen or had no carrier). The flag is cleared when
    /// a heartbeat of its epoch arrives, or after it has listened for deadtime.
    pub is_listening: bool,
    /// The ticks since the peer's last packet or probe reply, or since this node was last unable to receive. The count
    /// is capped at deadtime.
    pub peer_silence: u8,
    /// The ticks since the last contact in both directions, or since the daemon started. Whole cycles of fencing time
    /// slots are subtracted to keep the value bounded.
    pub since_contact: u8,
    /// The consecutive ticks for which the daemon has been frozen, at most a lease.
    pub frozen_for: u8,
    pub has_had_contact: bool,
    /// True if the daemon has no state, and has seen that its peer is in an epoch.
    pub has_seen_peer_epoch: bool,
    /// With `tiebreaker ping`, the remaining ticks for which the last reply from the peer's kernel counts.
    pub host_reply_ticks: u8,
    pub peer_has_released: bool,
    pub peer_is_fenced: bool,
    /// True if only the device `null` has confirmed that the peer is off.
    pub is_fence_simulated: bool,
    /// True if the fence device has reported the peer as off since the peer's last packet.
    pub peer_is_reported_off: bool,
    /// True if the peer's host has answered a probe shortly before the first turn, which lets this node borrow that turn.
    pub has_probe_reply: bool,
    /// True if a probe of the peer has arrived since the last contact.
    pub was_probed: bool,
    /// True if the peer's last heartbeat reported a fence command in flight.
    pub is_fence_target: bool,
    /// True if the daemon's last fence command has failed.
    pub is_retrying: bool,
    /// The ticks for which the tiebreaker has favoured this node.
    pub tiebreaker_won_for: Option<u8>,
    /// True if the daemon found the resource running when it started, and the peer has not confirmed its state since.
    pub has_inherited_resource: bool,
    /// True if the daemon has received nothing for the first minute after its start, or has found another group running.
    pub has_waited_for_network: bool,
    /// True if an operator has confirmed that the peer is off while this node reached no machine.
    pub is_isolation_overruled: bool,
    /// True while the node has booted and may not start data, because it could have missed a running peer.
    pub blocks_data: bool,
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
    /// True if the command was sent outside a time slot, because the device had reported the peer as off.
    pub follows_off_report: bool,
    /// True if the sender has lost power since it sent the command.
    pub has_lost_sender: bool,
    /// True if the daemon that sent the command has exited, so that no heartbeat reports the command.
    pub is_forgotten: bool,
}

/// The state of one node of the pair.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Node {
    pub power: RunState,
    pub saved: SavedState,
    pub daemon: DaemonMemory,
    /// True if the resource was started on this node and has not been stopped.
    pub is_resource_running: bool,
    /// Ticks until the kernel closes the address gate.
    pub lease: u8,
    /// Ticks since the watchdog was petted.
    pub ticks_since_pet: u8,
    /// True if the node may fence its peer. The node loses this permission when it reboots (R-PAIR-3).
    pub may_fence: bool,
    pub fence_command: Option<FenceCommand>,
    pub probes: ProbeHistory,
    /// True if the third machine has answered this node since its boot, and was up when the node's port last worked.
    /// Only the checker reads this field.
    pub knew_third_machine: bool,
}

/// The state of both nodes and of the shared disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PairState {
    pub nodes: [Node; 2],
    /// The holder of the disk lock.
    pub lock_holder: Option<usize>,
    /// The node that has been cut off from the third machine since the last contact. It is recorded only in searches
    /// that exclude splits.
    pub cut_off_node: Option<usize>,
    /// The network of the last tick, if a later step or the property depends on it.
    pub last_network: Network,
    pub is_third_machine_down: bool,
}

impl Node {
    /// Returns true if the resource is in use on this node.
    pub fn serves(&self, resource: ResourceKind) -> bool {
        let outlasts_lease = match resource {
            ResourceKind::Address => false,
            ResourceKind::Service => self.power != RunState::Running,
            ResourceKind::FileSystem | ResourceKind::Data => true,
        };
        self.is_resource_running && self.power != RunState::GuestPaused && (outlasts_lease || self.lease > 0)
    }

    pub fn is_alone(&self) -> bool {
        matches!(self.saved, SavedState::Alone { .. })
    }

    pub fn kill_daemon(&mut self) {
        let has_had_contact = self.daemon.has_had_contact;
        (self.power, self.daemon) = (RunState::NoDaemon, DaemonMemory::default());
        if let Some(command) = &mut self.fence_command {
            command.is_outdated = true;
            command.is_forgotten |= has_had_contact;
        }
    }

    pub fn switch_off(&mut self) {
        self.kill_daemon();
        let fence_command = self.fence_command.map(|command| FenceCommand { has_lost_sender: true, ..command });
        *self = Node { saved: self.saved, fence_command, ..Node::default() };
    }
}

impl PairState {
    /// Returns true if two fence commands are under way. The command of a node that was reported as off does not count, because
    /// that node has not survived anyway.
    pub fn has_fence_race(&self) -> bool {
        let [Some(first), Some(second)] = self.nodes.map(|node| node.fence_command) else { return false };
        !(first.follows_off_report && second.has_lost_sender || second.follows_off_report && first.has_lost_sender)
    }

    /// Returns two new nodes that are off.
    pub fn both_off() -> PairState {
        PairState {
            nodes: [Node::default(); 2],
            lock_holder: None,
            cut_off_node: None,
            last_network: Network::Up,
            is_third_machine_down: false,
        }
    }

    /// Returns true if the peer's heartbeats reach `node`.
    pub fn receives_heartbeats(&self, network: Network, node: usize) -> bool {
        let is_open = matches!(network, Network::Up | Network::LostProbe(_)) || network == Network::OneWay(node);
        is_open && self.nodes[1 - node].power == RunState::Running
    }

    /// Returns true if the third machine is up, and the port of `node` forwards packets.
    pub fn reaches_third_machine(&self, network: Network, node: usize) -> bool {
        !self.is_third_machine_down && ![Network::NoCarrier(node), Network::SilentPort(node)].contains(&network)
    }

    /// Returns true if each daemon receives the other's heartbeats.
    pub fn is_connected(&self, network: Network) -> bool {
        self.receives_heartbeats(network, 0) && self.receives_heartbeats(network, 1)
    }

    /// Returns true if both nodes have saved the same cluster state, and both are voters in it.
    pub fn is_paired(&self) -> bool {
        matches!(self.nodes[0].saved, SavedState::Paired(_)) && self.nodes[0].saved == self.nodes[1].saved
    }
}
