//! Predicts which running groups a new configuration would leave without a node.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_cib::{ClusterState, Entry};
use hearth_config::Config;
use hearth_scheduler::{Demand, DestinationBlocker, LiveView, destinations, plan};
use hearth_types::{GroupId, NodeName};

/// Returns a clause for each running group that the constraints of `config` would allow on no online node.
///
/// A group does not count if `config` stops it on purpose, or if another group displaces it. Nothing is returned if
/// `config` puts the owner of any group into standby. Whether a node has the agents and interfaces, and passes the
/// checks, is validated on that node.
pub fn groups_stranded_by(state: &ClusterState, view: &LiveView, config: &Config) -> Vec<String> {
    let is_standby = |node: &NodeName| {
        config.model.rules.model().fixed_attribute(node.as_str(), "standby").is_some_and(hearth_model::is_true)
    };

    let nodes = state.node_order.clone();
    let mut next = state.clone();
    let configure = Entry::Configure { model: config.resources.clone(), digest: !state.digest, nodes };
    if state.assignments.values().any(|assignment| is_standby(&assignment.node))
        || next.apply(next.applied.next(), &state.with_kept_assignments(configure)).is_err()
    {
        return Vec::new();
    }

    let view = LiveView { model: config.model.clone(), ..view.clone() };
    let (groups, predicted) = (&next.model.groups, destinations(&next, &view, |_, _| false));
    // A new promotable clone has no scores before it runs, so its dependents cannot be predicted.
    let is_new_role = |index: usize| matches!(predicted[index].blocker, Some(DestinationBlocker::Unscored(_)));
    if (0..groups.len()).any(|index| is_new_role(index) && state.model.group(&groups[index].id).is_none()) {
        return Vec::new();
    }

    let predecessor = |index: &usize| match &predicted[*index].blocker {
        Some(DestinationBlocker::Predecessor(predecessor_id)) => next.model.group_position(predecessor_id),
        _ => None,
    };

    let running: BTreeSet<GroupId> = state.running_groups().map(|group| group.id.clone()).collect();
    let successors = next.successor_groups(&state.model, &running);
    let served: BTreeSet<_> = groups
        .iter()
        .zip(&predicted)
        .filter(|(_, destination)| destination.members > 0)
        .filter_map(|(group, _)| group.clone_role())
        .collect();
    let owner = |index: usize| next.assignments.get(&groups[index].id).map(|assignment| &assignment.node);
    let arrivals: BTreeSet<&NodeName> = (0..groups.len())
        .filter_map(|index| {
            predicted[index].node.as_ref().filter(|node| predicted[index].members > 0 && owner(index) != Some(*node))
        })
        .collect();

    let is_stranded = |index: &usize| {
        // Bounded, because orders may form a cycle.
        let cause = core::iter::successors(Some(*index), predecessor).take(groups.len()).last().unwrap_or(*index);
        let is_covered = groups[*index].clone_role().is_some_and(|role| served.contains(&role));
        let has_no_node =
            predicted[*index].members == 0 && predicted[cause].blocker == Some(DestinationBlocker::Constraints);
        let is_displaced = owner(cause).is_some_and(|node| arrivals.contains(node));
        has_no_node && !is_covered && !is_displaced && successors.contains(&groups[*index].id)
    };
    let stranded: Vec<usize> = (0..groups.len()).filter(is_stranded).collect();
    if stranded.is_empty() {
        return Vec::new();
    }

    let placements = plan(&next, &view).placements;
    let demanded = stranded.into_iter().filter(|index| matches!(placements[*index].demand, Demand::Members(_)));
    let describe = |index: usize| {
        let (label, placement) = (config.group_label(&groups[index].id), &placements[index]);
        let objections = placement
            .alternatives
            .iter()
            .map(|alternative| format!("{}: {}", alternative.node, alternative.rejection_reason));
        let reason = Some(objections.collect::<Vec<_>>().join("; ")).filter(|text| !text.is_empty());
        format!(
            "{label} would stop, because no online node could run it ({})",
            reason.as_ref().unwrap_or(&placement.reason)
        )
    };
    demanded.map(describe).collect()
}
