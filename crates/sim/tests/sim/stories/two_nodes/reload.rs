//! Files that change under a running pair, node by node; each test is named for the harm that a change would do.

use crate::stories::cluster::*;
use crate::stories::two_nodes::faults::pair;
use hearth_controller::Input;
use hearth_sim::{Act, LinkKind};
use hearth_types::LinkId;

/// The files of a machine get other times, and its daemon reads them.
fn times(cluster: &mut Cluster, node: usize, spans: (u64, u64)) {
    assert_eq!(try_times(cluster, node, spans), Vec::<String>::new());
}

/// The same; why its daemon does not read them, if it does not.
fn try_times(cluster: &mut Cluster, node: usize, (keepalive, deadtime): (u64, u64)) -> Vec<String> {
    let before = cluster.site.machines[node].config.clone();
    let timing = &mut cluster.site.machines[node].config.cluster.timing;
    (timing.keepalive, timing.deadtime, timing.warntime) = (ms(keepalive), ms(deadtime), ms(deadtime / 2));
    (timing.initdead, timing.deadping) = (ms(4 * deadtime), ms(deadtime));
    let objections = cluster.read_files(node);
    if !objections.is_empty() {
        cluster.site.machines[node].config = before;
    }
    objections
}

/// The files of a machine name media on these networks; why its daemon does not read them, if it does not.
fn media(cluster: &mut Cluster, node: usize, links: &[usize]) -> Vec<String> {
    let media = links.iter().map(|link| cluster.site.layout.medium(node, *link)).collect();
    let before = std::mem::replace(&mut cluster.site.machines[node].config.cluster.media, media);
    let objections = cluster.read_files(node);
    if !objections.is_empty() {
        cluster.site.machines[node].config.cluster.media = before;
    }
    objections
}

/// A pair on the first two of four networks.
fn wired() -> Cluster {
    let groups = vec![group(&["a"], vec![address(IP)])];
    let mut cluster = Cluster::laid_out(2, groups, |layout| layout.links = vec![LinkKind::Network; 4]);
    for node in [A, B] {
        media(&mut cluster, node, &[0, 1]);
    }
    cluster.serving()
}

/// One node after the other, the owner first or last, to longer times and back.
const ORDERS: [[usize; 2]; 2] = [[A, B], [B, A]];

#[test]
fn times_changed_node_by_node_take_nothing_from_a_healthy_owner() {
    for order in ORDERS {
        let mut cluster = pair();
        for spans in [(200, 2000), (50, 500), (20, 200), (50, 500), (200, 2000), (50, 500)] {
            for node in order {
                times(&mut cluster, node, spans);
                // Longer than any deadtime here, so that each pairing of old and new lasts.
                cluster.run(ms(4500));
            }
        }
        cluster.fine(0);
        assert_eq!(cluster.owner(), Some(A));
        for node in order {
            assert!(!cluster.has_event(node, "node-died"), "{order:?}\n{}", cluster.story());
        }
    }
}

#[test]
fn times_with_which_a_healthy_peer_would_count_as_dead_are_refused() {
    let cases = [((200, 2000), (20, 200), "deadtime 500ms"), ((20, 200), (200, 2000), "keepalive 80ms")];
    for (before, after, first) in cases {
        for node in [A, B] {
            let mut cluster = pair();
            for node in [A, B] {
                times(&mut cluster, node, before);
            }
            cluster.run(ms(4500));
            let objections = try_times(&mut cluster, node, after);
            assert!(objections.iter().any(|it| it.contains(first)), "{objections:?}");
            // What is sent often enough may count as dead as soon as one likes.
            if before == (200, 2000) {
                times(&mut cluster, node, (50, 500));
            }
            cluster.run(ms(4500));
            nobody_lost(&cluster);
        }
    }
}

#[test]
fn an_owner_that_freezes_between_two_reloads_is_not_taken_over_before_its_longer_lease_ends() {
    // R-LEASE-1: whichever node has the new times already, the other one's lease is waited for.
    for order in ORDERS {
        for (before, after) in [((50, 500), (200, 2000)), ((200, 2000), (50, 500))] {
            for settle in [0, 1, 60, 250, 3000] {
                let mut cluster = pair();
                for node in order {
                    times(&mut cluster, node, before);
                }
                cluster.run(ms(5000));
                times(&mut cluster, order[0], after);
                cluster.run(ms(settle));
                cluster.freeze(A);
                cluster.run(ms(5000));
                cluster.fine(2200);
                assert_eq!(cluster.owner(), Some(B), "{order:?} {after:?} {settle}\n{}", cluster.story());
            }
        }
    }
}

/// Nobody was lost, late, or moved away from, and no link that carries was called dead.
fn nobody_lost(cluster: &Cluster) {
    cluster.fine(0);
    assert_eq!(cluster.owner(), Some(A));
    for node in [A, B] {
        for event in ["node-died", "node-late", "node-one-way", "link-died", "gate-broken"] {
            assert!(!cluster.has_event(node, event), "{event}\n{}", cluster.story());
        }
    }
}

#[test]
fn media_added_and_removed_node_by_node_lose_nobody() {
    for order in ORDERS {
        let mut cluster = wired();
        // A third one, the first one gone, another order, back again; the second node follows within deadtime.
        for wires in [&[0, 1, 2][..], &[1, 2], &[2, 1], &[2], &[0, 2], &[0, 1, 2], &[0, 1]] {
            for node in order {
                assert_eq!(media(&mut cluster, node, wires), Vec::<String>::new(), "{wires:?}\n{}", cluster.story());
                cluster.run(ms(200));
            }
            cluster.run(ms(1000));
        }
        nobody_lost(&cluster);
    }
}

