//! The entries that bring a group to the node where it should be: start, stay, move or stop.

use super::{Choice, Planner, since};
use crate::Cause;
use crate::targets::{ALL, Target, has_limits, missing, permitted_members};
use crate::verdict::{General, Obstacle};
use alloc::format;
use alloc::string::{String, ToString};
use hearth_cib::Entry;
use hearth_types::{GroupSpec, NodeName, OpAction};

impl Planner<'_> {
    /// Starts a group that has no node, unless it must wait.
    pub(super) fn begin(&mut self, group: &GroupSpec, target: &Target) -> (String, Option<String>) {
        let Some(node) = &target.node else {
            let why = self.nowhere(group);
            return (why.clone(), Some(why));
        };
        let extent = self.extent(group, target);
        let lacks = extent.reason.clone().filter(|_| extent.members == 0);
        let unheard = || self.unheard(group, node).map(|node| format!("{node} is still probing its resources"));
        let stale = || self.stale_dependent(target).map(|later| format!("{later} must stop before it starts again"));
        let starting = || self.starting_instance(target).map(|instance| format!("{instance} is still starting"));
        let undefined = || self.undefined_here(group);
        if let Some(why) = lacks.or_else(undefined).or_else(unheard).or_else(stale).or_else(starting) {
            return (format!("waiting: {why}"), Some(why));
        }
        let choice = self.choice(group, target, node, Cause::Placed);
        let reason = choice.reason.clone();
        match self.set_limit(group, &extent).and_then(|()| self.assign(group, choice)) {
            Ok(()) => (reason, None),
            Err(why) => (format!("waiting: {why}"), Some(why)),
        }
    }

    /// Returns why a group of resources.crm must wait if the DC's own file lacks it, and with that its constraints.
    ///
    /// The group does not wait while a node is away, because this may be its failover.
    fn undefined_here(&self, group: &GroupSpec) -> Option<String> {
        let is_from_crm = !self.view.model.rules.is_empty() && (group.preferred.is_empty() || group.is_instance());
        let is_complete = || self.record.node_order.iter().all(|node| self.view.alive.contains(node));
        let why = "resources.crm on the DC does not define it; copy the file there and run `hearth reload`";
        (is_from_crm && !self.targets.contains_key(&group.id) && is_complete()).then(|| why.into())
    }

    /// Keeps a group on its node, moves it or stops it.
    pub(super) fn stay_or_go(
        &mut self,
        group: &GroupSpec,
        target: &Target,
        current: &NodeName,
    ) -> (String, Option<String>) {
        let obstacle = self.obstacle_in_place(group, current);
        let lacks =
            missing(target, &self.targets, ALL).map(|it| format!("{} must run before it, and does not", it.group));
        let stays = target.node.as_ref() == Some(current) && (lacks.is_none() || has_limits(&self.record));
        let extent = stays.then(|| self.extent(group, target));
        let kept = extent.as_ref().map_or(0, |extent| extent.members);
        let stops_first =
            (!stays || kept < self.included(group)).then(|| self.stop_wait(group, target, kept)).flatten();
        let is_permitted_part = kept == permitted_members(&self.record, group);
        if let Some(Obstacle { leave: None, text, .. }) = &obstacle {
            // Silence proves nothing, so the group waits where it is. An operator can still stop and start its members.
            let obeys = is_permitted_part && General::of(&self.record, self.view, current).can_act();
            if let Some(extent) = extent.filter(|_| obeys && stops_first.is_none()) {
                let _ = self.set_limit(group, &extent);
            }
            return (self.reason_of(group), Some(format!("{current} {text}")));
        }
        if stops_first.is_some() {
            return (self.reason_of(group), stops_first);
        }
        let stranded = |obstacle: &Obstacle| match group.is_instance() {
            true => since::hindered(current, &obstacle.text),
            false => format!("{current} {}, and no other node can run it", obstacle.text),
        };
        if let Some(extent) = extent {
            let refused = self.set_limit(group, &extent).err();
            let uncovered = self.cover_members(group, current);
            let fault =
                obstacle.as_ref().filter(|_| is_permitted_part && !group.is_instance() && !target.has_alternative());
            let fault = fault.map(stranded);
            let blocked = fault.or(extent.reason).or(refused).or(uncovered);
            // A request that constraints outweigh is not waiting for anything.
            let unmet = || self.unmet_request(group, current).filter(|_| target.scores.is_empty());
            return (self.reason_of(group), blocked.or_else(unmet));
        }
        let cause = obstacle.as_ref().and_then(|obstacle| obstacle.leave).unwrap_or(Cause::Wished);
        let (cause, reason) = match (&target.node, lacks, &obstacle) {
            (Some(node), None, _) => {
                let choice = match &obstacle {
                    Some(it) => Choice { node: node.clone(), cause, reason: since::hindered(current, &it.text) },
                    None => self.choice(group, target, node, cause),
                };
                return match target.is_live.then(|| self.delayed_start(group, target, 0)) {
                    Some(Some((_, why))) => (self.reason_of(group), Some(why)),
                    Some(None) => self.move_live(group, current, choice),
                    None => self.move_away(group, current, choice),
                };
            }
            (_, Some(reason), _) => (Cause::Wished, reason),
            (None, None, Some(obstacle)) => (cause, stranded(obstacle)),
            (None, None, None) => (cause, self.nowhere(group)),
        };
        let entry = Entry::Unassign { group: group.id.clone(), reason: reason.clone() };
        let refused = self.act(entry, cause, &reason).err();
        (reason.clone(), Some(refused.unwrap_or(reason)))
    }

    /// Returns what must happen before a group may stop all but its first `kept` members.
    pub(super) fn stop_wait(&self, group: &GroupSpec, target: &Target, kept: usize) -> Option<String> {
        let dependent = self.stops_first(target, kept).map(|later| format!("{} must stop first", later.group));
        dependent.or_else(|| self.delayed_stop(group, kept)).or_else(|| self.pending_demotion(group, kept))
    }

    /// Returns why a group goes to `node`. `cause` applies if the scores alone have decided.
    fn choice(&self, group: &GroupSpec, target: &Target, node: &NodeName, cause: Cause) -> Choice {
        let requested = self.record.placements.get(&group.id).filter(|placement| placement.allows(node));
        let (cause, reason) = match (requested, target.grounds.clone().or_else(|| self.tier_grounds(group, target))) {
            (Some(placement), _) => (Cause::Requested, placement.by.clone()),
            (None, Some(grounds)) => grounds,
            (None, None) => (cause, self.merit(target, node)),
        };
        Choice { node: node.clone(), cause, reason }
    }

    pub(super) fn assign(&mut self, group: &GroupSpec, choice: Choice) -> Result<(), String> {
        // The cluster state would accept a stateless member beside its old instance. That is meant for lost nodes only.
        let stopping = group.resources.iter().filter(|member| member.is_stateless()).find_map(|member| {
            let is_old = |node: &&NodeName| **node != choice.node || self.record.orphans.contains_key(&member.id);
            let can_stop =
                |node: &&NodeName| self.record.is_admitted(node) && !self.record.is_blocked(&member.id, node);
            Some((&member.id, self.record.active_nodes(&member.id).filter(is_old).find(can_stop)?))
        });
        if let Some((member, node)) = stopping {
            return Err(format!("{member} is being stopped on {node}"));
        }
        let entry = Entry::Assign { group: group.id.clone(), node: choice.node, reason: choice.reason.clone() };
        self.act(entry, choice.cause, &choice.reason)
    }

    /// R-TAKE-5: stop now; start as soon as the stop is confirmed.
    fn move_away(&mut self, group: &GroupSpec, current: &NodeName, choice: Choice) -> (String, Option<String>) {
        // What a third node may hold would leave the group stopped for as long as that lasts.
        if let Some((resource, holder)) = self.held_elsewhere(group, current, &choice.node) {
            let why = format!("{resource} may still be running on {holder}, so it cannot move to {}", choice.node);
            return (self.reason_of(group), Some(why));
        }
        let entry = Entry::Unassign { group: group.id.clone(), reason: choice.reason.clone() };
        if let Err(why) = self.act(entry, choice.cause, &choice.reason) {
            return (self.reason_of(group), Some(why));
        }
        let reason = format!("moving to {}: {}", choice.node, choice.reason);
        if let Some(member) = group.resources.iter().find(|member| self.record.flag(&member.id, current).is_some()) {
            return (reason, Some(format!("{} is being stopped on {current}", member.id)));
        }
        let target = self.targets.get(&group.id);
        if let Some(instance) = target.and_then(|target| self.starting_instance(target)) {
            return (reason, Some(format!("{instance} is still starting")));
        }
        if let Some(lacking) = target.and_then(|target| missing(target, &self.targets, 0)) {
            return (reason, Some(format!("{} must run before it", lacking.group)));
        }
        if let Some((_, why)) = target.and_then(|target| self.delayed_start(group, target, 0)) {
            return (reason, Some(why));
        }
        let refused = self.assign(group, choice).err();
        (reason, refused)
    }

    /// R-TAKE-11: without a stop. Where the record refuses that, with one.
    fn move_live(&mut self, group: &GroupSpec, current: &NodeName, choice: Choice) -> (String, Option<String>) {
        let Choice { node, cause, reason } = &choice;
        let entry = Entry::Migrate { group: group.id.clone(), node: node.clone(), reason: reason.clone() };
        match self.act(entry, *cause, reason) {
            Ok(()) => (format!("moving to {node} by live migration: {reason}"), None),
            Err(_) => self.move_away(group, current, choice),
        }
    }

    fn held_elsewhere(&self, group: &GroupSpec, current: &NodeName, target: &NodeName) -> Option<(String, NodeName)> {
        let exclusive = group.resources.iter().filter(|member| !member.owns.is_empty());
        exclusive
            .flat_map(|member| self.record.active_nodes(&member.id).map(move |holder| (member, holder)))
            .find(|(_, holder)| *holder != current && *holder != target)
            .map(|(member, holder)| (member.id.to_string(), holder.clone()))
    }

    /// Members that came in since, or whose stop was reported while they should run, need a new assignment.
    pub(super) fn cover_members(&mut self, group: &GroupSpec, node: &NodeName) -> Option<String> {
        let uncovered = self.record.included_members(group).iter().find(|member| {
            self.record.flag(&member.id, node).is_none()
                && self.record.failure_count(&member.id, node, OpAction::Start) == 0
        })?;
        let reason = format!("{} will run there too", uncovered.id);
        // Why the group is there has not changed.
        let entry = Entry::Assign { group: group.id.clone(), node: node.clone(), reason: self.reason_of(group) };
        self.act(entry, Cause::Member, &reason).err()
    }

    /// Somebody asked for another node than the one that it stays on.
    fn unmet_request(&self, group: &GroupSpec, current: &NodeName) -> Option<String> {
        let placement = self.record.placements.get(&group.id)?;
        match &placement.to {
            Some(to) if to != current => Some(format!("{}: {to} cannot run it now", placement.by)),
            None if placement.away_from.as_ref() == Some(current) => {
                Some(format!("{}: no other node can run it now", placement.by))
            }
            _ => None,
        }
    }
}
