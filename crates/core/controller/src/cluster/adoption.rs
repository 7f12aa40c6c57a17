//! Tracks which nodes are adopting resources that they found running at startup. Also determines the steps that the DC
//! must take before such a node owns those groups (R-TAKE-14).

use crate::cluster::Cluster;
use crate::effects::Effects;
use crate::effects::event::Severity;
use hearth_cib::{ClusterState, PlacementKind, ResourceState};
use hearth_model::graph::Vertex;
use hearth_types::{GroupId, GroupSpec, Incarnation, NodeName, ResourceSpec, Timestamp};
use hearth_wire::Heartbeat;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The progress of this node's adoption.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum AdoptionPhase {
    /// The node has never had a lease, so no other node relies on it to stop any resource.
    Joining,
    /// The node has a lease and is waiting for its assignments.
    Deciding,
    /// The adoption has ended, and resources are managed normally.
    Ended,
}

/// The adoptions of this node and its peers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Adoptions {
    /// `None` if this daemon has never been adopting.
    pub local: Option<AdoptionPhase>,
    /// The adopting peers, each with the incarnation that reported it.
    peers: BTreeMap<NodeName, Incarnation>,
    /// The time since which the peers have listed this node as a voter of an epoch that this node has not stored.
    named_voter_since: Option<Timestamp>,
    /// True once the peers' heartbeats have shown that this node was a member before.
    pub is_former_member: bool,
}

impl Adoptions {
    /// Returns true while this node is adopting. It leaves the resources that it found running untouched during that
    /// time.
    pub(crate) fn is_in_progress(&self) -> bool {
        matches!(self.local, Some(AdoptionPhase::Joining | AdoptionPhase::Deciding))
    }

    /// Returns true while this node is adopting and has never had a lease.
    pub(crate) fn is_joining(&self) -> bool {
        self.local == Some(AdoptionPhase::Joining)
    }
}

/// The next step towards adopting a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AdoptionStep {
    /// Unassign the group from a node that has not started it, typically because the address was in use.
    Unassign,
    /// Wait until the other node has confirmed that the group is not running there.
    Wait,
    Assign,
}

/// Returns true if a node has reported that a resource is running.
pub(crate) fn is_found_running(state: &ClusterState, member: &ResourceSpec, node: &NodeName) -> bool {
    state.active_flag(&member.id, node).is_some() && state.is_started(&member.id, node)
}

/// Returns true if `member` is a promoted role whose clone has at least as many roles as there are nodes that hold one.
fn has_role_for_each_primary(state: &ClusterState, member: &ResourceSpec) -> bool {
    let vertex = Vertex::from_spec(member);
    let roles = || state.model.instances(&vertex).map(|(group, _)| group);
    let active = roles().flat_map(|role| &role.resources).flat_map(|spec| state.active_nodes(&spec.id));
    let assigned = roles().filter_map(|role| Some(&state.assignments.get(&role.id)?.node));
    vertex.promoted && active.chain(assigned).collect::<BTreeSet<_>>().len() <= roles().count()
}

/// Returns true if a group is pinned to the node on which it was adopted.
pub(crate) fn is_pinned_by_adoption(state: &ClusterState, group: &GroupId) -> bool {
    state.placements.get(group).is_some_and(|placement| placement.kind() == PlacementKind::Adoption)
}

impl Cluster {
    pub(crate) fn store_adoption_report(&mut self, node: &NodeName, is_adopting: bool) {
        match self.members.peer(node).and_then(|peer| peer.incarnation).filter(|_| is_adopting) {
            Some(incarnation) => self.adoptions.peers.insert(node.clone(), incarnation),
            None => self.adoptions.peers.remove(node),
        };
    }

    /// Returns the live nodes that are adopting, including this one.
    pub(crate) fn adopting_nodes(&self) -> impl Iterator<Item = &NodeName> {
        let is_current = |(name, incarnation): &(&NodeName, &Incarnation)| {
            self.members.peer(name).is_some_and(|peer| peer.is_alive() && peer.incarnation == Some(**incarnation))
        };
        let peers = self.adoptions.peers.iter().filter(is_current).map(|(name, _)| name);
        self.adoptions.is_in_progress().then_some(&self.local).into_iter().chain(peers)
    }

