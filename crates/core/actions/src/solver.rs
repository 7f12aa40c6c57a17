//! The working data for evaluating one component, and the sequence of the passes over it.

use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;
use core::ops::{BitOrAssign, Range};

use hearth_model::graph::Action;
use hearth_types::NodeName;

use crate::postponement::PostponedStops;
use crate::topology::{Need, Resource, Topology};
use crate::{BlockerKind, Instance, Phase, StopCause, Verdict};

/// An action of a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ActionRef {
    pub slot: usize,
    pub action: Action,
}

/// An action that another action waits for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wait {
    pub kind: BlockerKind,
    pub resource: usize,
    /// The instance of `resource`, or `None` if it has no suitable one.
    pub slot: Option<usize>,
    pub action: Action,
}

/// A pending action.
#[derive(Clone, Debug, Default)]
pub(crate) struct Node {
    pub waits: Vec<Wait>,
    /// False if the action, or one that it must wait for, cannot happen.
    pub is_possible: bool,
}

/// An instance, with the facts that the passes derive.
#[derive(Clone, Debug)]
pub(crate) struct Slot<'a> {
    pub resource: usize,
    pub instance: &'a Instance,
    /// The instance's own reason to stop, unless its restart is postponed or its node is ignored.
    pub cause: Option<StopCause>,
    /// The interruption by its predecessors.
    pub loss: Interruption,
    /// The first predecessor that interrupts it.
    pub lost_predecessor: Option<usize>,
    /// The positions of the needs that are lost.
    pub lost_needs: Vec<usize>,
    /// The interruption of its dependents in other groups.
    pub effect: Interruption,
    /// The interruption of the next member of its group.
    pub member_effect: Interruption,
    /// The nearest earlier member of its group that is not up, as a resource.
    pub down_member: Option<usize>,
    /// True if it and the earlier members of its group are running, and will keep running.
    pub is_up: bool,
    /// True if it would have to stop, but Hearth may not stop it.
    pub is_frozen: bool,
    /// The index of a dependent resource that cannot stop, and so postpones a move. The stop stays pending, but stops no dependents.
    pub held_by: Option<usize>,
    pub start: Option<Node>,
    pub stop: Option<Node>,
}

pub(crate) struct Solver<'a> {
    pub topology: &'a Topology,
    /// The resources of the component, by rank.
    pub members: &'a [usize],
    /// The instances, by the rank of their resources.
    pub slots: Vec<Slot<'a>>,
    /// For each rank, the index of its first slot. A last entry holds the number of slots.
    offsets: Vec<usize>,
    /// For each rank, true if a direct or indirect dependent has a pending stop.
    pub has_stopping_dependent: Vec<bool>,
    /// For each set of colocated resources whose move is postponed, one of their slots.
    pub held_sets: BTreeMap<usize, usize>,
    /// The waits that could close a cycle, each with the action that waits.
    pub breakable_waits: Vec<(ActionRef, Wait)>,
}

/// Returns the verdicts for each resource of a component.
pub(crate) fn solve(topology: &Topology, members: &[usize], instances: &[Vec<Instance>]) -> Vec<Vec<Verdict>> {
    let mut postponed = PostponedStops::new();
    let mut solver = Solver::new(topology, members, instances, &postponed);
    // A postponed stop may in turn postpone those of its predecessors.
    while solver.postpone_stops(&mut postponed) {
        solver = Solver::new(topology, members, instances, &postponed);
    }

    solver.add_start_requirements();
    solver.add_delays();
    solver.add_breakable_waits();
    solver.add_serialization();
    solver.verdicts(&postponed)
}

