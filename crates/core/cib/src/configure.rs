//! Replaces the configured resources and nodes, and keeps the state of everything that is unchanged (R-JOIN-4,
//! R-TAKE-9).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use hearth_types::{GroupId, NodeName, ResourceId, ResourceModel, ResourceSpec, Table};

use crate::state::Assignment;
use crate::{ChangeKind, ClusterState, IndexedModel, Rejection};

impl ClusterState {
    pub(crate) fn apply_configuration(
        &mut self,
        model: &ResourceModel,
        digest: u64,
        nodes: &[NodeName],
    ) -> Result<(), Rejection> {
        check_model(model)?;
        self.set_nodes(nodes)?;

        let before = core::mem::replace(&mut self.model, model.clone().into());
        self.keep_orphaned_resources(&before);
        self.carry_over_assignments(&before);
        self.abort_unassigned_migrations();
        self.carry_over_address_probes(&before);
        self.drop_obsolete_state(&before);
        self.carry_over_maintenance(&before);
        self.drop_obsolete_limits();
        self.carry_over_overrides(&before);
        self.complete_abandoned_restarts();
        self.configure_in_sync_sets();

        self.update_crm_file(digest);
        self.remember_replaced_digest(digest);
        if digest != self.digest {
            self.advance_verification(&before);
        }

        self.graph.take_if(|_| digest != self.digest);
        self.digest = digest;
        self.record_change(ChangeKind::Configured, &[&self.model.groups.len(), &self.node_order.len()]);
        Ok(())
    }

    /// Replaces the node list. A removed node loses its identity, which lets a reinstalled host join under the same
    /// name.
    fn set_nodes(&mut self, nodes: &[NodeName]) -> Result<(), Rejection> {
        let mut order: Vec<NodeName> = Vec::new();
        for node in nodes {
            if !order.contains(node) {
                order.push(node.clone());
            }
        }

        let is_removed = |node: &&NodeName| !order.contains(node);
        let is_in_use = |node: &&NodeName| {
            self.voters.iter().any(|voter| &voter.name == *node)
                || self.resources_active_on(node).any(|resource| self.awaits_stop(resource, node))
                || self.assignments.values().any(|assignment| &assignment.node == *node)
        };
        let voters = self.voters.iter().map(|voter| &voter.name);
        if let Some(node) = self.nodes.keys().chain(voters).filter(is_removed).find(is_in_use) {
            return Err(Rejection::NodeInUse { node: node.clone() });
        }

        let abandoned =
            self.may_be_active.keys().filter(|(_, node)| self.nodes.contains_key(node) && is_removed(&node));
        for (resource, node) in abandoned.cloned().collect::<Vec<_>>() {
            self.clear_active_flag(&resource, &node);
        }

        self.nodes.retain(|node, _| order.contains(node));
        self.states.retain(|(_, node), _| order.contains(node));
        self.failures.retain(|(_, node, _), _| order.contains(node));
        self.requests.retain(|node, _| order.contains(node));
        self.placements.retain(|_, placement| {
            [&placement.to, &placement.away_from].into_iter().flatten().all(|node| order.contains(node))
        });
        for node in &order {
            self.nodes.entry(node.clone()).or_default();
        }

        self.node_order = order;
        self.drop_obsolete_attributes();
        Ok(())
    }

    /// Keeps the old definition of each resource that may still be active, if the resource was removed or its exclusive
    /// objects have changed. No other resource can use the old objects until it has stopped (R-TAKE-9).
    fn keep_orphaned_resources(&mut self, before: &IndexedModel) {
        for (_, old) in before.resources() {
            let same_keys =
                self.model.resource(&old.id).is_some_and(|(_, new)| new.exclusive_objects == old.exclusive_objects);
            if !same_keys && self.active_nodes(&old.id).next().is_some() {
                self.orphaned_resources.get_or_insert(old.id.clone(), old.clone());
            }
        }

        // A resource that is configured with its old exclusive objects again is no longer an orphan.
        let model = &self.model;
        self.orphaned_resources
            .retain(|id, old| model.resource(id).is_none_or(|(_, new)| new.exclusive_objects != old.exclusive_objects));
    }

