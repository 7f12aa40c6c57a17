//! `/metrics`: the status as Prometheus metrics.

use crate::exposition::MetricsWriter;
use hearth_api::{Counters, GroupHealth, Health, LinkState, OUTAGE_BUCKETS_MS, RealServerState, RunState, Status};
use std::collections::BTreeMap;
use std::collections::BTreeSet;

/// Returns all metrics in the Prometheus text format. `status` is `None` if the daemon does not respond. `is_stopped`
/// is true if an operator stopped the daemon.
pub(crate) fn metrics(status: Option<&Status>, is_stopped: bool) -> String {
    let mut page = MetricsWriter::default();
    page.gauge("hearth_up", "Whether hearthd responds on this node.");
    page.write_flag(&[], status.is_some());
    page.gauge("hearth_stopped", "Whether an operator has stopped hearthd on this node since it booted.");
    page.write_flag(&[], is_stopped);

    let Some(status) = status else { return page.into_string() };
    page.gauge("hearth_info", "Cluster name, node name, version and coordinating node; always 1.");
    let dc = status.dc.as_deref().unwrap_or_default();
    page.write_flag(
        &[("cluster", &status.cluster), ("node", &status.local), ("version", &status.version), ("coordinator", dc)],
        true,
    );

    page.gauge("hearth_health", "Health of the cluster: 1 for the current state, 0 for the others.");
    for health in [Health::Ok, Health::Degraded, Health::Failed] {
        page.write_flag(&[("health", health.as_str())], status.health == health);
    }
    page.gauge(
        "hearth_degradation_planned",
        "Whether operator commands are the only reason why the cluster is not healthy.",
    );
    page.write_flag(&[], !status.is_free_of_faults() && status.is_planned_work());

    page.gauge("hearth_quorum", "Whether the cluster has quorum.");
    page.write_flag(&[], status.quorum);
    page.gauge("hearth_notes", "Number of notes in the status.");
    page.value(&[], status.notes.len() as f64);
    page.gauge("hearth_maintenance", "Scope of maintenance mode: all, a node or a group; always 1.");
    for entry in &status.maintenance {
        page.write_flag(&[("of", &entry.scope)], true);
    }

    write_nodes(&mut page, status);
    write_links(&mut page, status);
    write_groups(&mut page, status);
    write_replicas(&mut page, status);
    write_real_servers(&mut page, status);
    write_checks(&mut page, status);
    if let Some(counters) = &status.counters {
        write_counters(&mut page, status, counters);
    }
    page.into_string()
}

fn write_nodes(page: &mut MetricsWriter, status: &Status) {
    page.gauge("hearth_node_online", "Whether a node is a cluster member.");
    for node in &status.nodes {
        page.write_flag(&[("node", &node.name)], node.online);
    }

    page.gauge("hearth_node_standby", "Whether an operator has drained a node with hearth node drain.");
    for node in &status.nodes {
        page.write_flag(&[("node", &node.name)], node.standby);
    }

    page.gauge("hearth_node_stopped", "Whether a node was shut down cleanly and has not rejoined.");
    for node in &status.nodes {
        page.write_flag(&[("node", &node.name)], node.shut_down);
    }

    page.gauge("hearth_node_unclean", "Whether resources may still be running on a lost node.");
    for node in &status.nodes {
        page.write_flag(&[("node", &node.name)], node.unclean);
    }

    page.gauge("hearth_node_silence_seconds", "Time since the last heartbeat from another node.");
    for node in &status.nodes {
        if let Some(silence_ms) = node.heard_ms {
            page.value(&[("node", &node.name)], silence_ms as f64 / 1e3);
        }
    }
}

fn write_links(page: &mut MetricsWriter, status: &Status) {
    let links = || status.nodes.iter().flat_map(|node| node.links.iter().map(move |link| (node, link)));
    page.gauge("hearth_link_up", "Whether a heartbeat path is up; for the local node, whether its interface is up.");
    for (node, link) in links() {
        page.write_flag(&[("node", &node.name), ("link", &link.name)], link.state == LinkState::Up);
    }

    page.gauge("hearth_link_loss_ratio", "Fraction of the last 1,000 heartbeats that were lost.");
    for (node, link) in links().filter(|(node, _)| !node.local) {
        page.value(&[("node", &node.name), ("link", &link.name)], f64::from(link.loss_permille) / 1e3);
    }

    page.gauge("hearth_link_round_trip_seconds", "Round-trip time of a heartbeat path.");
    for (node, link) in links() {
        if let Some(round_trip) = link.rtt_us {
            page.value(&[("node", &node.name), ("link", &link.name)], round_trip as f64 / 1e6);
        }
    }
}

