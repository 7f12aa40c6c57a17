//! Predicts the node of each group and the effect of the loss of a node, with the daemon's own code.

use hearth_config::Config;
use hearth_forecast::{Preview, Risk};
use hearth_model::{Constraint, Model, Rule, Target, Test, Unit, Wish, Worth};
use hearth_scheduler::score::Why;
use hearth_types::{GroupSpec, NodeName};
use std::collections::BTreeMap;

/// The predicted nodes of one group.
pub(super) struct Home<'a> {
    /// The nodes that can run it, in the order in which they are used.
    pub(super) nodes: Vec<&'a NodeName>,
    /// Whether it returns to its first node after a failover.
    pub(super) fails_back: bool,
    /// The same in words.
    pub(super) text: String,
}

/// The cluster with all nodes online, and after the loss of each node.
pub(crate) struct Forecast<'a> {
    config: &'a Config,
    units: BTreeMap<&'a str, usize>,
    /// The nodes that are not witnesses.
    eligible: Vec<&'a NodeName>,
    first: Preview<'a>,
    /// The effects of the loss of each node on `first`.
    losses: hearth_forecast::Forecast,
    /// By node: the cluster after its loss, and after its return. Empty without resources.crm.
    failovers: BTreeMap<&'a NodeName, [Preview<'a>; 2]>,
    /// By node: the cluster if it is the only one online. Empty without resources.crm.
    alone: BTreeMap<&'a NodeName, Preview<'a>>,
    /// By unit: its placement depends on values that agents report.
    is_dynamic: Vec<bool>,
    /// By unit: several nodes are equally good for it, or for a resource that it is tied to.
    is_balanced: Vec<bool>,
}

impl<'a> Forecast<'a> {
    pub(crate) fn new(config: &'a Config) -> Forecast<'a> {
        let (model, nodes) = (config.model.rules.scored_model(), &config.cluster.nodes);
        let eligible: Vec<&NodeName> = nodes.iter().filter(|node| !config.resources.is_witness(node)).collect();
        let offline = Preview::offline(config, hearth_crm::assumed_attributes(model));
        let joined = offline.clone().with(nodes);
        let (scores, first) = (joined.scores(), joined.settled());

        let scored = || eligible.iter().copied().filter(|_| !config.model.rules.is_empty());
        let failover = |lost: &'a NodeName| {
            let without = first.clone().without(lost).settled();
            let back = without.clone().with([lost]).settled();
            (lost, [without, back])
        };
        let failovers = scored().map(failover).collect();
        let alone = scored().map(|only| (only, offline.clone().with([only]).settled())).collect();

        let units: BTreeMap<&str, usize> = (model.units.iter().enumerate())
            .flat_map(|(at, unit)| unit.names().map(move |name| (name.text.as_str(), at)))
            .collect();
        let has_tie = |why: &Why| {
            let best = why.nodes.iter().map(|(_, score, _)| *score).max().filter(|it| !why.is_clone && it.value() >= 0);
            why.nodes.iter().filter(|(_, score, _)| Some(*score) == best).count() > 1
        };
        let is_colocation = |constraint: &Constraint| matches!(constraint, Constraint::Together(_));
        let is_balanced = spread(model, &units, scores.iter().map(has_tie).collect(), is_colocation);
        let is_link = |constraint: &Constraint| !matches!(constraint, Constraint::Location(_));
        let is_dynamic = spread(model, &units, reported_by_agents(model, &units), is_link);
        Forecast { config, units, eligible, losses: first.forecast(), first, failovers, alone, is_dynamic, is_balanced }
    }

    /// Returns line 2 of the status of the healthy cluster.
    pub(crate) fn protection(&self) -> String {
        self.first.protection(&self.losses)
    }

    /// Returns each group that would not survive the loss of a node, with the reason.
    pub(crate) fn risks(&self) -> impl Iterator<Item = (&'a GroupSpec, &Risk)> {
        self.losses.risks().map(|(at, _, risk)| (&self.config.resources.groups[at], risk))
    }

