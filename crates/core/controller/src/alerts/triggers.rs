//! Decides which facts deserve an alert: lost and rejoined nodes, takeovers and failures, as the log records them, and
//! a silent peer whose loss cannot be decided.

use crate::alerts::{alert_decided_entry, alert_locally, has_alert_scripts};
use crate::cluster::Cluster;
use crate::context::Context;
use crate::effects::alert::AlertKind;
use crate::effects::alert_queue::Alerts;
use crate::outages::Recovery;
use crate::outages::incident::IncidentKind;
use hearth_cib::{ClusterState, Entry, MemberState, Report, ReportKind};
use hearth_executor::ResourceEventKind;
use hearth_types::{AutoFailback, NodeName, OpAction, ResourceId, Timestamp};

fn failure_alert(cluster: &Cluster, resource: &ResourceId, action: OpAction, code: Option<i32>) -> AlertKind {
    let spec = cluster.cluster_state().and_then(|state| state.spec(resource));
    AlertKind::Failed { resource: resource.clone(), action, code, monitor: spec.and_then(|spec| spec.monitor) }
}

/// Queues the alerts that follow from an applied entry.
pub(crate) fn alert_applied_entry(alerts: &mut Alerts, cluster: &Cluster, now: Timestamp, entry: &Entry) {
    match entry {
        Entry::Forced { node, permit, kept, .. } => {
            let mut text = format!("{node} is down; {} is continuing without it (permit: {permit}).", *cluster.local());
            if !kept.is_empty() {
                text += " Its groups with data have not failed over, and wait for proof that it is off. See `hearth status`.";
            }
            alert_node_lost(alerts, cluster, now, node, text);
        }
        Entry::Lost { node, .. } => alert_node_lost(
            alerts,
            cluster,
            now,
            node,
            format!("{node} is down: a majority of the nodes is receiving no heartbeats from it."),
        ),
        // The node is still sending heartbeats, and will be fenced.
        Entry::Batch(entries) => {
            if let [Entry::Lost { node, .. }, Entry::Unclean { reason, .. }] = &entries[..] {
                alert_node_lost(alerts, cluster, now, node, format!("{node} is down: {reason}."));
            }
        }
        Entry::Admit { node, .. } => {
            alerts.history.reported_locally.remove(node);
            if alerts.history.lost_nodes.remove(node) {
                alert_decided_entry(
                    alerts,
                    cluster,
                    now,
                    AlertKind::NodeRejoined,
                    node,
                    format!("{node} has rejoined."),
                );
            }
        }
        Entry::Assign { group, node, .. } | Entry::Migrate { group, node, .. } => {
            let id = cluster.cluster_state().and_then(|state| Some(state.assignments.get(group)?.id));
            alerts.history.last_owners.insert(group.clone(), (node.clone(), id.unwrap_or_default()));
        }
        // A group's id changes with its first resource, and a former id may return.
        Entry::Configure { .. } => {
            let Some(state) = cluster.cluster_state() else { return };
            alerts.history.last_owners.retain(|group, _| state.model.group(group).is_some());
            alerts.history.record_owners(state);
        }
        // A later start of a disabled group is not a takeover, on whichever node it happens.
        Entry::Unassign { group, .. } => {
            let is_disabled = |state: &ClusterState| {
                state.model.group(group).is_some_and(|spec| state.overrides.enabled_members(spec).is_empty())
            };
            if cluster.cluster_state().is_some_and(is_disabled) {
                alerts.history.last_owners.remove(group);
            }
        }
        Entry::Report(report) => alert_resource_report(alerts, cluster, now, report),
        _ => {}
    }
}

fn alert_node_lost(alerts: &mut Alerts, cluster: &Cluster, now: Timestamp, node: &NodeName, text: String) {
    alerts.history.silent_peers.remove(node);
    alerts.history.reported_locally.remove(node);
    if alerts.history.lost_nodes.insert(node.clone()) {
        alert_decided_entry(alerts, cluster, now, AlertKind::NodeLost, node, text);
    }
}

/// Counts a failover, and alerts about a takeover. A move is none if an operator has requested it, or it is a failback.
pub(crate) fn alert_recovery(alerts: &mut Alerts, cluster: &Cluster, now: Timestamp, (group, to, incident): Recovery) {
    let was_disabled = incident.downtime.as_ref().is_some_and(|downtime| downtime.was_disabled);
    let Some((state, from)) = cluster.cluster_state().zip(incident.node.as_ref()) else { return };
    let preferred = state.model.group(&group).and_then(|spec| spec.preferred_nodes.first());
    let is_failback = state.model.auto_failback == AutoFailback::On && preferred == Some(&to);
    if *from == to
        || was_disabled
        || (!incident.is_failover() && (is_failback || incident.kind >= IncidentKind::Planned))
    {
        return;
    }
    if incident.is_failover() {
        alerts.totals.count_failover(&group);
    }
    let text = format!(
        "{} is running on {to}, taken over from {from}: {}.",
        cluster.config().group_label(&group),
        incident.describe_cause()
    );
    alert_decided_entry(alerts, cluster, now, AlertKind::Takeover { group }, &to, text);
}

