//! Describes the cluster state to the scoring engine, and obtains a placement from it.

use crate::Alive;
use crate::choose::unmanaged::management;
use crate::score::{Place, Position, Present};
use crate::verdict::{General, Obstacle, obstacle_by};
use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;
use hearth_cib::{Record, RequestedPlacement, ResourceState};
use hearth_model::graph::Management;
use hearth_model::{Model, Score, Unit};
use hearth_types::{FailurePolicy, GroupId, GroupSpec, NodeName, OnFail, ResourceSpec, copy_name, promoted_name};

/// Reaching more ping targets outweighs every configured score, but not an operator's command (R-MEM-9).
const REACH: i64 = 400_000;

/// Units of the file and what they are called in the record.
pub(crate) struct Groups<'a> {
    pub(super) record: &'a Record,
    pub(super) view: &'a Alive,
    pub(super) model: &'a Model,
    /// Where each unit counts as running: on its assigned nodes, unless a later state is being examined.
    pub(super) positions: Vec<Position>,
    /// The clones whose instances are placed without their promotion scores.
    pub(super) roles_only: Vec<usize>,
}

/// Units that are placed under other conditions than the rest, by their indices in the model.
#[derive(Clone, Default)]
pub(super) struct Exceptions {
    /// These may start on quarantined nodes.
    unquarantined: Vec<usize>,
    /// These may run only where an operator has moved them.
    confined: Vec<usize>,
    /// These must leave a node, because a unit that follows them has failed there.
    pub(super) evicted: Vec<(usize, usize)>,
}

