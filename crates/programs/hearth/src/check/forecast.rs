//! Predicts the node of each group and the effect of the loss of a node, with the daemon's own code.

use hearth_config::Config;
use hearth_forecast::{HealthyPreview, Risk};
use hearth_model::{Constraint, LocationPreference, Model, PlacementUnit, TargetRole};
use hearth_scheduler::score::UnitExplanation;
use hearth_types::{GroupSpec, NodeName};
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

/// The predicted nodes of one group.
pub(super) struct Placement<'a> {
    /// The nodes that can run the group, in the order in which they are used.
    pub(super) nodes: Vec<&'a NodeName>,
    /// True if the group returns to its first node after a failover.
    pub(super) fails_back: bool,
    /// A description of the placement for the operator.
    pub(super) text: String,
}

/// The predicted state of the cluster with all nodes online, and after the loss of each node.
pub(crate) struct Forecast<'a> {
    config: &'a Config,
    /// Maps every resource, group and clone name to the index of its placement unit in the model.
    unit_indices: BTreeMap<&'a str, usize>,
    /// The nodes that are not witnesses.
    eligible_nodes: Vec<&'a NodeName>,
    /// The cluster with all nodes online.
    initial_preview: HealthyPreview<'a>,
    /// The effects of the loss of each node on the initial placement.
    node_loss_forecast: hearth_forecast::Forecast,
    /// The same before any proof that the node is off: if it has lost power, and if only its daemon has failed.
    unproven_forecasts: [OnceCell<hearth_forecast::Forecast>; 2],
    /// For each node, the cluster after its loss and after its return. Empty without resources.crm.
    failovers: BTreeMap<&'a NodeName, [HealthyPreview<'a>; 2]>,
    /// For each node, the cluster when only that node is online. Empty without resources.crm, and in a pair.
    single_node_previews: BTreeMap<&'a NodeName, HealthyPreview<'a>>,
    /// For each placement unit, true if its node depends on values that agents report at run time.
    is_dynamic: Vec<bool>,
    /// For each placement unit, true if load balancing decides its node. That is the case if several nodes tie for the
    /// best score, either for the unit or for a resource that is colocated with it.
    is_balanced: Vec<bool>,
}

impl<'a> Forecast<'a> {
    pub(crate) fn new(config: &'a Config) -> Forecast<'a> {
        let (model, nodes) = (config.model.rules.scored_model(), &config.cluster.nodes);
        let eligible_nodes: Vec<&NodeName> = nodes.iter().filter(|node| !config.resources.is_witness(node)).collect();
        let offline = HealthyPreview::offline(config).assuming(hearth_crm::assumed_attributes(model));
        let joined = offline.clone().with_nodes(nodes);
        let (scores, initial_preview) = (joined.scores(), joined.settled());

        let scored = || eligible_nodes.iter().copied().filter(|_| !config.model.rules.is_empty());
        let failover = |lost: &'a NodeName| {
            let after_loss = initial_preview.clone().without_node(lost).settled();
            let after_return = after_loss.clone().with_nodes([lost]).settled();
            (lost, [after_loss, after_return])
        };
        let failovers = scored().map(failover).collect();
        let single_node_previews = scored()
            .filter(|_| eligible_nodes.len() > 2)
            .map(|node| (node, offline.clone().with_nodes([node]).settled()))
            .collect();

        let unit_indices: BTreeMap<&str, usize> = (model.units.iter().enumerate())
            .flat_map(|(index, unit)| unit.names().map(move |name| (name.text.as_str(), index)))
            .collect();

        let has_tie = |explanation: &UnitExplanation| {
            let best = explanation
                .nodes
                .iter()
                .map(|(_, score, _)| *score)
                .max()
                .filter(|score| !explanation.is_clone && score.value() >= 0);
            explanation.nodes.iter().filter(|(_, score, _)| Some(*score) == best).count() > 1
        };

        let is_colocation = |constraint: &Constraint| matches!(constraint, Constraint::Colocation(_));
        let is_balanced =
            propagate_along_constraints(model, &unit_indices, scores.iter().map(has_tie).collect(), is_colocation);
        let is_link = |constraint: &Constraint| !matches!(constraint, Constraint::Location(_));
        let is_dynamic = propagate_along_constraints(
            model,
            &unit_indices,
            find_agent_dependent_units(model, &unit_indices),
            is_link,
        );

        Forecast {
            config,
            unit_indices,
            eligible_nodes,
            node_loss_forecast: initial_preview.forecast(),
            unproven_forecasts: Default::default(),
            initial_preview,
            failovers,
            single_node_previews,
            is_dynamic,
            is_balanced,
        }
    }

