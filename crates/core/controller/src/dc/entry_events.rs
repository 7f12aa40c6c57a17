//! Emits the events and alerts that describe applied log entries to the operator.

use crate::Severity;
use crate::alerts::triggers::alert_applied_entry;
use crate::cluster::Cluster;
use crate::context::Context;
use crate::dc::Dc;
use crate::effects::Effects;
use crate::outages::Outages;
use crate::outages::incident::Incident;
use hearth_api::EventAssignment;
use hearth_cib::{
    AttributeChange, Entry, FenceConfirmation, InSyncUpdate, MaintenanceRequest, MaintenanceSubject, MembershipChange,
    Override, Rejection, ReportKind, RequestLabel,
};
use hearth_types::NodeFact;
use hearth_types::fence::reset::decode_reset_time;
use hearth_types::shell::quote;
use hearth_types::{GroupId, NodeName, OpAction, PermitKind, ResourceId, Timestamp};
use std::collections::BTreeSet;

impl Dc {
    /// Reports an entry that was applied or rejected, and updates the statistics that depend on it.
    pub(crate) fn report_applied_entry(
        &mut self,
        cx: &mut Context<'_>,
        outages: &Outages,
        entry: &Entry,
        rejection: Option<Rejection>,
    ) {
        if let Some(rejection) = rejection {
            // A repeated report or request is normal (R-LEDGER-9). Other rejections go to the timeline.
            use Rejection::{DuplicateRequest, ReportOrder, StaleAttributes, StaleInSync};
            if matches!(
                rejection,
                ReportOrder { .. } | DuplicateRequest { .. } | StaleAttributes { .. } | StaleInSync { .. }
            ) {
                return;
            }
            let text = format!("A change to the cluster state was rejected: {}.", rejection.without_rule_id());
            cx.note(Severity::Debug, "entry-refused", "record", text);
            return;
        }

        report_entry(cx, outages, entry, false);
        self.count_flaps(cx, entry);
    }
}

