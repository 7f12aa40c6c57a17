//! Keeps the placement unchanged while the cluster is moving towards it.
//!
//! A group that is being moved has no node for a while, and a placement made in that state can send it back. The placement is
//! therefore made from the positions at which the transition began, for as long as the moves so far lead to its result.

use super::facts::{Assumptions, PlacementContext};
use super::has_limits;
use crate::score::{Arrangement, Occupancy, UnitPlacement, converge};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;
use hearth_model::Unit;
use serde::{Deserialize, Serialize};

/// The origin and destination of the moves in progress, for each unit of the model.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Transition {
    from: Vec<Occupancy>,
    to: Vec<Occupancy>,
}

impl Transition {
    /// Returns true if the positions `now` are between the origin and the destination, and have not reached the
    /// destination.
    fn passes_through(&self, now: &[Occupancy], nodes: usize) -> bool {
        let is_between = |((from, to), now): ((&Occupancy, &Occupancy), &Occupancy)| {
            let staying = from.intersection(to);
            let is_valid = from.nodes.iter().chain(&from.promoted).all(|node| *node < nodes);
            is_valid
                && now.intersection(&staying) == staying
                && now.intersection(from).count() + now.intersection(to).count() == now.count() + staying.count()
        };
        self.from.len() == now.len() && self.to != now && self.from.iter().zip(&self.to).zip(now).all(is_between)
    }
}

