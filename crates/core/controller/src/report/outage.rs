//! Finds the groups that should be running and are down.

use crate::epoch::waiting::WaitKind;
use crate::report::findings::{Findings, node_names, non_empty, refused_packets};
use crate::report::health::root_cause_group;
use crate::report::view::ReportContext;
use crate::resources::blocked_starts::delayed_operation;
use hearth_api::FindingSeverity::{Degraded, Failed, Info};
use hearth_api::{FindingKind, GroupDown, GroupHealth, GroupView, NodeState, NodeView, ResourceView, RunState, Status};
use hearth_cib::ClusterState;
use hearth_scheduler::Plan;
use hearth_types::{GroupSpec, OnFail, Timestamp};

fn is_dead(group: &GroupView) -> bool {
    group.is_down() && matches!(group.health, Some(GroupHealth::Failed | GroupHealth::Degraded))
}

/// Returns true if resources are waiting although no operation is in progress, as when another host is using an address.
fn has_stalled_resources(status: &Status) -> bool {
    let mut changing =
        status.resources.iter().filter(|resource| matches!(resource.state, RunState::Starting | RunState::Stopping));
    !status.waiting.is_empty()
        && changing.all(|resource| status.waiting.iter().any(|waiting| waiting.resource == resource.id))
}

/// Returns the index of the group with which the summary begins.
fn leading_group(state: &ClusterState, status: &Status, plan: &Plan) -> Option<usize> {
    let first = |is_wanted: &dyn Fn(usize, &GroupView) -> bool| {
        status.groups.iter().enumerate().position(|(index, group)| group.is_down() && is_wanted(index, group))
    };
    let dead =
        first(&|_, group| group.health == Some(GroupHealth::Failed)).or_else(|| first(&|_, group| is_dead(group)));
    // Name the group that the others wait for: only its reason says what to do.
    let root = dead.map(|index| root_cause_group(state, plan, index)).filter(|index| is_dead(&status.groups[*index]));
    (root.or(dead))
        .or_else(|| first(&|index, _| delayed_operation(state, &state.model.groups[index]).is_some()))
        .or_else(|| first(&|_, group| group.state != RunState::Stopped))
        .or_else(|| first(&|_, _| true))
}

