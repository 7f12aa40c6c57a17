//! Determines why a group has been interrupted.

use crate::cluster::Cluster;
use crate::effects::incidents::{Incidents, lacks_link};
use hearth_api::{Incident, IncidentKind};
use hearth_cib::{ClusterState, Entry, MemberState, Report, ReportKind};
use hearth_model::graph::NodeCheck;
use hearth_scheduler::reason::render_reason;
use hearth_types::output::summarize_failure;
use hearth_types::{AssignmentId, GroupId, GroupSpec, NodeName, OpAction, ResourceId, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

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
    /// A new daemon has found a member stopped, this long after the last heartbeat of the previous daemon.
    Restart(Duration),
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

/// Records the interruptions that an applied entry shows. `owners` must not include that entry yet.
pub(crate) fn record_interruptions(
    incidents: &mut Incidents,
    cluster: &Cluster,
    owners: &Owners,
    entry: &Entry,
    now: Timestamp,
) {
    let Some(state) = cluster.cluster_state() else { return };
    let owner = |group| owners.get(group).map(|(node, _)| node);
    match entry {
        Entry::Batch(entries) => {
            entries.iter().for_each(|entry| record_interruptions(incidents, cluster, owners, entry, now))
        }
        Entry::Assign { group, node, .. } if owner(group) == Some(node) => {}
        Entry::Unassign { group, reason }
        | Entry::Assign { group, reason, .. }
        | Entry::Migrate { group, reason, .. }
        | Entry::Limit { group, reason, first_excluded: Some(_) } => {
            owner(group)
                .into_iter()
                .for_each(|node| record(incidents, cluster, group, node, Interruption::Decision(reason)));
        }
        Entry::Lost { node, .. } | Entry::Forced { node, .. } => {
            for (group, _) in owners.iter().filter(|(_, (owner, _))| owner == node) {
                record(incidents, cluster, group, node, Interruption::NodeLoss);
            }
        }
        Entry::Report(Report { node, resource, kind, .. }) => {
            let Some((group, _)) = state.model.resource(resource) else { return };
            incidents.recheck(&group.id);
            let is_restart = matches!(kind, ReportKind::Stale | ReportKind::NotRunning)
                && incidents.probing_nodes.contains(node)
                && incidents.ongoing(&group.id).is_none();
            let last_heartbeat_at = || cluster.members().peer(node)?.last_received_before_restart;
            let restart = is_restart.then(|| Interruption::Restart(now.since(last_heartbeat_at().unwrap_or(now))));
            let interruption = restart.or_else(|| Interruption::from_report(resource, kind));
            if let Some(interruption) = interruption.filter(|_| owner(&group.id) == Some(node)) {
                record(incidents, cluster, &group.id, node, interruption);
            }
        }
        Entry::Connectivity { node, .. } => {
            for group in state.model.groups.iter().filter(|group| owner(&group.id) == Some(node)) {
                if lacks_link(state, group, node) {
                    record(incidents, cluster, &group.id, node, Interruption::Other);
                }
                incidents.recheck(&group.id);
            }
        }
        Entry::Admit { node, .. } => {
            incidents.probing_nodes.insert(node.clone());
            incidents.recheck_all();
        }
        Entry::Probed { node, .. } => _ = incidents.probing_nodes.remove(node),
        Entry::Configure { .. } | Entry::Override { .. } | Entry::Renew { .. } => incidents.recheck_all(),
        _ => {}
    }
    entry.planned_group().into_iter().for_each(|group| incidents.recheck(group));
}

fn record(
    incidents: &mut Incidents,
    cluster: &Cluster,
    group: &GroupId,
    node: &NodeName,
    interruption: Interruption<'_>,
) {
    if let Some(incident) = explain_interruption(incidents, cluster, group, node, interruption) {
        incidents.insert(group, incident);
    }
}

/// Returns the incident of a group as it is after an interruption on `node`. The first fault remains its cause.
pub(crate) fn explain_interruption(
    incidents: &Incidents,
    cluster: &Cluster,
    group: &GroupId,
    node: &NodeName,
    interruption: Interruption<'_>,
) -> Option<Incident> {
    let state = cluster.cluster_state()?;
    let (mut kind, cause, detection) = diagnose(cluster, state, state.model.group(group)?, node, interruption);
    // Constraints pass a fault on to other groups.
    let has_fault = |other: &Incident| other.kind == IncidentKind::Fault && other.node == node.as_str();
    if kind < IncidentKind::Planned && !cluster.rules().is_empty() && incidents.all_ongoing().any(has_fault) {
        kind = IncidentKind::Fault;
    }

    let is_recovery_failure = matches!(interruption, Interruption::Failure(_, OpAction::Start | OpAction::Stop, _));
    let is_stop_failure = matches!(interruption, Interruption::Failure(_, OpAction::Stop, _));
    Some(match incidents.ongoing(group) {
        // A failed start or stop can turn a restart of one second into an outage of hours.
        Some(earlier) if is_recovery_failure && !earlier.has_failed_recovery => Incident {
            kind,
            cause: format!("{}, and then {cause}", earlier.cause),
            has_failed_recovery: true,
            is_delayed_move: is_stop_failure && matches!(earlier.kind, IncidentKind::Decision | IncidentKind::Planned),
            ..earlier.clone()
        },
        Some(earlier) if earlier.kind >= kind => Incident {
            is_delayed_move: earlier.is_delayed_move && !matches!(interruption, Interruption::NodeLoss),
            ..earlier.clone()
        },
        _ => Incident {
            node: node.to_string(),
            kind,
            cause,
            has_failed_recovery: is_recovery_failure,
            is_delayed_move: false,
            detection_ms: detection.as_millis() as u64,
            ended_at: None,
        },
    })
}

/// Returns the kind and the cause of an interruption of a group on `node`, and how long the timers have delayed its detection.
fn diagnose(
    cluster: &Cluster,
    state: &ClusterState,
    group: &GroupSpec,
    node: &NodeName,
    interruption: Interruption<'_>,
) -> (IncidentKind, String, Duration) {
    let decision = match interruption {
        Interruption::Failure(resource, action, message) => {
            return (IncidentKind::Fault, describe_failure(resource, node, action, message), Duration::ZERO);
        }
        Interruption::Restart(silence) => {
            return (IncidentKind::Fault, format!("{node} or its hearthd was restarted"), silence);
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
            (IncidentKind::Planned, format!("hearthd was stopped on {node}"))
        } else if cannot_write {
            (IncidentKind::Fault, format!("{node} could not write its state (disk full or failing)"))
        } else if is_lost {
            (IncidentKind::Fault, format!("{node} stopped responding"))
        } else if let Some(command) = describe_command(state, group, node, decision.as_deref()) {
            (IncidentKind::Planned, command)
        } else if let Some((fault, detection)) = describe_node_fault(cluster, state, group, node) {
            return (IncidentKind::Fault, fault, detection);
        } else if let Some(reason) = decision {
            (IncidentKind::Decision, reason)
        } else if state.versions.verification.is_some() {
            (IncidentKind::Unknown, "it was restarted after a configuration change".to_owned())
        } else {
            (IncidentKind::Unknown, format!("it stopped running on {node}"))
        };
    (kind, cause, Duration::ZERO)
}

/// Returns the operator's request that takes a group off a node. `decision` is the planner's reason.
fn describe_command(
    state: &ClusterState,
    group: &GroupSpec,
    node: &NodeName,
    decision: Option<&str>,
) -> Option<String> {
    let overrides = &state.overrides;
    if overrides.standby.contains_key(node) {
        return Some(format!("{node} was drained"));
    }
    if state.placements.get(&group.id).is_some_and(|placement| !placement.allows_node(node)) {
        return Some(decision.map_or_else(|| "planned move".to_owned(), |reason| format!("planned move ({reason})")));
    }
    if let Some(member) = group.resources.iter().find(|member| overrides.restarting.contains(&member.id)) {
        return decision.map(|_| format!("{} was restarted", member.id));
    }
    let is_requested = state.model.is_witness(node) || overrides.enabled_members(group).is_empty();
    decision.filter(|_| is_requested).map(str::to_owned)
}

/// Returns the fault that drives a group off a node that is still online, and how long the timers have delayed its detection.
fn describe_node_fault(
    cluster: &Cluster,
    state: &ClusterState,
    group: &GroupSpec,
    name: &NodeName,
) -> Option<(String, Duration)> {
    let (node, timing) = (state.nodes.get(name)?, cluster.config().cluster.timing);
    if let Some(unclean) = &node.unclean {
        return Some((format!("{name} was unclean ({})", unclean.reason), Duration::ZERO));
    }
    for (id, address) in group.resources.iter().filter_map(|member| Some((&member.id, member.address()?))) {
        let recorded = node.unservable_resources.contains(id).then_some(timing.carrier_grace);
        // A node without any link cannot record that in the cluster state.
        let lost_at = cluster.connectivity().carrier_lost_at(id).filter(|_| name == cluster.local());
        if let Some(detection) = recorded.or(lost_at.map(|at| cluster.last_wake_at().since(at))) {
            return Some((format!("{name} lost a network link"), detection));
        }
        if !state.attributes.is_empty() && hearth_scheduler::is_provider_overdue(state, name, address.ip) {
            return Some((format!("{name} did not get {id} from its provider"), Duration::ZERO));
        }
    }

    let mut checks = cluster.graph().checks().get(&group.id).into_iter().flatten().map(|check| &check.attribute);
    if let Some(check) = checks.find(|check| NodeCheck::parse_result(state.attribute(name, check)) == Some(false)) {
        return Some((format!("the check {check} failed on {name}"), Duration::ZERO));
    }
    let (reached, total) = node.ping_counts;
    let is_worse =
        state.nodes.values().any(|other| other.member == MemberState::Admitted && other.ping_counts.0 > reached);
    (is_worse && total > 0)
        .then(|| (format!("{name} reached only {reached} of {total} ping nodes"), timing.deadping + timing.lease()))
}

/// Returns a clause such as `db failed to start on web1 (no such file)`.
fn describe_failure(resource: &ResourceId, node: &NodeName, action: OpAction, message: &str) -> String {
    let reason = Some(summarize_failure(message)).filter(|brief| !brief.is_empty()).map(|brief| format!(" ({brief})"));
    let verb = if action == OpAction::Monitor { String::new() } else { format!(" to {action}") };
    format!("{resource} failed{verb} on {node}{}", reason.unwrap_or_default())
}
