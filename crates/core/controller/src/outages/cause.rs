//! Determines why a group has been interrupted.

use super::Outages;
use super::incident::{Incident, IncidentKind};
use super::progress::{has_present_daemon, lacks_link};
use super::records::attribute_set;
use crate::cluster::Cluster;
use hearth_api::OutageCause;
use hearth_cib::{ClusterState, Entry, MemberState, Override, Report, ReportKind};
use hearth_model::graph::NodeCheck;
use hearth_scheduler::reason::render_reason;
use hearth_types::output::{shorten_text, summarize_failure};
use hearth_types::{AssignmentId, GroupId, GroupSpec, NodeFact, NodeName, OpAction, ResourceId, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// The most characters of an agent's reason in a cause, so that several records fit into an attribute.
const MAX_REASON_CHARS: usize = 120;

/// The last assignment of each group.
type Owners = BTreeMap<GroupId, (NodeName, AssignmentId)>;

/// The fact that shows that a group has been interrupted.
#[derive(Clone, Copy)]
pub(crate) enum Interruption<'a> {
    /// The planner has withdrawn the group for this reason.
    Decision(&'a str),
    /// An operation of a member has failed with this message.
    Failure(&'a ResourceId, OpAction, &'a str),
    /// The cluster has declared the node lost.
    NodeLoss,
    /// A new daemon has found a member stopped.
    Restart,
    /// The group is not running, and only the state of its node may show why.
    Other,
}

impl<'a> Interruption<'a> {
    /// Returns the interruption that a node's report shows, if any.
    pub(crate) fn from_report(resource: &'a ResourceId, kind: &'a ReportKind) -> Option<Interruption<'a>> {
        let (action, message) = match kind {
            ReportKind::MonitorFailed { message, .. } => (OpAction::Monitor, message),
            ReportKind::StartFailed { message, .. } => (OpAction::Start, message),
            ReportKind::StopFailed { message, .. } => (OpAction::Stop, message),
            ReportKind::ActionFailed { action, message, .. } => (*action, message),
            ReportKind::Stale => return Some(Interruption::Other),
            _ => return None,
        };
        Some(Interruption::Failure(resource, action, message))
    }
}

impl Outages {
    /// Records the interruptions that an applied entry shows. `owners` must not include that entry yet.
    pub(crate) fn record_entry(&mut self, cluster: &Cluster, owners: &Owners, entry: &Entry, now: Timestamp) {
        let Some(state) = cluster.cluster_state() else { return };
        let owner = |group| owners.get(group).map(|(node, _)| node);
        match entry {
            Entry::Batch(entries) => entries.iter().for_each(|entry| self.record_entry(cluster, owners, entry, now)),
            Entry::Assign { group, node, .. } if owner(group) == Some(node) => {}
            Entry::Unassign { group, reason }
            | Entry::Assign { group, reason, .. }
            | Entry::Migrate { group, reason, .. }
            | Entry::Limit { group, reason, first_excluded: Some(_) } => {
                owner(group)
                    .into_iter()
                    .for_each(|node| self.interrupt(cluster, group, node, Interruption::Decision(reason), now));
                let has_left = !matches!(entry, Entry::Limit { .. });
                if has_left {
                    self.begin_downtime(cluster, group, now);
                }
                if let Some(downtime) =
                    self.incidents.get_mut(group).and_then(|it| it.downtime.as_mut()).filter(|_| has_left)
                {
                    downtime.assigned_at = Some(now);
                }
            }
            Entry::Lost { node, .. } | Entry::Forced { node, .. } => {
                for (group, _) in owners.iter().filter(|(_, (owner, _))| owner == node) {
                    self.interrupt(cluster, group, node, Interruption::NodeLoss, now);
                    self.begin_downtime(cluster, group, now);
                }
            }
            Entry::Report(report) => self.record_report(cluster, state, owners, report, now),
            Entry::Connectivity { node, .. } => {
                for group in state.model.groups.iter().filter(|group| owner(&group.id) == Some(node)) {
                    if lacks_link(state, group, node) {
                        self.interrupt(cluster, &group.id, node, Interruption::Other, now);
                    }
                    self.changed.insert(group.id.clone());
                }
            }
            Entry::Attributes { changes, .. } => {
                let (set, addressing) = (attribute_set(), &cluster.config().addressing);
                self.changed.extend(
                    changes.iter().filter(|change| change.owner == set).map(|change| change.name.as_str().into()),
                );
                self.changed.extend(changes.iter().filter_map(|change| match NodeFact::parse(&change.name)? {
                    NodeFact::Upgrading(group) => Some(group.into()),
                    _ => None,
                }));
                let provided = addressing.providers.keys().filter_map(|id| Some(&state.model.resource(id)?.0.id));
                self.changed.extend(provided.chain(addressing.probes.values()).cloned());
            }
            Entry::Admit { node, .. } => _ = self.probing_nodes.insert(node.clone()),
            Entry::Probed { node, .. } => _ = self.probing_nodes.remove(node),
            // The operator has ended a recovery that had failed. The loss of a node still needs a failover.
            Entry::Clear { .. } | Entry::Override { change: Override::Disable(_), .. } => {
                let is_resource_fault =
                    |incident: &&mut Incident| matches!(incident.cause, OutageCause::Failure { .. });
                let stuck =
                    self.incidents.values_mut().filter(is_resource_fault).filter(|it| it.failed_recovery.is_some());
                stuck.for_each(|incident| incident.is_operator_move = true);
            }
            _ => {}
        }
        if matches!(
            entry,
            Entry::Admit { .. }
                | Entry::Probed { .. }
                | Entry::Configure { .. }
                | Entry::Override { .. }
                | Entry::Renew { .. }
        ) {
            self.recheck_all(state);
        }
        self.changed.extend(entry.planned_group().cloned());
    }

