//! Nodes with different deadtimes (R-LEASE-14). The address is not probed, so only the leases keep two owners apart.

use crate::stories::cluster::{A, B, C, IP, TestCluster};
use hearth_sim::Act;
use hearth_sim::disk::DiskMode;
use hearth_sim::disk_state::PathMode;
use hearth_sim::layout::{Layout, address, group, ms};
use hearth_types::ResourceSpec;
use std::time::Duration;

const SHORT_DEADTIME: Duration = ms(500);
const LONG_DEADTIME: Duration = ms(5000);

/// Returns a cluster in which `a` serves the address, and the nodes in `long` have the long deadtime.
fn cluster(count: usize, long: &[usize], configure: impl FnOnce(&mut Layout)) -> TestCluster {
    let groups = vec![group(&["a"], vec![ResourceSpec { probe_before_add: false, ..address(IP) }])];
    let mut cluster = TestCluster::with_layout(count, groups, configure);
    long.iter().for_each(|node| cluster.act(&Act::Deadtime(*node, LONG_DEADTIME)));
    cluster.start_serving()
}

/// Runs until another node serves the address, and then for as long as any lease of `a` can last.
fn assert_failover_within(cluster: &mut TestCluster, limit: Duration) {
    cluster.wait_for(limit, "another node serves", |cluster| cluster.nodes_running(IP).iter().any(|node| *node != A));
    cluster.run(LONG_DEADTIME);
    assert_eq!(cluster.overlap(), Duration::ZERO, "two owners\n{}", cluster.report());
    cluster.assert_no_violations();
}

fn restart_with_deadtime(cluster: &mut TestCluster, node: usize, deadtime: Duration) {
    cluster.kill(node);
    cluster.act(&Act::Deadtime(node, deadtime));
    cluster.start(node);
}

#[test]
fn a_majority_waits_for_the_longer_lease_of_the_owner() {
    for gate in [true, false] {
        let mut cluster = cluster(3, &[A], |layout| layout.gate = gate);
        cluster.freeze(A);
        assert_failover_within(&mut cluster, LONG_DEADTIME * 3);
    }
}

#[test]
fn a_standby_with_a_long_deadtime_does_not_delay_the_others() {
    let mut cluster = cluster(5, &[4], |_| {});
    assert_ne!(cluster.dc(), 4);
    cluster.power_off(A);
    assert_failover_within(&mut cluster, SHORT_DEADTIME * 3);
}

#[test]
fn voters_that_restart_with_a_shorter_deadtime_remember_what_they_granted() {
    let mut cluster = cluster(3, &[A, B, C], |_| {});
    cluster.split(&[A]);
    [B, C].into_iter().for_each(|node| restart_with_deadtime(&mut cluster, node, SHORT_DEADTIME));
    // The new daemons do not know that the address is gated, so they also wait for its lifetime.
    assert_failover_within(&mut cluster, LONG_DEADTIME * 3);
}

#[test]
fn an_owner_cannot_lengthen_its_lease_while_it_is_cut_off() {
    let mut cluster = cluster(3, &[], |_| {});
    cluster.split(&[A]);
    cluster.act(&Act::Deadtime(A, LONG_DEADTIME));
    assert_failover_within(&mut cluster, SHORT_DEADTIME * 3);
}

#[test]
fn a_longer_lease_is_not_granted_before_it_is_stored() {
    let mut cluster = cluster(3, &[], |_| {});
    [B, C].into_iter().for_each(|node| cluster.act(&Act::Disk(node, DiskMode::NeverCompletes)));
    cluster.act(&Act::Deadtime(A, LONG_DEADTIME));
    cluster.run(ms(200));

    cluster.split(&[A]);
    for node in [B, C] {
        cluster.power_off(node);
        cluster.act(&Act::Disk(node, DiskMode::Fast));
        cluster.start(node);
    }
    assert_failover_within(&mut cluster, LONG_DEADTIME * 3);
}

#[test]
fn a_dc_that_never_received_the_longer_deadtime_learns_it_from_another_voter() {
    for deaf in [B, C] {
        let mut cluster = cluster(3, &[], |_| {});
        cluster.cut_links_between(A, deaf);
        cluster.run(ms(1500));
        cluster.act(&Act::Deadtime(A, LONG_DEADTIME));
        cluster.run(ms(500));

        assert_eq!(cluster.owner(), Some(A));
        cluster.split(&[A]);
        assert_failover_within(&mut cluster, LONG_DEADTIME * 2);
    }
}

