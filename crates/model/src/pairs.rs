//! Constraints of three and more, taken apart into pairs.

use crate::model::{Action, Name, Order, Parts, Role, Together};
use crate::score::Score;

/// One resource keeps to another, or away from it.
pub struct Follows<'a> {
    /// The dependent resource.
    pub follower: &'a Name,
    /// The role in which it is dependent; `None` for any.
    pub follower_role: Option<Role>,
    /// The resource that is placed first.
    pub leader: &'a Name,
    /// The role that is followed; `None` for any.
    pub leader_role: Option<Role>,
}

/// One resource starts after another.
pub struct After<'a> {
    /// The resource that acts first.
    pub first: &'a Name,
    /// Its action.
    pub action: Action,
    /// The resource that waits.
    pub then: &'a Name,
    /// Its action.
    pub then_action: Action,
    /// Others of its set will do as well.
    pub is_choice: bool,
}

impl Together {
    /// Who follows whom. Of a set each goes where the one before it is; a set goes where the next one is. Who keep apart
    /// do so each from each.
    pub fn pairs(&self, mut found: impl FnMut(Follows<'_>)) {
        let sets = match &self.parts {
            Parts::Pair((follower, follower_role), (leader, leader_role)) => {
                let (follower_role, leader_role) = (*follower_role, *leader_role);
                return found(Follows { follower, follower_role, leader, leader_role });
            }
            Parts::Sets(sets) => sets,
        };
        for set in sets.iter().filter(|set| set.sequential) {
            for (at, follower) in set.members.iter().enumerate() {
                let from = if self.score < Score::default() { 0 } else { at.saturating_sub(1) };
                for leader in &set.members[from..at] {
                    found(Follows { follower, follower_role: set.what, leader, leader_role: set.what });
                }
            }
        }
        for pair in sets.windows(2) {
            let followers = if pair[0].sequential { &pair[0].members[..1] } else { &pair[0].members[..] };
            let last = pair[1].members.len() - 1;
            let leaders = if pair[1].sequential { &pair[1].members[last..] } else { &pair[1].members[..] };
            for follower in followers {
                for leader in leaders {
                    found(Follows { follower, follower_role: pair[0].what, leader, leader_role: pair[1].what });
                }
            }
        }
    }

    /// How many pairs that are.
    pub fn count(&self) -> usize {
        let Parts::Sets(sets) = &self.parts else { return 1 };
        let inside = |len: usize| if self.score < Score::default() { len * len / 2 } else { len };
        let inner: usize = sets.iter().filter(|set| set.sequential).map(|set| inside(set.members.len())).sum();
        let width = |set: &crate::model::Set<Role>| if set.sequential { 1 } else { set.members.len() };
        inner + sets.windows(2).map(|pair| width(&pair[0]).saturating_mul(width(&pair[1]))).sum::<usize>()
    }
}

impl Order {
    /// Who comes after whom.
    pub fn pairs(&self, mut found: impl FnMut(After<'_>)) {
        let sets = match &self.parts {
            Parts::Pair((first, action), (then, then_action)) => {
                let action = action.unwrap_or(Action::Start);
                let then_action = then_action.unwrap_or(action);
                return found(After { first, action, then, then_action, is_choice: false });
            }
            Parts::Sets(sets) => sets,
        };
        let of = |what: Option<Action>| what.unwrap_or(Action::Start);
        for set in sets.iter().filter(|set| set.sequential) {
            for pair in set.members.windows(2) {
                let action = of(set.what);
                found(After { first: &pair[0], action, then: &pair[1], then_action: action, is_choice: false });
            }
        }
        for pair in sets.windows(2) {
            let (action, then_action, is_choice) = (of(pair[0].what), of(pair[1].what), !pair[0].all);
            for first in &pair[0].members {
                for then in &pair[1].members {
                    found(After { first, action, then, then_action, is_choice });
                }
            }
        }
    }

    /// How many pairs that are.
    pub fn count(&self) -> usize {
        let Parts::Sets(sets) = &self.parts else { return 1 };
        let inner: usize = sets.iter().map(|set| set.members.len()).sum();
        inner + sets.windows(2).map(|pair| pair[0].members.len().saturating_mul(pair[1].members.len())).sum::<usize>()
    }
}
