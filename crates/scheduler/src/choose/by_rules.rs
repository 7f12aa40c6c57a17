//! Groups that resources.crm names: they go where its rules put them, in its order.

use super::{Choice, Planner, since, unmanaged};
use crate::Cause;
use crate::verdict::{Obstacle, obstacle};
use crate::wanted::{Wish, missing};
use alloc::format;
use alloc::string::String;
use hearth_cib::Entry;
use hearth_graph::Management;
use hearth_types::{GroupId, GroupSpec, NodeName, plain_name};

impl Planner<'_> {
    /// Nowhere yet, or no longer.
    pub(super) fn begin(&mut self, group: &GroupSpec, wish: &Wish) -> (String, Option<String>) {
        let Some(node) = &wish.node else {
            let why = self.nowhere(group);
            return (why.clone(), Some(why));
        };
        let lacks = missing(wish, &self.wishes, true).map(|first| format!("{first} must run before it"));
        let unheard = || self.unheard(group).map(|node| format!("{node} is still checking what runs there"));
        let stale = || self.stale_dependent(wish).map(|later| format!("{later} must stop before it starts again"));
        if let Some(why) = lacks.or_else(unheard).or_else(stale) {
            return (format!("waits: {why}"), Some(why));
        }
        let asked = self.record.placements.get(&group.id).filter(|placement| placement.allows(node));
        let (cause, reason) = match asked {
            Some(placement) => (Cause::Requested, placement.by.clone()),
            None => (Cause::Placed, self.merit(wish, node)),
        };
        match self.assign(group, Choice { node: node.clone(), cause, reason: reason.clone() }) {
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
        let obstacle = obstacle(&self.record, self.view, group, current);
        if let Some(Obstacle { leave: None, text, .. }) = &obstacle {
            // It stays where it is until that is decided: silence is no proof of anything, probes are under way.
            return (self.reason_of(group), Some(format!("{current} {text}")));
        }
        let lacks = missing(wish, &self.wishes, false).map(|first| format!("{first} must run before it, and does not"));
        if wish.node.as_ref() == Some(current) && lacks.is_none() {
            let trouble = self.cover_members(group, current);
            return (self.reason_of(group), trouble);
        }
        if let Some(later) = self.stops_first(wish) {
            return (self.reason_of(group), Some(format!("{later} stops before it")));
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

    /// Who must have stopped before this one stops, and has not.
    fn stops_first(&self, wish: &Wish) -> Option<GroupId> {
        let is_active = |group: &GroupSpec| {
            group
                .resources
                .iter()
                .any(|member| self.record.active_nodes(&member.id).any(|node| self.record.is_admitted(node)))
        };
        let stops = |later: &(GroupId, bool)| {
            let (later, is_strict) = later;
            let goes = self.record.assignments.get(later).is_none_or(|assignment| {
                let is_managed = |group| unmanaged::management(&self.record, self.view, group) == Management::Managed;
                let is_stranded = |wish| {
                    missing(wish, &self.wishes, false).is_some()
                        && self.record.model.group(later).is_some_and(is_managed)
                };
                self.wishes
                    .get(later)
                    .is_some_and(|wish| wish.node.as_ref() != Some(&assignment.node) || is_stranded(wish))
            });
            // What goes on running keeps nobody waiting who stays.
            ((*is_strict && !wish.is_live) || goes) && self.record.model.group(later).is_some_and(is_active)
        };
        wish.before.iter().find(|later| stops(later)).map(|(later, _)| later.clone())
    }

    /// Returns a mandatory dependent that lost its predecessor and is stopping for that reason. If the predecessor started now,
    /// the dependent might keep running on what it had from the previous instance.
    fn stale_dependent<'w>(&self, wish: &'w Wish) -> Option<&'w GroupId> {
        let mut strict = wish.before.iter().filter(|(_, is_strict)| *is_strict).map(|(later, _)| later);
        strict.find(|later| self.will_stop(later))
    }

    /// Returns true if a group is active without a predecessor, and nothing keeps it from stopping.
    fn will_stop(&self, id: &GroupId) -> bool {
        let mut id = id.clone();
        // Bounded, because orders may form a cycle.
        for _ in 0..self.wishes.len() {
            let Some((group, wish)) = self.record.model.group(&id).zip(self.wishes.get(&id)) else { return false };
            let can_stop = |node: &NodeName| {
                let is_held = obstacle(&self.record, self.view, group, node).is_some_and(|it| it.leave.is_none());
                !is_held && unmanaged::management(&self.record, self.view, group) == Management::Managed
            };
            let is_active = group.resources.iter().any(|member| self.record.active_nodes(&member.id).any(can_stop));
            if !is_active || missing(wish, &self.wishes, false).is_none() {
                return false;
            }
            match self.stops_first(wish).filter(|_| self.record.assignments.contains_key(&id)) {
                Some(later) => id = later,
                None => return true,
            }
        }
        false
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
        let against =
            |name: &NodeName| Some(format!("{name} {}", obstacle(&self.record, self.view, group, name)?.text));
        let against: alloc::vec::Vec<String> = self.record.node_order.iter().filter_map(against).collect();
        if self.view.rules.is_off(plain_name(group.id.as_str()).0) {
            return "it is to be stopped by resources.crm (target-role)".into();
        }
        match against.len() {
            0 => "resources.crm gives it no node: `hearth why-not` tells its scores".into(),
            _ => format!("no node can run it: {}", against.join("; ")),
        }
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
