//! The labels and tones of states and events.

use crate::page::Tone;
use hearth_api::{
    FailureView, GroupHealth, GroupView, Health, LinkState, LinkView, NodeState, NodeView, ResourceView, RunState,
    Status, TimelineEvent,
};

/// The highlighting and the text that describe a state. [`Tone::Dim`] marks a state that is intended, or that is only
/// the consequence of another state.
pub type StateLabel = (Tone, String);

/// Informational events that change where services run, or that record an operator's command.
const MILESTONE_EVENTS: [&str; 16] = [
    "group-assigned",
    "group-unassigned",
    "node-admitted",
    "node-left",
    "node-is-off",
    "ordered",
    "node-standby",
    "node-online",
    "resource-disabled",
    "resource-enabled",
    "restart-requested",
    "move-requested",
    "failback-requested",
    "failures-cleared",
    "maintenance-ended",
    "resources-changed",
];

/// Informational events that end the condition of a warning. Without them, the list would suggest that the condition lasts.
const RECOVERY_EVENTS: [&str; 7] = [
    "link-up",
    "carrier-up",
    "isolated-ended",
    "node-unready-ended",
    "node-clean",
    "node-renewed",
    "address-conflict-ended",
];

/// Warnings that are only intermediate steps of the protocol.
const PROTOCOL_STEP_EVENTS: [&str; 6] =
    ["node-late", "node-late-ended", "permit", "fence-counts", "lease-proven", "wire-answered"];

/// Returns true if the event should appear in the abbreviated event list of the web page and the monitor.
pub fn is_important_event(event: &TimelineEvent) -> bool {
    match event.severity.as_str() {
        "error" => true,
        "warning" => !PROTOCOL_STEP_EVENTS.contains(&event.name.as_str()),
        _ => MILESTONE_EVENTS.iter().chain(&RECOVERY_EVENTS).any(|name| *name == event.name),
    }
}

/// Returns true if the subject of an event is a group, rather than the resource with the same id.
fn is_about_group(event: &TimelineEvent) -> bool {
    event.name.starts_with("group-") || event.name == "move-ended"
}

/// Returns the text of an event, preceded by its subject if the text does not name that.
pub fn event_sentence(event: &TimelineEvent) -> String {
    // Events about the whole cluster have the subject `record`, and those about a group may call it by its alias.
    let names_subject =
        matches!(&*event.subject, "" | "record") || is_about_group(event) || event.text.contains(&event.subject);
    if names_subject { event.text.clone() } else { format!("{}: {}", event.subject, event.text) }
}

/// Returns the headline for the whole cluster.
pub fn cluster_label(status: &Status) -> (Tone, &'static str) {
    match status.health {
        _ if status.is_planned_work() => (Tone::Warn, "Planned work"),
        Health::Ok => (Tone::Good, "Healthy"),
        Health::Degraded => (Tone::Warn, "Degraded"),
        _ => (Tone::Bad, "Failed"),
    }
}

/// Returns a label such as `running on web1`.
pub fn group_label(status: &Status, group: &GroupView) -> StateLabel {
    let on_node = group.node.as_ref().map(|node| format!(" on {node}")).unwrap_or_default();
    let is_partial = || status.group_members(group).any(|member| member.state != RunState::Started);
    let (tone, text) = match (group.health, &group.state) {
        (Some(GroupHealth::Disabled), _) => (Tone::Dim, "disabled".to_owned()),
        (Some(GroupHealth::Spare), _) => (Tone::Dim, "not needed".to_owned()),
        (Some(GroupHealth::Failed), RunState::Started) => (Tone::Bad, format!("keeps failing{on_node}")),
        (_, RunState::Started) if is_partial() => (Tone::Warn, format!("partly running{on_node}")),
        (_, RunState::Started) => (Tone::Good, format!("running{on_node}")),
        (_, state @ (RunState::Starting | RunState::Stopping)) => (Tone::Warn, format!("{state}{on_node}")),
        (Some(GroupHealth::Changing), _) => (Tone::Warn, "waiting to start".to_owned()),
        (_, RunState::Stopped) => (Tone::Bad, "not running".to_owned()),
        (_, state) => (Tone::Bad, format!("{state}{on_node}")),
    };

    match group.health {
        _ if status.is_in_maintenance(group) => (Tone::Warn, text + ", in maintenance"),
        Some(GroupHealth::Unmanaged) => (Tone::Warn, text + ", unmanaged"),
        _ => (tone, text),
    }
}

