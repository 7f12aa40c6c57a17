//! Turns persistent conditions in the status into alerts: a group that is down, a failover at risk, a dead heartbeat
//! path.
//!
//! This is done outside the controller, because the forecast of a large cluster takes too long for its thread.

use hearth_api::{GroupHealth, GroupView, LinkState, NodeState, RunState, Status};
use hearth_controller::{Condition, Input};
use hearth_types::Timestamp;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a condition must last before it is reported. All conditions hold briefly during a failover or the start of
/// a cluster.
const CONFIRM_AFTER: Duration = Duration::from_secs(10);

/// A condition that currently holds.
#[derive(Default)]
struct ObservedCondition {
    /// The time since which it has held, or `None` while the status is inconclusive.
    since: Option<Timestamp>,
    /// The time since which every finding has been [`ConditionFinding::Suspected`].
    suspected_since: Option<Timestamp>,
    /// The time since which every finding has been [`ConditionFinding::Receding`].
    receding_since: Option<Timestamp>,
    /// True if the condition has lasted for [`CONFIRM_AFTER`].
    is_confirmed: bool,
    /// True if it had lasted that long before the status was inconclusive, so that some node has reported it.
    was_confirmed: bool,
    /// True if this node has sent the alert for the condition.
    is_alert_sent: bool,
}

/// The tracker of the alert conditions that have been observed and have not cleared.
#[derive(Default)]
pub(super) struct ConditionTracker(BTreeMap<Condition, ObservedCondition>);

/// The state of a condition in one status.
enum ConditionFinding {
    /// The condition holds, as the text describes.
    Holds(String),
    /// The condition holds if this finding itself lasts for [`CONFIRM_AFTER`]. A check that has just begun may still pass.
    Suspected(String),
    /// The condition does not hold. The text is the alert to send if it held before.
    Cleared(String),
    /// The condition has cleared if this finding lasts for [`CONFIRM_AFTER`]. A node that has just become a backup node
    /// may still fail its tests.
    Receding(String),
    /// A group is starting for the first time, or stopping on purpose. That is not reported, but the time counts if it fails.
    Pending,
}

impl ConditionTracker {
    /// Returns true if a condition or its end has not lasted long enough yet, so an alert may become due without a
    /// status change.
    pub(super) fn has_unconfirmed(&self) -> bool {
        self.0.values().any(|it| (it.since.is_some() && !it.is_confirmed) || it.receding_since.is_some())
    }

    /// Evaluates a status, and returns the alerts that this node should send.
    pub(super) fn observe(&mut self, status: &Status, now: Timestamp) -> Vec<Input> {
        let (mut before, mut alerts) = (std::mem::take(&mut self.0), Vec::new());
        for (condition, finding) in evaluate_conditions(status) {
            // Each node sees its own heartbeat paths. Everything else is the same on all nodes, so only one reports it.
            let is_sender = matches!(condition, Condition::LinkDown(_)) || is_reporting_node(status);
            let mut send = |holds, text| alerts.push(Input::Condition { condition: condition.clone(), holds, text });
            let is_suspected = matches!(finding, ConditionFinding::Suspected(_));
            match (finding, before.remove(&condition)) {
                (ConditionFinding::Pending, previous) => {
                    let previous = previous.unwrap_or_default();
                    let since = previous.since.or(Some(now));
                    self.0.insert(condition, ObservedCondition { since, suspected_since: None, ..previous });
                }
                (ConditionFinding::Holds(text) | ConditionFinding::Suspected(text), previous) => {
                    let mut observed = previous.unwrap_or_default();
                    let since = *observed.since.get_or_insert(now);
                    observed.receding_since = None;
                    observed.suspected_since = observed.suspected_since.or(Some(now)).filter(|_| is_suspected);
                    observed.is_confirmed |= now.since(observed.suspected_since.unwrap_or(since)) >= CONFIRM_AFTER;
                    if observed.is_confirmed && is_sender && !std::mem::replace(&mut observed.is_alert_sent, true) {
                        send(true, text);
                    }
                    self.0.insert(condition, observed);
                }
                (ConditionFinding::Receding(_), Some(previous))
                    if (previous.is_confirmed || previous.was_confirmed)
                        && now.since(previous.receding_since.unwrap_or(now)) < CONFIRM_AFTER =>
                {
                    let receding_since = previous.receding_since.or(Some(now));
                    self.0.insert(condition, ObservedCondition { since: None, receding_since, ..previous });
                }
                // A node that has reported a condition while it was cut off also reports the end, of which the DC knows nothing.
                (ConditionFinding::Cleared(text) | ConditionFinding::Receding(text), Some(previous))
                    if previous.is_alert_sent || ((previous.is_confirmed || previous.was_confirmed) && is_sender) =>
                {
                    send(false, text)
                }
                (ConditionFinding::Cleared(_) | ConditionFinding::Receding(_), _) => {}
            }
        }
        // A condition on which the status is inconclusive has not ended, such as a dead path to a node that is now offline.
        // What holds afterwards may have another cause, so it must last again.
        for (condition, observed) in before.into_iter().filter(|(_, it)| it.is_confirmed || it.was_confirmed) {
            let is_alert_sent = observed.is_alert_sent;
            self.0.insert(
                condition,
                ObservedCondition { was_confirmed: true, is_alert_sent, ..ObservedCondition::default() },
            );
        }
        alerts
    }
}

