//! Adds the optional features to a plan. The features that only haresources supports belong to a separate group beside
//! the crm resources.

use super::event::{Episode, Outage, PlanEvent};
use super::play::CrmPlan;
use crate::Rng;
use crate::act::{Act, FeatureAct, ProgramMode};
use crate::faults::features::{FEATURE_GROUP_ADDRESS, Features};
use crate::layout::ms;

/// Adds the features of the plan's seed. `boundaries` are the indices of the episodes before which no fault is in effect.
pub(super) fn add_features_to_plan(plan: &mut CrmPlan, boundaries: &[usize]) {
    let Some(features) = Features::draw(plan.seed) else { return };
    let mut rng = Rng::new(plan.seed, "crm features");
    plan.features = Some(features);

    for unit in plan.design.units.iter_mut().filter(|unit| features.stateless && unit.clone.is_none()) {
        unit.meta.stateless = rng.chance(500);
    }

    let mut incidents: Vec<(usize, Vec<Episode>)> = Vec::new();
    for _ in 0..2 + rng.below(2) {
        let index = *rng.pick(boundaries);
        incidents.push((index, draw_feature_incident(&features, plan, &mut rng)));
    }
    incidents.sort_by_key(|(index, _)| *index);
    for (index, mut episodes) in incidents.into_iter().rev() {
        // A fault may last until the end of the plan.
        if episodes.len() > 1 && rng.chance(300) {
            plan.episodes.extend(episodes.pop());
        }
        plan.episodes.splice(index..index, episodes);
    }
}

fn draw_feature_incident(features: &Features, plan: &CrmPlan, rng: &mut Rng) -> Vec<Episode> {
    let nodes = plan.design.nodes;
    let (node, other) = (rng.index(nodes), rng.index(nodes));
    let unit = rng.pick(&plan.design.units).name.clone();
    let command = |act| PlanEvent::Act(Act::Feature(node, act));

    let faults = features.draw_faults(rng, nodes).into_iter();
    let mut possible: Vec<Vec<PlanEvent>> =
        faults.map(|(fault, repair)| vec![PlanEvent::Act(fault), PlanEvent::Act(repair)]).collect();
    let commands = [
        (features.moves, vec![command(FeatureAct::Move(FEATURE_GROUP_ADDRESS.into(), other))]),
        (features.moves, vec![command(FeatureAct::Move(unit, other))]),
        (features.stop_all, vec![PlanEvent::Outage(Outage::StopAll(node))]),
        (features.adoption, vec![PlanEvent::Adoption]),
    ];
    possible.extend(commands.into_iter().filter_map(|(is_enabled, events)| is_enabled.then_some(events)));
    if possible.is_empty() {
        return Vec::new();
    }

    let mut episodes: Vec<Episode> = rng.pick(&possible).iter().cloned().map(Episode::from).collect();
    // A fault of the provider has an effect only when the address must move to that node.
    if let PlanEvent::Act(Act::Feature(faulty, FeatureAct::Provider(mode))) = episodes[0].event
        && mode != ProgramMode::Works
    {
        episodes[0].overlapping_fault = Some((ms(0), command(FeatureAct::Move(FEATURE_GROUP_ADDRESS.into(), faulty))));
    }
    episodes
}
