//! Keeps the placement unchanged while the cluster is moving towards it.
//!
//! A group that is being moved has no node for a while, and a placement that is computed in that state could send it
//! back. The placement is therefore computed from the positions at which the transition began. This continues for as
//! long as the moves so far are consistent with that placement.

use super::facts::{PlacementAssumptions, PlacementContext};
use crate::score::{Arrangement, Occupancy, UnitPlacement, converge};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;
use hearth_model::PlacementUnit;
use serde::{Deserialize, Serialize};

/// The origin and destination of the moves in progress, for each top-level resource of the model.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct PlacementTransition {
    from: Vec<Occupancy>,
    to: Vec<Occupancy>,
}

impl PlacementTransition {
    /// Returns the top-level resources that still have to leave a node or a promoted role, if they are at the positions `now`.
    pub(super) fn departures(&self, now: &[Occupancy]) -> BTreeSet<usize> {
        let units = now.iter().zip(&self.to).enumerate();
        units.filter(|(_, (now, to))| now.intersection(to) != **now).map(|(unit, _)| unit).collect()
    }

    /// Returns the origin of the transition. A top-level resource that is not between its origin and its destination gets its
    /// position in `now` instead.
    fn rebased_origin(&self, now: &[Occupancy]) -> Vec<Occupancy> {
        let rebase = |((from, to), now): ((&Occupancy, &Occupancy), &Occupancy)| {
            let staying = from.intersection(to);
            let is_between = now.intersection(&staying) == staying
                && now.intersection(from).count() + now.intersection(to).count() == now.count() + staying.count();
            if is_between { from.clone() } else { now.clone() }
        };
        self.from.iter().zip(&self.to).zip(now).map(rebase).collect()
    }

    /// Returns true if the positions `now` are between the origin and the destination, and have not reached the
    /// destination.
    fn passes_through(&self, now: &[Occupancy], nodes: usize) -> bool {
        let is_valid = |from: &Occupancy| from.nodes.iter().chain(&from.promoted).all(|node| *node < nodes);
        self.from.len() == now.len()
            && self.to != now
            && self.from.iter().all(is_valid)
            && self.rebased_origin(now) == self.from
    }
}

