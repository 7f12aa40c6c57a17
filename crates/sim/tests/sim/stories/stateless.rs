//! Stateless services among three nodes that cannot fence each other.

use crate::stories::cluster::{A, B, C, IP, TestCluster, address, group, ms, script};
use hearth_api::{GroupSelector, Reply, Request, ResourceAction};
use hearth_sim::agent::AgentFault;
use hearth_types::ResourceSpec;

fn stateless_script(name: &str) -> ResourceSpec {
    ResourceSpec { exclusive_objects: Default::default(), ..script(name) }
}

#[test]
fn only_a_stateless_service_fails_over_without_fencing() {
    let groups =
        vec![group(&["a", "b"], vec![address(IP), stateless_script("proxy")]), group(&["a"], vec![script("db")])];
    let mut cluster = TestCluster::new(3, groups).start_serving();

    cluster.power_off(A);
    cluster.wait_for(ms(3000), "the failover", |cluster| cluster.owner() == Some(B) && cluster.is_running(B, "proxy"));
    cluster.run(ms(3000));
    let states: Vec<_> = cluster.status(B).groups.into_iter().map(|group| group.state).collect();
    assert_eq!((states, cluster.nodes_running("db")), (vec!["started".into(), "blocked".into()], vec![]));
}

#[test]
fn a_planned_move_still_stops_a_stateless_service_first() {
    let groups = vec![group(&["a"], vec![address(IP)]), group(&["a", "b"], vec![stateless_script("proxy")])];
    let mut cluster = TestCluster::new(3, groups).start_serving();
    cluster.set_agent_fault(A, "proxy", Some(AgentFault::Slow));
    cluster.request(A, Request::Standby { which: GroupSelector::Groups(vec!["proxy".into()]), wait: true });
    cluster.wait_for(ms(3000), "the move", |cluster| cluster.is_running(B, "proxy"));
    assert!(!cluster.is_running(A, "proxy"), "{}", cluster.report());
}

fn cluster_with_proxy() -> TestCluster {
    TestCluster::new(3, vec![group(&["a", "b"], vec![address(IP), stateless_script("proxy")])]).start_serving()
}

fn proxy_request(action: ResourceAction) -> Request {
    Request::Resource { action, name: "proxy".into(), wait: true }
}

/// Harm: the command stops the service, and then waits for ever for its stop on the dead node.
#[test]
fn a_lost_node_blocks_no_restart_stop_or_start() {
    let mut cluster = cluster_with_proxy();
    cluster.power_off(A);
    cluster.wait_for(ms(3000), "the failover", |cluster| cluster.is_running(B, "proxy"));
    cluster.run(ms(200));

    for (action, runs) in
        [(ResourceAction::Restart, true), (ResourceAction::Stop, false), (ResourceAction::Start, true)]
    {
        let reply = cluster.request_and_wait(B, proxy_request(action));
        assert!(matches!(reply, Reply::Done { .. }), "{action:?}: {reply:?}");
        assert_eq!(cluster.is_running(B, "proxy"), runs, "{action:?}");
        let state = cluster.status(B).resources.remove(1).state;
        assert_eq!(state, if runs { "started" } else { "stopped" });
    }
}

/// Harm: the service stays down after the failover, because its restart has never completed.
#[test]
fn a_node_that_dies_during_a_restart_does_not_keep_the_service_stopped() {
    let mut cluster = cluster_with_proxy();
    cluster.set_agent_fault(A, "proxy", Some(AgentFault::Slow));
    cluster.request(C, proxy_request(ResourceAction::Restart));
    cluster.wait_for(ms(1000), "the stop", |cluster| cluster.status(A).resources[1].state == "stopping");
    cluster.power_off(A);
    cluster.wait_for(ms(4000), "the failover", |cluster| cluster.is_running(B, "proxy"));
}
