//! Expands colocation and order constraints, including those with resource sets, into pairs of resources.

use crate::model::{Action, Colocation, ConstraintMembers, Name, OrderConstraint, Role};
use crate::score::Score;

/// A resource that is colocated with another one, or is kept apart from it.
pub struct ColocatedPair<'a> {
    /// The dependent resource.
    pub dependent: &'a Name,
    /// The role in which the dependent is constrained; `None` for any role.
    pub dependent_role: Option<Role>,
    /// The resource that is placed first.
    pub primary: &'a Name,
    /// The role of the primary to which the colocation refers; `None` for any role.
    pub primary_role: Option<Role>,
}

/// Two resources that an order constraint puts in sequence, identified by name.
pub struct NamedOrderPair<'a> {
    /// The resource that acts first.
    pub first: &'a Name,
    /// The action of `first`.
    pub action: Action,
    /// The resource that waits.
    pub then: &'a Name,
    /// The action of `then`.
    pub then_action: Action,
    /// True if any other member of the set of `first` also satisfies the order (`require-all=false`).
    pub is_choice: bool,
}

impl Colocation {
    /// Calls `visit` for each pair of a dependent and its primary.
    ///
    /// Within a sequential set, each member is colocated with the previous one, or with all earlier ones if the score
    /// is negative. Each set is colocated with the next set.
    pub fn for_each_pair(&self, mut visit: impl FnMut(ColocatedPair<'_>)) {
        let sets = match &self.parts {
            ConstraintMembers::Pair((dependent, dependent_role), (primary, primary_role)) => {
                let (dependent_role, primary_role) = (*dependent_role, *primary_role);
                return visit(ColocatedPair { dependent, dependent_role, primary, primary_role });
            }
            ConstraintMembers::Sets(sets) => sets,
        };

        for set in sets.iter().filter(|set| set.sequential) {
            for (index, dependent) in set.members.iter().enumerate() {
                let from = if self.score < Score::default() { 0 } else { index.saturating_sub(1) };
                for primary in &set.members[from..index] {
                    visit(ColocatedPair {
                        dependent,
                        dependent_role: set.qualifier,
                        primary,
                        primary_role: set.qualifier,
                    });
                }
            }
        }

        for pair in sets.windows(2) {
            let dependents = if pair[0].sequential { &pair[0].members[..1] } else { &pair[0].members[..] };
            let last = pair[1].members.len() - 1;
            let primaries = if pair[1].sequential { &pair[1].members[last..] } else { &pair[1].members[..] };
            for dependent in dependents {
                for primary in primaries {
                    visit(ColocatedPair {
                        dependent,
                        dependent_role: pair[0].qualifier,
                        primary,
                        primary_role: pair[1].qualifier,
                    });
                }
            }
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
    /// Calls `visit` for each pair of resources that the constraint orders.
    pub fn for_each_pair(&self, mut visit: impl FnMut(NamedOrderPair<'_>)) {
        let sets = match &self.parts {
            ConstraintMembers::Pair((first, action), (then, then_action)) => {
                let action = action.unwrap_or(Action::Start);
                let then_action = then_action.unwrap_or(action);
                return visit(NamedOrderPair { first, action, then, then_action, is_choice: false });
            }
            ConstraintMembers::Sets(sets) => sets,
        };

        let or_start = |action: Option<Action>| action.unwrap_or(Action::Start);
        for set in sets.iter().filter(|set| set.sequential) {
            for pair in set.members.windows(2) {
                let action = or_start(set.qualifier);
                visit(NamedOrderPair {
                    first: &pair[0],
                    action,
                    then: &pair[1],
                    then_action: action,
                    is_choice: false,
                });
            }
        }

        for pair in sets.windows(2) {
            let (action, then_action, is_choice) =
                (or_start(pair[0].qualifier), or_start(pair[1].qualifier), !pair[0].require_all);
            for first in &pair[0].members {
                for then in &pair[1].members {
                    visit(NamedOrderPair { first, action, then, then_action, is_choice });
                }
            }
        }
    }

    /// Returns an upper bound on the number of pairs, without expanding them.
    pub fn pair_count(&self) -> usize {
        let ConstraintMembers::Sets(sets) = &self.parts else { return 1 };
        let inner: usize = sets.iter().map(|set| set.members.len()).sum();
        inner + sets.windows(2).map(|pair| pair[0].members.len().saturating_mul(pair[1].members.len())).sum::<usize>()
    }
}
