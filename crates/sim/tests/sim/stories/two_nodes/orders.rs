//! What people order of a pair: moves and orderly stops, and what comes between.

use crate::stories::cluster::*;
use crate::stories::two_nodes::faults::pair;
use hearth_control::{Reply, Request, Which};
use hearth_sim::agent::Flaw;

const STANDBY: Request = Request::Standby { which: Which::All, wait: true };
const TAKEOVER: Request = Request::Takeover { which: Which::All, wait: true };

#[test]
fn a_planned_move_costs_milliseconds_and_never_has_two_owners() {
    let mut cluster = pair();
    let said = cluster.ask(A, STANDBY);
    assert!(matches!(said, Reply::Done { .. }), "{said:?}");
    assert_eq!(cluster.owner(), Some(B));
    cluster.run(ms(3000));
    assert_eq!(cluster.owner(), Some(B));
    cluster.ask(A, TAKEOVER);
    assert_eq!(cluster.owner(), Some(A));
    cluster.ask(A, STANDBY);
    cluster.ask(B, Request::Failback { wait: true });
    assert_eq!(cluster.owner(), Some(A), "{}", cluster.story());
    cluster.fine(PLANNED);
}

#[test]
fn an_orderly_stop_hands_over_and_the_machine_can_come_back() {
    let mut cluster = pair();
    cluster.request(A, Request::Stop);
    cluster.run_to(ms(1500), "a has stopped", |cluster| cluster.halted(A));
    cluster.run(ms(2000));
    assert_eq!(cluster.owner(), Some(B), "{}", cluster.story());
    cluster.fine(PLANNED);
    cluster.watch();
    cluster.start(A);
    cluster.run(ms(3000));
    cluster.fine(0);
    let said = cluster.ask(B, STANDBY);
    assert_eq!(cluster.owner(), Some(A), "{said:?}\n{}", cluster.story());
}

#[test]
fn a_failed_start_goes_to_the_next_node_and_a_failed_stop_blocks() {
    let mut cluster = Cluster::new(2, vec![group(&["a"], vec![address(IP), script("web")])]);
    cluster.agent(A, "web", Some(Flaw::FailStart));
    cluster.start_all();
    let on_b = |cluster: &Cluster| cluster.owner() == Some(B) && cluster.runs(B, "web");
    cluster.run_to(ms(3000), "b has the group", on_b);
    cluster.run(ms(1000));
    cluster.sound();
    assert!(!cluster.runs(A, IP));
    cluster.agent(B, "web", Some(Flaw::FailStop));
    cluster.agent(A, "web", None);
    cluster.request(A, Request::Clear { resource: None });
    cluster.run(ms(500));
    let said = cluster.ask(B, STANDBY);
    assert!(matches!(said, Reply::Failed { .. }), "{said:?}\n{}", cluster.story());
    assert_ne!(cluster.owner(), Some(A), "{}", cluster.story());
}

/// R-JOIN-3: within deadtime of its last packet nobody has seen it die.
#[test]
fn a_machine_that_stopped_in_order_and_is_started_at_once_takes_part_again() {
    let mut cluster = pair();
    cluster.request(A, Request::Stop);
    cluster.run_to(ms(1500), "a has stopped", |cluster| cluster.halted(A));
    cluster.run(ms(50));
    cluster.start(A);
    cluster.run(ms(2000));
    let said = cluster.ask(B, STANDBY);
    assert_eq!(cluster.owner(), Some(A), "{said:?}\n{}", cluster.story());
}

/// R-LEAVE-1, R-TAKE-1: only an admitted run can report that nothing runs there.
#[test]
fn a_machine_that_is_stopped_before_its_new_run_was_admitted_still_hands_over_and_ends() {
    let mut cluster = pair();
    cluster.power_off(A);
    cluster.run(ms(20));
    cluster.start(A);
    cluster.request(A, Request::Stop);
    cluster.run_to(ms(3000), "a has stopped", |cluster| cluster.halted(A));
    cluster.run_to(ms(1000), "b serves", |cluster| cluster.owner() == Some(B));
}

/// R-LEDGER-9
#[test]
fn an_order_whose_target_dies_is_answered_and_not_waited_for_for_ever() {
    let mut cluster = pair();
    cluster.ask(A, STANDBY);
    cluster.power_off(A);
    cluster.run(ms(100));
    let token = cluster.request(B, Request::Failback { wait: true });
    cluster.run(ms(2000));
    cluster.start(A);
    cluster.run_to(ms(3000), "an answer", |cluster| cluster.answered(token).is_some());
    assert!(!matches!(cluster.answered(token), Some(Reply::Done { .. })), "{:?}", cluster.answered(token));
}
