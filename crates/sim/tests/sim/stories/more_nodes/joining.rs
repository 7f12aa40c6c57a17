//! Starting, joining, leaving and returning (protocol section 7), and their effect on the voters.

use crate::stories::cluster::*;
use crate::stories::more_nodes::every_fault::{assert_recovers, cluster_with_three_groups, repair_all};
use crate::stories::more_nodes::faults::start_three_nodes;
use hearth_api::Request;

#[test]
fn two_of_three_nodes_start_after_initdead_and_the_third_joins_them() {
    // A majority founds the cluster once initdead has passed, and the late node then becomes a voter (R-JOIN-1,
    // R-LEDGER-2).
    let mut cluster = TestCluster::new(3, vec![group(&["a"], vec![address(IP)])]);
    cluster.start(A);
    cluster.start(C);
    cluster.restart_measurement();
    cluster.run(ms(1500));
    assert_eq!(cluster.owner(), None, "the cluster should wait for the third node to boot\n{}", cluster.report());
    cluster.wait_for(ms(2000), "a serves", |cluster| cluster.owner() == Some(A));

    cluster.restart_measurement();
    cluster.start(B);
    cluster.run(ms(2500));
    for node in [A, B, C] {
        assert_eq!(cluster.voters(node), ["a", "b", "c"], "{}", cluster.report());
    }
    cluster.assert_max_gap(0);

    // The cluster now survives the loss of one node.
    cluster.power_off(A);
    cluster.wait_for(ms(700), "another node serves", |cluster| cluster.owner().is_some());
    cluster.assert_max_gap(545);
}

#[test]
fn a_lone_node_of_three_never_starts_anything() {
    // In a three-node cluster, no permit lets a single node continue alone (R-LEDGER-4).
    let mut cluster = TestCluster::new(3, vec![group(&["a"], vec![address(IP)])]);
    cluster.start(A);
    cluster.restart_measurement();
    cluster.run(ms(8000));
    assert_eq!(cluster.owner(), None, "{}", cluster.report());

    let mut cluster = start_three_nodes();
    cluster.split(&[A]);
    cluster.run(ms(10_000));
    assert!(cluster.running_resources(A).is_empty(), "{}", cluster.report());
    assert!(!cluster.status(A).quorum);
}

#[test]
fn the_cluster_recovers_from_a_power_cut_even_if_one_node_stays_off() {
    // Nodes that have a stored epoch do not wait for initdead (R-JOIN-2). The resources of the missing node are
    // released only after initdead, once its lease has provably expired.
    for missing in [None, Some(A), Some(B), Some(C)] {
        let mut cluster = start_three_nodes();
        for node in [A, B, C] {
            cluster.power_off(node);
        }
        cluster.run(ms(500));

        for node in [A, B, C].into_iter().filter(|node| Some(*node) != missing) {
            cluster.start(node);
            cluster.run(ms(40));
        }

        let timeout_ms = if missing == Some(A) { 5000 } else { 1500 };
        cluster.wait_for(ms(timeout_ms), "a node serves the address", |cluster| cluster.owner().is_some());
        cluster.run(ms(2000));
        cluster.assert_no_violations();
    }
}

#[test]
fn an_orderly_stop_hands_over_and_the_node_votes_again_when_it_returns() {
    // R-LEAVE-1: in a three-node cluster, a node that leaves remains a voter while it is absent.
    for node in [A, B, C] {
        let mut cluster = start_three_nodes();
        cluster.move_to(node);
        cluster.restart_measurement();

        cluster.request(node, Request::Stop);
        cluster.wait_for(ms(1500), "the daemon has stopped", |cluster| cluster.is_halted(node));
        cluster.run(ms(2000));
        let other = (node + 1) % 3;
        assert!(cluster.owner().is_some_and(|owner| owner != node), "{}", cluster.report());
        assert_eq!(cluster.voters(other).len(), 3);
        cluster.assert_max_gap(PLANNED_GAP_MS);

        cluster.restart_measurement();
        cluster.start(node);
        cluster.run(ms(2500));
        cluster.assert_max_gap(0);
        cluster.assert_healthy();
    }
}

#[test]
fn a_rolling_stop_and_start_costs_only_planned_moves() {
    let mut cluster = start_three_nodes();
    // With three moves, two slow writes may coincide.
    cluster.site.hosts.iter_mut().for_each(|host| host.disk.may_stall = false);
    for node in [A, B, C, A] {
        cluster.request(node, Request::Stop);
        cluster.wait_for(ms(2000), "the daemon has stopped", |cluster| cluster.is_halted(node));
        cluster.run(ms(100));
        cluster.start(node);
        cluster.run(ms(2500));
    }
    cluster.assert_max_gap(PLANNED_GAP_MS / 2);
}

#[test]
fn a_rolling_daemon_restart_causes_no_outage() {
    // The lease outlasts the restart, so the new daemon finds the address running and keeps it (R-LEAVE-2, R-TAKE-4).
    let mut cluster = start_three_nodes();
    for node in [A, B, C, A, C] {
        cluster.kill(node);
        cluster.run(ms(150));
        cluster.start(node);
        cluster.run(ms(2500));
    }

    cluster.assert_max_gap(0);
    assert_eq!(cluster.owner(), Some(A));
    assert_eq!(cluster.operation_count(A), 1, "started once\n{}", cluster.report());
}

#[test]
fn a_node_that_lost_its_state_rejoins_as_a_new_voter() {
    // A node without its stored state must not use its old vote. It joins under a new identity (R-LEDGER-3, R-JOIN-3).
    for node in [A, B, C] {
        let mut cluster = cluster_with_three_groups(3);
        cluster.power_off(node);
        cluster.run(ms(100));
        cluster.lose_state(node);
        cluster.start(node);
        assert_recovers(&mut cluster, &format!("{} came up without its state", NODE_NAMES[node]));

        cluster.run(ms(2500));
        assert_eq!(cluster.voters(node), ["a", "b", "c"], "{}", cluster.report());

        // All three nodes vote, so the cluster survives the loss of another one.
        let other = (node + 1) % 3;
        cluster.power_off(other);
        cluster.wait_for(ms(1500), "the address is served", |cluster| cluster.owner().is_some());
        cluster.run(ms(1000));
        repair_all(&mut cluster);
        assert_recovers(&mut cluster, "all nodes have returned");
    }
}
