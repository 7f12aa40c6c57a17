//! Where the daemon will run the resources of resources.crm, computed with the daemon's own placement code.

use hearth_config::Config;
use hearth_model::{Constraint, Model, Rule, Target, Test, Unit, Wish, Worth};
use hearth_scheduler::score::{Place, Present};
use hearth_types::{GroupSpec, NodeName, plain_name};
use std::collections::BTreeMap;

/// Where one group will run.
pub(super) struct Home<'a> {
    /// The nodes that can run it, in the order in which they are used.
    pub(super) nodes: Vec<&'a NodeName>,
    /// Whether it returns to its first node after a failover.
    pub(super) fails_back: bool,
    /// It runs on one node, and no other node may take it over.
    pub(super) is_pinned: bool,
    /// The same in words.
    pub(super) text: String,
}

/// The placement of resources.crm with all nodes online, and after the loss of each node.
pub(super) struct Forecast<'a> {
    config: &'a Config,
    units: BTreeMap<&'a str, usize>,
    /// The indices of the nodes that are not witnesses.
    eligible: Vec<usize>,
    first: Vec<Place>,
    /// By node: the placement after its loss, and after its return.
    failovers: BTreeMap<usize, [Vec<Place>; 2]>,
    /// By node: the placement if it is the only one online.
    alone: BTreeMap<usize, Vec<Place>>,
    /// By unit: its placement depends on values that agents report.
    is_dynamic: Vec<bool>,
    /// By unit: several nodes are equally good for it, or for a resource that it is tied to.
    is_balanced: Vec<bool>,
}

impl<'a> Forecast<'a> {
    pub(super) fn new(config: &'a Config) -> Forecast<'a> {
        let (model, nodes) = (config.rules.scored_model(), &config.cluster.nodes);
        let eligible: Vec<usize> = (0..nodes.len()).filter(|at| !config.resources.is_witness(&nodes[*at])).collect();
        let place = |running: &[Place], online: &dyn Fn(usize) -> bool| {
            let mut present = Present::new(model, nodes.iter().map(ToString::to_string).collect());
            for (unit, place) in model.units.iter().zip(running) {
                for node in place.nodes.iter().filter(|node| online(**node)) {
                    unit.members.iter().for_each(|member| present.runs(&member.id.text, *node, false));
                }
            }
            eligible.iter().filter(|node| online(**node)).for_each(|node| present.open(*node));
            present.place_at_rest()
        };
        let first = place(&[], &|_| true);
        let failover = |lost: &usize| {
            let without = place(&first, &|node| node != *lost);
            let back = place(&without, &|_| true);
            (*lost, [without, back])
        };
        let failovers = eligible.iter().map(failover).collect();
        let alone = eligible.iter().map(|only| (*only, place(&[], &|node| node == *only))).collect();
        let units: BTreeMap<&str, usize> = (model.units.iter().enumerate())
            .flat_map(|(at, unit)| unit.names().map(move |name| (name.text.as_str(), at)))
            .collect();
        let has_tie = |(unit, place): (&Unit, &Place)| {
            let best = place.nodes.first().map(|node| place.scores[*node]).filter(|_| unit.clone.is_none());
            eligible.iter().filter(|node| Some(place.scores[**node]) == best).count() > 1
        };
        let is_colocation = |constraint: &Constraint| matches!(constraint, Constraint::Together(_));
        let is_balanced = spread(model, &units, model.units.iter().zip(&first).map(has_tie).collect(), is_colocation);
        let is_link = |constraint: &Constraint| !matches!(constraint, Constraint::Location(_));
        let is_dynamic = spread(model, &units, reported_by_agents(model, &units), is_link);
        Forecast { config, units, eligible, first, failovers, alone, is_dynamic, is_balanced }
    }

    /// Returns where a group will run, or `None` for a group of haresources.
    pub(super) fn home(&self, group: &GroupSpec) -> Option<Home<'a>> {
        let (name, is_promoted) = plain_name(group.id.as_str());
        let at = *self.units.get(name)?;
        let (model, names) = (self.config.rules.scored_model(), &self.config.cluster.nodes);
        let home = |nodes: &[usize], text: &str| {
            let nodes = nodes.iter().map(|node| &names[*node]).collect();
            Some(Home { nodes, fails_back: false, is_pinned: false, text: text.to_owned() })
        };
        let unit = &model.units[at];
        let meta = unit.meta_of(&unit.members[0], &model.defaults);
        let own = names.iter().position(|node| group.preferred.first() == Some(node));
        let candidates = own.map_or_else(|| self.eligible.clone(), |node| vec![node]);
        if meta.managed == Some(false) || meta.maintenance == Some(true) || model.properties.maintenance == Some(true) {
            return home(&candidates, "unmanaged: Hearth does not start, stop or move it");
        }
        if self.config.rules.is_off(name) {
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
            let condition = match (self.first[at].nodes.contains(&node), self.is_dynamic[at]) {
                (true, false) => "",
                (_, true) => ", if the constraints and clone-max allow it",
                (false, false) => "; not started while all nodes are online",
            };
            return home(&candidates, &format!("on {} only{condition}", names[node]));
        }
        if self.is_dynamic[at] {
            return home(&candidates, "on a node that depends on promotion scores or attributes that agents set");
        }
        match self.first[at].nodes.first() {
            Some(first) => Some(self.with_failover(at, *first)),
            None => home(&[], "not started: no node is allowed to run it; `hearth simulate` shows why"),
        }
    }

    /// Describes a unit that starts on the node `first`.
    fn with_failover(&self, unit: usize, first: usize) -> Home<'a> {
        let names = &self.config.cluster.nodes;
        let [without, back] = &self.failovers[&first];
        let second = without[unit].nodes.first().copied();
        let is_further = |node: &usize| {
            second.is_some_and(|second| ![first, second].contains(node)) && !self.alone[node][unit].nodes.is_empty()
        };
        let further: Vec<usize> = self.eligible.iter().copied().filter(is_further).collect();
        let nodes: Vec<&NodeName> = [first].iter().chain(&second).chain(&further).map(|node| &names[*node]).collect();
        let fails_back = second.is_some() && back[unit].nodes == [first];
        let mut text = format!("on {}", names[first]);
        text.extend(second.map(|node| format!(", else {}", names[node])));
        if !further.is_empty() {
            text += &format!(", else {}", nodes[2..].iter().map(|node| node.as_str()).collect::<Vec<_>>().join(" or "));
        }
        if nodes.len() < self.eligible.len() {
            text += ", else nowhere";
        }
        if self.is_balanced[unit] {
            text += " (equal scores: the number of resources on each node decides)";
        } else if fails_back {
            text += &format!("; moves back when {} returns", names[first]);
        } else if second.is_some() {
            text += &format!("; does not move back when {} returns", names[first]);
        }
        Home { nodes, fails_back, is_pinned: second.is_none() && self.eligible.len() > 1, text }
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