/// Reports an entry. `is_edit` is true in the batch of a new configuration, whose assignments keep edited groups on their nodes.
fn report_entry(cx: &mut Context<'_>, outages: &Outages, entry: &Entry, is_edit: bool) {
    let (cluster, now) = (cx.cluster, cx.now);
    let stays = matches!(entry, Entry::Assign { group, node, .. } if is_edit || extends_running_group(cx, group, node));
    alert_applied_entry(&mut cx.fx.alerts, cluster, now, entry);
    let label = |group| cluster.config().group_label(group);
    let (severity, name, subject, text) = match entry {
        Entry::Batch(entries) => match &entries[..] {
            [Entry::Lost { node, .. }, Entry::Unclean { reason, .. }] => {
                (Severity::Error, "node-lost", node.to_string(), format!("{node} is down: {reason}."))
            }
            _ => return report_batch(cx, outages, entries),
        },
        Entry::Connectivity { node, unservable, pings } => {
            return report_connectivity(cx, node, unservable, *pings);
        }
        Entry::Noop | Entry::Graph { .. } | Entry::Epoch { .. } | Entry::Leased { .. } | Entry::Verify { .. } => return,
        Entry::Attributes { node, changes, .. } => return report_readiness(cx, node, changes),
        Entry::Configure { model, .. } => groups_configured_event(model.groups.len()),
        Entry::Admit { node, .. } => {
            // The peers acknowledge a new generation only after a heartbeat has shown it to them.
            cx.fx.heartbeat_now |= *node == *cluster.local() && cluster.is_majority_mode();
            (Severity::Info, "node-admitted", node.to_string(), format!("{node} has joined."))
        }
        Entry::Probed { node, .. } => node_probed_event(node),
        Entry::Forced { node, permit, kept, .. } => continued_without(node, *permit, kept),
        Entry::Lost { node, .. } => (Severity::Error, "node-lost", node.to_string(), format!("{node} is down.")),
        Entry::Renew { node, .. } => {
            (Severity::Info, "node-renewed", node.to_string(), format!("{node} was not down and remains a member."))
        }
        Entry::WatchdogStatus { node, timeout_ms, .. } => watchdog_event(node, *timeout_ms),
        Entry::WatchdogReset { node, .. } => {
            let text = format!("{node} has been reset by its watchdog, so its groups can fail over.");
            (Severity::Warning, "watchdog-proven", node.to_string(), text)
        }
        Entry::LeaseExpired { node, addresses, .. } => lease_expired(node, addresses),
        Entry::Resigned { node, .. } => {
            let text = format!("{node} started without its saved state and is running no resources.");
            (Severity::Warning, "resigned", node.to_string(), text)
        }
        Entry::Fenced { node, confirmation, .. } => node_off_event(node, confirmation),
        Entry::Left { node } => {
            (Severity::Info, "node-left", node.to_string(), format!("{node} has shut down cleanly."))
        }
        Entry::Unclean { node, reason, .. } => {
            let text = format!("{node} may still be running resources (unclean): {reason}.");
            (Severity::Error, "node-unclean", node.to_string(), text)
        }
        Entry::ConfirmedClean { node } => {
            let text = format!("{node} has stopped all its resources and may run groups again.");
            (Severity::Info, "node-clean", node.to_string(), text)
        }
        Entry::Assign { group, node, reason } | Entry::Migrate { group, node, reason } => {
            return report_assignment(cx.fx, outages, now, (group, label(group), node), reason, (entry, stays));
        }
        Entry::Unassign { group, reason } => {
            let reason = hearth_scheduler::reason::render_reason(reason, |_| false);
            (Severity::Info, "group-unassigned", group.to_string(), format!("Stopping {}: {reason}.", label(group)))
        }
        Entry::Limit { group, first_excluded, reason } => {
            group_limited_event((group, label(group)), first_excluded.as_ref(), reason)
        }
        Entry::Override { guard: Some(guard), .. } if guard.groups.is_empty() => return,
        Entry::Override { change, by: requester, .. } => override_event(change, requester),
        Entry::Report(report) => return report_resource_event(cx, report),
        Entry::Move { by, .. } if by == hearth_cib::DATA_RETURN_AUTHOR => return,
        Entry::Move { by: requester, groups, .. } => {
            move_requested_event(&groups.iter().map(label).collect::<Vec<_>>(), requester)
        }
        Entry::EndPlacement { failed_check: None, .. } | Entry::Verified { revert_reason: None, .. } => return,
        Entry::EndPlacement { group, failed_check: Some((node, check)), .. } => {
            move_ended_event((group, label(group)), node, check)
        }
        Entry::Failback { by: requester, .. } => {
            (Severity::Info, "failback-requested", "record".to_owned(), describe_failback_request(entry, requester))
        }
        Entry::FailureExpired { resource, node, action, .. } => failure_expired_event(cluster, resource, node, *action),
        Entry::Maintain { subject, is_enabled, author, .. } => maintenance_event(cluster, subject, *is_enabled, author),
        Entry::Version { version, .. } => return report_version(cx, version),
        Entry::Verified { began_at_index, revert_reason: Some(harm), .. } => {
            return report_revert(cx, *began_at_index, harm);
        }
        Entry::Rewrite { by: requester, .. } => {
            let text = format!("resources.crm was changed by {requester}.");
            (Severity::Info, "resources-changed", "record".to_owned(), text)
        }
        Entry::InSync { resource, update, .. } => return report_in_sync_update(cx, resource, update),
        Entry::Promote { resource, node, by, .. } => {
            let text = format!("{by} has chosen {node} as the primary. The other nodes need a new copy of its data.");
            (Severity::Warning, "promotion-forced", resource.to_string(), text)
        }
        Entry::RaiseWireVersion { version, .. } => version_raised_event(*version),
        Entry::Clear { .. } => {
            (Severity::Info, "failures-cleared", "record".to_owned(), "Failures were cleared.".to_owned())
        }
    };
    cx.note(severity, name, subject, text);
}

fn report_batch(cx: &mut Context<'_>, outages: &Outages, entries: &[Entry]) {
    let is_edit = entries.iter().any(|entry| matches!(entry, Entry::Configure { .. }));
    entries.iter().for_each(|entry| report_entry(cx, outages, entry, is_edit));
}

