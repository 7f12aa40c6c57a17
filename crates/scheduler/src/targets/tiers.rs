//! Applies the eligibility rule to resources.crm.
//!
//! Resources and promoted roles that must run together are restricted to their best tier, in which the scores decide. If that
//! would stop anything that could otherwise run, the next tier is opened.

use super::Targets;
use super::facts::{Exceptions, Groups};
use crate::eligible::{Eligibility, Tier, may_differ};
use crate::score::{Place, Present};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;
use hearth_model::{Constraint, Name, Role, Score};
use hearth_types::{GroupSpec, NodeName};

/// A unit of the model, or its promoted role.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Subject {
    unit: usize,
    is_promoted: bool,
}

impl Subject {
    fn index(self) -> usize {
        2 * self.unit + usize::from(self.is_promoted)
    }
}

/// The tiers that some mandatorily colocated subjects may use.
#[derive(Clone)]
pub(super) struct Restriction {
    subjects: Vec<Subject>,
    /// The tier of each node; `None` for a node that is closed anyway.
    tiers: Vec<Option<Tier>>,
    /// The lowest tier that is open.
    floor: Tier,
}

impl Restriction {
    pub(super) fn apply(&self, present: &mut Present<'_>) {
        for (node, tier) in self.tiers.iter().enumerate() {
            for Subject { unit, is_promoted } in &self.subjects {
                if *is_promoted {
                    // Several instances may be promoted, so the lower tiers only come last.
                    let better = self.tiers.iter().filter(|other| *tier < Some(self.floor) && *other > tier).count();
                    present.rank_promotion(*unit, node, better, tier.is_some_and(Tier::is_requested));
                } else if self.is_below_floor(node) {
                    present.demote(*unit, node);
                }
            }
        }
    }

    fn is_below_floor(&self, node: usize) -> bool {
        self.tiers[node].is_some_and(|tier| tier < self.floor)
    }

    /// Returns true if a placement uses a closed tier, or lacks a promotion that an operator may have requested.
    fn is_violated_by(&self, places: &[Place]) -> bool {
        self.subjects.iter().any(|Subject { unit, is_promoted }| {
            let nodes = if *is_promoted { &places[*unit].promoted } else { &places[*unit].nodes };
            let is_missing = *is_promoted && nodes.is_empty() && self.floor.is_requested();
            is_missing || nodes.iter().any(|node| self.is_below_floor(*node))
        })
    }

    /// Opens the next tier. Returns false if all tiers were open.
    fn open_next(&mut self) -> bool {
        let next = self.tiers.iter().flatten().copied().filter(|tier| *tier < self.floor).max();
        self.floor = next.unwrap_or(self.floor);
        next.is_some()
    }
}

/// Returns the units of which less is running in the placement `after` than in `before`.
pub(super) fn harmed_units(before: &[Place], after: &[Place]) -> impl Iterator<Item = usize> {
    (0..after.len()).filter(|unit| after[*unit].running() < before[*unit].running())
}

/// A partition of the numbers below some bound (union-find).
struct Partition(Vec<usize>);

impl Partition {
    fn new(count: usize) -> Partition {
        Partition((0..count).collect())
    }

    fn find(&mut self, mut at: usize) -> usize {
        while self.0[at] != at {
            self.0[at] = self.0[self.0[at]];
            at = self.0[at];
        }
        at
    }

    fn join(&mut self, one: usize, other: usize) {
        let (one, other) = (self.find(one), self.find(other));
        self.0[one] = other;
    }
}

