//! Records once why each group has stopped running. Alerts, the outage history, metrics and the web page read that record.
//!
//! An incident begins with the log entry that interrupts the group, and ends when the group is running again. Every node applies
//! the same entries, so the nodes agree without comparing times.

use hearth_api::Incident;
use hearth_cib::ClusterState;
use hearth_types::{GroupId, GroupSpec, NodeName};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The latest incident of each group.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Incidents {
    latest: BTreeMap<GroupId, Incident>,
    /// The nodes that have joined, and whose reports still come from their first probes.
    pub probing_nodes: BTreeSet<NodeName>,
    /// The groups whose incident the entries of the current input may have ended.
    #[serde(skip)]
    changed_groups: BTreeSet<GroupId>,
}

impl Incidents {
    pub(crate) fn latest(&self, group: &GroupId) -> Option<&Incident> {
        self.latest.get(group)
    }

    /// Returns the incident of a group, unless it has ended.
    pub(crate) fn ongoing(&self, group: &GroupId) -> Option<&Incident> {
        self.latest(group).filter(|incident| incident.ended_at.is_none())
    }

    pub(crate) fn all_ongoing(&self) -> impl Iterator<Item = &Incident> {
        self.latest.values().filter(|incident| incident.ended_at.is_none())
    }

    pub(crate) fn insert(&mut self, group: &GroupId, incident: Incident) {
        self.latest.insert(group.clone(), incident);
    }

    /// Makes the next [`Incidents::end_incidents`] examine a group.
    pub(crate) fn recheck(&mut self, group: &GroupId) {
        self.changed_groups.insert(group.clone());
    }

    /// Makes the next [`Incidents::end_incidents`] examine every group.
    pub(crate) fn recheck_all(&mut self) {
        self.changed_groups.extend(self.latest.keys().cloned());
    }

    /// Ends the incidents of the groups that are running again. Call this after all entries that `state` contains.
    pub(crate) fn end_incidents(&mut self, state: &ClusterState) {
        for id in std::mem::take(&mut self.changed_groups) {
            match state.model.group(&id).zip(self.latest.get_mut(&id)) {
                Some((group, incident)) if is_running(state, group) => {
                    _ = incident.ended_at.get_or_insert(state.applied.0)
                }
                Some(_) => {}
                None => _ = self.latest.remove(&id),
            }
        }
    }
}

fn is_running(state: &ClusterState, group: &GroupSpec) -> bool {
    let owner = state.assignments.get(&group.id).map(|assignment| &assignment.node);
    owner.filter(|node| state.is_admitted(node) && !lacks_link(state, group, node)).is_some_and(|node| {
        let mut members = state.overrides.enabled_members(group).iter().rev();
        members.all(|member| state.is_started(&member.id, node) && state.assignment_for(&member.id, node).is_some())
    })
}

/// Returns true if `node` has no link for an address of `group` that should be running.
pub(crate) fn lacks_link(state: &ClusterState, group: &GroupSpec, node: &NodeName) -> bool {
    let members = state.overrides.enabled_members(group);
    state.nodes.get(node).is_some_and(|node| members.iter().any(|member| node.lacks_link(member)))
}
