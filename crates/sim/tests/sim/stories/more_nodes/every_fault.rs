//! Every single and double fault of three nodes at several moments, and every split of three and of five nodes. There
//! are never two owners, and after the repair every resource runs exactly once.

use crate::stories::cluster::*;
use std::time::Duration;

/// A fault of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NodeFault {
    Kill,
    Freeze,
    Power,
    Cut,
}

const NODE_FAULTS: [NodeFault; 4] = [NodeFault::Kill, NodeFault::Freeze, NodeFault::Power, NodeFault::Cut];
/// The exclusive resource of these tests. Unlike an address, it is never released merely because time has passed.
const EXCLUSIVE_SERVICE: &str = "web";
/// The time allowed for recovery after the repair. A carrier that flapped must count as up again, initdead (2 s) must
/// pass for a node that booted alone, and a failed comparison of rounds takes another deadtime.
const RECOVERY_TIMEOUT: Duration = ms(6000);

fn inject_fault(cluster: &mut TestCluster, fault: NodeFault, node: usize) {
    match fault {
        NodeFault::Kill => cluster.kill(node),
        NodeFault::Freeze => cluster.freeze(node),
        NodeFault::Power => cluster.power_off(node),
        NodeFault::Cut => cluster.split(&[node]),
    }
}

/// Heals the network, thaws the frozen nodes, and starts the daemons that are not running.
pub fn repair_all(cluster: &mut TestCluster) {
    cluster.heal();
    for node in cluster.site.nodes() {
        if cluster.site.hosts[node].frozen {
            cluster.thaw(node);
        }
        if cluster.site.hosts[node].controller.is_none() {
            cluster.start(node);
        }
    }
}

/// Asserts that every resource soon runs exactly once, that every node is healthy, and that no checker has reported a
/// violation.
pub fn assert_recovers(cluster: &mut TestCluster, case: &str) {
    let ids = [IP, EXCLUSIVE_SERVICE, "10.0.0.51"];
    let end = cluster.site.now + RECOVERY_TIMEOUT;
    loop {
        cluster.run(ms(100));
        let runs_once = ids.iter().all(|id| cluster.nodes_running(id).len() == 1);
        let is_healthy = cluster.site.nodes().all(|node| cluster.status(node).health == "ok");
        if runs_once && is_healthy {
            break;
        }
        if cluster.site.now >= end {
            let status: Vec<String> = cluster.site.nodes().map(|node| cluster.status(node).summary).collect();
            panic!("{case}: the cluster did not recover: {status:?}\n{}", cluster.report());
        }
    }
    cluster.assert_no_violations();
}

/// Returns a running cluster of `count` nodes with two addresses and a script.
pub fn cluster_with_three_groups(count: usize) -> TestCluster {
    let groups = vec![
        group(&["a", "b"], vec![address(IP)]),
        group(&["a"], vec![script(EXCLUSIVE_SERVICE)]),
        group(&["b"], vec![address("10.0.0.51")]),
    ];
    TestCluster::new(count, groups).start_serving()
}

#[test]
fn r_lease_5_no_single_fault_of_three_makes_two_owners() {
    for fault in NODE_FAULTS {
        for node in [A, B, C] {
            for duration_ms in [100, 300, 450, 520, 700, 3000] {
                let mut cluster = cluster_with_three_groups(3);
                inject_fault(&mut cluster, fault, node);
                cluster.run(ms(duration_ms));
                repair_all(&mut cluster);
                assert_recovers(&mut cluster, &format!("{fault:?} of {} for {duration_ms} ms", NODE_NAMES[node]));
            }
        }
    }
}

#[test]
fn r_lease_5_no_double_fault_of_three_makes_two_owners() {
    for first in NODE_FAULTS {
        for second in NODE_FAULTS {
            for (first_node, second_node) in [(A, B), (A, C), (B, A), (B, C), (C, A), (C, B)] {
                for interval_ms in [0, 200, 430, 505, 900] {
                    let mut cluster = cluster_with_three_groups(3);
                    inject_fault(&mut cluster, first, first_node);
                    cluster.run(ms(interval_ms));
                    inject_fault(&mut cluster, second, second_node);
                    cluster.run(ms(1500));
                    repair_all(&mut cluster);
                    let (first_node, second_node) = (NODE_NAMES[first_node], NODE_NAMES[second_node]);
                    assert_recovers(
                        &mut cluster,
                        &format!("{first:?} of {first_node}, after {interval_ms} ms {second:?} of {second_node}"),
                    );
                }
            }
        }
    }
}

/// Checked from outside, through the address gates and agents: the minority's resources are silent before the majority
/// starts them.
#[test]
fn a_minority_has_stopped_before_the_majority_starts_in_every_split() {
    for count in [3, 5] {
        for sides in 1..(1u32 << count) - 1 {
            let side: Vec<usize> = (0..count).filter(|node| sides & (1 << node) != 0).collect();
            // Each split appears twice, once for each side.
            if !side.contains(&A) {
                continue;
            }

            let mut cluster = cluster_with_three_groups(count);
            cluster.split(&side);
            cluster.run(ms(2500));

            let side_is_majority = side.len() * 2 > count;
            let is_in_majority = |node: &usize| side.contains(node) == side_is_majority;
            for node in (0..count).filter(|node| !is_in_majority(node)) {
                let active = cluster.running_resources(node);
                assert!(
                    active.is_empty(),
                    "{side:?}: {active:?} still runs on {}\n{}",
                    NODE_NAMES[node],
                    cluster.report()
                );
            }
            let served = (0..count).filter(is_in_majority).any(|node| cluster.nodes_running(IP).contains(&node));
            assert!(served, "{side:?}: no node serves the address\n{}", cluster.report());

            repair_all(&mut cluster);
            assert_recovers(&mut cluster, &format!("{side:?} against the rest of {count}"));
        }
    }
}

#[test]
fn a_cluster_of_five_loses_two_nodes_at_once_and_continues_with_three() {
    for (first_node, second_node) in [(0, 1), (0, 4), (1, 2), (3, 4)] {
        let mut cluster = cluster_with_three_groups(5);
        cluster.power_off(first_node);
        cluster.power_off(second_node);
        cluster.wait_for(ms(800), "the address is served", |cluster| cluster.owner().is_some());
        cluster.run(ms(3000));

        // R-LEDGER-4: five voters shrink to three, so that the cluster survives the loss of a third node.
        let survivors: Vec<usize> = (0..5).filter(|node| ![first_node, second_node].contains(node)).collect();
        let status = cluster.status(survivors[0]);
        assert_eq!(status.epoch.expect("an epoch").voters.len(), 3, "{}", cluster.report());

        cluster.power_off(survivors[0]);
        cluster.wait_for(ms(800), "the address is served again", |cluster| cluster.owner().is_some());
        // Three voters do not shrink further.
        cluster.run(ms(2000));
        assert_eq!(cluster.status(survivors[1]).epoch.expect("an epoch").voters.len(), 3, "{}", cluster.report());

        repair_all(&mut cluster);
        cluster.run(ms(3000));
        assert_recovers(&mut cluster, &format!("{} and {} were off", NODE_NAMES[first_node], NODE_NAMES[second_node]));
        assert_eq!(cluster.status(A).epoch.expect("an epoch").voters.len(), 5, "{}", cluster.report());
    }
}
