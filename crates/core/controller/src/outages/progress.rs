//! Follows the state of the groups: notes when an incident interrupts the service, and ends it when the group is running again.

use super::Outages;
use super::cause::Interruption;
use super::history::GroupHistory;
use super::incident::{Downtime, Incident, IncidentKind};
use super::records::PUBLICATION_DELAY;
use crate::cluster::Cluster;
use crate::cluster::unreachable::unreachable_finding;
use hearth_api::OutageCause;
use hearth_cib::ClusterState;
use hearth_scheduler::Demand;
use hearth_types::{GroupId, GroupSpec, NodeName, OpAction, ResourceId, ResourceSpec, Timestamp};
use std::sync::Arc;
use std::time::Duration;

/// An incident after which a group is running on a node.
pub(crate) type Recovery = (GroupId, NodeName, Incident);

/// Returns true if `node` has no link for an address of `group` that should be running.
pub(super) fn lacks_link(state: &ClusterState, group: &GroupSpec, node: &NodeName) -> bool {
    let members = state.overrides.enabled_members(group);
    state.nodes.get(node).is_some_and(|node| members.iter().any(|member| node.lacks_link(member)))
}

fn is_started(state: &ClusterState, member: &ResourceId, node: &NodeName) -> bool {
    state.is_started(member, node) && state.assignment_for(member, node).is_some()
}

impl Outages {
    /// Examines the groups that have changed. `is_current` is true if this node is a member with a current cluster state, and
    /// `is_stopped_here` tells whether the executor knows that a resource is not running. Returns the incidents that have ended.
    pub(crate) fn update(
        &mut self,
        cluster: &Cluster,
        now: Timestamp,
        is_current: bool,
        is_stopped_here: impl Fn(&ResourceId) -> bool,
    ) -> Vec<Recovery> {
        let Some(state) = cluster.cluster_state() else { return Vec::new() };
        self.follow_membership(cluster, state, now, is_current);
        if is_current && self.digests != (state.digest, cluster.digest().1) && !cluster.replica().has_unmerged_changes()
        {
            self.follow_configuration(cluster, state);
        }

        // Without a quorum, the log does not show what this node stops and starts.
        let is_local =
            |id: &&GroupId| self.groups.get(*id).is_some_and(|track| track.node.as_ref() == Some(cluster.local()));
        let unlogged = self.incidents.iter().filter(|(_, incident)| incident.is_unlogged).map(|(id, _)| id);
        self.changed.extend(self.groups.keys().take_while(|_| !is_current).filter(is_local).chain(unlogged).cloned());

        let mut recoveries = Vec::new();
        for id in std::mem::take(&mut self.changed) {
            let Some(group) = state.model.group(&id) else {
                self.incidents.remove(&id);
                continue;
            };
            recoveries.extend(self.update_group(cluster, state, group, now, &is_stopped_here));
            self.records
                .iter_mut()
                .for_each(|records| records.copy_published(state, &id, cluster.wall_ms(now).unwrap_or(0)));
        }
        recoveries
    }

    /// Examines every group in the first state of an epoch. If that state shows a group running on a node that this one had declared
    /// lost, this node has lost a split, and the group was never down. The owner records any interruption of its own.
    pub(crate) fn begin_epoch(&mut self, state: &ClusterState) {
        let mut incidents = std::mem::take(&mut self.incidents);
        incidents.retain(|id, incident| {
            let has_waited = incident.downtime.as_ref().is_some_and(|downtime| downtime.assigned_at.is_none());
            let is_running = |(group, node): (&GroupSpec, &NodeName)| {
                let wanted = self.wanted_members(state, group);
                state.is_admitted(node)
                    && state.nodes[node].has_probed
                    && !wanted.is_empty()
                    && wanted.iter().all(|member| is_started(state, &member.id, node))
            };
            let is_disproved = || state.model.group(id).zip(incident.node.as_ref()).is_some_and(is_running);
            !(has_waited && matches!(incident.cause, OutageCause::Silent(_)) && is_disproved())
        });
        self.incidents = incidents;
        self.recheck_all(state);
    }

