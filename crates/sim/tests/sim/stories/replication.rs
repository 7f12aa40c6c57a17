//! A replicated database is promoted only on a node that has every acknowledged write.

use crate::stories::cluster::{A, B, C, TestCluster, ms};
use hearth_api::{Reply, Request};
use hearth_controller::ClusterState;
use hearth_sim::database::DATABASE;
use hearth_sim::layout::{Layout, address, group};
use hearth_sim::swarm::database_layout;
use hearth_sim::{Act, FeatureAct, Mutant, Simulator};
use hearth_types::replication::ServerState;
use hearth_types::{BASELINE_WIRE_VERSION, NodeFact, REPLICATION_WIRE_VERSION, ResourceId};
use std::collections::BTreeMap;

/// Returns a cluster whose hosts are off. Node c is a witness, and a pair has fence devices.
fn new_cluster(nodes: usize, configure: impl FnOnce(&mut Layout)) -> TestCluster {
    TestCluster::with_layout(nodes, Vec::new(), |layout| {
        *layout = database_layout(nodes, (nodes == 3).then_some(C));
        configure(layout);
    })
}

/// Returns a cluster in which a is the primary, and b is in sync.
fn start_cluster(nodes: usize, configure: impl FnOnce(&mut Layout)) -> TestCluster {
    let mut cluster = new_cluster(nodes, configure);
    cluster.start_all();
    wait_for_members(&mut cluster, A, "a b");
    cluster.run(ms(1000));
    assert_serves_writes(&mut cluster, A);
    cluster
}

/// Returns a fenced pair whose nodes may boot alone. Both are off, and a has acknowledged writes that b lacks.
fn pair_with_stale_replica() -> TestCluster {
    let mut cluster = start_cluster(2, |layout| (layout.fence_agents, layout.starts_without_peer) = (true, true));
    cluster.power_off(B);
    wait_for_members(&mut cluster, A, "a");
    assert_serves_writes(&mut cluster, A);
    cluster.power_off(A);
    cluster
}

fn state_of(cluster: &TestCluster, node: usize) -> Option<&ClusterState> {
    cluster.site.hosts[node].controller.as_ref()?.cluster_state()
}

fn wait_for_members(cluster: &mut TestCluster, node: usize, names: &str) {
    cluster.wait_for(ms(10_000), &format!("the in-sync set is {names}"), |cluster| {
        let set = state_of(cluster, node).and_then(|state| state.in_sync.get(&ResourceId::from(DATABASE)));
        set.is_some_and(|set| set.members.iter().map(|name| name.as_str()).eq(names.split(' ')))
    });
}

fn assert_serves_writes(cluster: &mut TestCluster, node: usize) {
    cluster.wait_for(ms(10_000), "the node is the primary", |cluster| cluster.is_running(node, DATABASE));
    let sent = cluster.site.servers[node].log.len();
    cluster.wait_for(ms(2000), "new writes are acknowledged", |cluster| {
        cluster.site.servers[node].first_waiting > sent + 10
    });
    cluster.assert_no_violations();
}

fn assert_promotes_nothing(cluster: &mut TestCluster) {
    let has_primary = |site: &hearth_sim::Site| site.nodes().any(|node| site.is_primary(node));
    let end = cluster.site.now + ms(10_000);
    assert!(!cluster.run_until(end, has_primary), "{}", cluster.report());
}

fn server_state(cluster: &TestCluster, node: usize) -> ServerState {
    let fact = |state: &ClusterState| {
        let value = state.fact(&cluster.site.layout.names[node], NodeFact::Server(DATABASE))?;
        value.split(':').next().map(ServerState::parse)
    };
    state_of(cluster, node).and_then(fact).unwrap_or_default()
}

fn promote(cluster: &mut TestCluster, node: usize) -> Reply {
    let request = Request::Promote { resource: DATABASE.into(), node: cluster.site.name(node).into() };
    cluster.request_and_wait(node, request)
}

#[track_caller]
fn assert_refused(reply: &Reply, text: &str) {
    assert!(matches!(reply, Reply::Refused { reason, .. } if reason.contains(text)), "{reply:?}");
}

