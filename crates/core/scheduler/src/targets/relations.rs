//! Finds the sets of top-level resources that constraints tie together.

use super::facts::PlacementContext;
use super::restriction::TierSubject;
use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;
use hearth_actions::DisjointSets;
use hearth_model::{Constraint, Name, Role, Score};
use hearth_types::GroupId;

impl PlacementContext<'_> {
    /// Returns true for the instances of a clone. They are not tied to one node, so they are evaluated separately.
    pub(super) fn is_clone_instances(&self, subject: TierSubject) -> bool {
        !subject.is_promoted && self.model.units[subject.unit].clone.is_some()
    }

    pub(super) fn unit_indices(&self) -> BTreeMap<&str, usize> {
        let units = self.model.units.iter().enumerate();
        units.flat_map(|(index, unit)| unit.names().map(move |name| (name.text.as_str(), index))).collect()
    }

    /// Returns the sets of groups that mandatory colocations tie to one node.
    pub(crate) fn colocated_groups(&self) -> Vec<Vec<GroupId>> {
        let groups = |subject: &TierSubject| self.groups_of(&self.model.units[subject.unit], subject.is_promoted);
        let sets = self.colocated_subjects().into_iter().filter(|subjects| subjects.len() > 1);
        sets.map(|subjects| subjects.iter().flat_map(groups).collect()).collect()
    }

    /// Returns all top-level resources and promoted roles, grouped by mandatory colocation, in the order of the file.
    pub(super) fn colocated_subjects(&self) -> Vec<Vec<TierSubject>> {
        let (units, indices) = (&self.model.units, self.unit_indices());
        let is_promotable = |unit: usize| {
            units[unit].clone.is_some() && units[unit].meta(&self.model.defaults).promotable == Some(true)
        };
        let subject = |name: &Name, role: Option<Role>| {
            let unit = *indices.get(name.text.as_str())?;
            let subject = TierSubject { unit, is_promoted: role == Some(Role::Promoted) && is_promotable(unit) };
            // Resources that follow one of several instances or primaries need not share a node.
            let has_several_roles = subject.is_promoted && self.promoted_roles(&units[unit]).len() > 1;
            (!self.is_clone_instances(subject) && !has_several_roles).then_some(subject)
        };

        let mut partition = DisjointSets::new(2 * units.len());
        for constraint in &self.model.constraints {
            let Constraint::Colocation(colocation) = constraint else { continue };
            if colocation.score == Score::MUST {
                colocation
                    .for_each_pair(subject, |dependent, primary| partition.join([dependent.index(), primary.index()]));
            }
        }

        let (mut sets, mut numbers) = (Vec::<Vec<TierSubject>>::new(), vec![None; 2 * units.len()]);
        for unit in (0..units.len()).filter(|unit| !units[*unit].is_fence_device()) {
            for is_promoted in [false, true].into_iter().filter(|is_promoted| !is_promoted || is_promotable(unit)) {
                let subject = TierSubject { unit, is_promoted };
                let number = *numbers[partition.root(subject.index())].get_or_insert(sets.len());
                sets.resize(sets.len().max(number + 1), Vec::new());
                sets[number].push(subject);
            }
        }
        sets
    }

    /// Returns a test of whether colocations and orders connect a top-level resource with one of `units`.
    pub(super) fn relation_to(&self, units: &[usize]) -> impl FnMut(&usize) -> bool + use<> {
        let mut partition = self.related_units();
        let roots: Vec<usize> = units.iter().map(|unit| partition.root(*unit)).collect();
        move |unit| roots.contains(&partition.root(*unit))
    }

    /// Partitions the top-level resources into sets that colocations and orders connect.
    pub(super) fn related_units(&self) -> DisjointSets {
        let (mut partition, indices) = (DisjointSets::new(self.model.units.len()), self.unit_indices());
        for constraint in
            self.model.constraints.iter().filter(|constraint| !matches!(constraint, Constraint::Location(_)))
        {
            let named = constraint.resources().into_iter().filter_map(|name| indices.get(name.text.as_str()));
            partition.join(named.copied());
        }
        partition
    }
}
