//! One state of the model: what each node knows, which messages are in flight, and how long the owner's gate stays
//! open.

use crate::cluster_state::{A, C, ClusterState, D, DecidedLog, Generation, LogEntry, NODES, Node, Voters};

/// The maximum number of Paxos rounds: the first leader, and two that each depose their predecessor.
pub const MAX_ROUNDS: usize = 3;

/// A duration in ticks of real time. Ages are capped at the length of a lease, beyond which nothing depends on them.
pub type Ticks = u8;

/// One leader's Paxos round. Rounds are numbered from 1, and 0 means none.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct PaxosRound {
    /// The log slot for which the leader proposes.
    pub slot: u8,
    /// The entry proposed for that slot. Any voter that has not promised a higher round may accept it, however late.
    pub proposed: Option<LogEntry>,
    /// True if the leader may still propose.
    pub may_propose: bool,
}

/// The state of one node: its part of the replicated log, and its acknowledgements of the owner.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct NodeState {
    /// The number of decided entries that the node has applied.
    pub applied_count: u8,
    /// The highest round that the node has promised.
    pub promised_round: u8,
    /// The round and the entry that the node has durably accepted for the next slot.
    pub accepted: Option<(u8, LogEntry)>,
    /// The highest generation of the owner that the node no longer acknowledges. This is stored on disk.
    pub revoked_generation: Generation,
    /// The ticks since the node last acknowledged the owner. For the owner, the ticks since it last counted its own
    /// vote.
    pub ack_age: Ticks,
    /// The longest lease that the node has granted to the owner, stored on disk. For the owner itself, this is the
    /// longest lease that it has used.
    pub longest_lease: Ticks,
    /// The longest granted lease that the node had reported to the leader when it last accepted an entry.
    pub reported_lease: Ticks,
}

/// A voter's acknowledgement of a heartbeat from the owner.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Ack {
    /// The ticks since the acknowledged heartbeat was sent.
    pub age: Ticks,
    /// The length of the lease that the voter grants.
    pub granted_lease: Ticks,
    /// The voters of the next epoch, if the voter has accepted a stop sign or is already in that epoch.
    pub next_voters: Option<Voters>,
}

/// A voter's report that it has revoked a generation of the owner. Any DC may have received it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Revocation {
    /// The highest generation that the voter no longer acknowledges.
    pub generation: Generation,
    /// The ticks since the voter's last acknowledgement, as it reported them. The age keeps growing after the report.
    pub age: Ticks,
    /// The longest lease that the voter has granted to the owner.
    pub longest_lease: Ticks,
}

/// One state of the whole cluster.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct ModelState {
    /// The entries that a majority has accepted, whether or not any node knows that.
    pub log: DecidedLog,
    /// The Paxos rounds that have begun.
    pub rounds: [Option<PaxosRound>; MAX_ROUNDS],
    /// The state of each node.
    pub node_states: [NodeState; 4],
    /// The latest acknowledgement that the owner has received from each voter.
    pub acks: [Option<Ack>; 4],
    /// The ticks for which the owner's address will still answer. The kernel counts them down, whatever happens to the
    /// daemon.
    pub gate_ticks: u8,
    /// The revocation that each voter has reported.
    pub revocations: [Option<Revocation>; 4],
    /// The ticks since the first node learned that the second epoch was decided.
    pub epoch_age: Option<Ticks>,
    /// The number of daemons that have been killed and restarted.
    pub crashes: u8,
    /// The length of a lease in the owner's current configuration.
    pub configured_lease: Ticks,
    /// The longest lease that every node learns of with the decided entries.
    pub known_longest_lease: Ticks,
}

impl ModelState {
    /// Returns the initial state: the owner is serving, both other voters have just acknowledged it, and there is a
    /// leader. All nodes are configured for a lease of `configured_lease` ticks, and ages are capped at `lease`.
    pub fn initial(lease: Ticks, configured_lease: Ticks) -> ModelState {
        let node_state = |node| NodeState {
            applied_count: 0,
            promised_round: 1,
            accepted: None,
            revoked_generation: 0,
            ack_age: if node == D { lease } else { 0 },
            longest_lease: configured_lease,
            reported_lease: configured_lease,
        };
        let initial_ack = |node: Node| {
            (node != A && node <= C).then_some(Ack { age: 0, granted_lease: configured_lease, next_voters: None })
        };
        let mut rounds = [None; MAX_ROUNDS];
        rounds[0] = Some(PaxosRound { may_propose: true, ..PaxosRound::default() });

        ModelState {
            log: DecidedLog::default(),
            rounds,
            node_states: NODES.map(node_state),
            acks: NODES.map(initial_ack),
            gate_ticks: configured_lease,
            revocations: [None; 4],
            epoch_age: None,
            crashes: 0,
            configured_lease,
            known_longest_lease: configured_lease,
        }
    }

    /// Returns the cluster state as `node` knows it.
    pub fn cluster_state(&self, node: Node) -> ClusterState {
        self.log.cluster_state(self.node_states[node].applied_count.into())
    }

    /// Returns the cluster state after all decided entries, whether or not any node knows them.
    pub fn decided_state(&self) -> ClusterState {
        self.log.cluster_state(self.log.len())
    }

    /// Returns true if `node` is a voter according to its own cluster state.
    pub fn is_voter(&self, node: Node) -> bool {
        self.cluster_state(node).voters.contains(node)
    }

    /// Returns the voters of the next epoch, if `node` has accepted a stop sign and does not know that it was decided.
    pub fn accepted_stop_sign(&self, node: Node) -> Option<Voters> {
        let node_state = &self.node_states[node];
        match node_state.accepted?.1 {
            LogEntry::Switch(voters) => Some(voters),
            _ => None,
        }
    }

    /// Returns true if the owner's address still answers although another node may start it.
    pub fn has_two_owners(&self) -> bool {
        self.gate_ticks > 0 && self.decided_state().is_resource_released
    }

    /// Advances real time by one tick.
    pub fn tick(&mut self, lease: Ticks) {
        let advance = |age: &mut Ticks| *age = (*age + 1).min(lease);
        self.gate_ticks = self.gate_ticks.saturating_sub(1);
        self.node_states.iter_mut().for_each(|node_state| advance(&mut node_state.ack_age));
        self.acks.iter_mut().flatten().for_each(|ack| advance(&mut ack.age));
        self.revocations.iter_mut().flatten().for_each(|revocation| advance(&mut revocation.age));
        self.epoch_age.iter_mut().for_each(advance);
    }
}
