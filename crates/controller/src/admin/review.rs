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
pub struct Review {
    /// The differences between the new resources and those that the cluster runs, one line each.
    pub differences: Vec<String>,
    /// Newer changes that this node's files have missed, and that the configuration would undo.
    pub undone: Vec<String>,
    /// New resources that could not start on this node, and for which a running resource would be stopped.
    pub missing: Vec<ResourceId>,
    /// A clause for each running group that its constraints would allow on no online node.
    pub stranded: Vec<String>,
    /// The required checks that groups with a running member do not have yet.
    pub new_checks: Vec<String>,
    /// True if the cluster runs the resources of this node's running files.
    pub is_current: bool,
    /// True if the new resources are those of this node's running files, and those are outdated. A reload then leaves
    /// the cluster's resources alone.
    pub is_stale: bool,
}

/// The rule for when newly loaded files replace the resources that the cluster runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Precedence {
    /// The files apply unless they are unchanged and outdated.
    UnlessOutdated,
    /// The files apply only while the cluster runs the resources with this digest.
    Over(u64),
    /// The files always apply.
    Always,
    /// The files never apply, because only the keys have changed.
    Never,
}

impl Precedence {
    /// Returns true if the running files should be proposed. `were_edited` is true if this reload has changed their
    /// resources.
    pub(crate) fn proposes(self, cluster: &Cluster, were_edited: bool) -> bool {
        let differs = cluster.cluster_state().is_some_and(|state| state.digest != cluster.digest().1);
        match self {
            Precedence::UnlessOutdated => were_edited || (differs && !is_outdated(cluster)),
            Precedence::Over(base) => {
                differs
                    && cluster.cluster_state().is_some_and(|state| (state.digest, state.versions.base) == (base, base))
            }
            Precedence::Always => were_edited || differs,
            Precedence::Never => false,
        }
    }
}

/// Returns true if the cluster once ran the resources of this node's files, and has replaced them.
pub(crate) fn is_outdated(cluster: &Cluster) -> bool {
    cluster.cluster_state().is_some_and(|state| state.versions.replaced.contains(&cluster.digest().1))
}

/// Reviews `config`. `lacking` lists its resources that could not start on this node.
pub(crate) fn review(cluster: &Cluster, dc: &Dc, config: &Config, lacking: &BTreeSet<ResourceId>) -> Review {
    let running = cluster.config();
    let state = cluster.cluster_state().filter(|state| !state.node_order.is_empty());
    let Some(state) = state else {
        return Review { differences: differences(&running.resources, &config.resources), ..Review::default() };
    };

    let digest = hearth_config::digest(config).1;
    let digests = [digest, portable_resource_digest(config, digest)];
    let is_current = state.digest == cluster.digest().1;
    if digests.contains(&state.digest) {
        return Review { is_current, ..Review::default() };
    }

    let mut differences = differences(&state.model, &config.resources);
    if differences.is_empty() {
        differences.push("constraints, checks, options or the order of the groups change".to_owned());
    }
    Review {
        differences,
        undone: if is_outdated(cluster) { undone(cluster, state, config) } else { Vec::new() },
        missing: missing(state, config, lacking),
        stranded: hearth_forecast::stranded_by(state, &dc.alive(cluster), config),
        new_checks: new_checks(cluster, state, config),
        is_current,
        is_stale: is_outdated(cluster) && digests.contains(&cluster.digest().1),
    }
}

fn by_id(model: &ResourceModel) -> BTreeMap<&GroupId, &GroupSpec> {
    model.groups.iter().map(|group| (&group.id, group)).collect()
}

/// Compares two groups, either of which may not exist. The class of a script depends on where each node finds it.
fn is_same(left: Option<&&GroupSpec>, right: Option<&&GroupSpec>) -> bool {
    let Some((left, right)) = left.zip(right) else { return left.is_none() && right.is_none() };
    let is_same_member = |(a, b): (&ResourceSpec, &ResourceSpec)| *a == ResourceSpec { class: a.class, ..b.clone() };
    left.preferred == right.preferred
        && left.resources.len() == right.resources.len()
        && left.resources.iter().zip(&right.resources).all(is_same_member)
}

