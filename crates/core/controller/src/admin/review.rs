//! Compares new files with the resources that the cluster runs, which need not be those in this node's previous files.

use crate::cluster::Cluster;
use crate::cluster::connectivity::scripts::portable_resource_digest;
use crate::dc::Dc;
use hearth_cib::ClusterState;
use hearth_config::Config;
use hearth_types::{GroupId, GroupSpec, ResourceId, ResourceModel, ResourceSpec};
use std::collections::{BTreeMap, BTreeSet};

/// The effects of loading a configuration on the cluster's resources.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfigReview {
    /// The differences between the new resources and those that the cluster runs, one line each.
    pub differences: Vec<String>,
    /// The newer changes in the cluster that this node's files lack, and that loading the configuration would undo.
    pub undone_changes: Vec<String>,
    /// New resources that could not start on this node, and for which a running resource would be stopped.
    pub unstartable_resources: Vec<ResourceId>,
    /// A description of each running group that the new constraints would not allow on any online node, or that
    /// would have to stop although its script is broken.
    pub stranded_groups: Vec<String>,
    /// The required node checks that the configuration adds to groups with a running member.
    pub new_checks: Vec<String>,
    /// True if the cluster's resource configuration equals the one that this node has loaded.
    pub is_current: bool,
    /// True if the new files define the same resources as the files that this node has loaded, and the cluster has
    /// since replaced that configuration. A reload then does not change the cluster's resources.
    pub is_stale: bool,
}

/// The rule for when newly loaded files replace the resources that the cluster runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum ReloadPrecedence {
    /// The files apply unless they are unchanged and outdated.
    UnlessOutdated,
    /// The files apply only while the cluster runs the resources with this digest.
    Over(u64),
    /// The files always apply.
    Always,
    /// The files never apply, because only the keys have changed.
    Never,
}

impl ReloadPrecedence {
    /// Returns true if the running files should be proposed. `were_edited` is true if this reload has changed their
    /// resources.
    pub(crate) fn should_propose_files(self, cluster: &Cluster, were_edited: bool) -> bool {
        let differs = cluster.cluster_state().is_some_and(|state| state.digest != cluster.digest().1);
        match self {
            ReloadPrecedence::UnlessOutdated => were_edited || (differs && !are_local_files_outdated(cluster)),
            ReloadPrecedence::Over(base) => {
                differs
                    && cluster
                        .cluster_state()
                        .is_some_and(|state| (state.digest, state.versions.base_digest) == (base, base))
            }
            ReloadPrecedence::Always => were_edited || differs,
            ReloadPrecedence::Never => false,
        }
    }
}

/// Returns true if the cluster once ran the resources of this node's files, and has replaced them.
pub(crate) fn are_local_files_outdated(cluster: &Cluster) -> bool {
    cluster.cluster_state().is_some_and(|state| state.versions.replaced_digests.contains(&cluster.digest().1))
}

/// The resources of a new configuration that have failed the tests on this node.
#[derive(Clone, Debug, Default)]
pub struct PreflightFailures {
    /// The resources that could not start.
    pub unstartable: BTreeSet<ResourceId>,
    /// The new virtual IPs that this node already has. They can be adopted only in maintenance (R-TAKE-14).
    pub own_addresses: BTreeSet<ResourceId>,
}

/// Compares `config` with the resources that the cluster is running.
pub(crate) fn review_config(cluster: &Cluster, dc: &Dc, config: &Config, failures: &PreflightFailures) -> ConfigReview {
    let running = cluster.config();
    let state = cluster.cluster_state().filter(|state| !state.node_order.is_empty());
    let Some(state) = state else {
        return ConfigReview {
            differences: describe_differences(&running.resources, &config.resources),
            ..ConfigReview::default()
        };
    };

    let digest = hearth_config::config_digests(config).1;
    let digests = [digest, portable_resource_digest(config, digest)];
    let is_current = state.digest == cluster.digest().1;
    if digests.contains(&state.digest) {
        return ConfigReview { is_current, ..ConfigReview::default() };
    }

    let mut differences = describe_differences(&state.model, &config.resources);
    if differences.is_empty() {
        differences.push("constraints, checks, options or the order of the groups change".to_owned());
    }
    let mut stranded_groups = hearth_forecast::groups_stranded_by(state, &dc.live_view(cluster), config);
    stranded_groups.extend(super::broken_scripts::groups_disturbed_by(cluster, state, dc.live_view(cluster), config));
    ConfigReview {
        differences,
        undone_changes: if are_local_files_outdated(cluster) {
            undone_changes(cluster, state, config)
        } else {
            Vec::new()
        },
        unstartable_resources: unstartable_resources(cluster, state, config, failures),
        stranded_groups,
        new_checks: new_checks(cluster, state, config),
        is_current,
        is_stale: are_local_files_outdated(cluster) && digests.contains(&cluster.digest().1),
    }
}

