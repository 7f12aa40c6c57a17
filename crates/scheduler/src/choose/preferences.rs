//! Compiles a line of haresources to scores: its list of nodes becomes a score for each, and `auto_failback` its stickiness.
//!
//! A line has no constraint on other groups, so it is placed by itself, when the planner comes to it.

use super::words::first_reason;
use super::{Node, Planner, since};
use crate::Cause;
use crate::score::Rank;
use crate::verdict::{General, Obstacle, check_results, obstacle_by};
use crate::wanted::{Target, permitted_members};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_cib::PlacementKind;
use hearth_model::Score;
use hearth_model::graph::{FAILBACK_ATTRIBUTE, NodeCheck};
use hearth_types::{AutoFailback, GroupSpec, NodeName};

/// The score for each position by which a node precedes the unlisted ones.
const POSITION: i64 = 2;
/// The stickiness with `auto_failback on`. It only keeps a group from moving between nodes that the line does not list.
const WEAK_STICKINESS: i64 = 1;

/// A node that a group might run on.
pub(super) struct Candidate {
    pub(super) node: NodeName,
    /// Its index in the cluster state; `None` if ha.cf lacks it.
    pub(super) at: Option<usize>,
    /// Its position in the group's list of nodes. All unlisted nodes share the position after the last.
    pub(super) rank: usize,
    /// The number of ping targets that it reaches.
    pub(super) pings: u16,
    pub(super) obstacle: Option<Obstacle>,
}

impl Candidate {
    /// Returns true if the group could run there, but has failed there too often.
    fn is_worn(&self) -> bool {
        self.obstacle.as_ref().is_some_and(|obstacle| obstacle.leave == Some(Cause::MonitorFailed))
    }
}

