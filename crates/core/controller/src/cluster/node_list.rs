//! Compares the node list in the local ha.cf with the agreed list (R-JOIN-4, R-LEDGER-4).
//!
//! Each daemon switches to a new list on its own, at startup or on a reload. The cluster state follows once the files
//! of all nodes agree.

use crate::Severity;
use crate::cluster::Cluster;
use crate::cluster::quorum::ClusterMode;
use crate::effects::Effects;
use hearth_cib::{ClusterState, Entry, MAX_VOTERS, MemberState};
use hearth_config::Config;
use hearth_ledger::{EpochRelation, Note};
use hearth_membership::{Liveness, MembershipParams, PeerView};
use hearth_types::{EpochName, Incarnation, NodeName, ResourceId, Timestamp};
use hearth_wire::Heartbeat;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The most unlisted nodes that are remembered at once. Anyone who has the key could invent any number of names.
const MAX_UNLISTED_NODES: usize = 8;

/// The nodes that send heartbeats but are missing from the local ha.cf, and the peers whose ha.cf lacks this node. Both
/// cause only messages to the operator, because the packets may be replays.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct UnlistedPeers {
    unlisted_nodes: BTreeMap<NodeName, Timestamp>,
    not_listed_by: BTreeMap<NodeName, Timestamp>,
    /// The time at which this incarnation last switched to another node list, or zero if it never has.
    pub changed_at: Timestamp,
}

impl UnlistedPeers {
    /// Returns the nodes that are missing from the local ha.cf and have sent a heartbeat within `deadtime`, or `None`
    /// if there are none.
    pub(crate) fn unlisted_nodes(&self, now: Timestamp, deadtime: Duration) -> Option<Vec<NodeName>> {
        let seen: Vec<NodeName> = recently_seen(&self.unlisted_nodes, now, deadtime).cloned().collect();
        (!seen.is_empty()).then_some(seen)
    }

    /// Returns true if no mismatch between node lists was seen within `deadtime`.
    pub(crate) fn is_idle(&self, now: Timestamp, deadtime: Duration) -> bool {
        [&self.unlisted_nodes, &self.not_listed_by]
            .iter()
            .all(|seen| recently_seen(seen, now, deadtime).next().is_none())
    }
}

fn recently_seen(
    seen: &BTreeMap<NodeName, Timestamp>,
    now: Timestamp,
    deadtime: Duration,
) -> impl Iterator<Item = &NodeName> {
    seen.iter().filter(move |(_, at)| now.since(**at) < deadtime).map(|(name, _)| name)
}

/// Returns the parameters for the membership state machine.
pub(crate) fn member_params(config: &Config, incarnation: Incarnation) -> MembershipParams {
    let settings = &config.cluster;
    MembershipParams {
        local: settings.local.clone(),
        incarnation,
        peers: settings.nodes.iter().filter(|name| **name != settings.local).cloned().collect(),
        keepalive: settings.timing.keepalive,
        deadtime: settings.timing.deadtime,
        warntime: settings.timing.warntime,
        initdead: settings.timing.initdead,
    }
}

/// Returns the nodes that create the first epoch, which are the first ones in the node list. The others join later.
pub(crate) fn founding_nodes(config: &Config) -> Vec<NodeName> {
    config.cluster.nodes.iter().take(MAX_VOTERS).cloned().collect()
}

impl Cluster {
    /// Returns the entry that configures the resources in this node's files on the agreed nodes. The local node list is
    /// not used, because the other nodes may not know a node that only this ha.cf lists.
    pub(crate) fn configuration_with_agreed_nodes(&self) -> Entry {
        let agreed = self.cluster_state().map(|state| &state.node_order).filter(|order| !order.is_empty());
        self.configuration_entry(agreed.unwrap_or(&self.config.cluster.nodes).clone())
    }

    /// Returns the entry that configures the resources and the node list in this node's files. Use it only if the files
    /// of all nodes agree, or if no list has been agreed yet.
    pub(crate) fn configuration_with_local_nodes(&self) -> Entry {
        self.configuration_entry(self.config.cluster.nodes.clone())
    }

    /// Returns the resources and their graph as one entry, so that no node acts on the new resources with the old
    /// graph.
    fn configuration_entry(&self, nodes: Vec<NodeName>) -> Entry {
        let resources = self.resources_entry(nodes);
        match self.graph_entry().filter(|_| !self.has_no_epoch()) {
            Some(graph) => Entry::Batch(vec![resources, graph]),
            None => resources,
        }
    }

