//! Applies the eligibility rule to resources.crm.
//!
//! Resources and promoted roles that must run together are restricted to their best tier, in which the scores decide. If that
//! would stop anything that could otherwise run, the next tier is opened.

use super::Targets;
use super::facts::{PlacementContext, PlacementExceptions};
use super::restriction::{TierRestriction, TierSubject};
use crate::eligible::{Eligibility, NodeTier, may_tiers_differ};
use crate::score::UnitPlacement;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use hearth_model::{Constraint, Name, Role, Score};
use hearth_types::{GroupSpec, NodeName};

/// Returns the top-level resources that run fewer members or roles in the placement `after` than in `before`.
pub(super) fn units_running_less(before: &[UnitPlacement], after: &[UnitPlacement]) -> impl Iterator<Item = usize> {
    (0..after.len()).filter(|unit| after[*unit].running_count() < before[*unit].running_count())
}

impl PlacementContext<'_> {
    /// Returns the placement in the best tiers that keep no resource from running, and adds its restrictions to `exceptions`.
    pub(super) fn place_by_tiers(
        &self,
        exceptions: &mut PlacementExceptions,
        mut unrestricted: Vec<UnitPlacement>,
    ) -> Vec<UnitPlacement> {
        loop {
            (exceptions.restrictions, exceptions.pinned_units) = (self.tier_restrictions(), Vec::new());
            if !exceptions.restrictions.iter().any(|restriction| restriction.is_violated_by(&unrestricted)) {
                return self.steadier_placement(exceptions, &unrestricted).unwrap_or(unrestricted);
            }
            let placements = self.restrict_placement(exceptions, &unrestricted);

            // The resources that leave a lower tier may make room there for one that could not run before.
            let mut lenient = exceptions.clone();
            lenient.restrictions.retain(|restriction| restriction.is_violated_by(&unrestricted));
            unrestricted = self.build_engine(&lenient).place();
            let runs_more = units_running_less(&unrestricted, &placements).next().is_some();
            if !runs_more || !self.reduced_units(&lenient.restrictions, &placements, &unrestricted).is_empty() {
                return placements;
            }
        }
    }

    /// Returns the placement under restrictions that `unrestricted` already meets, if that moves less. A resource that stays in
    /// its tier could otherwise draw its primaries to a lower tier that it prefers.
    fn steadier_placement(
        &self,
        exceptions: &PlacementExceptions,
        unrestricted: &[UnitPlacement],
    ) -> Option<Vec<UnitPlacement>> {
        let departures = |placements: &[UnitPlacement]| -> usize {
            let units = self.model.units.iter().zip(placements).zip(&self.positions);
            let planned = units.map(|((unit, placement), now)| (now, self.planned_occupancy(unit, placement)));
            planned.map(|(now, planned)| now.count() - now.intersection(&planned).count()).sum()
        };
        if exceptions.restrictions.is_empty() || departures(unrestricted) == 0 {
            return None;
        }

        let placements = self.build_engine(exceptions).place();
        let is_complete = self.reduced_units(&exceptions.restrictions, unrestricted, &placements).is_empty();
        (is_complete && departures(&placements) < departures(unrestricted)).then_some(placements)
    }

    /// Returns the placement under the restrictions in `exceptions`, which it relaxes until everything in `unrestricted` runs.
    fn restrict_placement(
        &self,
        exceptions: &mut PlacementExceptions,
        unrestricted: &[UnitPlacement],
    ) -> Vec<UnitPlacement> {
        // A restriction that was opened only on suspicion is restored if that stops nothing.
        let mut suspects = Vec::new();
        let mut placements = self.open_tiers(exceptions, unrestricted, &mut suspects);
        for suspect in suspects.into_iter().rev() {
            let mut attempt = exceptions.clone();
            attempt.restrictions.retain(|other| other.subjects != suspect.subjects);
            attempt.restrictions.push(suspect);
            let stricter = self.build_engine(&attempt).place();
            if self.reduced_units(&attempt.restrictions, unrestricted, &stricter).is_empty() {
                (*exceptions, placements) = (attempt, stricter);
            }
        }
        placements
    }

    /// Returns the top-level resources that lose something in `placements`, compared with `unrestricted`.
    fn reduced_units(
        &self,
        restrictions: &[TierRestriction],
        unrestricted: &[UnitPlacement],
        placements: &[UnitPlacement],
    ) -> BTreeSet<usize> {
        let mut reduced: BTreeSet<usize> = units_running_less(unrestricted, placements).collect();
        let is_requested = |it: &TierRestriction| it.lowest_tier.is_requested() && it.is_violated_by(unrestricted);
        if !restrictions.iter().any(is_requested) {
            reduced.extend(&self.stranded_units(placements) - &self.stranded_units(unrestricted));
        }
        reduced
    }

    /// Opens lower tiers until everything in `unrestricted` runs, and returns that placement. Adds to `suspects` the earlier form
    /// of each restriction that was blamed for another resource.
    fn open_tiers(
        &self,
        exceptions: &mut PlacementExceptions,
        unrestricted: &[UnitPlacement],
        suspects: &mut Vec<TierRestriction>,
    ) -> Vec<UnitPlacement> {
        let mut related = None;
        loop {
            let restrictions = &exceptions.restrictions;
            let violated: Vec<usize> =
                (0..restrictions.len()).filter(|index| restrictions[*index].is_violated_by(unrestricted)).collect();
            let Some(last) = violated.last() else { return unrestricted.to_vec() };
            let placements = self.build_engine(exceptions).place();

            // Blame the restrictions of the resources that now run less, and first those of the predecessors. If they have none,
            // blame that of a resource to which a constraint ties them. Otherwise the cause is a node's capacity, and the last
            // violated restriction is blamed.
            let reduced = self.reduced_units(restrictions, unrestricted, &placements);
            let own_restriction = |unit: &usize| {
                violated.iter().find(|index| restrictions[**index].subjects.iter().any(|subject| subject.unit == *unit))
            };
            let roots = self.without_dependents(&reduced);
            let blamed = if roots.iter().any(|unit| own_restriction(unit).is_some()) { &roots } else { &reduced };
            let mut too_strict: BTreeSet<usize> = blamed.iter().filter_map(own_restriction).copied().collect();
            // A resource may run less only because it has followed a restricted one, which it merely prefers.
            let pins = reduced.iter().map(|unit| (*unit, unrestricted[*unit].nodes.clone()));
            let pins: Vec<_> = pins.filter(|pin| !exceptions.pinned_units.contains(pin)).collect();
            if too_strict.is_empty() && !pins.is_empty() {
                exceptions.pinned_units.extend(pins);
                continue;
            }
            if too_strict.is_empty() {
                for unit in reduced {
                    let related = related.get_or_insert_with(|| self.related_units());
                    let is_tied =
                        |index: &&usize| related.root(restrictions[**index].subjects[0].unit) == related.root(unit);
                    too_strict.insert(*violated.iter().rfind(is_tied).unwrap_or(last));
                }
                suspects.extend(too_strict.iter().map(|index| restrictions[*index].clone()));
            }

            if too_strict.is_empty() {
                return placements;
            }
            exceptions.pinned_units.clear();
            for index in too_strict.into_iter().rev() {
                if !exceptions.restrictions[index].open_next_tier() {
                    exceptions.restrictions.remove(index);
                }
            }
        }
    }

    /// Returns the unmanaged resources whose mandatory colocations a placement breaks. They would have to stop if they were managed.
    fn stranded_units(&self, placements: &[UnitPlacement]) -> BTreeSet<usize> {
        let (indices, mut stranded) = (self.unit_indices(), BTreeSet::new());
        let nodes_of = |name: &Name, role: Option<Role>| {
            let unit = *indices.get(name.text.as_str())?;
            let is_promoted = role == Some(Role::Promoted) && self.model.units[unit].clone.is_some();
            Some((unit, if is_promoted { &placements[unit].promoted } else { &placements[unit].nodes }))
        };
        for constraint in &self.model.constraints {
            let Constraint::Colocation(colocation) = constraint else { continue };
            colocation.for_each_pair(nodes_of, |(dependent, nodes), (_, primaries)| {
                let is_broken = |node: &usize| {
                    colocation.score == if primaries.contains(node) { Score::NEVER } else { Score::MUST }
                };
                if nodes.iter().any(is_broken) && self.is_unmanaged(&self.model.units[dependent]) {
                    stranded.insert(dependent);
                }
            });
        }
        stranded
    }

    /// Returns those of the top-level resources `units` that have no mandatory predecessor among them.
    fn without_dependents(&self, units: &BTreeSet<usize>) -> BTreeSet<usize> {
        let orders = self.model.ordered_pairs().into_iter().filter(|pair| pair.is_requirement());
        units - &orders.filter(|pair| units.contains(&pair.first.unit)).map(|pair| pair.then.unit).collect()
    }

    /// Stores the tiers in the targets, so that the plan can explain them.
    pub(super) fn add_tiers(&self, targets: &mut Targets) {
        for TierRestriction { subjects, tiers, .. } in self.tier_restrictions() {
            for id in
                subjects.iter().flat_map(|subject| self.groups_of(&self.model.units[subject.unit], subject.is_promoted))
            {
                targets.entry(id).and_modify(|target| target.tiers.clone_from(&tiers));
            }
        }
    }

    /// Returns a restriction to the best node tier for each set of colocated resources whose nodes are not equally
    /// suitable.
    fn tier_restrictions(&self) -> Vec<TierRestriction> {
        let (state, view) = (self.cluster_state, self.view);
        if !may_tiers_differ(state, view, state.node_order.iter().filter(|node| state.is_admitted(node))) {
            return Vec::new();
        }

        let obstacles = self.node_wide_obstacles();
        let can_keep = |index: &usize| obstacles[*index].as_ref().is_none_or(|obstacle| obstacle.eviction().is_none());
        let restrict = |subjects: Vec<TierSubject>| {
            let occupied = subjects.iter().flat_map(|subject| {
                let position = &self.positions[subject.unit];
                if subject.is_promoted { &position.promoted } else { &position.nodes }
            });
            let owners: BTreeSet<usize> = occupied.copied().filter(can_keep).collect();
            let owners: Vec<&NodeName> = owners.into_iter().map(|index| &state.node_order[index]).collect();
            let ids = subjects
                .iter()
                .flat_map(|subject| self.groups_of(&self.model.units[subject.unit], subject.is_promoted));
            let groups: Vec<&GroupSpec> = ids.filter_map(|id| state.model.group(&id)).collect();

            let eligibility = Eligibility::new(state, view, &groups, &owners);
            let tier = |(node, obstacle): (&NodeName, &Option<_>)| match owners.contains(&node) {
                false if obstacle.is_some() => None,
                is_owner if self.is_clone_instances(subjects[0]) => Some(NodeTier::for_instance(view, node, is_owner)),
                _ => Some(eligibility.tier(node)),
            };
            let tiers: Vec<Option<NodeTier>> = state.node_order.iter().zip(&obstacles).map(tier).collect();
            let lowest_tier = tiers.iter().flatten().copied().max()?;
            let has_effect = lowest_tier.is_requested() || tiers.iter().flatten().any(|tier| *tier < lowest_tier);
            has_effect.then_some(TierRestriction { subjects, tiers, lowest_tier })
        };
        self.colocated_subjects().into_iter().filter_map(restrict).collect()
    }
}
