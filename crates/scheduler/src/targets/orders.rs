//! Translates the order constraints between the resources of resources.crm into orders between the groups of the
//! cluster state.

use super::facts::PlacementContext;
use super::{ALL_MEMBERS, Dependent, GroupTarget, Predecessor, Targets, supports_partial_groups};
use alloc::vec;
use alloc::vec::Vec;
use hearth_model::OrderedPair;
use hearth_model::graph::{Action, Edge, EdgeStrength};
use hearth_types::{GroupId, Instance, NodeName};

impl PlacementContext<'_> {
    /// Adds all order constraints to the targets.
    pub(super) fn add_orders(&self, targets: &mut Targets) {
        let mut pairs = self.model.ordered_pairs();
        // The executor keeps the order within a group.
        pairs.retain(|pair| (pair.first.unit, pair.first.promoted) != (pair.then.unit, pair.then.promoted));
        pairs.sort_by_key(|pair| !pair.is_requirement());
        pairs.iter().filter(|pair| pair.has_action(Action::Start)).for_each(|pair| self.add_start_order(pair, targets));
        pairs.iter().filter(|pair| pair.has_action(Action::Stop)).for_each(|pair| self.add_stop_order(pair, targets));
        link_neighbours(targets);
    }

    /// Orders the instances of a clone so that they start in the order of their nodes, and stop in reverse.
    pub(super) fn order_instances(&self, instances: &[GroupId], targets: &mut Targets) {
        for (index, id) in instances.iter().enumerate() {
            let Some(target) = targets.get_mut(id) else { continue };
            let needed_members = self.needed_members(id, None);
            let predecessor = |first: &GroupId| Predecessor {
                alternatives: vec![(first.clone(), needed_members)],
                first_member: 0,
                is_mandatory: false,
                propagates: false,
                choice: None,
            };
            let dependent = |next: &GroupId| Dependent {
                group: next.clone(),
                first_member: 0,
                needed_members,
                is_mandatory: false,
                has_alternative: false,
            };
            target.predecessors.extend(instances[..index].iter().map(predecessor));
            target.dependents.extend(instances[index + 1..].iter().map(dependent));
        }
    }

    /// Adds the orders by which an instance is promoted only while it is running, and is demoted before it stops.
    pub(super) fn order_promoted_role(&self, role: &GroupId, instances: &[GroupId], targets: &mut Targets) {
        for (node, instance) in self.cluster_state.node_order.iter().zip(instances) {
            let needed_members = self.needed_members(instance, None);
            if let Some(target) = targets.get_mut(role).filter(|target| target.node.as_ref() == Some(node)) {
                let alternatives = vec![(instance.clone(), needed_members)];
                target.predecessors.push(Predecessor {
                    alternatives,
                    first_member: 0,
                    is_mandatory: true,
                    propagates: true,
                    choice: None,
                });
            }
            if let Some(target) = targets.get_mut(instance).filter(|_| self.may_be_on_node(role, node)) {
                target.dependents.push(Dependent {
                    group: role.clone(),
                    first_member: 0,
                    needed_members,
                    is_mandatory: true,
                    has_alternative: false,
                });
            }
        }
    }

    /// Returns true if a group is assigned to a node or may be active there.
    fn may_be_on_node(&self, group: &GroupId, node: &NodeName) -> bool {
        let is_assigned = self.cluster_state.assignments.get(group).is_some_and(|assignment| assignment.node == *node);
        let spec = self.cluster_state.model.group(group);
        is_assigned
            || spec.is_some_and(|spec| {
                spec.resources.iter().any(|member| self.cluster_state.active_flag(&member.id, node).is_some())
            })
    }

    /// Returns how many leading members of a group must be running for an order on `member`, or on the whole group.
    ///
    /// An order on a disabled member needs no handling here, because the placement gives that member's mandatory
    /// dependents no node.
    fn needed_members(&self, id: &GroupId, member: Option<usize>) -> usize {
        let enabled = self
            .cluster_state
            .model
            .group(id)
            .map_or(0, |group| self.cluster_state.overrides.enabled_members(group).len());
        member.map_or(enabled, |member| enabled.min(member + 1)).max(1)
    }

    /// Returns the position from which a group waits for an order on one of its members.
    fn first_waiting_member(&self, member: usize) -> usize {
        if supports_partial_groups(self.cluster_state) { member } else { 0 }
    }

    /// Returns true if `group` is assigned to `node`, and `instance` was assigned there later or is not assigned there
    /// yet. `instance` is a clone instance or a promoted role.
    fn is_assigned_before(&self, group: &GroupId, instance: &GroupId, node: &NodeName) -> bool {
        let on_node =
            |id: &GroupId| self.cluster_state.assignments.get(id).filter(|assignment| assignment.node == *node);
        on_node(group).is_some_and(|assignment| on_node(instance).is_none_or(|other| assignment.id < other.id))
    }

    /// Returns the instances that a start waits for because of `clone-min`, preferring those that are running already. If too few
    /// can run, the placement has given the mandatory dependents no node.
    fn required_instances(&self, pair: &OrderedPair, instances: &[GroupId], targets: &Targets) -> Vec<GroupId> {
        let min = self.model.units[pair.first.unit].meta(&self.model.defaults).min_instances.unwrap_or(0) as usize;
        if min < 2 || instances.len() < 2 || pair.choice.is_some() {
            return Vec::new();
        }

        let is_down = |id: &GroupId| {
            let (group, node) = (self.cluster_state.model.group(id)?, targets.get(id)?.node.as_ref()?);
            Some(!group.resources.iter().all(|member| self.cluster_state.is_started(&member.id, node)))
        };
        let mut placed: Vec<_> = instances.iter().filter_map(|id| Some((is_down(id)?, id))).collect();
        placed.sort();
        placed.into_iter().take(min).map(|(_, id)| id.clone()).collect()
    }

    /// Returns the predecessor's instance on `node` if it is the only instance that can satisfy the order for `then`,
    /// because the two are colocated or interleaved. The placement may have put `then` on that node even though the
    /// instance cannot run.
    fn required_instance<'g>(
        &self,
        pair: &OrderedPair,
        then: &GroupId,
        node: &NodeName,
        firsts: &'g [GroupId],
    ) -> Option<&'g GroupId> {
        let unit = &self.model.units[pair.first.unit];
        let edges = self
            .view
            .model
            .graph
            .edges(self.cluster_state.model.group(then)?.resources.get(pair.then.member.unwrap_or(0))?)?;
        let is_local_order = |edge: &Edge| {
            (edge.action, edge.strength, edge.same_node) == (Action::Start, EdgeStrength::Mandatory, true)
                && unit.members.iter().any(|member| member.id.text == edge.other.resource)
        };

        let id: GroupId =
            edges.start.iter().any(is_local_order).then(|| Instance::OnNode(node.as_str()).id(&unit.id().text))?;
        firsts.iter().find(|first| **first == id)
    }

    fn add_start_order(&self, pair: &OrderedPair, targets: &mut Targets) {
        let (is_mandatory, symmetrical, choice) = (pair.is_requirement(), pair.symmetrical, pair.choice);
        let firsts = self.groups_of(&self.model.units[pair.first.unit], pair.first.promoted);
        let first_member = self.first_waiting_member(pair.then.member.unwrap_or(0));
        let min_instances = self.required_instances(pair, &firsts, targets);

        for then in self.groups_of(&self.model.units[pair.then.unit], pair.then.promoted) {
            let Some(node) = targets.get(&then).map(|target| target.node.clone()) else { continue };
            // If the predecessor has an instance on the dependent's node, the dependent needs that instance.
            let is_local =
                |group: &&GroupId| node.is_some() && targets.get(*group).is_some_and(|target| target.node == node);
            let required = || self.required_instance(pair, &then, node.as_ref()?, &firsts);
            let local = firsts.iter().find(is_local).or_else(required);
            let awaited = local.map_or(&firsts[..], core::slice::from_ref);

            // A dependent that was on the node before the local instance can rely on the other instances, so it is not
            // stopped while the local instance starts.
            let shared = local.filter(|instance| firsts.len() > 1 && is_local(instance)).zip(node.as_ref());
            let came_first = shared.is_some_and(|(instance, node)| self.is_assigned_before(&then, instance, node));
            let serving = if came_first { &firsts[..] } else { awaited };
            let alternatives: Vec<_> =
                serving.iter().map(|first| (first.clone(), self.needed_members(first, pair.first.member))).collect();

            // A member that has just been disabled also waits for its dependents.
            let needed_members = pair.first.member.map_or(ALL_MEMBERS, |member| member + 1);
            // Until a moving dependent has stopped, it relies on other instances than the one on its destination.
            let assignment = self.cluster_state.assignments.get(&then);
            let is_moving = assignment.is_some_and(|assignment| Some(&assignment.node) != node.as_ref());
            let stopping_later = if min_instances.is_empty() && !is_moving { awaited } else { &firsts };
            for id in stopping_later.iter().filter(|_| symmetrical) {
                if let Some(first) = targets.get_mut(id) {
                    first.dependents.push(Dependent {
                        group: then.clone(),
                        first_member,
                        needed_members,
                        is_mandatory,
                        has_alternative: serving.len() > 1 || !awaited.contains(id),
                    });
                }
            }

            let Some(target) = targets.get_mut(&then) else { continue };
            target.predecessors.extend(min_instances.iter().map(|instance| Predecessor {
                alternatives: vec![(instance.clone(), self.needed_members(instance, pair.first.member))],
                first_member,
                is_mandatory,
                propagates: false,
                choice: None,
            }));

            match target.predecessors.iter_mut().find(|predecessor| {
                choice.is_some() && (predecessor.choice, predecessor.first_member) == (choice, first_member)
            }) {
                Some(predecessor) => predecessor.alternatives.extend(alternatives),
                None => target.predecessors.push(Predecessor {
                    alternatives,
                    first_member,
                    is_mandatory,
                    propagates: is_mandatory && symmetrical,
                    choice,
                }),
            }
        }
    }

    /// Adds an order between two stops. For example, the address of a primary database is added after the promotion, but must
    /// stay until after the demotion, because the replicas use it.
    fn add_stop_order(&self, pair: &OrderedPair, targets: &mut Targets) {
        let firsts = self.groups_of(&self.model.units[pair.first.unit], pair.first.promoted);
        let first_member = self.first_waiting_member(pair.first.member.unwrap_or(0));
        for then in self.groups_of(&self.model.units[pair.then.unit], pair.then.promoted) {
            let waits_for_then = |target: &GroupTarget| target.dependents.iter().any(|other| other.group == then);
            let firsts = firsts.iter().filter(|first| !targets.get(*first).is_some_and(waits_for_then));
            let needed_members = self.needed_members(&then, None);
            let dependent = |first: &GroupId| Dependent {
                group: first.clone(),
                first_member,
                needed_members,
                is_mandatory: false,
                has_alternative: false,
            };
            let firsts: Vec<Dependent> = firsts.map(dependent).collect();
            if let Some(target) = targets.get_mut(&then) {
                target.dependents.extend(firsts);
            }
        }
    }
}

/// Fills in the reverse edges of each order.
fn link_neighbours(targets: &mut Targets) {
    let mut links: Vec<(GroupId, GroupId, bool)> = Vec::new();
    for (id, target) in targets.iter() {
        let first = target.predecessors.iter().flat_map(|predecessor| &predecessor.alternatives);
        links.extend(first.map(|(first, _)| (first.clone(), id.clone(), true)));
        links.extend(target.dependents.iter().map(|dependent| (dependent.group.clone(), id.clone(), false)));
    }

    for (id, other, is_successor) in links {
        if let Some(target) = targets.get_mut(&id) {
            if is_successor { target.successors.push(other) } else { target.stops_after.push(other) }
        }
    }
}
