//! Predicts which running groups a new configuration would leave without a node.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_cib::{Entry, Record};
use hearth_config::Config;
use hearth_scheduler::{Alive, Blocker, Demand, destinations, plan};
use hearth_types::{GroupId, NodeName};

/// Returns a clause for each running group that the constraints of `config` would allow on no online node.
///
/// Groups that `config` stops on purpose do not count, nor do those that make room for another group, nor does anything if it puts
/// the node of a group into standby.
/// Whether a node has the agents and interfaces, and passes the checks, is validated on that node.
pub fn stranded_by(record: &Record, view: &Alive, config: &Config) -> Vec<String> {
    let is_standby = |node: &NodeName| {
        config.model.rules.model().fixed_attribute(node.as_str(), "standby").is_some_and(hearth_model::is_true)
    };
    let nodes = record.node_order.clone();
    let mut next = record.clone();
    let configure = Entry::Configure { model: config.resources.clone(), digest: !record.digest, nodes };
    if record.assignments.values().any(|it| is_standby(&it.node))
        || next.apply(next.applied.next(), &configure).is_err()
    {
        return Vec::new();
    }

    let view = Alive { model: config.model.clone(), ..view.clone() };
    let (groups, all) = (&next.model.groups, destinations(&next, &view, |_, _| false));
    // A new promotable clone has no scores before it runs, so its dependents cannot be predicted.
    let is_new_role = |at: usize| matches!(all[at].blocker, Some(Blocker::Unscored(_)));
    if (0..groups.len()).any(|at| is_new_role(at) && record.model.group(&groups[at].id).is_none()) {
        return Vec::new();
    }

    let predecessor = |at: &usize| match &all[*at].blocker {
        Some(Blocker::Predecessor(first)) => next.model.position(first),
        _ => None,
    };
    let running: BTreeSet<GroupId> = record.running_groups().map(|group| group.id.clone()).collect();
    let successors = next.successors(&record.model, &running);
    let served: BTreeSet<_> =
        groups.iter().zip(&all).filter(|(_, it)| it.members > 0).filter_map(|(group, _)| group.clone_role()).collect();
    let owner = |at: usize| next.assignments.get(&groups[at].id).map(|assignment| &assignment.node);
    let arrivals: BTreeSet<&NodeName> = (0..groups.len())
        .filter_map(|at| all[at].node.as_ref().filter(|node| all[at].members > 0 && owner(at) != Some(*node)))
        .collect();
    let is_stranded = |at: &usize| {
        // Bounded, because orders may form a cycle.
        let cause = core::iter::successors(Some(*at), predecessor).take(groups.len()).last().unwrap_or(*at);
        let is_covered = groups[*at].clone_role().is_some_and(|role| served.contains(&role));
        let has_no_node = all[*at].members == 0 && all[cause].blocker == Some(Blocker::Constraints);
        let makes_room = owner(cause).is_some_and(|node| arrivals.contains(node));
        has_no_node && !is_covered && !makes_room && successors.contains(&groups[*at].id)
    };
    let stranded: Vec<usize> = (0..groups.len()).filter(is_stranded).collect();
    if stranded.is_empty() {
        return Vec::new();
    }

    let placements = plan(&next, &view).placements;
    let wanted = stranded.into_iter().filter(|at| matches!(placements[*at].demand, Demand::Members(_)));
    let describe = |at: usize| {
        let (label, placement) = (config.label(&groups[at].id), &placements[at]);
        let against = placement.alternatives.iter().map(|it| format!("{}: {}", it.node, it.against));
        let reason = Some(against.collect::<Vec<_>>().join("; ")).filter(|it| !it.is_empty());
        format!(
            "{label} would stop, because no online node could run it ({})",
            reason.as_ref().unwrap_or(&placement.reason)
        )
    };
    wanted.map(describe).collect()
}
