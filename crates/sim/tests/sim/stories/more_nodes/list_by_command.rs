//! `hearth node add` and `hearth node remove`: one command on one node updates the files on all nodes.

use crate::stories::cluster::*;
use crate::stories::more_nodes::list_by_restart::{
    assert_converged, first_node_names, restart_daemon, set_node_list, start_cluster,
};
use hearth_api::{Reply, Request};
use hearth_types::NodeName;

fn node_add_request(name: &str) -> Request {
    Request::NodeAdd { node: name.into(), ucast: Vec::new() }
}

fn node_remove_request(name: &str) -> Request {
    Request::NodeRemove { node: name.into() }
}

fn assert_done(cluster: &mut TestCluster, node: usize, request: Request) -> String {
    match cluster.request_and_wait(node, request) {
        Reply::Done { text, .. } => text,
        other => panic!("{other:?}\n{}", cluster.report()),
    }
}

fn assert_refused(cluster: &mut TestCluster, node: usize, request: Request, expected: &str) {
    match cluster.request_and_wait(node, request) {
        Reply::Refused { reason, .. } => assert!(reason.contains(expected), "{expected}: {reason}"),
        other => panic!("{expected}: {other:?}"),
    }
}

/// R-JOIN-3, R-LEAVE-2: the new node is started with the same files as the others, and waits to be admitted like any
/// node.
#[test]
fn node_add_on_one_node_updates_all_nodes() {
    for (from, origin) in [(2, B), (3, A), (3, C)] {
        let mut cluster = start_cluster(4, from);
        let text = assert_done(&mut cluster, origin, node_add_request(NODE_NAMES[from]));
        assert!(text.contains(&format!("{} has been added to ha.cf on a, b", NODE_NAMES[from])), "{text}");
        for node in 0..from {
            assert_eq!(cluster.configured_nodes(node), first_node_names(from + 1), "{from} {node}");
        }

        set_node_list(&mut cluster, from + 1);
        cluster.start(from);
        assert_converged(&mut cluster, from + 1);
        assert_eq!(cluster.longest_gap(), ms(0), "{from}: a gap\n{}", cluster.report());
    }
}

/// Harm: two operators add the same node at once, and one of the commands hangs until its timeout.
#[test]
fn concurrent_additions_of_a_node_both_end_at_once() {
    for delay in (0..100).step_by(5) {
        let mut cluster = start_cluster(4, 3);
        let first = cluster.request(B, node_add_request("d"));
        cluster.run(ms(delay));
        let tokens = [first, cluster.request(C, node_add_request("d"))];
        cluster.wait_for(ms(3000), "both commands end", |it| tokens.iter().all(|token| it.reply_for(*token).is_some()));

        cluster.run(ms(1000));
        assert!(tokens.iter().any(|token| matches!(cluster.reply_for(*token), Some(Reply::Done { .. }))), "{delay}");
        assert!((0..3).all(|node| cluster.configured_nodes(node) == first_node_names(4)), "{}", cluster.report());
        cluster.assert_max_gap(0);
    }
}

