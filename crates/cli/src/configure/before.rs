//! The status of a running cluster as input for the scoring, which `hearth why-not` explains.

use hearth_control::{AttributeOf, Status};
use hearth_model::{Model, Score, Unit};
use hearth_scheduler::score::Present;
use hearth_types::{copy_name, promoted_name};

/// What runs now, for the rules of a file.
pub(crate) struct Before<'a> {
    status: &'a Status,
    /// Names of nodes as the daemon has them.
    nodes: Vec<String>,
}

impl<'a> Before<'a> {
    pub(crate) fn of(status: &'a Status) -> Before<'a> {
        Before { status, nodes: status.nodes.iter().map(|node| node.name.clone()).collect() }
    }

    /// Nodes on which that resource runs.
    pub(crate) fn runs_on(&self, model: &Model, member: &str) -> Vec<String> {
        let unit = model.units.iter().find(|unit| unit.members.iter().any(|it| it.id.text == member));
        unit.map_or_else(Vec::new, |unit| self.place_of(unit).0.iter().map(|at| self.nodes[*at].clone()).collect())
    }

    /// Where somebody asked a group to be.
    fn asked(&self, group: &str) -> Vec<usize> {
        let group = self.status.groups.iter().find(|known| known.id == group);
        let asked = group.into_iter().flat_map(|group| &group.asked);
        asked.filter_map(|name| self.nodes.iter().position(|node| node == name)).collect()
    }

    fn node_of(&self, group: &str) -> Option<usize> {
        let group = self.status.groups.iter().find(|known| known.id == group)?;
        let runs = matches!(group.state.as_str(), "started" | "starting");
        self.nodes.iter().position(|node| runs && Some(node) == group.node.as_ref())
    }

    /// Where a unit runs, and where it is promoted.
    fn place_of(&self, unit: &Unit) -> (Vec<usize>, Vec<usize>) {
        let id = &unit.id().text;
        if unit.clone.is_none() {
            return (self.node_of(id).into_iter().collect(), Vec::new());
        }
        let copies = (0..self.nodes.len()).filter(|at| self.node_of(&copy_name(id, &self.nodes[*at])) == Some(*at));
        let rights = (0..self.nodes.len()).filter_map(|number| self.node_of(&promoted_name(id, number)));
        (copies.collect(), rights.collect())
    }

    pub(crate) fn present<'m>(&self, model: &'m Model) -> Present<'m> {
        let mut present = Present::new(model, self.nodes.clone());
        for (number, unit) in model.units.iter().enumerate() {
            let id = &unit.id().text;
            match unit.clone {
                None => self.asked(id).into_iter().for_each(|at| present.ask(number, at)),
                Some(_) => {
                    let rights = (0..self.nodes.len()).flat_map(|right| self.asked(&promoted_name(id, right)));
                    rights.for_each(|at| present.ask_promoted(number, at));
                }
            }
            let (nodes, promoted) = self.place_of(unit);
            for member in &unit.members {
                nodes.iter().for_each(|at| present.runs(&member.id.text, *at, false));
                promoted.iter().for_each(|at| present.runs(&member.id.text, *at, true));
            }
        }
        for attribute in &self.status.attributes {
            let (AttributeOf::Run { node } | AttributeOf::Node { node }) = &attribute.of else { continue };
            let Some(at) = self.nodes.iter().position(|known| known == node) else { continue };
            present.set_attribute(at, &attribute.name, &attribute.value);
            let resource = attribute.name.strip_prefix("master-");
            if let Some((resource, score)) = resource.zip(Score::parse(&attribute.value)) {
                present.set_promotion(resource, at, score);
            }
        }
        let place = |name: &str| self.nodes.iter().position(|node| node == name);
        for (at, node) in self.status.nodes.iter().enumerate() {
            node.unservable.iter().for_each(|id| present.close(id, at));
        }
        // A failed start closes the node; how many failed monitors do is the daemon's matter.
        for failure in self.status.failures.iter().filter(|failure| failure.action == "start") {
            if let Some(at) = place(&failure.node) {
                present.close(&failure.resource, at);
            }
        }
        let online = self.status.nodes.iter().enumerate().filter(|(_, node)| node.online && !node.standby);
        online.for_each(|(at, _)| present.open(at));
        present
    }
}
