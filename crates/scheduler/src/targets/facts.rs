//! Describes the cluster state to the scoring engine, and obtains a placement from it.

use super::tiers::Restriction;
use crate::Alive;
use crate::management::management;
use crate::score::{Place, Position, Present};
use crate::verdict::{General, Obstacle, obstacle_by, of_providers, unmet_check};
use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;
use hearth_cib::{Record, ResourceState};
use hearth_model::graph::Management;
use hearth_model::{Model, Score, Unit};
use hearth_types::{FailurePolicy, GroupId, GroupSpec, Instance, NodeName, OnFail, ResourceSpec};

/// Units of the file and what they are called in the record.
pub(crate) struct Groups<'a> {
    pub(super) record: &'a Record,
    pub(super) view: &'a Alive,
    pub(super) model: &'a Model,
    /// Where each unit counts as running: on its assigned nodes, unless a later state is being examined.
    pub(super) positions: Vec<Position>,
    pub(super) premises: Premises,
}

/// Departures from the cluster state for one placement. Units are named by their indices in the model.
#[derive(Clone, Default)]
pub(super) struct Premises {
    /// The clones whose instances have lost their promotion scores.
    pub(super) unscored: Vec<usize>,
    /// The clones whose promotion scores choose only the roles.
    pub(super) roles_only: Vec<usize>,
    /// The units that may use only these nodes.
    pub(super) pinned: Vec<(usize, Vec<usize>)>,
}

/// Units that are placed under other conditions than the rest, by their indices in the model.
#[derive(Clone, Default)]
pub(crate) struct Exceptions {
    /// These may use only some tiers of nodes.
    pub(super) restrictions: Vec<Restriction>,
    /// These must leave a node, because a unit that follows them has failed there.
    pub(super) evicted: Vec<(usize, usize)>,
}

