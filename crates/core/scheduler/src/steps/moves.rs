//! Plans the log entries that start, keep, move or stop a group, so that it ends up on its target node.
//!
//! Rule R-TAKE-5: In a planned move, the new owner starts the group as soon as the old owner has confirmed the stop.
//! Independent groups move in parallel. The DC keeps a placement while its moves are in progress, unless a fact changes
//! the result.

use super::{NodeChoice, Planner, StepError, conditions, wait_reason};
use crate::Cause;
use crate::Obstacle;
use crate::obstacle_search::NodeObstacles;
use crate::targets::{GroupTarget, permitted_members};
use alloc::format;
use alloc::string::{String, ToString};
use hearth_cib::Entry;
use hearth_types::{GroupSpec, NodeName, OpAction};

impl Planner<'_> {
    /// Starts a group that has no node, unless it must wait.
    pub(super) fn start_group(&mut self, group: &GroupSpec, target: &GroupTarget) -> (String, Option<String>) {
        let Some(node) = &target.node else {
            let wait_reason = self.unplaced_reason(group);
            return (wait_reason.clone(), Some(wait_reason));
        };

        let extent = self.group_extent(group, target);
        let missing = extent.reason.clone().filter(|_| extent.member_count == 0);
        let probing = || self.awaited_node(group, node).map(|node| format!("{node} is still probing its resources"));
        let undefined = || self.missing_definition_reason(group);
        let data_owner = self
            .view
            .data_owners
            .get(&group.id)
            .filter(|owner| *owner != node && self.cluster_state.is_admitted(owner));
        let joining = || data_owner.map(|owner| format!("{owner} has the newest data, and is not ready yet"));
        if let Some(wait_reason) = missing.or_else(undefined).or_else(joining).or_else(probing) {
            return (format!("waiting: {wait_reason}"), Some(wait_reason));
        }

        let choice = self.explain_choice(group, target, node, Cause::Placed);
        let reason = choice.reason.clone();
        match self.set_member_limit(group, &extent).and_then(|()| self.assign_group(group, choice)) {
            Ok(()) => (reason, None),
            Err(error) => (format!("waiting: {error}"), Some(error.to_string())),
        }
    }

    /// Returns why a group of resources.crm must wait if the DC's own file lacks the group, and therefore its
    /// constraints.
    ///
    /// The group does not wait while a node is offline, because this may be its failover.
    fn missing_definition_reason(&self, group: &GroupSpec) -> Option<String> {
        let is_from_crm =
            !self.view.model.rules.is_empty() && (group.preferred_nodes.is_empty() || group.is_instance());
        let is_complete = || self.cluster_state.node_order.iter().all(|node| self.view.alive.contains(node));
        let wait_reason = "resources.crm on the DC does not define it; copy the file there and run `hearth reload`";
        (is_from_crm && !self.targets.contains_key(&group.id) && is_complete()).then(|| wait_reason.into())
    }

    /// Keeps a group on its node, moves it or stops it.
    pub(super) fn reconcile_assigned(
        &mut self,
        group: &GroupSpec,
        target: &GroupTarget,
        current: &NodeName,
    ) -> (String, Option<String>) {
        let obstacle = self.obstacle_on_node(group, current);
        let extent = (target.node.as_ref() == Some(current)).then(|| self.group_extent(group, target));

        let kept = extent.as_ref().map_or(0, |extent| extent.member_count);
        let stop_blocker = self.pending_before_stop(group, current, kept);
        let is_permitted_part = kept == permitted_members(&self.cluster_state, group);

        if let Some(obstacle) = obstacle.as_ref().filter(|obstacle| obstacle.eviction().is_none()) {
            // The obstacle, such as missing heartbeats, does not prove that the node is down, so the group stays
            // assigned. An operator can still stop and start its members.
            let applies_overrides = is_permitted_part
                && NodeObstacles::evaluate(&self.cluster_state, self.view, current).can_run_operations();
            if let Some(extent) = extent.filter(|_| applies_overrides && stop_blocker.is_none()) {
                let adds_members = extent.member_count > self.assigned_members(group);
                if self.set_member_limit(group, &extent).is_ok() && adds_members {
                    self.extend_assignment(group, current);
                }
            }
            return (self.assignment_reason(group), Some(format!("{current} {obstacle}")));
        }

        if let Some((staying, reason)) = stop_blocker {
            self.withdraw_later_members(group, staying, &reason);
            return (self.assignment_reason(group), Some(reason));
        }

        let describe_stranded = |obstacle: &Obstacle| match group.is_instance() {
            true => conditions::obstacle_reason(current, obstacle),
            false => format!("{current} {obstacle}, and no other node can run it"),
        };
        if let Some(extent) = extent {
            let rejection = wait_reason(self.set_member_limit(group, &extent));
            let uncovered = self.extend_assignment(group, current);
            let fault =
                obstacle.as_ref().filter(|_| is_permitted_part && !group.is_instance() && !target.has_alternative());
            let fault = fault.map(describe_stranded);
            let blocked = fault.or(extent.reason).or(rejection).or(uncovered);
            // Do not report an operator's request as pending if the constraints of resources.crm outweigh it.
            let unmet = || self.describe_unmet_request(group, current).filter(|_| target.scores.is_empty());
            return (self.assignment_reason(group), blocked.or_else(unmet));
        }

        let cause = obstacle.as_ref().and_then(|obstacle| obstacle.eviction()).unwrap_or(Cause::Wished);
        let migrates = target.allows_migration && self.lost_predecessor(group, current).is_none();
        let missing = match &target.node {
            Some(node) if node != current && migrates => None,
            Some(node) => self.lost_predecessor(group, node).or_else(|| self.lost_predecessor(group, current)),
            None => self.lost_predecessor(group, current),
        };
        let missing = missing.map(|predecessor| format!("{predecessor} must run before it, and does not"));
        let (cause, reason) = match (&target.node, missing, &obstacle) {
            (Some(node), None, _) => {
                let choice = match &obstacle {
                    Some(obstacle) => {
                        NodeChoice { node: node.clone(), cause, reason: conditions::obstacle_reason(current, obstacle) }
                    }
                    None => self.explain_choice(group, target, node, cause),
                };
                return match migrates && target.members > 0 {
                    true => self.migrate_live(group, target, current, choice),
                    false => self.stop_and_move(group, target, current, choice),
                };
            }
            (_, Some(reason), _) => (Cause::Wished, reason),
            (None, None, Some(obstacle)) => (cause, describe_stranded(obstacle)),
            (None, None, None) => (cause, self.unplaced_reason(group)),
        };

        let entry = Entry::Unassign { group: group.id.clone(), reason: reason.clone() };
        let rejection = wait_reason(self.propose(entry, cause, &reason));
        (reason.clone(), Some(rejection.unwrap_or(reason)))
    }

    /// Returns why a group goes to `node`. `cause` applies if the scores alone have decided.
    fn explain_choice(&self, group: &GroupSpec, target: &GroupTarget, node: &NodeName, cause: Cause) -> NodeChoice {
        let requested = self.cluster_state.placements.get(&group.id).filter(|placement| placement.allows_node(node));
        let (cause, reason) = match (requested, target.move_reason.clone().or_else(|| self.tier_reason(group, target)))
        {
            (Some(placement), _) => (Cause::Requested, placement.by.clone()),
            (None, Some(reason_and_cause)) => reason_and_cause,
            (None, None) => {
                (cause, self.fault_reason(group, node).unwrap_or_else(|| self.score_preference_reason(target, node)))
            }
        };
        NodeChoice { node: node.clone(), cause, reason }
    }

    pub(super) fn assign_group(&mut self, group: &GroupSpec, choice: NodeChoice) -> Result<(), StepError> {
        // The cluster state accepts the assignment of a stateless member while its old instance is still active. That
        // exception is meant only for lost nodes, so wait for the stop on any node that can still confirm it.
        let stopping = group.resources.iter().filter(|member| member.is_stateless()).find_map(|member| {
            let is_old = |node: &&NodeName| {
                **node != choice.node || self.cluster_state.orphaned_resources.contains_key(&member.id)
            };
            let can_stop = |node: &&NodeName| {
                self.cluster_state.is_admitted(node) && !self.cluster_state.is_blocked(&member.id, node)
            };
            Some((&member.id, self.cluster_state.active_nodes(&member.id).filter(is_old).find(can_stop)?))
        });
        if let Some((member, node)) = stopping {
            return Err(StepError::OldInstanceStopping { member: member.clone(), node: node.clone() });
        }

        let entry = Entry::Assign { group: group.id.clone(), node: choice.node, reason: choice.reason.clone() };
        self.propose(entry, choice.cause, &choice.reason)
    }

    /// Stops a group now, and starts it on the chosen node as soon as the stop is confirmed (R-TAKE-5).
    fn stop_and_move(
        &mut self,
        group: &GroupSpec,
        target: &GroupTarget,
        current: &NodeName,
        choice: NodeChoice,
    ) -> (String, Option<String>) {
        // Do not stop the group while a third node may still run one of its resources, because the group could not
        // start again until that is resolved.
        if let Some((resource, holder)) = self.active_on_third_node(group, current, &choice.node) {
            let wait_reason =
                format!("{resource} may still be running on {holder}, so it cannot move to {}", choice.node);
            return (self.assignment_reason(group), Some(wait_reason));
        }

        let entry = Entry::Unassign { group: group.id.clone(), reason: choice.reason.clone() };
        if let Err(error) = self.propose(entry, choice.cause, &choice.reason) {
            return (self.assignment_reason(group), Some(error.to_string()));
        }

        let reason = format!("moving to {}: {}", choice.node, choice.reason);
        if let Some(member) =
            group.resources.iter().find(|member| self.cluster_state.active_flag(&member.id, current).is_some())
        {
            return (reason, Some(format!("{} is being stopped on {current}", member.id)));
        }

        let extent = self.group_extent(group, target);
        if extent.member_count == 0 && extent.reason.is_some() {
            return (reason, extent.reason);
        }

        let rejection =
            wait_reason(self.set_member_limit(group, &extent).and_then(|()| self.assign_group(group, choice)));
        (reason, rejection)
    }

    /// Moves a group by live migration (R-TAKE-11). If the cluster state rejects that, the group is stopped and started
    /// instead.
    fn migrate_live(
        &mut self,
        group: &GroupSpec,
        target: &GroupTarget,
        current: &NodeName,
        choice: NodeChoice,
    ) -> (String, Option<String>) {
        let NodeChoice { node, cause, reason } = &choice;
        let entry = Entry::Migrate { group: group.id.clone(), node: node.clone(), reason: reason.clone() };
        match self.propose(entry, *cause, reason) {
            Ok(()) => (format!("moving to {node} by live migration: {reason}"), None),
            Err(_) => self.stop_and_move(group, target, current, choice),
        }
    }

    /// Returns an exclusive member that may be active on a node other than `current` and `target`, with that node.
    fn active_on_third_node(
        &self,
        group: &GroupSpec,
        current: &NodeName,
        target: &NodeName,
    ) -> Option<(String, NodeName)> {
        let exclusive = group.resources.iter().filter(|member| !member.exclusive_objects.is_empty());
        exclusive
            .flat_map(|member| self.cluster_state.active_nodes(&member.id).map(move |holder| (member, holder)))
            .find(|(_, holder)| *holder != current && *holder != target)
            .map(|(member, holder)| (member.id.to_string(), holder.clone()))
    }

    /// Renews a group's assignment if a member that should run is not flagged as active on the node. That happens if
    /// the member was added later, or was reported as stopped. Returns the cluster state's rejection, if any.
    pub(super) fn extend_assignment(&mut self, group: &GroupSpec, node: &NodeName) -> Option<String> {
        let uncovered = self.cluster_state.included_members(group).iter().find(|member| {
            self.cluster_state.active_flag(&member.id, node).is_none()
                && self.cluster_state.failure_count(&member.id, node, OpAction::Start) == 0
        })?;

        let reason = format!("{} will run there too", uncovered.id);
        // The reason for the placement stays, but the new entry must not report a condition that has ended as current.
        let placement_reason = self.render_reason(group, self.assignment_reason(group));
        let entry = Entry::Assign { group: group.id.clone(), node: node.clone(), reason: placement_reason };
        wait_reason(self.propose(entry, Cause::Member, &reason))
    }

    /// Describes a requested placement that cannot be satisfied while the group stays on `current`.
    fn describe_unmet_request(&self, group: &GroupSpec, current: &NodeName) -> Option<String> {
        let placement = self.cluster_state.placements.get(&group.id)?;
        match &placement.to {
            Some(to) if to != current => Some(format!("{}: {to} cannot run it now", placement.by)),
            None if placement.away_from.as_ref() == Some(current) => {
                Some(format!("{}: no other node can run it now", placement.by))
            }
            _ => None,
        }
    }
}
