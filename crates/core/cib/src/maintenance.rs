//! Maintenance mode, in which Hearth does not start, stop or move the affected resources until an operator ends it.
//!
//! Rule R-TAKE-10: A group in maintenance is not monitored either, and is not assigned to another node, because a
//! resource that an operator starts by hand would run twice. A node whose lease ends still stops it. The groups of a
//! lost node in maintenance fail over. While the whole cluster is in maintenance, only an operator fences a node.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use hearth_model::graph::{Graph, MAINTENANCE_ATTRIBUTE, Management};
use hearth_types::{GroupId, Incarnation, NodeName, OpAction, ResourceId, ResourceSpec};
use serde::{Deserialize, Serialize};

use crate::{ChangeKind, ClusterState, IndexedModel, Rejection};

/// The scope of a maintenance command.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MaintenanceSubject {
    /// The whole cluster.
    All,
    /// The groups on one node, for as long as they are assigned to it. No other group is started there.
    Node(NodeName),
    /// One group.
    Group(GroupId),
}

/// The user who turned maintenance mode on, and the time of the command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MaintenanceRequest {
    /// The name of the user.
    pub by: String,
    /// The time of the command, formatted on the user's node.
    pub since: String,
    /// The wall time in milliseconds since the Unix epoch, for display only.
    pub since_ms: u64,
}

/// The maintenance mode of the whole cluster, and of individual nodes and groups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MaintenanceState {
    /// The maintenance of the whole cluster, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "all")]
    pub whole_cluster: Option<MaintenanceRequest>,
    /// The nodes in maintenance.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub nodes: BTreeMap<NodeName, MaintenanceRequest>,
    /// The groups in maintenance.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub groups: BTreeMap<GroupId, MaintenanceRequest>,
    /// The groups in maintenance that had no node when the maintenance began, or have lost their node since. Hearth
    /// does not choose a node for them until the maintenance ends.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[serde(rename = "left")]
    unplaced_groups: BTreeSet<GroupId>,
    /// The unplaced groups that were running when their node was lost, with that node and the incarnation of its daemon.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[serde(rename = "interrupted")]
    pub(crate) interrupted_groups: BTreeMap<GroupId, (NodeName, Incarnation)>,
}

impl MaintenanceState {
    /// Returns true if nothing is in maintenance.
    pub fn is_empty(&self) -> bool {
        self.whole_cluster.is_none() && self.nodes.is_empty() && self.groups.is_empty()
    }

    /// Returns the maintenance that applies to a group regardless of its node.
    fn request_for_group(&self, group: &GroupId) -> Option<&MaintenanceRequest> {
        self.whole_cluster.as_ref().or_else(|| self.groups.get(group))
    }
}

impl ClusterState {
    /// Returns the maintenance that applies to a group, or `None` if the group is managed normally.
    pub fn maintenance_of(&self, group: &GroupId) -> Option<&MaintenanceRequest> {
        if self.maintenance.is_empty() {
            return None;
        }
        match self.assignments.get(group) {
            Some(assignment) => {
                let of_node = || self.maintenance.nodes.get(&assignment.node);
                self.maintenance.request_for_group(group).or_else(of_node)
            }
            // A move that was in progress when the maintenance began is completed.
            None => {
                self.maintenance.request_for_group(group).filter(|_| self.maintenance.unplaced_groups.contains(group))
            }
        }
    }

    /// Returns true if a node has the attribute `maintenance`, in `graph` or in the cluster state.
    pub fn has_maintenance_attribute(&self, graph: &Graph, node: &NodeName) -> bool {
        graph.is_node_in_maintenance(node, self.attribute(node, MAINTENANCE_ATTRIBUTE))
    }

    /// Returns true if the crm settings let `node` start and stop a resource. Ignores `hearth maintenance`.
    pub fn crm_manages(&self, graph: &Graph, spec: &ResourceSpec, node: &NodeName) -> bool {
        graph.management(spec) == Management::Managed && !self.has_maintenance_attribute(graph, node)
    }

