//! Sends alerts: decides which node sends each one, limits their rate, and reports the results.
//!
//! The DC alerts about decided entries. The other nodes keep such an alert while the DC's rate limit delays it and a
//! script may be running. The next DC sends the alerts that its predecessor may have lost, because a duplicate is better
//! than a missing alert. A node alerts by itself about facts that only it knows.

pub(crate) mod triggers;

use crate::alerts::triggers::alert_undecided_losses;
use crate::cluster::Cluster;
use crate::context::Context;
use crate::effects::alert::{Alert, AlertKind};
use crate::effects::alert_queue::{AlertDelivery, AlertSender, AlertTest, Alerts};
use crate::effects::{Effects, refused};
use crate::{Output, Severity};
use hearth_api::Reply;
use hearth_types::{AlertId, NodeName, OpAction, Timestamp};
use std::collections::BTreeSet;
use std::time::Duration;

pub(crate) fn has_alert_scripts(cluster: &Cluster) -> bool {
    !cluster.config().cluster.alerts.scripts.is_empty()
}

fn new_alert(cluster: &Cluster, now: Timestamp, kind: AlertKind, node: &NodeName, text: String) -> Alert {
    let index = cluster.config().cluster.nodes.iter().position(|name| name == node);
    Alert {
        sequence: 0,
        at: now,
        kind,
        node: node.clone(),
        node_id: index.map_or(0, |index| index as u32 + 1),
        from: cluster.local().clone(),
        text,
        suppressed: 0,
        may_be_duplicate: false,
    }
}

/// Queues an alert about a node check or a hook that has failed on this node. The alert has the form of a resource
/// failure, with the program's name as the resource.
pub(crate) fn alert_program_failure(cx: &mut Context<'_>, (name, action): (&str, OpAction), text: &str) {
    let (cluster, now) = (cx.cluster, cx.now);
    let kind = AlertKind::Failed { resource: name.into(), action, code: None, monitor: None };
    alert_locally(&mut cx.fx.alerts, cluster, now, kind, cluster.local(), format!("{}: {text}", cluster.local()));
}

/// Logs a failed call of a hook, and alerts about it.
pub(crate) fn report_hook_failure(cx: &mut Context<'_>, program: &str, text: String) {
    alert_program_failure(cx, (program, OpAction::Notify), &text);
    cx.fx.events.record_cause(cx.now, Severity::Error, "hook-failed", program, text);
}

/// Queues an alert about a fact that only this node knows, or that no log entry will record.
pub(crate) fn alert_locally(
    alerts: &mut Alerts,
    cluster: &Cluster,
    now: Timestamp,
    kind: AlertKind,
    node: &NodeName,
    text: String,
) {
    if has_alert_scripts(cluster) {
        let alert = new_alert(cluster, now, kind, node, text);
        alerts.enqueue_alert(now, alert);
    }
}

/// Queues an alert about a decided entry if this node is the DC. Any other node keeps the alert, in case the DC fails.
pub(crate) fn alert_decided_entry(
    alerts: &mut Alerts,
    cluster: &Cluster,
    now: Timestamp,
    kind: AlertKind,
    node: &NodeName,
    text: String,
) {
    if !has_alert_scripts(cluster) {
        return;
    }
    let alert = new_alert(cluster, now, kind, node, text);
    let dc = cluster.known_dc();
    if dc.as_ref() == Some(cluster.local()) {
        // The predecessor's alerts are older, and must arrive first.
        take_over_alerts(alerts, cluster, now);
        return alerts.enqueue_alert(now, alert);
    }

    let with_incarnation = |dc: NodeName| {
        let incarnation = cluster.members().peer(&dc).and_then(|peer| peer.incarnation);
        (dc, incarnation)
    };
    let sender = dc.map(with_incarnation);
    alerts.keep_for_dc_failure(now, alert, sender);
}

/// Discards the expired alerts that this node has kept in case the DC fails. If this node has become the DC, queues those
/// that the previous DC may not have sent before it died.
fn take_over_alerts(alerts: &mut Alerts, cluster: &Cluster, now: Timestamp) {
    // After this time, the DC's scripts have finished or timed out, and its death would have been detected.
    let settings = &cluster.config().cluster;
    alerts.expire_kept_alerts(now, settings.alerts.timeout.saturating_add(settings.timing.deadtime * 2));
    if cluster.is_dc() {
        alerts.take_over_alerts(now, |sender: &AlertSender| {
            sender.as_ref().is_some_and(|(dc, incarnation)| {
                cluster.members().peer(dc).is_some_and(|peer| peer.is_alive() && peer.incarnation == *incarnation)
            })
        });
    }
}

/// Sends an alert to every recipient, and returns the ids of the script invocations.
fn send_alert(cx: &mut Context<'_>, alert: Alert) -> BTreeSet<AlertId> {
    cx.fx.alerts.sequence += 1;
    let alert = Alert { sequence: cx.fx.alerts.sequence, ..alert };
    let (name, subject, timeout) = (alert.name(), alert.node.to_string(), cx.cluster.config().cluster.alerts.timeout);

    let mut invocations = BTreeSet::new();
    for (program, recipient) in cx.cluster.config().cluster.alerts.receivers() {
        cx.fx.alerts.last_invocation += 1;
        let id = AlertId(cx.fx.alerts.last_invocation);
        let receiver = recipient.map_or_else(|| program.to_owned(), |recipient| format!("{program} {recipient}"));
        cx.fx.alerts.deliveries.insert(id, AlertDelivery { receiver, name: name.to_owned(), subject: subject.clone() });
        invocations.insert(id);
        let (program, recipient) = (program.to_owned(), recipient.map(str::to_owned));
        cx.fx.out.push(Output::Alert { id, alert: Box::new(alert.clone()), program, recipient, timeout });
    }

    let suffix =
        if alert.may_be_duplicate { " (possibly a duplicate, because the coordinator node has changed)" } else { "" };
    let text = format!("Alert {name}{suffix}: {}", alert.text);
    cx.note(Severity::Info, "alerted", &subject, text);
    invocations
}

