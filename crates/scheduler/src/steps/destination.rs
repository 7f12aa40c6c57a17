//! The end of the plan: the node of each group after all its steps, if every operation succeeds.

use super::Planner;
use crate::Alive;
use crate::management::management;
use crate::targets::{Target, missing, take_down};
use crate::verdict::obstacle;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use hearth_cib::Record;
use hearth_model::graph::Management;
use hearth_types::{GroupId, GroupSpec, NodeName};

/// The end of the plan for one group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Destination {
    /// The node that the planner chooses.
    pub node: Option<NodeName>,
    /// The number of leading members that will run there.
    pub members: usize,
    /// The reason why the group, or part of it, will not run well.
    pub blocker: Option<Blocker>,
}

/// Why a group will not run well at its destination.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Blocker {
    /// It is unmanaged or in maintenance, so it is not started.
    Unmanaged,
    /// The caller holds it back.
    Held,
    /// This group must run before it, and will not.
    Predecessor(GroupId),
    /// This node should run it, and has an obstacle, in words that continue its name.
    Obstacle(NodeName, String),
    /// It is a promoted role, and the instance on this node has a negative promotion score, or none.
    Unscored(NodeName),
    /// Its constraints allow no node.
    Constraints,
}

/// Returns the destination of every group, in the order of the model. A line of haresources that has a node stays there.
///
/// `is_held` is asked for each group that would start on a node. If it returns true, neither the group nor its dependents start.
pub fn destinations(
    record: &Record,
    view: &Alive,
    is_held: impl Fn(&GroupSpec, &NodeName) -> bool,
) -> Vec<Destination> {
    let mut planner = Planner::new(record, view);
    planner.prepare(None);
    let groups = &record.model.groups;
    let mut all: Vec<Destination> = groups.iter().map(|group| planner.destination(group, &is_held)).collect();

    let targets = Arc::make_mut(&mut planner.targets);
    for (group, destination) in groups.iter().zip(&all) {
        targets.entry(group.id.clone()).and_modify(|it| (it.up, it.is_live) = (destination.members, false));
    }
    let running = |id: &GroupId| {
        let Some(at) = record.model.position(id) else { return 0 };
        let stays = record.assignments.get(id).is_some_and(|it| Some(&it.node) == all[at].node.as_ref());
        if stays { record.included_members(&groups[at]).len() } else { 0 }
    };
    take_down(targets, targets.keys().cloned().collect(), running);

    let lacking = |group: &GroupSpec| {
        let target = targets.get(&group.id)?;
        Some((target.up, missing(target, targets, running(&group.id))?.group.clone()))
    };
    let lacking: Vec<Option<(usize, GroupId)>> = groups.iter().map(lacking).collect();
    for (destination, lacking) in all.iter_mut().zip(lacking) {
        if let Some((members, predecessor)) = lacking.filter(|(members, _)| *members < destination.members) {
            (destination.members, destination.blocker) = (members, Some(Blocker::Predecessor(predecessor)));
        }
    }
    all
}

impl Planner<'_> {
    /// Returns the destination of a group, without regard to its predecessors.
    fn destination(&mut self, group: &GroupSpec, is_held: &impl Fn(&GroupSpec, &NodeName) -> bool) -> Destination {
        let current = self.record.assignments.get(&group.id).map(|assignment| assignment.node.clone());
        let scored = self.targets.get(&group.id).map(|it| Target {
            node: it.node.clone(),
            members: it.members,
            ..Target::default()
        });
        let is_managed = management(&self.record, self.view, group) == Management::Managed;
        let waits = |node| self.obstacle_in_place(group, node).is_some_and(|it| it.leave.is_none());
        if current.as_ref().is_some_and(|node| scored.is_none() || !is_managed || waits(node)) {
            return Destination { node: current, members: self.included(group), blocker: None };
        }
        if !is_managed {
            return Destination { blocker: Some(Blocker::Unmanaged), ..Destination::default() };
        }

        let Target { node, at, members, .. } = scored.unwrap_or_else(|| self.target_of_line(group));
        let Some(node) = node else {
            return Destination { blocker: Some(self.blocker(group)), ..Destination::default() };
        };
        let moves = current.as_ref() != Some(&node);
        if moves && is_held(group, &node) {
            return Destination { node: Some(node), members: 0, blocker: Some(Blocker::Held) };
        }
        if let Some(at) = at {
            self.nodes[at].groups += 1;
        }
        // The last node gets a group in spite of a quarantine or repeated failures, and part of a group in spite of a failed member.
        let obstacle = obstacle(&self.record, self.view, group, &node).filter(|_| moves && !group.is_instance());
        Destination { blocker: obstacle.map(|it| Blocker::Obstacle(node.clone(), it.text)), node: Some(node), members }
    }

    /// Returns why a group has no node. The node that was lost last is not named, because its loss is the premise.
    fn blocker(&self, group: &GroupSpec) -> Blocker {
        let candidates = self.nodes_with_obstacles(group).into_iter();
        let obstacles = candidates.filter_map(|it| Some((it.node, it.obstacle.filter(|it| !it.is_configured())?)));
        let last_loss = self.record.nodes.values().map(|node| node.lost).max();
        let is_newest_loss = |node: &NodeName| self.record.nodes.get(node).map(|it| it.lost) == last_loss;
        let mut obstacles = obstacles.filter(|(node, obstacle)| !(obstacle.is_loss && is_newest_loss(node)));
        if let Some((node, obstacle)) = obstacles.next() {
            return Blocker::Obstacle(node, obstacle.text);
        }

        let name = group.resources[0].primitive();
        let is_unscored = |node: &&NodeName| {
            let score = self.record.promotion_score(name, node).and_then(hearth_model::Score::parse);
            self.record.is_admitted(node)
                && !self.record.model.is_witness(node)
                && score.is_none_or(|it| it.value() < 0)
        };
        match self.record.node_order.iter().find(is_unscored).filter(|_| group.resources[0].is_promoted_role()) {
            Some(node) => Blocker::Unscored(node.clone()),
            None => Blocker::Constraints,
        }
    }
}