/// R-LEAVE-1, R-LEDGER-4: the removed node first shuts down cleanly, whatever its role. Its resources move, and no
/// others are affected.
#[test]
fn node_remove_first_moves_the_resources_of_the_removed_node() {
    for (removed, is_owner, is_dc) in [(3, false, false), (3, true, false), (A, false, true), (A, true, true)] {
        let mut cluster = start_cluster(4, 4);
        let owner = if is_owner { removed } else { B };
        if cluster.owner() != Some(owner) {
            cluster.move_to(owner);
        }
        assert_eq!(cluster.dc() == removed, is_dc, "{}", cluster.report());

        cluster.restart_measurement();
        let origin = if removed == A { B } else { A };
        let text = assert_done(&mut cluster, origin, node_remove_request(NODE_NAMES[removed]));
        assert!(
            text.starts_with(&format!("{} has been removed; the remaining nodes are ", NODE_NAMES[removed])),
            "{text}"
        );
        cluster.run(ms(2000));

        let remaining: Vec<usize> = (0..4).filter(|node| *node != removed).collect();
        for node in remaining {
            assert!(!cluster.configured_nodes(node).contains(&NodeName::new(NODE_NAMES[removed])));
            let status = cluster.status(node);
            let voter_count = status.epoch.map(|epoch| epoch.voters.len());
            assert_eq!(
                (status.health.as_str(), voter_count),
                ("ok", Some(3)),
                "{}\n{}",
                status.summary,
                cluster.report()
            );
        }

        assert!(cluster.is_halted(removed) && cluster.running_resources(removed).is_empty());
        // The outage is at most that of a planned move, and zero if the address did not move.
        let bound = if is_owner { ms(PLANNED_GAP_MS) } else { ms(0) };
        assert!(
            cluster.longest_gap() <= bound,
            "{removed} {is_owner}: {:?}\n{}",
            cluster.longest_gap(),
            cluster.report()
        );
        cluster.assert_no_violations();
    }
}

/// Returns three nodes, with an address and a service on `owner`.
fn start_three_nodes(owner: usize, configure: impl FnOnce(&mut hearth_sim::Layout)) -> TestCluster {
    let mut cluster =
        TestCluster::with_layout(3, vec![group(&[NODE_NAMES[owner]], vec![address(IP), script("web")])], configure);
    cluster.start_all();
    cluster.wait_for(ms(4000), "the owner serves", |cluster| cluster.is_running(owner, "web"));
    cluster.run(ms(1500));
    cluster.restart_measurement();
    cluster
}

/// R-LEDGER-4. Harm: going from three nodes to two needs downtime, or the remaining pair never fails over.
#[test]
fn three_nodes_become_a_pair_without_an_outage_and_then_fail_over() {
    for (owner, removed, is_dead) in [(A, C, false), (B, C, false), (B, A, false), (A, C, true), (C, A, true)] {
        let mut cluster = start_three_nodes(owner, |_| {});
        let (other, operations_before) = (3 - owner - removed, cluster.operation_count(owner));
        if is_dead {
            cluster.power_off(removed);
            cluster.run(ms(2000));
        }

        assert_done(&mut cluster, other, node_remove_request(NODE_NAMES[removed]));
        cluster.run(ms(2000));
        assert_eq!(
            (cluster.voters(owner).len(), cluster.status(other).health.as_str()),
            (2, "ok"),
            "{}",
            cluster.report()
        );
        assert_eq!(
            (cluster.longest_gap(), cluster.operation_count(owner)),
            (ms(0), operations_before),
            "{}",
            cluster.report()
        );

        cluster.power_off(owner);
        cluster.wait_for(ms(2000), "the peer takes over", |cluster| cluster.is_running(other, "web"));
        cluster.assert_no_violations();
    }
}

/// Harm: while three nodes are becoming a pair, one node already follows the rules of a pair and another still relies
/// on a majority (R-LEDGER-4).
#[test]
fn no_fault_while_three_nodes_become_a_pair_causes_two_owners() {
    let faults: [fn(&mut TestCluster); 5] = [
        |cluster| cluster.split(&[A]),
        |cluster| cluster.split(&[B]),
        |cluster| cluster.power_off(A),
        |cluster| restart_daemon(cluster, B),
        |cluster| cluster.freeze(B),
    ];
    let coarse_moments = (0..900).step_by(75).map(ms);
    let fine_moments = (0..12).map(|step| ms(380) + hearth_sim::layout::us(step * 1500));
    let moments: Vec<_> = coarse_moments.chain(fine_moments).collect();
    let setups = [A, B].into_iter().flat_map(|owner| faults.map(|fault| (owner, fault)));
    let cases = setups.flat_map(|(owner, fault)| moments.iter().map(move |moment| (owner, fault, *moment)));

    for (owner, fault, moment) in cases {
        let mut cluster = start_three_nodes(owner, |layout| layout.stonith = true);
        cluster.request(A, node_remove_request("c"));
        cluster.run(moment);
        fault(&mut cluster);
        cluster.run(ms(500));

        // The removed node comes back with its old files.
        cluster.start(C);
        cluster.run(ms(3500));

        cluster.heal();
        cluster.thaw(B);
        cluster.run(ms(1500));
        cluster.assert_no_violations();
    }
}