impl Slot<'_> {
    pub(crate) fn node(&self, action: Action) -> Option<&Node> {
        if action == Action::Start { self.start.as_ref() } else { self.stop.as_ref() }
    }

    /// Returns true if the instance should run, or if its node is still trying to run it. Other actions on that node wait for such
    /// a start until the planner has withdrawn it.
    pub(crate) fn is_expected_to_run(&self) -> bool {
        let instance = self.instance;
        instance.is_wanted
            || (instance.is_assigned && instance.phase != Phase::Running && self.cause == Some(StopCause::Placement))
    }

    /// Returns true if the instance is running, and has no stop that Hearth may perform.
    pub(crate) fn keeps_running(&self, has_stop: bool) -> bool {
        let is_held = self.held_by.is_some() && !self.loss.is_some();
        self.instance.phase == Phase::Running && (!has_stop || self.is_frozen || is_held)
    }

    /// Returns true if the instance will certainly stop.
    pub(crate) fn must_stop(&self) -> bool {
        self.stop.is_some() && !self.is_frozen && (self.cause != Some(StopCause::Undecided) || self.loss.is_some())
    }
}

impl Wait {
    /// Returns the awaited action, or `None` if the resource has no instance that could perform it.
    pub(crate) fn target(&self) -> Option<ActionRef> {
        Some(ActionRef { slot: self.slot?, action: self.action })
    }
}

impl<'a> Solver<'a> {
    /// Derives the pending actions, and which stops can happen.
    fn new(
        topology: &'a Topology,
        members: &'a [usize],
        instances: &'a [Vec<Instance>],
        postponed: &PostponedStops,
    ) -> Solver<'a> {
        let (mut slots, mut offsets) = (Vec::with_capacity(members.len()), Vec::with_capacity(members.len() + 1));
        for resource in members {
            offsets.push(slots.len());
            slots.extend(instances[*resource].iter().map(|instance| Slot {
                resource: *resource,
                instance,
                cause: instance.stop_cause,
                loss: Interruption::NONE,
                lost_predecessor: None,
                lost_needs: Vec::new(),
                effect: Interruption::NONE,
                member_effect: Interruption::NONE,
                down_member: None,
                is_up: false,
                is_frozen: false,
                held_by: None,
                start: None,
                stop: None,
            }));
        }
        offsets.push(slots.len());
        let mut held_sets = BTreeMap::new();
        for (index, dependent) in postponed {
            let slot = &mut slots[*index];
            if slot.cause == Some(StopCause::Placement) {
                slot.held_by = Some(*dependent);
                held_sets.extend(topology.resources[slot.resource].colocation_set.map(|set| (set, *index)));
            } else {
                slot.cause = None;
            }
        }