fn describe(id: &GroupId, before: Option<&&GroupSpec>, after: Option<&&GroupSpec>) -> String {
    match (before, after) {
        (None, _) => format!("group {id} is new"),
        (_, None) => format!("group {id} is removed"),
        _ => format!("group {id} is changed"),
    }
}

fn differences(before: &ResourceModel, after: &ResourceModel) -> Vec<String> {
    let (old, new) = (by_id(before), by_id(after));
    let ids = after
        .groups
        .iter()
        .chain(before.groups.iter().filter(|group| !new.contains_key(&group.id)))
        .map(|group| &group.id);
    let changed = ids.filter(|id| !is_same(old.get(id), new.get(id)));
    let mut lines: Vec<String> = changed.map(|id| describe(id, old.get(id), new.get(id))).collect();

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

/// Returns what has changed in the cluster since this node's files were current, and is still in its old state in `config`.
fn undone(cluster: &Cluster, state: &ClusterState, config: &Config) -> Vec<String> {
    let (base, agreed, new) = (&cluster.config().resources, &*state.model, &config.resources);
    let [base_groups, agreed_groups, new_groups] = [base, agreed, new].map(by_id);
    let ids: BTreeSet<&GroupId> = base_groups.keys().chain(agreed_groups.keys()).copied().collect();
    let is_undone = |id: &&GroupId| {
        !is_same(base_groups.get(id), agreed_groups.get(id)) && is_same(base_groups.get(id), new_groups.get(id))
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

    // Constraints are not compared one by one, so any other text may lack the newer ones.
    let agreed_rules = cluster.rules().digest();
    if lines.is_empty() && ![cluster.config().model.rules.digest(), config.model.rules.digest()].contains(&agreed_rules)
    {
        lines.push("the latest change of resources.crm".to_owned());
    }
    lines
}

/// Returns the new resources among `lacking` if a running resource is removed, or shares a group with one of them.
fn missing(state: &ClusterState, config: &Config, lacking: &BTreeSet<ResourceId>) -> Vec<ResourceId> {
    let is_running = |spec: &ResourceSpec| state.holders(&spec.id).next().is_some();
    let kept: BTreeSet<&ResourceId> = config.resources.resources().map(|(_, spec)| &spec.id).collect();
    let removes_running = state.model.resources().any(|(_, spec)| !kept.contains(&spec.id) && is_running(spec));

    // In resources.crm the name stays when the agent or a parameter is mistyped.
    let is_changed = |old: &ResourceSpec, new: &ResourceSpec| {
        (&old.agent, &old.kind) != (&new.agent, &new.kind) || (new.is_check() && old.args != new.args)
    };
    let is_new = |spec: &ResourceSpec| state.model.resource(&spec.id).is_none_or(|(_, old)| is_changed(old, spec));
    let interrupts = |group: &GroupSpec| removes_running || group.resources.iter().any(is_running);
    let resources = config.resources.resources();
    let found = resources.filter(|(group, spec)| lacking.contains(&spec.id) && is_new(spec) && interrupts(group));
    found.map(|(_, spec)| spec.id.clone()).collect()
}

fn new_checks(cluster: &Cluster, state: &ClusterState, config: &Config) -> Vec<String> {
    let mut names = Vec::new();
    for group in &config.resources.groups {
        let running = group.resources.iter().filter(|spec| state.holders(&spec.id).next().is_some());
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

/// Returns an objection if `config` lacks a resource that is running in maintenance. A removed resource is always stopped.
pub(crate) fn objection_to_removal(cluster: &Cluster, config: &Config) -> Option<String> {
    let state = cluster.cluster_state().filter(|state| !state.maintenance.is_empty() && !is_outdated(cluster))?;
    let kept: BTreeSet<&ResourceId> = config.resources.resources().map(|(_, spec)| &spec.id).collect();
    let was_here: BTreeSet<&ResourceId> = cluster.config().resources.resources().map(|(_, spec)| &spec.id).collect();
    let (_, spec) = state.model.resources().find(|(group, spec)| {
        let is_removed = was_here.contains(&spec.id) && !kept.contains(&spec.id);
        is_removed && state.maintenance_of(&group.id).is_some() && state.holders(&spec.id).next().is_some()
    })?;
    Some(format!(
        "{} is running in maintenance, and removing or renaming it would stop it; run `hearth maintenance off` first",
        spec.primitive()
    ))
}
