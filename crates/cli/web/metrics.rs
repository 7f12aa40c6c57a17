//! `/metrics`: the status as figures for Prometheus, in its text format 0.0.4.

use hearth_control::{RealState, Status};
use std::fmt::Write as _;

/// The figures of a cluster, or that nobody answers.
pub(crate) fn metrics(status: Result<&Status, &str>) -> String {
    let mut page = Page::default();
    page.family("hearth_up", "Whether hearthd answers on this node.");
    page.flag(&[], status.is_ok());
    let Ok(status) = status else { return page.0 };
    page.family("hearth_info", "Names and version; always 1.");
    let dc = status.dc.as_deref().unwrap_or_default();
    page.flag(
        &[("cluster", &status.cluster), ("node", &status.local), ("version", &status.version), ("coordinator", dc)],
        true,
    );
    page.family("hearth_health", "The state of the cluster: 1 for the one that it is in.");
    for health in ["ok", "degraded", "failed"] {
        page.flag(&[("health", health)], status.health == health);
    }
    page.family("hearth_quorum", "Whether the cluster can decide now.");
    page.flag(&[], status.quorum);
    page.family("hearth_notes", "Sentences that an administrator should read in the status.");
    page.value(&[], status.notes.len() as f64);
    page.family("hearth_maintenance", "What is in maintenance: all, a node or a group; always 1.");
    for one in &status.maintenance {
        page.flag(&[("of", &one.of)], true);
    }
    nodes(&mut page, status);
    links(&mut page, status);
    groups(&mut page, status);
    real_servers(&mut page, status);
    rest(&mut page, status);
    page.drop_empty();
    page.0
}

fn nodes(page: &mut Page, status: &Status) {
    page.family("hearth_node_online", "Whether a node is a member.");
    for node in &status.nodes {
        page.flag(&[("node", &node.name)], node.online);
    }
    page.family("hearth_node_standby", "Whether an operator has put a node into standby.");
    for node in &status.nodes {
        page.flag(&[("node", &node.name)], node.standby);
    }
    page.family("hearth_node_unclean", "Whether what a node ran may still be active there.");
    for node in &status.nodes {
        page.flag(&[("node", &node.name)], node.unclean);
    }
    page.family("hearth_node_silence_seconds", "Time since another node was last heard.");
    for node in &status.nodes {
        if let Some(heard) = node.heard_ms {
            page.value(&[("node", &node.name)], heard as f64 / 1e3);
        }
    }
}

fn links(page: &mut Page, status: &Status) {
    let links = || status.nodes.iter().flat_map(|node| node.links.iter().map(move |link| (node, link)));
    page.family("hearth_link_up", "Whether a heartbeat path works; under this node's name: its own interface.");
    for (node, link) in links() {
        page.flag(&[("node", &node.name), ("link", &link.name)], link.state == "up");
    }
    page.family("hearth_link_loss_ratio", "Lost heartbeats of the last thousand.");
    for (node, link) in links().filter(|(node, _)| !node.local) {
        page.value(&[("node", &node.name), ("link", &link.name)], f64::from(link.loss_permille) / 1e3);
    }
    page.family("hearth_link_round_trip_seconds", "Round trip of a heartbeat path.");
    for (node, link) in links() {
        if let Some(round_trip) = link.rtt_us {
            page.value(&[("node", &node.name), ("link", &link.name)], round_trip as f64 / 1e6);
        }
    }
}

fn groups(page: &mut Page, status: &Status) {
    page.family("hearth_group_running", "Whether a group runs on some node.");
    for group in &status.groups {
        page.flag(&[("group", &group.id)], group.state == "started");
    }
    page.family("hearth_group_wanted", "Whether a group should run: 0 if it is disabled or a spare instance.");
    for group in &status.groups {
        page.flag(&[("group", &group.id)], group.is_wanted());
    }
    page.family("hearth_group_info", "The name that haresources gives a group; always 1.");
    for (group, name) in status.groups.iter().filter_map(|group| Some((group, group.name.as_ref()?))) {
        page.flag(&[("group", &group.id), ("name", name)], true);
    }
    page.family("hearth_group_owner", "The node on which a group runs; always 1.");
    for group in status.groups.iter().filter(|group| group.state == "started") {
        if let Some(node) = &group.node {
            page.flag(&[("group", &group.id), ("node", node)], true);
        }
    }
    page.family("hearth_group_served_ratio", "Share of a time in which a group ran, as this node saw it.");
    for served in &status.served {
        for (window, share) in [("day", served.day), ("month", served.month), ("year", served.year)] {
            page.value(&[("group", &served.group), ("window", window)], share);
        }
    }
    page.family("hearth_group_served_since_timestamp_seconds", "When counting began: no share is of a time before.");
    for served in &status.served {
        page.value(&[("group", &served.group)], served.since_ms as f64 / 1e3);
    }
    page.family("hearth_resource_running", "Whether a resource runs on some node.");
    for resource in &status.resources {
        let labels = [("resource", &*resource.id), ("group", &resource.group), ("agent", &resource.agent)];
        page.flag(&labels, resource.state == "started");
    }
}

