//! Completes the answer of `hearth why` for resources.crm: clones as a whole, and the scores.

use crate::report::view::ReportContext;
use crate::requests::names::NameTarget;
use hearth_api::{Explanation, NodeScore, PlacementCandidate, ScorePart};
use hearth_cib::ClusterState;
use hearth_scheduler::score::ScoreComponent;
use hearth_scheduler::{Demand, Plan};
use hearth_types::GroupSpec;

impl ReportContext<'_> {
    /// Explains the placement of a group, a resource or a clone.
    pub(super) fn explain_named(&self, state: &ClusterState, named: &NameTarget<'_>, name: &str) -> Explanation {
        let alive = self.dc.live_view(self.cluster);
        let plan = hearth_scheduler::plan(state, &alive);
        let mut explanation = match named {
            NameTarget::Clone(parts) if named.group().is_instance() => {
                self.explain_instances(state, &plan, parts, name)
            }
            _ => self.explain_group(state, &plan, named.group(), name),
        };

        let group = named.group();
        let unit = group.configured_name();
        let scores = alive.model.rules.has_unit(unit).then(|| hearth_scheduler::explain_scores(state, &alive));
        for (node, total, lines) in
            scores.into_iter().flatten().filter(|scores| scores.unit == unit).flat_map(|scores| scores.nodes)
        {
            let score = NodeScore { total: total.to_string(), parts: lines.iter().map(score_part).collect() };
            explanation
                .nodes
                .iter_mut()
                .filter(|candidate| candidate.node == node)
                .for_each(|candidate| candidate.score = Some(score.clone()));
        }
        explanation
    }

    /// Explains the first instance that is missing, or else the first one, and lists the instance of each node.
    fn explain_instances(
        &self,
        state: &ClusterState,
        plan: &Plan,
        parts: &[NameTarget<'_>],
        name: &str,
    ) -> Explanation {
        let placement = |group: &GroupSpec| state.model.group_position(&group.id).map(|index| &plan.placements[index]);
        let instances = || parts.iter().filter_map(|part| Some((part.group(), placement(part.group())?)));
        let urgent =
            instances().min_by_key(|(_, placement)| (placement.demand == Demand::Spare, placement.node.is_some()));
        let explanation = self.explain_group(state, plan, urgent.map_or(parts[0].group(), |(group, _)| group), name);

        let candidate = |node: &hearth_types::NodeName| {
            let running = instances().find(|(_, placement)| placement.node.as_ref() == Some(node));
            let preferred = || {
                instances().find(|(group, _)| group.preferred_nodes.first().is_none_or(|preferred| preferred == node))
            };
            let (_, placement) = running.or_else(preferred)?;
            let rejection =
                placement.alternatives.iter().find(|other| other.node == *node).map(|other| &other.rejection_reason);
            let reason = rejection.unwrap_or(&placement.reason).clone();
            Some(PlacementCandidate { node: node.to_string(), chosen: running.is_some(), reason, score: None })
        };
        Explanation { nodes: state.node_order.iter().filter_map(candidate).collect(), ..explanation }
    }
}

fn score_part(line: &ScoreComponent) -> ScorePart {
    let constraint = line.reason.constraint().map(|name| name.text.clone());
    ScorePart { score: line.score.to_string(), source: line.reason.to_string(), constraint }
}
