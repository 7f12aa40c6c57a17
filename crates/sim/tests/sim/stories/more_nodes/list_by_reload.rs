//! Changes the node list while the daemons are running, with `hearth reload` on one node after another.

use crate::stories::cluster::*;
use crate::stories::more_nodes::list_by_restart::{
    assert_converged, restart_daemon, set_node_list, start_cluster, stop_daemon,
};
use hearth_api::{Reply, Request};
use hearth_controller::Input;
use hearth_sim::agent::AgentFault;
use hearth_types::NodeName;

/// Sets the node list in the files of `nodes` to exactly those nodes.
fn list_only_nodes(cluster: &mut TestCluster, nodes: &[usize]) {
    let names: Vec<NodeName> = nodes.iter().map(|node| NodeName::new(NODE_NAMES[*node])).collect();
    for node in nodes {
        cluster.site.hosts[*node].config.cluster.nodes.clone_from(&names);
    }
}

/// Makes a daemon reload its current files, or starts the daemon if it is not running.
fn reload_or_start(cluster: &mut TestCluster, node: usize) {
    if cluster.site.hosts[node].controller.is_none() {
        cluster.start(node);
    } else {
        let refusals = cluster.reload_files(node);
        assert!(refusals.is_empty(), "{node}: {refusals:?}\n{}", cluster.report());
    }
    cluster.run(ms(1500));
}

fn assert_refused(cluster: &mut TestCluster, node: usize, expected: &str) {
    let refusals = cluster.reload_files(node);
    assert!(
        refusals.len() == 1 && refusals[0].contains(expected),
        "{node}: {expected}: {refusals:?}\n{}",
        cluster.report()
    );
}

fn total_operations(cluster: &TestCluster) -> u32 {
    cluster.site.nodes().map(|node| cluster.operation_count(node)).sum()
}

/// Returns how often a resource configuration has been committed.
fn configuration_count(cluster: &TestCluster) -> usize {
    cluster.events(A).filter(|(_, event)| event.name == "configured").count()
}

/// Harm: the status blames `unfenced_takeover no`, which ha.cf does not contain.
#[test]
fn a_pair_that_awaits_its_third_node_would_lose_the_quorum() {
    let mut cluster = start_cluster(3, 2);
    set_node_list(&mut cluster, 3);
    reload_or_start(&mut cluster, A);
    let status = cluster.status(A);
    let loss = status.groups[0].unsurvivable_loss().map(|loss| format!("{loss:?}")).unwrap_or_default();
    assert!(loss.contains("the cluster would lose quorum"), "{loss}");
}

/// R-LEAVE-2, R-JOIN-3: the new node waits to be admitted like any node, and then votes. No resource moves.
#[test]
fn adding_a_node_causes_no_outage() {
    for order in [[A, B, C], [B, A, C], [C, A, B], [A, C, B]] {
        let mut cluster = start_cluster(4, 2);
        let before = total_operations(&cluster);
        set_node_list(&mut cluster, 3);
        order.into_iter().for_each(|node| reload_or_start(&mut cluster, node));
        assert_converged(&mut cluster, 3);

        set_node_list(&mut cluster, 4);
        [A, 3, B, C].into_iter().for_each(|node| reload_or_start(&mut cluster, node));
        assert_converged(&mut cluster, 4);

        assert_eq!(cluster.longest_gap(), ms(0), "{order:?}: a gap\n{}", cluster.report());
        assert_eq!(
            total_operations(&cluster),
            before,
            "{order:?}: something was started or stopped\n{}",
            cluster.report()
        );
        assert_eq!(
            configuration_count(&cluster),
            3,
            "{order:?}: the same configuration was proposed repeatedly\n{}",
            cluster.report()
        );
    }
}

#[test]
fn a_single_node_grows_to_two_or_three() {
    for count in [2, 3] {
        let mut cluster = start_cluster(3, 1);
        set_node_list(&mut cluster, count);
        (0..count).for_each(|node| reload_or_start(&mut cluster, node));
        assert_converged(&mut cluster, count);
        assert_eq!(cluster.longest_gap(), ms(0), "{count}: a gap\n{}", cluster.report());
    }
}

