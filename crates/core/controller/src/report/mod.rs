//! Builds the reports for operators: the output of `hearth status` and the explanations of `hearth why`.

pub(crate) mod addressing;
mod answers;
mod forecast;
pub(crate) mod groups;
pub(crate) mod health;
mod latest_event;
mod nodes;
mod outage;
mod risk;
mod scores;
mod summary;
pub(crate) mod view;

use crate::admin::maintenance::maintenance_views;
use crate::alerts::incidents::{Interruption, explain_interruption};
use crate::cluster::Cluster;
use crate::lease::disk_lock::peer_tiebreaker_warning;
use crate::report::summary::{Headline, describe_refused_packets};
use crate::report::view::ReportContext;
use hearth_api::{
    EpochStatus, FailureView, GroupView, Incident, IncidentKind, InternalStatus, LastChange, PingView, RunState, Status,
};
use hearth_cib::{ClusterState, Failure};
use hearth_forecast::Forecast;
use hearth_types::{GroupId, NodeName, OpAction, ResourceId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The version of the layout of [`Status`]. It rises only when a field changes its meaning.
const STATUS_SCHEMA_VERSION: u32 = 1;

/// Returns true if `node` is a peer that is not alive, so that its last reports may be outdated.
pub(super) fn is_silent(cluster: &Cluster, node: &NodeName) -> bool {
    *node != *cluster.local() && !cluster.members().is_alive(node)
}

fn ping_views(cluster: &Cluster, now: Timestamp) -> Vec<PingView> {
    let deadping = cluster.config().cluster.timing.deadping;
    let view = |(name, reached, age): (String, bool, Option<Duration>)| PingView {
        name,
        reached,
        heard_ms: age.map(|age| age.as_millis() as u64),
    };
    cluster.connectivity().ping_target_states(now, deadping).into_iter().map(view).collect()
}

/// Returns the names of the members whose present daemon has not finished probing.
fn unprobed_nodes(cluster: &Cluster) -> BTreeSet<String> {
    let members = cluster.cluster_state().into_iter().flat_map(|state| &state.nodes);
    let unprobed = members.filter(|(name, node)| {
        let present = cluster.members().peer(name).and_then(|peer| peer.incarnation);
        node.member == hearth_cib::MemberState::Admitted
            && (!node.has_probed || present.is_some_and(|it| it != node.incarnation))
    });
    unprobed.map(|(name, _)| name.to_string()).collect()
}

/// Returns the groups that have been assigned since this node joined, for [`InternalStatus::assigned_since_join`].
fn assigned_since_join(cluster: &Cluster) -> BTreeSet<String> {
    let Some((state, (_, joined))) = cluster.cluster_state().zip(cluster.generations().get(cluster.local())) else {
        return BTreeSet::new();
    };
    // The index is zero if this node has joined without a cluster state, as it does after leaving a pair.
    let newer = state.assignments.iter().filter(|(_, assignment)| joined.0 > 0 && assignment.id.0 > joined.0);
    newer.map(|(group, _)| group.to_string()).collect()
}

impl ReportContext<'_> {
    /// Returns the protection line of the status, followed by the errors of this node's fence devices or tiebreaker (R-PAIR-4).
    fn describe_protection(&self, now: Timestamp, forecast: Option<(&ClusterState, &Forecast)>) -> String {
        let sentence = hearth_forecast::protection_summary(self.cluster.config(), forecast);
        let error = self.fencing.device_warning(self.cluster, now).or_else(|| self.lease.disk_lock().warning());
        error.map_or(sentence.clone(), |error| format!("{sentence} {error}"))
    }

    /// Returns true if this daemon has just started, and another node may have taken over its groups in the meantime.
    ///
    /// A node of a pair can stay unconfirmed for a long time and rightly keep serving. That is the case if a takeover
    /// needs a fence or an operator, or if the peer's packets are refused, which also holds back the peer (R-MEM-6).
    fn may_be_replaced(&self, now: Timestamp) -> bool {
        let (cluster, settings) = (self.cluster, &self.cluster.config().cluster);
        let is_starting = now.since(cluster.members().started_at()) < settings.timing.initdead;
        if self.lease.confirmed() || !is_starting || cluster.cluster_state().is_none() {
            return false;
        }

        let policy = hearth_forecast::takeover_policy(settings, cluster.cluster_state());
        let has_permit = policy.allows_unfenced || policy.tiebreaker_ping || policy.tiebreaker_disk;
        let is_peer_free = has_permit && !policy.has_fencing && describe_refused_packets(cluster, now).is_none();
        settings.nodes.len() > 2 || (settings.nodes.len() == 2 && is_peer_free)
    }

    /// Builds the status. Wall times are left as zero or as readings of the node's own clock, and the driver converts
    /// them.
    pub(crate) fn status(&self, now: Timestamp) -> Status {
        let state = self.cluster.cluster_state();
        let alive = self.dc.live_view(self.cluster);
        let plan = state.map(|state| hearth_scheduler::plan(state, &alive)).unwrap_or_default();
        let forecast = state.and_then(|state| self.forecast(state, &alive));
        let mut groups = self.group_views(state, &plan);
        if let Some((state, forecast)) = state.zip(forecast.as_ref()) {
            forecast::add_loss_forecasts(state, &plan, forecast, &mut groups);
        }

        let mut status = Status {
            schema: STATUS_SCHEMA_VERSION,
            protection: self.describe_protection(now, state.zip(forecast.as_ref())),
            local: self.cluster.local().to_string(),
            cluster: self.cluster.config().cluster.name.clone(),
            version: self.cluster.version().to_owned(),
            dc: self.cluster.known_dc().map(|dc| dc.to_string()),
            quorum: self.cluster.has_quorum() && self.lease.confirmed(),
            may_be_replaced: self.may_be_replaced(now),
            epoch: state.map(|state| EpochStatus {
                name: state.epoch.to_string(),
                voters: state.voters.iter().map(|voter| voter.name.to_string()).collect(),
                permit: self.cluster.permit().map(|permit| permit.to_string()),
            }),
            applied: self.cluster.replica().decided_index().0,
            protocol_version: state.map(|state| state.wire_version),
            last_change: state.and_then(|state| state.last_change.as_ref()).map(|change| LastChange {
                wall_ms: self.requests.changed_at(change.index).map_or(0, |at| at.0 / 1_000_000),
                text: change.display_text(),
            }),
            nodes: self.cluster.config().cluster.nodes.iter().map(|name| self.node_view(now, name)).collect(),
            resources: self.resource_views(state, &plan),
            unplugged: self.cluster.connectivity().unplugged_interfaces(),
            pings: ping_views(self.cluster, now),
            failures: self.failure_views(now, state),
            notes: self.status_notes(now),
            waiting: self.resources.waiting_address_views(),
            attributes: self.resources.attributes().attributes(self.cluster),
            fencing: self.fencing.status_view(self.cluster, now),
            maintenance: maintenance_views(self.cluster),
            counters: Some(self.fx.alerts.totals.to_counters()),
            groups,
            ..Status::default()
        };

        let findings = addressing::review_addresses(self.cluster, &mut status);
        let Headline { health, service_sentence, details, is_only_unprotected, .. } =
            addressing::add_findings(self.build_headline(now, &status, &plan, &forecast.unwrap_or_default()), findings);
        (status.health, status.is_only_unprotected) = (health, is_only_unprotected);
        status.summary = details.iter().fold(service_sentence.clone(), |text, sentence| format!("{text} {sentence}"));
        let member = state.and_then(|state| state.nodes.get(self.cluster.local()));
        let incidents = status.groups.iter().filter_map(|group| Some((group.id.clone(), self.incident_of(group)?)));
        let incidents: BTreeMap<String, Incident> = incidents.collect();
        let has_fault = |group: &&GroupView| incidents.get(&group.id).is_some_and(|it| it.kind == IncidentKind::Fault);
        let interrupted = status.groups.iter().filter(|group| group.is_down()).filter(has_fault);
        status.interrupted_by_fault = interrupted.map(|group| group.id.clone()).collect();
        status.internal = InternalStatus {
            is_outdated: member.is_some_and(|node| node.incarnation != self.cluster.incarnation())
                || self.lease.is_isolated()
                || self.lease.is_suspended(),
            generations: (state.into_iter().flat_map(|state| &state.nodes))
                .map(|(name, node)| (name.to_string(), node.generation.0))
                .collect(),
            unprobed_nodes: unprobed_nodes(self.cluster),
            checks: (state.into_iter().flat_map(|state| state.model.resources()))
                .filter(|(_, spec)| spec.is_check())
                .map(|(_, spec)| spec.id.to_string())
                .collect(),
            has_left: member.is_some_and(|node| node.member == hearth_cib::MemberState::Left),
            service: service_sentence,
            details,
            incidents,
            assigned_since_join: assigned_since_join(self.cluster),
            is_merging: self.cluster.replica().has_unmerged_changes(),
        };
        status
    }

    /// Returns the latest incident of a group. For a group that is down, it includes what the log does not show yet, or cannot
    /// show without a quorum.
    fn incident_of(&self, group: &GroupView) -> Option<Incident> {
        let (id, history) = (GroupId::from(group.id.as_str()), &self.fx.alerts.history);
        let owner = history.last_owners.get(&id).filter(|_| group.state != RunState::Started);
        let Some((owner, _)) = owner else { return history.incidents.latest(&id).cloned() };

        let mut reports = self.resources.executor().unconfirmed_reports().filter(|report| report.kind.is_failure());
        let failure = reports.find(|report| {
            owner == self.cluster.local() && group.resources.iter().any(|id| id == report.resource.as_str())
        });
        let failure = failure.and_then(|report| Interruption::from_report(&report.resource, &report.kind));
        explain_interruption(&history.incidents, self.cluster, &id, owner, failure.unwrap_or(Interruption::Other))
    }

    fn status_notes(&self, now: Timestamp) -> Vec<String> {
        let mut notes = self.dc.flap_damping().flap_notes(self.cluster);
        if let Some(overlap) = self.epoch.split_overlap() {
            let ago = match now.since(self.epoch.overlap_reported_at()).as_secs() / 3600 {
                0 => "within the last hour".to_owned(),
                hours => format!("{hours} h ago"),
            };
            notes.push(format!(
                "A split-brain healed {ago}: two nodes may have served at once for up to {} ms.",
                overlap.as_millis()
            ));
        }

        if self.lease.is_isolated() {
            let (cause, suspects) = crate::lease::isolation::describe_isolation(self.cluster);
            notes.push(format!("No {cause}, so the node runs no resources. Check {suspects}."));
        }

        notes.extend(self.cluster.connectivity().member_targets().map(|(target, node)| {
            format!("The ping node {target} is {node} itself, so it is ignored. Use the router instead.")
        }));
        notes.extend(self.cluster.foreign_address_notes());
        notes.extend(self.cluster.adoption_notes());
        notes.extend(self.lease.watchdog().warning());
        notes.extend(self.lease.self_fence_warning(self.cluster, self.resources, now));
        notes.extend(self.lease.fence_slot().warning());
        notes.extend(self.lease.disk_lock().warning());
        notes.extend(peer_tiebreaker_warning(self.cluster));
        notes.extend(self.cluster.deadtime_notes());
        if let Some(error) = self.lease.gate_error() {
            notes.push(format!("The address gate (nftables) is damaged: {error}."));
        }

        for (name, peer) in self.cluster.members().peers().filter(|(_, peer)| peer.is_alive()) {
            let heartbeat = peer.last_heartbeat.as_ref().filter(|it| it.status != hearth_wire::NodeStatus::Leaving);
            let Some(heartbeat) = heartbeat else { continue };
            if !self.cluster.has_same_settings(heartbeat) {
                let is_new = self.cluster.cluster_state().is_some_and(|state| state.node_order.is_empty());
                let consequence = if is_new { ", so this new cluster will not start anything" } else { "" };
                notes.push(format!(
                    "The ha.cf that {name} has loaded differs from the one loaded here{consequence}. Give both the same nodes, ping nodes, fence devices \
                     and failover rules, and the same kinds of heartbeat paths in the same order, then run `hearth reload` on both."
                ));
            }
            if heartbeat.config_digests.1 != self.cluster.digest().1 {
                notes.push(format!(
                    "The resource configuration that {name} has loaded differs from the one loaded here: run `hearth apply` on the node that has the right files."
                ));
            }
        }

        if crate::admin::review::are_local_files_outdated(self.cluster) {
            notes.push(
                "The resource configuration loaded here is older than the running one. Run `hearth reload` if the current \
                 files are already here, or else `hearth apply` on a node that has them."
                    .to_owned(),
            );
        } else if self.cluster.cluster_state().is_some_and(|state| state.digest != self.cluster.digest().1) {
            notes.push(
                "The resource configuration on this node differs from the running one: run `hearth reload` to apply it."
                    .to_owned(),
            );
        }

        let last_revert = self.cluster.cluster_state().and_then(|state| state.versions.last_revert.as_ref());
        notes.extend(
            last_revert.map(|(_, harm)| format!("The last configuration change was reverted, because {harm}.")),
        );
        notes.extend(self.cluster.cluster_state().and_then(crate::admin::merge::conflict_note));
        notes.extend(self.cluster.node_list_note());
        notes.extend(self.cluster.unlisted_notes(now));
        notes.extend(self.cluster.wire_version_note());

        let (refusals, max_age) = (self.cluster.wire_versions(), summary::max_refusal_age(self.cluster));
        let is_ongoing = |(reason, _): &(&String, &u64)| refusals.has_recent_refusals(now, reason, max_age);
        for (reason, count) in self.cluster.refused_packets().iter().filter(is_ongoing) {
            notes.push(format!("Refused packets ({count} so far): {reason}."));
        }
        notes
    }

    /// Returns the failures, newest first, with times on this node's own clock.
    fn failure_views(&self, now: Timestamp, state: Option<&ClusterState>) -> Vec<FailureView> {
        let Some(state) = state else { return Vec::new() };
        let mut failures: Vec<_> = state.failures.iter().collect();
        failures.sort_by_key(|(_, failure)| std::cmp::Reverse(failure.index));

        let timeout = |resource: &ResourceId, node: &NodeName| {
            self.dc.flap_damping().effective_failure_timeout(self.cluster, resource, node)
        };
        let view = |((resource, node, action), failure): (&(ResourceId, NodeName, OpAction), &Failure)| {
            let times = self.dc.failure_ages().failure_times(resource, node, *action, timeout);
            let ends_at = times.and_then(|(_, ends_at)| ends_at);
            FailureView {
                resource: resource.to_string(),
                node: node.to_string(),
                action: action.to_string(),
                code: failure.code,
                message: failure.message.clone(),
                count: failure.count,
                wall_ms: times.map_or(now, |(at, _)| at).0 / 1_000_000,
                reported_ms: failure.wall_ms,
                expires_in_ms: ends_at.map(|at| at.since(now).as_millis() as u64),
            }
        };
        failures.into_iter().map(view).collect()
    }
}
