//! Expands colocation and order constraints, including those with resource sets, into pairs of resources.
//!
//! Sets yield a quadratic number of pairs, so the caller's `resolve` looks each name up only once. A pair is left out if
//! `resolve` returns `None` for one of its ends.

use crate::model::{Action, Colocation, ConstraintMembers, Name, OrderConstraint, Role};
use crate::score::Score;
use alloc::vec::Vec;

/// Calls `visit` for each combination of a resolved member of `left` and one of `right`.
fn for_each_combination<T: Copy>(left: &[Option<T>], right: &[Option<T>], mut visit: impl FnMut(T, T)) {
    for left in left.iter().flatten() {
        right.iter().flatten().for_each(|right| visit(*left, *right));
    }
}

impl Colocation {
    /// Calls `visit` for each pair of a dependent and its primary, which is placed first. A role of `None` means any role.
    ///
    /// Within a sequential set, each member is colocated with the previous one, or with all earlier ones if the score
    /// is negative. Each set is colocated with the next set.
    pub fn for_each_pair<T: Copy>(
        &self,
        resolve: impl Fn(&Name, Option<Role>) -> Option<T>,
        mut visit: impl FnMut(T, T),
    ) {
        let sets = match &self.parts {
            ConstraintMembers::Pair((dependent, dependent_role), (primary, primary_role)) => {
                let (dependent, primary) = (resolve(dependent, *dependent_role), resolve(primary, *primary_role));
                return for_each_combination(&[dependent], &[primary], visit);
            }
            ConstraintMembers::Sets(sets) => sets,
        };
        let resolved =
            sets.iter().map(|set| (set, set.members.iter().map(|name| resolve(name, set.qualifier)).collect()));
        let sets: Vec<(_, Vec<Option<T>>)> = resolved.collect();

        for (_, members) in sets.iter().filter(|(set, _)| set.sequential) {
            for index in 1..members.len() {
                let from = if self.score < Score::default() { 0 } else { index - 1 };
                for_each_combination(&members[index..=index], &members[from..index], &mut visit);
            }
        }
        for [(set, dependents), (next, primaries)] in sets.array_windows() {
            let dependents = if set.sequential { &dependents[..1] } else { dependents };
            let primaries = if next.sequential { &primaries[primaries.len() - 1..] } else { primaries };
            for_each_combination(dependents, primaries, &mut visit);
        }
    }

    /// Returns an upper bound on the number of pairs, without expanding them.
    pub fn pair_count(&self) -> usize {
        let ConstraintMembers::Sets(sets) = &self.parts else { return 1 };
        let pairs_in_set = |len: usize| if self.score < Score::default() { len * len / 2 } else { len };
        let inner: usize = sets.iter().filter(|set| set.sequential).map(|set| pairs_in_set(set.members.len())).sum();
        let width = |set: &crate::model::ResourceSet<Role>| if set.sequential { 1 } else { set.members.len() };
        inner + sets.windows(2).map(|pair| width(&pair[0]).saturating_mul(width(&pair[1]))).sum::<usize>()
    }
}

impl OrderConstraint {
    /// Calls `visit` for each pair of an action and one that waits for it. The flag is true if any other member of the
    /// first action's set also satisfies the order (`require-all=false`).
    pub fn for_each_pair<T: Copy>(
        &self,
        resolve: impl Fn(&Name, Action) -> Option<T>,
        mut visit: impl FnMut(T, T, bool),
    ) {
        let sets = match &self.parts {
            ConstraintMembers::Pair((first, action), (then, then_action)) => {
                let action = action.unwrap_or(Action::Start);
                let (first, then) = (resolve(first, action), resolve(then, then_action.unwrap_or(action)));
                return for_each_combination(&[first], &[then], |first, then| visit(first, then, false));
            }
            ConstraintMembers::Sets(sets) => sets,
        };
        let resolved = sets.iter().map(|set| {
            (set, set.members.iter().map(|name| resolve(name, set.qualifier.unwrap_or(Action::Start))).collect())
        });
        let sets: Vec<(_, Vec<Option<T>>)> = resolved.collect();

        for (_, members) in sets.iter().filter(|(set, _)| set.sequential) {
            for [first, then] in members.array_windows() {
                for_each_combination(&[*first], &[*then], |first, then| visit(first, then, false));
            }
        }
        for [(set, firsts), (_, thens)] in sets.array_windows() {
            for_each_combination(firsts, thens, |first, then| visit(first, then, !set.require_all));
        }
    }

    /// Returns an upper bound on the number of pairs, without expanding them.
    pub fn pair_count(&self) -> usize {
        let ConstraintMembers::Sets(sets) = &self.parts else { return 1 };
        let inner: usize = sets.iter().map(|set| set.members.len()).sum();
        inner + sets.windows(2).map(|pair| pair[0].members.len().saturating_mul(pair[1].members.len())).sum::<usize>()
    }
}
