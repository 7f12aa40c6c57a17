//! The rules that keep an action from beginning during another one, on whichever node that runs.

use super::{InstanceState, JournalChecker, Phase, Violation, ViolationKind};
use crate::crm::design::{Constraint, Design, Role, Score, Unit};
use crate::crm::journal::{Action, Instance};

/// The unit whose action must have completed, the phase of that action, and whether only the instance on the same node
/// counts.
type Awaited<'a> = (&'a str, Phase, bool);

impl Design {
    /// Returns the action that a constraint makes the start or stop of a unit wait for.
    fn awaited<'a>(&self, constraint: &'a Constraint, unit: &Unit, action: Action) -> Option<Awaited<'a>> {
        let is_start = action == Action::Start;
        let [first_unit, second_unit] = constraint.units();
        let other =
            if first_unit == unit.name { second_unit } else { (second_unit == unit.name).then_some(first_unit)? };
        match constraint {
            Constraint::Sequence(_, sequence, then) if sequence.stops_first == is_start => {
                let applies = *then == unit.name || sequence.is_symmetrical;
                applies.then_some((other, if is_start { Phase::Stopping } else { Phase::Starting }, false))
            }
            Constraint::Colocation(_, Score::Never, _) if is_start => Some((other, Phase::Stopping, true)),
            // Unless the two are tied to one node, all instances of the predecessor count.
            Constraint::Order(first, _, then) if is_start && then.unit == unit.name => {
                let is_plain = first.role == Role::Started && then.role == Role::Started;
                let interleaves = unit.clone.is_some_and(|clone| clone.interleave);
                let is_tied = interleaves || self.colocations(unit).next().is_some();
                (is_plain && !is_tied).then_some((other, Phase::Starting, false))
            }
            _ => None,
        }
    }
}

impl JournalChecker {
    pub(super) fn check_sequences(&self, instance: &Instance, action: Action, description: &str) -> Option<Violation> {
        let (unit, _) = self.design.primitive(&instance.name)?;
        // A unit begins to start with its first member, and to stop with its last.
        let members = unit.enabled_members();
        let leading = if action == Action::Start { members.first() } else { members.last() };
        let is_cut_off = |node: usize| self.isolated.contains(&node);
        if action == Action::Reload || instance.role != Role::Started || leading?.name != instance.name {
            return None;
        }

        // The cleanup after a failed start does not stop anything that was running.
        let has_never_run = |state: &InstanceState| !state.is_active() && state.params.is_none();
        if action == Action::Stop && self.states.get(instance).is_some_and(has_never_run) {
            return None;
        }

        let binding =
            self.design.constraints.iter().filter(|constraint| self.previous.constraints.contains(constraint));
        let mut waits =
            binding.filter_map(|constraint| Some((constraint, self.design.awaited(constraint, unit, action)?)));
        waits.find_map(|(constraint, awaited)| {
            let (name, phase, same_node) = awaited;
            let (other, _) = self.states.iter().find(|(other, state)| {
                let is_member = self.design.primitive(&other.name).is_some_and(|(unit, _)| unit.name == name);
                (is_member && other.role == Role::Started && state.phase == phase)
                    && (!same_node || other.node == instance.node)
                    && self.design.is_managed(&other.name, other.node)
                    && !is_cut_off(other.node)
                    && !is_cut_off(instance.node)
            })?;
            let text = format!("{description} begins while {other} is {phase:?} ({})", constraint.id());
            Some(Violation::new(self.now, ViolationKind::OutOfSequence, text))
        })
    }
}