    /// Carries the assignments over to the new model.
    ///
    /// A group is named after its first resource, so an edit can change the id of what the operator regards as the same
    /// group. Its members keep running where they are, and the next assignment covers added members.
    fn carry_over_assignments(&mut self, before: &IndexedModel) {
        let mut assignment_by_member: BTreeMap<&ResourceId, &Assignment> = BTreeMap::new();
        for group in &before.groups {
            if let Some(assignment) = self.assignments.get(&group.id) {
                assignment_by_member.extend(group.resources.iter().map(|member| (&member.id, assignment)));
            }
        }

        let mut next: Table<GroupId, Assignment> = Table::new();
        for group in &self.model.groups {
            let existing = self.assignments.get(&group.id);
            let inherited = || group.resources.iter().find_map(|member| assignment_by_member.get(&member.id).copied());
            // If a resource keeps its id but has different exclusive objects, drop the assignment, so that the next one
            // repeats all checks.
            let same_keys = |member: &ResourceSpec| {
                before.resource(&member.id).is_none_or(|(_, old)| old.exclusive_objects == member.exclusive_objects)
            };
            if let Some(assignment) = existing.or_else(inherited).filter(|_| group.resources.iter().all(same_keys)) {
                next.insert(group.id.clone(), assignment.clone());
            }
        }
        self.assignments = next;
    }

    /// Carries the pending address probes (R-TAKE-6) over to the new model. They belong to the address, not to the
    /// resource id.
    fn carry_over_address_probes(&mut self, before: &IndexedModel) {
        let keys: BTreeSet<&str> = before
            .resources()
            .filter(|(_, old)| self.needs_address_probe.contains(&old.id))
            .flat_map(|(_, old)| old.exclusive_objects.iter().map(|key| key.as_str()))
            .collect();
        let needs_probe = |spec: &ResourceSpec| {
            self.needs_address_probe.contains(&spec.id)
                || spec.exclusive_objects.iter().any(|key| keys.contains(key.as_str()))
        };

        self.needs_address_probe = self
            .model
            .resources()
            .filter(|(_, spec)| spec.address().is_some() && needs_probe(spec))
            .map(|(_, spec)| spec.id.clone())
            .collect();
    }

    /// Removes the states, failures and placements that the new model has made obsolete.
    fn drop_obsolete_state(&mut self, before: &IndexedModel) {
        let model = &self.model;
        let is_configured = |id: &ResourceId| model.resource(id).is_some();
        let flagged: BTreeSet<ResourceId> = self.may_be_active.keys().map(|(id, _)| id.clone()).collect();
        self.states.retain(|(id, _), _| is_configured(id) || flagged.contains(id));

        // An operator who edits a resource expects it to be tried again.
        let is_unchanged = |id: &ResourceId| {
            let (old, new) = (before.resource(id), model.resource(id));
            old.map(|(_, spec)| spec) == new.map(|(_, spec)| spec)
        };
        self.failures.retain(|(id, _, _), _| (is_configured(id) || flagged.contains(id)) && is_unchanged(id));

        self.placements.retain(|group, _| model.group(group).is_some());
        for node in self.nodes.values_mut() {
            node.unservable_resources.retain(is_configured);
        }
    }
}

/// Checks the assumptions of the safety rules: all ids are unique, and no group is empty.
fn check_model(model: &ResourceModel) -> Result<(), Rejection> {
    let mut groups = BTreeSet::new();
    let mut resources = BTreeSet::new();
    for group in &model.groups {
        if !groups.insert(&group.id) || group.resources.is_empty() {
            return Err(Rejection::BadGroup { group: group.id.clone() });
        }
    }
    match model.resources().find(|(_, spec)| !resources.insert(&spec.id)) {
        Some((_, spec)) => Err(Rejection::DuplicateResource { resource: spec.id.clone() }),
        None => Ok(()),
    }
}
