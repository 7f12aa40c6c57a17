//! Scripts that are slow, or that break while their service is running (R-TAKE-8).

use crate::stories::cluster::*;
use hearth_api::{GroupSelector, Request};
use hearth_sim::agent::AgentFault;

fn cluster_with_fault(fault: AgentFault) -> TestCluster {
    let mut cluster = TestCluster::new(2, vec![group(&["a"], vec![address(IP), script("db")])]).start_serving();
    [A, B].into_iter().for_each(|node| cluster.set_agent_fault(node, "db", Some(fault)));
    cluster
}

fn move_from_a(cluster: &mut TestCluster) {
    cluster.request(A, Request::Standby { which: GroupSelector::Groups(vec![IP.into()]), wait: true });
}

#[test]
fn every_node_reports_a_slow_stop_and_start_until_they_have_finished() {
    let mut cluster = cluster_with_fault(AgentFault::Overruns);
    move_from_a(&mut cluster);
    for action in ["stop", "start"] {
        let text = format!("the {action} of db is taking longer than 1s");
        cluster.wait_for(ms(4000), &text, |cluster| {
            [A, B].iter().all(|node| cluster.status(*node).summary.contains(&text))
        });
    }
    cluster.run(ms(1500));
    assert_eq!(cluster.nodes_running("db"), [B]);
    assert!(cluster.has_event(A, "resource-delayed") && !cluster.status(A).summary.contains("longer"));
    cluster.assert_healthy();
}

#[test]
fn a_service_with_a_broken_script_does_not_move_after_a_restart_of_the_daemon() {
    let mut cluster = cluster_with_fault(AgentFault::BreaksAfterStart);
    cluster.kill(A);
    cluster.start(A);
    cluster.run(ms(1000));
    move_from_a(&mut cluster);
    cluster.run(ms(3000));
    assert!(cluster.has_event(A, "stop-failed"), "{}", cluster.report());
    assert_eq!(cluster.nodes_running("db"), [A]);
    cluster.assert_no_violations();
}

/// Harm: a node that lacks a script broadcasts the script's password; or the DC does not learn that the script is missing.
#[test]
fn a_missing_script_is_reported_without_its_arguments() {
    use crate::stories::cluster::{A, B, IP, TestCluster, address, group, ms, script};
    let name = "share::ops::walnut";
    for lacking in [A, B] {
        let mut cluster = TestCluster::new(2, vec![group(&["a"], vec![address(IP), script(name)])]);
        cluster.start_all();
        cluster.run(ms(3000));
        cluster
            .feed_input(lacking, hearth_controller::Input::AddressInterface { resource: name.into(), interface: None });
        cluster.run(ms(1000));
        assert_eq!(cluster.last_heartbeat(lacking).unwrap().unservable_resources, ["share::".into()]);
        let state = cluster.site.hosts[A].controller.as_ref().unwrap().cluster_state().unwrap();
        assert!(state.nodes[&cluster.site.layout.names[lacking]].unservable_resources.contains(&name.into()));
    }
}