        let has_stopping_dependent = vec![false; members.len()];
        let mut solver = Solver {
            topology,
            members,
            slots,
            offsets,
            has_stopping_dependent,
            held_sets,
            breakable_waits: Vec::new(),
        };
        solver.propagate_interruptions();
        solver.add_stop_requirements();
        solver
    }

    pub(crate) fn resource_of(&self, slot: usize) -> &'a Resource {
        &self.topology.resources[self.slots[slot].resource]
    }

    pub(crate) fn slots_of(&self, resource: usize) -> Range<usize> {
        let rank = self.topology.resources[resource].rank;
        self.offsets[rank]..self.offsets[rank + 1]
    }

    /// Returns the slots of a resource, or only the one on `node` if that is given.
    pub(crate) fn slots_on<'s>(
        &'s self,
        resource: usize,
        node: Option<&'s NodeName>,
    ) -> impl Iterator<Item = usize> + 's {
        self.slots_of(resource).filter(move |slot| node.is_none_or(|node| self.slots[*slot].instance.node == *node))
    }

    pub(crate) fn slot_on(&self, resource: usize, node: &NodeName) -> Option<usize> {
        self.slots_on(resource, Some(node)).next()
    }

    /// Returns the slots that can satisfy a need of an instance on `node`.
    pub(crate) fn providers<'s>(&'s self, need: &'s Need, node: &'s NodeName) -> impl Iterator<Item = usize> + 's {
        self.topology.providers(need).flat_map(move |resource| self.slots_on(resource, need.same_node.then_some(node)))
    }

    /// Returns true if the executor that uses the graph runs this instance.
    pub(crate) fn is_local(&self, slot: usize) -> bool {
        self.topology.observer.as_ref() == Some(&self.slots[slot].instance.node)
    }

    /// Returns true if the action is known to be in progress.
    pub(crate) fn has_begun(&self, ActionRef { slot, action }: ActionRef) -> bool {
        let phase = if action == Action::Start { Phase::Starting } else { Phase::Stopping };
        self.slots[slot].instance.phase == phase && self.is_local(slot)
    }

    /// Returns true for the stop of a restart on another node, if that node has reported its end.
    pub(crate) fn has_ended(&self, ActionRef { slot, action }: ActionRef) -> bool {
        action == Action::Stop
            && self.slots[slot].instance.phase == Phase::Restarting
            && self.resource_of(slot).is_observed
    }

    /// Returns true if a stop has ended, and the planner will not withdraw its instance either. Nothing waits for such a stop.
    pub(crate) fn is_over(&self, action: ActionRef) -> bool {
        self.has_ended(action) && !self.is_stop_expected(action.slot)
    }

    /// Returns true if the instance's node can perform the action without a further decision of the planner.
    pub(crate) fn is_released(&self, ActionRef { slot, action }: ActionRef) -> bool {
        let Slot { instance, cause, loss, .. } = &self.slots[slot];
        match action {
            Action::Start => instance.is_assigned || instance.phase == Phase::Starting,
            Action::Stop => {
                let is_restart = matches!(cause, Some(StopCause::Repair | StopCause::Change | StopCause::Failure));
                !instance.is_assigned || loss.by_node || is_restart
            }
        }
    }

    pub(crate) fn node(&self, action: ActionRef) -> Option<&Node> {
        self.slots[action.slot].node(action.action)
    }

    pub(crate) fn node_mut(&mut self, ActionRef { slot, action }: ActionRef) -> Option<&mut Node> {
        if action == Action::Start { self.slots[slot].start.as_mut() } else { self.slots[slot].stop.as_mut() }
    }

    pub(crate) fn is_possible(&self, action: ActionRef) -> bool {
        self.node(action).is_some_and(|node| node.is_possible)
    }

    pub(crate) fn can_complete(&self, wait: &Wait) -> bool {
        wait.target().is_some_and(|target| self.is_possible(target))
    }

    pub(crate) fn wait_for(&self, kind: BlockerKind, slot: usize, action: Action) -> Wait {
        Wait { kind, resource: self.slots[slot].resource, slot: Some(slot), action }
    }

    /// Returns all pending actions: the stops from the highest rank down, then the starts from the lowest rank up. Each comes
    /// after the actions of its own group that it waits for.
    pub(crate) fn pending_actions(&self) -> Vec<ActionRef> {
        let stops = (0..self.slots.len()).rev().map(|slot| ActionRef { slot, action: Action::Stop });
        let starts = (0..self.slots.len()).map(|slot| ActionRef { slot, action: Action::Start });
        stops.chain(starts).filter(|action| self.node(*action).is_some()).collect()
    }

    /// Returns the position of an action in the sequence of [`Solver::pending_actions`], counting those that are not pending.
    pub(crate) fn position(&self, ActionRef { slot, action }: ActionRef) -> usize {
        if action == Action::Stop { self.slots.len() - 1 - slot } else { self.slots.len() + slot }
    }
}

/// The way in which an instance is forced to stop with a predecessor.
///
/// A node stops its instances for causes on that node, even without a quorum. All other stops are left to the planner. If
/// the planner also withdrew an instance that its node restarts, that entry could arrive late and stop it a second time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Interruption {
    /// True if the node sees the cause, and stops the instance.
    pub by_node: bool,
    /// True if the planner must withdraw the instance.
    pub by_planner: bool,
    /// True if a node has decided the stop, as for a restart in place. The planner then withdraws the dependents on other nodes
    /// only afterwards.
    pub is_unplanned: bool,
}

impl Interruption {
    pub(crate) const NONE: Interruption = Interruption { by_node: false, by_planner: false, is_unplanned: false };
    pub(crate) const RESTART: Interruption = Interruption { by_node: true, by_planner: false, is_unplanned: true };

    pub(crate) fn is_some(self) -> bool {
        self.by_node || self.by_planner
    }
}

impl BitOrAssign for Interruption {
    fn bitor_assign(&mut self, other: Interruption) {
        self.by_node |= other.by_node;
        self.by_planner |= other.by_planner;
        self.is_unplanned |= other.is_unplanned;
    }
}