/// R-SYNC-1, R-SYNC-3. Harm: a paused primary resumes, and acknowledges writes that its successor lacks.
#[test]
fn a_pair_with_a_witness_fails_over_without_a_fence() {
    for (fault, repair) in
        [(Act::PowerOff(A), Act::Start(A)), (Act::Pause(A), Act::Resume(A)), (Act::Kill(A), Act::Start(A))]
    {
        let mut cluster = start_cluster(3, |_| {});
        cluster.act(&fault);
        cluster.wait_for(ms(2000), "b is promoted", |cluster| cluster.is_running(B, DATABASE));
        assert_serves_writes(&mut cluster, B);

        cluster.act(&repair);
        wait_for_members(&mut cluster, B, "a b");
        assert_serves_writes(&mut cluster, B);
        assert!(cluster.site.is_streaming(A, B), "{}", cluster.report());
    }
}

/// R-SYNC-2, R-SYNC-3, R-SYNC-5. Harm: a stale replica is promoted, or a rewind discards the only copy of some writes.
#[test]
fn a_removed_replica_is_promoted_only_by_force_and_the_old_primary_then_keeps_its_data() {
    let mut cluster = start_cluster(3, |_| {});
    cluster.act(&Act::Feature(B, FeatureAct::StallReplication(true)));
    wait_for_members(&mut cluster, B, "a");
    assert_serves_writes(&mut cluster, A);
    cluster.power_off(A);
    cluster.act(&Act::Feature(B, FeatureAct::StallReplication(false)));
    assert_promotes_nothing(&mut cluster);

    let reply = promote(&mut cluster, B);
    assert!(matches!(reply, Reply::Done { .. }), "{reply:?}");
    assert_serves_writes(&mut cluster, B);

    let old_log = cluster.site.servers[A].log.clone();
    cluster.start(A);
    cluster.run(ms(5000));
    assert_eq!(server_state(&cluster, A), ServerState::NeedsRebuild, "{}", cluster.report());
    assert!(cluster.site.servers[A].log == old_log && cluster.nodes_running(DATABASE) == [B], "{}", cluster.report());

    cluster.act(&Act::Feature(A, FeatureAct::Rebuild));
    wait_for_members(&mut cluster, B, "a b");
    assert_serves_writes(&mut cluster, B);
}

/// R-SYNC-5. Harm: an operator discards acknowledged writes, although they are available.
#[test]
fn a_promotion_cannot_be_forced_while_a_member_is_online() {
    let mut cluster = start_cluster(3, |_| {});
    cluster.act(&Act::Feature(B, FeatureAct::StallReplication(true)));
    wait_for_members(&mut cluster, B, "a");
    assert_refused(&promote(&mut cluster, B), "a is online");
    assert_serves_writes(&mut cluster, A);
}

/// R-SYNC-5: in a cluster that was written by hand, no data has a stamp.
#[test]
fn the_first_primary_is_chosen_by_an_operator() {
    let mut cluster = new_cluster(3, |_| {});
    cluster.site.servers.iter_mut().for_each(|server| server.stamp = None);
    cluster.start_all();
    assert_promotes_nothing(&mut cluster);

    let reply = promote(&mut cluster, B);
    assert!(matches!(reply, Reply::Done { .. }), "{reply:?}");
    assert_serves_writes(&mut cluster, B);
    cluster.act(&Act::Feature(A, FeatureAct::Rebuild));
    wait_for_members(&mut cluster, B, "a b");
}

/// R-SYNC-4. Harm: the cluster state of b still lists b as a member, so b is promoted without the latest writes.
#[test]
fn a_stale_node_that_boots_alone_promotes_nothing_until_its_peer_returns() {
    let mut cluster = pair_with_stale_replica();
    cluster.start(B);
    assert_promotes_nothing(&mut cluster);
    let permit = state_of(&cluster, B).and_then(|state| state.permit);
    assert_eq!(permit, Some(hearth_types::PermitKind::Fenced), "{}", cluster.report());

    cluster.start(A);
    assert_serves_writes(&mut cluster, A);
    wait_for_members(&mut cluster, A, "a b");
}

/// R-SYNC-4. Harm: the only node with all writes waits for a peer that has nothing to add.
#[test]
fn the_sole_member_boots_alone_and_continues() {
    let mut cluster = pair_with_stale_replica();
    cluster.start(A);
    assert_serves_writes(&mut cluster, A);
    cluster.start(B);
    wait_for_members(&mut cluster, A, "a b");
}

/// R-SYNC-4. Harm: the survivor of a fenced pair waits for the stamp of the node that it has just switched off.
#[test]
fn a_fenced_pair_fails_over_to_its_replica() {
    let mut cluster = start_cluster(2, |_| {});
    cluster.power_off(A);
    assert_serves_writes(&mut cluster, B);
}

