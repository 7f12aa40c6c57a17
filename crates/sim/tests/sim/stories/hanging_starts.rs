//! Drains and moves whose start hangs or fails on the other node (R-TAKE-22).

use crate::stories::cluster::{A, B, IP, TestCluster, address, group, ms, script};
use hearth_api::Request;
use hearth_sim::Act;
use hearth_sim::agent::AgentFault;

/// Returns a pair in which `a` is serving, and the start of `db` has this fault on `b`.
fn start_pair(fault: AgentFault) -> TestCluster {
    let mut cluster = TestCluster::new(2, vec![group(&["a"], vec![address(IP), script("db")])]).start_serving();
    cluster.set_agent_fault(B, "db", Some(fault));
    cluster
}

fn standby_request(node: &str, on: bool) -> Request {
    Request::NodeStandby { node: Some(node.into()), on, force: false, wait: false }
}

fn move_request(to: &str) -> Request {
    Request::Move { name: Some("db".into()), from: None, to: Some(to.into()), wait: false }
}

/// Harm: the daemon that has accepted a drain restarts, the start fails, and the service stays down beside a healthy node.
#[test]
fn a_drain_is_undone_whichever_daemon_restarts() {
    for (requester, restarted) in [(A, A), (B, B), (A, B)] {
        let mut cluster = start_pair(AgentFault::FailStart);
        cluster.set_agent_fault(A, "db", Some(AgentFault::Slow));
        cluster.request_and_wait(requester, standby_request("a", true));
        cluster.run(ms(200));
        [Act::Kill(restarted), Act::Start(restarted)].iter().for_each(|act| cluster.act(act));
        cluster.run(ms(10_000));
        assert!(cluster.is_running(A, "db") && !cluster.status(A).nodes[A].standby, "{}", cluster.report());
    }
}

/// Harm: long after a drain, a failure on the other node starts the service on a node that is being repaired.
#[test]
fn a_completed_drain_is_not_undone() {
    let mut cluster = start_pair(AgentFault::Slow);
    cluster.request_and_wait(A, standby_request("a", true));
    cluster.run(ms(3000));
    cluster.set_agent_fault(B, "db", Some(AgentFault::FailStart));
    cluster.act(&Act::ResourceDies { node: B, resource: "db".into() });
    cluster.run(ms(15_000));
    assert!(cluster.status(B).nodes[A].standby && !cluster.is_running(A, "db"), "{}", cluster.report());
}

/// Harm: the operator can only watch a start that never ends.
#[test]
fn an_operator_ends_a_start_that_never_finishes() {
    let commands = [
        (move_request("b"), move_request("a")),
        (move_request("b"), standby_request("b", true)),
        (standby_request("a", true), standby_request("a", false)),
    ];
    for (away, back) in commands {
        let mut cluster = start_pair(AgentFault::NeverStarts);
        cluster.request_and_wait(A, away);
        cluster.run(ms(10_000));
        assert!(!cluster.is_running(A, "db"));
        cluster.request_and_wait(A, back);
        cluster.wait_for(ms(3000), "the return of db", |cluster| cluster.is_running(A, "db"));
    }
}

/// Harm: `hearth stop` waits for ever, and the service stays down.
#[test]
fn a_shutdown_ends_a_start_that_never_finishes() {
    let mut cluster = start_pair(AgentFault::NeverStarts);
    cluster.request_and_wait(A, move_request("b"));
    cluster.run(ms(10_000));
    cluster.act(&Act::Stop(B));
    cluster.wait_for(ms(3000), "the return of db", |cluster| cluster.is_running(A, "db") && cluster.is_halted(B));
}

/// Harm: the service stays down beside the drained node, because a clean shutdown is not a fault.
#[test]
fn a_drain_is_undone_if_the_other_node_shuts_down_before_it_has_started_the_group() {
    let mut cluster = start_pair(AgentFault::NeverStarts);
    cluster.request_and_wait(A, standby_request("a", true));
    cluster.run(ms(500));
    cluster.act(&Act::Stop(B));
    cluster.wait_for(ms(10_000), "the return of db", |cluster| cluster.is_running(A, "db"));
}