    fn record_report(
        &mut self,
        cluster: &Cluster,
        state: &ClusterState,
        owners: &Owners,
        report: &Report,
        now: Timestamp,
    ) {
        let Report { node, resource, kind, .. } = report;
        let Some((group, member)) = state.model.resource(resource) else { return };
        self.changed.insert(group.id.clone());
        if owners.get(&group.id).is_none_or(|(owner, _)| owner != node) {
            return;
        }

        let is_first = !self.incidents.contains_key(&group.id);
        let is_restart =
            is_first && matches!(kind, ReportKind::Stale | ReportKind::NotRunning) && self.probing_nodes.contains(node);
        let has_stopped = matches!(kind, ReportKind::Stopped | ReportKind::NotRunning)
            && self.is_serving_member(state, group, resource);
        let interruption =
            is_restart.then_some(Interruption::Restart).or_else(|| Interruption::from_report(resource, kind));
        if let Some(interruption) = interruption.or((has_stopped && is_first).then_some(Interruption::Other)) {
            self.interrupt(cluster, &group.id, node, interruption, now);
        }
        if has_stopped {
            self.begin_downtime(cluster, &group.id, now);
        }
        // A failure that is ignored leaves the resource started.
        if matches!(kind, ReportKind::MonitorFailed { .. }) && !state.is_started(resource, node) {
            self.groups.entry(group.id.clone()).or_default().relapses.count_failure(now, member.monitor);
        }
    }

    /// Begins the incident of a group on `node`, or adds an interruption to it.
    pub(super) fn interrupt(
        &mut self,
        cluster: &Cluster,
        group: &GroupId,
        node: &NodeName,
        interruption: Interruption<'_>,
        now: Timestamp,
    ) {
        let Some((kind, cause, detection)) = self.explain(cluster, group, node, interruption, now) else { return };
        let new = Incident::new(Some(node.clone()), kind, cause.clone(), detection);
        let incident = self.incidents.entry(group.clone()).or_insert_with(|| new.clone());
        incident.is_unlogged = false;
        incident.node.get_or_insert(node.clone());
        match interruption {
            Interruption::Failure(_, action @ (OpAction::Start | OpAction::Stop), _)
                if incident.failed_recovery.is_none() =>
            {
                incident.is_operator_move =
                    action == OpAction::Stop && matches!(incident.kind, IncidentKind::Decision | IncidentKind::Planned);
                (incident.kind, incident.failed_recovery) = (kind, Some(cause));
            }
            _ if incident.kind < kind => *incident = Incident { downtime: incident.downtime.take(), ..new },
            Interruption::NodeLoss => incident.is_operator_move = false,
            _ => {}
        }
    }