fn write_groups(page: &mut MetricsWriter, status: &Status) {
    page.gauge("hearth_group_running", "Whether a group is running on any node.");
    for group in &status.groups {
        page.write_flag(
            &[("group", &group.id)],
            group.state == RunState::Started && group.health != Some(GroupHealth::Failed),
        );
    }

    page.gauge("hearth_group_wanted", "Whether a group should run: 0 if it is disabled or a spare instance.");
    for group in &status.groups {
        page.write_flag(&[("group", &group.id)], group.is_wanted());
    }

    page.gauge("hearth_group_downtime_planned", "Whether a group is not running because of an operator command.");
    let planned =
        BTreeSet::from_iter(status.findings.iter().filter(|it| it.is_planned).filter_map(|it| it.group.as_ref()));
    for group in &status.groups {
        page.write_flag(&[("group", &group.id)], !group.is_wanted() || planned.contains(&group.id));
    }

    page.gauge("hearth_group_protected", "Whether a running group would survive the loss of any one node.");
    for group in status.groups.iter().filter(|group| group.state == RunState::Started) {
        page.write_flag(&[("group", &group.id)], status.quorum && group.unsurvivable_loss().is_none());
    }

    page.gauge("hearth_group_info", "Name of a group in haresources; always 1.");
    for (group, name) in status.groups.iter().filter_map(|group| Some((group, group.name.as_ref()?))) {
        page.write_flag(&[("group", &group.id), ("name", name)], true);
    }

    page.gauge("hearth_group_owner", "Node on which a group is running; always 1.");
    for group in status.groups.iter().filter(|group| group.state == RunState::Started) {
        if let Some(node) = &group.node {
            page.write_flag(&[("group", &group.id), ("node", node)], true);
        }
    }

    page.gauge("hearth_group_served_ratio", "Availability of a group during a time window, as observed by this node.");
    for availability in &status.availability {
        for (window, ratio) in [("day", availability.day), ("month", availability.month), ("year", availability.year)] {
            page.value(&[("group", &availability.group), ("window", window)], ratio);
        }
    }
    page.gauge("hearth_group_served_since_timestamp_seconds", "Time at which the measurement of availability began.");
    for availability in &status.availability {
        page.value(&[("group", &availability.group)], availability.since_ms as f64 / 1e3);
    }

    page.gauge("hearth_resource_running", "Whether a resource is running on any node.");
    for resource in &status.resources {
        let labels = [("resource", &*resource.id), ("group", &resource.group), ("agent", &resource.agent)];
        page.write_flag(&labels, resource.state == RunState::Started);
    }
}

fn write_replicas(page: &mut MetricsWriter, status: &Status) {
    let copies = || status.replication.iter().flat_map(|view| view.nodes.iter().map(move |copy| (view, copy)));
    page.gauge("hearth_replica_in_sync", "Whether a node has every acknowledged write of a replicated database.");
    for (view, copy) in copies() {
        page.write_flag(&[("resource", &view.resource), ("node", &copy.node)], copy.in_sync);
    }

    page.gauge("hearth_replica_lag_bytes", "Approximate amount of log that a connected replica has not stored yet.");
    for (view, copy) in copies() {
        if let Some(lag) = copy.lag_bytes {
            page.value(&[("resource", &view.resource), ("node", &copy.node)], lag as f64);
        }
    }
}

fn write_real_servers(page: &mut MetricsWriter, status: &Status) {
    page.gauge("hearth_real_server_up", "Whether a real server receives connections from a virtual server.");
    for virtual_server in status.directors.iter().flat_map(|director| &director.virtual_servers) {
        for real_server in &virtual_server.real_servers {
            let is_up = matches!(real_server.state, RealServerState::Up | RealServerState::Unchecked);
            page.write_flag(&[("service", &virtual_server.service), ("server", &real_server.address)], is_up);
        }
    }
}

fn write_checks(page: &mut MetricsWriter, status: &Status) {
    page.gauge("hearth_failed_operations", "Recorded failures that have not been cleared and have not expired.");
    for failure in &status.failures {
        let labels = [("resource", &*failure.resource), ("node", &failure.node), ("action", &failure.action)];
        page.value(&labels, f64::from(failure.count));
    }

    page.gauge("hearth_ping_reached", "Whether a ping node responds to this node.");
    for ping in &status.pings {
        page.write_flag(&[("ping", &ping.name)], ping.reached);
    }

    page.gauge("hearth_fence_device_works", "Whether the last check of a fence device succeeded.");
    for device in status.fencing.iter().flat_map(|fencing| &fencing.devices) {
        if let Some(works) = device.works {
            page.write_flag(&[("device", &device.name)], works);
        }
    }
}

