//! Completes the answer of `hearth why` and `hearth why-not` for resources.crm: clones as a whole, and the scores.

use crate::report::view::View;
use crate::requests::names::Named;
use hearth_cib::Record;
use hearth_control::{NodeScore, ScorePart, Why, WhyNode};
use hearth_scheduler::score::Line;
use hearth_scheduler::{Demand, Plan};
use hearth_types::GroupSpec;

impl View<'_> {
    /// Explains the placement of a group, a resource or a clone.
    pub(super) fn explain_named(&self, record: &Record, named: &Named<'_>, name: &str) -> Why {
        let alive = self.dc.alive(self.cluster);
        let plan = hearth_scheduler::plan(record, &alive);
        let mut why = match named {
            Named::Clone(parts) if named.group().is_instance() => self.explain_instances(record, &plan, parts, name),
            _ => self.explain(record, &plan, named.group(), name),
        };

        let group = named.group();
        let unit = group.unit();
        let scores = alive.model.rules.names(unit).then(|| hearth_scheduler::scores(record, &alive));
        for (node, total, lines) in scores.into_iter().flatten().filter(|it| it.unit == unit).flat_map(|it| it.nodes) {
            let score = NodeScore { total: total.to_string(), parts: lines.iter().map(part).collect() };
            why.nodes.iter_mut().filter(|it| it.node == node).for_each(|it| it.score = Some(score.clone()));
        }
        why
    }

    /// Explains the first instance that is missing, or else the first one, and lists the instance of each node.
    fn explain_instances(&self, record: &Record, plan: &Plan, parts: &[Named<'_>], name: &str) -> Why {
        let placement = |group: &GroupSpec| record.model.position(&group.id).map(|at| &plan.placements[at]);
        let instances = || parts.iter().filter_map(|part| Some((part.group(), placement(part.group())?)));
        let urgent = instances().min_by_key(|(_, it)| (it.demand == Demand::Spare, it.node.is_some()));
        let why = self.explain(record, plan, urgent.map_or(parts[0].group(), |(group, _)| group), name);

        let of_node = |node: &hearth_types::NodeName| {
            let running = instances().find(|(_, it)| it.node.as_ref() == Some(node));
            let own = || instances().find(|(group, _)| group.preferred.first().is_none_or(|own| own == node));
            let (_, placement) = running.or_else(own)?;
            let against = placement.alternatives.iter().find(|it| it.node == *node).map(|it| &it.against);
            let reason = against.unwrap_or(&placement.reason).clone();
            Some(WhyNode { node: node.to_string(), chosen: running.is_some(), reason, score: None })
        };
        Why { nodes: record.node_order.iter().filter_map(of_node).collect(), ..why }
    }
}

fn part(line: &Line) -> ScorePart {
    let constraint = line.reason.constraint().map(|name| name.text.clone());
    ScorePart { score: line.score.to_string(), source: line.reason.to_string(), constraint }
}