    /// Returns true if a member was added to a group that has a node and is in maintenance. It starts when the maintenance ends.
    pub fn is_added_in_maintenance(&self, group: &GroupId, member: &ResourceId) -> bool {
        let is_new_on = |node: &NodeName| {
            self.active_flag(member, node).is_none() && !self.states.contains_key(&(member.clone(), node.clone()))
        };
        self.maintenance_of(group).is_some() && self.assignments.get(group).is_some_and(|it| is_new_on(&it.node))
    }

    /// Returns true if the whole cluster, or every one of its groups, is in maintenance.
    pub fn is_all_in_maintenance(&self) -> bool {
        let is_in_maintenance = |group: &hearth_types::GroupSpec| self.maintenance_of(&group.id).is_some();
        self.maintenance.whole_cluster.is_some()
            || (!self.model.groups.is_empty() && self.model.groups.iter().all(is_in_maintenance))
    }

    pub(crate) fn set_maintenance(
        &mut self,
        subject: &MaintenanceSubject,
        begins: bool,
        author: &MaintenanceRequest,
    ) -> Result<(), Rejection> {
        match subject {
            MaintenanceSubject::Node(node) => drop(self.node_mut(node)?),
            MaintenanceSubject::Group(group) if self.model.group(group).is_none() => {
                return Err(Rejection::UnknownGroup { group: group.clone() });
            }
            _ => {}
        }

        let (maintenance, by) = (&mut self.maintenance, &author.by);
        if !begins {
            match subject {
                // Ending the maintenance of the cluster also ends that of individual nodes and groups.
                MaintenanceSubject::All => *maintenance = MaintenanceState::default(),
                MaintenanceSubject::Node(node) => drop(maintenance.nodes.remove(node)),
                MaintenanceSubject::Group(group) => drop(maintenance.groups.remove(group)),
            }
            self.prune_unplaced();
            self.record_change(ChangeKind::MaintenanceEnded, &[&subject, &by]);
            return Ok(());
        }

        // A repeated command keeps the author and the time of the first one.
        match subject {
            MaintenanceSubject::All => maintenance.whole_cluster.get_or_insert_with(|| author.clone()),
            MaintenanceSubject::Node(node) => maintenance.nodes.entry(node.clone()).or_insert_with(|| author.clone()),
            MaintenanceSubject::Group(id) => maintenance.groups.entry(id.clone()).or_insert_with(|| author.clone()),
        };

        let unplaced = self.model.groups.iter().map(|group| &group.id).filter(|id| self.is_unplaced(id));
        let unplaced: BTreeSet<GroupId> = unplaced.cloned().collect();
        self.mark_unplaced(unplaced);
        self.record_change(ChangeKind::MaintenanceBegan, &[&subject, &by]);
        Ok(())
    }

    /// Returns true if a group is moving between two nodes. Either it is being migrated, or it has been unassigned and
    /// is still stopping, and no stop has failed.
    pub fn is_in_transit(&self, id: &GroupId) -> bool {
        if self.migration_of(id).is_some_and(crate::Migration::is_in_progress) {
            return true;
        }

        let members = self.model.group(id).into_iter().flat_map(|group| &group.resources);
        let has_failed_stop = |member: &hearth_types::ResourceSpec| {
            self.active_nodes(&member.id).any(|node| self.failure_count(&member.id, node, OpAction::Stop) > 0)
        };
        !self.assignments.contains_key(id) && !self.is_unplaced(id) && !members.into_iter().any(has_failed_stop)
    }

    /// Returns true if a group is not assigned, and none of its resources may be active on a member node.
    fn is_unplaced(&self, id: &GroupId) -> bool {
        let is_active = |group: &hearth_types::GroupSpec| {
            group.resources.iter().any(|member| self.active_nodes(&member.id).any(|node| self.is_admitted(node)))
        };
        !self.assignments.contains_key(id) && !self.model.group(id).is_some_and(is_active)
    }

    /// Records that `groups` have lost their node. Any of them that is in maintenance does not fail over until the
    /// maintenance ends.
    pub(crate) fn mark_unplaced(&mut self, groups: BTreeSet<GroupId>) {
        let in_maintenance = groups.into_iter().filter(|group| self.maintenance.request_for_group(group).is_some());
        let in_maintenance: BTreeSet<GroupId> = in_maintenance.collect();
        self.maintenance.unplaced_groups.extend(in_maintenance);
    }

