//! Changes the node list by restarting one daemon after another, or while all are stopped. Running resources keep
//! running, and no node acts on a partly applied list.

use crate::stories::cluster::*;
use hearth_api::Request;
use hearth_sim::layout::us;
use hearth_types::NodeName;

/// Returns the names of the first `count` nodes.
pub fn first_node_names(count: usize) -> Vec<NodeName> {
    NODE_NAMES[..count].iter().copied().map(NodeName::new).collect()
}

/// Sets the node list in the files of the first `count` nodes to exactly those nodes.
pub fn set_node_list(cluster: &mut TestCluster, count: usize) {
    let (names, permits) = (first_node_names(count), cluster.site.layout.permits(count));
    for host in cluster.site.hosts.iter_mut().take(count) {
        host.config.cluster.nodes.clone_from(&names);
        host.config.cluster.permits = permits;
    }
}

/// Returns a site of `total` hosts, of which the first `count` form a cluster that serves the address.
pub fn start_cluster(total: usize, count: usize) -> TestCluster {
    let mut cluster = TestCluster::with_layout(total, vec![group(&["a"], vec![address(IP)])], |layout| {
        layout.adds_node = total == count + 1;
        layout.changing_node = layout.adds_node.then_some(count);
    });

    set_node_list(&mut cluster, count);
    (0..count).for_each(|node| cluster.start(node));
    cluster.wait_for(ms(3000), "a node serves the address", |cluster| cluster.owner().is_some());
    cluster.run(ms(1500));
    cluster.restart_measurement();
    cluster
}

pub fn stop_daemon(cluster: &mut TestCluster, node: usize) {
    cluster.request(node, Request::Stop);
    cluster.run(ms(1500));
    assert!(cluster.site.hosts[node].controller.is_none(), "the daemon did not stop\n{}", cluster.report());
}

/// Kills a daemon and starts a new one, which reads the current files and adopts the running resources.
pub fn restart_daemon(cluster: &mut TestCluster, node: usize) {
    cluster.kill(node);
    cluster.run(ms(20));
    cluster.start(node);
    cluster.run(ms(1500));
}

/// Runs for a while, and asserts that the first `count` nodes are healthy voters that agree on ha.cf and serve the
/// address.
pub fn assert_converged(cluster: &mut TestCluster, count: usize) {
    cluster.run(ms(8000));
    for node in 0..count {
        let status = cluster.status(node);
        let voters = status.epoch.as_ref().map(|epoch| epoch.voters.len());
        assert_eq!(voters, Some(count), "{node}: {}\n{}", status.summary, cluster.report());
        assert_eq!(status.health, "ok", "{node}: {}\n{}", status.summary, cluster.report());
        let note = status.notes.iter().find(|note| note.contains("ha.cf"));
        assert_eq!(note, None, "{node}\n{}", cluster.report());
    }
    cluster.assert_no_violations();
    assert!(cluster.owner().is_some(), "{}", cluster.report());
}

/// Harm: a node is added as the manual describes, and the service never starts again.
#[test]
fn a_pair_that_was_shut_down_restarts_as_three_nodes() {
    let mut cluster = start_cluster(3, 2);
    [A, B].into_iter().for_each(|node| stop_daemon(&mut cluster, node));
    set_node_list(&mut cluster, 3);
    (0..3).for_each(|node| cluster.start(node));
    assert_converged(&mut cluster, 3);
}

/// Harm: the added node is listed and started, but never admitted.
#[test]
fn a_pair_that_lost_power_restarts_as_three_nodes() {
    let mut cluster = start_cluster(3, 2);
    [A, B].into_iter().for_each(|node| cluster.power_off(node));
    set_node_list(&mut cluster, 3);
    (0..3).for_each(|node| cluster.start(node));
    assert_converged(&mut cluster, 3);
}

/// R-LEAVE-2: the daemons are restarted one after another, in any order, while the resources keep running.
#[test]
fn a_pair_becomes_three_and_three_become_four_without_a_gap() {
    for order in [[A, B, C], [B, A, C], [C, A, B], [A, C, B]] {
        let mut cluster = start_cluster(4, 2);
        set_node_list(&mut cluster, 3);
        for node in order {
            restart_daemon(&mut cluster, node);
        }
        assert_converged(&mut cluster, 3);

        set_node_list(&mut cluster, 4);
        for node in [A, 3, B, C] {
            restart_daemon(&mut cluster, node);
        }
        assert_converged(&mut cluster, 4);
        assert_eq!(cluster.longest_gap(), ms(0), "{order:?}: a gap\n{}", cluster.report());
    }
}

