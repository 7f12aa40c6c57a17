//! The rules that keep an action from beginning during another one, on whichever node that runs.

use super::{Judge, Kind, Phase, State, Violation};
use crate::crm::design::{Constraint, Design, Role, Score, Unit};
use crate::crm::journal::{Action, Instance};

/// A unit whose action must have completed, and whether only the instance on the same node counts.
type Awaited<'a> = (&'a str, Phase, bool);

impl Design {
    /// Returns what a constraint lets the start or stop of a unit wait for.
    fn awaited<'a>(&self, constraint: &'a Constraint, unit: &Unit, action: Action) -> Option<Awaited<'a>> {
        let is_start = action == Action::Start;
        let [one, two] = constraint.units();
        let other = if one == unit.name { two } else { (two == unit.name).then_some(one)? };
        match constraint {
            Constraint::Sequence(_, sequence, then) if sequence.stops_first == is_start => {
                let applies = *then == unit.name || sequence.is_symmetrical;
                applies.then_some((other, if is_start { Phase::Stopping } else { Phase::Starting }, false))
            }
            Constraint::Colocation(_, Score::Never, _) if is_start => Some((other, Phase::Stopping, true)),
            // Unless the two are tied to one node, all instances of the predecessor count.
            Constraint::Order(first, _, then) if is_start && then.unit == unit.name => {
                let is_plain = first.role == Role::Started && then.role == Role::Started;
                let is_tied = unit.clone.is_some_and(|it| it.interleave) || self.colocations(unit).next().is_some();
                (is_plain && !is_tied).then_some((other, Phase::Starting, false))
            }
            _ => None,
        }
    }
}

impl Judge {
    pub(super) fn check_sequences(&self, instance: &Instance, action: Action, what: &str) -> Option<Violation> {
        let (unit, _) = self.design.primitive(&instance.name)?;
        // A unit begins to start with its first member, and to stop with its last.
        let members = unit.enabled_members();
        let leading = if action == Action::Start { members.first() } else { members.last() };
        let is_cut_off = |node: usize| self.isolated.contains(&node);
        if action == Action::Reload || instance.role != Role::Started || leading?.name != instance.name {
            return None;
        }
        // The cleanup after a failed start takes nothing away.
        let has_never_run = |state: &State| !state.is_active() && state.params.is_none();
        if action == Action::Stop && self.states.get(instance).is_some_and(has_never_run) {
            return None;
        }
        let binding = self.design.constraints.iter().filter(|it| self.previous.constraints.contains(it));
        binding.filter_map(|it| Some((it, self.design.awaited(it, unit, action)?))).find_map(|(constraint, awaited)| {
            let (name, phase, same_node) = awaited;
            let (other, _) = self.states.iter().find(|(it, state)| {
                let is_member = self.design.primitive(&it.name).is_some_and(|(unit, _)| unit.name == name);
                (is_member && it.role == Role::Started && state.phase == phase)
                    && (!same_node || it.node == instance.node)
                    && self.design.is_managed(&it.name, it.node)
                    && !is_cut_off(it.node)
                    && !is_cut_off(instance.node)
            })?;
            let text = format!("{what} begins while {other} is {phase:?} ({})", constraint.id());
            Some(Violation::new(self.now, Kind::OutOfSequence, text))
        })
    }
}