    fn follow_membership(&mut self, cluster: &Cluster, state: &ClusterState, now: Timestamp, is_current: bool) {
        match self.current_at {
            Some((at, true)) if !is_current => {
                self.groups
                    .values_mut()
                    .for_each(|track| track.unseen_since_ms = track.unseen_since_ms.or(cluster.wall_ms(at)));
                self.current_at = Some((at, false));
            }
            Some((_, false)) | None if is_current => {
                self.catching_up_until =
                    self.current_at.map_or(now, |_| now + cluster.config().cluster.timing.deadtime);
                self.records.iter_mut().for_each(|records| records.restore_lost_failovers(state, now));
                self.recheck_all(state);
            }
            _ => {}
        }
        self.current_at = is_current.then_some((now, true)).or(self.current_at);
    }

    /// Moves the history of each group whose id an edit has changed, and deletes that of removed groups.
    fn follow_configuration(&mut self, cluster: &Cluster, state: &ClusterState) {
        self.digests = (state.digest, cluster.digest().1);
        // Only the files have the aliases, so a node that has not loaded the new ones cannot tell that a group is gone.
        let has_files = state.digest == cluster.digest().1;
        let alias = |group: &GroupSpec| cluster.config().names.get(&group.id).cloned();
        for (old, track) in Vec::from_iter(self.groups.extract_if(.., |id, _| state.model.group(id).is_none())) {
            let (name, members) = &track.identity;
            let is_new =
                |group: &&GroupSpec| self.groups.get(&group.id).is_none_or(|track| track.identity.1.is_empty());
            let has_member = |group: &&GroupSpec| group.resources.iter().any(|member| members.contains(&member.id));
            let mut new_groups = state.model.groups.iter().filter(is_new);
            let successor = new_groups.find(|group| has_member(group) || (name.is_some() && alias(group) == *name));
            let Some(successor) = successor.map(|group| &group.id).or((!has_files).then_some(&old)) else {
                self.records.iter_mut().for_each(|records| records.rename(&old, None));
                continue;
            };
            self.records
                .iter_mut()
                .filter(|_| *successor != old)
                .for_each(|records| records.rename(&old, Some(successor)));
            self.groups.insert(successor.clone(), track);
        }
        for group in state.model.groups.iter().filter(|_| has_files) {
            let members = group.resources.iter().map(|member| member.id.clone()).collect();
            self.groups.entry(group.id.clone()).or_default().identity = (alias(group), members);
        }
        self.recheck_all(state);
    }

