//! Refuses to stop or move a group whose script is broken. The stop could not be confirmed, so the service would be down
//! on every node, or its node would be fenced (R-TAKE-8).

use super::review::is_same_group;
use crate::cluster::Cluster;
use crate::effects::refused;
use hearth_api::Reply;
use hearth_cib::{ClusterState, Entry};
use hearth_config::Config;
use hearth_scheduler::{LiveView, destinations};
use hearth_types::{GroupId, GroupSpec};

/// Returns why a group must stay where it is, if one of its scripts is broken.
pub(crate) fn describe_broken_script(cluster: &Cluster, group: &GroupId) -> Option<String> {
    let (node, error) = cluster.cluster_state()?.broken_script(group)?;
    Some(format!("{} cannot be stopped or moved, because on {node} {error}", cluster.config().group_label(group)))
}

/// Refuses a command that would stop `groups`, if one of them has a broken script.
pub(super) fn require_working_scripts(cluster: &Cluster, groups: &[GroupId]) -> Result<(), Reply> {
    let reason = groups.iter().find_map(|group| describe_broken_script(cluster, group));
    reason
        .map_or(Ok(()), |reason| Err(refused(reason, Some("repair the script, and wait for its next monitor"), false)))
}

/// Describes each group with a broken script that `config` would change, stop or move.
pub(super) fn groups_disturbed_by(
    cluster: &Cluster,
    state: &ClusterState,
    view: LiveView,
    config: &Config,
) -> Vec<String> {
    let is_disturbed = |group: &GroupSpec| {
        let (mut next, nodes) = (state.clone(), state.node_order.clone());
        let configure = Entry::Configure { model: config.resources.clone(), digest: !state.digest, nodes };
        // The reload reports a rejection.
        let _ = next.apply(next.applied.next(), &state.with_kept_assignments(configure));
        let predicted = destinations(&next, &LiveView { model: config.model.clone(), ..view.clone() }, |_, _| false);
        let node = next.model.group_position(&group.id).and_then(|index| predicted[index].node.as_ref());
        node != state.assignments.get(&group.id).map(|assignment| &assignment.node)
            || !is_same_group(Some(&group), next.model.group(&group.id).as_ref())
    };
    let describe = |group: &GroupSpec| describe_broken_script(cluster, &group.id).filter(|_| is_disturbed(group));
    state.model.groups.iter().filter_map(describe).collect()
}