    /// Returns the entry that configures the resources of this node's files on these nodes.
    fn resources_entry(&self, nodes: Vec<NodeName>) -> Entry {
        let mut model = self.config.resources.clone();
        if let Some(state) = self.cluster_state() {
            state.model.keep_agent_classes(&mut model, |id| self.connectivity.scripts.missing_scripts().contains(id));
        }
        Entry::Configure { model, digest: self.digest.1, nodes }
    }

    /// Returns the voters in the peer's newest heartbeat that ha.cf does not name here.
    pub(crate) fn unlisted_voters(&self, peer: &NodeName) -> Vec<&str> {
        let heartbeat = self.members.peer(peer).and_then(|peer| peer.last_heartbeat.as_ref());
        let voters = heartbeat.into_iter().flat_map(|heartbeat| &heartbeat.voters);
        voters.filter(|name| !self.config.cluster.nodes.contains(name)).map(NodeName::as_str).collect()
    }

    /// Records durably that the peer of a pair uses a different ha.cf. The evidence is a heartbeat from the peer, or
    /// from an unlisted node that is in contact with the peer. The fact must be durable because this node may restart
    /// before it has to decide whether to continue alone.
    pub(crate) fn note_config_mismatch(&mut self, heartbeat: &Heartbeat) {
        if !self.has_no_epoch() || heartbeat.from == self.local {
            return;
        }
        if self.has_same_settings(heartbeat) {
            if self.config.cluster.fencing.covers_only_peer {
                // The two digests may differ, but the nodes need a common one to found an epoch.
                self.replica.reconfigure(founding_nodes(&self.config), self.digest.0.min(heartbeat.config_digests.0));
            }
            return;
        }

        let ClusterMode::Pair(peer) = self.mode() else { return };
        let mut contacts = heartbeat.peers.iter().map(|report| &report.node).chain(&heartbeat.voters);
        if heartbeat.from == *peer || contacts.any(|name| name == peer) {
            self.replica.store_note(Note::MismatchedConfig(Some(self.digest.0)));
        }
    }

    /// Returns true if the peer was seen with a ha.cf that differs from the current local one (R-JOIN-2).
    pub(crate) fn peer_had_other_config(&self) -> bool {
        self.replica.mismatched_config() == Some(self.digest.0)
    }

    /// Returns true if every other node of the agreed list is alive, and knows no epoch other than this node's and its
    /// ancestors. A sole voter uses this to rule out that another node has continued without it.
    pub(crate) fn are_all_peers_reachable_and_behind(&self, state: &ClusterState) -> bool {
        let is_behind = |name: &NodeName| {
            let heartbeat =
                self.members.peer(name).filter(|peer| peer.is_alive()).and_then(|peer| peer.last_heartbeat.as_ref());
            heartbeat.is_some_and(|heartbeat| {
                let relation = self.replica.epoch_relation(heartbeat.epoch.as_ref(), &heartbeat.ancestors);
                matches!(relation, EpochRelation::Same | EpochRelation::Behind) && self.rolled_back_from(name).is_none()
            })
        };
        state.node_order.iter().filter(|node| **node != self.local).all(is_behind)
    }

    /// Returns the time since which this incarnation has neither received nor acknowledged heartbeats of `name`,
    /// because the local ha.cf does not list it. Returns `None` for a listed node.
    ///
    /// A voter that reported nothing about such a node could leave the others without a majority to declare it lost
    /// (R-LEASE-2).
    pub(crate) fn unlisted_since(&self, name: &NodeName) -> Option<Timestamp> {
        let is_listed = *name == self.local || self.config.cluster.nodes.contains(name);
        (!is_listed).then(|| self.unlisted.changed_at.max(self.members.started_at()))
    }

    /// Returns true if `name` is a member, is alive, and reports this node's epoch.
    pub(crate) fn is_live_member(&self, state: &ClusterState, name: &NodeName) -> bool {
        let peer = self.members.peer(name).filter(|peer| peer.is_alive() && !peer.is_duplicated());
        let heartbeat = peer.and_then(|peer| peer.last_heartbeat.as_ref());
        let is_same_epoch = heartbeat.is_some_and(|heartbeat| heartbeat.epoch.as_ref() == self.epoch());
        is_same_epoch && state.is_admitted(name)
    }

