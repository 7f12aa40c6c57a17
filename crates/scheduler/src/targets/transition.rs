//! Keeps the placement unchanged while the cluster is moving towards it.
//!
//! A group that is being moved has no node for a while, and a placement made in that state can send it back. The placement is
//! therefore made from the positions at which the transition began, for as long as the moves so far lead to its result.

use super::facts::{Groups, Premises};
use super::has_limits;
use crate::score::{Arrangement, Place, Position, converge};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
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
        let first = self.arrange(&self.positions, &Premises::default());
        let converge_from = |start: &[Position]| self.converge_from(start, &first);
        let nodes = self.record.node_order.len();
        let mut revised = None;
        if let Some(earlier) = earlier.filter(|it| it.passes_through(&self.positions, nodes)) {
            let again = if first.positions == earlier.to { first.clone() } else { converge_from(&earlier.from) };
            if again.positions == earlier.to {
                return (again.places, Some(earlier.clone()));
            }
            let transition = Transition { from: earlier.from.clone(), to: again.positions };
            revised = transition.passes_through(&self.positions, nodes).then_some((again.places, transition));
        }

        // The destination changes during most transitions of a promotable clone, when its scores appear. A fresh placement could
        // then undo the moves so far, again and again.
        let Arrangement { places, positions } = converge_from(&self.positions);
        let kept = |to: &[Position]| {
            self.positions.iter().zip(to).map(|(now, to)| now.intersection(to).count()).sum::<usize>()
        };
        if let Some((places, transition)) = revised.filter(|(_, it)| kept(&it.to) > kept(&positions)) {
            return (places, Some(transition));
        }
        (places, (positions != self.positions).then(|| Transition { from: self.positions.clone(), to: positions }))
    }

    /// Returns the placement at which the cluster comes to rest from the positions `start`. `first` is the result of applying the
    /// rules once to the actual positions.
    ///
    /// An instance has a promotion score only while it is running. If that score made it stop, or moved a predecessor with which it
    /// stops, it would lose the score and everything would return. The scores therefore decide where a clone and its predecessors run
    /// only if they keep an instance that would otherwise stop.
    fn converge_from(&self, start: &[Position], first: &Arrangement) -> Arrangement {
        let arrange = |it: &[Position]| self.arrange(it, &Premises::default());
        let scored = converge(start, |it| if it == self.positions { first.clone() } else { arrange(it) });
        let is_changed =
            |unit: &usize| !start[*unit].nodes.is_empty() && start[*unit].nodes != scored.positions[*unit].nodes;
        let (mut interrupted, mut changed) = (Premises::default(), BTreeSet::new());
        if (0..start.len()).any(|unit| is_changed(&unit)) {
            for (clone, mut units) in self.running_promotables(start) {
                units.retain(is_changed);
                interrupted.unscored.extend((!units.is_empty()).then_some(clone));
                changed.append(&mut units);
            }
        }
        if changed.is_empty() {
            return scored;
        }

        let unscored = converge(start, |it| self.arrange(it, &interrupted));
        let misled = |scored: &Arrangement| -> Vec<usize> {
            let is_misled = |unit: &usize| {
                let (with, without) = (&scored.positions[*unit], &unscored.positions[*unit]);
                let kept = start[*unit].intersection(with).nodes;
                with.nodes != without.nodes
                    && with.nodes.len() <= without.nodes.len()
                    && kept.iter().all(|node| without.nodes.contains(node))
            };
            changed.iter().copied().filter(is_misled).collect()
        };
        let mut premises = Premises { roles_only: misled(&scored), ..Premises::default() };
        if premises.roles_only.is_empty() {
            return scored;
        }
        let restricted = converge(start, |it| self.arrange(it, &premises));

        // The roles can still move a unit, through the resources that are colocated with them.
        let pin = |unit: usize| (unit, unscored.positions[unit].nodes.clone());
        premises.pinned = misled(&restricted).into_iter().map(pin).collect();
        if premises.pinned.is_empty() { restricted } else { converge(start, |it| self.arrange(it, &premises)) }
    }

    /// Returns each promotable clone that has instances, with the units whose stop makes them stop. Those include the clone itself.
    fn running_promotables(&self, positions: &[Position]) -> Vec<(usize, BTreeSet<usize>)> {
        let is_running =
            |unit: &usize| !positions[*unit].nodes.is_empty() && !self.rights(&self.model.units[*unit]).is_empty();
        let mut predecessors: Option<BTreeMap<usize, Vec<usize>>> = None;
        let mut with_predecessors = |clone: usize| {
            let predecessors = predecessors.get_or_insert_with(|| {
                let mut all: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
                let pairs = self.model.ordered_pairs().into_iter();
                for pair in pairs.filter(|pair| pair.is_requirement() && pair.and_back && !pair.then.promoted) {
                    all.entry(pair.then.unit).or_default().push(pair.first.unit);
                }
                all
            });
            let (mut found, mut open) = (BTreeSet::from([clone]), vec![clone]);
            while let Some(unit) = open.pop() {
                open.extend(predecessors.get(&unit).into_iter().flatten().filter(|first| found.insert(**first)));
            }
            (clone, found)
        };
        (0..positions.len()).filter(is_running).map(&mut with_predecessors).collect()
    }

    /// Applies the rules once, as if the units were running at these positions.
    fn arrange(&self, positions: &[Position], premises: &Premises) -> Arrangement {
        let (places, _) = Groups { positions: positions.to_vec(), premises: premises.clone(), ..*self }.place_once();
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