/// R-SYNC-4. Harm: the start waits for the duty, the duty for the stamp, and the stamp for the end of the start.
#[test]
fn a_primary_that_reboots_within_deadtime_reports_its_stamp_during_its_start() {
    let resumes = |seed, mutant| {
        let mut world = Simulator::with_healthy_cluster(database_layout(2, None), seed, mutant);
        world.act(&Act::PowerOff(A));
        world.run(ms(100 + seed));
        world.act(&Act::Start(A));
        world.run_until(world.site.now + ms(1000), |site| site.is_primary(A))
    };
    assert!((0..20).all(|seed| resumes(seed, None)));
    assert!(!(0..20).all(|seed| resumes(seed, Some(Mutant::WithholdsStamp))));
}

/// R-SYNC-2. Harm: commits wait for a replica that is being serviced.
#[test]
fn writes_continue_while_the_replica_is_drained() {
    let mut cluster = start_cluster(3, |_| {});
    cluster.act(&Act::Feature(A, FeatureAct::NodeStandby(B, true)));
    wait_for_members(&mut cluster, A, "a");
    cluster.wait_for(ms(1000), "the replica stops", |cluster| server_state(cluster, B) == ServerState::Stopped);
    assert_serves_writes(&mut cluster, A);

    cluster.act(&Act::Feature(A, FeatureAct::NodeStandby(B, false)));
    wait_for_members(&mut cluster, A, "a b");
}

/// R-SYNC-3. Harm: a move stops the primary, although its target cannot be promoted.
#[test]
fn a_move_is_refused_until_its_target_is_in_sync() {
    let mut cluster = start_cluster(3, |_| {});
    let request = Request::Move { name: Some(DATABASE.into()), from: None, to: Some("b".into()), wait: true };
    cluster.act(&Act::Feature(B, FeatureAct::StallReplication(true)));
    wait_for_members(&mut cluster, A, "a");
    let operations = cluster.operation_count(A);
    assert_refused(&cluster.request_and_wait(A, request.clone()), "not in sync");
    assert_serves_writes(&mut cluster, A);
    assert_eq!(cluster.operation_count(A), operations);

    cluster.act(&Act::Feature(B, FeatureAct::StallReplication(false)));
    wait_for_members(&mut cluster, A, "a b");
    let reply = cluster.request_and_wait(A, request);
    assert!(matches!(reply, Reply::Done { .. }), "{reply:?}");
    assert_serves_writes(&mut cluster, B);
}

/// R-WIRE-6. Harm: a cluster that has no use for the in-sync sets can no longer return to the previous release.
#[test]
fn a_cluster_without_a_replicated_resource_keeps_the_previous_wire_version() {
    let mut cluster = TestCluster::new(3, vec![group(&["a"], vec![address("10.0.0.50")])]).start_serving();
    cluster.run(ms(5000));
    assert_eq!(cluster.site.hosts[A].package_version, REPLICATION_WIRE_VERSION);
    assert_eq!(cluster.site.wire_version, BASELINE_WIRE_VERSION);
}

/// R-SYNC-1, R-WIRE-6. Harm: a primary runs without a set, or an older node gets entries that it cannot read.
#[test]
fn a_node_with_the_previous_release_keeps_the_database_from_starting() {
    let mut cluster = new_cluster(3, |_| {});
    cluster.install_version(C, BASELINE_WIRE_VERSION);
    cluster.start_all();
    assert_promotes_nothing(&mut cluster);
    assert_eq!(cluster.site.wire_version, BASELINE_WIRE_VERSION);

    cluster.kill(C);
    cluster.install_version(C, REPLICATION_WIRE_VERSION);
    cluster.start(C);
    assert_serves_writes(&mut cluster, A);
    assert_eq!(cluster.site.wire_version, REPLICATION_WIRE_VERSION);
}

/// Harm: during an upgrade, a later release misreads the state of the other nodes' servers.
#[test]
fn the_servers_are_published_as_in_the_stored_sample() {
    let sample = include_str!("../../stored/wire-9/replication-attributes.json");
    let cluster = start_cluster(3, |_| {});
    let state = state_of(&cluster, C).unwrap();
    for (node, attributes) in serde_json::from_str::<BTreeMap<&str, BTreeMap<&str, &str>>>(sample).unwrap() {
        for (name, value) in attributes {
            assert_eq!(state.attribute(&node.into(), name), Some(value), "{name} of {node}");
        }
    }
}