impl<'a> Groups<'a> {
    pub(crate) fn new(record: &'a Record, view: &'a Alive) -> Groups<'a> {
        let groups =
            Groups { record, view, model: view.rules.scored_model(), positions: Vec::new(), roles_only: Vec::new() };
        Groups { positions: groups.model.units.iter().map(|unit| groups.position_of(unit)).collect(), ..groups }
    }

    /// The group of a unit on a node: its copy there, or the only one.
    fn on(&self, unit: &Unit, node: &NodeName) -> GroupId {
        match &unit.clone {
            Some(_) => GroupId::from(copy_name(&unit.id().text, node.as_str())),
            None => GroupId::from(unit.id().text.as_str()),
        }
    }

    /// Rights to be promoted, as far as the record has them.
    pub(super) fn rights(&self, unit: &Unit) -> Vec<GroupId> {
        let right = |number| GroupId::from(promoted_name(&unit.id().text, number));
        (0..self.record.node_order.len()).map(right).take_while(|id| self.record.model.group(id).is_some()).collect()
    }

    /// Returns true if the cluster state has numbered instances of a unit, in place of one for each node.
    pub(super) fn is_numbered(&self, unit: &Unit) -> bool {
        let first = || self.record.model.group(&copy_name(&unit.id().text, "0").into());
        unit.has_numbered_instances(&self.model.defaults)
            && first().is_some_and(|group| group.resources[0].instance_number().is_some())
    }

    /// Every group of a unit, or every right.
    pub(super) fn all(&self, unit: &Unit, promoted: bool) -> Vec<GroupId> {
        match (promoted && unit.clone.is_some(), &unit.clone) {
            (true, _) => self.rights(unit),
            (false, Some(_)) if self.is_numbered(unit) => {
                let instances =
                    (0..).map(|number: usize| GroupId::from(copy_name(&unit.id().text, &number.to_string())));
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

    /// Applies the rules once, and returns the place of every unit.
    pub(super) fn place_once(&self) -> Vec<Place> {
        let mut exceptions = Exceptions::default();
        let mut places = self.present(&exceptions).place();
        let units = || self.model.units.iter().enumerate();
        if !self.view.quarantined.is_empty() {
            let is_down = |(at, unit): &(usize, &Unit)| {
                places[*at].members.iter().all(|members| *members < unit.running(&self.model.defaults).len())
            };
            exceptions.unquarantined = units().filter(is_down).map(|(at, _)| at).collect();
            if !exceptions.unquarantined.is_empty() {
                places = self.present(&exceptions).place();
            }
        }
        let places = self.follow_failed(&mut exceptions, places);
        exceptions.confined = units().map(|(at, _)| at).filter(|at| self.defies_move(*at, &places)).collect();
        self.confine(exceptions, &places).unwrap_or(places)
    }

    /// Returns the facts of the cluster state as it is.
    pub(crate) fn facts(&self) -> Present<'a> {
        self.present(&Exceptions::default())
    }

    /// Returns a placement in which moves beat `location inf:`, unless that would stop something or undo another move.
    fn confine(&self, mut exceptions: Exceptions, before: &[Place]) -> Option<Vec<Place>> {
        while !exceptions.confined.is_empty() {
            let places = self.present(&exceptions).place();
            let count = exceptions.confined.len();
            exceptions.confined.retain(|unit| !places[*unit].nodes.is_empty());
            if exceptions.confined.len() == count {
                return self.harms_nothing(before, &places).then_some(places);
            }
        }
        None
    }

    /// Returns true if another placement stops nothing, and undoes no move by an operator.
    pub(super) fn harms_nothing(&self, before: &[Place], after: &[Place]) -> bool {
        (0..after.len()).all(|unit| {
            after[unit].running() >= before[unit].running()
                && (!self.defies_move(unit, after) || self.defies_move(unit, before))
        })
    }

    /// Returns true if a unit is placed elsewhere than where an operator has moved it.
    fn defies_move(&self, unit: usize, places: &[Place]) -> bool {
        let node = places[unit].nodes.first().map(|at| &self.record.node_order[*at]);
        self.move_of(&self.model.units[unit]).zip(node).is_some_and(|(placement, node)| !placement.allows(node))
    }

    /// Returns the move that is in force for a unit that is no clone.
    fn move_of(&self, unit: &Unit) -> Option<&'a RequestedPlacement> {
        let placements = &self.record.placements;
        (unit.clone.is_none() && !placements.is_empty()).then(|| placements.get(&unit.id().text.as_str().into()))?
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
        present.restrict_promotion_scores(&self.roles_only);
        let units = self.model.units.iter().zip(&self.positions);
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
    pub(super) fn present(&self, exceptions: &Exceptions) -> Present<'a> {
        let (record, mut present) = (self.record, self.running());
        let is_held = |id: &GroupId| {
            record.model.group(id).is_some_and(|it| management(record, self.view, it) != Management::Managed)
        };
        for (index, unit) in self.model.units.iter().enumerate() {
            if self.all(unit, false).iter().all(is_held) {
                present.suspend_target_role(index);
            }
        }
        self.open_nodes(&exceptions.unquarantined, &mut present);
        self.close_failed(&mut present);
        self.ask(&mut present);
        exceptions
            .evicted
            .iter()
            .for_each(|(unit, at)| present.close(&self.model.units[*unit].members[0].id.text, *at));
        for unit in exceptions.confined.iter().map(|at| &self.model.units[*at]) {
            let is_barred = |name: &NodeName| self.move_of(unit).is_some_and(|placement| !placement.allows(name));
            let barred = record.node_order.iter().enumerate().filter(|(_, name)| is_barred(name));
            barred.for_each(|(at, _)| present.close(&unit.members[0].id.text, at));
        }
        present
    }

    /// Opens the nodes that can run anything at all.
    fn open_nodes(&self, unquarantined: &[usize], present: &mut Present<'_>) {
        let (record, view) = (self.record, self.view);
        let anything = GroupSpec { id: GroupId::from(""), preferred: Vec::new(), resources: Vec::new() };
        let against = |view: &Alive| -> Vec<Option<Obstacle>> {
            let of =
                |name| obstacle_by(&General::without_quarantine(record, view, name), record, view, &anything, name);
            record.node_order.iter().map(of).collect()
        };
        let mut obstacles = against(view);
        // Rather a node on which something failed than none.
        if view.failing.has(OnFail::Standby) && obstacles.iter().all(Option::is_some) {
            obstacles = against(&Alive { failing: FailurePolicy::default(), ..view.clone() });
        }
        let mut open = Vec::new();
        for (at, obstacle) in obstacles.iter().enumerate() {
            match obstacle {
                None if view.quarantined.contains_key(&record.node_order[at]) => present.open_for(unquarantined, at),
                None => {
                    present.open(at);
                    open.push(at);
                }
                // What is there waits with it.
                Some(obstacle) if obstacle.leave.is_none() => present.keep(at),
                Some(_) => {}
            }
        }
        let pings = |at: usize| record.nodes.get(&record.node_order[at]).map_or(0, |node| node.pings.0);
        let most = open.iter().map(|at| pings(*at)).max().unwrap_or(0);
        if open.iter().any(|at| pings(*at) < most) {
            let single = self.model.units.iter().enumerate().filter(|(_, unit)| unit.clone.is_none());
            for (unit, _) in single {
                open.iter().filter(|at| pings(**at) == most).for_each(|at| present.like(unit, *at, Score::new(REACH)));
            }
        }
    }

    /// Covers the moves that operators requested.
    fn ask(&self, present: &mut Present<'_>) {
        if self.record.placements.is_empty() {
            return;
        }
        for (at, unit) in self.model.units.iter().enumerate() {
            let rights = self.rights(unit);
            let asked = |group: &GroupId| self.record.placements.get(group);
            for (node, name) in self.record.node_order.iter().enumerate() {
                if self.move_of(unit).is_some_and(|placement| placement.allows(name)) {
                    present.ask(at, node);
                }
                if rights.iter().filter_map(asked).any(|placement| placement.allows(name)) {
                    present.ask_promoted(at, node);
                }
            }
        }
    }
}
