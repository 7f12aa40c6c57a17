//! Queries that combine the views of several voters: which nodes are alive, whether there is a quorum, and which node
//! is the DC when it cannot be reached directly (R-LEASE-2, R-LEDGER-2).

use crate::cluster::Cluster;
use hearth_cib::{ClusterState, NodeState, Voter};
use hearth_types::{Index, MembershipGeneration, NodeName};
use hearth_wire::Heartbeat;

/// The rule by which a node may continue when its peers fall silent, according to the local ha.cf.
///
/// ha.cf and the cluster state can disagree while the node list is changing. [`Cluster::has_majority_leases`] gives the
/// rule of the current epoch, and [`Cluster::agreed_pair_peer`] gives the peer according to the cluster state.
pub(crate) enum ClusterMode<'a> {
    /// ha.cf lists no other node.
    Single,
    /// A pair with this peer. A node needs a permit to continue alone.
    Pair(&'a NodeName),
    /// Three or more nodes, which need a majority of the voters.
    Majority,
}

impl Cluster {
    /// Returns the mode that follows from the node list in ha.cf.
    pub(crate) fn mode(&self) -> ClusterMode<'_> {
        let nodes = &self.config.cluster.nodes;
        match nodes.iter().find(|name| **name != self.local) {
            _ if nodes.len() > 2 => ClusterMode::Majority,
            Some(peer) => ClusterMode::Pair(peer),
            None => ClusterMode::Single,
        }
    }

    /// Returns true if ha.cf lists three or more nodes.
    pub(crate) fn is_majority_mode(&self) -> bool {
        matches!(self.mode(), ClusterMode::Majority)
    }

    /// Returns true if ha.cf lists three or more nodes, and so does the agreed list if there is one.
    pub(crate) fn has_three_or_more_nodes(&self) -> bool {
        self.is_majority_mode() && self.cluster_state().is_none_or(|state| !matches!(state.node_order.len(), 1 | 2))
    }

    /// Returns true if this node may continue without a majority by itself (`quorum no`).
    pub(crate) fn allows_minority(&self) -> bool {
        hearth_forecast::takeover_policy(&self.config.cluster, self.cluster_state()).allows_minority
    }

    /// Returns true if this node, or a voter that is alive, has revoked that generation of `node` (R-LEASE-3).
    pub(crate) fn is_revoked_by_any_voter(&self, node: &NodeName, generation: MembershipGeneration) -> bool {
        self.replica.is_revoked(node, generation)
            || self.count_voters(false, |heartbeat| {
                let mut revoked = heartbeat.quorum_report.iter().flat_map(|statement| &statement.revoked);
                revoked.any(|revocation| revocation.node == *node && revocation.generation >= generation)
            }) > 0
    }

    /// Returns the other nodes that are not alive.
    pub(crate) fn absent_nodes(&self) -> Vec<NodeName> {
        self.other_nodes().filter(|name| !self.members.is_alive(name)).cloned().collect()
    }

    /// Returns the peer if ha.cf lists exactly two nodes.
    pub(crate) fn pair_peer(&self) -> Option<NodeName> {
        match self.mode() {
            ClusterMode::Pair(peer) => Some(peer.clone()),
            ClusterMode::Single | ClusterMode::Majority => None,
        }
    }

    /// Returns true if the current epoch has three or more voters, regardless of ha.cf. In such an epoch, only a
    /// majority can declare a node lost.
    pub(crate) fn has_majority_leases(&self) -> bool {
        self.cluster_state().is_some_and(ClusterState::has_leases)
    }

    /// Returns the peer if the agreed list has exactly two nodes. The local ha.cf may already list more.
    pub(crate) fn agreed_pair_peer(&self) -> Option<NodeName> {
        let agreed = self.cluster_state().map(|state| &state.node_order).filter(|agreed| agreed.len() == 2)?;
        agreed.iter().find(|name| **name != self.local).cloned()
    }

    /// Returns the peer if either ha.cf or the agreed list describes a pair.
    pub(crate) fn any_pair_peer(&self) -> Option<NodeName> {
        self.pair_peer().or_else(|| self.agreed_pair_peer())
    }

    /// Returns the newest heartbeat of another voter, if that voter has two-way contact with this node, is in the same
    /// epoch, and has the identity under which it votes.
    pub(crate) fn voter_heartbeat(&self, voter: &Voter) -> Option<&Heartbeat> {
        self.voter_heartbeat_matching(voter, |_| true)
    }

    /// Like [`Cluster::voter_heartbeat`], but also requires `predicate` to hold. The predicate is tested first, because
    /// it is cheaper and usually false.
    fn voter_heartbeat_matching(&self, voter: &Voter, predicate: impl Fn(&Heartbeat) -> bool) -> Option<&Heartbeat> {
        let peer = self.members.peer(&voter.name)?;
        let heartbeat = peer.last_heartbeat.as_deref().filter(|heartbeat| predicate(heartbeat))?;
        let is_same_voter = heartbeat.identity == voter.identity && heartbeat.epoch.as_ref() == self.epoch();
        let counts =
            is_same_voter && peer.is_alive() && !peer.is_duplicated() && self.rolled_back_counter(heartbeat).is_none();
        counts.then_some(heartbeat)
    }

    /// Counts the voters that agree on something: this node if `local_agrees`, and each other voter whose newest
    /// heartbeat satisfies `predicate`.
    pub(crate) fn count_voters(&self, local_agrees: bool, predicate: impl Fn(&Heartbeat) -> bool) -> usize {
        let Some(state) = self.cluster_state() else { return 0 };
        let agrees = |voter: &&Voter| match voter.name == self.local {
            true => local_agrees && self.replica.is_voter(),
            false => self.voter_heartbeat_matching(voter, &predicate).is_some(),
        };
        state.voters.iter().filter(agrees).count()
    }

    pub(crate) fn is_majority(&self, count: usize) -> bool {
        self.cluster_state().is_some_and(|state| count >= state.majority_size())
    }

    /// Returns true if the live node of this name is no longer the member in the cluster state. That is the case if it
    /// has no epoch, and either has a different identity or does not support the protocol version in use (R-WIRE-6).
    pub(crate) fn has_lost_identity(&self, node: &NodeName) -> bool {
        let heartbeat =
            self.members.peer(node).filter(|peer| peer.is_alive()).and_then(|peer| peer.last_heartbeat.as_ref());
        let recorded = || self.cluster_state()?.nodes.get(node)?.identity;
        heartbeat.is_some_and(|heartbeat| {
            heartbeat.epoch.is_none()
                && recorded().is_some_and(|identity| identity != heartbeat.identity || self.is_incompatible(node))
        })
    }

    /// Returns 1 if this node is a voter and `agrees`, and 0 otherwise.
    pub(crate) fn count_local_vote(&self, agrees: bool) -> usize {
        usize::from(agrees && self.replica.is_voter())
    }

    /// Returns true if a majority of the voters consider `node` alive. A voter counts towards its own majority while
    /// any other voter considers it alive.
    pub(crate) fn is_alive_for_majority(&self, node: &NodeName) -> bool {
        let is_alive_locally = *node == self.local || (self.members.is_alive(node) && !self.has_lost_identity(node));
        let supporters =
            self.count_voters(is_alive_locally, |heartbeat| heartbeat.from != *node && heartbeat.reports_alive(node));
        let is_voter = self.cluster_state().is_some_and(|state| state.voters.iter().any(|voter| voter.name == *node));
        let self_vote = usize::from(supporters > 0 && is_voter && *node != self.local);
        self.is_majority(supporters + self_vote)
    }

    /// Returns true if there is a DC, and a majority of the voters are in contact in this epoch. In a pair, it is
    /// enough that the peer is alive, whichever epoch it reports.
    pub(crate) fn has_quorum(&self) -> bool {
        let is_peer_alive = match self.mode() {
            ClusterMode::Majority => {
                return self.known_dc().is_some() && self.is_majority(self.count_voters(true, |_| true));
            }
            ClusterMode::Pair(peer) => self.members.is_alive(peer),
            ClusterMode::Single => false,
        };
        // The log of the last remaining voter still names a leader, which is the lost node or the voter itself.
        self.replica.dc().is_some() && (self.is_sole_voter() || is_peer_alive)
    }

    /// Returns the DC according to the local log, or else according to the heartbeats of other voters.
    pub(crate) fn known_dc(&self) -> Option<NodeName> {
        let from_log = self.replica.dc().filter(|dc| *dc == self.local || self.members.is_alive(dc));
        from_log
            .or_else(|| {
                let voters = self.cluster_state().filter(|_| self.is_majority_mode())?.voters.iter();
                voters.filter_map(|voter| self.voter_heartbeat(voter)?.dc.clone()).find(|dc| *dc != self.local)
            })
            .or_else(|| self.replica.dc().filter(|_| !self.is_majority_mode()))
    }

    /// Returns true if this voter learns decided entries from other voters, and accepts their DC because a majority
    /// considers it alive. Without this rule, two voters that cannot reach each other would depose each other for ever.
    pub(crate) fn follows_indirect_dc(&self) -> bool {
        self.replica.is_state_ahead_of_log() && self.known_dc().is_some_and(|dc| self.is_alive_for_majority(&dc))
    }

    /// Returns true if the leader in the local log is alive and still claims to be the DC. It may have been deposed by
    /// a node that this one cannot reach. Returns false if this node is the leader itself, in which case no other node
    /// knows more.
    pub(crate) fn has_contact_with_leader(&self) -> bool {
        let Some(leader) = self.replica.leader() else { return false };
        let heartbeat =
            self.members.peer(&leader).filter(|peer| peer.is_alive()).and_then(|peer| peer.last_heartbeat.as_ref());
        heartbeat.is_some_and(|heartbeat| heartbeat.dc.as_ref() == Some(&leader))
    }

    /// Records the log index since which each node has had its current membership generation. The index is zero for a
    /// node that is seen for the first time.
    pub(crate) fn update_generations(&mut self) {
        let Some(state) = self.replica.cluster_state() else { return };
        let previous = std::mem::take(&mut self.generations);
        let with_index = |(name, node): (&NodeName, &NodeState)| {
            let since = match previous.get(name) {
                Some((generation, since)) if *generation == node.generation => *since,
                Some(_) => state.applied,
                None => Index(0),
            };
            (name.clone(), (node.generation, since))
        };
        self.generations = state.nodes.iter().map(with_index).collect();
    }

    /// Returns true if `name` is alive for this node or for a majority of the voters. The DC itself may have no contact
    /// with such a node.
    pub(crate) fn is_reachable(&self, name: &NodeName) -> bool {
        self.members.is_alive(name) || (self.is_majority_mode() && self.is_alive_for_majority(name))
    }

    /// Returns all other nodes, including those that are in the agreed list but not in the local ha.cf. Other nodes may
    /// be in contact with those.
    pub(crate) fn other_nodes(&self) -> impl Iterator<Item = &NodeName> {
        let listed = &self.config.cluster.nodes;
        let state = self.cluster_state().filter(|state| state.node_order != *listed);
        let unlisted = state.into_iter().flat_map(|state| &state.node_order);
        let unlisted = unlisted.filter(|name| !listed.contains(name) && **name != self.local);
        self.members.peers().map(|(name, _)| name).chain(unlisted)
    }

    /// Returns the name of the peer, or `the other nodes`, for use in a sentence.
    pub(crate) fn describe_peers(&self) -> String {
        self.any_pair_peer().map_or_else(|| "the other nodes".to_owned(), |other| other.to_string())
    }

    pub(crate) fn describe_missing_peers(&self) -> String {
        let other_nodes = self.config.cluster.nodes.iter().filter(|name| **name != self.local);
        let silent: Vec<&str> = other_nodes.filter(|name| !self.members.is_alive(name)).map(NodeName::as_str).collect();
        let remedy = match silent[..] {
            [] => return "the nodes are joining".to_owned(),
            _ if !self.has_three_or_more_nodes() => String::new(),
            [node] => {
                format!(". If {node} is off and will stay off, run `hearth node confirm-off {node}` on this node")
            }
            _ => ". If they are off and will stay off, run `hearth node confirm-off NODE` on this node for each"
                .to_owned(),
        };
        format!("no heartbeat from {}; start hearthd there, or check the heartbeat links{remedy}", silent.join(", "))
    }
}
