//! Reloads changed files in a running pair, one node at a time.

use crate::stories::cluster::*;
use crate::stories::two_nodes::faults::start_pair;
use hearth_controller::Input;
use hearth_sim::{Act, LinkKind};
use hearth_types::LinkId;

/// Sets a node's keepalive and deadtime (in milliseconds), reloads, and asserts that the reload is accepted.
fn set_timing(cluster: &mut TestCluster, node: usize, timing_ms: (u64, u64)) {
    assert_eq!(try_set_timing(cluster, node, timing_ms), Vec::<String>::new());
}

/// Sets a node's keepalive and deadtime, and reloads. If the reload is refused, restores the previous files and returns
/// the reasons.
fn try_set_timing(cluster: &mut TestCluster, node: usize, (keepalive, deadtime): (u64, u64)) -> Vec<String> {
    let before = cluster.site.hosts[node].config.clone();
    let timing = &mut cluster.site.hosts[node].config.cluster.timing;
    (timing.keepalive, timing.deadtime, timing.warntime) = (ms(keepalive), ms(deadtime), ms(deadtime / 2));
    (timing.initdead, timing.deadping) = (ms(4 * deadtime), ms(deadtime));

    let refusals = cluster.reload_files(node);
    if !refusals.is_empty() {
        cluster.site.hosts[node].config = before;
    }
    refusals
}

/// Configures heartbeat paths on the given networks, and reloads. If the reload is refused, restores the previous files
/// and returns the reasons.
fn try_set_paths(cluster: &mut TestCluster, node: usize, links: &[usize]) -> Vec<String> {
    let paths = links.iter().map(|link| cluster.site.layout.heartbeat_path(node, *link)).collect();
    let before = std::mem::replace(&mut cluster.site.hosts[node].config.cluster.heartbeat_paths, paths);
    let refusals = cluster.reload_files(node);
    if !refusals.is_empty() {
        cluster.site.hosts[node].config.cluster.heartbeat_paths = before;
    }
    refusals
}

/// Returns a pair that uses the first two of four networks.
fn pair_on_four_networks() -> TestCluster {
    let groups = vec![group(&["a"], vec![address(IP)])];
    let mut cluster = TestCluster::with_layout(2, groups, |layout| layout.links = vec![LinkKind::Network; 4]);
    for node in [A, B] {
        try_set_paths(&mut cluster, node, &[0, 1]);
    }
    cluster.start_serving()
}

/// The orders in which the two nodes are reloaded: the owner first, or last.
const RELOAD_ORDERS: [[usize; 2]; 2] = [[A, B], [B, A]];

#[test]
fn changing_the_timing_node_by_node_does_not_disturb_the_owner() {
    for order in RELOAD_ORDERS {
        let mut cluster = start_pair();
        for timing_ms in [(200, 2000), (50, 500), (20, 200), (50, 500), (200, 2000), (50, 500)] {
            for node in order {
                set_timing(&mut cluster, node, timing_ms);
                // Wait longer than any deadtime here, so that each combination of old and new timing is really tested.
                cluster.run(ms(4500));
            }
        }

        cluster.assert_max_gap(0);
        assert_eq!(cluster.owner(), Some(A));
        for node in order {
            assert!(!cluster.has_event(node, "node-died"), "{order:?}\n{}", cluster.report());
        }
    }
}

#[test]
fn timing_that_would_declare_a_healthy_peer_dead_is_refused() {
    let cases = [((200, 2000), (20, 200), "deadtime 500ms"), ((20, 200), (200, 2000), "keepalive 80ms")];
    for (before, after, expected) in cases {
        for node in [A, B] {
            let mut cluster = start_pair();
            for node in [A, B] {
                set_timing(&mut cluster, node, before);
            }
            cluster.run(ms(4500));

            let refusals = try_set_timing(&mut cluster, node, after);
            assert!(refusals.iter().any(|refusal| refusal.contains(expected)), "{refusals:?}");
            // A shorter deadtime is accepted if the peer's heartbeats are frequent enough for it.
            if before == (200, 2000) {
                set_timing(&mut cluster, node, (50, 500));
            }
            cluster.run(ms(4500));
            assert_undisturbed(&cluster);
        }
    }
}