/// Writes the counters. Every series starts at 0, because `increase()` does not see the first value of a new series.
fn write_counters(page: &mut MetricsWriter, status: &Status, counters: &Counters) {
    page.counter("hearth_failovers_total", "Times that a group was started on another node because of a fault.");
    for group in &status.groups {
        let count = counters.failovers.iter().find(|entry| entry.group == group.id).map_or(0, |entry| entry.count);
        page.value(&[("group", &group.id)], count as f64);
    }

    page.counter("hearth_fences_total", "Attempts of this node to fence another node, by result.");
    for node in status.nodes.iter().filter(|node| !node.local) {
        let counts = counters.fences.iter().find(|entry| entry.node == node.name).cloned().unwrap_or_default();
        page.value(&[("node", &node.name), ("result", "success")], counts.succeeded as f64);
        page.value(&[("node", &node.name), ("result", "failure")], counts.failed as f64);
    }

    page.counter("hearth_resource_failures_total", "Failed operations of a resource on any node.");
    for resource in &status.resources {
        let mut counts = BTreeMap::from([("start", 0), ("stop", 0), ("monitor", 0)]);
        let failures = counters.failures.iter().filter(|entry| entry.resource == resource.id);
        counts.extend(failures.map(|entry| (&*entry.action, entry.count)));
        for (action, count) in counts {
            page.value(&[("resource", &resource.id), ("action", action)], count as f64);
        }
    }

    page.histogram("hearth_outage_duration_seconds", "Duration of the finished outages of a group, including moves.");
    for group in &status.groups {
        let outages = counters.outages.iter().find(|entry| entry.group == group.id).cloned().unwrap_or_default();
        let bounds = OUTAGE_BUCKETS_MS.map(|ms| (ms as f64 / 1e3).to_string());
        for (bound, count) in bounds.iter().map(String::as_str).zip(outages.buckets).chain([("+Inf", outages.count)]) {
            page.write_series("_bucket", &[("group", &group.id), ("le", bound)], count as f64);
        }
        page.write_series("_sum", &[("group", &group.id)], outages.sum_ms as f64 / 1e3);
        page.write_series("_count", &[("group", &group.id)], outages.count as f64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hearth_api::{GroupView, ReplicaView, ReplicationView, Reply};

    fn status() -> Status {
        let text = include_str!("../../../../tests/cargo/cli/replies/healthy.json");
        let Ok(Reply::Status { mut status }) = serde_json::from_str(text) else { panic!("no status") };
        let (node, template) = (status.local.clone(), status.groups[0].clone());
        status.health = "failed".into();
        status.nodes.truncate(2);
        status.nodes.iter_mut().for_each(|node| node.links.clear());
        (status.nodes[1].name, status.nodes[1].heard_ms) = ("b".into(), Some(2500));
        (status.groups[0].id, status.groups[0].node) = ("web::\"x\"\\\n".into(), Some(node));
        status.groups.push(GroupView { id: "db".into(), state: "stopped".into(), node: None, ..template });
        *status
    }

    #[test]
    fn names_are_escaped_as_labels_and_empty_families_are_omitted() {
        let text = metrics(Some(&status()), false);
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
        assert!(!text.contains("hearth_link_up"), "a family without samples was written:\n{text}");
    }

    /// Harm: a disconnected replica shows a lag of zero.
    #[test]
    fn only_a_connected_replica_has_a_lag() {
        let copy = |node: &str, lag_bytes: Option<u64>| ReplicaView {
            node: node.into(),
            in_sync: lag_bytes.is_some(),
            lag_bytes,
            ..Default::default()
        };
        let nodes = vec![copy("b", Some(1 << 20)), copy("c", None)];
        let replication = vec![ReplicationView { resource: "db".into(), nodes, ..Default::default() }];
        let text = metrics(Some(&Status { replication, ..status() }), false);
        assert_eq!(
            Vec::from_iter(text.lines().filter(|line| line.starts_with("hearth_replica_"))),
            [
                "hearth_replica_in_sync{resource=\"db\",node=\"b\"} 1",
                "hearth_replica_in_sync{resource=\"db\",node=\"c\"} 0",
                "hearth_replica_lag_bytes{resource=\"db\",node=\"b\"} 1048576",
            ]
        );
    }

    #[test]
    fn dead_daemon_is_reported_as_a_metric() {
        let text = metrics(None, false);
        assert!(text.contains("\nhearth_up 0\n") && text.ends_with("\nhearth_stopped 0\n"), "{text}");
    }
}