fn real_servers(page: &mut Page, status: &Status) {
    page.family("hearth_real_server_up", "Whether a real server gets connections of a virtual one.");
    for one in status.directors.iter().flat_map(|director| &director.virtual_servers) {
        for real in &one.real_servers {
            let is_up = matches!(real.state, RealState::Up | RealState::Unchecked);
            page.flag(&[("service", &one.service), ("server", &real.address)], is_up);
        }
    }
}

fn rest(page: &mut Page, status: &Status) {
    page.family("hearth_failed_operations", "Failures on record, until they are cleared or forgotten.");
    for failure in &status.failures {
        let labels = [("resource", &*failure.resource), ("node", &failure.node), ("action", &failure.action)];
        page.value(&labels, f64::from(failure.count));
    }
    page.family("hearth_ping_reached", "Whether a ping node answers this node.");
    for ping in &status.pings {
        page.flag(&[("ping", &ping.name)], ping.reached);
    }
    page.family("hearth_fence_device_works", "Whether a fence device would work, by its last answer.");
    for device in status.fencing.iter().flat_map(|fencing| &fencing.devices) {
        if let Some(works) = device.works {
            page.flag(&[("device", &device.name)], works);
        }
    }
}

#[derive(Debug, Default)]
struct Page(String);

impl Page {
    /// Begins a gauge. The next values are its own.
    fn family(&mut self, name: &str, help: &str) {
        self.drop_empty();
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} gauge");
    }

    /// A family without values would be a comment about nothing.
    fn drop_empty(&mut self) {
        if let Some(empty) = self.0.rfind("# HELP").filter(|at| self.0[*at..].lines().count() == 2) {
            self.0.truncate(empty);
        }
    }

    fn flag(&mut self, labels: &[(&str, &str)], is_so: bool) {
        self.value(labels, f64::from(u8::from(is_so)));
    }

    fn value(&mut self, labels: &[(&str, &str)], value: f64) {
        let name = self.0.rfind("# TYPE ").map_or("", |at| self.0[at + 7..].split(' ').next().unwrap_or_default());
        let mut line = name.to_owned();
        for (at, (label, text)) in labels.iter().enumerate() {
            let _ = write!(line, "{}{label}=\"{}\"", if at == 0 { '{' } else { ',' }, escaped(text));
        }
        let end = if labels.is_empty() { "" } else { "}" };
        let _ = writeln!(self.0, "{line}{end} {value}");
    }
}

fn escaped(text: &str) -> String {
    text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use hearth_control::{GroupView, Reply};

    fn status() -> Status {
        let text = include_str!("../../../tests/cli/replies/healthy.json");
        let Ok(Reply::Status { mut status }) = serde_json::from_str(text) else { panic!("no status") };
        let (node, other) = (status.local.clone(), status.groups[0].clone());
        status.health = "failed".into();
        status.nodes.truncate(2);
        status.nodes.iter_mut().for_each(|node| node.links.clear());
        (status.nodes[1].name, status.nodes[1].heard_ms) = ("b".into(), Some(2500));
        (status.groups[0].id, status.groups[0].node) = ("web::\"x\"\\\n".into(), Some(node));
        status.groups.push(GroupView { id: "db".into(), state: "stopped".into(), node: None, ..other });
        *status
    }

    #[test]
    fn every_name_is_a_label_and_what_is_not_known_is_left_out() {
        let text = metrics(Ok(&status()));
        for line in [
            "hearth_up 1",
            "hearth_health{health=\"ok\"} 0",
            "hearth_health{health=\"failed\"} 1",
            "hearth_node_silence_seconds{node=\"b\"} 2.5",
            "hearth_group_owner{group=\"web::\\\"x\\\"\\\\\\n\",node=\"h1\"} 1",
            "hearth_group_running{group=\"db\"} 0",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is not in\n{text}");
        }
        assert!(!text.contains("hearth_link_up"), "a family without values:\n{text}");
    }

    #[test]
    fn a_dead_daemon_is_a_figure_too() {
        let text = metrics(Err("no daemon"));
        assert!(text.ends_with("hearth_up 0\n"), "{text}");
    }
}
