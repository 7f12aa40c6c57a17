//! The rules that keep an action from beginning during another one, on whichever node that runs.

use super::{InstancePhase, InstanceState, JournalChecker, Violation, ViolationKind};
use crate::crm::design::{Constraint, CrmDesign, Role, Score, TopLevelResource};
use crate::crm::journal::{AgentAction, Instance};

/// An action that must complete first: the name of its resource, its phase, and whether only the instance on the same
/// node counts.
type AwaitedAction<'a> = (&'a str, InstancePhase, bool);

impl CrmDesign {
    /// Returns the action for which the start or stop of a resource must wait because of `constraint`.
    fn awaited_action<'a>(
        &self,
        constraint: &'a Constraint,
        unit: &TopLevelResource,
        action: AgentAction,
    ) -> Option<AwaitedAction<'a>> {
        let is_start = action == AgentAction::Start;
        let [first_unit, second_unit] = constraint.units();
        let other =
            if first_unit == unit.name { second_unit } else { (second_unit == unit.name).then_some(first_unit)? };
        match constraint {
            Constraint::Sequence(_, sequence, then) if sequence.stops_first == is_start => {
                // If another order makes that start wait for this stop, only one of the two can be kept.
                let is_contradicted = |constraint: &Constraint| {
                    let awaited =
                        self.unit(other).and_then(|other| self.awaited_action(constraint, other, AgentAction::Start));
                    awaited == Some((&unit.name, InstancePhase::Stopping, false))
                };
                let is_needed_clone = self.unit(other)?.clone.is_some() && self.is_needed_by(other, &unit.name);
                let may_deadlock = !is_start && (is_needed_clone || self.constraints.iter().any(is_contradicted));
                let applies = (*then == unit.name || sequence.is_symmetrical) && !may_deadlock;
                applies.then_some((
                    other,
                    if is_start { InstancePhase::Stopping } else { InstancePhase::Starting },
                    false,
                ))
            }
            Constraint::Colocation(_, Score::Never, _) if is_start => Some((other, InstancePhase::Stopping, true)),
            // Unless the two are tied to one node, all instances of the predecessor count.
            Constraint::Order(first, _, then) if is_start && then.unit == unit.name => {
                let is_plain = first.role == Role::Started && then.role == Role::Started;
                let interleaves = unit.clone.is_some_and(|clone| clone.interleave);
                let is_tied = interleaves || self.colocations(unit).next().is_some();
                (is_plain && !is_tied).then_some((other, InstancePhase::Starting, false))
            }
            _ => None,
        }
    }
}

impl JournalChecker {
    /// Returns true if two top-level resources both need one that has failed in this episode. The next start of either
    /// then waits for the stop of the other.
    fn has_common_failed_predecessor(&self, one: &str, other: &str) -> bool {
        let mut failed =
            self.activity.failed_instances.iter().filter_map(|instance| self.design.primitive(&instance.name));
        failed.any(|(unit, _)| [one, other].iter().all(|later| self.design.is_needed_by(&unit.name, later)))
    }

    pub(super) fn check_sequences(
        &self,
        instance: &Instance,
        action: AgentAction,
        description: &str,
    ) -> Option<Violation> {
        let (unit, _) = self.design.primitive(&instance.name)?;
        // A group begins to start with its first member, and begins to stop with its last.
        let members = unit.enabled_members();
        let leading = if action == AgentAction::Start { members.first() } else { members.last() };
        let is_cut_off = |node: usize| self.isolated_nodes.contains(&node);
        if action == AgentAction::Reload || instance.role != Role::Started || leading?.name != instance.name {
            return None;
        }

        // The cleanup after a failed start does not stop anything that was running.
        if action == AgentAction::Stop && self.states.get(instance).is_some_and(InstanceState::has_never_run) {
            return None;
        }

        let binding =
            self.design.constraints.iter().filter(|constraint| self.previous_design.constraints.contains(constraint));
        let mut waits =
            binding.filter_map(|constraint| Some((constraint, self.design.awaited_action(constraint, unit, action)?)));
        waits.find_map(|(constraint, awaited)| {
            let (name, phase, same_node) = awaited;
            if action == AgentAction::Stop && self.has_common_failed_predecessor(name, &unit.name) {
                return None;
            }
            let (other, _) = self.states.iter().find(|(other, state)| {
                let is_member = self.design.primitive(&other.name).is_some_and(|(unit, _)| unit.name == name);
                (is_member && other.role == Role::Started && state.phase == phase)
                    && (!same_node || other.node == instance.node)
                    && self.design.is_managed(&other.name, other.node)
                    && !self.is_unforeseen_action(other, state, instance.node)
                    && !is_cut_off(other.node)
                    && !is_cut_off(instance.node)
            })?;
            let text = format!("{description} begins while {other} is {phase:?} ({})", constraint.id());
            Some(Violation::new(self.now, ViolationKind::OutOfSequence, text))
        })
    }
}
