//! Which nodes are adopting, and what the DC must decide before a group that they found is theirs (R-TAKE-14).

use crate::cluster::Cluster;
use crate::effects::Effects;
use crate::effects::event::Severity;
use hearth_cib::{PlacementKind, Record, ResourceState};
use hearth_model::graph::{MAINTENANCE_ATTRIBUTE, Management};
use hearth_types::{GroupId, GroupSpec, Incarnation, NodeName, ResourceSpec, Timestamp};
use hearth_wire::Heartbeat;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The progress of this node's adoption.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Phase {
    /// The node has never had a lease, so no other node counts on it to stop anything.
    Joining,
    /// The node has a lease and is waiting for its assignments.
    Deciding,
    /// The ordinary rules apply.
    Ended,
}

/// The adoptions of this node and its peers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Adoptions {
    /// `None` if this daemon has never been adopting.
    pub local: Option<Phase>,
    /// The adopting peers, each with the incarnation that reported it.
    peers: BTreeMap<NodeName, Incarnation>,
    /// Since when peers have named this node as a voter of an epoch that it does not have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    named_voter_since: Option<Timestamp>,
    /// True once that has shown that this node has been a member before.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_former_member: bool,
}

impl Adoptions {
    pub(crate) fn is_empty(&self) -> bool {
        self.local.is_none() && self.peers.is_empty()
    }

    /// Returns true while this node leaves running what it found.
    pub(crate) fn is_under_way(&self) -> bool {
        matches!(self.local, Some(Phase::Joining | Phase::Deciding))
    }

    /// Returns true while this node does so without a lease.
    pub(crate) fn is_joining(&self) -> bool {
        self.local == Some(Phase::Joining)
    }
}

/// The next step towards adopting a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Take it from a node that has not started it, typically because the address was in use.
    Unassign,
    /// Wait until that node has confirmed that nothing is running there.
    Wait,
    Assign,
}

/// Returns true if a node has reported that a resource is running.
pub(crate) fn is_found(record: &Record, member: &ResourceSpec, node: &NodeName) -> bool {
    record.flag(&member.id, node).is_some() && record.is_started(&member.id, node)
}