impl PlacementContext<'_> {
    /// Returns the stable placement, and the transition to it unless it has been reached.
    ///
    /// `earlier` is the transition of the previous plan.
    pub(crate) fn place(
        &self,
        earlier: Option<&PlacementTransition>,
    ) -> (Vec<UnitPlacement>, Option<PlacementTransition>) {
        let first = self.place_at(&self.positions, &PlacementAssumptions::default());
        let converge_from = |start: &[Occupancy]| self.converge_from(start, &first);
        let nodes = self.cluster_state.node_order.len();

        let mut revised = None;
        if let Some(earlier) = earlier.filter(|transition| transition.passes_through(&self.positions, nodes)) {
            let mut recomputed =
                if first.positions == earlier.to { first.clone() } else { converge_from(&earlier.from) };
            if recomputed.positions == earlier.to {
                return (recomputed.placements, Some(earlier.clone()));
            }
            let mut transition = PlacementTransition { from: earlier.from.clone(), to: recomputed.positions.clone() };
            // One resource whose move has become pointless must not cancel the moves of the others.
            let from = transition.rebased_origin(&self.positions);
            if from != transition.from {
                recomputed = converge_from(&from);
                transition = PlacementTransition { from, to: recomputed.positions };
            }
            revised = transition.passes_through(&self.positions, nodes).then_some((recomputed.placements, transition));
        }

        // The destination of a promotable clone usually changes during its transition, when its promotion scores
        // appear. A fresh placement could undo the moves so far again and again, so it is used only if it stops fewer
        // resources than the revised transition.
        let Arrangement { placements, positions } = converge_from(&self.positions);
        let kept = |to: &[Occupancy]| {
            self.positions.iter().zip(to).map(|(now, to)| now.intersection(to).count()).sum::<usize>()
        };
        if let Some((placements, transition)) =
            revised.filter(|(_, transition)| kept(&transition.to) >= kept(&positions))
        {
            return (placements, Some(transition));
        }
        (
            placements,
            (positions != self.positions).then(|| PlacementTransition { from: self.positions.clone(), to: positions }),
        )
    }

    /// Returns the stable placement that the cluster reaches from the positions `start`. `first` is the result of
    /// applying the rules once to the actual positions.
    ///
    /// A clone instance has a promotion score only while it is running. If that score caused the instance to stop, or
    /// moved a predecessor so that the instance had to stop, the score would vanish and the placement would revert.
    /// Promotion scores therefore affect the nodes of a clone and its predecessors only if they keep an instance
    /// running that would otherwise stop.
    fn converge_from(&self, start: &[Occupancy], first: &Arrangement) -> Arrangement {
        let place_at = |positions: &[Occupancy]| self.place_at(positions, &PlacementAssumptions::default());
        let scored =
            converge(start, |positions| if positions == self.positions { first.clone() } else { place_at(positions) });

        let is_changed =
            |unit: &usize| !start[*unit].nodes.is_empty() && start[*unit].nodes != scored.positions[*unit].nodes;
        let (mut interrupted, mut changed) = (PlacementAssumptions::default(), BTreeSet::new());
        if (0..start.len()).any(|unit| is_changed(&unit)) {
            for (clone, mut units) in self.running_promotables(start) {
                units.retain(is_changed);
                interrupted.unscored_clones.extend((!units.is_empty()).then_some(clone));
                changed.append(&mut units);
            }
        }
        if changed.is_empty() {
            return scored;
        }

        let unscored = converge(start, |positions| self.place_at(positions, &interrupted));
        let displaced = |scored: &Arrangement| -> Vec<usize> {
            let is_displaced = |unit: &usize| {
                let (with, without) = (&scored.positions[*unit], &unscored.positions[*unit]);
                let kept = start[*unit].intersection(with).nodes;
                with.nodes != without.nodes
                    && with.nodes.len() <= without.nodes.len()
                    && kept.iter().all(|node| without.nodes.contains(node))
            };
            changed.iter().copied().filter(is_displaced).collect()
        };
        let mut assumptions =
            PlacementAssumptions { role_only_clones: displaced(&scored), ..PlacementAssumptions::default() };
        if assumptions.role_only_clones.is_empty() {
            return scored;
        }
        let restricted = converge(start, |positions| self.place_at(positions, &assumptions));

        // The promoted roles can still move a resource, through the resources that are colocated with them. Pin such a
        // resource to the nodes that it would have without scores.
        let pin = |unit: usize| (unit, unscored.positions[unit].nodes.clone());
        assumptions.pinned_units = displaced(&restricted).into_iter().map(pin).collect();
        if assumptions.pinned_units.is_empty() {
            restricted
        } else {
            converge(start, |positions| self.place_at(positions, &assumptions))
        }
    }

    /// Returns each promotable clone that has instances, with the top-level resources whose stop forces those instances
    /// to stop. That set includes the clone itself.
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

    /// Applies the scoring rules once, as if the resources were running at these positions.
    fn place_at(&self, positions: &[Occupancy], assumptions: &PlacementAssumptions) -> Arrangement {
        let (placements, _) =
            PlacementContext { positions: positions.to_vec(), assumptions: assumptions.clone(), ..*self }.place_once();
        let units = self.model.units.iter().zip(&placements);
        Arrangement {
            positions: units.map(|(unit, placement)| self.planned_occupancy(unit, placement)).collect(),
            placements,
        }
    }

    /// Returns the nodes to which a top-level resource is currently assigned.
    pub(super) fn current_occupancy(&self, unit: &PlacementUnit) -> Occupancy {
        let nodes = |promoted: bool| {
            let mut nodes: Vec<usize> =
                self.groups_of(unit, promoted).iter().filter_map(|id| self.node_of(id)).collect();
            nodes.sort_unstable();
            nodes
        };
        Occupancy { nodes: nodes(false), promoted: if unit.clone.is_some() { nodes(true) } else { Vec::new() } }
    }

    /// Returns the nodes to which a top-level resource will be assigned under a placement.
    pub(super) fn planned_occupancy(&self, unit: &PlacementUnit, placement: &UnitPlacement) -> Occupancy {
        if unit.is_fence_device() {
            return Occupancy::default();
        }
        let mut nodes = placement.nodes.clone();
        if !self.is_numbered(unit) {
            nodes.dedup();
        }

        let roles = if placement.promoted.is_empty() { 0 } else { self.promoted_roles(unit).len() };
        Occupancy { nodes, promoted: placement.promoted.iter().copied().take(roles).collect() }
    }
}