#[test]
fn an_owner_that_freezes_between_two_reloads_is_not_taken_over_before_its_longer_lease_ends() {
    // R-LEASE-1: whichever node already has the new timing, it waits for its peer's lease.
    for order in RELOAD_ORDERS {
        for (before, after) in [((50, 500), (200, 2000)), ((200, 2000), (50, 500))] {
            for settle_ms in [0, 1, 60, 250, 3000] {
                let mut cluster = start_pair();
                for node in order {
                    set_timing(&mut cluster, node, before);
                }
                cluster.run(ms(5000));

                set_timing(&mut cluster, order[0], after);
                cluster.run(ms(settle_ms));
                cluster.freeze(A);
                cluster.run(ms(5000));
                cluster.assert_max_gap(2200);
                assert_eq!(cluster.owner(), Some(B), "{order:?} {after:?} {settle_ms}\n{}", cluster.report());
            }
        }
    }
}

/// Asserts that no node was reported as dead or late, that nothing moved, and that no working link was declared dead.
fn assert_undisturbed(cluster: &TestCluster) {
    cluster.assert_max_gap(0);
    assert_eq!(cluster.owner(), Some(A));
    for node in [A, B] {
        for event in ["node-died", "node-late", "node-one-way", "link-died", "gate-broken"] {
            assert!(!cluster.has_event(node, event), "{event}\n{}", cluster.report());
        }
    }
}

#[test]
fn changing_heartbeat_paths_node_by_node_loses_no_node() {
    for order in RELOAD_ORDERS {
        let mut cluster = pair_on_four_networks();
        // Add a third path, remove the first, reorder them, and go back. The second node follows within deadtime.
        for links in [&[0, 1, 2][..], &[1, 2], &[2, 1], &[2], &[0, 2], &[0, 1, 2], &[0, 1]] {
            for node in order {
                assert_eq!(
                    try_set_paths(&mut cluster, node, links),
                    Vec::<String>::new(),
                    "{links:?}\n{}",
                    cluster.report()
                );
                cluster.run(ms(200));
            }
            cluster.run(ms(1000));
        }
        assert_undisturbed(&cluster);
    }
}

#[test]
fn a_peer_that_is_reloaded_much_later_stays_reachable() {
    for order in RELOAD_ORDERS {
        for (links, removed) in [(&[1][..], "eth0"), (&[0], "eth1"), (&[1, 0], ""), (&[2, 1], "eth0")] {
            let mut cluster = pair_on_four_networks();
            assert!(try_set_paths(&mut cluster, order[0], links).is_empty());
            cluster.run(ms(3000));
            for (_, event) in cluster.events(A).chain(cluster.events(B)) {
                // Only the path that the reloaded node no longer uses may be declared dead by its peer.
                let is_link_died = event.name == "link-died";
                assert!(!is_link_died || (!removed.is_empty() && event.text.contains(removed)), "{}", event.text);
            }

            assert!(try_set_paths(&mut cluster, order[1], links).is_empty());
            cluster.run(ms(1000));
            cluster.assert_max_gap(0);
            assert_eq!(cluster.owner(), Some(A));
            for node in [A, B] {
                assert!(
                    !cluster.has_event(node, "node-died") && !cluster.has_event(node, "node-late"),
                    "{}",
                    cluster.report()
                );
            }
        }
    }
}

#[test]
fn replacing_all_heartbeat_paths_at_once_is_refused() {
    for node in [A, B] {
        let mut cluster = pair_on_four_networks();
        let refusals = try_set_paths(&mut cluster, node, &[2, 3]);
        assert!(
            refusals.len() == 1 && refusals[0].contains("would remove the last working heartbeat path"),
            "{refusals:?}"
        );
        assert!(refusals[0].contains("beside the old ones"), "{refusals:?}");

        cluster.run(ms(2000));
        assert_undisturbed(&cluster);
    }
}

