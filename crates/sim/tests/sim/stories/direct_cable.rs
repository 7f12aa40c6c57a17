//! A pair whose only heartbeat path is a direct cable, which is dark while either node is off (R-MEM-7).

use super::cluster::{A, B, IP, TestCluster, address, group, ms, script};
use hearth_api::{Reply, Request};
use hearth_sim::layout::{DIRECT_CABLE, LinkKind, filesystem};
use hearth_sim::{Act, Layout};

const SERVICE_NETWORK: usize = 0;
const DISK: &str = "/srv";

/// The protections under which a failover is automatic.
const PROTECTIONS: [fn(&mut Layout); 5] = [
    |_| {},
    |layout| layout.ping_nodes = true,
    |layout| layout.tiebreaker = true,
    |layout| layout.stonith = true,
    |layout| layout.links.push(LinkKind::Serial { baud: 115_200 }),
];

/// Returns a pair whose disk starts before its address, so that the address probe does not protect the disk.
fn pair(configure: impl FnOnce(&mut Layout)) -> TestCluster {
    let groups = vec![group(&["a"], vec![filesystem(DISK), address(IP), script("web")])];
    TestCluster::with_layout(2, groups, |layout| {
        (layout.direct_cable, layout.service_heartbeats) = (true, false);
        layout.unfenced_takeover = Some(true);
        configure(layout);
    })
}

/// Runs for `millis`, and asserts that the disk is never mounted on `node`.
fn assert_never_mounts(cluster: &mut TestCluster, node: usize, millis: u64) {
    for _ in 0..millis {
        cluster.run(ms(1));
        assert!(!cluster.is_running(node, DISK), "{}", cluster.report());
    }
}

/// Returns the client's outage after `fault`, in milliseconds.
fn outage_after(fault: &Act, configure: impl FnOnce(&mut Layout)) -> u128 {
    let mut cluster = pair(configure).start_serving();
    cluster.act(fault);
    cluster.wait_for(ms(8000), "b serves", |cluster| cluster.owner() == Some(B));
    cluster.run(ms(100));
    cluster.assert_no_violations();
    cluster.longest_gap().as_millis()
}

/// Harm: the survivor considers itself isolated, skips its turn to fence, or waits again after each flap of the carrier.
#[test]
fn a_dark_or_flapping_cable_does_not_delay_the_failover() {
    for configure in PROTECTIONS {
        for (fault, service_heartbeats) in
            [(Act::PowerOff(A), false), (Act::PowerOff(A), true), (Act::PowerCycle(A), false)]
        {
            let [switched, direct] = [false, true].map(|direct_cable| {
                outage_after(&fault, |layout| {
                    configure(layout);
                    // A fenced owner that was only reset is back before the backup node's turn to fence.
                    layout.stonith &= fault == Act::PowerOff(A);
                    (layout.direct_cable, layout.service_heartbeats) = (direct_cable, service_heartbeats);
                })
            });
            assert!(direct <= switched + 100, "{fault:?}: {direct} ms, but {switched} ms with a switch");
        }
    }
}

#[test]
fn a_node_that_boots_alone_serves() {
    for node in [A, B] {
        let mut cluster = pair(|_| {}).start_serving();
        [A, B].into_iter().for_each(|node| cluster.power_off(node));
        cluster.start(node);
        cluster.wait_for(ms(3000), "the node serves", |cluster| cluster.owner() == Some(node));
        cluster.assert_no_violations();
    }
}

/// Harm: the backup node takes a pulled cable for the owner's death, and mounts the disk a second time.
#[test]
fn a_pulled_cable_moves_nothing() {
    for configure in PROTECTIONS {
        let mut cluster = pair(configure).start_serving();
        cluster.act(&Act::Pull { node: B, link: DIRECT_CABLE });
        assert_never_mounts(&mut cluster, B, 5000);

        cluster.act(&Act::Plug { node: B, link: DIRECT_CABLE });
        cluster.start(B);
        assert_never_mounts(&mut cluster, B, 3000);
        cluster.assert_max_gap(0);
        cluster.assert_healthy();
    }
}

#[test]
fn the_backup_node_names_the_dark_cable() {
    let mut cluster = pair(|_| {}).start_serving();
    cluster.act(&Act::Pull { node: A, link: DIRECT_CABLE });
    cluster.run(ms(2000));
    let summary = cluster.status(B).summary;
    assert!(summary.contains("no link on eth1") && !summary.contains("filtered"), "{summary}");
}