/// Returns true if this node sends the alerts about the whole cluster. That is the DC or, without quorum, the reachable
/// node whose name sorts first.
fn is_reporting_node(status: &Status) -> bool {
    let reachable = status
        .nodes
        .iter()
        .filter(|node| node.local || matches!(node.state, NodeState::Init | NodeState::Up | NodeState::Active));
    let dc = status.dc.as_ref().filter(|_| status.quorum);
    dc.or(reachable.map(|node| &node.name).min()) == Some(&status.local)
}

/// Returns the conditions on which the status is conclusive.
fn evaluate_conditions(status: &Status) -> Vec<(Condition, ConditionFinding)> {
    let of_group =
        |group: &GroupView| Some((Condition::GroupDown(group.id.as_str().into()), group_finding(status, group)?));
    let mut all: Vec<_> = status.groups.iter().filter_map(of_group).collect();
    all.extend(risk_finding(status).map(|finding| (Condition::AtRisk, finding)));

    let mut links: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for node in status.nodes.iter().filter(|node| !node.local && node.online) {
        for link in &node.links {
            links.entry(&link.name).or_default().extend((link.state == LinkState::Dead).then_some(node.name.as_str()));
        }
    }
    for (link, mut silent) in links {
        // Several `ucast` lines can use one interface.
        silent.dedup();
        let finding = match silent.is_empty() {
            true if status.nodes.iter().any(|node| !node.online) => ConditionFinding::Cleared(format!(
                "The heartbeat path {link} works between {} and the nodes that are online.",
                status.local
            )),
            true => ConditionFinding::Cleared(format!("The heartbeat path {link} works again on {}.", status.local)),
            false => ConditionFinding::Holds(format!(
                "{} is receiving no heartbeats from {} over {link}. Check the cable.",
                status.local,
                silent.join(", ")
            )),
        };
        all.push((Condition::LinkDown(link.to_owned()), finding));
    }
    all
}

/// Returns true if a group has checks, and all of its other members are running.
fn lacks_only_checks(status: &Status, group: &GroupView) -> bool {
    let (checks, services): (Vec<_>, Vec<_>) =
        status.group_members(group).partition(|member| status.internal.checks.contains(&member.id));
    !checks.is_empty() && services.iter().all(|member| member.state == RunState::Started)
}