/// R-LEDGER-4: a removed node loses its vote, even if it was the DC or an owner.
#[test]
fn removing_a_node_causes_no_outage() {
    for role in ["dc", "owner", "another"] {
        let mut cluster = start_cluster(5, 5);
        let owner = cluster.owner().expect("an owner");
        let removed = match role {
            "dc" => cluster.dc(),
            "owner" => owner,
            _ => (0..5).find(|node| *node != owner && *node != cluster.dc()).expect("five"),
        };

        stop_daemon(&mut cluster, removed);
        cluster.restart_measurement();
        let remaining: Vec<usize> = (0..5).filter(|node| *node != removed).collect();
        list_only_nodes(&mut cluster, &remaining);
        remaining.iter().for_each(|node| reload_or_start(&mut cluster, *node));
        cluster.run(ms(3000));

        for node in &remaining {
            let status = cluster.status(*node);
            assert_eq!(status.epoch.map(|epoch| epoch.voters.len()), Some(4), "{role} {node}\n{}", cluster.report());
            assert_eq!(
                (status.health.as_str(), status.nodes.len()),
                ("ok", 4),
                "{role}: {}\n{}",
                status.summary,
                cluster.report()
            );
        }
        assert_eq!(cluster.longest_gap(), ms(0), "{role}: a gap\n{}", cluster.report());
        cluster.assert_no_violations();
    }
}

/// The majority follows the new list: two of three nodes (formerly four) have quorum, and two of four (formerly three)
/// do not.
#[test]
fn the_majority_is_counted_by_the_new_list() {
    let mut cluster = start_cluster(4, 4);
    stop_daemon(&mut cluster, 3);
    set_node_list(&mut cluster, 3);
    [A, B, C].into_iter().for_each(|node| reload_or_start(&mut cluster, node));
    assert_converged(&mut cluster, 3);

    let owner = cluster.owner().expect("an owner");
    cluster.power_off(owner);
    cluster.wait_for(ms(1500), "two of three take over", |cluster| cluster.owner().is_some());

    let mut cluster = start_cluster(4, 3);
    set_node_list(&mut cluster, 4);
    (0..4).for_each(|node| reload_or_start(&mut cluster, node));
    assert_converged(&mut cluster, 4);

    let owner = cluster.owner().expect("an owner");
    let other = (0..4).find(|node| *node != owner).expect("four");
    cluster.split(&[owner, other]);
    cluster.run(ms(4000));
    assert_eq!(cluster.owner(), None, "two of four nodes continued\n{}", cluster.report());
    cluster.assert_no_violations();

    cluster.heal();
    assert_converged(&mut cluster, 4);
}

/// R-LEASE-1. Harm: no voter acknowledges the heartbeats of an active node any more, so its lease expires.
#[test]
fn removing_a_running_owner_is_refused() {
    let mut cluster = start_cluster(4, 4);
    cluster.move_to(3);
    cluster.restart_measurement();
    set_node_list(&mut cluster, 3);

    for node in [A, B, C] {
        assert_refused(
            &mut cluster,
            node,
            "d is removed from ha.cf but is still running: first run `hearth stop` there",
        );
    }
    cluster.run(ms(3000));
    assert_eq!((cluster.owner(), cluster.longest_gap()), (Some(3), ms(0)), "{}", cluster.report());

    // Bypassing the check causes the outage that it prevents.
    for node in [A, B, C] {
        let config = cluster.site.hosts[node].config.clone();
        cluster.feed_input(node, Input::Reconfigured(Box::new(config)));
    }
    cluster.run(ms(3000));
    assert!(cluster.longest_gap() > ms(300), "bypassing the check caused no outage\n{}", cluster.report());
    cluster.assert_no_violations();
}

/// R-TAKE-1, R-TAKE-2. Harm: the cluster forgets a node that is cut off and still runs a resource.
#[test]
fn removing_a_node_that_may_still_run_a_resource_is_refused() {
    let mut cluster = TestCluster::new(4, vec![group(&["d"], vec![address(IP), script("web")])]);
    for node in 0..4 {
        cluster.start(node);
    }
    cluster.restart_measurement();
    cluster.wait_for(ms(4000), "d serves", |cluster| cluster.owner() == Some(3));
    cluster.run(ms(1500));

    // A script that fails to stop is released only by the node's own report, or by proof that the node is off.
    cluster.set_agent_fault(3, "web", Some(AgentFault::FailStop));
    cluster.split(&[3]);
    cluster.run(ms(100));

    set_node_list(&mut cluster, 3);
    assert_refused(&mut cluster, A, "d is removed from ha.cf but is still running");
    cluster.run(ms(4000));
    for node in [A, B, C] {
        assert_refused(&mut cluster, node, "d is removed from ha.cf, but web may still be running there");
    }

    cluster.power_off(3);
    let token = cluster.request(A, Request::ConfirmOff { node: "d".into() });
    cluster.wait_for(ms(3000), "the reply to confirm-off", |cluster| cluster.reply_for(token).is_some());
    assert!(matches!(cluster.reply_for(token), Some(Reply::Done { .. })), "{:?}", cluster.reply_for(token));
    [A, B, C].into_iter().for_each(|node| reload_or_start(&mut cluster, node));
    assert_converged(&mut cluster, 3);
}