    /// Returns true if a fault has interrupted a group on `node`, counting an `interruption` that the log does not show.
    pub(crate) fn has_fault(
        &self,
        cluster: &Cluster,
        group: &GroupId,
        node: &NodeName,
        interruption: Interruption<'_>,
        now: Timestamp,
    ) -> bool {
        self.incidents.get(group).is_some_and(|incident| incident.kind == IncidentKind::Fault)
            || self
                .explain(cluster, group, node, interruption, now)
                .is_some_and(|(kind, ..)| kind == IncidentKind::Fault)
    }

    fn explain(
        &self,
        cluster: &Cluster,
        group: &GroupId,
        node: &NodeName,
        interruption: Interruption<'_>,
        now: Timestamp,
    ) -> Option<(IncidentKind, OutageCause, Duration)> {
        let state = cluster.cluster_state()?;
        let (kind, cause, detection) = diagnose(cluster, state, state.model.group(group)?, node, interruption, now);
        // Constraints pass a fault on to other groups.
        let has_fault = |other: &Incident| {
            other.kind == IncidentKind::Fault && !other.is_unlogged && other.node.as_ref() == Some(node)
        };
        let is_consequence =
            kind < IncidentKind::Planned && !cluster.rules().is_empty() && self.incidents.values().any(has_fault);
        Some((if is_consequence { IncidentKind::Fault } else { kind }, cause, detection))
    }
}

/// Returns the time since the last heartbeat of the daemon that was running a node's groups, or zero if none is known.
fn silence(cluster: &Cluster, node: &NodeName, now: Timestamp) -> Duration {
    let peer = cluster.members().peer(node);
    let last = peer
        .and_then(|peer| if peer.is_alive() { peer.last_received_before_restart } else { Some(peer.last_received_at) });
    last.filter(|at| *at > Timestamp::ZERO).map_or(Duration::ZERO, |at| now.since(at))
}

/// Returns the kind and the cause of an interruption of a group on `node`, and how long the timers have delayed its detection.
fn diagnose(
    cluster: &Cluster,
    state: &ClusterState,
    group: &GroupSpec,
    node: &NodeName,
    interruption: Interruption<'_>,
    now: Timestamp,
) -> (IncidentKind, OutageCause, Duration) {
    let name = node.to_string();
    let decision = match interruption {
        Interruption::Failure(resource, action, message) => {
            let (resource, reason) =
                (resource.to_string(), shorten_text(&summarize_failure(message), MAX_REASON_CHARS));
            return (
                IncidentKind::Fault,
                OutageCause::Failure { resource, action, node: name, reason },
                Duration::ZERO,
            );
        }
        Interruption::Restart => {
            return (IncidentKind::Fault, OutageCause::Rebooted(name), silence(cluster, node, now));
        }
        Interruption::Decision(reason) => Some(render_reason(reason, |_| false)),
        Interruption::NodeLoss | Interruption::Other => None,
    };

    let (is_local, heartbeat) =
        (node == cluster.local(), cluster.members().peer(node).and_then(|peer| peer.last_heartbeat.as_ref()));
    let is_lost = matches!(interruption, Interruption::NodeLoss)
        || !state.is_admitted(node)
        || !(is_local || cluster.is_reachable(node));
    let is_leaving = cluster.leaving().contains(node)
        || heartbeat.is_some_and(|heartbeat| heartbeat.status == hearth_wire::NodeStatus::Leaving)
        || (is_local && cluster.shutdown().is_some());
    let cannot_write = if is_local { cluster.cannot_write() } else { cluster.peer_cannot_write(node) };

    let (kind, cause) =
        if (is_leaving && !is_lost) || state.nodes.get(node).is_none_or(|node| node.member == MemberState::Left) {
            (IncidentKind::Planned, OutageCause::DaemonStopped(name))
        } else if cannot_write {
            (IncidentKind::Fault, OutageCause::CannotWrite(name))
        } else if is_lost {
            // A node that is alive may be lost too, if it does not receive the heartbeats of the others.
            let silence = (!has_present_daemon(cluster, state, node)).then(|| silence(cluster, node, now));
            return (IncidentKind::Fault, OutageCause::Silent(name), silence.unwrap_or_default());
        } else if let Some(command) = find_command(state, group, node, decision.as_deref()) {
            (IncidentKind::Planned, command)
        } else if let Some((fault, detection)) = find_node_fault(cluster, state, group, node) {
            return (IncidentKind::Fault, fault, detection);
        } else if let Some(reason) = decision {
            (IncidentKind::Decision, OutageCause::Stated(reason))
        } else if state.fact(node, NodeFact::Upgrading(group.id.as_str())).is_some() {
            (IncidentKind::Planned, OutageCause::PackageUpgrade(name))
        } else if state.versions.verification.is_some() {
            (IncidentKind::Unknown, OutageCause::Reconfigured)
        } else if !cluster.has_quorum() {
            (IncidentKind::Unknown, OutageCause::NoQuorum(name))
        } else {
            (IncidentKind::Unknown, OutageCause::Stopped(name))
        };
    (kind, cause, Duration::ZERO)
}