fn report_readiness(cx: &mut Context<'_>, node: &NodeName, changes: &[AttributeChange]) {
    for AttributeChange { name, value, .. } in changes {
        if let (Some(NodeFact::Upgrading(group)), Some(_)) = (NodeFact::parse(name), value) {
            let text = format!(
                "A package upgrade on {node} has stopped a service of {}.",
                cx.cluster.config().group_label(&group.into())
            );
            cx.note(Severity::Warning, "package-upgrade", node.clone(), text);
        }
        let Some(group) = NodeFact::parse(name).and_then(NodeFact::unready_group) else { continue };
        let group = GroupId::from(group);
        let label = cx.cluster.config().group_label(&group);
        let (severity, name, text) = match value {
            Some(reason) => {
                (Severity::Warning, "node-unready", format!("{node} is not ready to run {label}: {reason}."))
            }
            None => (
                Severity::Info,
                "node-unready-ended",
                format!("{node} no longer has a failed readiness test for {label}."),
            ),
        };
        cx.note(severity, name, node.clone(), text);
    }
}

fn report_in_sync_update(cx: &mut Context<'_>, resource: &ResourceId, update: &InSyncUpdate) {
    let (severity, name, text) = match update {
        InSyncUpdate::Members(_, MembershipChange::Admit(node)) => {
            (Severity::Info, "replica-in-sync", format!("{node} is in sync, and can be promoted."))
        }
        InSyncUpdate::Members(_, MembershipChange::Remove(node)) => (
            Severity::Warning,
            "replica-removed",
            format!("{node} is no longer in sync, and commits do not wait for it."),
        ),
        InSyncUpdate::Members(_, MembershipChange::Invite(_)) | InSyncUpdate::Stamp(_) => return,
    };
    cx.note(severity, name, resource, text);
}

fn node_probed_event(node: &NodeName) -> (Severity, &'static str, String, String) {
    (Severity::Info, "node-probed", node.to_string(), format!("{node} has finished probing its resources."))
}

fn continued_without(
    node: &NodeName,
    permit: PermitKind,
    kept: &BTreeSet<ResourceId>,
) -> (Severity, &'static str, String, String) {
    let groups = if kept.is_empty() { "its groups" } else { "only its groups without data" };
    let text = format!("{node} is down; {groups} can fail over (permit: {permit}).");
    (Severity::Warning, "node-lost", node.to_string(), text)
}

fn lease_expired(node: &NodeName, addresses: &BTreeSet<ResourceId>) -> (Severity, &'static str, String, String) {
    let names: Vec<&str> = addresses.iter().map(ResourceId::as_str).collect();
    let text = format!("The lease of {node} has expired: {} can move.", names.join(", "));
    (Severity::Warning, "lease-proven", node.to_string(), text)
}

fn watchdog_event(node: &NodeName, timeout_ms: Option<u32>) -> (Severity, &'static str, String, String) {
    match timeout_ms.map(decode_reset_time) {
        Some(limit) => (
            Severity::Info,
            "node-watched",
            node.to_string(),
            format!("{node} has armed its watchdog (reset within {limit:?})."),
        ),
        None => {
            (Severity::Warning, "node-unwatched", node.to_string(), format!("{node} no longer has an armed watchdog."))
        }
    }
}

/// Reports a configuration version that the nodes will install. Nothing is reported if a concurrent version was
/// committed in its place.
fn report_version(cx: &mut Context<'_>, version: &hearth_types::ConfigVersion) {
    if version.kind.is_installed()
        && cx.cluster.cluster_state().is_some_and(|state| state.versions.history.contains(version))
    {
        let hearth_types::ConfigVersion { number, by: requester, node, comment, .. } = version;
        let text = format!("Configuration version {number} was applied by {requester} on {node}: {comment}.");
        cx.note(Severity::Info, "version-applied", "record".to_owned(), text);
    }
}

/// Reports that a configuration change has been reverted. Nothing is reported if a newer change has superseded the
/// revert.
fn report_revert(cx: &mut Context<'_>, began: hearth_types::Index, harm: &str) {
    let last_revert = cx.cluster.cluster_state().and_then(|state| state.versions.last_revert.as_ref());
    if last_revert.is_some_and(|(reverted, _)| *reverted == began) {
        let text = format!("Restoring the previous configuration, because {harm}.");
        cx.note(Severity::Warning, "change-reverted", "record".to_owned(), text);
    }
}

