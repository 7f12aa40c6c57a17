//! Builds the reports for operators: the output of `hearth status` and the explanations of `hearth why`.

pub(crate) mod addressing;
mod answers;
mod findings;
mod forecast;
pub(crate) mod groups;
pub(crate) mod health;
mod history;
pub(crate) mod host;
mod latest_event;
mod nodes;
mod notes;
mod outage;
mod planned;
mod replication;
pub(crate) mod review;
mod risk;
mod scores;
pub(crate) mod view;

use crate::admin::maintenance::maintenance_views;
use crate::cluster::Cluster;
use crate::outages::cause::Interruption;
use crate::report::view::ReportContext;
use hearth_api::{EpochStatus, FailureView, Finding, GroupHealth, GroupView, LastChange, PingView, RunState, Status};
use hearth_cib::{ClusterState, Failure};
use hearth_forecast::Forecast;
use hearth_scheduler::Plan;
use hearth_types::{GroupId, NodeName, OpAction, ResourceId, Timestamp};
use std::collections::BTreeSet;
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

impl ReportContext<'_> {
    /// Returns the protection line of the status, followed by the errors of this node's fence devices or tiebreaker (R-PAIR-4).
    fn describe_protection(
        &self,
        now: Timestamp,
        forecast: Option<(&ClusterState, &Forecast)>,
        groups: &[hearth_api::GroupView],
    ) -> String {
        let is_any_running = groups.iter().any(|group| group.state == RunState::Started);
        let sentence = hearth_forecast::status_summary(self.cluster.config(), forecast, is_any_running);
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
        let is_peer_free = has_permit && !policy.has_fencing && findings::refused_packets(cluster, now).is_none();
        settings.nodes.len() > 2 || (settings.nodes.len() == 2 && is_peer_free)
    }

    /// Builds the status. Wall times are left as zero or as readings of the node's own clock, and the driver converts
    /// them.
    pub(crate) fn status(&self, now: Timestamp) -> Status {
        let (status, findings, _) = self.assess(now);
        self.with_history(status, now).with_findings(&findings)
    }

    /// Returns the present state of the nodes and groups, the findings about it, and the plan.
    fn assess(&self, now: Timestamp) -> (Status, Vec<Finding>, Plan) {
        let state = self.cluster.cluster_state();
        let alive = self.dc.live_view(self.cluster);
        let plan = state.map(|state| hearth_scheduler::plan(state, &alive)).unwrap_or_default();
        let forecast = state.and_then(|state| self.forecast(state, &alive));
        let mut groups = self.group_views(state, &plan);
        if let Some((state, forecast)) = state.zip(forecast.as_ref()) {
            forecast::add_loss_forecasts(state, &plan, forecast, &mut groups);
        }

        let attributes = self.resources.attributes().attributes(self.cluster);
        let unreachable = addressing::mark_unreachable_groups(self.cluster, &mut groups, &attributes);
        // A group that has just been enabled has not failed, although the DC has not assigned it yet.
        let is_undisturbed = self.cluster.has_quorum() && state.is_some_and(|state| state.failures.is_empty());
        let planned = BTreeSet::from_iter(
            plan.actions.iter().filter(|_| is_undisturbed).filter_map(|it| it.entry.planned_group()),
        );
        for group in &mut groups {
            let id = GroupId::from(group.id.as_str());
            let is_enabled =
                || group.state == RunState::Stopped && planned.contains(&id) && !self.has_fault(group, now);
            group.health = match group.health {
                Some(GroupHealth::Ok) if self.outages.crash_loop(&id, now).is_some() => Some(GroupHealth::Failed),
                Some(GroupHealth::Failed) if is_enabled() => Some(GroupHealth::Changing),
                health => health,
            };
        }

        let status = Status {
            schema: STATUS_SCHEMA_VERSION,
            protection: self.describe_protection(now, state.zip(forecast.as_ref()), &groups),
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
            waiting: self.resources.waiting_address_views(),
            attributes,
            fencing: self.fencing.status_view(self.cluster, now),
            maintenance: maintenance_views(self.cluster),
            replication: replication::replication_views(self.cluster),
            interrupted_by_fault: groups
                .iter()
                .filter(|group| self.has_fault(group, now))
                .map(|it| it.id.clone())
                .collect(),
            groups,
            ..Status::default()
        };

        let findings = self.findings(now, &status, &plan, &forecast.unwrap_or_default(), unreachable);
        (status, findings, plan)
    }

    /// Returns true if a group is down because of a fault, even if the log does not show that yet, or cannot without a quorum.
    fn has_fault(&self, group: &GroupView, now: Timestamp) -> bool {
        let id = GroupId::from(group.id.as_str());
        let Some((owner, _)) = self.fx.alerts.history.last_owners.get(&id).filter(|_| group.is_down()) else {
            return false;
        };
        let mut reports = self.resources.executor().unconfirmed_reports().filter(|report| report.kind.is_failure());
        let failure = reports.find(|report| {
            owner == self.cluster.local() && group.resources.iter().any(|id| id == report.resource.as_str())
        });
        let failure = failure.and_then(|report| Interruption::from_report(&report.resource, &report.kind));
        self.outages.has_fault(self.cluster, &id, owner, failure.unwrap_or(Interruption::Other), now)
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