#[test]
fn a_shorter_deadtime_takes_effect_when_the_old_leases_have_ended() {
    let mut cluster = cluster(3, &[A, B, C], |_| {});
    [A, B, C].into_iter().for_each(|node| restart_with_deadtime(&mut cluster, node, SHORT_DEADTIME));
    cluster.run(LONG_DEADTIME * 2);
    assert_eq!(cluster.owner(), Some(A));
    cluster.power_off(A);
    assert_failover_within(&mut cluster, SHORT_DEADTIME * 3);
}

#[test]
fn the_standby_of_a_pair_waits_for_the_longer_lease_of_a_frozen_owner() {
    let protections: [fn(&mut Layout); 3] =
        [|_| {}, |layout| layout.tiebreaker = true, |layout| layout.tiebreaker_disk = true];
    for protection in protections {
        let mut cluster = cluster(2, &[A], protection);
        cluster.act(&Act::Path(A, PathMode::Hangs));
        cluster.freeze(A);
        cluster.split(&[A]);
        assert_failover_within(&mut cluster, LONG_DEADTIME * 2);
    }
}

#[test]
fn a_thawed_owner_waits_until_the_longer_lease_of_its_successor_has_ended() {
    let mut cluster = cluster(2, &[B], |_| {});
    cluster.freeze(A);
    cluster.wait_for(LONG_DEADTIME * 2, "b serves", |cluster| cluster.nodes_running(IP) == [B]);

    cluster.split(&[A]);
    cluster.freeze(B);
    cluster.thaw(A);
    cluster.run(LONG_DEADTIME * 2);
    assert_eq!(cluster.nodes_running(IP), [A], "{}", cluster.report());
    assert_eq!(cluster.overlap(), Duration::ZERO, "two owners\n{}", cluster.report());
}

#[test]
fn the_nodes_of_a_pair_do_not_switch_each_other_off() {
    // The owner has the first fencing time slot. If the standby used its own shorter deadtime, its slot would begin at
    // about the same time.
    for deadtime in (1800..2300).step_by(50) {
        let mut cluster = cluster(2, &[], |layout| (layout.stonith, layout.default_router) = (true, false));
        cluster.act(&Act::Deadtime(A, ms(deadtime)));
        cluster.run(ms(500));

        cluster.split(&[A]);
        cluster.run(ms(6000));
        assert!(!cluster.has_event(B, "fence-ordered"), "deadtime {deadtime} ms\n{}", cluster.report());
        assert!(cluster.has_event(A, "fence-ordered"), "deadtime {deadtime} ms\n{}", cluster.report());
        cluster.assert_max_gap(0);
    }
}

#[test]
fn the_status_reports_different_deadtimes() {
    let cluster = cluster(2, &[A], |_| {});
    let notes = cluster.status(B).notes;
    assert!(notes.iter().any(|note| note.starts_with("a has deadtime 5s, and this node has 500ms.")), "{notes:?}");
}

/// Harm: a node leaves just after the deadtime was shortened, and nothing shows that the next failover will be slow.
#[test]
fn the_status_reports_a_former_deadtime_for_as_long_as_it_applies() {
    let mut cluster = cluster(2, &[A, B], |_| {});
    let has_note = |cluster: &TestCluster| {
        cluster.status(A).notes.iter().any(|note| note.contains("still wait for the former deadtime of 5s"))
    };
    [A, B].into_iter().for_each(|node| cluster.act(&Act::Deadtime(node, ms(500))));
    cluster.run(ms(1000));
    cluster.act(&Act::Stop(B));
    cluster.run(ms(20_000));
    cluster.act(&Act::Start(B));
    cluster.run(ms(3000));
    assert!(has_note(&cluster), "{}", cluster.report());

    cluster.run(ms(5000));
    assert!(!has_note(&cluster), "{}", cluster.report());
}

#[test]
fn a_delayed_failover_names_the_longer_deadtime_and_all_its_groups() {
    let groups = [IP, "10.0.0.51"].map(|ip| group(&["a"], vec![address(ip)]));
    let mut cluster = TestCluster::new(2, groups.into());
    cluster.act(&Act::Deadtime(A, LONG_DEADTIME));
    let mut cluster = cluster.start_serving();
    cluster.power_off(A);
    cluster.run(ms(2000));
    let summary = cluster.status(B).summary;
    assert!(summary.contains("a longer deadtime of 5s still applies"), "{summary}");
    assert!(summary.contains("10.0.0.51 may also be down"), "{summary}");
}
