//! What is worth an alert: nodes lost and back, takeovers, failures, by what was decided; and a silence that nobody can
//! decide about.

use crate::alerts::{alert_alone, alert_decided, has_alerts};
use crate::cluster::Cluster;
use crate::effects::Effects;
use crate::effects::alert::AlertKind;
use crate::effects::alert_queue::{Alerts, Taking};
use hearth_cib::{Entry, MemberState, Record, Report, ReportKind, ResourceState};
use hearth_executor::NoteKind;
use hearth_types::{AutoFailback, GroupId, NodeName, OpAction, ResourceId, Timestamp};

/// Whether a node gives up in order whatever it has.
fn gives_up(cluster: &Cluster, record: &Record, node: &NodeName) -> bool {
    let claimed = cluster.members().peer(node).and_then(|peer| peer.last_heartbeat.as_ref());
    let says_so = claimed.is_some_and(|claimed| claimed.status == hearth_wire::NodeStatus::Leaving);
    let left = record.nodes.get(node).is_none_or(|node| node.member == MemberState::Left);
    let runs_nothing = record.model.is_witness(node) || record.overrides.standby.contains_key(node);
    left || says_so || cluster.leaving().contains(node) || runs_nothing
}

fn failure(cluster: &Cluster, resource: &ResourceId, action: OpAction, code: Option<i32>) -> AlertKind {
    let spec = cluster.ledger().record().and_then(|record| record.spec(resource));
    AlertKind::Failed { resource: resource.clone(), action, code, monitor: spec.and_then(|spec| spec.monitor) }
}

/// An entry was applied.
pub(crate) fn alert_applied(alerts: &mut Alerts, cluster: &Cluster, now: Timestamp, entry: &Entry) {
    match entry {
        Entry::Forced { node, permit, .. } => {
            let permit = cluster.permit_meant(*permit);
            alert_lost(
                alerts,
                cluster,
                now,
                node,
                format!("{node} is down; {} is continuing without it (permit: {permit}).", *cluster.local()),
            );
        }
        Entry::Lost { node, .. } => alert_lost(
            alerts,
            cluster,
            now,
            node,
            format!("{node} is down: a majority of the nodes is receiving no heartbeats from it."),
        ),
        Entry::Batch(entries) if matches!(entries.first(), Some(Entry::Clear { .. })) => alerts.facts.failed.clear(),
        // The node is still sending heartbeats, and will be fenced.
        Entry::Batch(entries) => {
            if let [Entry::Lost { node, .. }, Entry::Unclean { reason, .. }] = &entries[..] {
                alert_lost(alerts, cluster, now, node, format!("{node} is down: {reason}."));
            }
        }
        Entry::Admit { node, .. } => {
            alerts.facts.failed.retain(|(_, on)| on != node);
            alerts.facts.alone.remove(node);
            if alerts.facts.lost.remove(node) {
                alert_decided(alerts, cluster, now, AlertKind::NodeBack, node, format!("{node} has rejoined."));
            }
        }
        Entry::Assign { group, node, reason } | Entry::Migrate { group, node, reason } => {
            note_assigned(alerts, cluster, group, node, reason)
        }
        Entry::Clear { .. } => alerts.facts.failed.clear(),
        // Wherever a disabled group starts later, that is no takeover.
        Entry::Unassign { group, .. } => {
            let is_disabled = |record: &Record| {
                record.model.group(group).is_some_and(|it| record.overrides.enabled_members(it).is_empty())
            };
            if cluster.ledger().record().is_some_and(is_disabled) {
                alerts.facts.homes.remove(group);
            }
        }
        Entry::Report(report) => alert_report(alerts, cluster, now, report),
        _ => {}
    }
}

fn alert_lost(alerts: &mut Alerts, cluster: &Cluster, now: Timestamp, node: &NodeName, text: String) {
    alerts.facts.silent.remove(node);
    alerts.facts.alone.remove(node);
    if alerts.facts.lost.insert(node.clone()) {
        alert_decided(alerts, cluster, now, AlertKind::NodeLost, node, text);
    }
}