#[test]
fn the_last_working_heartbeat_path_cannot_be_removed() {
    let mut cluster = pair_on_four_networks();
    for (from, to) in [(A, B), (B, A)] {
        cluster.act(&Act::Cut { from, to, link: 1 });
    }
    cluster.run(ms(2000));

    // The dead path may be removed. The working one may not, because only the dead one would remain.
    assert!(try_set_paths(&mut cluster, A, &[1])[0].contains("would remove the last working heartbeat path"));
    assert!(try_set_paths(&mut cluster, A, &[0]).is_empty());

    cluster.run(ms(2000));
    cluster.assert_max_gap(0);
    assert!(!cluster.has_event(B, "node-died"), "{}", cluster.report());
}

#[test]
fn a_pause_of_the_node_does_not_make_a_heartbeat_path_look_dead() {
    let mut cluster = pair_on_four_networks();
    // After the pause, the packets of one network are read before those of the other.
    cluster.act(&Act::Cut { from: B, to: A, link: 1 });
    cluster.freeze(A);
    cluster.run(ms(300));
    cluster.thaw(A);
    cluster.run(ms(5));

    assert_eq!(try_set_paths(&mut cluster, A, &[1]), Vec::<String>::new());
    cluster.act(&Act::Heal);
    cluster.run(ms(200));
    assert_eq!(try_set_paths(&mut cluster, B, &[1]), Vec::<String>::new());

    cluster.run(ms(2000));
    cluster.assert_max_gap(0);
    assert_eq!(cluster.owner(), Some(A));
    for node in [A, B] {
        assert!(!cluster.has_event(node, "node-died"), "{}", cluster.report());
    }
}

#[test]
fn a_one_way_heartbeat_path_cannot_become_the_only_one() {
    let mut cluster = pair_on_four_networks();
    // Node b receives from a only on eth0, while a receives from b on both paths.
    cluster.act(&Act::Cut { from: A, to: B, link: 1 });
    cluster.run(ms(2000));
    let refusals = try_set_paths(&mut cluster, A, &[1]);
    assert!(refusals.len() == 1 && refusals[0].contains("heartbeats on only 1 of its paths"), "{refusals:?}");

    // Node a cannot know which path works. Node b can, and a can follow once b has reloaded.
    assert!(try_set_paths(&mut cluster, B, &[1])[0].contains("would remove the last working heartbeat path"));
    assert!(try_set_paths(&mut cluster, B, &[0]).is_empty());
    cluster.run(ms(60));
    assert!(try_set_paths(&mut cluster, A, &[0]).is_empty());

    cluster.run(ms(2000));
    cluster.assert_max_gap(0);
    assert!(!cluster.has_event(B, "node-died"), "{}", cluster.report());
}

#[test]
fn a_lone_owner_cannot_switch_to_paths_without_carrier() {
    let mut cluster = pair_on_four_networks();
    cluster.power_off(B);
    cluster.act(&Act::Pull { node: A, link: 2 });
    cluster.run(ms(2000));
    let refusals = try_set_paths(&mut cluster, A, &[2]);
    assert!(refusals.len() == 1 && refusals[0].contains("has a link"), "{refusals:?}");

    // A dead peer cannot be lost by the change, and it may need other paths to return.
    assert!(try_set_paths(&mut cluster, A, &[3]).is_empty());
    cluster.run(ms(2000));
    cluster.assert_max_gap(0);
    assert_eq!(cluster.owner(), Some(A));
}

#[test]
fn an_error_stays_with_its_heartbeat_path_when_paths_are_reordered() {
    let mut cluster = pair_on_four_networks();
    let error = Some("no interface".to_owned());
    cluster.feed_input(A, Input::LinkChanged { link: LinkId(1), error });
    assert!(try_set_paths(&mut cluster, A, &[2, 0, 1]).is_empty());

    let status = cluster.status(A);
    let peer = status.nodes.iter().find(|node| node.name == "b").expect("the status lists b");
    let errors: Vec<(&str, bool)> = peer.links.iter().map(|link| (link.name.as_str(), link.error.is_some())).collect();
    assert_eq!(errors, [("eth2 ucast", false), ("eth0 ucast", false), ("eth1 ucast", true)]);
}
