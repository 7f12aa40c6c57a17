//! Groups that resources.crm names: they go where its rules put them, in its order.

use super::{Choice, Planner, since};
use crate::Cause;
use crate::verdict::{Obstacle, obstacle};
use crate::wanted::{ALL, Wish, has_limits, missing};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_cib::Entry;
use hearth_types::{GroupSpec, NodeName, plain_name};

impl Planner<'_> {
    /// Nowhere yet, or no longer.
    pub(super) fn begin(&mut self, group: &GroupSpec, wish: &Wish) -> (String, Option<String>) {
        let Some(node) = &wish.node else {
            let why = self.nowhere(group);
            return (why.clone(), Some(why));
        };
        let extent = self.extent(group, Some(wish));
        let lacks = extent.reason.clone().filter(|_| extent.members == 0);
        let unheard = || self.unheard(group).map(|node| format!("{node} is still checking what runs there"));
        let stale = || self.stale_dependent(wish).map(|later| format!("{later} must stop before it starts again"));
        let starting = || self.starting_instance(wish).map(|instance| format!("{instance} is still starting"));
        if let Some(why) = lacks.or_else(unheard).or_else(stale).or_else(starting) {
            return (format!("waits: {why}"), Some(why));
        }
        let asked = self.record.placements.get(&group.id).filter(|placement| placement.allows(node));
        let (cause, reason) = match asked {
            Some(placement) => (Cause::Requested, placement.by.clone()),
            None => (Cause::Placed, self.merit(wish, node)),
        };
        let choice = Choice { node: node.clone(), cause, reason: reason.clone() };
        match self.set_limit(group, &extent).and_then(|()| self.assign(group, choice)) {
            Ok(()) => (reason, None),
            Err(why) => (format!("waits: {why}"), Some(why)),
        }
    }

    /// Returns why a group of resources.crm must wait if the DC's own file lacks it, and with that its constraints.
    ///
    /// The group does not wait while a node is away, because this may be its failover.
    pub(super) fn undefined_here(&self, group: &GroupSpec) -> Option<String> {
        let is_from_crm = !self.view.rules.is_empty() && (group.preferred.is_empty() || group.is_copy());
        let is_complete = || self.record.node_order.iter().all(|node| self.view.alive.contains(node));
        let why = "resources.crm on the DC does not define it; copy the file there and run `hearth reload`";
        (is_from_crm && is_complete()).then(|| why.into())
    }

    /// It stays where it is, or gives that up.
    pub(super) fn stay_or_go(
        &mut self,
        group: &GroupSpec,
        wish: &Wish,
        current: &NodeName,
    ) -> (String, Option<String>) {
        let obstacle = self.obstacle_in_place(group, current);
        if let Some(Obstacle { leave: None, text, .. }) = &obstacle {
            // It stays where it is until that is decided: silence is no proof of anything, probes are under way.
            return (self.reason_of(group), Some(format!("{current} {text}")));
        }
        let lacks = missing(wish, &self.wishes, ALL).map(|it| format!("{} must run before it, and does not", it.group));
        let stays = wish.node.as_ref() == Some(current) && (lacks.is_none() || has_limits(&self.record));
        let extent = stays.then(|| self.extent(group, Some(wish)));
        let kept = extent.as_ref().map_or(0, |extent| extent.members);
        if let Some(later) = self.stops_first(wish, kept).filter(|_| !stays || kept < self.included(group)) {
            return (self.reason_of(group), Some(format!("{} stops before it", later.group)));
        }
        if let Some(extent) = extent {
            let refused = self.set_limit(group, &extent).err();
            let uncovered = self.cover_members(group, current);
            return (self.reason_of(group), extent.reason.or(refused).or(uncovered));
        }
        let against = obstacle.map(|obstacle| (obstacle.leave.unwrap_or(Cause::Wished), obstacle.text));
        let against = against.map(|(cause, text)| (cause, since::hindered(current, text)));
        match (&wish.node, lacks) {
            (Some(target), None) => {
                let asked = self.record.placements.get(&group.id).filter(|placement| placement.allows(target));
                let asked = asked.map(|placement| (Cause::Requested, placement.by.clone()));
                let (cause, reason) = asked.or(against).unwrap_or_else(|| (Cause::Wished, self.merit(wish, target)));
                let choice = Choice { node: target.clone(), cause, reason };
                match wish.is_live {
                    true => self.move_live(group, current, choice),
                    false => self.move_away(group, current, choice),
                }
            }
            (_, lacks) => {
                let (cause, reason) = match lacks {
                    Some(reason) => (Cause::Wished, reason),
                    None => against.unwrap_or_else(|| (Cause::Wished, self.nowhere(group))),
                };
                let entry = Entry::Unassign { group: group.id.clone(), reason: reason.clone() };
                let refused = self.act(entry, cause, &reason).err();
                (reason.clone(), Some(refused.unwrap_or(reason)))
            }
        }
    }

    /// What speaks for a node.
    pub(super) fn merit(&self, wish: &Wish, node: &NodeName) -> String {
        let at = self.record.node_order.iter().position(|name| name == node);
        match at.and_then(|at| wish.scores.get(at)).filter(|score| score.value() > 0) {
            Some(score) => since::scored(*score),
            None if wish.scores.is_empty() => "a copy of it runs on each node".into(),
            None => "by resources.crm no other node is better".into(),
        }
    }

    /// Why resources.crm has no place for it.
    fn nowhere(&self, group: &GroupSpec) -> String {
        if self.view.rules.is_off(plain_name(group.id.as_str()).0) {
            return "it is to be stopped by resources.crm (target-role)".into();
        }
        match self.obstacles(group) {
            None => "resources.crm gives it no node: `hearth why-not` tells its scores".into(),
            Some(obstacles) => format!("no node can run it: {obstacles}"),
        }
    }

    /// Lists the nodes that cannot run a group, each with its obstacle. Returns `None` if there is none.
    pub(super) fn obstacles(&self, group: &GroupSpec) -> Option<String> {
        let against =
            |name: &NodeName| Some(format!("{name} {}", obstacle(&self.record, self.view, group, name)?.text));
        let against: Vec<String> = self.record.node_order.iter().filter_map(against).collect();
        (!against.is_empty()).then(|| against.join("; "))
    }
}

/// Whether resources.crm lets the node at that place of the record run the group, if it names that at all.
pub(super) fn is_allowed(wish: Option<&Wish>, node: Option<usize>) -> bool {
    let Some(wish) = wish else { return true };
    let is_scored = |at: usize| at < wish.scores.len();
    wish.at.is_some_and(|best| is_scored(best) && (Some(best) == node || node.is_some_and(is_scored)))
}

/// What speaks against a node that could run it.
pub(super) fn outscored(wish: &Wish, node: Option<usize>) -> String {
    let score = |at: usize| wish.scores.get(at).copied();
    let best = wish.node.as_ref().zip(wish.at).and_then(|(name, at)| Some((name, at, score(at)?)));
    match (node.and_then(score), best) {
        (_, Some((_, best, _))) if Some(best) == node => "could run it".into(),
        (Some(own), Some((name, _, highest))) => {
            format!("could run it; resources.crm gives it {own} there, and {highest} on {name}")
        }
        _ => "is not to run it by resources.crm".into(),
    }
}
