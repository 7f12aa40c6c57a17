//! A pair in which each ha.cf has a fence device only for the other node, as many Heartbeat sites do.

use super::cluster::{A, B, IP, TestCluster, address, group, ms};
use hearth_sim::agent::AgentFault;
use hearth_sim::layout::filesystem;
use hearth_sim::{Act, Simulator};

const DISK: &str = "/srv";

/// Returns a serving pair. `targets` has the node that the device in each node's file can fence.
fn pair(owner: &str, targets: [usize; 2]) -> TestCluster {
    let groups = vec![group(&[owner], vec![filesystem(DISK), address(IP)])];
    let mut cluster = TestCluster::with_layout(2, groups, |layout| {
        (layout.stonith, layout.only_fence_targets) = (true, targets.into());
    });
    cluster.start_all();
    cluster.wait_for(ms(3000), "a node serves", |cluster| cluster.owner().is_some());
    cluster.run(ms(500));
    cluster
}

fn powered_nodes(world: &Simulator) -> Vec<usize> {
    world.site.nodes().filter(|node| world.site.hosts[*node].powered).collect()
}

/// Harm: the nodes take their files for different ones, and start nothing.
#[test]
fn the_pair_is_healthy_and_fails_over_in_both_directions() {
    for (name, owner, backup) in [("a", A, B), ("b", B, A)] {
        let mut cluster = pair(name, [B, A]);
        for status in [A, B].map(|node| cluster.status(node)) {
            assert!(status.notes.iter().all(|note| !note.contains("differs")), "{:?}", status.notes);
            assert!(status.groups[0].losses.iter().all(|loss| loss.reason.is_none()), "{:?}", status.groups[0].losses);
        }

        cluster.freeze(owner);
        cluster.wait_for(ms(20_000), "the backup node serves", |cluster| cluster.owner() == Some(backup));
        cluster.assert_no_violations();
    }
}

/// Harm: neither node knows that the other one can fence, so they switch each other off.
#[test]
fn the_nodes_take_turns_in_a_split() {
    for (name, owner, backup) in [("a", A, B), ("b", B, A)] {
        let mut cluster = pair(name, [B, A]);
        cluster.split(&[A]);
        cluster.wait_for(ms(20_000), "a node is fenced", |cluster| powered_nodes(cluster).len() < 2);
        assert!(
            cluster.has_event(backup, "fence-ordered") && !cluster.has_event(owner, "fence-ordered"),
            "{}",
            cluster.report()
        );
        assert_eq!(powered_nodes(&cluster), [backup], "{}", cluster.report());
        cluster.assert_no_violations();
    }
}

#[test]
fn a_failed_stop_is_fenced_by_the_peer() {
    for (name, owner, backup) in [("a", A, B), ("b", B, A)] {
        let mut cluster = pair(name, [B, A]);
        cluster.set_agent_fault(owner, DISK, Some(AgentFault::FailStop));
        cluster.act(&Act::Standby(owner));
        cluster.wait_for(ms(60_000), "the backup node serves", |cluster| cluster.owner() == Some(backup));
        cluster.assert_no_violations();
    }
}

/// Harm: one file was copied to both nodes, and the status promises a failover for which the peer has no device.
#[test]
fn a_copied_file_protects_only_one_node() {
    let cluster = pair("a", [B, B]);
    for status in [A, B].map(|node| cluster.status(node)) {
        let reason = status.groups[0].losses[0].reason.as_deref().unwrap_or_default();
        assert!(reason.contains("fence device"), "{:?}", status.groups[0].losses);
    }

    // The owner cannot fence, so its peer need not wait for a turn.
    let mut cluster = pair("b", [B, B]);
    cluster.freeze(B);
    let timeout = cluster.site.layout.timing.deadtime + cluster.site.layout.fence_timeout / 2;
    cluster.wait_for(timeout, "a fences b", |cluster| cluster.has_event(A, "fence-ordered"));
}