/// Handles the result of an alert script that has exited or was killed.
pub(crate) fn handle_alert_result(
    fx: &mut Effects,
    now: Timestamp,
    id: AlertId,
    result: Result<String, String>,
    duration: Duration,
) {
    let Some(delivery) = fx.alerts.deliveries.remove(&id) else { return };
    let AlertDelivery { receiver, name, subject } = delivery;
    // Without the subject in the text, the timeline would show it as a prefix, as if that node had sent the alert.
    let alert = format!("{name} ({subject})");
    let (severity, event, text) = match &result {
        Ok(_) => (Severity::Debug, "alert-done", format!("{receiver} was notified of {alert}.")),
        Err(reason) => {
            (Severity::Warning, "alert-failed", format!("{receiver} was NOT notified of {alert}: {reason}."))
        }
    };
    fx.events.note(now, severity, event, subject, text);

    for test in fx.alerts.tests.iter_mut().filter(|test| test.pending.contains(&id)) {
        test.pending.remove(&id);
        match &result {
            Ok(output) if output.is_empty() => {
                test.succeeded.push(format!("{receiver}: exited with status 0 in {duration:.0?}"))
            }
            Ok(output) => {
                test.succeeded.push(format!("{receiver}: exited with status 0 in {duration:.0?}; output: {output}"))
            }
            Err(reason) => test.failed.push(format!("{receiver}: {reason}")),
        }
    }
}

/// Handles `hearth alert test`.
pub(crate) fn send_test_alert(cx: &mut Context<'_>, token: u64, by: &str) {
    let (cluster, now) = (cx.cluster, cx.now);
    if !has_alert_scripts(cluster) {
        let help =
            "add `alert /PATH/OF/A/SCRIPT [RECIPIENT...]` or `alert MailTo ADDRESS` to ha.cf, then run `hearth apply`";
        let reason = "ha.cf of this node has no `alert` line: nobody is notified".to_owned();
        return cx.fx.reply(token, refused(reason, Some(help), false), false);
    }

    let text = format!(
        "This is a test alert, sent by {by}: nothing has happened. Real alerts may quote any text, such as ‘café’."
    );
    let alert = new_alert(cluster, now, AlertKind::Test, &cluster.local().clone(), text);
    let pending = send_alert(cx, alert);
    cx.fx.alerts.tests.push(AlertTest { token, since: now, pending, succeeded: Vec::new(), failed: Vec::new() });
}

/// Announces `hearth drill`, so that the recipients know that the following alerts are intentional.
pub(crate) fn announce_drill(cx: &mut Context<'_>, token: u64, text: &str, by: &str) {
    let (cluster, now) = (cx.cluster, cx.now);
    let text = format!("Drill by {by}: {text}");
    cx.note(Severity::Warning, "drill", cluster.local(), text.clone());
    alert_locally(&mut cx.fx.alerts, cluster, now, AlertKind::Drill, cluster.local(), text.clone());
    cx.fx.reply(token, Reply::Done { text, took_ms: 0, notes: Vec::new() }, false);
}

/// Emits the alerts that are due. This is the last step for an input, so the alerts wait for all of its writes.
/// `blocked_reason` explains why this node is not continuing without a silent peer.
pub(crate) fn send_alerts(cx: &mut Context<'_>, blocked_reason: Option<&str>) {
    let now = cx.now;
    alert_undecided_losses(cx, blocked_reason);
    take_over_alerts(&mut cx.fx.alerts, cx.cluster, now);
    cx.fx.alerts.release_due_alerts(now);
    for alert in std::mem::take(&mut cx.fx.alerts.ready) {
        send_alert(cx, alert);
    }

    for test in std::mem::take(&mut cx.fx.alerts.tests) {
        match test.pending.is_empty() {
            true => cx.fx.reply(test.token, alert_test_reply(now, &test), false),
            false => cx.fx.alerts.tests.push(test),
        }
    }
}

fn alert_test_reply(now: Timestamp, test: &AlertTest) -> Reply {
    let took_ms = now.since(test.since).as_millis() as u64;
    let count = |number: usize| if number == 1 { "one script".to_owned() } else { format!("{number} scripts") };
    if test.failed.is_empty() {
        let text =
            format!("a test alert was sent to {}\n  {}", count(test.succeeded.len()), test.succeeded.join("\n  "));
        return Reply::Done { text, took_ms, notes: Vec::new() };
    }

    let failed = test.failed.join("; ");
    let reason = match test.succeeded.is_empty() {
        true => format!("nobody was notified: {failed}"),
        false => format!("some recipients were not notified: {failed}. Sent to: {}", test.succeeded.join("; ")),
    };
    let help =
        "run the script by hand as root, with CRM_alert_kind=node and the other alert variables in its environment"
            .to_owned();
    Reply::Failed { reason, help: Some(help) }
}
