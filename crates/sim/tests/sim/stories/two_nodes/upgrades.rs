//! R-WIRE-6: a pair whose daemons support different wire versions.

use crate::stories::cluster::*;
use hearth_api::Request;
use hearth_controller::Output;
use hearth_sim::agent::AgentFault;
use hearth_types::PermitKind;

/// The wire version of this release, and that of a future one.
const OLD: u8 = hearth_types::NEWEST_WIRE_VERSION;
const NEW: u8 = OLD + 1;

/// Returns a running pair in which a owns the address. Each daemon supports versions up to its entry in `versions`.
fn pair_with_versions(versions: [u8; 2]) -> TestCluster {
    let mut cluster = TestCluster::new(2, vec![group(&["a"], vec![address(IP)])]);
    // Without a replicated resource, only a DC with a later release switches to the version of this one.
    for (node, version) in [(A, NEW), (B, versions[B])] {
        cluster.install_version(node, version);
        cluster.start(node);
    }
    cluster.wait_for(ms(1500), "a serves the address", |cluster| cluster.owner() == Some(A));
    cluster.run(ms(1000));
    if versions[A] == OLD {
        replace_daemon(&mut cluster, A, OLD);
        cluster.run(ms(3000));
    }
    cluster.restart_measurement();
    cluster
}

/// Replaces a daemon while its resources keep running (R-LEAVE-2).
fn replace_daemon(cluster: &mut TestCluster, node: usize, version: u8) {
    cluster.kill(node);
    cluster.run(ms(60));
    cluster.install_version(node, version);
    cluster.start(node);
}

fn versions_in_use(cluster: &TestCluster) -> [Option<u8>; 2] {
    [A, B].map(|node| cluster.site.status(node)?.protocol_version)
}

/// Returns true if either node has sent a packet of this version.
fn was_version_sent(cluster: &TestCluster, version: u8) -> bool {
    let has_version = |output: &Output| matches!(output, Output::Send { version: sent, .. } if *sent == version);
    [A, B].into_iter().any(|node| cluster.outputs_of(node).any(|(_, output)| has_version(output)))
}

fn total_operations(cluster: &TestCluster) -> u32 {
    cluster.operation_count(A) + cluster.operation_count(B)
}

/// R-PAIR-1. Harm: a node that has founded the cluster alone stores a weaker permit than the operator has given.
#[test]
fn confirm_off_is_stored_as_fenced_also_by_a_lone_founder() {
    let groups = vec![group(&["a"], vec![address(IP)])];
    let mut cluster = TestCluster::with_layout(2, groups, |layout| layout.unfenced_takeover = Some(false));
    cluster.start(A);
    cluster.run(ms(5000));
    cluster.request(A, Request::ConfirmOff { node: "b".to_owned() });
    cluster.wait_for(ms(2000), "a serves the address", |cluster| cluster.owner() == Some(A));

    let state = cluster.site.hosts[A].controller.as_ref().and_then(|controller| controller.cluster_state()).unwrap();
    assert_eq!((state.permit, state.wire_version), (Some(PermitKind::Fenced), hearth_types::BASELINE_WIRE_VERSION));
}

fn status_contains(cluster: &TestCluster, node: usize, text: &str) -> bool {
    let status = cluster.status(node);
    let reasons = status.nodes.iter().filter_map(|node| node.reason.clone());
    let lines: Vec<String> = reasons.chain(status.notes).chain([status.summary]).collect();
    let found = lines.iter().any(|line| line.contains(text));
    if !found {
        println!("{text:?} is not in {lines:#?}");
    }
    found
}

#[test]
fn a_rolling_upgrade_does_not_interrupt_the_service() {
    for order in [[A, B], [B, A]] {
        let mut cluster = pair_with_versions([OLD, OLD]);
        assert_eq!((versions_in_use(&cluster), was_version_sent(&cluster, NEW)), ([Some(OLD); 2], false));

        let before = total_operations(&cluster);
        replace_daemon(&mut cluster, order[0], NEW);
        cluster.run(ms(3000));
        assert_eq!(
            (versions_in_use(&cluster), was_version_sent(&cluster, NEW)),
            ([Some(OLD); 2], false),
            "{}",
            cluster.report()
        );
        let other = NODE_NAMES[order[1]];
        let text =
            format!("this node supports {NEW}, which will be used as soon as {other} is a member and supports it");
        assert!(status_contains(&cluster, order[0], &text), "{}", cluster.report());

        replace_daemon(&mut cluster, order[1], NEW);
        cluster
            .wait_for(ms(2000), "the newest version is in use", |cluster| versions_in_use(cluster) == [Some(NEW); 2]);
        cluster.run(ms(3000));
        assert!(was_version_sent(&cluster, NEW) && cluster.has_event(order[0], "wire-raised"));
        assert_eq!(total_operations(&cluster), before, "something was stopped or started\n{}", cluster.report());
        assert_eq!((cluster.overlap(), cluster.longest_gap()), (ms(0), ms(0)), "{}", cluster.report());

        // Both nodes vote, so the pair survives the loss of either.
        cluster.restart_measurement();
        cluster.power_off(A);
        cluster.wait_for(ms(700), "b serves", |cluster| cluster.owner() == Some(B));
    }
}

