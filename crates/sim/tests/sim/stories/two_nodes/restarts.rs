//! Daemons and machines of a pair that go away and come back.

use crate::stories::cluster::*;
use crate::stories::two_nodes::faults::pair;
use hearth_sim::Act;

#[test]
fn a_killed_daemon_that_is_restarted_costs_the_service_nothing() {
    let mut cluster = pair();
    cluster.kill(A);
    cluster.run(ms(150));
    cluster.start(A);
    cluster.run(ms(3000));
    assert_eq!(cluster.owner(), Some(A), "{}", cluster.story());
    cluster.fine(0);
    assert_eq!(cluster.touched(A), 1, "started once\n{}", cluster.story());
}

#[test]
fn a_killed_daemon_that_never_comes_back_leaves_no_second_owner() {
    let mut cluster = pair();
    cluster.kill(A);
    cluster.run_to(ms(600), "b serves", |cluster| cluster.owner() == Some(B));
    cluster.run(ms(2000));
    cluster.fine(530);
}

/// R-MEM-5, R-MEM-6: the pause is judged first, and the higher epoch that left this node out ends what it holds at once.
#[test]
fn two_owners_after_thaw() {
    let mut cluster = pair();
    cluster.freeze(A);
    cluster.run(ms(2500));
    assert_eq!(cluster.owner(), Some(B), "{}", cluster.story());
    cluster.fine(530);
    cluster.watch();
    cluster.thaw(A);
    cluster.run(ms(3000));
    assert_eq!(cluster.owner(), Some(B), "{}", cluster.story());
    cluster.fine(0);
}

#[test]
fn a_lone_machine_starts_after_initdead_and_the_second_joins_it() {
    let mut cluster = Cluster::new(2, vec![group(&["a"], vec![address(IP)])]);
    cluster.start(B);
    cluster.run_to(ms(2300), "b serves alone", |cluster| cluster.owner() == Some(B));
    cluster.watch();
    cluster.start(A);
    cluster.run(ms(3000));
    assert_eq!(cluster.owner(), Some(B));
    cluster.fine(0);
    cluster.power_off(B);
    cluster.run_to(ms(700), "a serves", |cluster| cluster.owner() == Some(A));
    cluster.fine(530);
}

#[test]
fn both_machines_come_back_after_a_power_cut() {
    let mut cluster = pair();
    [A, B].into_iter().for_each(|node| cluster.power_off(node));
    cluster.run(ms(1000));
    cluster.start(A);
    cluster.run(ms(30));
    cluster.start(B);
    cluster.run_to(ms(1500), "somebody serves", |cluster| cluster.owner().is_some());
    cluster.watch();
    cluster.run(ms(5000));
    cluster.fine(0);
}

/// R-TAKE-6, R-LEASE-8: the peer came up alone meanwhile, and nothing was cut.
#[test]
fn a_daemon_that_was_away_for_longer_than_its_lease_asks_before_its_addresses_answer_again() {
    let mut cluster = pair();
    cluster.power_off(A);
    cluster.run_to(ms(700), "b serves", |cluster| cluster.owner() == Some(B));
    cluster.kill(B);
    cluster.run(ms(1000));
    cluster.start(A);
    cluster.run_to(ms(3000), "a serves", |cluster| cluster.owner() == Some(A));
    cluster.run(ms(200));
    cluster.watch();
    cluster.start(B);
    cluster.run(ms(3000));
    assert_eq!(cluster.overlap(), ms(0), "{}", cluster.story());
    cluster.sound();
}

/// R-MEM-8: the other one may have come up alone meanwhile; only a lease that still runs bridges a restart.
#[test]
fn a_machine_that_went_on_alone_and_was_away_listens_before_it_starts_anything_again() {
    let mut cluster = Cluster::new(2, vec![group(&["a"], vec![address(IP), script("web")])]).serving();
    cluster.power_off(A);
    cluster.run(ms(1500));
    assert_eq!(cluster.owner(), Some(B));
    cluster.power_off(B);
    cluster.run(ms(100));
    cluster.start(A);
    cluster.run_to(ms(4000), "a serves", |cluster| cluster.owner() == Some(A));
    cluster.start(B);
    cluster.watch();
    for _ in 0..200 {
        cluster.run(ms(10));
        assert!(!(cluster.runs(A, "web") && cluster.runs(B, "web")), "runs twice\n{}", cluster.story());
    }
    cluster.fine(0);
}

/// R-LEAVE-2, R-TAKE-4
#[test]
fn a_machine_that_runs_alone_bridges_the_restart_of_its_daemon() {
    let mut cluster = pair();
    cluster.power_off(A);
    cluster.run(ms(1500));
    cluster.watch();
    cluster.kill(B);
    cluster.run(ms(150));
    cluster.start(B);
    cluster.run(ms(2000));
    cluster.fine(0);
}

/// R-TAKE-4: it goes on alone while it holds what the record wants there.
#[test]
fn a_lone_machine_whose_daemon_was_restarted_does_not_restart_what_runs() {
    let mut cluster = Cluster::new(2, vec![group(&["a"], vec![script("web")])]);
    cluster.start_all();
    cluster.run(ms(3000));
    assert!(cluster.runs(A, "web"));
    cluster.power_off(B);
    cluster.kill(A);
    cluster.run(ms(300));
    let before = cluster.touched(A);
    cluster.start(A);
    cluster.run_to(ms(6000), "a goes on alone", |cluster| cluster.has_event(A, "permit"));
    cluster.run(ms(2000));
    assert_eq!(cluster.touched(A), before, "{}", cluster.story());
    assert!(cluster.runs(A, "web"));
}

/// R-MEM-9: a count that has not stood for a lease moves nothing.
#[test]
fn a_restarted_daemon_that_has_not_pinged_yet_keeps_its_group() {
    let groups = vec![group(&["a"], vec![address(IP)])];
    let mut cluster = Cluster::laid_out(2, groups, |layout| layout.tiebreaker = true).serving();
    cluster.kill(A);
    cluster.run(ms(100));
    cluster.act(&Act::Ping(A, false));
    cluster.start(A);
    cluster.run(ms(150));
    cluster.act(&Act::Ping(A, true));
    cluster.run(ms(3000));
    assert_eq!(cluster.owner(), Some(A), "{}", cluster.story());
    cluster.fine(0);
}