/// Reports the connectivity of a peer, which explains why groups may leave it. This node has already reported its own
/// link changes when they happened.
fn report_connectivity(
    cx: &mut Context<'_>,
    node: &NodeName,
    unservable: &BTreeSet<ResourceId>,
    (reached, total): (u16, u16),
) {
    let text = match (unservable.first(), unservable.len()) {
        _ if *node == *cx.cluster.local() => return,
        (Some(first), 1) => {
            format!("{node} reports that it cannot run {first}; see `hearth why {word}`.", word = quote(first))
        }
        (Some(first), count) => {
            format!(
                "{node} reports that it cannot run {first} and {} more; see `hearth why {word}`.",
                count - 1,
                word = quote(first)
            )
        }
        (None, _) if reached < total => format!("{node} reaches {reached} of {total} ping nodes."),
        (None, _) => return,
    };
    cx.note(Severity::Info, "node-hindered", node, text);
}

fn report_resource_event(cx: &mut Context<'_>, report: &hearth_cib::Report) {
    let (node, resource) = (&report.node, &report.resource);
    if *node == *cx.cluster.local() {
        // The executor has already reported local events when they happened.
        return;
    }

    let is_unassigned =
        || cx.cluster.cluster_state().is_some_and(|state| state.assignment_for(resource, node).is_none());
    let (severity, name, text) = match &report.kind {
        // A node that rejoins reports a start from before its loss.
        ReportKind::Started if is_unassigned() => {
            (Severity::Info, "resource-started", format!("{resource} is running on {node}."))
        }
        ReportKind::Started => (Severity::Info, "resource-started", format!("{resource} has started on {node}.")),
        ReportKind::Stopped => (Severity::Info, "resource-stopped", format!("{resource} has stopped on {node}.")),
        ReportKind::NotRunning | ReportKind::Unexpected { .. } => return,
        ReportKind::Outlook(_) => return,
        // The stop of an unassigned resource is not a restart.
        ReportKind::Stale if is_unassigned() => return,
        ReportKind::Stale => {
            (Severity::Info, "resource-restarting", format!("{resource} is being restarted on {node}."))
        }
        ReportKind::Sent => (Severity::Info, "resource-sent", format!("{resource} has left {node} by live migration.")),
        ReportKind::MigrationFailed { message, .. } => {
            let text = format!("The live migration of {resource} failed on {node}: {message}");
            (Severity::Error, "migration-failed", text)
        }
        ReportKind::Running => (Severity::Info, "resource-found", format!("{resource} was found running on {node}.")),
        ReportKind::ProbeFailed { message, .. } => {
            (Severity::Error, "probe-failed", format!("{resource} on {node} could not be probed: {message}"))
        }
        ReportKind::StartFailed { message, .. } | ReportKind::ActionFailed { action: OpAction::Start, message, .. } => {
            (Severity::Error, "start-failed", format!("{resource} did not start on {node}: {message}"))
        }
        ReportKind::StopFailed { message, .. } | ReportKind::ActionFailed { message, .. } => {
            (Severity::Error, "stop-failed", format!("{resource} did not stop on {node}: {message}"))
        }
        ReportKind::StopForced { message } => {
            let text = format!("{resource} on {node} had to be stopped by force: {message}");
            (Severity::Warning, "stop-forced", text)
        }
        ReportKind::MonitorFailed { message, .. } => {
            (Severity::Error, "monitor-failed", format!("{resource} failed on {node}: {message}"))
        }
    };
    cx.note(severity, name, resource, text);
}

fn failure_expired_event(
    cluster: &Cluster,
    resource: &ResourceId,
    node: &NodeName,
    action: OpAction,
) -> (Severity, &'static str, String, String) {
    let is_last = !super::failure_expiry::has_expiring_failure(cluster, resource, node);
    let effect = if is_last { format!("; {node} may run it again") } else { String::new() };
    let text = format!("The {action} failure of {resource} on {node} has expired{effect}.");
    (Severity::Info, "failure-aged", resource.to_string(), text)
}

fn groups_configured_event(groups: usize) -> (Severity, &'static str, String, String) {
    let text = if groups == 1 { "1 group configured.".to_owned() } else { format!("{groups} groups configured.") };
    (Severity::Info, "configured", "record".to_owned(), text)
}

/// Returns true if an assignment to `node` only adds members to those that are running there. It repeats the reason for the
/// group's placement, which may be days old.
fn extends_running_group(cx: &Context<'_>, group: &GroupId, node: &NodeName) -> bool {
    let Some(state) = cx.cluster.cluster_state() else { return false };
    let mut members = state.model.group(group).into_iter().flat_map(|group| &group.resources);
    cx.fx.alerts.history.last_owners.get(group).is_some_and(|(owner, _)| owner == node)
        && members.any(|member| state.is_started(&member.id, node))
}