#[test]
fn a_peer_that_is_reloaded_much_later_is_heard_all_the_time() {
    for order in ORDERS {
        for (wires, dark) in [(&[1][..], "eth0"), (&[0], "eth1"), (&[1, 0], ""), (&[2, 1], "eth0")] {
            let mut cluster = wired();
            assert!(media(&mut cluster, order[0], wires).is_empty());
            cluster.run(ms(3000));
            for (_, event) in cluster.events(A).chain(cluster.events(B)) {
                // What nobody sends on any more is dead at the other end, and nothing else is.
                let dead = event.name == "link-died";
                assert!(!dead || (!dark.is_empty() && event.text.contains(dark)), "{}", event.text);
            }
            assert!(media(&mut cluster, order[1], wires).is_empty());
            cluster.run(ms(1000));
            cluster.fine(0);
            assert_eq!(cluster.owner(), Some(A));
            for node in [A, B] {
                assert!(
                    !cluster.has_event(node, "node-died") && !cluster.has_event(node, "node-late"),
                    "{}",
                    cluster.story()
                );
            }
        }
    }
}

#[test]
fn all_media_at_once_would_split_a_healthy_pair_and_are_refused() {
    for node in [A, B] {
        let mut cluster = wired();
        let objections = media(&mut cluster, node, &[2, 3]);
        assert!(
            objections.len() == 1 && objections[0].contains("would remove the last working heartbeat path"),
            "{objections:?}"
        );
        assert!(objections[0].contains("beside the old ones"), "{objections:?}");
        cluster.run(ms(2000));
        nobody_lost(&cluster);
    }
}

#[test]
fn the_last_medium_that_carries_is_not_taken_away() {
    let mut cluster = wired();
    for (from, to) in [(A, B), (B, A)] {
        cluster.act(&Act::Cut { from, to, link: 1 });
    }
    cluster.run(ms(2000));
    // The dead one may go; the other may not while only the dead one would stay.
    assert!(media(&mut cluster, A, &[1])[0].contains("would remove the last working heartbeat path"));
    assert!(media(&mut cluster, A, &[0]).is_empty());
    cluster.run(ms(2000));
    cluster.fine(0);
    assert!(!cluster.has_event(B, "node-died"), "{}", cluster.story());
}

#[test]
fn a_pause_of_the_machine_speaks_against_no_medium() {
    let mut cluster = wired();
    // What came over one network is read before what came over the other.
    cluster.act(&Act::Cut { from: B, to: A, link: 1 });
    cluster.freeze(A);
    cluster.run(ms(300));
    cluster.thaw(A);
    cluster.run(ms(5));
    assert_eq!(media(&mut cluster, A, &[1]), Vec::<String>::new());
    cluster.act(&Act::Heal);
    cluster.run(ms(200));
    assert_eq!(media(&mut cluster, B, &[1]), Vec::<String>::new());
    cluster.run(ms(2000));
    cluster.fine(0);
    assert_eq!(cluster.owner(), Some(A));
    for node in [A, B] {
        assert!(!cluster.has_event(node, "node-died"), "{}", cluster.story());
    }
}

#[test]
fn a_medium_that_carries_one_way_only_is_not_left_alone() {
    let mut cluster = wired();
    // b hears a on eth0 only; a hears b on both.
    cluster.act(&Act::Cut { from: A, to: B, link: 1 });
    cluster.run(ms(2000));
    let objections = media(&mut cluster, A, &[1]);
    assert!(objections.len() == 1 && objections[0].contains("heartbeats on only 1 of its paths"), "{objections:?}");
    // Which one a cannot know; b can, and a after it.
    assert!(media(&mut cluster, B, &[1])[0].contains("would remove the last working heartbeat path"));
    assert!(media(&mut cluster, B, &[0]).is_empty());
    cluster.run(ms(60));
    assert!(media(&mut cluster, A, &[0]).is_empty());
    cluster.run(ms(2000));
    cluster.fine(0);
    assert!(!cluster.has_event(B, "node-died"), "{}", cluster.story());
}

#[test]
fn a_lone_owner_is_not_cut_off_by_media_without_carrier() {
    let mut cluster = wired();
    cluster.power_off(B);
    cluster.act(&Act::Pull { node: A, link: 2 });
    cluster.run(ms(2000));
    let objections = media(&mut cluster, A, &[2]);
    assert!(objections.len() == 1 && objections[0].contains("has a link"), "{objections:?}");
    // Of a peer that is dead nothing can be lost: other media are how it may come back.
    assert!(media(&mut cluster, A, &[3]).is_empty());
    cluster.run(ms(2000));
    cluster.fine(0);
    assert_eq!(cluster.owner(), Some(A));
}

#[test]
fn what_is_wrong_with_a_medium_stays_with_it() {
    let mut cluster = wired();
    let trouble = Some("no interface".to_owned());
    cluster.feed(A, Input::LinkChanged { link: LinkId(1), trouble });
    assert!(media(&mut cluster, A, &[2, 0, 1]).is_empty());
    let status = cluster.status(A);
    let peer = status.nodes.iter().find(|node| node.name == "b").expect("its peer");
    let troubles: Vec<(&str, bool)> =
        peer.links.iter().map(|link| (link.name.as_str(), link.trouble.is_some())).collect();
    assert_eq!(troubles, [("eth2 ucast", false), ("eth0 ucast", false), ("eth1 ucast", true)]);
}