    /// Returns the members of a group that should be running.
    fn wanted_members<'a>(&self, state: &ClusterState, group: &'a GroupSpec) -> &'a [ResourceSpec] {
        let enabled = state.overrides.enabled_members(group);
        match self.demands.get(&group.id) {
            Some(Demand::Members(count)) => &enabled[..enabled.len().min(*count)],
            Some(Demand::Disabled) => &[],
            _ => enabled,
        }
    }

    /// Returns true if a member has been serving clients, and should still be running.
    pub(super) fn is_serving_member(&self, state: &ClusterState, group: &GroupSpec, member: &ResourceId) -> bool {
        self.groups.get(&group.id).is_some_and(|track| track.served.contains(member))
            && self.wanted_members(state, group).iter().any(|wanted| wanted.id == *member)
    }

    fn update_group(
        &mut self,
        cluster: &Cluster,
        state: &ClusterState,
        group: &GroupSpec,
        now: Timestamp,
        is_stopped_here: impl Fn(&ResourceId) -> bool,
    ) -> Option<Recovery> {
        let (id, wanted, is_current) = (&group.id, self.wanted_members(state, group), self.is_current());
        let owner = state.assignments.get(id).map(|assignment| &assignment.node).filter(|node| state.is_admitted(node));
        if owner.is_some_and(|node| !state.nodes[node].has_probed) {
            // The cluster state still shows what the node ran before its daemon was restarted, except for what it has reported since.
            self.follow_downtime(cluster, id, now, false, wanted.is_empty());
            return None;
        }
        let reachable = owner.filter(|node| {
            !lacks_link(state, group, node)
                && unreachable_finding(cluster, wanted, (id, node.as_str()), |fact| state.fact(node, fact)).is_none()
        });
        let has_all = |node: &&NodeName| {
            !wanted.is_empty() && wanted.iter().rev().all(|member| is_started(state, &member.id, node))
        };
        let (running_on, has_run) = (reachable.filter(has_all), self.has_run(id));
        let is_unlogged = self.incidents.get(id).is_some_and(|incident| incident.is_unlogged);
        let track = self.groups.entry(id.clone()).or_default();

        if let Some(node) = running_on {
            // A daemon that has not joined yet has stopped nothing. What it finds stopped has been down since before its start.
            let may_have_stopped = self.current_at.is_some() && (!is_current || is_unlogged);
            if node == cluster.local() && may_have_stopped && track.served.iter().any(is_stopped_here) {
                if !self.incidents.contains_key(id) {
                    self.interrupt(cluster, id, node, Interruption::Other, now);
                    self.incidents.get_mut(id)?.is_unlogged = true;
                    self.begin_downtime(cluster, id, now);
                }
                return None;
            }
            return self.end_incident(cluster, state, group, Some(node), now);
        }
        if self.demands.get(id) == Some(&Demand::Spare) {
            return self.end_incident(cluster, state, group, None, now);
        }

        // A member that was added or enabled interrupts nothing, and neither does the removal of the last services.
        let was_on = track.node.clone();
        let is_kept = |member: &ResourceId| reachable.is_some_and(|node| is_started(state, member, node));
        let lacks_service = wanted.iter().any(|member| !member.is_check() && !is_kept(&member.id));
        let is_needed = |id: &ResourceId| {
            wanted.iter().any(|member| member.id == *id) || (lacks_service && state.model.resource(id).is_none())
        };
        let is_interrupted = match &was_on {
            Some(node) => {
                reachable != Some(node) || track.served.iter().any(|member| !is_kept(member) && is_needed(member))
            }
            None => has_run && track.unseen_since_ms.is_some() && (lacks_service || reachable.is_none()),
        };
        // No entry reports that a member stays down because it had failed to start before it was enabled.
        let failed_start = was_on.as_ref().filter(|_| !self.incidents.contains_key(id)).and_then(|node| {
            let mut missing = wanted.iter().filter(|member| !is_kept(&member.id));
            missing.find_map(|it| {
                Some((node, &it.id, state.failures.get(&(it.id.clone(), node.clone(), OpAction::Start))?))
            })
        });
        if let Some((node, member, failure)) = failed_start.filter(|_| is_current) {
            self.interrupt(cluster, id, node, Interruption::Failure(member, OpAction::Start, &failure.message), now);
        } else if is_interrupted && is_current && !self.incidents.contains_key(id) {
            match was_on {
                Some(node) => self.interrupt(cluster, id, &node, Interruption::Other, now),
                None => {
                    _ = self.incidents.insert(
                        id.clone(),
                        Incident::new(None, IncidentKind::Unknown, OutageCause::Unobserved, Duration::ZERO),
                    )
                }
            }
        }
        self.follow_downtime(cluster, id, now, is_interrupted, wanted.is_empty());
        None
    }

    /// Updates the incident of a group that is not known to be running. A fault always counts as an interruption of the service.
    fn follow_downtime(
        &mut self,
        cluster: &Cluster,
        id: &GroupId,
        now: Timestamp,
        is_interrupted: bool,
        is_disabled: bool,
    ) {
        if is_interrupted || self.incidents.get(id).is_some_and(|incident| incident.kind == IncidentKind::Fault) {
            self.begin_downtime(cluster, id, now);
        }
        let is_current = self.is_current();
        if let Some(downtime) = self.incidents.get_mut(id).and_then(|incident| incident.downtime.as_mut()) {
            downtime.is_confirmed |= is_current;
            downtime.was_disabled |= is_disabled;
        }
    }

    /// Notes that the incident of a group has interrupted its service, unless that is known already.
    pub(super) fn begin_downtime(&mut self, cluster: &Cluster, id: &GroupId, now: Timestamp) {
        let is_current = self.is_current();
        let Some(incident) = self.incidents.get_mut(id).filter(|incident| incident.downtime.is_none()) else { return };
        let is_local = incident.node.as_ref() == Some(cluster.local());
        let is_deliberate = matches!(incident.kind, IncidentKind::Planned | IncidentKind::Decision);
        let is_heartbeat_known = matches!(incident.cause, OutageCause::Silent(_) | OutageCause::Rebooted(_))
            && !incident.detection.is_zero();
        let track = self.groups.get(id);
        let is_dated = incident.is_unlogged
            || (is_deliberate && is_current)
            || (is_heartbeat_known && track.is_some_and(|it| it.node.is_some()));
        let estimated_from_ms = track.and_then(|track| track.unseen_since_ms).filter(|_| !is_dated);
        let is_catching_up = now < self.catching_up_until && !is_deliberate && !is_heartbeat_known;
        incident.downtime = Some(Downtime {
            noticed_at: now,
            detection: incident.detection,
            estimated_from_ms,
            is_confirmed: estimated_from_ms.is_none() && !incident.is_unlogged,
            is_second_hand: !is_local && (estimated_from_ms.is_some() || is_catching_up),
            ..Downtime::default()
        });
        let has_left = track.is_some_and(|track| track.node.as_ref() == Some(cluster.local()));
        if let Some(history) = self.records.as_mut().and_then(|records| records.edit(id)).filter(|_| has_left) {
            history.last_ran_ms = cluster.wall_ms(now);
        }
    }

    /// Notes that a group is running on `node`, or is a clone instance that is not needed, and records its outage.
    fn end_incident(
        &mut self,
        cluster: &Cluster,
        state: &ClusterState,
        group: &GroupSpec,
        node: Option<&NodeName>,
        now: Timestamp,
    ) -> Option<Recovery> {
        let (id, now_ms, is_current) = (&group.id, cluster.wall_ms(now).unwrap_or(0), self.is_current());
        let wanted = self.wanted_members(state, group);
        let track = self.groups.get_mut(id)?;
        let (unseen_since_ms, served_count) = (track.unseen_since_ms, track.served.len());
        let serves = |member: &&ResourceSpec| !member.is_check() || wanted.iter().all(ResourceSpec::is_check);
        track.served = wanted.iter().filter(serves).map(|member| member.id.clone()).collect();
        // A daemon that has just started knows only the saved state.
        track.node = node.filter(|_| self.current_at.is_some()).cloned();
        track
            .unseen_since_ms
            .take_if(|_| is_current && node.is_none_or(|node| has_present_daemon(cluster, state, node)));
        if let Some(records) = self
            .records
            .as_mut()
            .filter(|records| is_current && node.is_some() && !records.history.groups.contains_key(id))
        {
            records
                .history
                .groups
                .insert(id.clone(), Arc::new(GroupHistory { since_ms: now_ms, ..GroupHistory::default() }));
            (records.is_unsaved, track.relapses) = (true, Default::default());
            let incident = self.incidents.remove(id)?;
            return Some((id.clone(), node?.clone(), incident));
        }

        let incident = self.incidents.remove(id)?;
        let has_stayed = incident.node.as_ref() == node;
        let is_confirmed =
            incident.downtime.as_ref().is_none_or(|it| it.is_confirmed || (incident.is_unlogged && has_stayed));
        let was_disabled = incident.downtime.as_ref().is_some_and(|downtime| downtime.was_disabled);
        let has_only_shrunk =
            has_stayed && !was_disabled && track.served.len() < served_count && incident.kind != IncidentKind::Fault;
        if was_disabled || incident.is_operator_move {
            track.relapses = Default::default();
        }
        if let Some(mut outage) =
            incident.final_record(node, &cluster.config().cluster, now, now_ms).filter(|_| !has_only_shrunk)
        {
            let crash_loop = track.relapses.count_recovery(now, outage.from_ms, !has_stayed, outage.cause.clone());
            let (from_ms, final_at) = crash_loop.unwrap_or((outage.from_ms, now));
            outage.from_ms = from_ms;
            if !is_confirmed {
                (outage.to_ms, outage.failover, outage.moved_to) = (unseen_since_ms, None, None);
            }
            let is_second_hand = incident.downtime.as_ref().is_some_and(|downtime| downtime.is_second_hand);
            // Each rank leaves the better informed nodes a second to publish their record.
            let rank = if is_second_hand { 3 } else { 1 }
                + u32::from(!cluster.is_dc() || (outage.is_incomplete && !is_second_hand));
            if let Some(records) = &mut self.records {
                let last_end_ms =
                    records.outages(id).next_back().and_then(|last| last.to_ms).filter(|_| outage.is_incomplete);
                outage.from_ms = outage.from_ms.max(last_end_ms.filter(|end| *end <= now_ms).unwrap_or(0));
                if outage.to_ms > Some(outage.from_ms) {
                    records.add_draft(id, outage, final_at + PUBLICATION_DELAY * (2 * rank - 1));
                }
                records.is_unsaved = true;
            }
        }
        Some((id.clone(), node.filter(|_| is_confirmed)?.clone(), incident))
    }
}

/// Returns true if the cluster state shows the reports of the daemon that is running on `node` now.
pub(super) fn has_present_daemon(cluster: &Cluster, state: &ClusterState, node: &NodeName) -> bool {
    let peer = cluster.members().peer(node).filter(|peer| peer.is_alive());
    node == cluster.local()
        || peer.is_some_and(|peer| peer.incarnation == state.nodes.get(node).map(|it| it.incarnation))
}