fn group_finding(status: &Status, group: &GroupView) -> Option<ConditionFinding> {
    let label = group.label();
    // Maintenance keeps a new group from starting, but does not explain why a running one went down.
    let has_run = || status.availability.iter().any(|history| history.group == group.id);
    let is_wanted = || {
        status.group_members(group).all(|member| !member.disabled)
            && status.nodes.iter().any(|node| node.state == NodeState::Active)
    };
    Some(match (group.health, &group.node) {
        // This node left while the group was running elsewhere. It may have been removed from the cluster since.
        (_, Some(_)) if status.internal.has_left => return None,
        (Some(GroupHealth::Failed), _) if status.maintenance.is_empty() || has_run() => {
            let state = match status.quorum {
                false => "may be down",
                true if lacks_only_checks(status, group) => "is failing its check",
                true if status.group_members(group).any(|member| member.state == RunState::Blocked) => "is stuck",
                true => "is down",
            };
            ConditionFinding::Holds(format!("{label} {state}: {}.", group.reason.trim_end_matches('.')))
        }
        (Some(GroupHealth::Ok | GroupHealth::Unmanaged), Some(node)) => {
            ConditionFinding::Cleared(format!("{label} is running on {node}."))
        }
        (Some(GroupHealth::Changing), Some(node))
            if status.interrupted_by_fault.contains(&group.id) && lacks_only_checks(status, group) =>
        {
            ConditionFinding::Suspected(format!(
                "{label} has been started on {node} after a fault, but is failing its check."
            ))
        }
        (Some(GroupHealth::Changing), node) if has_run() && is_wanted() && !lacks_only_checks(status, group) => {
            let location = node.as_ref().map(|node| format!(" on {node}")).unwrap_or_default();
            let activity = if group.state == RunState::Stopping { "stopping" } else { "starting" };
            ConditionFinding::Holds(format!("{label} is down: it is still {activity}{location}."))
        }
        (Some(GroupHealth::Changing), _) => ConditionFinding::Pending,
        (Some(GroupHealth::Disabled), _) => ConditionFinding::Cleared(format!("{label} is now stopped on purpose.")),
        _ => return None,
    })
}