impl Planner<'_> {
    /// Returns where a group that resources.crm does not define should be.
    pub(super) fn target_by_preference(&self, group: &GroupSpec) -> Target {
        let candidates = self.last_resorts(group, self.candidates(group));
        let current = self.record.assignments.get(&group.id).map(|assignment| &assignment.node);
        let here = candidates.iter().find(|candidate| Some(&candidate.node) == current);
        let best = || self.eligible(group, &candidates).into_iter().min_by_key(|it| self.rank(group, it, current));
        let chosen = match here.and_then(|here| here.obstacle.as_ref()) {
            Some(Obstacle { leave: None, .. }) => here,
            Some(Obstacle { at_once: false, .. }) => best().or(here),
            _ => best(),
        };
        let Some(chosen) = chosen else { return Target::default() };
        Target {
            node: Some(chosen.node.clone()),
            at: chosen.at,
            members: permitted_members(&self.record, group),
            grounds: (Some(&chosen.node) != current).then(|| match here {
                Some(here) if self.passed_checks(group, &here.node) < self.passed_checks(group, &chosen.node) => {
                    (Cause::Wished, format!("more of its checks passed on {} than on {}", chosen.node, here.node))
                }
                _ => grounds(chosen, here, &candidates),
            }),
            ..Target::default()
        }
    }

    /// Returns the candidates whose scores are compared. Each of these outweighs the later ones and every score (R-TAKE-15):
    /// obstacles, ping counts (R-MEM-9), an operator's move, preferred checks, a blocked port, the other requested placements, and
    /// the failback delay.
    fn eligible<'c>(&self, group: &GroupSpec, candidates: &'c [Candidate]) -> Vec<&'c Candidate> {
        let mut eligible: Vec<&Candidate> = candidates.iter().filter(|it| it.obstacle.is_none()).collect();
        let request = self.record.placements.get(&group.id);
        let owner = self.record.assignments.get(&group.id).map(|assignment| &assignment.node);
        keep_best(&mut eligible, |it| it.pings);
        if let Some(request) = request.filter(|request| request.kind() == PlacementKind::Move) {
            keep_best(&mut eligible, |it| request.allows(&it.node));
        }
        keep_best(&mut eligible, |it| self.passed_checks(group, &it.node));
        let can_stay = |eligible: &[&Candidate]| eligible.iter().any(|it| Some(&it.node) == owner);
        if can_stay(&eligible) {
            eligible.retain(|it| !self.is_port_blocked(group, &it.node));
        }
        if let Some(request) = request {
            keep_best(&mut eligible, |it| request.allows(&it.node));
        }
        if can_stay(&eligible) {
            eligible.retain(|it| Some(&it.node) == owner || !self.is_failback_delayed(&it.node));
        }
        eligible
    }

    /// Returns true if a failback to a node must wait until heartbeats pass on its service interface. A drill does not wait,
    /// because the group has just been running there.
    pub(super) fn is_port_blocked(&self, group: &GroupSpec, node: &NodeName) -> bool {
        let is_drill =
            || self.record.placements.get(&group.id).is_some_and(|it| it.kind() == PlacementKind::DrillReturn);
        let is_owner = || self.record.assignments.get(&group.id).is_some_and(|it| it.node == *node);
        let ports = &self.view.blocked_ports;
        !ports.is_empty() && ports.contains(&(group.id.clone(), node.clone())) && !is_drill() && !is_owner()
    }

    /// Returns true if a node has not yet been ready for the time of `auto_failback on TIME`.
    pub(super) fn is_failback_delayed(&self, node: &NodeName) -> bool {
        self.view.graph.failback_delay().is_some()
            && NodeCheck::result(self.record.attribute(node, FAILBACK_ATTRIBUTE)) != Some(true)
    }

    /// Returns the number of preferred checks that pass on a node. On the current owner, an unknown result counts as passed.
    pub(super) fn passed_checks(&self, group: &GroupSpec, node: &NodeName) -> usize {
        let is_owner = || self.record.assignments.get(&group.id).is_some_and(|it| it.node == *node);
        let results = check_results(&self.record, self.view, (group, node), false);
        results.filter(|(_, result)| result.unwrap_or_else(is_owner)).count()
    }

    fn rank(&self, group: &GroupSpec, candidate: &Candidate, current: Option<&NodeName>) -> Rank {
        let is_current = Some(&candidate.node) == current;
        // An operator's move suspends failback, even while it cannot be carried out.
        let fails_back =
            self.record.model.auto_failback == AutoFailback::On && !self.record.placements.contains_key(&group.id);
        let preference = POSITION * (group.preferred.len() - candidate.rank) as i64;
        let score = match (is_current, fails_back) {
            (true, false) => Score::MUST,
            (true, true) => Score::new(preference + WEAK_STICKINESS),
            (false, _) => Score::new(preference),
        };
        let order = candidate.at.unwrap_or(usize::MAX);
        Rank::new(score, self.nodes.get(order).map_or(0, |node| node.groups), is_current, order)
    }

    /// Returns every node with its obstacle, the listed ones first.
    pub(super) fn candidates(&self, group: &GroupSpec) -> Vec<Candidate> {
        let preferred = &group.preferred;
        let current = self.record.assignments.get(&group.id).map(|assignment| &assignment.node);
        let candidate = |node: &Node, at: Option<usize>, rank: usize| {
            let obstacle = match Some(&node.name) == current && self.view.quarantined.contains_key(&node.name) {
                true => self.obstacle_in_place(group, &node.name),
                false => obstacle_by(&node.general, &self.record, self.view, group, &node.name),
            };
            Candidate { node: node.name.clone(), at, rank, pings: node.pings, obstacle }
        };
        let mut all: Vec<Candidate> = Vec::with_capacity(self.nodes.len());
        for (rank, name) in preferred.iter().enumerate() {
            // `nobody` ends a list, unless a node has that name.
            let is_node = !name.is_nobody() || self.record.nodes.contains_key(name);
            if is_node && !preferred[..rank].contains(name) {
                let known = self.nodes.iter().position(|node| node.name == *name);
                all.push(match known {
                    Some(at) => candidate(&self.nodes[at], known, rank),
                    None => candidate(&self.node(name), None, rank),
                });
            }
        }
        let others = self.nodes.iter().enumerate().filter(|(_, node)| !preferred.contains(&node.name));
        all.extend(others.map(|(at, node)| candidate(node, Some(at), preferred.len())));
        all
    }

    /// Lifts the obstacles that yield if no node is left: first a quarantine, then repeated monitor failures.
    pub(super) fn last_resorts(&self, group: &GroupSpec, mut all: Vec<Candidate>) -> Vec<Candidate> {
        let is_hopeless = |all: &[Candidate]| all.iter().all(|candidate| candidate.obstacle.is_some());
        if !self.view.quarantined.is_empty() && is_hopeless(&all) {
            for candidate in &mut all {
                let general = General::without_quarantine(&self.record, self.view, &candidate.node);
                candidate.obstacle = obstacle_by(&general, &self.record, self.view, group, &candidate.node);
            }
        }
        // A group that is on such a node already is restarted there, so that it does not bounce between nodes.
        let current = self.record.assignments.get(&group.id).map(|assignment| &assignment.node);
        if is_hopeless(&all) && !all.iter().any(|it| it.is_worn() && Some(&it.node) == current) {
            all.iter_mut().filter(|candidate| candidate.is_worn()).for_each(|worn| worn.obstacle = None);
        }
        all
    }
}

/// Keeps the candidates with the highest key.
fn keep_best<K: Ord>(candidates: &mut Vec<&Candidate>, key: impl Fn(&Candidate) -> K) {
    if let Some(best) = candidates.iter().map(|it| key(it)).max() {
        candidates.retain(|it| key(it) == best);
    }
}

/// Explains why a group that is on `here`, or nowhere, goes to `chosen`.
fn grounds(chosen: &Candidate, here: Option<&Candidate>, candidates: &[Candidate]) -> (Cause, String) {
    match here {
        None => (Cause::Placed, first_reason(chosen, candidates)),
        Some(here) if here.pings < chosen.pings => {
            (Cause::Pings, since::reaches_only(&here.node, here.pings, &chosen.node, chosen.pings))
        }
        Some(_) => (Cause::Failback, since::goes_home(&chosen.node)),
    }
}