    /// Returns the sentence about the cluster's protection against node failures, as `hearth status` would show it for
    /// the healthy cluster.
    pub(crate) fn protection_summary(&self) -> String {
        self.initial_preview.protection_summary(self.config, &self.node_loss_forecast)
    }

    /// Returns each group that would not survive the loss of a node, with the reason.
    pub(crate) fn risks(&self) -> impl Iterator<Item = (&'a GroupSpec, &Risk)> {
        self.node_loss_forecast.risks().map(|(index, _, risk)| (&self.config.resources.groups[index], risk))
    }

    /// Returns the names of the groups that would wait for an operator after a node failure, unless ha.cf asks for that.
    pub(crate) fn unprotected_groups(&self) -> Option<String> {
        let waiting = self.risks().filter(|(_, risk)| risk.is_unchosen_wait(&self.config.cluster));
        let labels: BTreeSet<&str> = waiting.map(|(group, _)| self.config.group_label(&group.id)).collect();
        (!labels.is_empty()).then(|| Vec::from_iter(labels).join(", "))
    }

    /// Returns the groups that would not fail over together with a virtual IP, by their indices and with the reason. With
    /// `is_host_up`, only the owner's daemon has failed.
    pub(super) fn waiting_groups(&self, is_host_up: bool) -> BTreeMap<usize, Risk> {
        let forecast = self.unproven_forecasts[usize::from(is_host_up)]
            .get_or_init(|| self.initial_preview.forecast_before_proof(is_host_up));
        let waits = forecast
            .risks()
            .filter(|(.., risk)| matches!(risk, Risk::NoProof | Risk::HostAnswers | Risk::UnknownAddress));
        waits.map(|(index, _, risk)| (index, risk.clone())).collect()
    }

    /// Returns where a group will run, or `None` for a group of haresources.
    pub(super) fn placement(&self, group: &GroupSpec) -> Option<Placement<'a>> {
        let (name, is_promoted) = group.clone_role().unwrap_or((group.id.as_str(), false));
        let index = *self.unit_indices.get(name)?;
        let (model, names) = (self.config.model.rules.scored_model(), &self.config.cluster.nodes);
        let fixed_placement = |nodes: &[&'a NodeName], text: &str| {
            Some(Placement { nodes: nodes.to_vec(), fails_back: false, text: text.to_owned() })
        };

        let unit = &model.units[index];
        let meta = unit.meta_of(&unit.members[0], &model.defaults);
        let preferred = names.iter().find(|node| group.preferred_nodes.first() == Some(node));
        let candidates = preferred.map_or_else(|| self.eligible_nodes.clone(), |node| vec![node]);

        if meta.managed == Some(false) || meta.maintenance == Some(true) || model.properties.maintenance == Some(true) {
            return fixed_placement(&candidates, "unmanaged: Hearth does not start, stop or move it");
        }
        if self.config.model.rules.is_disabled(name) {
            return fixed_placement(&[], "stopped by the configuration");
        }
        if is_promoted {
            return match meta.target {
                Some(TargetRole::Unpromoted) => fixed_placement(&[], "not promoted: target-role is Unpromoted"),
                _ => fixed_placement(&candidates, "promoted on the node with the best promotion score"),
            };
        }
        if unit.has_numbered_instances(&model.defaults) {
            return fixed_placement(&candidates, "on a node that may run another instance of its clone");
        }

