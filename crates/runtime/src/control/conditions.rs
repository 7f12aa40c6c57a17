//! Turns lasting conditions of the status into alerts: a group that is down, a failover at risk, a dead heartbeat path.
//!
//! This is done outside the controller, because the forecast of a large cluster takes too long for its thread.

use hearth_control::{GroupHealth, GroupView, LinkState, NodeState, Status};
use hearth_controller::{Condition, Input};
use hearth_types::Timestamp;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a condition must last. A failover and the start of a cluster pass through all of them for a moment.
const SUSTAINED: Duration = Duration::from_secs(10);

/// A condition that holds.
struct Observed {
    since: Timestamp,
    /// The condition has lasted for [`SUSTAINED`].
    is_confirmed: bool,
    /// This node has sent its alert.
    is_sent: bool,
}

/// The conditions that have been seen and have not ended.
#[derive(Default)]
pub(super) struct Conditions(BTreeMap<Condition, Observed>);

/// The state of a condition in one status.
enum Finding {
    /// The condition holds, as the text describes.
    Holds(String),
    /// The condition does not hold. The text reports its end.
    Over(String),
    /// The status cannot tell, for example while a group is being restarted.
    Unknown,
}

impl Conditions {
    /// Returns true if time alone may lead to an alert.
    pub(super) fn is_pending(&self) -> bool {
        self.0.values().any(|observed| !observed.is_confirmed)
    }

    /// Evaluates a status, and returns the alerts that this node should send.
    pub(super) fn observe(&mut self, status: &Status, now: Timestamp) -> Vec<Input> {
        let (mut before, mut alerts) = (std::mem::take(&mut self.0), Vec::new());
        for (condition, finding) in findings(status) {
            // Each node sees its own heartbeat paths. Everything else is the same on all nodes, so only one reports it.
            let is_sender = matches!(condition, Condition::LinkDown(_)) || is_spokesman(status);
            let mut send = |holds, text| alerts.push(Input::Condition { condition: condition.clone(), holds, text });
            match (finding, before.remove(&condition)) {
                (Finding::Holds(text), known) => {
                    let mut observed = known.unwrap_or(Observed { since: now, is_confirmed: false, is_sent: false });
                    observed.is_confirmed = now.since(observed.since) >= SUSTAINED;
                    if observed.is_confirmed && is_sender && !std::mem::replace(&mut observed.is_sent, true) {
                        send(true, text);
                    }
                    self.0.insert(condition, observed);
                }
                (Finding::Over(text), Some(known)) if known.is_confirmed && is_sender => send(false, text),
                (Finding::Unknown, Some(known)) if known.is_confirmed => drop(self.0.insert(condition, known)),
                _ => {}
            }
        }
        alerts
    }
}

/// Returns true for the DC or, without quorum, for the first of the nodes that hear each other.
fn is_spokesman(status: &Status) -> bool {
    let heard = status
        .nodes
        .iter()
        .filter(|node| node.local || matches!(node.state, NodeState::Init | NodeState::Up | NodeState::Active));
    let dc = status.dc.as_ref().filter(|_| status.quorum);
    dc.or(heard.map(|node| &node.name).min()) == Some(&status.local)
}

fn findings(status: &Status) -> Vec<(Condition, Finding)> {
    let of_group = |group: &GroupView| (Condition::GroupDown(group.id.as_str().into()), group_finding(status, group));
    let mut all: Vec<_> = status.groups.iter().map(of_group).collect();
    all.push((Condition::AtRisk, risk_finding(status)));

    let mut links: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for node in status.nodes.iter().filter(|node| !node.local && node.online) {
        for link in &node.links {
            links.entry(&link.name).or_default().extend((link.state == LinkState::Dead).then_some(node.name.as_str()));
        }
    }
    for (link, silent) in links {
        let finding = match silent.is_empty() {
            true => Finding::Over(format!("The heartbeat path {link} works again on {}.", status.local)),
            false => Finding::Holds(format!(
                "{} is receiving no heartbeats from {} over {link}. Check the cable.",
                status.local,
                silent.join(", ")
            )),
        };
        all.push((Condition::LinkDown(link.to_owned()), finding));
    }
    all
}

fn group_finding(status: &Status, group: &GroupView) -> Finding {
    let label = group.label();
    match (group.health, &group.node) {
        (Some(GroupHealth::Failed), _) if status.maintenance.is_empty() => {
            let state = if status.quorum { "is down" } else { "may be down" };
            Finding::Holds(format!("{label} {state}: {}.", group.reason.trim_end_matches('.')))
        }
        (Some(GroupHealth::Ok | GroupHealth::Unmanaged), Some(node)) => {
            Finding::Over(format!("{label} is running again, on {node}."))
        }
        (Some(GroupHealth::Disabled), _) => Finding::Over(format!("{label} is now stopped on purpose.")),
        _ => Finding::Unknown,
    }
}

/// An offline node has its own alert, and an operator knows about a node in standby or in maintenance.
fn risk_finding(status: &Status) -> Finding {
    let is_complete = status.nodes.iter().all(|node| node.online && !node.standby) && status.maintenance.is_empty();
    if !status.quorum || !is_complete || status.groups.iter().any(GroupView::is_down) {
        return Finding::Unknown;
    }
    let mut managed = status.groups.iter().filter(|group| group.health == Some(GroupHealth::Ok));
    match managed.find_map(|group| Some((group, group.risk().filter(|loss| !loss.is_configured)?))) {
        Some((group, loss)) => Finding::Holds(loss.describe(group.label())),
        None => Finding::Over("The fault that would have prevented a failover has ended.".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn status(health: &str, link: &str, reason: Option<&str>) -> Status {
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

    /// Shows each status at its second, and returns the alerts.
    fn alerts(statuses: &[(u64, &Status)]) -> Vec<String> {
        let mut conditions = Conditions::default();
        let inputs = statuses.iter().flat_map(|(at, it)| conditions.observe(it, Timestamp(at * 1_000_000_000)));
        inputs.map(|input| if let Input::Condition { text, .. } = input { text } else { unreachable!() }).collect()
    }

    #[test]
    fn a_group_that_stays_down_is_reported_once_and_so_is_its_return() {
        let (down, starting, up) =
            (status("failed", "up", None), status("changing", "up", None), status("ok", "up", None));
        let told = alerts(&[(0, &down), (10, &down), (20, &down), (21, &starting), (22, &up), (40, &up)]);
        assert_eq!(told, ["shop is down: b is down.", "shop is running again, on a."]);
        assert_eq!(alerts(&[(0, &down), (9, &starting), (12, &down), (20, &up)]), [""; 0]);
    }

    #[test]
    fn only_the_dc_reports_a_risk_but_every_node_its_own_link() {
        let faulty = status("ok", "dead", Some("b reaches only 0 of 1 ping nodes"));
        let link = "a is receiving no heartbeats from b over eth1. Check the cable.";
        let risk = "shop would not survive the loss of a: b reaches only 0 of 1 ping nodes.";
        assert_eq!(alerts(&[(0, &faulty), (10, &faulty)]), [risk, link]);

        let follower = Status { dc: Some("b".into()), ..faulty.clone() };
        assert_eq!(alerts(&[(0, &follower), (10, &follower), (15, &faulty)]), [link, risk]);
    }
}