    /// Returns why `name` cannot be removed from the node list now, if there is a reason.
    ///
    /// This node would ignore the heartbeats of a removed node. That node's lease would then end while it is serving,
    /// or its resources would be started a second time.
    pub(crate) fn removal_refusal_reason(&self, state: &ClusterState, name: &NodeName) -> Option<String> {
        let liveness = self.members.peer(name).map(|peer| peer.liveness);
        if matches!(liveness, Some(Liveness::Alive | Liveness::OneWay)) {
            return Some(format!(
                "{name} is removed from ha.cf but is still running: first run `hearth stop` there, which moves its \
                 groups away"
            ));
        }

        let node = state.nodes.get(name)?;
        if node.member == MemberState::Admitted {
            return Some(format!(
                "{name} is removed from ha.cf but is still a member: first run `hearth stop` there; if it is dead, \
                 wait until it is declared lost"
            ));
        }
        if node.unclean.is_some() {
            return Some(format!(
                "{name} is removed from ha.cf but is unclean: start it, and run `hearth stop` there when it is clean"
            ));
        }

        let active = state.resources_active_on(name).filter(|id| state.awaits_stop(id, name));
        let active: Vec<&str> = active.map(ResourceId::as_str).collect();
        (!active.is_empty()).then(|| {
            format!(
                "{name} is removed from ha.cf, but {} may still be running there: start the node, run `hearth fence \
                 {name}`, or switch it off and run `hearth node confirm-off {name}`",
                active.join(", ")
            )
        })
    }

    fn unlisted_node_remedy(&self, name: &NodeName) -> String {
        format!("ha.cf on this node does not list it; stop hearthd there, or run `hearth node add {name}` here")
    }

    fn exclusion_remedy(&self, peer: &NodeName) -> String {
        let local = &self.local;
        format!(
            "ha.cf on {peer} does not list {local}, which was removed; stop hearthd here, or run `hearth node add \
             {local}` there"
        )
    }

    /// Returns an explanation with a remedy if a peer's ha.cf does not list this node. Intended for a node that is not
    /// a member.
    pub(crate) fn exclusion_reason(&self, now: Timestamp) -> Option<String> {
        let mut peers = recently_seen(&self.unlisted.not_listed_by, now, self.config.cluster.timing.deadtime);
        peers.find(|name| !self.members.is_alive(name)).map(|name| self.exclusion_remedy(name))
    }

    /// Returns the status notes about nodes that the local ha.cf does not list, and about peers that do not list this
    /// node.
    pub(crate) fn unlisted_notes(&self, now: Timestamp) -> Vec<String> {
        let deadtime = self.config.cluster.timing.deadtime;
        let strangers = recently_seen(&self.unlisted.unlisted_nodes, now, deadtime)
            .map(|name| format!("{name} sends heartbeats but is not a member: {}.", self.unlisted_node_remedy(name)));
        let excluded_by = recently_seen(&self.unlisted.not_listed_by, now, deadtime)
            .filter(|name| !self.members.is_alive(name))
            .map(|name| format!("{name} ignores this node: {}.", self.exclusion_remedy(name)));
        strangers.chain(excluded_by).collect()
    }

    /// Returns the nodes that only the local ha.cf lists, and the nodes that only the agreed list has. Returns `None`
    /// if both have the same nodes.
    fn node_list_difference<'a>(&'a self, state: Option<&'a ClusterState>) -> Option<(Vec<&'a str>, Vec<&'a str>)> {
        let agreed = &state.filter(|state| !state.node_order.is_empty())?.node_order;
        let local_list = &self.config.cluster.nodes;
        if agreed == local_list {
            return None;
        }

