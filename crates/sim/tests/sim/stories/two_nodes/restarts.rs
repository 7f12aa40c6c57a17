//! Restarts of the daemons and nodes of a pair.

use crate::stories::cluster::*;
use crate::stories::two_nodes::faults::start_pair;
use hearth_sim::Act;

#[test]
fn a_killed_daemon_that_is_restarted_costs_the_service_nothing() {
    let mut cluster = start_pair();
    cluster.kill(A);
    cluster.run(ms(150));
    cluster.start(A);
    cluster.run(ms(3000));

    assert_eq!(cluster.owner(), Some(A), "{}", cluster.report());
    cluster.assert_max_gap(0);
    assert_eq!(cluster.operation_count(A), 1, "started once\n{}", cluster.report());
}

#[test]
fn a_killed_daemon_that_never_comes_back_leaves_no_second_owner() {
    let mut cluster = start_pair();
    cluster.kill(A);
    cluster.wait_for(ms(600), "b serves", |cluster| cluster.owner() == Some(B));
    cluster.run(ms(2000));
    cluster.assert_max_gap(530);
}

/// R-MEM-5, R-MEM-6: the thawed node evaluates its pause first. The higher epoch that excludes it makes it stop its
/// resources at once.
#[test]
fn a_thawed_owner_does_not_become_a_second_owner() {
    let mut cluster = start_pair();
    cluster.freeze(A);
    cluster.run(ms(2500));
    assert_eq!(cluster.owner(), Some(B), "{}", cluster.report());
    cluster.assert_max_gap(530);

    cluster.restart_measurement();
    cluster.thaw(A);
    cluster.run(ms(3000));
    assert_eq!(cluster.owner(), Some(B), "{}", cluster.report());
    cluster.assert_max_gap(0);
}

#[test]
fn a_lone_node_starts_after_initdead_and_its_peer_joins_it() {
    let mut cluster = TestCluster::new(2, vec![group(&["a"], vec![address(IP)])]);
    cluster.start(B);
    cluster.wait_for(ms(2300), "b serves alone", |cluster| cluster.owner() == Some(B));

    cluster.restart_measurement();
    cluster.start(A);
    cluster.run(ms(3000));
    assert_eq!(cluster.owner(), Some(B));
    cluster.assert_max_gap(0);

    cluster.power_off(B);
    cluster.wait_for(ms(700), "a serves", |cluster| cluster.owner() == Some(A));
    cluster.assert_max_gap(530);
}

#[test]
fn both_nodes_recover_from_a_power_cut() {
    let mut cluster = start_pair();
    [A, B].into_iter().for_each(|node| cluster.power_off(node));
    cluster.run(ms(1000));

    cluster.start(A);
    cluster.run(ms(30));
    cluster.start(B);
    cluster.wait_for(ms(1500), "a node serves the address", |cluster| cluster.owner().is_some());

    cluster.restart_measurement();
    cluster.run(ms(5000));
    cluster.assert_max_gap(0);
}

/// While the daemon was down, its peer has booted alone and taken the address, although no link was cut (R-TAKE-6,
/// R-LEASE-8).
#[test]
fn a_daemon_restarted_after_its_lease_expired_probes_before_its_addresses_answer() {
    let mut cluster = start_pair();
    cluster.power_off(A);
    cluster.wait_for(ms(700), "b serves", |cluster| cluster.owner() == Some(B));

    cluster.kill(B);
    cluster.run(ms(1000));
    cluster.start(A);
    cluster.wait_for(ms(3000), "a serves", |cluster| cluster.owner() == Some(A));
    cluster.run(ms(200));

    cluster.restart_measurement();
    cluster.start(B);
    cluster.run(ms(3000));
    assert_eq!(cluster.overlap(), ms(0), "{}", cluster.report());
    cluster.assert_no_violations();
}

/// A rebooted node must listen first, because its peer may have booted alone in the meantime. It may skip that wait
/// only while its lease is still valid (R-MEM-8).
#[test]
fn a_lone_node_that_reboots_listens_before_it_starts_anything() {
    let mut cluster = TestCluster::new(2, vec![group(&["a"], vec![address(IP), script("web")])]).start_serving();
    cluster.power_off(A);
    cluster.run(ms(1500));
    assert_eq!(cluster.owner(), Some(B));

    cluster.power_off(B);
    cluster.run(ms(100));
    cluster.start(A);
    cluster.wait_for(ms(4000), "a serves", |cluster| cluster.owner() == Some(A));

    cluster.start(B);
    cluster.restart_measurement();
    for _ in 0..200 {
        cluster.run(ms(10));
        assert!(
            !(cluster.is_running(A, "web") && cluster.is_running(B, "web")),
            "web runs on both nodes\n{}",
            cluster.report()
        );
    }
    cluster.assert_max_gap(0);
}

/// The lease of a node that runs alone outlasts a daemon restart, so its address keeps answering (R-LEAVE-2, R-TAKE-4).
#[test]
fn a_lone_node_keeps_serving_during_a_daemon_restart() {
    let mut cluster = start_pair();
    cluster.power_off(A);
    cluster.run(ms(1500));

    cluster.restart_measurement();
    cluster.kill(B);
    cluster.run(ms(150));
    cluster.start(B);
    cluster.run(ms(2000));
    cluster.assert_max_gap(0);
}

/// R-TAKE-4: the node continues alone while it is already running what the cluster state assigns to it.
#[test]
fn a_lone_node_does_not_restart_its_resources_after_a_daemon_restart() {
    let mut cluster = TestCluster::new(2, vec![group(&["a"], vec![script("web")])]);
    cluster.start_all();
    cluster.run(ms(3000));
    assert!(cluster.is_running(A, "web"));

    cluster.power_off(B);
    cluster.kill(A);
    cluster.run(ms(300));

    let before = cluster.operation_count(A);
    cluster.start(A);
    cluster.wait_for(ms(6000), "a continues alone", |cluster| cluster.has_event(A, "permit"));
    cluster.run(ms(2000));
    assert_eq!(cluster.operation_count(A), before, "{}", cluster.report());
    assert!(cluster.is_running(A, "web"));
}

/// R-MEM-9: a ping count moves no group until it has been stable for one lease.
#[test]
fn a_restarted_daemon_that_has_not_pinged_yet_keeps_its_group() {
    let groups = vec![group(&["a"], vec![address(IP)])];
    let mut cluster = TestCluster::with_layout(2, groups, |layout| layout.tiebreaker = true).start_serving();

    cluster.kill(A);
    cluster.run(ms(100));
    cluster.act(&Act::Ping(A, false));
    cluster.start(A);
    cluster.run(ms(150));
    cluster.act(&Act::Ping(A, true));
    cluster.run(ms(3000));

    assert_eq!(cluster.owner(), Some(A), "{}", cluster.report());
    cluster.assert_max_gap(0);
}