/// Returns true if a group is pinned where it was adopted.
pub(crate) fn is_pinned(record: &Record, group: &GroupId) -> bool {
    record.placements.get(group).is_some_and(|placement| placement.kind() == PlacementKind::Adoption)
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
        self.adoptions.is_under_way().then_some(&self.local).into_iter().chain(peers)
    }

    /// Returns a node whose probes adoption is waiting for: one that is alive, or may still start within `initdead`. A cluster that
    /// runs something never waits, because that could delay a failover.
    pub(crate) fn adoption_waits_for<'a>(&self, record: &'a Record) -> Option<&'a NodeName> {
        let is_present =
            |name: &NodeName| self.members.is_alive(name) || self.last_wake_at() < self.members.lost_at(name);
        let is_live = |name: &NodeName| *name == self.local || (is_present(name) && !self.is_refused(name));
        let unprobed = record.nodes.iter().filter(|(_, node)| record.assignments.is_empty() && !node.probed);
        unprobed.map(|(name, _)| name).find(|name| is_live(name) && !self.leaving.contains(*name))
    }

    /// Returns true while an adopting peer is a member but has not reported what it found. Nothing may be started then: its
    /// admission has ended the network probes for addresses (R-TAKE-6), and the cluster state does not show its addresses yet.
    pub(crate) fn awaits_adopting_peer(&self) -> bool {
        let Some(record) = self.record() else { return false };
        let is_probing =
            |name: &NodeName| record.is_admitted(name) && record.nodes.get(name).is_some_and(|it| !it.probed);
        self.adopting_nodes().any(|name| *name != self.local && is_probing(name))
    }

    /// Returns true if neither maintenance nor `is-managed=false` applies to a group on a node.
    pub(crate) fn is_managed_on(&self, record: &Record, group: &GroupSpec, node: &NodeName) -> bool {
        let graph = self.graph();
        record.maintenance_of(&group.id).is_none()
            && !graph.is_node_in_maintenance(node, record.attribute(node, MAINTENANCE_ATTRIBUTE))
            && group.resources.iter().all(|member| graph.management(member) == Management::Managed)
    }

    /// Returns the next step, or `None` if the group is adopted, was not found on `node`, or may be running elsewhere too.
    /// The planner adopts the groups that are not managed.
    pub(crate) fn adoption_step(&self, record: &Record, group: &GroupSpec, node: &NodeName) -> Option<Step> {
        let assigned = record.assignments.get(&group.id).map(|assignment| &assignment.node);
        let mut found = group.resources.iter().filter(|member| is_found(record, member, node)).peekable();
        let may_own = !record.model.is_witness(node) && self.is_managed_on(record, group, node);
        if assigned == Some(node) || found.peek().is_none() || !may_own {
            return None;
        }
        let mut step = Step::Assign;
        for member in group.resources.iter().filter(|member| !member.owns.is_empty()) {
            for other in record.active_nodes(&member.id).filter(|other| *other != node) {
                let state = record.states.get(&(member.id.clone(), other.clone()));
                let is_heard = *other == self.local || self.members.is_alive(other);
                let can_confirm = is_heard && record.check_node(other).is_ok() && !self.says_it_cannot_write(other);
                if !can_confirm || state.is_some_and(|state| *state != ResourceState::Stopped) {
                    return None;
                }
                step = Step::Wait;
            }
        }
        match (assigned, step) {
            (Some(_), _) => found.any(|member| !member.owns.is_empty()).then_some(Step::Unassign),
            (None, Step::Assign) => record.check_exclusive(group, node).is_ok().then_some(step),
            (None, _) => Some(step),
        }
    }

    /// Returns the sentences for `hearth status`.
    pub(crate) fn adoption_notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        if self.adoptions.is_under_way() {
            let awaited = self.record().and_then(|record| self.adoption_waits_for(record));
            let until =
                awaited.map_or("the cluster has assigned it".into(), |node| format!("{node} has probed its resources"));
            notes.push(format!("This node is adopting running resources: they are left untouched until {until}."));
        }
        let Some(record) = self.record() else { return notes };
        let pinned: Vec<&GroupId> = record.placements.keys().filter(|group| is_pinned(record, group)).collect();
        match pinned[..] {
            [] => {}
            [one] => notes.push(format!("{one} was adopted, and stays where it was found until `hearth failback`.")),
            _ => notes.push(format!(
                "{} groups were adopted, and stay where they were found until `hearth failback`.",
                pinned.len()
            )),
        }
        notes
    }

    /// Begins to adopt if that was requested and the node has never been a member. `has_run`: an earlier daemon of this
    /// boot has left resources running.
    pub(crate) fn begin_adoption(&mut self, fx: &mut Effects, now: Timestamp, is_requested: bool, has_run: bool) {
        let is_new = !has_run && self.record().is_none() && self.ledger.given_up().is_empty();
        if is_new && (is_requested || self.config.model.graph.is_in_maintenance()) {
            self.adoptions.local = Some(Phase::Joining);
        } else if is_requested {
            self.report_ignored_adoption(fx, now);
        }
    }

    /// Takes note of a heartbeat whose epoch this node is asking to join.
    ///
    /// A voter that has lost its state is admitted only once it runs nothing, so it must not go on adopting. A founder that has
    /// yet to receive the new epoch looks the same, but not for as long as `initdead`.
    pub(crate) fn detect_former_membership(&mut self, fx: &mut Effects, now: Timestamp, heartbeat: &Heartbeat) {
        if !(self.adoptions.is_joining() && self.is_many() && heartbeat.voters.contains(&self.local)) {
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
    pub(crate) fn enter_adoption_phase(&mut self, phase: Phase) {
        self.adoptions.local = Some(phase);
    }
}