/// Harm: a node dies while its ha.cf differs from its peer's, and nothing ever runs again.
#[test]
fn the_cluster_recovers_if_a_node_dies_while_the_lists_differ() {
    for (restarted, victim) in [(A, A), (A, B), (B, A), (B, B)] {
        let mut cluster = start_cluster(3, 2);
        set_node_list(&mut cluster, 3);
        restart_daemon(&mut cluster, restarted);

        cluster.power_off(victim);
        cluster.run(ms(3000));
        cluster.start(victim);
        cluster.run(ms(3000));

        for node in [A, B, C] {
            restart_daemon(&mut cluster, node);
        }
        assert_converged(&mut cluster, 3);
    }
}

/// Splits a pair temporarily while the node lists differ. Both nodes may continue during the split, as in any pair
/// without a tiebreaker.
#[test]
fn a_split_while_the_lists_differ_heals() {
    for restarted in [A, B] {
        let mut cluster = start_cluster(3, 2);
        set_node_list(&mut cluster, 3);
        restart_daemon(&mut cluster, restarted);

        cluster.split(&[A]);
        cluster.run(ms(3000));
        cluster.heal();
        cluster.run(ms(3000));

        cluster.violations.clear();
        for node in [A, B, C] {
            restart_daemon(&mut cluster, node);
        }
        assert_converged(&mut cluster, 3);
    }
}

/// R-LEASE-5. Harm: one node of a pair continues alone, a third node is added, and the first loses power before its
/// peer has rejoined. All three boot, and wait for each other for ever.
#[test]
fn the_cluster_recovers_if_the_only_voter_of_a_new_list_loses_power() {
    for delay_us in (0..5000).step_by(250) {
        let mut cluster = start_cluster(3, 2);
        cluster.power_off(B);
        cluster.run(ms(3000));

        set_node_list(&mut cluster, 3);
        restart_daemon(&mut cluster, A);
        [B, C].into_iter().for_each(|node| cluster.start(node));
        cluster.wait_for(ms(3000), "the list is agreed", |cluster| {
            let state = cluster.site.hosts[A].controller.as_ref().and_then(|controller| controller.cluster_state());
            state.is_some_and(|state| state.node_order.len() == 3)
        });

        cluster.run(us(delay_us));
        cluster.power_off(A);
        cluster.run(ms(700));
        cluster.start(A);
        assert_converged(&mut cluster, 3);
    }
}

/// R-LEDGER-4: a node that has shut down cleanly and is no longer in any ha.cf loses its vote.
#[test]
fn five_become_four_and_four_become_three_without_a_gap() {
    let mut cluster = start_cluster(5, 5);
    for count in [4, 3] {
        stop_daemon(&mut cluster, count);
        set_node_list(&mut cluster, count);
        (0..count).for_each(|node| restart_daemon(&mut cluster, node));
        assert_converged(&mut cluster, count);
    }
    assert_eq!(cluster.longest_gap(), ms(0), "a gap\n{}", cluster.report());
}

/// R-LEDGER-4. Harm: the third node is removed from ha.cf, and the other two count as a pair in which each continues
/// alone.
#[test]
fn editing_the_files_offline_does_not_turn_three_nodes_into_an_unfenced_pair() {
    let mut cluster = start_cluster(3, 3);
    [C, B, A].into_iter().for_each(|node| cluster.power_off(node));
    set_node_list(&mut cluster, 2);
    (0..2).for_each(|node| cluster.start(node));
    cluster.run(ms(8000));

    cluster.split(&[A]);
    cluster.run(ms(5000));
    cluster.assert_no_violations();

    for node in [A, B] {
        let status = cluster.status(node);
        let voters = status.epoch.as_ref().map(|epoch| epoch.voters.len());
        assert_eq!(voters, Some(3), "node {node} continued alone\n{}", cluster.report());
        assert!(
            status.notes.iter().any(|note| note.contains("c is missing from ha.cf on this node")),
            "{:?}",
            status.notes
        );
    }
}

#[test]
fn three_nodes_that_were_stopped_and_wiped_restart_as_a_pair() {
    let mut cluster = start_cluster(3, 3);
    [C, B, A].into_iter().for_each(|node| stop_daemon(&mut cluster, node));
    (0..3).for_each(|node| cluster.lose_state(node));
    set_node_list(&mut cluster, 2);
    (0..2).for_each(|node| cluster.start(node));
    assert_converged(&mut cluster, 2);
}