/// Returns the operator's request that takes a group off a node. `decision` is the planner's reason.
fn find_command(
    state: &ClusterState,
    group: &GroupSpec,
    node: &NodeName,
    decision: Option<&str>,
) -> Option<OutageCause> {
    let overrides = &state.overrides;
    if overrides.standby.contains_key(node) {
        return Some(OutageCause::Drained(node.to_string()));
    }
    if state.placements.get(&group.id).is_some_and(|placement| !placement.allows_node(node)) {
        return Some(OutageCause::Moved(decision.map(str::to_owned)));
    }
    if let Some(member) = group.resources.iter().find(|member| overrides.restarting.contains(&member.id)) {
        return decision.map(|_| OutageCause::Restarted(member.id.to_string()));
    }
    let disabled = overrides.disabled_by(&group.resources[0]).map(|by| OutageCause::Disabled(by.to_owned()));
    decision.and_then(|reason| {
        disabled.or_else(|| state.model.is_witness(node).then(|| OutageCause::Stated(reason.to_owned())))
    })
}

/// Returns the fault that drives a group off a node that is still online, and how long the timers have delayed its detection.
fn find_node_fault(
    cluster: &Cluster,
    state: &ClusterState,
    group: &GroupSpec,
    name: &NodeName,
) -> Option<(OutageCause, Duration)> {
    let (node, timing) = (state.nodes.get(name)?, cluster.config().cluster.timing);
    if let Some(unclean) = &node.unclean {
        return Some((OutageCause::Unclean { node: name.to_string(), reason: unclean.reason.clone() }, Duration::ZERO));
    }
    for (id, address) in group.resources.iter().filter_map(|member| Some((&member.id, member.address()?))) {
        let recorded = node.unservable_resources.contains(id).then_some(timing.carrier_grace);
        // A node without any link cannot record that in the cluster state.
        let lost_at = cluster.connectivity().carrier_lost_at(id).filter(|_| name == cluster.local());
        if let Some(detection) = recorded.or(lost_at.map(|at| cluster.last_wake_at().since(at))) {
            return Some((OutageCause::NoLink(name.to_string()), detection));
        }
        if !state.attributes.is_empty() && hearth_scheduler::is_provider_overdue(state, name, address.ip) {
            return Some((OutageCause::NoProvider { node: name.to_string(), address: id.to_string() }, Duration::ZERO));
        }
    }

    let mut checks = cluster.graph().checks().get(&group.id).into_iter().flatten().map(|check| &check.attribute);
    if let Some(check) = checks.find(|check| NodeCheck::parse_result(state.attribute(name, check)) == Some(false)) {
        return Some((OutageCause::CheckFailed { node: name.to_string(), check: check.clone() }, Duration::ZERO));
    }
    let (reached, total) = node.ping_counts;
    let is_worse =
        state.nodes.values().any(|other| other.member == MemberState::Admitted && other.ping_counts.0 > reached);
    (is_worse && total > 0)
        .then(|| (OutageCause::FewPings { node: name.to_string(), reached, total }, timing.deadping + timing.lease()))
}
