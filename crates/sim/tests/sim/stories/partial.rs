//! Tests of a group whose last resource fails to start on every node.

use crate::stories::cluster::{A, B, IP, TestCluster, address, group, ms, script};
use hearth_sim::agent::AgentFault;
use hearth_types::ResourceSpec;

/// Returns a pair on which `report` has failed to start on both nodes, and the node that was tried last.
fn pair_with_broken_member(head: Vec<ResourceSpec>) -> (TestCluster, usize) {
    let groups = vec![group(&["a"], [head, vec![script("report")]].concat())];
    let mut cluster = TestCluster::with_layout(2, groups, |layout| {
        (layout.timing.keepalive, layout.timing.warntime, layout.timing.deadtime) = (ms(500), ms(1000), ms(2000));
    });

    [A, B].into_iter().for_each(|node| cluster.set_agent_fault(node, "report", Some(AgentFault::FailStart)));
    cluster.start_all();
    cluster.run(ms(8000));
    assert_eq!((cluster.status(A).failures.len(), cluster.owner()), (2, Some(B)), "{}", cluster.report());
    (cluster, B)
}

/// Harm: every retry of a broken report job moves the database to the other node.
#[test]
fn retries_happen_in_place_and_leave_the_healthy_members_running() {
    let (mut cluster, node) = pair_with_broken_member(vec![address(IP), script("db")]);
    let operations_on_a = cluster.operation_count(A);

    cluster.run(ms(100_000));
    cluster.set_agent_fault(node, "report", None);
    cluster.wait_for(ms(200_000), "a retry in place", |cluster| cluster.is_running(node, "report"));
    assert_eq!((cluster.operation_count(A), cluster.site.hosts[node].start_counts[&"db".into()]), (operations_on_a, 1));
}

#[test]
fn the_other_node_is_retried_after_an_hour() {
    let (cluster, _) = pair_with_broken_member(vec![address(IP), script("db")]);
    let status = cluster.status(A);
    let minutes =
        |node: &str| Some(status.failures.iter().find(|failure| failure.node == node)?.expires_in_ms? / 60_000);
    assert_eq!((minutes("a"), minutes("b")), (Some(59), Some(0)));
}

/// Harm: a group in which only the virtual IP is running is not retried on the other node, so a service that was
/// repaired there stays down for an hour.
#[test]
fn a_group_with_only_its_address_running_is_retried_on_the_other_node() {
    let (mut cluster, _) = pair_with_broken_member(vec![address(IP)]);
    cluster.set_agent_fault(A, "report", None);
    cluster.wait_for(ms(20_000), "a retry on the other node", |cluster| cluster.is_running(A, "report"));
}