/// R-LEDGER-4. Harm: the two sides of a split use different node lists.
#[test]
fn changing_the_list_during_a_split_is_refused() {
    for count in [2, 3] {
        let mut cluster = start_cluster(count + 1, count);
        cluster.split(&[A]);
        cluster.run(ms(3000));
        cluster.violations.clear();

        set_node_list(&mut cluster, count + 1);
        let refusal = if count == 2 { "b is offline" } else { "cannot change while this node has no quorum" };
        assert_refused(&mut cluster, A, refusal);
        assert_refused(&mut cluster, B, "a is offline");

        cluster.heal();
        cluster.run(ms(3000));
        // Both nodes of an unprotected pair continue in a split, which is a known risk of that configuration.
        cluster.violations.clear();
        (0..=count).for_each(|node| reload_or_start(&mut cluster, node));
        assert_converged(&mut cluster, count + 1);
    }
}

/// Harm: a daemon that dies during the change returns with a different node list.
#[test]
fn the_list_converges_if_a_daemon_dies_between_two_reloads() {
    for (from, to) in [(2, 3), (3, 4), (4, 3)] {
        for (reloaded, victim) in [(0, A), (1, A), (1, B), (2, A), (2, B)] {
            let mut cluster = start_cluster(from.max(to), from);
            if to < from {
                stop_daemon(&mut cluster, to);
            }
            cluster.restart_measurement();

            let old: Vec<_> = cluster.site.hosts.iter().map(|host| host.config.clone()).collect();
            set_node_list(&mut cluster, to);
            (0..reloaded).for_each(|node| {
                let refusals = cluster.reload_files(node);
                assert!(refusals.is_empty(), "{refusals:?}");
            });

            let new = cluster.site.hosts[victim].config.clone();
            if victim >= reloaded {
                cluster.site.hosts[victim].config = old[victim].clone();
            }
            restart_daemon(&mut cluster, victim);
            cluster.site.hosts[victim].config = new;

            (0..to).for_each(|node| reload_or_start(&mut cluster, node));
            assert_converged(&mut cluster, to);
            assert_eq!(cluster.longest_gap(), ms(0), "{from} {to} {reloaded} {victim}: a gap\n{}", cluster.report());
        }
    }
}

/// R-JOIN-4, R-LEDGER-7. Harm: a removed node returns with its old files and becomes a member, or the status does not
/// explain why it is refused.
#[test]
fn a_removed_node_that_returns_with_its_old_files_is_refused() {
    let mut cluster = start_cluster(4, 4);
    let old = cluster.site.hosts[3].config.clone();
    stop_daemon(&mut cluster, 3);
    set_node_list(&mut cluster, 3);
    [A, B, C].into_iter().for_each(|node| reload_or_start(&mut cluster, node));
    assert_converged(&mut cluster, 3);

    cluster.restart_measurement();
    cluster.site.hosts[3].config = old;
    cluster.start(3);
    cluster.run(ms(6000));

    let status = cluster.status(3);
    assert!(status.summary.contains("This node is not a member: ha.cf on a does not list d"), "{}", status.summary);
    assert!(
        status.notes.iter().any(|note| note.contains("ha.cf on a does not list d, which was removed")),
        "{:?}",
        status.notes
    );

    let status = cluster.status(A);
    assert!(
        status.notes.iter().any(|note| note.starts_with("d sends heartbeats but is not a member: ")),
        "{:?}",
        status.notes
    );
    assert_eq!((cluster.longest_gap(), cluster.running_resources(3).len()), (ms(0), 0), "{}", cluster.report());
    assert_eq!(status.epoch.map(|epoch| epoch.voters.len()), Some(3));

    // Once it is listed again, the node joins like any other, although its peers have revoked a higher membership
    // generation of it.
    set_node_list(&mut cluster, 4);
    (0..4).for_each(|node| reload_or_start(&mut cluster, node));
    assert_converged(&mut cluster, 4);
    assert_eq!(cluster.longest_gap(), ms(0), "{}", cluster.report());
    assert!(!cluster.status(A).notes.iter().any(|note| note.contains("is not a member")));
}

/// R-LEASE-3. Harm: a node that was lost several times, removed and added again never has its heartbeats acknowledged.
#[test]
fn a_node_that_was_lost_often_can_be_added_again() {
    let mut cluster = start_cluster(4, 4);
    for _ in 0..3 {
        cluster.power_off(3);
        cluster.run(ms(2500));
        cluster.start(3);
        cluster.run(ms(4000));
    }

    cluster.power_off(3);
    cluster.run(ms(3000));
    set_node_list(&mut cluster, 3);
    [A, B, C].into_iter().for_each(|node| reload_or_start(&mut cluster, node));
    assert_converged(&mut cluster, 3);

    set_node_list(&mut cluster, 4);
    (0..4).for_each(|node| reload_or_start(&mut cluster, node));
    assert_converged(&mut cluster, 4);
    cluster.move_to(3);
    assert_eq!(cluster.owner(), Some(3), "{}", cluster.report());
}