/// Evaluates whether a failover is at risk. Returns `None` if a node is offline or in standby, or during
/// maintenance. An offline node has its own alert, and the operator already knows about standby and maintenance.
fn risk_finding(status: &Status) -> Option<ConditionFinding> {
    let is_complete = status.nodes.iter().all(|node| node.online && !node.standby) && status.maintenance.is_empty();
    if !status.quorum || !is_complete || status.groups.iter().any(GroupView::is_down) {
        return None;
    }
    let mut managed = status.groups.iter().filter(|group| group.health == Some(GroupHealth::Ok));
    Some(match managed.find_map(|group| Some((group, group.unsurvivable_loss().filter(|loss| !loss.is_configured)?))) {
        Some((group, loss)) => ConditionFinding::Holds(loss.describe_for_group(group.label())),
        None => ConditionFinding::Receding("The fault that would have prevented a failover has ended.".to_owned()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn sample_status(health: &str, link: &str, reason: Option<&str>) -> Status {
        let node = |name: &str| {
            json!({ "name": name, "state": "active", "online": true, "unclean": false, "local": name == "a", "unservable": [],
                    "links": [{ "name": "eth1", "state": link, "loss_permille": 0 }] })
        };
        let group = json!({ "id": "ip", "name": "shop", "state": if health == "ok" { "started" } else { "blocked" },
            "node": "a", "preferred": [], "resources": [], "reason": "b is down", "health": health,
            "losses": [{ "node": "a", "reason": reason }] });
        Status {
            local: "a".into(),
            dc: Some("a".into()),
            quorum: true,
            nodes: serde_json::from_value(json!([node("a"), node("b")])).unwrap(),
            groups: vec![serde_json::from_value(group).unwrap()],
            ..Status::default()
        }
    }

    /// Observes each status at its time in seconds, and returns the texts of the alerts.
    fn alert_texts(statuses: &[(u64, &Status)]) -> Vec<String> {
        let mut conditions = ConditionTracker::default();
        let inputs = statuses.iter().flat_map(|(at, status)| conditions.observe(status, Timestamp(at * 1_000_000_000)));
        inputs.map(|input| if let Input::Condition { text, .. } = input { text } else { unreachable!() }).collect()
    }

    #[test]
    fn lasting_outage_and_its_end_are_each_reported_once() {
        let (down, starting, up) = (
            sample_status("failed", "up", None),
            sample_status("changing", "up", None),
            sample_status("ok", "up", None),
        );
        let sent = alert_texts(&[(0, &down), (10, &down), (20, &down), (21, &starting), (22, &up), (40, &up)]);
        assert_eq!(sent, ["shop is down: b is down.", "shop is running on a."]);
        assert_eq!(alert_texts(&[(0, &down), (9, &starting), (30, &starting), (31, &up), (32, &down)]), [""; 0]);
        assert_eq!(alert_texts(&[(0, &starting), (12, &down), (13, &starting), (20, &up)]), sent);
    }

    /// Harm: the owner restarts a service that keeps failing its check, and nobody is alerted until that start times out.
    #[test]
    fn a_check_that_does_not_pass_after_a_fault_is_reported() {
        let member = |id, state| json!({ "id": id, "agent": "", "state": state, "group": "ip", "may_be_active": [] });
        let mut waiting = sample_status("changing", "up", None);
        waiting.resources =
            serde_json::from_value(json!([member("web", "started"), member("alive", "starting")])).unwrap();
        waiting.internal.checks.insert("alive".into());
        assert_eq!(alert_texts(&[(0, &waiting), (10, &waiting)]), [""; 0]);

        waiting.interrupted_by_fault.push("ip".into());
        let alert = "shop has been started on a after a fault, but is failing its check.";
        assert_eq!(alert_texts(&[(0, &waiting), (10, &waiting)]), [alert]);

        // The check has only just begun after a slow start.
        let starting = sample_status("changing", "up", None);
        assert_eq!(alert_texts(&[(0, &starting), (30, &waiting), (39, &waiting)]), [""; 0]);
        assert_eq!(alert_texts(&[(0, &starting), (30, &waiting), (40, &waiting)]), [alert]);
    }

    #[test]
    fn a_node_that_was_cut_off_reports_the_end_of_its_outage_after_rejoining() {
        let isolated = Status { quorum: false, dc: None, ..sample_status("failed", "up", None) };
        let rejoined = Status { dc: Some("b".into()), ..sample_status("ok", "up", None) };
        let sent = alert_texts(&[(0, &isolated), (10, &isolated), (20, &rejoined), (30, &rejoined)]);
        assert_eq!(sent, ["shop may be down: b is down.", "shop is running on a."]);
    }

    #[test]
    fn a_node_that_has_left_reports_no_outage_of_another_nodes_group() {
        let mut down = sample_status("failed", "up", None);
        down.internal.has_left = true;
        assert_eq!(alert_texts(&[(0, &down), (10, &down)]), [""; 0]);
    }

    #[test]
    fn maintenance_hides_only_a_group_that_has_never_run() {
        let mut down = sample_status("failed", "up", None);
        down.maintenance.push(hearth_api::MaintenanceView { scope: "a".into(), by: "root".into(), since_ms: 0 });
        assert_eq!(alert_texts(&[(0, &down), (10, &down)]), [""; 0]);

        let (group, outages) = ("ip".into(), Vec::new());
        down.availability.push(hearth_api::AvailabilityView {
            group,
            since_ms: 0,
            day: 1.0,
            month: 1.0,
            year: 1.0,
            outages,
        });
        assert_eq!(alert_texts(&[(0, &down), (10, &down)]), ["shop is down: b is down."]);
    }

    /// Harm: a start or stop hangs, and nobody is alerted.
    #[test]
    fn an_outage_is_reported_while_its_start_is_still_running() {
        let mut starting = sample_status("changing", "up", None);
        assert_eq!(alert_texts(&[(0, &starting), (10, &starting)]), [""; 0], "a first start is no outage");

        let (group, outages) = ("ip".into(), Vec::new());
        starting.availability.push(hearth_api::AvailabilityView {
            group,
            since_ms: 0,
            day: 1.0,
            month: 1.0,
            year: 1.0,
            outages,
        });
        assert_eq!(alert_texts(&[(0, &starting), (9, &starting)]), [""; 0]);
        assert_eq!(alert_texts(&[(0, &starting), (10, &starting)]), ["shop is down: it is still starting on a."]);

        starting.nodes.iter_mut().for_each(|node| node.state = NodeState::Leaving);
        assert_eq!(alert_texts(&[(0, &starting), (10, &starting)]), [""; 0], "the whole cluster is being stopped");
    }

    #[test]
    fn the_repair_of_a_path_is_reported_although_the_peer_was_offline_in_between() {
        let (dead, repaired) = (sample_status("ok", "dead", None), sample_status("ok", "up", None));
        let mut offline = dead.clone();
        offline.nodes[1].online = false;
        let sent = alert_texts(&[(0, &dead), (10, &dead), (20, &offline), (30, &dead), (40, &dead), (50, &repaired)]);
        assert_eq!(sent[1..], ["The heartbeat path eth1 works again on a."]);
        let sent_at_once = alert_texts(&[(0, &dead), (10, &dead), (20, &offline), (30, &repaired)]);
        assert_eq!(sent_at_once, sent);
    }

    /// Harm: a node that has just joined has no check results yet, and the new DC raises an alert for that.
    #[test]
    fn a_risk_must_last_again_after_a_node_was_offline() {
        let (risky, ready) = (sample_status("ok", "up", Some("b has no result yet")), sample_status("ok", "up", None));
        let follower = Status { dc: Some("b".into()), ..risky.clone() };
        let mut offline = risky.clone();
        offline.nodes[1].online = false;
        let rejoined = [(0, &follower), (10, &follower), (20, &offline), (30, &risky)];
        let then = |status| alert_texts(&[&rejoined[..], &[(31, status), (41, status)]].concat());
        assert_eq!(then(&ready), ["The fault that would have prevented a failover has ended."]);
        assert_eq!(then(&risky), ["shop would not survive the loss of a: b has no result yet."]);
    }

    /// Harm: the operator gets the all-clear, although the new backup node fails its first test a moment later.
    #[test]
    fn the_end_of_a_risk_must_last_before_it_is_reported() {
        let (risky, ready) = (sample_status("ok", "up", Some("b is not ready")), sample_status("ok", "up", None));
        let risk = "shop would not survive the loss of a: b is not ready.";
        let relapse = [(0, &risky), (10, &risky), (20, &ready), (22, &risky), (40, &ready), (49, &ready)];
        assert_eq!(alert_texts(&relapse), [risk]);

        let recovery = [&relapse[..], &[(50, &ready), (70, &ready)]].concat();
        assert_eq!(alert_texts(&recovery), [risk, "The fault that would have prevented a failover has ended."]);
        assert_eq!(alert_texts(&[(0, &risky), (9, &ready), (10, &risky), (11, &ready), (30, &ready)]), [""; 0]);
    }

    #[test]
    fn only_the_dc_reports_a_risk_but_every_node_reports_its_links() {
        let faulty = sample_status("ok", "dead", Some("b reaches only 0 of 1 ping nodes"));
        let link = "a is receiving no heartbeats from b over eth1. Check the cable.";
        let risk = "shop would not survive the loss of a: b reaches only 0 of 1 ping nodes.";
        assert_eq!(alert_texts(&[(0, &faulty), (10, &faulty)]), [risk, link]);

        let follower = Status { dc: Some("b".into()), ..faulty.clone() };
        assert_eq!(alert_texts(&[(0, &follower), (10, &follower), (15, &faulty)]), [link, risk]);
    }
}