impl<'a> Groups<'a> {
    pub(crate) fn new(record: &'a Record, view: &'a Alive) -> Groups<'a> {
        let groups = Groups {
            record,
            view,
            model: view.model.rules.scored_model(),
            positions: Vec::new(),
            premises: Premises::default(),
        };
        Groups { positions: groups.model.units.iter().map(|unit| groups.position_of(unit)).collect(), ..groups }
    }

    /// The group of a unit on a node: its copy there, or the only one.
    fn on(&self, unit: &Unit, node: &NodeName) -> GroupId {
        match &unit.clone {
            Some(_) => Instance::OnNode(node.as_str()).id(&unit.id().text),
            None => GroupId::from(unit.id().text.as_str()),
        }
    }

    /// Rights to be promoted, as far as the record has them.
    pub(super) fn rights(&self, unit: &Unit) -> Vec<GroupId> {
        let right = |number| Instance::Promoted(number).id(&unit.id().text);
        (0..self.record.node_order.len()).map(right).take_while(|id| self.record.model.group(id).is_some()).collect()
    }

    /// Returns true if the cluster state has numbered instances of a unit, in place of one for each node.
    pub(super) fn is_numbered(&self, unit: &Unit) -> bool {
        let first = || self.record.model.group(&Instance::Numbered(0).id(&unit.id().text));
        unit.has_numbered_instances(&self.model.defaults)
            && first().is_some_and(|group| group.resources[0].is_numbered())
    }

    /// Every group of a unit, or every right.
    pub(super) fn all(&self, unit: &Unit, promoted: bool) -> Vec<GroupId> {
        match (promoted && unit.clone.is_some(), &unit.clone) {
            (true, _) => self.rights(unit),
            (false, Some(_)) if self.is_numbered(unit) => {
                let instances = (0..).map(|number| Instance::Numbered(number).id(&unit.id().text));
                instances.take_while(|id| self.record.model.group(id).is_some()).collect()
            }
            (false, Some(_)) => self.record.node_order.iter().map(|node| self.on(unit, node)).collect(),
            (false, None) => vec![GroupId::from(unit.id().text.as_str())],
        }
    }

    pub(super) fn node_of(&self, group: &GroupId) -> Option<usize> {
        let assignment = self.record.assignments.get(group)?;
        self.record.node_order.iter().position(|name| *name == assignment.node)
    }

    /// Applies the rules once. Returns the place of every unit, and the exceptions that have led to it.
    pub(crate) fn place_once(&self) -> (Vec<Place>, Exceptions) {
        let mut exceptions = Exceptions::default();
        let places = self.present(&exceptions).place();
        let places = self.follow_failed(&mut exceptions, places);
        (self.place_by_tiers(&mut exceptions, places), exceptions)
    }

    /// Returns true if a group is running on a node, or is being restarted there.
    fn runs_or_will(&self, group: &GroupId, node: &NodeName) -> bool {
        let is_there = |member: &ResourceSpec| {
            let state = self.record.states.get(&(member.id.clone(), node.clone()));
            matches!(state, Some(ResourceState::Started | ResourceState::Failed | ResourceState::Stale))
        };
        self.record
            .model
            .group(group)
            .is_some_and(|spec| self.record.overrides.enabled_members(spec).iter().all(is_there))
    }

    /// Returns what is running where, the attributes and the disabled resources. No node is open yet.
    pub(super) fn running(&self) -> Present<'a> {
        let record = self.record;
        let names: Vec<_> = record.node_order.iter().map(ToString::to_string).collect();
        let mut present = Present::new(self.model, names);
        present.set_positions(&self.positions);
        present.restrict_promotion_scores(&self.premises.roles_only);
        for (unit, nodes) in &self.premises.pinned {
            (0..record.node_order.len()).filter(|at| !nodes.contains(at)).for_each(|at| present.demote(*unit, at));
        }
        let units = self.model.units.iter().zip(&self.positions).enumerate();
        let units = units.filter(|(index, _)| !self.premises.unscored.contains(index)).map(|(_, it)| it);
        for (unit, position) in units.filter(|(unit, _)| unit.clone.is_some() && !self.is_numbered(unit)) {
            let nodes = position.nodes.iter().map(|at| (*at, &record.node_order[*at]));
            for (at, node) in nodes.filter(|(_, node)| self.runs_or_will(&self.on(unit, node), node)) {
                for name in unit.members.iter().map(|member| &member.id.text) {
                    if let Some(score) = record.promotion_score(name, node).and_then(Score::parse) {
                        present.set_promotion(name, at, score);
                    }
                }
            }
        }
        let of_nodes = record.attributes.iter().filter_map(|(of, name, _)| Some((of.node()?, name)));
        for (node, name) in of_nodes {
            let at = record.node_order.iter().position(|known| known == node);
            if let Some((at, value)) = at.zip(record.attribute(node, name)) {
                present.set_attribute(at, name, value);
            }
        }
        record.overrides.disabled.keys().for_each(|name| present.disable(name));
        present
    }

    /// Returns all facts for a placement.
    pub(crate) fn present(&self, exceptions: &Exceptions) -> Present<'a> {
        let (record, mut present) = (self.record, self.running());
        let is_held = |id: &GroupId| {
            record.model.group(id).is_some_and(|it| management(record, self.view, it) != Management::Managed)
        };
        for (index, unit) in self.model.units.iter().enumerate() {
            if self.all(unit, false).iter().all(is_held) {
                present.suspend_target_role(index);
                if !self.positions[index].nodes.is_empty() {
                    present.unmanage(index);
                }
            }
        }
        self.open_nodes(&mut present);
        self.close_failed(&mut present);
        self.close_unfit(&mut present);
        exceptions
            .evicted
            .iter()
            .for_each(|(unit, at)| present.close(&self.model.units[*unit].members[0].id.text, *at));
        exceptions.restrictions.iter().for_each(|restriction| restriction.apply(&mut present));
        present
    }

    /// Returns, for each node, what keeps it from running anything at all.
    pub(super) fn general_obstacles(&self) -> Vec<Option<Obstacle>> {
        let (record, view) = (self.record, self.view);
        let anything = GroupSpec { id: GroupId::from(""), preferred: Vec::new(), resources: Vec::new() };
        let against = |view: &Alive| -> Vec<Option<Obstacle>> {
            let of = |name| obstacle_by(&General::of(record, view, name), record, view, &anything, name);
            record.node_order.iter().map(of).collect()
        };
        let obstacles = against(view);
        // A node on which something has failed is better than none.
        if view.model.failing.has(OnFail::Standby) && obstacles.iter().all(Option::is_some) {
            let mut lenient = view.clone();
            lenient.model.failing = FailurePolicy::default();
            return against(&lenient);
        }
        obstacles
    }

    /// Closes the nodes on which a required check of a group does not pass, and those that its provider rules out.
    fn close_unfit(&self, present: &mut Present<'_>) {
        let (record, view) = (self.record, self.view);
        let has_providers = crate::provider::has_reports(record);
        if view.model.graph.checks().is_empty() && !has_providers {
            return;
        }

        let general = self.general_obstacles();
        for (unit, position) in self.model.units.iter().zip(&self.positions).filter(|(unit, _)| unit.clone.is_none()) {
            let Some(group) = record.model.group(&unit.id().text.as_str().into()) else { continue };
            let (mut last_resorts, mut has_better) = (Vec::new(), false);
            for (at, node) in record.node_order.iter().enumerate() {
                match unmet_check(record, view, group, node) {
                    Some(unmet) if unmet.leave.is_none() && position.nodes.contains(&at) => {}
                    Some(_) => present.close(&unit.members[0].id.text, at),
                    None if has_providers && of_providers(record, view, group, node).is_some() => last_resorts.push(at),
                    None => has_better |= general[at].is_none(),
                }
            }
            last_resorts.into_iter().filter(|_| has_better).for_each(|at| present.close(&unit.members[0].id.text, at));
        }
    }

    fn open_nodes(&self, present: &mut Present<'_>) {
        for (at, obstacle) in self.general_obstacles().iter().enumerate() {
            match obstacle {
                None => present.open(at),
                // The groups on this node wait until the obstacle has gone.
                Some(obstacle) if obstacle.leave.is_none() => present.keep(at),
                Some(_) => {}
            }
        }
    }
}