impl ReportContext<'_> {
    /// Adds a finding for each group that is down, the most important one first. A node that `is_outside` the cluster adds no details.
    pub(super) fn add_outages(
        &self,
        list: &mut Findings,
        now: Timestamp,
        status: &Status,
        plan: &Plan,
        is_outside: bool,
    ) {
        let Some(state) = self.cluster.cluster_state() else { return };
        let lead = leading_group(state, status, plan);
        let has_opening = is_outside || self.add_missing_quorum(list, now, state, status);

        let is_out_of_service =
            |node: &NodeView| node.standby || node.shut_down || node.witness || node.state == NodeState::Leaving;
        let has_no_node = status.nodes.iter().all(is_out_of_service);
        let may_be_planned = status.quorum && !has_stalled_resources(status);
        let (mut members, mut down) = (&status.resources[..], Findings::default());
        for (index, (group, view)) in state.model.groups.iter().zip(&status.groups).enumerate() {
            let members = members.split_off(..group.resources.len()).unwrap_or_default();
            if let Some((failures, cause)) =
                self.outages.crash_loop(&group.id, now).filter(|_| view.is_wanted() && !is_dead(view))
            {
                let (id, group) = (view.id.clone(), view.label().to_owned());
                list.add(Failed, FindingKind::CrashLoop { id, group, failures, cause: cause.to_owned() });
            } else if view.is_down() {
                let has_fault = status.interrupted_by_fault.contains(&view.id);
                let is_planned = (status.is_in_maintenance(view) && !has_fault)
                    || (has_no_node && view.state != RunState::Blocked)
                    || (view.health == Some(GroupHealth::Changing) && may_be_planned && !has_fault);
                let severity = if view.health == Some(GroupHealth::Failed) { Failed } else { Degraded };
                down.add_explained(
                    severity,
                    is_planned,
                    FindingKind::GroupDown(self.down_group(state, status, group, view, members)),
                );
                down.0.rotate_right(usize::from(Some(index) == lead));
            }
        }
        list.0.append(&mut down.0);

        let Some(lead) = lead.map(|index| &status.groups[index]).filter(|_| !has_opening) else { return };
        let wanted = status.groups.iter().filter(|group| group.is_wanted()).count();
        let running = wanted - status.groups.iter().filter(|group| group.is_down()).count();
        let count = (wanted > 1).then_some(FindingKind::RunningCount { running, wanted });
        if is_dead(lead) {
            let others = status.groups.iter().filter(|group| is_dead(group) && group.id != lead.id);
            let others = non_empty(others.map(|group| group.label().to_owned()).collect());
            list.add(Info, others.map(|groups| FindingKind::AlsoDown { groups, is_certain: true }));
            list.add(Info, count.filter(|_| running > 0));
        } else {
            let mut groups = state.model.groups.iter().zip(&status.groups).filter(|(_, view)| view.is_down());
            let reply = groups.find_map(|(group, _)| self.epoch.describe_blocking_reply(self.cluster, group));
            list.add(Info, reply.map(|reply| FindingKind::Notice(format!("{reply}."))));
            list.add(Info, count);
            list.add(Info, self.cluster.foreign_address_notes().pop().map(FindingKind::Notice));
        }
    }

    /// Adds the findings about groups that are down, or may be, because no decision is possible. Returns true if there are any.
    fn add_missing_quorum(&self, list: &mut Findings, now: Timestamp, state: &ClusterState, status: &Status) -> bool {
        let cluster = self.cluster;
        let groups = state.model.groups.iter().zip(&status.groups).filter(|(_, view)| view.is_wanted());
        let mut silent =
            groups.filter_map(|(group, view)| Some((view.label(), self.silent_owner(state, group, view.label())?)));
        let first = status.groups.iter().find(|group| group.is_down() && !cluster.has_quorum());
        if let Some((_, finding)) = silent.next() {
            list.add(Failed, finding);
            let others = non_empty(silent.map(|(label, _)| label.to_owned()).collect());
            list.add(Info, others.map(|groups| FindingKind::AlsoDown { groups, is_certain: false }));
        } else if let Some(first) = first.filter(|_| cluster.is_majority_mode()) {
            list.add(
                Failed,
                FindingKind::NoQuorum { group: first.label().to_owned(), reason: cluster.describe_missing_peers() },
            );
        } else {
            let first = first.filter(|_| !self.lease.term().is_valid_at(now));
            list.add(
                Failed,
                first.map(|first| FindingKind::NoLease {
                    group: first.label().to_owned(),
                    reason: self.peer_wait_reason(),
                }),
            );
            return first.is_some();
        }
        list.add(Info, refused_packets(cluster, now));
        true
    }

    fn down_group(
        &self,
        state: &ClusterState,
        status: &Status,
        group: &GroupSpec,
        view: &GroupView,
        members: &[ResourceView],
    ) -> GroupDown {
        let (up, down): (Vec<_>, Vec<_>) =
            members.iter().filter(|it| !it.disabled).partition(|it| it.state == RunState::Started);
        // Without any of its addresses, a group serves nobody.
        let has_address = |members: &[&ResourceView]| members.iter().any(|member| member.address.is_some());
        let is_serving = !up.is_empty() && (has_address(&up) || !has_address(&down));
        let stuck = down.iter().find(|member| member.state == RunState::Blocked);
        // A group that is stopped in maintenance needs no reason, because the notice about maintenance follows.
        let is_paused = is_dead(view) && state.maintenance_of(&group.id).is_some() && view.state == RunState::Stopped;
        let mut services = group.resources.iter().zip(members).filter(|(spec, _)| !spec.is_check());
        // In a split, the owner of a pair also keeps the members that this node has released.
        let is_pair = self.cluster.pair_peer().is_some();
        let may_be_running =
            |it: &&ResourceView| it.state == RunState::Unknown || (is_pair && it.state == RunState::Stopped);
        GroupDown {
            id: view.id.clone(),
            label: view.label().to_owned(),
            node: view.node.clone(),
            state: view.state.clone(),
            stuck: stuck.and_then(|member| Some((member.id.clone(), member.node.clone()?))),
            missing: down.iter().filter(|_| is_serving).map(|member| member.id.clone()).collect(),
            is_unknown: down.iter().any(|it| it.state == RunState::Unknown) && down.iter().all(may_be_running),
            is_untouched: is_dead(view) && !is_paused && self.is_left_untouched(state, group),
            lacks_only_checks: group.resources.iter().any(|it| it.is_check())
                && services.all(|(_, it)| it.state == RunState::Started),
            reason: (is_dead(view) && !is_paused).then(|| view.reason.trim_end_matches('.').to_owned()),
            delay: delayed_operation(state, group).filter(|_| !is_dead(view)).map(str::to_owned),
            offline: node_names(status, |node| is_paused && !node.online),
        }
    }

    /// Returns true if `on_fail block` is in effect for a member. Such a member is not monitored, so it may be running.
    fn is_left_untouched(&self, state: &ClusterState, group: &GroupSpec) -> bool {
        let Some(assignment) = state.assignments.get(&group.id) else { return false };
        let policy = self.cluster.failure_policy();
        let mut failures =
            group.resources.iter().filter_map(|it| state.blocking_failure(&policy, &it.id, &assignment.node));
        failures.any(|(_, response, _)| response == OnFail::Block)
    }

    /// Returns the finding about a group whose node is silent while no other node may take over. `label` names the group.
    pub(super) fn silent_owner(&self, state: &ClusterState, group: &GroupSpec, label: &str) -> Option<FindingKind> {
        let cluster = self.cluster;
        let owner = &state.assignments.get(&group.id).filter(|_| !cluster.has_quorum())?.node;
        if *owner == *cluster.local() || cluster.members().is_alive(owner) {
            return None;
        }

        let reason = self.epoch.wait_reason().unwrap_or("a failover needs a majority of the nodes");
        // If this node's own cables are at fault, advice about the other node would mislead.
        let needs_remedy = self.epoch.wait_condition().is_none_or(|waiting| waiting.kind == WaitKind::Peer)
            && !self.lease.is_isolated();
        let missing =
            (needs_remedy && cluster.is_majority_mode()).then(|| format!("; {}", cluster.describe_missing_peers()));
        Some(FindingKind::OwnerSilent {
            group: label.to_owned(),
            owner: owner.to_string(),
            suggests_confirmation: needs_remedy && missing.is_none(),
            reason: format!("{reason}{}", missing.unwrap_or_default()),
        })
    }
}
