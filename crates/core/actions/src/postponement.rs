//! Postpones the moves, and the restarts for a changed definition, that a dependent prevents because it cannot stop. The other
//! dependents would otherwise be down for as long as that lasts.

use alloc::collections::BTreeMap;

use hearth_model::graph::Action;

use crate::solver::{Slot, Solver, Wait};
use crate::{BlockerKind, Phase, Presence, StopCause};

/// The slots whose stop is postponed, each with the index of the resource that prevents it.
pub(crate) type PostponedStops = BTreeMap<usize, usize>;

impl Solver<'_> {
    /// Adds the stops that must be postponed. Returns true if it has found a new one.
    pub(crate) fn postpone_stops(&self, postponed: &mut PostponedStops) -> bool {
        let count = postponed.len();
        for (index, slot) in self.slots.iter().enumerate() {
            let dependent = if self.is_moving(index) {
                // A silent node will soon return or be lost.
                let root = self.root_obstacle(index).filter(|root| root.instance.presence == Presence::Online);
                let colocated = self.held_colocated_slot(index).map(|held| &self.slots[held]);
                let colocated = colocated.filter(|held| held.instance.node == slot.instance.node);
                root.map(|root| root.resource).or_else(|| colocated?.held_by)
            } else if slot.cause == Some(StopCause::Change) && !slot.loss.is_some() {
                self.root_obstacle(index).map(|root| root.resource)
            } else {
                None
            };
            if let Some(dependent) = dependent {
                postponed.entry(index).or_insert(dependent);
            }
        }
        postponed.len() > count
    }

    /// Returns the wait that keeps an instance from starting apart from a colocated resource whose move is postponed.
    pub(crate) fn wait_for_colocated_move(&self, slot: usize) -> Option<Wait> {
        let held = self.held_colocated_slot(slot)?;
        let is_apart = self.slots[held].instance.node != self.slots[slot].instance.node;
        is_apart.then(|| self.wait_for(BlockerKind::Order, held, Action::Stop))
    }

    fn held_colocated_slot(&self, slot: usize) -> Option<usize> {
        self.held_sets.get(&self.resource_of(slot).colocation_set?).copied()
    }

    /// Returns the last instance in the chain of impossible stops that the stop of `slot` is waiting for.
    fn root_obstacle(&self, slot: usize) -> Option<&Slot<'_>> {
        let obstacle = |slot: &usize| {
            let waits = &self.slots[*slot].stop.as_ref()?.waits;
            waits.iter().find(|wait| !self.can_complete(wait))?.slot
        };
        Some(&self.slots[core::iter::successors(obstacle(&slot), obstacle).last()?])
    }

    /// Returns true if the planner is about to withdraw a running instance in order to start it on another node.
    fn is_moving(&self, slot: usize) -> bool {
        let Slot { resource, instance, cause, .. } = self.slots[slot];
        self.topology.observer.is_none()
            && (cause, instance.phase, instance.presence)
                == (Some(StopCause::Placement), Phase::Running, Presence::Online)
            && instance.is_assigned
            && !instance.is_migrating
            && self.slots_of(resource).any(|other| other != slot && self.slots[other].instance.is_wanted)
    }
}