/// Harm: the backup node mounts the disk as soon as the address falls silent, before the owner has begun to stop.
#[test]
fn an_owner_whose_cables_are_pulled_one_by_one_stops_first() {
    let mut cluster = pair(|_| {}).start_serving();
    cluster.act(&Act::Pull { node: A, link: DIRECT_CABLE });
    cluster.run(ms(2000));
    cluster.act(&Act::Pull { node: A, link: SERVICE_NETWORK });
    cluster.wait_for(ms(1000), "b mounts the disk", |cluster| cluster.is_running(B, DISK));
    assert!(cluster.has_event(A, "isolated"), "{}", cluster.report());
}

/// Harm: the old owner gets its service cable back first, receives no heartbeat, and mounts the disk again.
#[test]
fn an_owner_whose_cables_return_one_by_one_leaves_the_disk_to_its_successor() {
    for (configure, has_run_alone) in
        PROTECTIONS[..3].iter().flat_map(|configure| [(configure, false), (configure, true)])
    {
        let mut cluster = pair(configure).start_serving();
        if has_run_alone {
            cluster.power_off(B);
            cluster.run(ms(1500));
        }
        cluster.pull_cables(A);
        cluster.start(B);
        cluster
            .wait_for(ms(4000), "b takes over", |cluster| cluster.owner() == Some(B) && !cluster.is_running(A, DISK));

        cluster.act(&Act::Plug { node: A, link: SERVICE_NETWORK });
        assert_never_mounts(&mut cluster, A, 5000);

        cluster.power_off(B);
        cluster.wait_for(ms(2000), "a takes over", |cluster| cluster.owner() == Some(A));
        cluster.assert_no_violations();
    }
}

/// Harm: a survivor without any link, or one that waits for a long `initdead`, refuses the operator's confirmation.
#[test]
fn confirm_off_ends_the_wait_of_an_isolated_or_booting_node() {
    for has_rebooted in [false, true] {
        let mut cluster = TestCluster::with_layout(2, vec![group(&["a"], vec![filesystem(DISK)])], |layout| {
            (layout.direct_cable, layout.service_heartbeats) = (true, false);
            (layout.timing.initdead, layout.timing.is_initdead_explicit) = (ms(120_000), true);
        });
        cluster.start_all();
        cluster.wait_for(ms(1500), "a mounts the disk", |cluster| cluster.is_running(A, DISK));
        cluster.act(&Act::Pull { node: B, link: SERVICE_NETWORK });
        cluster.power_off(A);
        if has_rebooted {
            cluster.power_off(B);
            cluster.start(B);
        }
        assert_never_mounts(&mut cluster, B, 2000);

        let reply = cluster.request_and_wait(B, Request::ConfirmOff { node: "a".into() });
        assert!(matches!(reply, Reply::Done { .. }), "{reply:?}\n{}", cluster.report());
        cluster.wait_for(ms(1000), "b mounts the disk", |cluster| cluster.is_running(B, DISK));

        // The confirmation covers only this loss of the links.
        cluster.act(&Act::Plug { node: B, link: SERVICE_NETWORK });
        cluster.run(ms(1000));
        assert!(cluster.is_running(B, DISK), "{}", cluster.report());
        cluster.act(&Act::Pull { node: B, link: SERVICE_NETWORK });
        cluster.wait_for(ms(1000), "b unmounts the disk", |cluster| !cluster.is_running(B, DISK));
        cluster.assert_no_violations();
    }
}

/// Harm: one confirmation lets an isolated node run the disk, which the third node has mounted meanwhile.
#[test]
fn an_isolated_node_needs_a_confirmation_for_every_other_node() {
    let groups = vec![group(&["a"], vec![filesystem(DISK), address(IP)])];
    let mut cluster = TestCluster::with_layout(3, groups, |layout| layout.without_majority = true).start_serving();
    cluster.pull_cables(A);
    cluster.wait_for(ms(4000), "a stops the disk", |cluster| !cluster.is_running(A, DISK));
    cluster.power_off(B);
    cluster.run(ms(2000));
    cluster.request_and_wait(A, Request::ConfirmOff { node: "b".into() });
    assert!(cluster.status(A).notes.iter().any(|note| note.contains("has a link")), "{:?}", cluster.status(A));
    assert_never_mounts(&mut cluster, A, 4000);
    cluster.assert_no_violations();
}

/// Harm: a node that was unplugged records an outage of a group that its peer has served throughout.
#[test]
fn an_unplugged_node_records_no_outage_of_its_peer() {
    let groups = vec![group(&["a"], vec![address(IP)])];
    let mut cluster = TestCluster::with_layout(2, groups, |layout| layout.records_outages = true).start_serving();
    cluster.pull_cables(B);
    cluster.run(ms(2000));
    cluster.plug_cables(B);
    cluster.run(ms(6000));
    assert_eq!([A, B].map(|node| cluster.status(node).availability[0].outages.len()), [0, 0], "{}", cluster.report());
}