#[test]
fn a_downgrade_works_while_one_node_is_limited_to_the_older_version() {
    let mut cluster = pair_with_versions([NEW, OLD]);
    cluster.run(ms(5000));
    assert_eq!(versions_in_use(&cluster), [Some(OLD); 2]);

    let before = total_operations(&cluster);
    replace_daemon(&mut cluster, A, OLD);
    cluster.run(ms(3000));
    assert_eq!((total_operations(&cluster), cluster.owner()), (before, Some(A)), "{}", cluster.report());
    assert_eq!((cluster.overlap(), cluster.longest_gap()), (ms(0), ms(0)), "{}", cluster.report());
}

#[test]
fn a_standby_with_an_older_release_is_refused_with_an_explanation() {
    let mut cluster = pair_with_versions([NEW, NEW]);
    assert_eq!(versions_in_use(&cluster), [Some(NEW); 2], "{}", cluster.report());

    cluster.lose_state(B);
    replace_daemon(&mut cluster, B, OLD);
    cluster.wait_for(ms(2000), "both nodes report the refusal", |cluster| {
        cluster.has_event(A, "node-refused") && cluster.has_event(B, "wire-refused")
    });
    cluster.run(ms(5000));

    assert!(
        status_contains(
            &cluster,
            A,
            "the cluster uses protocol version 10, but that node supports up to 9; upgrade hearthd on b"
        ),
        "{}",
        cluster.report()
    );
    assert!(status_contains(&cluster, A, "b is not a member yet, so there is no backup node"), "{}", cluster.report());
    assert!(status_contains(
        &cluster,
        B,
        "the cluster uses protocol version 10, but hearthd here supports up to 9; upgrade hearthd on this node"
    ));
    assert_eq!((versions_in_use(&cluster), cluster.owner()), ([Some(NEW), None], Some(A)), "{}", cluster.report());
    assert_eq!((cluster.overlap(), cluster.longest_gap()), (ms(0), ms(0)), "{}", cluster.report());

    // The suggested remedy lets b rejoin, after which the pair survives the loss of either node.
    replace_daemon(&mut cluster, B, NEW);
    cluster.wait_for(ms(3000), "b votes again", |cluster| versions_in_use(cluster) == [Some(NEW); 2]);
    cluster.run(ms(2000));
    cluster.restart_measurement();
    cluster.power_off(A);
    cluster.wait_for(ms(700), "b serves", |cluster| cluster.owner() == Some(B));
}

/// Harm: a daemon acts on a state whose entries it does not understand, or overwrites that state.
#[test]
fn a_downgraded_owner_refuses_to_start_and_keeps_its_state() {
    let mut cluster = pair_with_versions([NEW, NEW]);
    let stored = cluster.disk_contents(A);
    replace_daemon(&mut cluster, A, OLD);
    assert!(cluster.site.hosts[A].controller.is_none());
    cluster.wait_for(ms(1500), "b serves", |cluster| cluster.owner() == Some(B));
    assert_eq!((cluster.disk_contents(A), cluster.overlap()), (stored, ms(0)), "{}", cluster.report());

    replace_daemon(&mut cluster, A, NEW);
    cluster.wait_for(ms(4000), "a votes again", |cluster| cluster.voters(B).len() == 2);
}

#[test]
fn an_older_daemon_without_state_does_not_take_over() {
    let mut cluster = pair_with_versions([NEW, NEW]);
    cluster.power_off(B);
    cluster.run(ms(2000));
    cluster.restart_measurement();

    cluster.lose_state(B);
    cluster.install_version(B, OLD);
    cluster.start(B);
    cluster.run(ms(6000));

    assert_eq!((cluster.owner(), cluster.overlap()), (Some(A), ms(0)), "{}", cluster.report());
    assert!(cluster.has_event(A, "node-refused") && cluster.has_event(B, "wire-refused"), "{}", cluster.report());
    assert_eq!(cluster.longest_gap(), ms(0), "{}", cluster.report());
    assert_eq!(versions_in_use(&cluster), [Some(NEW), None], "{}", cluster.report());

    // It does not found an epoch in place of the one that it cannot read, even after a restart.
    cluster.power_off(A);
    replace_daemon(&mut cluster, B, OLD);
    cluster.run(ms(6000));
    assert_eq!(cluster.owner(), None, "{}", cluster.report());
}

/// A refused daemon is not admitted, but its reports of what is still running on its node are respected.
#[test]
fn a_script_that_a_refused_daemon_cannot_stop_is_not_started_on_its_peer() {
    for peer_continues_alone in [false, true] {
        let mut cluster = TestCluster::new(2, vec![group(&["a"], vec![address(IP), script("web")])]);
        [A, B].into_iter().for_each(|node| cluster.install_version(node, NEW));
        cluster.start_all();
        cluster.wait_for(ms(3000), "a serves", |cluster| cluster.is_running(A, "web"));
        cluster.run(ms(1000));

        cluster.set_agent_fault(A, "web", Some(AgentFault::FailStop));
        cluster.kill(A);
        // A daemon that is absent for this long has lost its vote when it returns.
        cluster.run(if peer_continues_alone { ms(25_000) } else { ms(60) });
        let ran_on_peer = cluster.is_running(B, "web");

        cluster.lose_state(A);
        cluster.install_version(A, OLD);
        cluster.start(A);
        cluster.run(ms(40_000));
        assert!(cluster.is_running(A, "web"), "{}", cluster.report());
        assert_eq!(cluster.is_running(B, "web"), ran_on_peer, "{}", cluster.report());

        // The refused daemon reports the stop, which unblocks its peer.
        cluster.set_agent_fault(A, "web", None);
        cluster.request(A, Request::Clear { resource: None });
        cluster.wait_for(ms(5000), "only b runs web", |cluster| {
            cluster.is_running(B, "web") && !cluster.is_running(A, "web")
        });
    }
}