fn groups_by_id(model: &ResourceModel) -> BTreeMap<&GroupId, &GroupSpec> {
    model.groups.iter().map(|group| (&group.id, group)).collect()
}

/// Compares two groups, either of which may not exist. The class of a script depends on where each node finds it.
pub(super) fn is_same_group(left: Option<&&GroupSpec>, right: Option<&&GroupSpec>) -> bool {
    let Some((left, right)) = left.zip(right) else { return left.is_none() && right.is_none() };
    let is_same_member = |(a, b): (&ResourceSpec, &ResourceSpec)| *a == ResourceSpec { class: a.class, ..b.clone() };
    left.preferred_nodes == right.preferred_nodes
        && left.resources.len() == right.resources.len()
        && left.resources.iter().zip(&right.resources).all(is_same_member)
}

fn describe_group_change(id: &GroupId, before: Option<&&GroupSpec>, after: Option<&&GroupSpec>) -> String {
    match (before, after) {
        (None, _) => format!("group {id} is new"),
        (_, None) => format!("group {id} is removed"),
        _ => format!("group {id} is changed"),
    }
}

fn describe_differences(before: &ResourceModel, after: &ResourceModel) -> Vec<String> {
    let (old, new) = (groups_by_id(before), groups_by_id(after));
    let ids = after
        .groups
        .iter()
        .chain(before.groups.iter().filter(|group| !new.contains_key(&group.id)))
        .map(|group| &group.id);
    let changed = ids.filter(|id| !is_same_group(old.get(id), new.get(id)));
    let mut lines: Vec<String> = changed.map(|id| describe_group_change(id, old.get(id), new.get(id))).collect();

    if before.witnesses != after.witnesses {
        lines.push("ha.cf: witness".to_owned());
    }
    if before.auto_failback != after.auto_failback {
        let is_on = after.auto_failback == hearth_types::AutoFailback::On;
        let effect = if is_on { "on: groups move to their preferred node" } else { "off: groups stay where they are" };
        lines.push(format!("ha.cf: auto_failback is {effect}"));
    }
    lines
}

/// Returns the changes that the cluster has made since this node's files were current, and that `config` would revert.
fn undone_changes(cluster: &Cluster, state: &ClusterState, config: &Config) -> Vec<String> {
    let (base, agreed, new) = (&cluster.config().resources, &*state.model, &config.resources);
    let [base_groups, agreed_groups, new_groups] = [base, agreed, new].map(groups_by_id);
    let ids: BTreeSet<&GroupId> = base_groups.keys().chain(agreed_groups.keys()).copied().collect();
    let is_undone = |id: &&GroupId| {
        !is_same_group(base_groups.get(id), agreed_groups.get(id))
            && is_same_group(base_groups.get(id), new_groups.get(id))
    };
    let change = |id: &GroupId| match (base_groups.get(id), agreed_groups.get(id)) {
        (None, _) => format!("the new group {id}"),
        (_, None) => format!("the removal of group {id}"),
        _ => format!("the change of group {id}"),
    };

    let mut lines: Vec<String> = ids.into_iter().filter(is_undone).map(change).collect();
    if base.auto_failback != agreed.auto_failback && new.auto_failback == base.auto_failback {
        lines.push("the change of auto_failback".to_owned());
    }
    if base.witnesses != agreed.witnesses && new.witnesses == base.witnesses {
        lines.push("the change of the witness".to_owned());
    }

    // Constraints are not compared individually. If the text of `resources.crm` differs from the cluster's, it is
    // assumed to lack the latest change.
    let agreed_rules = cluster.rules().digest();
    if lines.is_empty() && ![cluster.config().model.rules.digest(), config.model.rules.digest()].contains(&agreed_rules)
    {
        lines.push("the latest change of resources.crm".to_owned());
    }
    lines
}

