//! Distinguishes the groups that the operator has tied to one node from those that only lack a healthy backup.
//!
//! Only the configuration counts as a choice. An attribute that an agent sets and a ban that a command has left behind do not.

use crate::{ForecastInputs, HealthyPreview, ModelCache};
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use hearth_model::{CompiledModel, Constraint, LocationPreference, Model, Rule, RuleScore, Rules, Score};
use hearth_types::{GroupId, GroupSpec, NodeName};

/// The prefix of the constraints that `crm_resource --ban` and `pcs resource ban` add.
const BAN_PREFIX: &str = "cli-ban-";

impl ForecastInputs<'_> {
    /// Returns the groups that could not run without `lost`, even if all other nodes were healthy.
    pub(crate) fn groups_confined_to(&self, lost: &NodeName, cache: &ModelCache) -> BTreeSet<GroupId> {
        let (state, model) = (self.cluster_state, &self.view.model);
        let compile = || {
            let lasting = lasting_choices(model.rules.scored_model());
            match lasting == *model.rules.scored_model() {
                true => model.clone(),
                false => CompiledModel::new(Rules::new(lasting, 0), model.failure_policy.clone()),
            }
        };
        let mut members_by_node = cache.lasting_members.borrow_mut();
        let members = members_by_node.entry(lost.clone()).or_insert_with(|| {
            let model = cache.lasting_model.get_or_init(compile).clone();
            let others = state.node_order.iter().filter(|node| *node != lost);
            let healthy = HealthyPreview::new(self.settings, &state.model, model).with_nodes(others).settled();
            state.model.groups.iter().map(|group| healthy.running_members(group)).collect()
        });

        let is_served =
            |(group, members): &(&GroupSpec, &usize)| **members >= state.included_members(group).len().max(1);
        let (served, others): (Vec<_>, Vec<_>) = state.model.groups.iter().zip(&*members).partition(is_served);
        let served_roles: BTreeSet<_> = served.iter().filter_map(|(group, _)| group.clone_role()).collect();
        let confined =
            others.into_iter().filter(|(group, _)| group.clone_role().is_none_or(|role| !served_roles.contains(&role)));
        confined.map(|(group, _)| group.id.clone()).collect()
    }
}

/// Returns `model` without the bans of commands, with every resource managed, and with the best result for each rule on a
/// reported attribute.
fn lasting_choices(model: &Model) -> Model {
    let mut lasting = model.clone();
    lasting.constraints.retain_mut(|constraint| {
        let Constraint::Location(location) = constraint else { return true };
        location.preferences.retain_mut(|preference| match preference {
            LocationPreference::Rule(rule) if model.needs_reported_attribute(rule) => {
                let is_penalty = matches!(rule.score, RuleScore::Score(score) if score.value() < 0);
                *rule = Rule { role: rule.role, score: RuleScore::Score(Score::new(0)), any: false, tests: Vec::new() };
                !is_penalty
            }
            _ => true,
        });
        !location.id.text.starts_with(BAN_PREFIX)
    });

    for unit in &mut lasting.units {
        let collectives = unit.group.iter_mut().chain(&mut unit.clone).map(|collective| &mut collective.meta);
        for meta in collectives.chain(unit.members.iter_mut().map(|member| &mut member.meta)) {
            (meta.managed, meta.maintenance) = (Some(true), Some(false));
        }
    }
    lasting
}