impl Groups<'_> {
    /// Returns the placement in the best tiers that stops nothing of `unrestricted`, and adds its restrictions to `exceptions`.
    pub(super) fn place_by_tiers(&self, exceptions: &mut Exceptions, unrestricted: Vec<Place>) -> Vec<Place> {
        exceptions.restrictions = self.restrictions();
        let mut related = None;
        loop {
            let all = &exceptions.restrictions;
            let violated: Vec<usize> = (0..all.len()).filter(|at| all[*at].is_violated_by(&unrestricted)).collect();
            let Some(last) = violated.last() else { return unrestricted };
            let places = self.present(exceptions).place();

            // A unit is harmed by its own restriction, or by that of a unit that it is tied to, or else through a node's capacity.
            let mut culprits = BTreeSet::new();
            for unit in harmed_units(&unrestricted, &places) {
                let related = related.get_or_insert_with(|| self.related_units());
                let own = violated.iter().find(|at| all[**at].subjects.iter().any(|it| it.unit == unit));
                let is_tied = |at: &&usize| related.find(all[**at].subjects[0].unit) == related.find(unit);
                culprits.insert(*own.or_else(|| violated.iter().rfind(is_tied)).unwrap_or(last));
            }
            if culprits.is_empty() {
                return places;
            }
            for at in culprits.into_iter().rev() {
                if !exceptions.restrictions[at].open_next() {
                    exceptions.restrictions.remove(at);
                }
            }
        }
    }

    /// Stores the tiers in the targets, so that the plan can explain them.
    pub(super) fn add_tiers(&self, targets: &mut Targets) {
        for Restriction { subjects, tiers, .. } in self.restrictions() {
            for id in subjects.iter().flat_map(|it| self.all(&self.model.units[it.unit], it.is_promoted)) {
                targets.entry(id).and_modify(|target| target.tiers.clone_from(&tiers));
            }
        }
    }

    /// Returns a restriction to the best tier for all subjects whose nodes are not equally suitable.
    fn restrictions(&self) -> Vec<Restriction> {
        let (record, view) = (self.record, self.view);
        if !may_differ(record, view, record.node_order.iter().filter(|node| record.is_admitted(node))) {
            return Vec::new();
        }

        let obstacles = self.general_obstacles();
        let can_keep = |at: &usize| obstacles[*at].as_ref().is_none_or(|obstacle| obstacle.leave.is_none());
        let restrict = |subjects: Vec<Subject>| {
            let occupied = subjects.iter().flat_map(|it| {
                let position = &self.positions[it.unit];
                if it.is_promoted { &position.promoted } else { &position.nodes }
            });
            let owners: BTreeSet<usize> = occupied.copied().filter(can_keep).collect();
            let owners: Vec<&NodeName> = owners.into_iter().map(|at| &record.node_order[at]).collect();
            let ids = subjects.iter().flat_map(|it| self.all(&self.model.units[it.unit], it.is_promoted));
            let groups: Vec<&GroupSpec> = ids.filter_map(|id| record.model.group(&id)).collect();

            let eligibility = Eligibility::new(record, view, &groups, &owners);
            let tier = |(node, obstacle): (&NodeName, &Option<_>)| match owners.contains(&node) {
                false if obstacle.is_some() => None,
                is_owner if self.is_instances(subjects[0]) => Some(Tier::of_instance(view, node, is_owner)),
                _ => Some(eligibility.tier(node)),
            };
            let tiers: Vec<Option<Tier>> = record.node_order.iter().zip(&obstacles).map(tier).collect();
            let floor = tiers.iter().flatten().copied().max()?;
            let has_effect = floor.is_requested() || tiers.iter().flatten().any(|tier| *tier < floor);
            has_effect.then_some(Restriction { subjects, tiers, floor })
        };
        self.colocated_subjects().into_iter().filter_map(restrict).collect()
    }

    /// Returns true for the instances of a clone. They are not tied to one node, so they are evaluated by themselves.
    fn is_instances(&self, subject: Subject) -> bool {
        !subject.is_promoted && self.model.units[subject.unit].clone.is_some()
    }

    fn unit_indices(&self) -> BTreeMap<&str, usize> {
        let units = self.model.units.iter().enumerate();
        units.flat_map(|(index, unit)| unit.names().map(move |name| (name.text.as_str(), index))).collect()
    }

    /// Returns all subjects, grouped by mandatory colocation, in the order of the file.
    fn colocated_subjects(&self) -> Vec<Vec<Subject>> {
        let (units, indices) = (&self.model.units, self.unit_indices());
        let is_promotable = |unit: usize| {
            units[unit].clone.is_some() && units[unit].meta(&self.model.defaults).promotable == Some(true)
        };
        let subject = |name: &Name, role: Option<Role>| {
            let unit = *indices.get(name.text.as_str())?;
            let subject = Subject { unit, is_promoted: role == Some(Role::Promoted) && is_promotable(unit) };
            (!self.is_instances(subject)).then_some(subject)
        };

        let mut partition = Partition::new(2 * units.len());
        for constraint in &self.model.constraints {
            let Constraint::Together(together) = constraint else { continue };
            together.pairs(|pair| {
                let ends = subject(pair.follower, pair.follower_role).zip(subject(pair.leader, pair.leader_role));
                if let Some((follower, leader)) = ends.filter(|_| together.score == Score::MUST) {
                    partition.join(follower.index(), leader.index());
                }
            });
        }

        let (mut sets, mut numbers) = (Vec::<Vec<Subject>>::new(), vec![None; 2 * units.len()]);
        for unit in (0..units.len()).filter(|unit| !units[*unit].is_fence_device()) {
            for is_promoted in [false, true].into_iter().filter(|is_promoted| !is_promoted || is_promotable(unit)) {
                let subject = Subject { unit, is_promoted };
                let number = *numbers[partition.find(subject.index())].get_or_insert(sets.len());
                sets.resize(sets.len().max(number + 1), Vec::new());
                sets[number].push(subject);
            }
        }
        sets
    }

    /// Partitions the units by the colocations and orders between them.
    fn related_units(&self) -> Partition {
        let (mut partition, indices) = (Partition::new(self.model.units.len()), self.unit_indices());
        for constraint in self.model.constraints.iter().filter(|it| !matches!(it, Constraint::Location(_))) {
            let named = constraint.resources().into_iter().filter_map(|name| indices.get(name.text.as_str()));
            named.copied().collect::<Vec<_>>().windows(2).for_each(|pair| partition.join(pair[0], pair[1]));
        }
        partition
    }
}