        let added: Vec<&str> = local_list.iter().filter(|name| !agreed.contains(name)).map(NodeName::as_str).collect();
        let removed: Vec<&str> =
            agreed.iter().filter(|name| !local_list.contains(name)).map(NodeName::as_str).collect();
        (!added.is_empty() || !removed.is_empty()).then_some((added, removed))
    }

    /// Returns true if the local ha.cf and `state` list different nodes. The DC passes the state that includes its
    /// proposals, because it would otherwise repeat a proposal until it is decided.
    pub(crate) fn has_different_node_list(&self, state: &ClusterState) -> bool {
        self.node_list_difference(Some(state)).is_some()
    }

    /// Describes the difference between the local and the agreed node list for the operator, with a remedy.
    pub(crate) fn node_list_note(&self) -> Option<String> {
        let (added, removed) = self.node_list_difference(self.cluster_state())?;
        if removed.is_empty() {
            let is_pair = self.agreed_pair_peer().is_some();
            let risk = if is_pair { " Until it joins, this node will not take over." } else { "" };
            return Some(format!(
                "{} is in ha.cf here, but not a member yet.{risk} Make ha.cf the same on every node, run `hearth reload` on \
                 each, and start hearthd on all of them. If the name is a mistake, remove it and run `hearth reload`.",
                added.join(", ")
            ));
        }
        Some(format!(
            "{0} is missing from ha.cf on this node, but is still a voting member, so a failover may fail without it. \
             Add it to ha.cf again, or remove it with `hearth node remove`.",
            removed.join(", ")
        ))
    }

    /// Switches to the resource digest that ignores where scripts are installed, if any node needs that digest.
    ///
    /// The ordinary digest includes the location of each script, which a node that lacks the script cannot know. As
    /// soon as one node lacks a script, all nodes must switch, or identical files would seem to differ (R-JOIN-4).
    pub(crate) fn harmonize_resource_digest(&mut self) {
        let portable_digest = self.connectivity.scripts.portable_digest;
        if self.digest.1 == portable_digest {
            return;
        }

        let is_used_by_state = self.cluster_state().is_some_and(|state| state.digest == portable_digest);
        let reports_portable_digest = |peer: &PeerView| {
            peer.last_heartbeat.as_ref().is_some_and(|heartbeat| heartbeat.config_digests.1 == portable_digest)
        };
        let is_used_by_peer = self.members.peers().any(|(_, peer)| reports_portable_digest(peer));

        if !self.connectivity.scripts.missing_scripts().is_empty() || is_used_by_state || is_used_by_peer {
            self.connectivity.scripts.uses_portable_digest = true;
            self.digest.1 = portable_digest;
        }
    }

    /// Tracks and reports a heartbeat from a node that the local ha.cf does not list, or whose ha.cf does not list this
    /// node. The unlisted node was either removed and restarted with its old files, or never added.
    pub(crate) fn track_unlisted_node(
        &mut self,
        fx: &mut Effects,
        now: Timestamp,
        heartbeat: &Heartbeat,
        is_listed: bool,
    ) {
        let (from, deadtime) = (&heartbeat.from, self.config.cluster.timing.deadtime);
        let was_seen =
            |seen: &BTreeMap<NodeName, Timestamp>| recently_seen(seen, now, deadtime).any(|name| name == from);
        if *from == self.local {
            return;
        }

        if !is_listed {
            let has_capacity = self.unlisted.unlisted_nodes.contains_key(from)
                || self.unlisted.unlisted_nodes.len() < MAX_UNLISTED_NODES;
            if !was_seen(&self.unlisted.unlisted_nodes) && has_capacity {
                let text = format!("{from} sends heartbeats but is not a member: {}.", self.unlisted_node_remedy(from));
                fx.events.record_cause(now, Severity::Warning, "node-not-listed", from, text);
                fx.heartbeat_now = true;
            }

            self.unlisted.unlisted_nodes.retain(|_, at| now.since(*at) < deadtime);
            if self.unlisted.unlisted_nodes.len() < MAX_UNLISTED_NODES
                || self.unlisted.unlisted_nodes.contains_key(from)
            {
                self.unlisted.unlisted_nodes.insert(from.clone(), now);
            }
            return;
        }

        if heartbeat.unlisted_nodes.as_ref().is_some_and(|strangers| strangers.contains(&self.local)) {
            if !was_seen(&self.unlisted.not_listed_by) {
                let text =
                    format!("This node is not a member of the cluster of {from}: {}.", self.exclusion_remedy(from));
                fx.events.record_cause(now, Severity::Error, "not-listed", self.local.clone(), text);
            }
            self.unlisted.not_listed_by.insert(from.clone(), now);
        }
    }

    /// Returns the shadow state for a node without an epoch: a cluster state with the resources in the local files and
    /// no assignments.
    pub(crate) fn empty_shadow_state(&self) -> Option<ClusterState> {
        let name = EpochName { number: 0, founder: self.local.clone(), nonce: 0 };
        let mut state = ClusterState::new(name, Vec::new());
        let index = state.applied.next();
        state.apply(index, &self.resources_entry(self.config.cluster.nodes.clone())).ok()?;
        Some(state)
    }
}