/// A group has a new home: it was taken over, unless somebody asked for that or it only goes home.
fn note_assigned(alerts: &mut Alerts, cluster: &Cluster, group: &GroupId, to: &NodeName, reason: &str) {
    let Some(record) = cluster.ledger().record() else { return };
    let id = record.assignments.get(group).map(|assignment| assignment.id).unwrap_or_default();
    let before = alerts.facts.homes.get(group).cloned();
    let asked = record.placements.get(group).map(|placement| placement.index.0);
    let was_asked = before.as_ref().is_some_and(|(_, since)| asked.is_some_and(|asked| asked > since.0));
    let preferred = record.model.group(group).and_then(|spec| spec.preferred.first());
    let goes_home = record.model.auto_failback == AutoFailback::On && preferred == Some(to);
    let failed = before.as_ref().is_some_and(|(from, _)| has_failed(alerts, record, group, from));
    let planned = before.as_ref().is_some_and(|(from, _)| gives_up(cluster, record, from));
    let is_failover = alerts.facts.taking.get(group).is_some_and(|taking| taking.is_failover)
        || failed
        || before.as_ref().is_some_and(|(from, _)| is_impaired(alerts, record, group, from));
    // What was on its way already still comes from where it failed.
    let from = match alerts.facts.taking.remove(group) {
        Some(taking) => Some(taking.from),
        None => before.map(|(from, _)| from).filter(|_| failed || !(was_asked || goes_home || planned)),
    };
    if let Some(from) = from.filter(|from| from != to) {
        let taking = Taking { from, to: to.clone(), reason: reason.to_owned(), is_failover };
        alerts.facts.taking.insert(group.clone(), taking);
    }
    alerts.facts.homes.insert(group.clone(), (to.clone(), id));
}

fn has_failed(alerts: &Alerts, record: &Record, group: &GroupId, node: &NodeName) -> bool {
    let facts = &alerts.facts;
    let failed = |id: &ResourceId| facts.failed.contains(&(id.clone(), node.clone()));
    facts.lost.contains(node)
        || record.model.group(group).is_some_and(|spec| spec.resources.iter().any(|member| failed(&member.id)))
}

/// Returns true if the node has a fault that can drive the group away although the group itself has not failed. A failed
/// resource of another group counts, because the two may be colocated.
fn is_impaired(alerts: &Alerts, record: &Record, group: &GroupId, node: &NodeName) -> bool {
    let is_member = |id: &ResourceId| record.model.resource(id).is_some_and(|(of, _)| of.id == *group);
    let is_hindered = record.nodes.get(node).is_some_and(|known| {
        known.unclean.is_some() || known.pings.0 < known.pings.1 || known.unservable.iter().any(is_member)
    });
    is_hindered || alerts.facts.failed.iter().any(|(_, on)| on == node)
}

fn alert_report(alerts: &mut Alerts, cluster: &Cluster, now: Timestamp, report: &Report) {
    let (resource, node) = (&report.resource, &report.node);
    let (action, code, message) = match &report.what {
        ReportKind::Started => {
            alerts.facts.failed.remove(&(resource.clone(), node.clone()));
            return alert_taken(alerts, cluster, now, resource);
        }
        ReportKind::Stopped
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
            let Some(failure) = cluster.ledger().record().and_then(|it| it.failures.get(&key)) else { return };
            (OpAction::Probe, None, &failure.message)
        }
    };
    alerts.facts.failed.insert((resource.clone(), node.clone()));
    alerts.totals.count_failure(resource, action);
    if *node == *cluster.local() && alerts.facts.told.remove(&(resource.clone(), action)) {
        return;
    }
    let what = failure(cluster, resource, action, code);
    let text = format!("{resource} on {node}: {action} failed: {}.", message.trim_end_matches('.'));
    alert_decided(alerts, cluster, now, what, node, text);
}

