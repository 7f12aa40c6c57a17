//! Stored states below wire version 8, and peers that still run an older release with such a state (R-WIRE-6).

use crate::stories::cluster::*;
use hearth_sim::{Act, FeatureAct};

/// Returns a cluster without power whose stored states have wire version 7. Node a was serving.
fn cluster_with_old_states(count: usize) -> TestCluster {
    let mut cluster = TestCluster::new(count, vec![group(&["a"], vec![address(IP)])]).start_serving();
    for node in 0..count {
        cluster.power_off(node);
        let state = cluster.site.hosts[node].disk.state.as_mut().expect("a stored state");
        assert!(state.contains("\"wire_version\":8"), "{state}");
        *state = state.replace("\"wire_version\":8", "\"wire_version\":7");
    }
    cluster.run(ms(500));
    cluster
}

fn has_version(cluster: &TestCluster, mut nodes: impl Iterator<Item = usize>, version: u8) -> bool {
    nodes.all(|node| cluster.status(node).protocol_version == Some(version))
}

/// Harm: the cluster stays at a version whose rules the planner does not follow, or cannot start at all.
#[test]
fn an_old_state_is_raised_before_anything_is_started() {
    for (count, started) in [(1, 1), (2, 2), (2, 1), (3, 3), (3, 2), (5, 5)] {
        let mut cluster = cluster_with_old_states(count);
        (0..started).for_each(|node| cluster.start(node));
        cluster.wait_for(ms(8000), "a node serves", |cluster| cluster.owner().is_some());
        assert!(has_version(&cluster, 0..started, 8), "{started} of {count}\n{}", cluster.report());

        // The nodes that were off join the raised cluster.
        (started..count).for_each(|node| cluster.start(node));
        cluster.run(ms(4000));
        assert!(has_version(&cluster, 0..count, 8), "{started} of {count}\n{}", cluster.report());
        cluster.assert_healthy();
    }
}

/// Harm: the two releases end the old epoch together, and continue with different states.
#[test]
fn an_epoch_of_an_older_release_is_left_alone_until_that_node_is_upgraded() {
    for count in [2, 3] {
        let mut cluster = cluster_with_old_states(count);
        cluster.site.hosts[A].outdated_version = Some(7);
        cluster.start_all();
        cluster.run(ms(1000));
        cluster.act(&Act::Feature(B, FeatureAct::Apply(0)));
        cluster.run(ms(8000));
        assert!(has_version(&cluster, 0..count, 7), "{}", cluster.report());
        assert!((B..count).all(|node| cluster.running_resources(node).is_empty()), "{}", cluster.report());
        let summary = cluster.status(B).summary;
        assert!(summary.contains("a is running an older release with protocol version 7"), "{summary}");

        cluster.kill(A);
        cluster.site.hosts[A].outdated_version = None;
        cluster.start(A);
        cluster.wait_for(ms(4000), "the state is raised", |cluster| has_version(cluster, 0..count, 8));
        cluster.wait_for(ms(4000), "a node serves", |cluster| cluster.owner().is_some());
        assert_eq!(cluster.overlap(), ms(0));
    }
}

/// Harm: a new node joins a cluster that it cannot follow. Or it serves nothing although that cluster is gone for good.
#[test]
fn a_new_node_joins_no_outdated_cluster_and_serves_only_once_that_has_died() {
    let mut cluster = TestCluster::new(2, vec![group(&["a"], vec![address(IP)])]);
    cluster.site.hosts[A].outdated_version = Some(7);
    cluster.start(A);
    cluster.wait_for(ms(8000), "a serves", |cluster| cluster.owner() == Some(A));

    cluster.start(B);
    cluster.run(ms(8000));
    assert_eq!((cluster.status(B).protocol_version, cluster.owner()), (None, Some(A)), "{}", cluster.report());
    assert_eq!(cluster.last_heartbeat(B).unwrap().supported_versions, (8, hearth_wire::NEWEST_VERSION));
    assert!(cluster.has_event(B, "wire-refused"), "{}", cluster.report());

    cluster.power_off(A);
    cluster.wait_for(ms(8000), "b serves", |cluster| cluster.owner() == Some(B));
    assert_eq!(cluster.overlap(), ms(0));
}