    /// Returns a node whose resource probes the adoption is waiting for: a node that is alive, or may still start
    /// within `initdead`. A cluster with assignments never waits, because that could delay a failover.
    pub(crate) fn node_blocking_adoption<'a>(&self, state: &'a ClusterState) -> Option<&'a NodeName> {
        let is_present =
            |name: &NodeName| self.members.is_alive(name) || self.last_wake_at() < self.members.lost_at(name);
        let is_live = |name: &NodeName| *name == self.local || (is_present(name) && !self.is_incompatible(name));
        let unprobed = state.nodes.iter().filter(|(_, node)| state.assignments.is_empty() && !node.has_probed);
        unprobed.map(|(name, _)| name).find(|name| is_live(name) && !self.leaving.contains(*name))
    }

    /// Returns true while an adopting peer is a member but has not reported which resources it found running.
    ///
    /// No resource may be started during that time, because the cluster state does not show the peer's resources yet.
    pub(crate) fn awaits_adopting_peer(&self) -> bool {
        let Some(state) = self.cluster_state() else { return false };
        let is_probing =
            |name: &NodeName| state.is_admitted(name) && state.nodes.get(name).is_some_and(|node| !node.has_probed);
        self.adopting_nodes().any(|name| *name != self.local && is_probing(name))
    }

    /// Returns true if neither maintenance nor `is-managed=false` applies to a group on a node.
    pub(crate) fn is_managed_on(&self, state: &ClusterState, group: &GroupSpec, node: &NodeName) -> bool {
        state.maintenance_of(&group.id).is_none()
            && group.resources.iter().all(|member| state.crm_manages(self.graph(), member, node))
    }

    /// Returns the next step towards adopting `group` on `node`. Returns `None` if the group is already adopted, was
    /// not found on `node`, or may also be running on a node that will not stop it. Unmanaged groups are adopted by the
    /// planner instead.
    pub(crate) fn adoption_step(
        &self,
        state: &ClusterState,
        group: &GroupSpec,
        node: &NodeName,
    ) -> Option<AdoptionStep> {
        let assigned = state.assignments.get(&group.id).map(|assignment| &assignment.node);
        let mut found = group.resources.iter().filter(|member| is_found_running(state, member, node)).peekable();
        let may_own = !state.model.is_witness(node) && self.is_managed_on(state, group, node);
        if assigned == Some(node) || found.peek().is_none() || !may_own {
            return None;
        }

        let mut step = AdoptionStep::Assign;
        for member in group.resources.iter().filter(|member| !member.exclusive_objects.is_empty()) {
            for other in state.active_nodes(&member.id).filter(|other| *other != node) {
                let will_stop = match state.states.get(&(member.id.clone(), other.clone())) {
                    None | Some(ResourceState::Stopped) => true,
                    // One of the two primaries will take another role.
                    Some(ResourceState::Started) if assigned.is_none() && has_role_for_each_primary(state, member) => {
                        self.adopting_nodes().any(|adopting| adopting == other)
                    }
                    Some(ResourceState::Started | ResourceState::Stale) => {
                        self.graph().is_empty()
                            && state.serving_node(group) == Some(node)
                            && self.is_managed_on(state, group, other)
                    }
                    Some(ResourceState::Failed | ResourceState::Blocked | ResourceState::Unknown) => false,
                };
                let is_reachable = *other == self.local || self.members.is_alive(other);
                let can_confirm =
                    is_reachable && state.check_node_assignable(other).is_ok() && !self.peer_cannot_write(other);
                if !can_confirm || !will_stop {
                    return None;
                }
                step = AdoptionStep::Wait;
            }
        }

        match (assigned, step) {
            (Some(_), _) => found.any(|member| !member.exclusive_objects.is_empty()).then_some(AdoptionStep::Unassign),
            (None, AdoptionStep::Assign) => state.check_no_second_owner(group, node).is_ok().then_some(step),
            (None, _) => Some(step),
        }
    }

    /// Returns the notes that `hearth status` shows about an adoption in progress and about adopted groups.
    pub(crate) fn adoption_notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        if self.adoptions.is_in_progress() {
            let awaited = self.cluster_state().and_then(|state| self.node_blocking_adoption(state));
            let until =
                awaited.map_or("the cluster has assigned it".into(), |node| format!("{node} has probed its resources"));
            notes.push(format!("This node is adopting running resources: they are left untouched until {until}."));
        }

        let Some(state) = self.cluster_state() else { return notes };
        let pinned: Vec<&GroupId> =
            state.placements.keys().filter(|group| is_pinned_by_adoption(state, group)).collect();
        match pinned[..] {
            [] => {}
            [group] => {
                notes.push(format!("{group} was adopted, and stays where it was found until `hearth move --back`."))
            }
            _ => notes.push(format!(
                "{} groups were adopted, and stay where they were found until `hearth move --back`.",
                pinned.len()
            )),
        }
        notes
    }

    /// Begins to adopt if that was requested and the node has never been a member. `has_run` means that an earlier
    /// daemon of this boot has left resources running.
    pub(crate) fn begin_adoption(&mut self, fx: &mut Effects, now: Timestamp, is_requested: bool, has_run: bool) {
        let is_new = !has_run && self.cluster_state().is_none() && self.replica.abandoned_epochs().is_empty();
        if is_new && (is_requested || self.config.model.graph.is_in_maintenance()) {
            self.adoptions.local = Some(AdoptionPhase::Joining);
        } else if is_requested {
            self.report_ignored_adoption(fx, now);
        }
    }

    /// Checks the heartbeat of an epoch that this node is asking to join for signs that this node was a member before.
    ///
    /// A voter that has lost its state is admitted only once it runs no resources, so it must stop adopting. A founding
    /// node that has not received the new epoch yet is also listed as a voter, but only briefly. This node therefore
    /// counts as a former member only after `initdead`.
    pub(crate) fn detect_former_membership(&mut self, fx: &mut Effects, now: Timestamp, heartbeat: &Heartbeat) {
        if !(self.adoptions.is_joining() && self.is_majority_mode() && heartbeat.voters.contains(&self.local)) {
            return;
        }
        let since = *self.adoptions.named_voter_since.get_or_insert(now);
        if now.since(since) >= self.config.cluster.timing.initdead {
            self.report_ignored_adoption(fx, now);
            self.adoptions.is_former_member = true;
        }
    }

    fn report_ignored_adoption(&self, fx: &mut Effects, now: Timestamp) {
        let text = "--adopt has no effect, because this node has been a member of a cluster.".to_owned();
        fx.events.note(now, Severity::Info, "adopt-ignored", self.local.clone(), text);
    }

    /// Moves this node's adoption to its next phase.
    pub(crate) fn enter_adoption_phase(&mut self, phase: AdoptionPhase) {
        self.adoptions.local = Some(phase);
    }
}
