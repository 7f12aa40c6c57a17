//! Adds the waits that hold even if the awaited action cannot happen, and derives from them which actions can.
//!
//! Without `interleave` or a colocation, a resource that is ordered after a clone waits for instances that are starting
//! on any node. Unless the order has `symmetrical=false`, instances that must stop on any node also wait for a pending
//! stop of that resource. With `a:start b:stop`, `a` starts first if it is only delayed by another start that is
//! waiting for `b`.

use alloc::collections::BTreeSet;
use alloc::vec;
use alloc::vec::Vec;

use hearth_model::graph::{Action, EdgeStrength};
use hearth_types::NodeName;

use crate::solver::{ActionRef, Node, Slot, Solver, Wait};
use crate::topology::{Need, Order};
use crate::{BlockerKind, Control, Phase, Presence, StopCause};

/// A pending stop of a direct or indirect mandatory dependent.
pub(crate) struct DependentStop {
    pub slot: usize,
    /// True if the dependent cannot keep running without the instance from which it was found.
    pub is_forced: bool,
    /// True for a later member of the same group.
    pub is_member: bool,
}

impl Solver<'_> {
    /// Makes each stop wait for those of its dependents.
    pub(crate) fn add_stop_requirements(&mut self) {
        for (rank, resource) in self.members.iter().enumerate().rev() {
            self.has_stopping_dependent[rank] = self.has_stop_below(*resource);
            for slot in self.slots_of(*resource) {
                if self.slots[slot].stop.is_none() {
                    continue;
                }

                let stop = ActionRef { slot, action: Action::Stop };
                let waits = if self.has_begun(stop) { Vec::new() } else { self.stop_requirements(slot) };
                let (waits, breakable): (Vec<Wait>, Vec<Wait>) =
                    waits.into_iter().partition(|wait| self.follows_ranks(stop, wait));
                self.breakable_waits.extend(breakable.into_iter().map(|wait| (stop, wait)));

                let held = |resource| Wait { kind: BlockerKind::Dependent, resource, slot: None, action: Action::Stop };
                let waits = waits.into_iter().filter(|wait| !self.is_skipped_to_leave(slot, wait));
                let waits: Vec<Wait> = waits.chain(self.slots[slot].held_by.map(held)).collect();
                let is_possible = self.can_act(slot)
                    && !self.slots[slot].is_frozen
                    && waits.iter().all(|wait| self.can_complete(wait));
                self.slots[slot].stop = Some(Node { waits, is_possible });
            }
        }
    }

    fn can_act(&self, slot: usize) -> bool {
        let instance = self.slots[slot].instance;
        matches!(instance.control, Control::Managed | Control::Pinned)
            && matches!(instance.presence, Presence::Online | Presence::Leaving)
    }

    /// Returns true if a stop that cannot happen would keep the node of `slot` from shutting down. The node's executor still
    /// keeps the order of its own instances.
    fn is_skipped_to_leave(&self, slot: usize, wait: &Wait) -> bool {
        self.slots[slot].instance.presence == Presence::Leaving
            && !self.can_complete(wait)
            && !wait.slot.is_some_and(|other| self.is_local(other))
    }

    fn has_stop_below(&self, resource: usize) -> bool {
        let dependents = self.topology.dependents_of(resource).map(|(dependent, ..)| dependent);
        let resource = &self.topology.resources[resource];
        dependents.chain(resource.next).chain(resource.former_followers.iter().copied()).any(|dependent| {
            self.has_stopping_dependent[self.topology.resources[dependent].rank]
                || self.slots_of(dependent).any(|slot| self.slots[slot].stop.is_some())
        })
    }

    fn stop_requirements(&self, slot: usize) -> Vec<Wait> {
        let mut waits = Vec::new();
        for DependentStop { slot: other, is_forced, is_member } in self.dependent_stops(slot) {
            // A node keeps the order of its own instances, even if it does not report their stops.
            let is_ordered_by_node = self.slots[other].instance.node == self.slots[slot].instance.node
                && !self.is_over(ActionRef { slot: other, action: Action::Stop });
            if self.is_stop_expected(other) || (is_forced && (is_ordered_by_node || self.slots[other].is_frozen)) {
                let kind = if is_member { BlockerKind::Member } else { BlockerKind::Dependent };
                waits.push(self.wait_for(kind, other, Action::Stop));
            }
        }

        for order in self.orders(slot, Action::Stop, Action::Stop) {
            let awaited = self.awaited_slots(slot, order, |other| self.is_stop_expected(other));
            waits.extend(awaited.into_iter().map(|other| self.wait_for(BlockerKind::Dependent, other, Action::Stop)));
        }

        waits.retain(|wait| wait.slot.is_some_and(|other| self.slots[other].instance.presence != Presence::Lost));
        waits
    }

    /// Returns true if a stop is pending, and the user of the graph will learn when it has ended. That excludes the steps of a
    /// restart that another node does not report.
    pub(crate) fn is_stop_expected(&self, index: usize) -> bool {
        let Slot { instance, cause, loss, stop, is_frozen, .. } = &self.slots[index];
        let is_visible = self.is_local(index)
            || matches!(cause, Some(StopCause::Placement | StopCause::Undecided))
            || instance.phase == Phase::Failed
            || loss.by_planner;
        stop.is_some() && !is_frozen && is_visible
    }

    /// Returns the nearest pending stops among the mandatory dependents of an instance.
    ///
    /// The search continues through dependents that are not active. The chain would otherwise end at an address that was
    /// removed early, or at a resource that has died. That includes a restart on another node whose stop has ended: its node
    /// waits for the stops behind it, and the planner must see the same waits to find a cycle.
    pub(crate) fn dependent_stops(&self, slot: usize) -> Vec<DependentStop> {
        let (origin, node) = (self.resource_of(slot), &self.slots[slot].instance.node);
        let has_stopped = |slot: usize| self.has_ended(ActionRef { slot, action: Action::Stop });
        let (mut found, mut seen, mut stack) = (Vec::new(), BTreeSet::new(), vec![self.slots[slot].resource]);
        while let Some(index) = stack.pop() {
            let resource = &self.topology.resources[index];
            if !self.has_stopping_dependent[resource.rank] {
                continue;
            }

            for member in resource.next.iter().chain(&resource.former_followers) {
                let group = self.topology.resources[*member].group;
                let is_member = group == origin.group || group.is_none() || origin.group.is_none();
                let is_awaited =
                    |other: &usize| self.slots[*other].stop.is_some() && !self.slots[*other].instance.is_expendable;
                let other = self.slot_on(*member, node).filter(is_awaited);
                found.extend(other.map(|slot| DependentStop {
                    slot,
                    is_forced: self.slots[slot].loss.is_some(),
                    is_member,
                }));
                let is_covered = other.is_some_and(|other| {
                    (self.slots[other].loss.is_some() || self.is_stop_expected(other)) && !has_stopped(other)
                });
                stack.extend((!is_covered && seen.insert(*member)).then_some(*member));
            }

            for (dependent, position, need) in self.topology.dependents_of(index) {
                let is_role = need.vertices == self.topology.vertex_of(dependent).instances.as_slice();
                let mut is_active = false;
                // After a colocation is added, the dependent may still be running on another node.
                let is_astray = |slot: &usize| {
                    let Slot { instance, .. } = &self.slots[*slot];
                    instance.node != *node
                        && instance.control == Control::Managed
                        && instance.presence == Presence::Online
                        && !self.providers(need, &instance.node).any(|other| self.slots[other].instance.is_active())
                };
                let may_stray = need.same_node
                    && !is_role
                    && self.topology.observer.is_none()
                    && self.topology.resources[dependent].home.is_none();
                let astray = self.slots_of(dependent).filter(|slot| may_stray && is_astray(slot));
                for slot in self.slots_on(dependent, need.same_node.then_some(node)).chain(astray) {
                    let other = &self.slots[slot];
                    if other.instance.is_active() && !(is_role && other.instance.is_expendable) {
                        let is_forced = other.lost_needs.contains(&position);
                        found.extend(other.stop.as_ref().map(|_| DependentStop { slot, is_forced, is_member: false }));
                        // An executor cannot tell whether the planner will withdraw a dependent that has lost this need.
                        let is_known = self.is_local(slot)
                            || self.topology.observer.is_none()
                            || other.stop.is_some()
                            || (!is_forced && other.instance.presence == Presence::Online);
                        is_active |= is_known && !has_stopped(slot);
                    }
                }

                let is_reachable = self.topology.resources[dependent].home.as_ref().is_none_or(|home| home == node);
                stack.extend((!is_active && is_reachable && seen.insert(dependent)).then_some(dependent));
            }
        }

        found.retain(|dependent| dependent.slot != slot);
        found
    }

    /// Returns the orders by which `action` of an instance waits for `other_action`, without those of `kind=Serialize`.
    pub(crate) fn orders(&self, slot: usize, action: Action, other_action: Action) -> impl Iterator<Item = &Order> {
        let orders = self.topology.vertex_of(self.slots[slot].resource).orders.iter();
        orders.filter(move |order| {
            (order.action, order.other_action) == (action, other_action) && order.strength != EdgeStrength::Exclusive
        })
    }

    /// Returns the instances with a pending action that an order of `slot` refers to.
    pub(crate) fn awaited_slots(&self, slot: usize, order: &Order, is_pending: impl Fn(usize) -> bool) -> Vec<usize> {
        let node = order.same_node.then_some(&self.slots[slot].instance.node);
        let resources = &self.topology.vertices[order.other].resources;
        let mut found = self.last_pending_in_groups(resources, order.other_action, node, is_pending);
        found.retain(|other| *other != slot);
        found
    }

    /// Returns the instances of `resources` for which `is_pending` holds. If a resource has none, the members that act before
    /// it in its group are used instead, because only part of the group may be starting or stopping.
    pub(crate) fn last_pending_in_groups(
        &self,
        resources: &[usize],
        action: Action,
        node: Option<&NodeName>,
        is_pending: impl Fn(usize) -> bool,
    ) -> Vec<usize> {
        let acts_before = |index: &usize| {
            let resource = &self.topology.resources[*index];
            if action == Action::Start { resource.previous } else { resource.next }
        };

        let mut found = Vec::new();
        for resource in resources {
            let before = found.len();
            for member in core::iter::successors(Some(*resource), acts_before) {
                found.extend(self.slots_on(member, node).filter(|slot| is_pending(*slot)));
                if found.len() > before {
                    break;
                }
            }
        }
        found
    }

    /// Makes each start wait for its mandatory predecessors, and for the stops of the instances that it must not overlap.
    pub(crate) fn add_start_requirements(&mut self) {
        for slot in 0..self.slots.len() {
            if self.slots[slot].start.is_none() {
                continue;
            }

            let mut start = Node { waits: Vec::new(), is_possible: self.can_act(slot) };
            if self.can_start_wait(slot) {
                let waits = self.start_requirements(slot);
                start.is_possible &=
                    !self.slots[slot].instance.is_stalled && waits.iter().all(|wait| self.can_complete(wait));
                start.waits = waits;

                let node = &self.slots[slot].instance.node;
                for need in &self.topology.vertex_of(self.slots[slot].resource).needs {
                    self.add_need(need, node, &mut start);
                }
            }
            self.slots[slot].start = Some(start);
        }
    }

    /// Returns false for a start that is in progress.
    pub(crate) fn can_start_wait(&self, slot: usize) -> bool {
        self.slots[slot].is_expected_to_run() && !self.has_begun(ActionRef { slot, action: Action::Start })
    }

    pub(crate) fn wait_for_earlier_member(&self, slot: usize) -> Option<Wait> {
        let (resource, node) = (self.slots[slot].down_member?, &self.slots[slot].instance.node);
        Some(Wait { kind: BlockerKind::Member, resource, slot: self.slot_on(resource, node), action: Action::Start })
    }

    fn start_requirements(&self, slot: usize) -> Vec<Wait> {
        let (own, resource) = (&self.slots[slot], self.resource_of(slot));
        let node = &own.instance.node;
        let stop_of = |kind, other: usize| self.wait_for(kind, other, Action::Stop);
        let is_active = |other: &usize| *other != slot && self.slots[*other].instance.is_active();

        let mut waits = Vec::from_iter(self.wait_for_earlier_member(slot));
        waits.extend(self.wait_for_colocated_move(slot));
        waits.extend((own.stop.is_some() && !own.is_frozen).then(|| stop_of(BlockerKind::OwnStop, slot)));

        let later = self.dependent_stops(slot).into_iter().filter(|dependent| dependent.is_member);
        let later = later.map(|dependent| dependent.slot).filter(|other| {
            self.slots[*other].must_stop() && self.resource_of(*other).group.is_some() && self.is_stop_expected(*other)
        });
        waits.extend(later.map(|other| stop_of(BlockerKind::Member, other)));

        let removed = resource.former_predecessors.iter().filter_map(|former| self.slot_on(*former, node));
        let removed = removed.filter(|other| self.slots[*other].stop.is_some() && self.can_act(*other));
        waits.extend(removed.map(|other| stop_of(BlockerKind::Removal, other)));

        for order in
            self.orders(slot, Action::Start, Action::Stop).filter(|order| order.strength == EdgeStrength::Mandatory)
        {
            let awaited = self.awaited_slots(slot, order, |other| self.is_stop_expected(other));
            waits.extend(awaited.into_iter().map(|other| stop_of(BlockerKind::Order, other)));
        }

        let replaced = self.blocking_promotions(slot).into_iter().chain(self.replaced_instances(slot));
        waits.extend(replaced.map(|other| stop_of(BlockerKind::Order, other)));

        let is_planner = self.topology.observer.is_none();
        let (kind, scope) = if is_planner { (BlockerKind::Conflict, None) } else { (BlockerKind::Removal, Some(node)) };
        let rivals = resource.conflicts.iter().flat_map(|other| self.slots_on(*other, scope));
        // A resource that owns nothing also stops before it moves, unless its node is lost.
        let is_awaited =
            |other: &usize| resource.is_exclusive || self.slots[*other].instance.presence != Presence::Lost;
        let owners = rivals.chain(self.slots_on(own.resource, scope).filter(is_awaited));
        waits.extend(owners.filter(is_active).map(|other| stop_of(kind, other)));
        waits
    }

    /// Returns the clone instances that must stop before the one in `slot` may start without exceeding `clone-max`.
    fn replaced_instances(&self, slot: usize) -> Vec<usize> {
        let vertex = self.topology.vertex_of(self.slots[slot].resource);
        let Some(limit) = vertex.max_instances.filter(|_| !self.slots[slot].instance.is_active()) else {
            return Vec::new();
        };
        let slots = || vertex.resources.iter().flat_map(|resource| self.slots_of(*resource));

        // Several starts can be released at once, so the earlier ones count as active.
        let occupying = slots().filter(|other| {
            self.slots[*other].instance.is_active()
                || (*other < slot && self.is_possible(ActionRef { slot: *other, action: Action::Start }))
        });
        // An instance that the planner may not withdraw keeps its place, even if the placement has given that to another node.
        let may_be_replaced = |other: &usize| {
            let Slot { instance, stop, .. } = &self.slots[*other];
            let is_fixed = matches!(instance.control, Control::Unmanaged | Control::Pinned);
            (stop.is_some() && !instance.is_wanted) || (instance.is_active() && is_fixed)
        };
        let mut leaving: Vec<usize> = slots().filter(may_be_replaced).collect();
        leaving.sort_by_key(|other| {
            (self.slots[*other].instance.is_wanted, !self.is_possible(ActionRef { slot: *other, action: Action::Stop }))
        });
        leaving.truncate((occupying.count() + 1).saturating_sub(limit));
        leaving
    }

    /// Returns the promotions that must end before the one in `slot` may begin. Two roles on one node would act on the same
    /// process. After an adoption or a change, more instances may be promoted than there are roles. A retained promotion on
    /// the same node does not end, but takes this role over.
    fn blocking_promotions(&self, slot: usize) -> Vec<usize> {
        let (own, vertex) = (&self.slots[slot], self.topology.vertex_of(self.slots[slot].resource));
        let roles = vertex.resources.iter().filter(|_| vertex.instances.is_some());
        let limit = roles.clone().filter(|role| self.topology.resources[**role].group.is_some()).count();

        let others = roles.flat_map(|role| self.slots_of(*role)).filter(|other| *other != slot);
        let mut active: Vec<usize> = others.filter(|other| self.slots[*other].instance.is_active()).collect();
        let is_full = active.len() >= limit && !own.instance.is_assigned;
        active.retain(|other| {
            let other = &self.slots[*other];
            let is_retained = other.stop.is_none() && other.instance.control == Control::Managed;
            match other.instance.node == own.instance.node {
                true => !is_retained || other.instance.is_assigned || self.is_local(slot),
                false => is_full && other.resource != own.resource && !other.instance.is_wanted && !is_retained,
            }
        });
        active
    }

    /// Adds the waits of a start on `node` for a need that is not met.
    fn add_need(&self, need: &Need, node: &NodeName, start: &mut Node) {
        let providers = || self.providers(need, node);
        let will_start = |slot: &usize| self.is_possible(ActionRef { slot: *slot, action: Action::Start });
        let is_restarting_here = |slot: &usize| {
            need.choice.is_none() && self.slots[*slot].instance.node == *node && self.slots[*slot].is_restarting()
        };

        let running = providers().filter(|slot| self.slots[*slot].is_up).count();
        if running >= need.count && !providers().any(|slot| is_restarting_here(&slot)) {
            return;
        }

        // A running provider is up again as soon as the earlier members of its group are.
        let awaited = |slot: usize| match &self.slots[slot] {
            Slot { start: None, stop: None, instance, .. } if instance.phase == Phase::Running => {
                self.wait_for_earlier_member(slot)?.slot
            }
            _ => Some(slot),
        };
        let mut starting: Vec<usize> = providers().filter_map(awaited).filter(will_start).collect();
        starting.sort_by_key(|slot| self.slots[*slot].instance.node != *node);
        let is_stuck_here = providers().filter(is_restarting_here).any(|slot| !will_start(&slot));
        if is_stuck_here || running + starting.len() < need.count {
            let resource = self.preferred_provider(need, node);
            let slot = self.slot_on(resource, node).filter(|slot| self.slots[*slot].instance.is_assigned);
            start.waits.push(Wait { kind: BlockerKind::Predecessor, resource, slot, action: Action::Start });
            start.is_possible = false;
        }
        start
            .waits
            .extend(starting.into_iter().map(|slot| self.wait_for(BlockerKind::Predecessor, slot, Action::Start)));
    }
}