/// A group on its way runs, if all of it does.
fn alert_taken(alerts: &mut Alerts, cluster: &Cluster, now: Timestamp, resource: &ResourceId) {
    let Some(record) = cluster.ledger().record() else { return };
    let Some((group, _)) = record.model.resource(resource) else { return };
    let Some(taking) = alerts.facts.taking.get(&group.id) else { return };
    let runs = |id: &ResourceId| record.states.get(&(id.clone(), taking.to.clone())) == Some(&ResourceState::Started);
    if !record.overrides.enabled_members(group).iter().all(|member| runs(&member.id)) {
        return;
    }
    let group = group.id.clone();
    let Some(Taking { from, to, reason, is_failover }) = alerts.facts.taking.remove(&group) else { return };
    if is_failover {
        alerts.totals.count_failover(&group);
    }
    let text = format!("{} is running on {to}, taken over from {from}: {reason}.", cluster.config().label(&group));
    alert_decided(alerts, cluster, now, AlertKind::Takeover { group }, &to, text);
}

/// An operation of this node failed while nothing can be decided: nobody else would tell.
pub(crate) fn alert_local_failure(
    alerts: &mut Alerts,
    cluster: &Cluster,
    now: Timestamp,
    note: &hearth_executor::Note,
) {
    let action = match note.kind {
        NoteKind::StartFailed => OpAction::Start,
        NoteKind::StopFailed | NoteKind::StopForced => OpAction::Stop,
        NoteKind::MonitorFailed => OpAction::Monitor,
        NoteKind::MigrationFailed => OpAction::MigrateTo,
        NoteKind::ProbeFailed => OpAction::Probe,
        _ => return,
    };
    let Some(resource) = note.resource.clone().filter(|_| has_alerts(cluster) && !cluster.has_quorum()) else {
        return;
    };
    alerts.facts.told.insert((resource.clone(), action));
    let text = format!("{resource} on {}: {}.", *cluster.local(), note.text.trim_end_matches('.'));
    let what = failure(cluster, &resource, action, None);
    alert_alone(alerts, cluster, now, what, &cluster.local().clone(), text);
}

/// A peer fell silent: somebody decides about that, or this node says that nobody does.
pub(crate) fn note_silent(alerts: &mut Alerts, cluster: &Cluster, now: Timestamp, node: &NodeName) {
    alerts.facts.silent.insert(node.clone(), now + cluster.config().cluster.timing.deadtime);
}

pub(crate) fn judge_deaths(fx: &mut Effects, cluster: &Cluster, now: Timestamp, waits_for: Option<&str>) {
    if fx.alerts.facts.silent.is_empty() && fx.alerts.facts.alone.is_empty() {
        return;
    }
    for (node, due_at) in fx.alerts.facts.silent.clone() {
        let member = cluster.ledger().record().map(|record| record.nodes.get(&node).map(|node| node.member));
        let decided = matches!(member, Some(None | Some(MemberState::Left | MemberState::Out)));
        if decided || cluster.members().is_alive(&node) || fx.alerts.facts.lost.contains(&node) {
            fx.alerts.facts.silent.remove(&node);
        } else if now >= due_at && !cluster.has_quorum() && cluster.shutdown().is_none() {
            fx.alerts.facts.silent.remove(&node);
            alert_silent(fx, cluster, now, &node, waits_for);
        }
    }
    for node in fx.alerts.facts.alone.clone() {
        if cluster.members().is_alive(&node) {
            fx.alerts.facts.alone.remove(&node);
            fx.alerts.facts.lost.remove(&node);
            alert_alone(
                &mut fx.alerts,
                cluster,
                now,
                AlertKind::NodeBack,
                &node,
                format!("Heartbeats from {node} are reaching {} again.", *cluster.local()),
            );
        }
    }
}

/// Nothing can be decided: the first by name of those who hear each other says it.
fn alert_silent(fx: &mut Effects, cluster: &Cluster, now: Timestamp, node: &NodeName, waits_for: Option<&str>) {
    fx.alerts.facts.lost.insert(node.clone());
    if cluster.members().peers().any(|(name, peer)| peer.is_alive() && *name < *cluster.local()) {
        return;
    }
    fx.alerts.facts.alone.insert(node.clone());
    let why = match waits_for {
        Some(why) => why.to_owned(),
        None => "no majority of the nodes is in contact, so the remaining nodes are stopping their groups".to_owned(),
    };
    let text =
        format!("{} is receiving no heartbeats from {node}, and nothing can fail over: {why}.", *cluster.local());
    alert_alone(&mut fx.alerts, cluster, now, AlertKind::NodeLost, node, text);
}