/// Returns the new or changed resources that could not start on this node, if loading them would
/// interrupt a service. That is the case if `config` removes a running resource, or the new resource shares a group
/// with a running one.
fn unstartable_resources(
    cluster: &Cluster,
    state: &ClusterState,
    config: &Config,
    failures: &PreflightFailures,
) -> Vec<ResourceId> {
    let is_running = |spec: &ResourceSpec| state.nodes_awaiting_stop(&spec.id).next().is_some();
    let kept: BTreeSet<&ResourceId> = config.resources.resources().map(|(_, spec)| &spec.id).collect();
    let removes_running = state.model.resources().any(|(_, spec)| !kept.contains(&spec.id) && is_running(spec));

    // In `resources.crm`, a resource keeps its name when its agent or a parameter is mistyped, so a changed resource
    // counts as new.
    let is_changed = |old: &ResourceSpec, new: &ResourceSpec| {
        (&old.agent, &old.kind) != (&new.agent, &new.kind) || (new.is_check() && old.args != new.args)
    };
    let is_new = |spec: &ResourceSpec| state.model.resource(&spec.id).is_none_or(|(_, old)| is_changed(old, spec));
    let interrupts = |group: &GroupSpec| removes_running || group.resources.iter().any(is_running);
    let is_in_maintenance = |group: &GroupSpec| {
        let old_ids = group.resources.iter().filter_map(|spec| Some(&state.model.resource(&spec.id)?.0.id));
        cluster.graph().is_in_maintenance() || old_ids.chain([&group.id]).any(|id| state.maintenance_of(id).is_some())
    };
    let cannot_start = |group: &GroupSpec, id: &ResourceId| {
        failures.unstartable.contains(id) || (failures.own_addresses.contains(id) && !is_in_maintenance(group))
    };
    let resources = config.resources.resources();
    let found = resources.filter(|(group, spec)| cannot_start(group, &spec.id) && is_new(spec) && interrupts(group));
    found.map(|(_, spec)| spec.id.clone()).collect()
}

fn new_checks(cluster: &Cluster, state: &ClusterState, config: &Config) -> Vec<String> {
    let mut names = Vec::new();
    for group in &config.resources.groups {
        let running = group.resources.iter().filter(|spec| state.nodes_awaiting_stop(&spec.id).next().is_some());
        let Some((old, _)) = running.filter_map(|spec| state.model.resource(&spec.id)).next() else { continue };
        let is_new = |name: &&String| {
            cluster.graph().checks().get(&old.id).into_iter().flatten().all(|check| check.attribute != **name)
        };
        let required =
            config.model.graph.checks().get(&group.id).into_iter().flatten().filter(|check| check.is_required);
        names.extend(required.map(|check| &check.attribute).filter(is_new).cloned());
    }
    names
}

/// Returns a refusal if `config` removes a resource that is running in maintenance, because a removed resource is
/// always stopped.
pub(crate) fn maintenance_removal_refusal(cluster: &Cluster, config: &Config) -> Option<String> {
    let state =
        cluster.cluster_state().filter(|state| !state.maintenance.is_empty() && !are_local_files_outdated(cluster))?;
    let kept: BTreeSet<&ResourceId> = config.resources.resources().map(|(_, spec)| &spec.id).collect();
    let was_here: BTreeSet<&ResourceId> = cluster.config().resources.resources().map(|(_, spec)| &spec.id).collect();
    let (_, spec) = state.model.resources().find(|(group, spec)| {
        let is_removed = was_here.contains(&spec.id) && !kept.contains(&spec.id);
        is_removed && state.maintenance_of(&group.id).is_some() && state.nodes_awaiting_stop(&spec.id).next().is_some()
    })?;
    Some(format!(
        "{} is running in maintenance, and removing or renaming it would stop it; run `hearth maintenance off` first",
        spec.primitive()
    ))
}