impl PlacementContext<'_> {
    /// Returns the stable placement, and the transition to it unless it has been reached.
    ///
    /// `earlier` is the transition of the previous plan.
    pub(crate) fn place(&self, earlier: Option<&Transition>) -> (Vec<UnitPlacement>, Option<Transition>) {
        let first = self.place_at(&self.positions, &Assumptions::default());
        let converge_from = |start: &[Occupancy]| self.converge_from(start, &first);
        let nodes = self.cluster_state.node_order.len();

        let mut revised = None;
        if let Some(earlier) = earlier.filter(|transition| transition.passes_through(&self.positions, nodes)) {
            let recomputed = if first.positions == earlier.to { first.clone() } else { converge_from(&earlier.from) };
            if recomputed.positions == earlier.to {
                return (recomputed.places, Some(earlier.clone()));
            }
            let transition = Transition { from: earlier.from.clone(), to: recomputed.positions };
            revised = transition.passes_through(&self.positions, nodes).then_some((recomputed.places, transition));
        }

        // The destination changes during most transitions of a promotable clone, when its scores appear. A fresh placement could
        // then undo the moves so far, again and again.
        let Arrangement { places: placements, positions } = converge_from(&self.positions);
        let kept = |to: &[Occupancy]| {
            self.positions.iter().zip(to).map(|(now, to)| now.intersection(to).count()).sum::<usize>()
        };
        if let Some((placements, transition)) =
            revised.filter(|(_, transition)| kept(&transition.to) > kept(&positions))
        {
            return (placements, Some(transition));
        }
        (placements, (positions != self.positions).then(|| Transition { from: self.positions.clone(), to: positions }))
    }

    /// Returns the stable placement that the cluster reaches from the positions `start`. `first` is the result of
    /// applying the rules once to the actual positions.
    ///
    /// An instance has a promotion score only while it is running. If that score made it stop, or moved a predecessor with which it
    /// stops, it would lose the score and everything would return. The scores therefore decide where a clone and its predecessors run
    /// only if they keep an instance that would otherwise stop.
    fn converge_from(&self, start: &[Occupancy], first: &Arrangement) -> Arrangement {
        let place_at = |positions: &[Occupancy]| self.place_at(positions, &Assumptions::default());
        let scored =
            converge(start, |positions| if positions == self.positions { first.clone() } else { place_at(positions) });

        let is_changed =
            |unit: &usize| !start[*unit].nodes.is_empty() && start[*unit].nodes != scored.positions[*unit].nodes;
        let (mut interrupted, mut changed) = (Assumptions::default(), BTreeSet::new());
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

        let unscored = converge(start, |positions| self.place_at(positions, &interrupted));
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
        let mut assumptions = Assumptions { roles_only: misled(&scored), ..Assumptions::default() };
        if assumptions.roles_only.is_empty() {
            return scored;
        }
        let restricted = converge(start, |positions| self.place_at(positions, &assumptions));

        // The roles can still move a unit, through the resources that are colocated with them.
        let pin = |unit: usize| (unit, unscored.positions[unit].nodes.clone());
        assumptions.pinned = misled(&restricted).into_iter().map(pin).collect();
        if assumptions.pinned.is_empty() {
            restricted
        } else {
            converge(start, |positions| self.place_at(positions, &assumptions))
        }
    }

    /// Returns each promotable clone that has instances, with the units whose stop makes them stop. Those include the clone itself.
    fn running_promotables(&self, positions: &[Occupancy]) -> Vec<(usize, BTreeSet<usize>)> {
        let is_running = |unit: &usize| {
            !positions[*unit].nodes.is_empty() && !self.promoted_roles(&self.model.units[*unit]).is_empty()
        };
        let mut predecessors: Option<BTreeMap<usize, Vec<usize>>> = None;
        let mut with_predecessors = |clone: usize| {
            let predecessors = predecessors.get_or_insert_with(|| {
                let mut by_unit: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
                let pairs = self.model.ordered_pairs().into_iter();
                for pair in pairs.filter(|pair| pair.is_requirement() && pair.symmetrical && !pair.then.promoted) {
                    by_unit.entry(pair.then.unit).or_default().push(pair.first.unit);
                }
                by_unit
            });

            let (mut found, mut stack) = (BTreeSet::from([clone]), vec![clone]);
            while let Some(unit) = stack.pop() {
                stack.extend(predecessors.get(&unit).into_iter().flatten().filter(|first| found.insert(**first)));
            }
            (clone, found)
        };
        (0..positions.len()).filter(is_running).map(&mut with_predecessors).collect()
    }

    /// Applies the rules once, as if the units were running at these positions.
    fn place_at(&self, positions: &[Occupancy], assumptions: &Assumptions) -> Arrangement {
        let (placements, _) =
            PlacementContext { positions: positions.to_vec(), assumptions: assumptions.clone(), ..*self }.place_once();
        let units = self.model.units.iter().zip(&placements);
        Arrangement {
            positions: units.map(|(unit, placement)| self.planned_occupancy(unit, placement)).collect(),
            places: placements,
        }
    }

    /// Returns the nodes to which a unit is assigned.
    pub(super) fn current_occupancy(&self, unit: &Unit) -> Occupancy {
        let nodes = |promoted: bool| {
            let mut nodes: Vec<usize> =
                self.groups_of(unit, promoted).iter().filter_map(|id| self.node_of(id)).collect();
            nodes.sort_unstable();
            nodes
        };
        Occupancy { nodes: nodes(false), promoted: if unit.clone.is_some() { nodes(true) } else { Vec::new() } }
    }

    /// Returns the nodes to which a unit will be assigned under a placement.
    fn planned_occupancy(&self, unit: &Unit, placement: &UnitPlacement) -> Occupancy {
        if unit.is_fence_device() {
            return Occupancy::default();
        }
        let needed = if has_limits(self.cluster_state) { 0 } else { unit.enabled_members(&self.model.defaults).len() };
        let nodes = placement.nodes.iter().zip(&placement.members).filter(|(_, members)| **members >= needed);
        let mut nodes: Vec<usize> = nodes.map(|(node, _)| *node).collect();
        if !self.is_numbered(unit) {
            nodes.dedup();
        }

        let roles = if placement.promoted.is_empty() { 0 } else { self.promoted_roles(unit).len() };
        Occupancy { nodes, promoted: placement.promoted.iter().copied().take(roles).collect() }
    }
}