        if let Some(node) = preferred {
            let condition = match (self.initial_preview.node_of(&group.id).is_some(), self.is_dynamic[index]) {
                (true, false) => "",
                (_, true) => ", if the constraints and clone-max allow it",
                (false, false) => "; not started while all nodes are online",
            };
            return fixed_placement(&candidates, &format!("on {node} only{condition}"));
        }
        if self.is_dynamic[index] {
            return fixed_placement(
                &candidates,
                "on a node that depends on promotion scores or attributes that agents set",
            );
        }
        match names.iter().find(|node| self.initial_preview.node_of(&group.id) == Some(node)) {
            Some(first) => Some(self.placement_with_failover(index, group, first)),
            None => fixed_placement(&[], "not started: no node is allowed to run it; `hearth simulate` shows why"),
        }
    }

    /// Predicts the failover order and the failback behaviour of a placement unit that starts on the node `first`.
    fn placement_with_failover(&self, unit: usize, group: &GroupSpec, first: &'a NodeName) -> Placement<'a> {
        let [after_loss, after_return] = &self.failovers[first];
        let second = self.eligible_nodes.iter().copied().find(|node| after_loss.node_of(&group.id) == Some(node));
        let is_further = |node: &&NodeName| {
            second.is_some_and(|second| ![first, second].contains(node))
                && self.single_node_previews[*node].node_of(&group.id).is_some()
        };
        let further: Vec<&NodeName> = self.eligible_nodes.iter().copied().filter(is_further).collect();
        let nodes: Vec<&NodeName> = [first].iter().chain(&second).chain(&further).copied().collect();
        let fails_back = second.is_some() && after_return.node_of(&group.id) == Some(first);

        let mut text = format!("on {first}");
        text.extend(second.map(|node| format!(", else {node}")));
        if !further.is_empty() {
            text += &format!(", else {}", nodes[2..].iter().map(|node| node.as_str()).collect::<Vec<_>>().join(" or "));
        }
        if nodes.len() < self.eligible_nodes.len() {
            text += ", else nowhere";
        }
        if self.is_balanced[unit] {
            text += " (equal scores: the number of resources on each node decides)";
        } else if fails_back {
            text += &format!("; moves back when {first} returns");
        } else if second.is_some() {
            text += &format!("; does not move back when {first} returns");
        }
        Placement { nodes, fails_back, text }
    }
}

/// Returns a flag for each placement unit that is true if the placement depends on values that agents report. That is
/// the case if the unit is promotable, or has a rule on an attribute that no `node` line sets.
fn find_agent_dependent_units(model: &Model, unit_indices: &BTreeMap<&str, usize>) -> Vec<bool> {
    let is_promotable =
        |unit: &PlacementUnit| unit.clone.is_some() && unit.meta(&model.defaults).promotable == Some(true);

    let mut is_dynamic: Vec<bool> = model.units.iter().map(is_promotable).collect();
    for constraint in &model.constraints {
        let Constraint::Location(location) = constraint else { continue };
        let is_agent_rule = |preference: &LocationPreference| matches!(preference, LocationPreference::Rule(rule) if model.needs_reported_attribute(rule));
        if location.preferences.iter().any(is_agent_rule) {
            for unit in location.resources.iter().filter_map(|name| unit_indices.get(&*name.text)) {
                is_dynamic[*unit] = true;
            }
        }
    }
    is_dynamic
}

/// Propagates the flags in `marked` to every placement unit that is connected to a marked unit. Only the constraints
/// for which `links` returns true are followed.
fn propagate_along_constraints(
    model: &Model,
    unit_indices: &BTreeMap<&str, usize>,
    mut marked: Vec<bool>,
    links: impl Fn(&Constraint) -> bool,
) -> Vec<bool> {
    let mut neighbours = vec![Vec::new(); marked.len()];
    for constraint in model.constraints.iter().filter(|constraint| links(constraint)) {
        let members: Vec<usize> =
            constraint.resources().into_iter().filter_map(|name| unit_indices.get(&*name.text).copied()).collect();
        for pair in members.windows(2) {
            neighbours[pair[0]].push(pair[1]);
            neighbours[pair[1]].push(pair[0]);
        }
    }

    let mut pending: Vec<usize> = (0..marked.len()).filter(|unit| marked[*unit]).collect();
    while let Some(unit) = pending.pop() {
        for &neighbour in &neighbours[unit] {
            if !marked[neighbour] {
                marked[neighbour] = true;
                pending.push(neighbour);
            }
        }
    }
    marked
}