/// R-LEAVE-3. Harm: `hearth stop --all` starts the services on each node that stops later.
#[test]
fn stopping_all_nodes_moves_nothing() {
    for (count, origin) in [(2, A), (2, B), (3, A), (3, B), (3, C), (5, C)] {
        let groups = [("a", "web"), ("b", "db")].map(|(node, name)| group(&[node], vec![script(name)]));
        let mut cluster = TestCluster::new(count, [vec![group(&["b"], vec![address(IP)])], groups.to_vec()].concat());
        cluster.start_all();
        cluster.wait_for(ms(4000), "all resources run", |cluster| {
            cluster.is_running(A, "web") && cluster.is_running(B, "db")
        });
        cluster.run(ms(1500));

        cluster.set_agent_fault(B, "db", Some(hearth_sim::agent::AgentFault::Slow));
        let starts =
            |cluster: &TestCluster| cluster.site.hosts.iter().map(|host| host.start_counts.clone()).collect::<Vec<_>>();
        let before = starts(&cluster);

        let token = cluster.request(origin, Request::StopAll);
        cluster.wait_for(ms(8000), "the reply", |cluster| cluster.reply_for(token).is_some());
        assert!(
            matches!(cluster.reply_for(token), Some(Reply::Done { notes, .. }) if notes.is_empty()),
            "{}",
            cluster.report()
        );
        assert!((0..count).all(|node| cluster.running_resources(node).is_empty()), "{}", cluster.report());

        cluster.run(ms(1000));
        assert!((0..count).all(|node| cluster.is_halted(node)), "{}", cluster.report());
        assert_eq!(starts(&cluster), before, "{}", cluster.report());

        let events = (0..count).flat_map(|node| cluster.events(node));
        let alarms = events.filter(|(_, event)| event.severity == hearth_controller::Severity::Error);
        assert_eq!(alarms.count(), 0, "{}", cluster.report());

        cluster.start_all();
        cluster.wait_for(ms(4000), "all resources run again", |cluster| {
            cluster.is_running(A, "web") && cluster.owner().is_some()
        });
        cluster.assert_no_violations();
    }
}

/// R-LEAVE-1. Harm: the idle nodes exit first, and the owner loses its lease in the middle of a slow stop.
#[test]
fn nodes_that_shut_down_together_keep_their_majority_until_everything_has_stopped() {
    let services = ["db", "cache", "app", "web"];
    for (count, owner) in [(3, A), (3, C), (5, B)] {
        let mut cluster = TestCluster::new(count, vec![group(&[NODE_NAMES[owner]], services.map(script).to_vec())]);
        cluster.start_all();
        cluster.wait_for(ms(4000), "the group runs", |cluster| cluster.is_running(owner, "web"));
        cluster.run(ms(1500));
        for service in services {
            cluster.set_agent_fault(owner, service, Some(hearth_sim::agent::AgentFault::Slow));
        }

        (0..count).for_each(|node| cluster.act(&hearth_sim::Act::Stop(node)));
        cluster.wait_for(ms(4000), "the group stops", |cluster| !cluster.is_running(owner, "db"));
        assert!(cluster.status(owner).quorum, "{}", cluster.report());
        cluster.wait_for(ms(1000), "all daemons exit", |cluster| (0..count).all(|node| cluster.is_halted(node)));
        cluster.assert_no_violations();
    }
}