fn alert_resource_report(alerts: &mut Alerts, cluster: &Cluster, now: Timestamp, report: &Report) {
    let (resource, node) = (&report.resource, &report.node);
    let (action, code, message) = match &report.kind {
        ReportKind::Started
        | ReportKind::Stopped
        | ReportKind::NotRunning
        | ReportKind::Running
        | ReportKind::Sent
        | ReportKind::Outlook(_)
        | ReportKind::Stale => return,
        ReportKind::MigrationFailed { code, message } => (OpAction::MigrateTo, *code, message),
        ReportKind::StartFailed { code, message } => (OpAction::Start, *code, message),
        ReportKind::StopFailed { code, message } => (OpAction::Stop, *code, message),
        ReportKind::StopForced { message } => (OpAction::Stop, None, message),
        ReportKind::MonitorFailed { code, message } => (OpAction::Monitor, *code, message),
        ReportKind::ProbeFailed { code, message } => (OpAction::Probe, *code, message),
        ReportKind::ActionFailed { action, code, message } => (*action, *code, message),
        ReportKind::Unexpected { .. } => {
            let key = (resource.clone(), node.clone(), OpAction::Probe);
            let Some(failure) = cluster.cluster_state().and_then(|state| state.failures.get(&key)) else {
                return;
            };
            (OpAction::Probe, None, &failure.message)
        }
    };

    alerts.totals.count_failure(resource, action);
    if *node == *cluster.local() && alerts.history.alerted_failures.remove(&(resource.clone(), action)) {
        return;
    }

    let kind = failure_alert(cluster, resource, action, code);
    let outcome = if matches!(report.kind, ReportKind::StopForced { .. }) { "had to be forced" } else { "failed" };
    let text = format!("{resource} on {node}: {action} {outcome}: {}.", message.trim_end_matches('.'));
    alert_decided_entry(alerts, cluster, now, kind, node, text);
}

/// Alerts about a failed local operation while there is no quorum. No DC would learn of the failure then.
pub(crate) fn alert_local_failure(
    alerts: &mut Alerts,
    cluster: &Cluster,
    now: Timestamp,
    note: &hearth_executor::ResourceEvent,
) {
    let action = match note.kind {
        ResourceEventKind::StartFailed => OpAction::Start,
        ResourceEventKind::StopFailed | ResourceEventKind::StopForced => OpAction::Stop,
        ResourceEventKind::MonitorFailed => OpAction::Monitor,
        ResourceEventKind::MigrationFailed => OpAction::MigrateTo,
        ResourceEventKind::ProbeFailed => OpAction::Probe,
        _ => return,
    };

    let Some(resource) = note.resource.clone().filter(|_| has_alert_scripts(cluster) && !cluster.has_quorum()) else {
        return;
    };
    alerts.history.alerted_failures.insert((resource.clone(), action));
    let text = format!("{resource} on {}: {}.", *cluster.local(), note.text.trim_end_matches('.'));

    let kind = failure_alert(cluster, &resource, action, None);
    alert_locally(alerts, cluster, now, kind, &cluster.local().clone(), text);
}

/// Records that a peer has fallen silent. If its loss is not decided within `deadtime`, this node may alert about it by
/// itself.
pub(crate) fn record_silent_peer(alerts: &mut Alerts, cluster: &Cluster, now: Timestamp, node: &NodeName) {
    alerts.history.silent_peers.insert(node.clone(), now + cluster.config().cluster.timing.deadtime);
}

/// Alerts about silent peers whose loss cannot be decided for lack of a quorum, and about their return.
pub(crate) fn alert_undecided_losses(cx: &mut Context<'_>, blocked_reason: Option<&str>) {
    let (cluster, now) = (cx.cluster, cx.now);
    if cx.fx.alerts.history.silent_peers.is_empty() && cx.fx.alerts.history.reported_locally.is_empty() {
        return;
    }

    for (node, due_at) in cx.fx.alerts.history.silent_peers.clone() {
        let member = cluster.cluster_state().map(|state| state.nodes.get(&node).map(|node| node.member));
        let is_decided = matches!(member, Some(None | Some(MemberState::Left | MemberState::NeverJoined)));
        if is_decided || cluster.members().is_alive(&node) || cx.fx.alerts.history.lost_nodes.contains(&node) {
            cx.fx.alerts.history.silent_peers.remove(&node);
        } else if now >= due_at && !cluster.has_quorum() && cluster.shutdown().is_none() {
            cx.fx.alerts.history.silent_peers.remove(&node);
            alert_silent_peer(cx, &node, blocked_reason);
        }
    }

    for node in cx.fx.alerts.history.reported_locally.clone() {
        if cluster.members().is_alive(&node) {
            cx.fx.alerts.history.reported_locally.remove(&node);
            cx.fx.alerts.history.lost_nodes.remove(&node);
            alert_locally(
                &mut cx.fx.alerts,
                cluster,
                now,
                AlertKind::NodeRejoined,
                &node,
                format!("Heartbeats from {node} are reaching {} again.", *cluster.local()),
            );
        }
    }
}

/// Alerts about a silent peer while there is no quorum. Among the nodes that are in contact, only the one with the
/// lowest name sends the alert.
fn alert_silent_peer(cx: &mut Context<'_>, node: &NodeName, blocked_reason: Option<&str>) {
    let (cluster, now) = (cx.cluster, cx.now);
    cx.fx.alerts.history.lost_nodes.insert(node.clone());
    if cluster.members().peers().any(|(name, peer)| peer.is_alive() && *name < *cluster.local()) {
        return;
    }

    cx.fx.alerts.history.reported_locally.insert(node.clone());
    let reason = match blocked_reason {
        Some(reason) => reason.to_owned(),
        None => "no majority of the nodes is in contact, so the remaining nodes are stopping their groups".to_owned(),
    };
    let text = format!(
        "{} is receiving no heartbeats from {node}, and cannot take anything over at present: {reason}.",
        *cluster.local()
    );
    alert_locally(&mut cx.fx.alerts, cluster, now, AlertKind::NodeLost, node, text);
}