fn report_assignment(
    fx: &mut Effects,
    outages: &Outages,
    now: Timestamp,
    (group, label, node): (&GroupId, &str, &NodeName),
    reason: &str,
    (entry, stays): (&Entry, bool),
) {
    let reason = hearth_scheduler::reason::render_reason(reason, |_| false);
    let text = match entry {
        Entry::Migrate { .. } => format!("{label} will move to {node} by live migration: {reason}."),
        _ if stays => format!("{label} stays on {node}."),
        _ => format!("{label} will run on {node}: {reason}."),
    };
    fx.events.note(now, Severity::Info, "group-assigned", group, text);
    let after_fault = outages.logged_incident(group).is_some_and(Incident::is_failover);
    fx.events.attach_assignment(EventAssignment { node: node.to_string(), reason, after_fault });
}

fn move_requested_event(names: &[&str], requester: &str) -> (Severity, &'static str, String, String) {
    let text = format!("A move of {} was requested ({requester}).", names.join(", "));
    (Severity::Info, "move-requested", "record".to_owned(), text)
}

fn move_ended_event(
    (group, label): (&GroupId, &str),
    node: &NodeName,
    check: &str,
) -> (Severity, &'static str, String, String) {
    let text = format!("An earlier move or adoption no longer keeps {label} on {node}, which fails the check {check}.");
    (Severity::Info, "move-ended", group.to_string(), text)
}

fn describe_failback_request(entry: &Entry, requester: &str) -> String {
    let user = RequestLabel::decode(requester).map_or(requester, |label| label.requester);
    match entry.released_node() {
        Some(node) => format!("{user} requested the end of the quarantine of {node}."),
        None => format!("{user} requested a failback of groups to their preferred nodes."),
    }
}

fn group_limited_event(
    (group, label): (&GroupId, &str),
    from: Option<&ResourceId>,
    reason: &str,
) -> (Severity, &'static str, String, String) {
    let text = match from {
        Some(from) => format!("In {label}, {from} and the resources after it will not run: {reason}."),
        None => format!("All members of {label} can run again."),
    };
    (Severity::Info, "group-limited", group.to_string(), text)
}

fn override_event(change: &Override, requester: &str) -> (Severity, &'static str, String, String) {
    let (name, subject, request) = match change {
        Override::Standby(node) => ("node-standby", node.as_str(), format!("the drain of {node}")),
        Override::Online(node) => ("node-online", node.as_str(), format!("the return of {node} to service")),
        Override::Disable(names) => ("resource-disabled", "record", format!("the stop of {}", names.join(", "))),
        Override::Enable(names) => ("resource-enabled", "record", format!("the start of {}", names.join(", "))),
        Override::Restart(ids) => {
            let names: Vec<&str> = ids.iter().map(ResourceId::as_str).collect();
            ("restart-requested", "record", format!("the restart of {}", names.join(", ")))
        }
    };
    (Severity::Info, name, subject.to_owned(), format!("{requester} requested {request}."))
}

fn node_off_event(node: &NodeName, confirmation: &str) -> (Severity, &'static str, String, String) {
    let confirmation = FenceConfirmation::decode(confirmation);
    (
        Severity::Warning,
        "fence-counts",
        node.to_string(),
        format!("{node} is off: {confirmation}. Its groups can fail over."),
    )
}

fn version_raised_event(version: u8) -> (Severity, &'static str, String, String) {
    let text = format!("Protocol version {version} is in use: every node supports it.");
    (Severity::Info, "wire-raised", "record".to_owned(), text)
}

fn maintenance_event(
    cluster: &Cluster,
    subject: &MaintenanceSubject,
    begins: bool,
    author: &MaintenanceRequest,
) -> (Severity, &'static str, String, String) {
    let (subject, requester) = (cluster.maintenance_label(subject), &author.by);
    let (severity, name, state) = match begins {
        true => (Severity::Warning, "maintenance-begun", "on"),
        false => (Severity::Info, "maintenance-ended", "off"),
    };
    (severity, name, "record".to_owned(), format!("Maintenance mode for {subject} was turned {state} by {requester}."))
}