    /// Records that `groups` were withdrawn from `node`, which will stop them although no operator has asked for that.
    pub(crate) fn mark_interrupted(&mut self, groups: BTreeSet<GroupId>, node: &NodeName) {
        let was_running = |id: &&GroupId| {
            let members = self.model.group(id).map(|group| self.included_members(group)).unwrap_or_default();
            self.maintenance.request_for_group(id).is_some()
                && members.iter().all(|member| self.is_started(&member.id, node))
        };
        if let Some(owner) = self.nodes.get(node).filter(|_| self.has_rules_of(8)) {
            let entry = |id: &GroupId| (id.clone(), (node.clone(), owner.incarnation));
            let mut interrupted = groups.iter().filter(was_running).map(entry).collect();
            self.maintenance.interrupted_groups.append(&mut interrupted);
        }
        self.mark_unplaced(groups);
    }

    /// Returns the node that may start a group again despite its maintenance, because Hearth itself has stopped the group
    /// there (R-TAKE-10). After a reboot or a restart of the daemon, it is unknown who stopped the group. The
    /// node itself leaves out the members that it did not find running.
    pub fn interrupted_owner(&self, group: &GroupId) -> Option<&NodeName> {
        let (name, incarnation) = self.maintenance.interrupted_groups.get(group)?;
        let is_same_daemon = self.nodes.get(name)?.incarnation == *incarnation;
        (is_same_daemon && !self.overrides.standby.contains_key(name)).then_some(name)
    }

    fn prune_unplaced(&mut self) {
        let MaintenanceState { whole_cluster, groups, unplaced_groups, interrupted_groups, .. } = &mut self.maintenance;
        unplaced_groups.retain(|group| whole_cluster.is_some() || groups.contains_key(group));
        interrupted_groups.retain(|group, _| unplaced_groups.contains(group));
    }

    /// Carries the maintenance over to a new model.
    ///
    /// A group is named after its first resource, so its maintenance follows its members if an edit changes its id. New
    /// groups are not started while the whole cluster is in maintenance.
    pub(crate) fn carry_over_maintenance(&mut self, before: &IndexedModel) {
        if self.maintenance.is_empty() {
            return;
        }

        let old_groups = core::mem::take(&mut self.maintenance.groups);
        for (id, author) in old_groups {
            let old = before.group(&id);
            let members = old.into_iter().flat_map(|group| &group.resources);
            let successor =
                members.filter_map(|member| self.model.resource(&member.id)).map(|(group, _)| &group.id).next();
            let edited = || {
                let old = old.filter(|_| self.has_rules_of(7))?;
                let edited_member =
                    old.resources.iter().find_map(|member| self.model.find_edited_resource(before, member))?;
                let (group, _) = self.model.resource(&edited_member.id)?;
                Some(&group.id)
            };

            let successor = self.model.group(&id).map(|group| &group.id).or(successor).or_else(edited).cloned();
            if let Some(successor) = successor {
                self.maintenance.groups.entry(successor).or_insert(author);
            }
        }

        let (nodes, model) = (&self.nodes, &self.model);
        self.maintenance.nodes.retain(|node, _| nodes.contains_key(node));
        self.maintenance.unplaced_groups.retain(|group| model.group(group).is_some());
        // The return of an edited group could start resources that have never run.
        self.maintenance.interrupted_groups.retain(|group, _| model.group(group) == before.group(group));

        let unplaced = self.model.groups.iter().map(|group| &group.id).filter(|id| self.is_unplaced(id));
        let unplaced = unplaced.cloned().collect();
        self.mark_unplaced(unplaced);
    }
}

impl core::fmt::Display for MaintenanceSubject {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            MaintenanceSubject::All => f.write_str("everything"),
            MaintenanceSubject::Node(node) => node.fmt(f),
            MaintenanceSubject::Group(group) => group.fmt(f),
        }
    }
}
