//! Keeps the placement unchanged while the cluster is moving towards it.
//!
//! A group that is being moved has no node for a while, and a placement made in that state can send it back. The placement is
//! therefore made from the positions at which the transition began, for as long as that gives the same destination.

use super::facts::Groups;
use super::has_limits;
use crate::score::{Arrangement, Place, Position, converge};
use alloc::vec::Vec;
use hearth_model::Unit;
use serde::{Deserialize, Serialize};

/// The origin and destination of the moves in progress, for each unit of the model.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Transition {
    from: Vec<Position>,
    to: Vec<Position>,
}

impl Transition {
    /// Returns true if the positions `now` are on the way from the origin to the destination, and have not arrived.
    fn passes_through(&self, now: &[Position], nodes: usize) -> bool {
        let is_between = |((from, to), now): ((&Position, &Position), &Position)| {
            let staying = from.intersection(to);
            let is_valid = from.nodes.iter().chain(&from.promoted).all(|node| *node < nodes);
            is_valid
                && now.intersection(&staying) == staying
                && now.intersection(from).count() + now.intersection(to).count() == now.count() + staying.count()
        };
        self.from.len() == now.len() && self.to != now && self.from.iter().zip(&self.to).zip(now).all(is_between)
    }
}

impl Groups<'_> {
    /// Returns the placement at which the cluster comes to rest, and the transition to it unless it has been reached.
    ///
    /// `earlier` is the transition of the previous plan.
    pub(crate) fn place(&self, earlier: Option<&Transition>) -> (Vec<Place>, Option<Transition>) {
        let first = self.arrange(&self.positions, &[]);
        let converge_from = |start: &[Position]| self.converge_from(start, &first);
        if let Some(earlier) = earlier.filter(|it| it.passes_through(&self.positions, self.record.node_order.len())) {
            let again = if first.positions == earlier.to { first.clone() } else { converge_from(&earlier.from) };
            if again.positions == earlier.to {
                return (again.places, Some(earlier.clone()));
            }
        }
        let Arrangement { places, positions } = converge_from(&self.positions);
        (places, (positions != self.positions).then(|| Transition { from: self.positions.clone(), to: positions }))
    }

    /// Returns the placement at which the cluster comes to rest from the positions `start`. `first` is the result of applying the
    /// rules once to the actual positions.
    ///
    /// An instance has a promotion score only while it is running. If that score made it leave its node, it would lose the score and
    /// return. The scores therefore decide where a clone runs only if they keep an instance that would otherwise stop.
    fn converge_from(&self, start: &[Position], first: &Arrangement) -> Arrangement {
        let scored = converge(start, |it| if it == self.positions { first.clone() } else { self.arrange(it, &[]) });
        let is_changed = |unit: &usize| {
            !start[*unit].nodes.is_empty()
                && start[*unit].nodes != scored.positions[*unit].nodes
                && !self.rights(&self.model.units[*unit]).is_empty()
        };
        let changed: Vec<usize> = (0..start.len()).filter(is_changed).collect();
        if changed.is_empty() {
            return scored;
        }
        let unscored = converge(start, |it| self.arrange(it, &changed));
        let is_misled = |unit: &usize| {
            let (with, without) = (&scored.positions[*unit], &unscored.positions[*unit]);
            let kept = start[*unit].intersection(with).nodes;
            with.nodes != without.nodes && kept.iter().all(|node| without.nodes.contains(node))
        };
        let misled: Vec<usize> = changed.iter().copied().filter(is_misled).collect();
        match misled.len() {
            0 => scored,
            count if count == changed.len() => unscored,
            _ => converge(start, |it| self.arrange(it, &misled)),
        }
    }

    /// Applies the rules once, as if the units were running at these positions.
    fn arrange(&self, positions: &[Position], roles_only: &[usize]) -> Arrangement {
        let (places, _) =
            Groups { positions: positions.to_vec(), roles_only: roles_only.to_vec(), ..*self }.place_once();
        let units = self.model.units.iter().zip(&places);
        Arrangement { positions: units.map(|(unit, place)| self.position_after(unit, place)).collect(), places }
    }

    /// Returns the nodes to which a unit is assigned.
    pub(super) fn position_of(&self, unit: &Unit) -> Position {
        let nodes = |promoted: bool| {
            let mut nodes: Vec<usize> = self.all(unit, promoted).iter().filter_map(|id| self.node_of(id)).collect();
            nodes.sort_unstable();
            nodes
        };
        Position { nodes: nodes(false), promoted: if unit.clone.is_some() { nodes(true) } else { Vec::new() } }
    }

    /// Returns the nodes to which a unit will be assigned if it gets a place.
    fn position_after(&self, unit: &Unit, place: &Place) -> Position {
        if unit.is_fence_device() {
            return Position::default();
        }
        let needed = if has_limits(self.record) { 0 } else { unit.running(&self.model.defaults).len() };
        let nodes = place.nodes.iter().zip(&place.members).filter(|(_, members)| **members >= needed);
        let mut nodes: Vec<usize> = nodes.map(|(node, _)| *node).collect();
        if !self.is_numbered(unit) {
            nodes.dedup();
        }
        let roles = if place.promoted.is_empty() { 0 } else { self.rights(unit).len() };
        Position { nodes, promoted: place.promoted.iter().copied().take(roles).collect() }
    }
}