    /// Returns where a group will run, or `None` for a group of haresources.
    pub(super) fn home(&self, group: &GroupSpec) -> Option<Home<'a>> {
        let (name, is_promoted) = group.clone_role().unwrap_or((group.id.as_str(), false));
        let at = *self.units.get(name)?;
        let (model, names) = (self.config.model.rules.scored_model(), &self.config.cluster.nodes);
        let home = |nodes: &[&'a NodeName], text: &str| {
            Some(Home { nodes: nodes.to_vec(), fails_back: false, text: text.to_owned() })
        };
        let unit = &model.units[at];
        let meta = unit.meta_of(&unit.members[0], &model.defaults);
        let own = names.iter().find(|node| group.preferred.first() == Some(node));
        let candidates = own.map_or_else(|| self.eligible.clone(), |node| vec![node]);
        if meta.managed == Some(false) || meta.maintenance == Some(true) || model.properties.maintenance == Some(true) {
            return home(&candidates, "unmanaged: Hearth does not start, stop or move it");
        }
        if self.config.model.rules.is_off(name) {
            return home(&[], "stopped by the configuration");
        }
        if is_promoted {
            return match meta.target {
                Some(Target::Unpromoted) => home(&[], "not promoted: target-role is Unpromoted"),
                _ => home(&candidates, "promoted on the node with the best promotion score"),
            };
        }
        if unit.has_numbered_instances(&model.defaults) {
            return home(&candidates, "on a node that may run another instance of its clone");
        }
        if let Some(node) = own {
            let condition = match (self.first.node_of(&group.id).is_some(), self.is_dynamic[at]) {
                (true, false) => "",
                (_, true) => ", if the constraints and clone-max allow it",
                (false, false) => "; not started while all nodes are online",
            };
            return home(&candidates, &format!("on {node} only{condition}"));
        }
        if self.is_dynamic[at] {
            return home(&candidates, "on a node that depends on promotion scores or attributes that agents set");
        }
        match names.iter().find(|node| self.first.node_of(&group.id) == Some(node)) {
            Some(first) => Some(self.with_failover(at, group, first)),
            None => home(&[], "not started: no node is allowed to run it; `hearth simulate` shows why"),
        }
    }

    /// Describes a unit that starts on the node `first`.
    fn with_failover(&self, unit: usize, group: &GroupSpec, first: &'a NodeName) -> Home<'a> {
        let [without, back] = &self.failovers[first];
        let second = self.eligible.iter().copied().find(|node| without.node_of(&group.id) == Some(node));
        let is_further = |node: &&NodeName| {
            second.is_some_and(|second| ![first, second].contains(node))
                && self.alone[*node].node_of(&group.id).is_some()
        };
        let further: Vec<&NodeName> = self.eligible.iter().copied().filter(is_further).collect();
        let nodes: Vec<&NodeName> = [first].iter().chain(&second).chain(&further).copied().collect();
        let fails_back = second.is_some() && back.node_of(&group.id) == Some(first);

        let mut text = format!("on {first}");
        text.extend(second.map(|node| format!(", else {node}")));
        if !further.is_empty() {
            text += &format!(", else {}", nodes[2..].iter().map(|node| node.as_str()).collect::<Vec<_>>().join(" or "));
        }
        if nodes.len() < self.eligible.len() {
            text += ", else nowhere";
        }
        if self.is_balanced[unit] {
            text += " (equal scores: the number of resources on each node decides)";
        } else if fails_back {
            text += &format!("; moves back when {first} returns");
        } else if second.is_some() {
            text += &format!("; does not move back when {first} returns");
        }
        Home { nodes, fails_back, text }
    }
}

/// Returns, by unit, whether it is promotable or has a rule on an attribute that no `node` line sets.
fn reported_by_agents(model: &Model, units: &BTreeMap<&str, usize>) -> Vec<bool> {
    fn needs_agent(rule: &Rule, is_reported: &impl Fn(&str) -> bool) -> bool {
        let tested = |test: &Test| match test {
            Test::Defined(attribute, _) | Test::Compare { attribute, .. } => is_reported(attribute),
            Test::Rule(inner) => needs_agent(inner, is_reported),
            _ => false,
        };
        matches!(&rule.worth, Worth::Attribute(name) if is_reported(name)) || rule.tests.iter().any(tested)
    }
    let is_reported = |name: &str| {
        let mut written = model.nodes.iter().flat_map(|node| &node.attributes);
        (!name.starts_with('#') || name.starts_with("#health")) && !written.any(|(known, _)| known == name)
    };
    let is_promotable = |unit: &Unit| unit.clone.is_some() && unit.meta(&model.defaults).promotable == Some(true);
    let mut found: Vec<bool> = model.units.iter().map(is_promotable).collect();
    for constraint in &model.constraints {
        let Constraint::Location(location) = constraint else { continue };
        if location.wishes.iter().any(|wish| matches!(wish, Wish::Rule(rule) if needs_agent(rule, &is_reported))) {
            location.of.iter().filter_map(|name| units.get(&*name.text)).for_each(|unit| found[*unit] = true);
        }
    }
    found
}

/// Extends the marked units to all that are connected to them by constraints for which `links` is true.
fn spread(
    model: &Model,
    units: &BTreeMap<&str, usize>,
    mut marked: Vec<bool>,
    links: impl Fn(&Constraint) -> bool,
) -> Vec<bool> {
    let mut neighbours = vec![Vec::new(); marked.len()];
    for constraint in model.constraints.iter().filter(|constraint| links(constraint)) {
        let named: Vec<usize> =
            constraint.resources().into_iter().filter_map(|name| units.get(&*name.text).copied()).collect();
        for pair in named.windows(2) {
            neighbours[pair[0]].push(pair[1]);
            neighbours[pair[1]].push(pair[0]);
        }
    }
    let mut pending: Vec<usize> = (0..marked.len()).filter(|unit| marked[*unit]).collect();
    while let Some(unit) = pending.pop() {
        pending.extend(neighbours[unit].iter().filter(|other| !std::mem::replace(&mut marked[**other], true)));
    }
    marked
}