/// Returns the recorded failures of a resource, newest first.
pub fn resource_failures<'a>(status: &'a Status, resource: &'a ResourceView) -> impl Iterator<Item = &'a FailureView> {
    status.failures.iter().filter(|failure| failure.resource == resource.id)
}

/// Returns the label of a resource. Of the stopped members of a group, only one that has failed is highlighted.
pub fn resource_label(status: &Status, resource: &ResourceView) -> StateLabel {
    let (tone, text) = match &resource.state {
        RunState::Started => (Tone::Good, "running"),
        RunState::Stopped if resource.disabled => (Tone::Dim, "disabled"),
        RunState::Stopped if resource_failures(status, resource).next().is_some() => (Tone::Bad, "failed"),
        RunState::Stopped => (Tone::Dim, "stopped"),
        state @ (RunState::Starting | RunState::Stopping | RunState::Unknown) => (Tone::Warn, state.as_str()),
        state => (Tone::Bad, state.as_str()),
    };
    (tone, text.to_owned())
}

/// Returns a text such as `start failed on web1 (2 times): no such file`.
pub fn failure_text(failure: &FailureView) -> String {
    let times = if failure.count > 1 { format!(" ({} times)", failure.count) } else { String::new() };
    format!("{} failed on {}{times}: {}", failure.action, failure.node, failure.message)
}

/// Returns a label such as `online` or `drained`.
pub fn node_label(status: &Status, node: &NodeView) -> StateLabel {
    let lacks_link =
        !node.unservable.is_empty() || (node.local && node.links.iter().any(|link| is_unplugged(status, &link.name)));
    let is_ready = node.missing_agents.is_empty() && status.is_node_ready(&node.name);
    let (tone, text) = match node.state {
        _ if node.unclean => (Tone::Bad, "unclean, may still be running resources"),
        NodeState::Leaving if !node.shut_down => (Tone::Warn, "shutting down"),
        _ if node.cannot_write => (Tone::Bad, "cannot write its state"),
        _ if node.online && node.quarantined => (Tone::Warn, "in quarantine"),
        _ if node.online && node.standby => (Tone::Warn, "drained"),
        _ if node.online && lacks_link => (Tone::Bad, "online, a cable has no link"),
        _ if node.online && !is_ready => (Tone::Warn, "online, not ready"),
        _ if node.online => (Tone::Good, "online"),
        NodeState::Init | NodeState::Up | NodeState::Active => (Tone::Warn, "not a member"),
        _ if node.shut_down => (Tone::Dim, "shut down"),
        NodeState::NeverSeen => (Tone::Bad, "not seen yet"),
        NodeState::OneWay => (Tone::Bad, "not receiving our heartbeats"),
        _ => (Tone::Bad, "offline"),
    };

    if !status.maintenance.iter().any(|maintenance| maintenance.scope == node.name) {
        return (tone, text.to_owned());
    }
    let tone = if tone == Tone::Good { Tone::Warn } else { tone };
    (tone, format!("{text}, in maintenance"))
}

/// Returns true if the heartbeat path with this name has no link on the local node. A direct cable has none while the peer is
/// off, which does not count.
pub fn is_unplugged(status: &Status, path: &str) -> bool {
    status.unplugged.iter().any(|interface| path.split(' ').next() == Some(interface))
        && (!status.quorum
            || status.nodes.iter().any(|node| if node.local { !node.unservable.is_empty() } else { node.online }))
}

/// Returns the state of a heartbeat path to a node, such as `up, 0.2 ms`.
pub fn link_label(status: &Status, node: &NodeView, link: &LinkView) -> StateLabel {
    if is_unplugged(status, &link.name) {
        return if node.local {
            (Tone::Bad, "no link".into())
        } else {
            (Tone::Dim, format!("no link on {}", status.local))
        };
    }
    let is_up = link.state == LinkState::Up;
    let mut text = if is_up { "up" } else { "down" }.to_owned();
    if let Some(round_trip_us) = link.rtt_us.filter(|_| is_up) {
        text += &format!(", {:.1} ms", round_trip_us as f64 / 1e3);
    }
    if is_up && link.loss_permille > 0 {
        text += &format!(", {:.1} % loss", f64::from(link.loss_permille) / 10.0);
    }
    if let Some(error) = &link.error {
        text += &format!(", {error}");
    }

    match (is_up, node.shut_down) {
        (true, _) => (Tone::Good, text),
        (false, true) => (Tone::Dim, text),
        (false, false) => (Tone::Bad, text),
    }
}
