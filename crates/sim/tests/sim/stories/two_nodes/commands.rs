//! Operator commands in a pair (moves and orderly stops), and faults that interrupt them.

use crate::stories::cluster::*;
use crate::stories::two_nodes::faults::start_pair;
use hearth_api::{GroupSelector, Reply, Request};
use hearth_sim::agent::AgentFault;

const STANDBY: Request = Request::Standby { which: GroupSelector::All, wait: true };
const TAKEOVER: Request = Request::Takeover { which: GroupSelector::All, wait: true };

#[test]
fn a_planned_move_costs_milliseconds_and_never_has_two_owners() {
    let mut cluster = start_pair();
    let reply = cluster.request_and_wait(A, STANDBY);
    assert!(matches!(reply, Reply::Done { .. }), "{reply:?}");
    assert_eq!(cluster.owner(), Some(B));
    cluster.run(ms(3000));
    assert_eq!(cluster.owner(), Some(B));

    cluster.request_and_wait(A, TAKEOVER);
    assert_eq!(cluster.owner(), Some(A));

    cluster.request_and_wait(A, STANDBY);
    cluster.request_and_wait(B, Request::Failback { wait: true });
    assert_eq!(cluster.owner(), Some(A), "{}", cluster.report());
    cluster.assert_max_gap(PLANNED_GAP_MS);
}

#[test]
fn an_orderly_stop_hands_over_and_the_node_can_rejoin() {
    let mut cluster = start_pair();
    cluster.request(A, Request::Stop);
    cluster.wait_for(ms(1500), "a has stopped", |cluster| cluster.is_halted(A));
    cluster.run(ms(2000));
    assert_eq!(cluster.owner(), Some(B), "{}", cluster.report());
    cluster.assert_max_gap(PLANNED_GAP_MS);

    cluster.restart_measurement();
    cluster.start(A);
    cluster.run(ms(3000));
    cluster.assert_max_gap(0);

    let reply = cluster.request_and_wait(B, STANDBY);
    assert_eq!(cluster.owner(), Some(A), "{reply:?}\n{}", cluster.report());
}

#[test]
fn a_failed_start_goes_to_the_next_node_and_a_failed_stop_blocks() {
    let mut cluster = TestCluster::new(2, vec![group(&["a"], vec![address(IP), script("web")])]);
    cluster.set_agent_fault(A, "web", Some(AgentFault::FailStart));
    cluster.start_all();
    let on_b = |cluster: &TestCluster| cluster.owner() == Some(B) && cluster.is_running(B, "web");
    cluster.wait_for(ms(3000), "b has the group", on_b);
    cluster.run(ms(1000));
    cluster.assert_no_violations();
    assert!(!cluster.is_running(A, IP));

    cluster.set_agent_fault(B, "web", Some(AgentFault::FailStop));
    cluster.set_agent_fault(A, "web", None);
    cluster.request(A, Request::Clear { resource: None });
    cluster.run(ms(500));
    let reply = cluster.request_and_wait(B, STANDBY);
    assert!(matches!(reply, Reply::Failed { .. }), "{reply:?}\n{}", cluster.report());
    assert_ne!(cluster.owner(), Some(A), "{}", cluster.report());
}

/// R-JOIN-3: the node returns within deadtime of its last packet, so its peer has never declared it dead.
#[test]
fn a_node_that_restarts_right_after_an_orderly_stop_rejoins() {
    let mut cluster = start_pair();
    cluster.request(A, Request::Stop);
    cluster.wait_for(ms(1500), "a has stopped", |cluster| cluster.is_halted(A));

    cluster.run(ms(50));
    cluster.start(A);
    cluster.run(ms(2000));
    let reply = cluster.request_and_wait(B, STANDBY);
    assert_eq!(cluster.owner(), Some(A), "{reply:?}\n{}", cluster.report());
}

/// R-LEAVE-1, R-TAKE-1: only an admitted incarnation can report that its node runs nothing.
#[test]
fn a_daemon_stopped_before_its_admission_still_hands_over_and_exits() {
    let mut cluster = start_pair();
    cluster.power_off(A);
    cluster.run(ms(20));
    cluster.start(A);
    cluster.request(A, Request::Stop);
    cluster.wait_for(ms(3000), "a has stopped", |cluster| cluster.is_halted(A));
    cluster.wait_for(ms(1000), "b serves", |cluster| cluster.owner() == Some(B));
}

/// A pending command must get a reply even if the node that it depends on dies (R-LEDGER-9).
#[test]
fn a_command_whose_target_dies_gets_a_reply_instead_of_hanging() {
    let mut cluster = start_pair();
    cluster.request_and_wait(A, STANDBY);
    cluster.power_off(A);
    cluster.run(ms(100));

    let token = cluster.request(B, Request::Failback { wait: true });
    cluster.run(ms(2000));
    cluster.start(A);
    cluster.wait_for(ms(3000), "the reply", |cluster| cluster.reply_for(token).is_some());
    assert!(!matches!(cluster.reply_for(token), Some(Reply::Done { .. })), "{:?}", cluster.reply_for(token));
}
