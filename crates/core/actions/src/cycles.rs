//! Keeps the waits free of cycles.
//!
//! Most waits follow the ranks: a stop waits for stops of higher rank, and a start for stops and for starts of lower rank.
//! They cannot form a cycle. Each other wait is added only if it closes none.

use alloc::vec;

use hearth_model::graph::Action;

use crate::solver::{ActionRef, Solver, Wait};
use crate::{BlockerKind, StopCause};

fn is_between_starts(action: ActionRef, wait: &Wait) -> bool {
    (action.action, wait.action, wait.kind) == (Action::Start, Action::Start, BlockerKind::Predecessor)
}

impl Solver<'_> {
    pub(crate) fn follows_ranks(&self, action: ActionRef, wait: &Wait) -> bool {
        wait.target().is_none_or(|target| self.position(target) < self.position(action))
    }

    pub(crate) fn add_wait(&mut self, action: ActionRef, wait: Wait) {
        if !self.follows_ranks(action, &wait) {
            self.breakable_waits.push((action, wait));
        } else if let Some(node) = self.node_mut(action) {
            node.waits.push(wait);
        }
    }

    /// Adds a wait that only delays an action. The delays of all stops must be added before those of the starts.
    ///
    /// A cycle is broken first at a start that another start only delays. The delayed start may have begun before the other
    /// became pending, and only its own node knows that. A stop that is ordered after it must therefore keep waiting.
    pub(crate) fn add_delay(&mut self, action: ActionRef, wait: Wait) {
        if is_between_starts(action, &wait) && !self.breakable_waits.is_empty() {
            self.breakable_waits.push((action, wait));
        } else {
            self.add_wait(action, wait);
        }
    }

    pub(crate) fn add_breakable_waits(&mut self) {
        let mut waits = core::mem::take(&mut self.breakable_waits);

        // The executors see only released actions. Adding their waits first makes the planner break a cycle where they do.
        // Other nodes cannot tell that the cleanup after a failed start is released.
        let is_known = |action: ActionRef| {
            self.is_released(action)
                && !(action.action == Action::Stop && self.slots[action.slot].instance.has_unreported_failure)
        };
        waits.sort_by_key(|(action, wait)| {
            let is_released = is_known(*action) && wait.target().is_some_and(is_known);
            (!is_released, is_between_starts(*action, wait), self.position(*action))
        });

        for (action, wait) in waits {
            if !wait.target().is_some_and(|target| self.waits_for(target, action)) {
                self.node_mut(action).into_iter().for_each(|node| node.waits.push(wait));
            }
        }
    }

    /// Returns true if `action` is `other`, or waits for it directly or indirectly.
    fn waits_for(&self, action: ActionRef, other: ActionRef) -> bool {
        // No node waits for a stop that is only planned, so a restart that may not even happen is no reason to release it.
        let is_only_planned = self.slots[other.slot].cause == Some(StopCause::Placement)
            && !self.is_released(other)
            && !self.slots[other.slot].loss.is_some();
        let is_irrelevant = |next: ActionRef| {
            self.is_over(next) || (is_only_planned && next.action == Action::Stop && !self.slots[next.slot].must_stop())
        };

        let (mut stack, mut is_seen) = (vec![action], vec![false; 2 * self.slots.len()]);
        while let Some(next) = stack.pop() {
            if next == other {
                return true;
            }
            if !core::mem::replace(&mut is_seen[self.position(next)], true) && !is_irrelevant(next) {
                stack.extend(self.node(next).into_iter().flat_map(|node| &node.waits).filter_map(Wait::target));
            }
        }
        false
    }
}