/// R-LEDGER-4, R-TAKE-1. Harm: a command leaves the cluster without nodes, or with two different node lists.
#[test]
fn an_unsafe_change_of_the_node_list_is_refused() {
    let mut cluster = start_cluster(3, 3);
    assert_refused(&mut cluster, A, node_remove_request("a"), "a is the local node");
    assert_refused(&mut cluster, A, node_remove_request("x"), "unknown node x; the nodes are: a, b, c");

    let mut cluster = start_cluster(2, 2);
    assert_refused(&mut cluster, A, node_remove_request("b"), "cannot be removed from a running two-node cluster");

    let mut cluster = start_cluster(1, 1);
    assert_refused(&mut cluster, A, node_remove_request("a"), "a is the local node");

    // Another node is off, and would keep the old list in its ha.cf.
    let mut cluster = start_cluster(5, 4);
    cluster.power_off(C);
    cluster.run(ms(2000));
    assert_refused(&mut cluster, A, node_remove_request("d"), "c is offline");
    assert_refused(&mut cluster, A, node_add_request("e"), "c is offline");
    assert!((0..2).all(|node| cluster.configured_nodes(node) == first_node_names(4)));
    assert_done(&mut cluster, A, node_remove_request("c"));

    // A lost node may still be running a resource.
    let mut cluster = TestCluster::new(4, vec![group(&["d"], vec![address(IP), script("web")])]);
    (0..4).for_each(|node| cluster.start(node));
    cluster.wait_for(ms(4000), "d serves", |cluster| cluster.is_running(3, "web"));
    cluster.run(ms(1500));
    cluster.split(&[3]);
    cluster.run(ms(3000));
    assert_refused(
        &mut cluster,
        A,
        node_remove_request("d"),
        "d is removed from ha.cf, but web may still be running there",
    );
    assert!((0..3).all(|node| cluster.configured_nodes(node) == first_node_names(4)));
}

/// Harm: a daemon that is killed during the change, possibly the one that received the command, returns with a
/// different node list.
#[test]
fn a_command_can_be_repeated_after_a_daemon_was_killed_during_it() {
    for victim in [A, B] {
        for delay_ms in [0, 1, 2, 4, 5, 6, 7, 8, 100, 600, 800, 840, 850, 852, 854, 856, 858, 860, 864, 900] {
            for is_add in [true, false] {
                let mut cluster = if is_add { start_cluster(4, 3) } else { start_cluster(4, 4) };
                let request = || if is_add { node_add_request("d") } else { node_remove_request("d") };
                cluster.request(A, request());
                cluster.run(ms(delay_ms));
                restart_daemon(&mut cluster, victim);
                cluster.run(ms(3000));

                let lists = [first_node_names(3), first_node_names(4)];
                assert!(
                    (0..3).all(|node| lists.contains(&cluster.configured_nodes(node))),
                    "{victim} {delay_ms} {is_add}"
                );

                // Repeating the command updates the remaining nodes.
                match cluster.request_and_wait(C, request()) {
                    Reply::Done { .. } => {}
                    Reply::Refused { reason, .. } if reason.contains("unknown node d") => {}
                    other => panic!("{victim} {delay_ms} {is_add}: {other:?}\n{}", cluster.report()),
                }
                let count = if is_add { 4 } else { 3 };
                assert!(
                    (0..3).all(|node| cluster.configured_nodes(node) == first_node_names(count)),
                    "{victim} {delay_ms} {is_add}"
                );

                if is_add {
                    set_node_list(&mut cluster, 4);
                    cluster.start(3);
                }
                assert_converged(&mut cluster, count);
                assert!(
                    cluster.longest_gap() <= ms(PLANNED_GAP_MS),
                    "{victim} {delay_ms}: {:?}\n{}",
                    cluster.longest_gap(),
                    cluster.report()
                );
            }
        }
    }
}
