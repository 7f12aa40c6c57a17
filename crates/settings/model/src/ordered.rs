//! Expands order constraints into pairs of actions. The scoring engine and the resource graph both read this result.

use crate::{Action as ConfiguredAction, Constraint, Model, Name, OrderKind};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::cell::LazyCell;
use serde::{Deserialize, Serialize};

/// An action on a vertex.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Action {
    /// Start or promotion.
    Start,
    /// Stop or demotion.
    Stop,
}

/// One side of an [`OrderedPair`]: an action of a whole top-level resource, or of one of its members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OrderEnd {
    /// The index of the top-level resource in the model.
    pub unit: usize,
    /// The position of the member in the unit, or `None` if the constraint names a group or clone.
    pub member: Option<usize>,
    /// True if the action is a promotion or demotion.
    pub promoted: bool,
    /// The action of this side. A promotion counts as the start of the promoted role, and a demotion as its stop.
    pub action: Action,
}

impl OrderEnd {
    /// Returns the same end with the opposite action.
    #[must_use]
    pub fn inverse(self) -> OrderEnd {
        OrderEnd { action: if self.action == Action::Start { Action::Stop } else { Action::Start }, ..self }
    }
}

/// Two actions that an order constraint puts in sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OrderedPair {
    /// The action that comes first.
    pub first: OrderEnd,
    /// The action that waits.
    pub then: OrderEnd,
    /// The index of the constraint in the model.
    pub constraint: usize,
    /// The kind of the constraint.
    pub kind: OrderKind,
    /// True if the opposite actions run in the opposite order.
    pub symmetrical: bool,
    /// The id of a set of alternatives (`require-all=false`). Among the pairs with the same id, the start of any one
    /// `first` is enough.
    pub choice: Option<usize>,
}

impl OrderedPair {
    /// Returns true if both ends have this action.
    pub fn has_action(&self, action: Action) -> bool {
        self.first.action == action && self.then.action == action
    }

    /// Returns true if `then` may not start without `first`, or without one of its alternatives.
    pub fn is_requirement(&self) -> bool {
        self.has_action(Action::Start) && (self.kind == OrderKind::Mandatory || self.choice.is_some())
    }
}

impl Model {
    /// Maps each resource name to the index of its top-level resource and, for a primitive, to its position among the
    /// members. Fence devices are omitted.
    pub(crate) fn name_positions(&self) -> BTreeMap<&str, (usize, Option<usize>)> {
        let mut positions = BTreeMap::new();
        for (index, unit) in self.units.iter().enumerate().filter(|(_, unit)| !unit.is_fence_device()) {
            positions.extend(unit.names().map(|name| (name.text.as_str(), (index, None))));
            let members = unit.members.iter().enumerate();
            positions.extend(members.map(|(position, member)| (member.id.text.as_str(), (index, Some(position)))));
        }
        positions
    }

    /// Returns the pairs of all order constraints, in the order of the file. A pair that names a fence device or an unknown
    /// resource is left out.
    pub fn ordered_pairs(&self) -> Vec<OrderedPair> {
        let (positions, mut pairs) = (LazyCell::new(|| self.name_positions()), Vec::new());
        let end = |name: &Name, configured: ConfiguredAction| {
            let (unit, member) = *positions.get(name.text.as_str())?;
            let action = if matches!(configured, ConfiguredAction::Start | ConfiguredAction::Promote) {
                Action::Start
            } else {
                Action::Stop
            };
            Some(OrderEnd {
                unit,
                member,
                promoted: matches!(configured, ConfiguredAction::Promote | ConfiguredAction::Demote),
                action,
            })
        };

        for (constraint, configured) in self.constraints.iter().enumerate() {
            let Constraint::Order(order) = configured else { continue };
            order.for_each_pair(end, |first, then, is_choice| {
                let is_choice = is_choice && first.action == Action::Start && then.action == Action::Start;
                let choice = is_choice.then_some(constraint);
                pairs.push(OrderedPair {
                    first,
                    then,
                    constraint,
                    kind: order.kind,
                    symmetrical: order.symmetrical,
                    choice,
                });
            });
        }

        pairs
    }
}
