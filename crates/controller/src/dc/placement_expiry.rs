//! Ends the requested placements that have served their purpose, or whose node has begun to fail a check (R-TAKE-15).

use crate::cluster::Cluster;
use crate::dc::Dc;
use hearth_cib::{Entry, PLACEMENTS_END_FROM, PlacementKind, Record, RequestedPlacement};
use hearth_model::graph::NodeCheck;
use hearth_types::{GroupId, Index, NodeName};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The most entries that may be undecided when more placements are ended, so that a failover never queues behind hundreds.
const UNDECIDED_MAX: usize = 16;

/// A node and one of its checks.
type Failure = (NodeName, String);

/// For each placement of a group with checks, its entry and the checks that have been failing ever since.
///
/// An operator who moves a group to a node accepts the checks that already fail there. Every node tracks them, because it
/// may become the DC.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct AcceptedFailures(BTreeMap<GroupId, (Index, BTreeSet<Failure>)>);

impl AcceptedFailures {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

fn result(record: &Record, (node, check): &Failure) -> Option<bool> {
    NodeCheck::result(record.attribute(node, check))
}

impl Dc {
    /// Notes the checks that fail when a placement appears, and forgets those that pass again.
    pub(crate) fn follow_placements(&mut self, cluster: &Cluster) {
        let Some(record) = cluster.record() else { return };
        let accepted = &mut self.accepted_failures.0;
        accepted.retain(|group, (index, failures)| {
            failures.retain(|failure| result(record, failure) != Some(true));
            record.placements.get(group).is_some_and(|placement| placement.index == *index)
        });
        for (group, placement) in record.placements.iter() {
            let Some(checks) = cluster.graph().checks().get(group).filter(|_| !accepted.contains_key(group)) else {
                continue;
            };
            let nodes = record.node_order.iter().filter(|node| placement.allows(node));
            let all = nodes.flat_map(|node| checks.iter().map(|check| (node.clone(), check.attribute.clone())));
            // An adoption precedes the first results. A check that fails on all nodes must not make the group move.
            let is_adoption = placement.kind() == PlacementKind::Adoption;
            let failures = all.filter(|failure| result(record, failure).map_or(is_adoption, |passes| !passes));
            accepted.insert(group.clone(), (placement.index, failures.collect()));
        }
    }

    /// Proposes the end of the placements that no longer apply.
    pub(crate) fn propose_placement_ends(&self, cluster: &mut Cluster) {
        let Some(record) = cluster.record_with_pending().filter(|it| it.wire_version >= PLACEMENTS_END_FROM) else {
            return;
        };
        let end = |(group, placement): (&GroupId, &RequestedPlacement)| {
            let failed_check = self.new_failure(cluster, record, group, placement);
            let entry =
                |failed_check| Entry::EndPlacement { group: group.clone(), index: placement.index, failed_check };
            (failed_check.is_some() || has_returned(record, group, placement)).then(|| entry(failed_check))
        };
        let room = UNDECIDED_MAX.saturating_sub(cluster.ledger().undecided());
        for entry in record.placements.iter().filter_map(end).take(room).collect::<Vec<_>>() {
            cluster.propose(entry);
        }
    }

    /// Returns a check that has begun to fail on the node of a placement. In maintenance, checks are expected to fail.
    fn new_failure(
        &self,
        cluster: &Cluster,
        record: &Record,
        group: &GroupId,
        placement: &RequestedPlacement,
    ) -> Option<Failure> {
        let (_, accepted) = self.accepted_failures.0.get(group).filter(|(index, _)| *index == placement.index)?;
        let owner = || record.assignments.get(group).map(|it| &it.node).filter(|node| placement.allows(node));
        let node = placement.to.as_ref().or_else(owner).filter(|_| record.maintenance_of(group).is_none())?;
        let mut checks = cluster.graph().checks().get(group)?.iter().map(|it| (node.clone(), it.attribute.clone()));
        checks.find(|failure| result(record, failure) == Some(false) && !accepted.contains(failure))
    }
}

/// Returns true if a failback or the last move of a drill is complete.
fn has_returned(record: &Record, group: &GroupId, placement: &RequestedPlacement) -> bool {
    let has_arrived = || {
        let Some((spec, owner)) = record.model.group(group).zip(record.assignments.get(group)) else { return false };
        placement.allows(&owner.node)
            && record.included_members(spec).iter().all(|member| record.is_started(&member.id, &owner.node))
    };
    matches!(placement.kind(), PlacementKind::Failback | PlacementKind::DrillReturn) && has_arrived()
}
