//! Adds the waits that only delay an action. They are left out if the awaited action cannot happen.

use alloc::vec;
use alloc::vec::Vec;

use hearth_model::graph::{Action, EdgeStrength};

use crate::solver::{ActionRef, Solver, Wait};
use crate::{BlockerKind, Phase, StopCause};

impl Solver<'_> {
    pub(crate) fn add_delays(&mut self) {
        let is_stopping = |slot: &usize| self.slots[*slot].must_stop() && self.will_happen(*slot, Action::Stop);
        let stopping: Vec<usize> = (0..self.slots.len()).filter(is_stopping).collect();

        for action in self.pending_actions() {
            let waits = match action.action {
                Action::Start if self.can_start_wait(action.slot) => self.start_delays(action.slot, &stopping),
                Action::Stop if !self.has_begun(action) && !self.restarts_in_vain(action.slot) => {
                    self.stop_delays(action.slot)
                }
                _ => continue,
            };
            waits.into_iter().for_each(|wait| self.add_delay(action, wait));
        }

        (0..self.slots.len()).for_each(|slot| self.add_migration(slot));
    }

    /// Returns true if a node is restarting or recovering an instance that should leave it. Delaying the withdrawal would not
    /// delay the stop, but only let the instance start there again.
    fn restarts_in_vain(&self, slot: usize) -> bool {
        let instance = self.slots[slot].instance;
        matches!(instance.phase, Phase::Failed | Phase::Restarting) && !instance.is_wanted
    }

    fn will_happen(&self, slot: usize, action: Action) -> bool {
        let is_expected = match action {
            Action::Start => self.topology.observer.is_none() || self.is_released(ActionRef { slot, action }),
            Action::Stop => self.is_stop_expected(slot),
        };
        is_expected && self.is_possible(ActionRef { slot, action })
    }

    /// Returns the waits of `action` for the pending `other_action`s that its order constraints name.
    fn ordered_waits(&self, slot: usize, action: Action, other_action: Action) -> impl Iterator<Item = Wait> {
        let kind = if action == other_action { BlockerKind::Predecessor } else { BlockerKind::Order };
        let awaited = self
            .orders(slot, action, other_action)
            .flat_map(move |order| self.awaited_slots(slot, order, |other| self.will_happen(other, other_action)));
        awaited.map(move |other| self.wait_for(kind, other, other_action))
    }

    /// Returns the waits for the pending `action`s of `resources` on any node.
    fn waits_for_all(&self, kind: BlockerKind, resources: &[usize], action: Action) -> impl Iterator<Item = Wait> {
        let awaited = self.last_pending_in_groups(resources, action, None, |other| self.will_happen(other, action));
        awaited.into_iter().map(move |other| self.wait_for(kind, other, action))
    }

    /// Returns the delays of a start. `stopping` holds the slots whose stop will happen.
    fn start_delays(&self, slot: usize, stopping: &[usize]) -> Vec<Wait> {
        let (own, resource) = (&self.slots[slot], self.resource_of(slot));
        let mut waits: Vec<Wait> = self.ordered_waits(slot, Action::Start, Action::Start).collect();
        waits.extend(self.ordered_waits(slot, Action::Start, Action::Stop));
        waits.extend(self.waits_for_all(BlockerKind::Predecessor, &resource.starts_after, Action::Start));

        // A dependent that has lost this instance must not keep running with the state of its previous life.
        let stale =
            self.dependent_stops(slot).into_iter().filter(|dependent| dependent.is_forced && !dependent.is_member);
        // A node also waits for the local stops that it does not report. The planner must know that to find a cycle.
        let is_awaited =
            |other: &usize| match own.instance.is_assigned && self.slots[*other].instance.node == own.instance.node {
                true => self.is_possible(ActionRef { slot: *other, action: Action::Stop }),
                false => self.will_happen(*other, Action::Stop),
            };
        let stale = stale.map(|dependent| dependent.slot).filter(is_awaited);
        waits.extend(stale.map(|other| self.wait_for(BlockerKind::StaleDependent, other, Action::Stop)));

        // The instance with the newest data often starts slowest, and has no promotion score until then. A failed instance is
        // not awaited, because the promotion may be its failover.
        if let Some(instances) = self.topology.vertex_of(own.resource).instances.filter(|_| !own.instance.is_assigned) {
            let instances = &self.topology.vertices[instances].resources;
            let has_not_failed = |wait: &Wait| wait.slot.is_some_and(|other| !self.slots[other].instance.has_failed);
            waits.extend(
                self.waits_for_all(BlockerKind::PromotionScore, instances, Action::Start).filter(has_not_failed),
            );
        }

        // It is enough to wait for one stop at a time.
        let first_stop_here = |matches: &dyn Fn(usize) -> bool| {
            stopping
                .iter()
                .copied()
                .find(|other| matches(*other) && self.slots[*other].instance.node == own.instance.node)
        };
        if resource.is_replacement {
            let removed = first_stop_here(&|other| self.resource_of(other).group.is_none());
            waits.extend(removed.map(|other| self.wait_for(BlockerKind::Removal, other, Action::Stop)));
        }
        if resource.uses_capacity && !own.instance.is_assigned {
            let leaving = first_stop_here(&|other| {
                let frees_capacity = self.resource_of(other).uses_capacity && !self.slots[other].instance.is_wanted;
                frees_capacity && self.resource_of(other).group != resource.group
            });
            waits.extend(leaving.map(|other| self.wait_for(BlockerKind::Order, other, Action::Stop)));
        }
        waits
    }

    fn stop_delays(&self, slot: usize) -> Vec<Wait> {
        let own = &self.slots[slot];
        let mut waits: Vec<Wait> = self.ordered_waits(slot, Action::Stop, Action::Start).collect();
        waits.extend(self.waits_for_all(BlockerKind::Dependent, &self.resource_of(slot).stops_after, Action::Stop));

        // A primary that outlives its replicas would acknowledge writes that exist only on its own disk.
        let is_dead = own.cause == Some(StopCause::Failure)
            && if self.is_local(slot) { own.instance.phase != Phase::Running } else { own.instance.has_failed };
        if let Some(role) = self.topology.vertex_of(own.resource).role.filter(|_| !is_dead) {
            let is_elsewhere =
                |wait: &Wait| wait.slot.is_some_and(|other| self.slots[other].instance.node != own.instance.node);
            let roles = &self.topology.vertices[role].resources;
            waits.extend(self.waits_for_all(BlockerKind::Demotion, roles, Action::Stop).filter(is_elsewhere));
        }

        waits.retain(|wait| wait.slot != Some(slot));
        waits
    }

    /// Makes a planned live migration wait for everything that the start on its destination waits for. The stop on the source
    /// stands for the whole migration.
    fn add_migration(&mut self, source: usize) {
        let own = &self.slots[source];
        if !own.instance.is_migrating || own.instance.is_wanted || !own.instance.is_assigned || own.effect.is_some() {
            return;
        }

        let slots = self.slots_of(own.resource);
        let fixed = slots.clone().filter_map(|slot| self.slots[slot].start.as_ref()).flat_map(|start| &start.waits);
        let breakable = self
            .breakable_waits
            .iter()
            .filter(|(start, _)| start.action == Action::Start && slots.contains(&start.slot));
        let waits: Vec<Wait> =
            fixed.chain(breakable.map(|(_, wait)| wait)).filter(|wait| wait.kind.is_outer()).copied().collect();
        waits.into_iter().for_each(|wait| self.add_wait(ActionRef { slot: source, action: Action::Stop }, wait));
    }

    /// Lets only one of the actions that `kind=Serialize` relates proceed. This must be the last pass.
    ///
    /// An action waits only for one that is in progress, or that is ready and comes first in a fixed sequence. Such a wait cannot
    /// close a cycle.
    pub(crate) fn add_serialization(&mut self) {
        let (actions, mut is_ready) = (self.pending_actions(), vec![false; 2 * self.slots.len()]);
        let mut is_released = is_ready.clone();
        for action in &actions {
            let is_ready_member = |wait: &Wait| {
                matches!(wait.kind, BlockerKind::Member | BlockerKind::OwnStop)
                    && wait.target().is_some_and(|target| is_ready[self.position(target)])
            };
            let is_next =
                self.node(*action).is_some_and(|node| node.is_possible && node.waits.iter().all(is_ready_member));
            is_ready[self.position(*action)] = is_next;

            // An action must not come before one that it is waiting for.
            let mut awaited = self.node(*action).into_iter().flat_map(|node| &node.waits).filter_map(Wait::target);
            is_released[self.position(*action)] =
                self.is_released(*action) && (!is_next || awaited.all(|target| is_released[self.position(target)]));
        }

        let precedence =
            |action: ActionRef| (!self.has_begun(action), !is_released[self.position(action)], self.position(action));
        let rival_of = |action: ActionRef| {
            let (own, resource) = (&self.slots[action.slot], self.resource_of(action.slot));
            let orders = self.topology.vertex_of(own.resource).orders.iter();
            let orders =
                orders.filter(|order| order.strength == EdgeStrength::Exclusive && order.action == action.action);
            // An executor cannot tell whether an action on another node has begun.
            let scope = self.topology.observer.as_ref().map(|_| &own.instance.node);
            let others = orders.flat_map(|order| &self.topology.vertices[order.other].resources);
            let others = others.filter(|other| self.topology.resources[**other].group != resource.group);

            let slots = others.flat_map(|other| self.slots_on(*other, scope));
            slots.flat_map(|slot| [Action::Stop, Action::Start].map(|action| ActionRef { slot, action })).find(
                |other| {
                    let is_due = is_ready[self.position(*other)] && self.will_happen(other.slot, other.action);
                    (is_due || self.has_begun(*other)) && precedence(*other) < precedence(action)
                },
            )
        };

        let rivals: Vec<(ActionRef, ActionRef)> =
            actions.iter().filter_map(|action| Some((*action, rival_of(*action)?))).collect();
        for (action, rival) in rivals {
            let wait = self.wait_for(BlockerKind::Order, rival.slot, rival.action);
            self.node_mut(action).into_iter().for_each(|node| node.waits.push(wait));
        }
    }
}
