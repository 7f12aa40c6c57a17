//! Translates the orders between units of resources.crm into orders between groups of the cluster state.

use super::facts::Groups;
use super::{ALL, After, Dependent, Target, Targets, has_limits};
use alloc::vec;
use alloc::vec::Vec;
use hearth_model::OrderedPair;
use hearth_model::graph::{Action, Edge, Strength};
use hearth_types::{GroupId, Instance, NodeName};

impl Groups<'_> {
    /// Adds all order constraints to the targets.
    pub(super) fn add_orders(&self, targets: &mut Targets) {
        let mut pairs = self.model.ordered_pairs();
        // The executor keeps the order within a group.
        pairs.retain(|it| (it.first.unit, it.first.promoted) != (it.then.unit, it.then.promoted));
        pairs.sort_by_key(|it| !it.is_requirement());
        pairs.iter().filter(|it| it.orders(Action::Start)).for_each(|it| self.add_start_order(it, targets));
        pairs.iter().filter(|it| it.orders(Action::Stop)).for_each(|it| self.add_stop_order(it, targets));
        link_neighbours(targets);
    }

    /// Lets the instances of a clone start in the order of their nodes, and stop in reverse.
    pub(super) fn start_one_by_one(&self, instances: &[GroupId], targets: &mut Targets) {
        for (at, id) in instances.iter().enumerate() {
            let Some(target) = targets.get_mut(id) else { continue };
            let needs = self.needed_members(id, None);
            let after = |first: &GroupId| After {
                any: vec![(first.clone(), needs)],
                from: 0,
                is_strict: false,
                propagates: false,
                choice: None,
            };
            let dependent = |later: &GroupId| Dependent {
                group: later.clone(),
                from: 0,
                needs,
                is_strict: false,
                has_alternative: false,
            };
            target.after.extend(instances[..at].iter().map(after));
            target.before.extend(instances[at + 1..].iter().map(dependent));
        }
    }

    /// Lets an instance be promoted while it is running, and demoted before it stops.
    pub(super) fn order_role(&self, right: &GroupId, instances: &[GroupId], targets: &mut Targets) {
        for (node, instance) in self.record.node_order.iter().zip(instances) {
            let needs = self.needed_members(instance, None);
            if let Some(target) = targets.get_mut(right).filter(|target| target.node.as_ref() == Some(node)) {
                let any = vec![(instance.clone(), needs)];
                target.after.push(After { any, from: 0, is_strict: true, propagates: true, choice: None });
            }
            if let Some(target) = targets.get_mut(instance).filter(|_| self.may_hold(right, node)) {
                target.before.push(Dependent {
                    group: right.clone(),
                    from: 0,
                    needs,
                    is_strict: true,
                    has_alternative: false,
                });
            }
        }
    }

    /// Returns true if a group is assigned to a node or may be active there.
    fn may_hold(&self, group: &GroupId, node: &NodeName) -> bool {
        let is_there = self.record.assignments.get(group).is_some_and(|assignment| assignment.node == *node);
        let spec = self.record.model.group(group);
        is_there || spec.is_some_and(|spec| spec.resources.iter().any(|it| self.record.flag(&it.id, node).is_some()))
    }

    /// Returns how many leading members of a group must be running for an order on `member`, or on the whole group.
    ///
    /// An order on a disabled member is not decided here: the placement gives its mandatory dependents no node.
    fn needed_members(&self, id: &GroupId, member: Option<usize>) -> usize {
        let enabled = self.record.model.group(id).map_or(0, |group| self.record.overrides.enabled_members(group).len());
        member.map_or(enabled, |member| enabled.min(member + 1)).max(1)
    }

    /// Returns the position from which a group waits for an order on one of its members.
    fn first_waiting(&self, member: usize) -> usize {
        if has_limits(self.record) { member } else { 0 }
    }

    /// Returns true if a group has had `node` for longer than an instance or a promoted role that should be there too.
    fn is_assigned_before(&self, group: &GroupId, instance: &GroupId, node: &NodeName) -> bool {
        let on_node = |id: &GroupId| self.record.assignments.get(id).filter(|assignment| assignment.node == *node);
        on_node(group).is_some_and(|own| on_node(instance).is_none_or(|other| own.id < other.id))
    }

    /// Returns the instances that a start waits for because of `clone-min`, preferring those that are running already. If too few
    /// can run, the placement has given the mandatory dependents no node.
    fn required_instances(&self, before: &OrderedPair, instances: &[GroupId], targets: &Targets) -> Vec<GroupId> {
        let min = self.model.units[before.first.unit].meta(&self.model.defaults).min_instances.unwrap_or(0) as usize;
        if min < 2 || instances.len() < 2 || before.choice.is_some() {
            return Vec::new();
        }
        let is_down = |id: &GroupId| {
            let (group, node) = (self.record.model.group(id)?, targets.get(id)?.node.as_ref()?);
            Some(!group.resources.iter().all(|member| self.record.is_started(&member.id, node)))
        };
        let mut placed: Vec<_> = instances.iter().filter_map(|id| Some((is_down(id)?, id))).collect();
        placed.sort();
        placed.into_iter().take(min).map(|(_, id)| id.clone()).collect()
    }

    /// Returns the instance on `node` if no other one can serve `then`, because the two are colocated or interleaved. The placement
    /// may have put `then` there although that instance cannot run.
    fn required_instance<'g>(
        &self,
        before: &OrderedPair,
        then: &GroupId,
        node: &NodeName,
        firsts: &'g [GroupId],
    ) -> Option<&'g GroupId> {
        let unit = &self.model.units[before.first.unit];
        let edges = self
            .view
            .model
            .graph
            .edges(self.record.model.group(then)?.resources.get(before.then.member.unwrap_or(0))?)?;
        let is_tied = |edge: &Edge| {
            (edge.action, edge.strength, edge.same_node) == (Action::Start, Strength::Mandatory, true)
                && unit.members.iter().any(|member| member.id.text == edge.other.resource)
        };
        let id: GroupId =
            edges.start.iter().any(is_tied).then(|| Instance::OnNode(node.as_str()).id(&unit.id().text))?;
        firsts.iter().find(|first| **first == id)
    }

    fn add_start_order(&self, before: &OrderedPair, targets: &mut Targets) {
        let (is_strict, and_back, choice) = (before.is_requirement(), before.and_back, before.choice);
        let firsts = self.all(&self.model.units[before.first.unit], before.first.promoted);
        let from = self.first_waiting(before.then.member.unwrap_or(0));
        let quorum = self.required_instances(before, &firsts, targets);
        for then in self.all(&self.model.units[before.then.unit], before.then.promoted) {
            let Some(node) = targets.get(&then).map(|target| target.node.clone()) else { continue };
            // If there is an instance on its own node, that is the one it needs.
            let beside =
                |group: &&GroupId| node.is_some() && targets.get(*group).is_some_and(|target| target.node == node);
            let required = || self.required_instance(before, &then, node.as_ref()?, &firsts);
            let local = firsts.iter().find(beside).or_else(required);
            let awaited = local.map_or(&firsts[..], core::slice::from_ref);
            // A dependent that was there before that instance is served by the others, and is not stopped while it starts.
            let shared = local.filter(|it| firsts.len() > 1 && beside(it)).zip(node.as_ref());
            let came_first = shared.is_some_and(|(it, node)| self.is_assigned_before(&then, it, node));
            let serving = if came_first { &firsts[..] } else { awaited };
            let any: Vec<_> =
                serving.iter().map(|first| (first.clone(), self.needed_members(first, before.first.member))).collect();
            // A member that has just been disabled also waits for its dependents.
            let needs = before.first.member.map_or(ALL, |member| member + 1);
            for id in if quorum.is_empty() { awaited } else { &firsts }.iter().filter(|_| and_back) {
                if let Some(first) = targets.get_mut(id) {
                    first.before.push(Dependent {
                        group: then.clone(),
                        from,
                        needs,
                        is_strict,
                        has_alternative: serving.len() > 1 || !awaited.contains(id),
                    });
                }
            }
            let Some(target) = targets.get_mut(&then) else { continue };
            target.after.extend(quorum.iter().map(|instance| After {
                any: vec![(instance.clone(), self.needed_members(instance, before.first.member))],
                from,
                is_strict,
                propagates: false,
                choice: None,
            }));
            match target.after.iter_mut().find(|after| choice.is_some() && (after.choice, after.from) == (choice, from))
            {
                Some(after) => after.any.extend(any),
                None => target.after.push(After { any, from, is_strict, propagates: is_strict && and_back, choice }),
            }
        }
    }

    /// Adds an order between two stops. For example, the address of a primary database is added after the promotion, but must
    /// stay until after the demotion, because the replicas use it.
    fn add_stop_order(&self, end: &OrderedPair, targets: &mut Targets) {
        let firsts = self.all(&self.model.units[end.first.unit], end.first.promoted);
        let from = self.first_waiting(end.first.member.unwrap_or(0));
        for then in self.all(&self.model.units[end.then.unit], end.then.promoted) {
            let waits_for_then = |target: &Target| target.before.iter().any(|other| other.group == then);
            let firsts = firsts.iter().filter(|first| !targets.get(*first).is_some_and(waits_for_then));
            let needs = self.needed_members(&then, None);
            let dependent = |first: &GroupId| Dependent {
                group: first.clone(),
                from,
                needs,
                is_strict: false,
                has_alternative: false,
            };
            let firsts: Vec<Dependent> = firsts.map(dependent).collect();
            if let Some(target) = targets.get_mut(&then) {
                target.before.extend(firsts);
            }
        }
    }
}

/// Fills in the reverse edges of each order.
fn link_neighbours(targets: &mut Targets) {
    let mut ties: Vec<(GroupId, GroupId, bool)> = Vec::new();
    for (id, target) in targets.iter() {
        let first = target.after.iter().flat_map(|after| &after.any);
        ties.extend(first.map(|(first, _)| (first.clone(), id.clone(), true)));
        ties.extend(target.before.iter().map(|later| (later.group.clone(), id.clone(), false)));
    }
    for (id, other, is_behind) in ties {
        if let Some(target) = targets.get_mut(&id) {
            if is_behind { target.behind.push(other) } else { target.ahead.push(other) }
        }
    }
}
