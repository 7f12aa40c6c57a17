//! Derives the duty of each local server from its in-sync set, and the changes of that set from the server's reports
//! (R-SYNC-2).
//!
//! The replicas for which a primary waits follow from the decided set alone. A removal therefore takes effect only after it
//! has been committed, and an invitation before the replica counts as a member.

use crate::agreement::Agreement;
use crate::agreement::RETRY_INTERVAL;
use crate::cluster::Cluster;
use crate::context::{Context, ContextMut};
use crate::resources::Resources;
use crate::{Output, Severity};
use hearth_cib::{ClusterState, Entry, InSyncSet, InSyncUpdate, MembershipChange};
use hearth_executor::LocalState;
use hearth_types::output::{shorten_text, to_single_line};
use hearth_types::replication::{
    DataStamp, PrimaryDuty, ReplicaDuty, ReplicaProgress, ReplicationDuty, ReplicationReport, ServerState,
};
use hearth_types::{GroupSpec, NodeFact, NodeName, ResourceId, ResourceSpec, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The longest problem that a node publishes. An attribute holds 1024 bytes, and a character takes up to four.
const MAX_PROBLEM_CHARS: usize = 240;

/// The local servers of the replicated resources.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Replication {
    servers: BTreeMap<ResourceId, LocalServer>,
    /// The entries that the cluster state does not show yet, and the time at which they are submitted again.
    submitted: Option<(Vec<Entry>, Timestamp)>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct LocalServer {
    spec: ResourceSpec,
    /// The duty that the driver was last given.
    duty: Option<ReplicationDuty>,
    report: ReplicationReport,
    /// The stamp of the last duty as the primary. The driver may have stored it since its last report.
    issued_stamp: Option<DataStamp>,
}

impl Replication {
    pub(crate) fn next_deadline(&self) -> Option<Timestamp> {
        self.submitted.as_ref().map(|(_, retry_at)| *retry_at)
    }

    /// Stores a report of the driver, and logs a new problem.
    pub(crate) fn on_report(&mut self, cx: &mut Context<'_>, resource: ResourceId, mut report: ReplicationReport) {
        let Some(server) = self.servers.get_mut(&resource) else { return };
        report.problem = report
            .problem
            .map(|problem| shorten_text(to_single_line(&problem).trim_end_matches('.'), MAX_PROBLEM_CHARS));
        if let Some(problem) = report.problem.as_ref().filter(|_| report.problem != server.report.problem) {
            cx.note(Severity::Warning, "replica-failed", &resource, format!("{resource}: {problem}."));
        }
        server.report = report;
    }
}

/// Returns the addresses at which a replica can reach `node`. A name is the last resort, because it may not resolve.
pub(crate) fn hosts_of(cluster: &Cluster, node: &NodeName) -> Vec<String> {
    // A link-local address is useless without its interface.
    let is_routable = |ip: &&std::net::IpAddr| !matches!(ip, std::net::IpAddr::V6(ip) if ip.is_unicast_link_local());
    let addresses: Vec<String> =
        cluster.addresses_of(node).iter().filter(is_routable).map(ToString::to_string).collect();
    if addresses.is_empty() { vec![node.to_string()] } else { addresses }
}

/// Returns the cluster state if it has admitted this daemon, and therefore includes every change by an earlier one.
fn current_state(cluster: &Cluster) -> Option<&ClusterState> {
    let is_admitted = |state: &&ClusterState| {
        state.is_admitted(cluster.local()) && state.nodes[cluster.local()].incarnation == cluster.incarnation()
    };
    cluster.cluster_state().filter(is_admitted)
}

/// Returns the change that the primary should propose next. Removals come first, because commits are waiting for them.
fn next_change(
    state: &ClusterState,
    duty: &PrimaryDuty,
    set: &InSyncSet,
    report: &ReplicationReport,
) -> Option<MembershipChange> {
    let is_available = |node: &NodeName| state.is_admitted(node) && !state.overrides.standby.contains_key(node);
    let progress = |node: &NodeName| report.replicas.get(node).map(|(progress, _)| *progress);
    // The replicas of a primary that has failed may be all that is left of the data.
    if report.state != ServerState::Primary {
        return None;
    }
    if let Some(node) =
        duty.synchronous.iter().find(|node| !is_available(node) || progress(node) == Some(ReplicaProgress::Stalled))
    {
        return Some(MembershipChange::Remove(node.clone()));
    }

    // The driver confirms one list at a time, so that it can tell which list each part of the server has applied.
    report.confirmed_revision.filter(|revision| *revision == set.revision)?;
    let is_candidate = |node: &&NodeName| {
        !set.includes(node)
            && !set.unreported.contains(node)
            && is_available(node)
            && progress(node) == Some(ReplicaProgress::Current)
    };
    match &set.joining {
        Some(node) => Some(MembershipChange::Admit(node.clone())),
        None => duty.replicas.iter().find(is_candidate).cloned().map(MembershipChange::Invite),
    }
}

impl LocalServer {
    /// Returns the change of the set that is due from this node.
    fn due_update(&self, state: &ClusterState, local: &NodeName) -> Option<InSyncUpdate> {
        let set = state.in_sync.get(&self.spec.id)?;
        if let Some(ReplicationDuty::Lead(duty)) = &self.duty {
            return next_change(state, duty, set, &self.report)
                .map(|change| InSyncUpdate::Members(set.revision, change));
        }
        let stamp = self.report.stamp.into_iter().chain(self.issued_stamp).max_by_key(|stamp| stamp.revision)?;
        (set.unreported.contains(local) && set.clone().report(local, Some(stamp))).then_some(InSyncUpdate::Stamp(stamp))
    }

    /// Returns the values of [`NodeFact::Server`] and [`NodeFact::Lag`].
    fn facts(&self) -> [Option<String>; 2] {
        let ReplicationReport { state, problem, replicas, .. } = &self.report;
        let suffix = problem.as_ref().map(|problem| format!(": {problem}")).unwrap_or_default();
        let lags = Vec::from_iter(replicas.iter().filter_map(|(node, (_, lag))| Some(format!("{node}={}", (*lag)?))));
        [
            (*state != ServerState::Unknown).then(|| format!("{}{suffix}", state.as_str())),
            (!lags.is_empty()).then(|| lags.join(" ")),
        ]
    }
}

impl Resources {
    pub(crate) fn replication(&self) -> &Replication {
        &self.replication
    }

    pub(crate) fn replication_mut(&mut self) -> &mut Replication {
        &mut self.replication
    }

    fn replication_duty(&self, cluster: &Cluster, group: &GroupSpec, id: &ResourceId) -> Option<ReplicationDuty> {
        let local = cluster.local();
        let is_in_maintenance = |state: &ClusterState| {
            state.maintenance_of(&group.id).is_some() || state.maintenance.nodes.contains_key(local)
        };
        let is_unused =
            !is_in_maintenance(cluster.cluster_state()?) && self.executor.local_state(id) == LocalState::Stopped;
        // The replica of a node that is leaving is stopped last, so that the primary's last record reaches it if both leave.
        if is_unused && cluster.shutdown().is_some() && !cluster.cluster_state()?.is_admitted(local) {
            return Some(ReplicationDuty::Stop);
        }

        let state = current_state(cluster)?;
        let set = state.in_sync.get(id).filter(|set| !set.is_recovering)?;
        if set.is_led_by(local) && state.assignment_for(id, local).is_some() {
            return Some(ReplicationDuty::Lead(PrimaryDuty {
                stamp: set.stamp(),
                is_forced: set.is_forced,
                synchronous: set.synchronous(),
                replicas: state.data_nodes(group).filter(|node| *node != local).cloned().collect(),
                stall_timeout: cluster.config().cluster.timing.deadtime,
            }));
        }

        if !is_unused {
            return None;
        }
        let is_disabled = state.overrides.enabled_members(group).iter().all(|member| member.id != *id);
        let is_drained = state.overrides.standby.contains_key(local) && !set.includes(local);
        if is_drained || (is_disabled && state.active_nodes(id).next().is_none()) {
            return Some(ReplicationDuty::Stop);
        }
        let primary = set.primary.clone().filter(|primary| primary != local)?;
        let (hosts, may_rewind) = (hosts_of(cluster, &primary), !set.includes(local));
        Some(ReplicationDuty::Follow(ReplicaDuty { primary, hosts, lineage: set.lineage, may_rewind }))
    }

    /// Sends the duties that have changed to the driver, publishes the state of the local servers, and submits the changes of
    /// their sets.
    pub(crate) fn follow_in_sync_sets(&mut self, cx: &mut ContextMut<'_>, agreement: &mut Agreement) {
        let (cluster, now) = (&*cx.cluster, cx.now);
        let state = cluster.cluster_state();
        if self.replication.servers.is_empty() && state.is_none_or(|state| state.in_sync.is_empty()) {
            return;
        }

        let (mut before, local) = (std::mem::take(&mut self.replication.servers), cluster.local());
        let mut duties = Vec::new();
        for (group, spec) in
            state.into_iter().flat_map(|state| state.in_sync.keys().filter_map(|id| state.model.resource(id)))
        {
            if state.is_some_and(|state| state.data_nodes(group).any(|node| node == local)) {
                let new =
                    || LocalServer { spec: spec.clone(), duty: None, report: Default::default(), issued_stamp: None };
                let duty = self.replication_duty(cluster, group, &spec.id).unwrap_or_default();
                duties.push((before.remove(&spec.id).unwrap_or_else(new), duty));
            }
        }
        // The state lacks a resource either because it was removed, or because this node is changing its epoch.
        let is_removed = |id: &ResourceId| {
            current_state(cluster).is_some_and(|state| {
                let has_copy = |(group, _)| state.data_nodes(group).any(|node| node == local);
                state.active_flag(id, local).is_none() && !state.model.resource(id).is_some_and(has_copy)
            })
        };
        let leftover_duty = |id| if is_removed(&id) { ReplicationDuty::Release } else { ReplicationDuty::Hold };
        duties.extend(before.into_iter().map(|(id, server)| (server, leftover_duty(id))));

        let mut entries = Vec::new();
        for (mut server, duty) in duties {
            let id = server.spec.id.clone();
            if server.duty.as_ref() != Some(&duty) {
                match &duty {
                    ReplicationDuty::Lead(duty) => server.issued_stamp = Some(duty.stamp),
                    ReplicationDuty::Follow(_) => server.issued_stamp = None,
                    ReplicationDuty::Hold | ReplicationDuty::Stop | ReplicationDuty::Release => {}
                }
                server.duty = Some(duty.clone());
                cx.fx.out.push(Output::Replicate { resource: Box::new(server.spec.clone()), duty: Box::new(duty) });
            }
            let is_released = server.duty == Some(ReplicationDuty::Release);
            if let Some(state) = current_state(cluster) {
                for (fact, value) in
                    [NodeFact::Server(id.as_str()), NodeFact::Lag(id.as_str())].into_iter().zip(server.facts())
                {
                    self.attributes.set_local_attribute(cluster, now, &fact.name(), value.filter(|_| !is_released));
                }
                let (resource, node, incarnation, epoch) =
                    (id.clone(), local.clone(), cluster.incarnation(), state.epoch.clone());
                let update = server.due_update(state, local);
                entries.extend(update.map(|update| Entry::InSync { resource, node, incarnation, epoch, update }));
            }
            self.replication.servers.extend((!is_released).then_some((id, server)));
        }

        let is_in_transit =
            self.replication.submitted.as_ref().is_some_and(|(sent, retry_at)| *sent == entries && now < *retry_at);
        if entries.is_empty() {
            self.replication.submitted = None;
        } else if !is_in_transit {
            self.replication.submitted =
                Some((entries.clone(), now + agreement.dc_retry_interval(cluster, RETRY_INTERVAL)));
            agreement.submit_entries(cx.cluster, entries);
        }
    }
}
