//! A node starts while another stays absent, and a fence device can report the absent node's power state (R-MEM-8,
//! R-PAIR-3).

use crate::stories::cluster::*;
use hearth_api::{Reply, Request};
use hearth_controller::Output;
use hearth_sim::Act;
use hearth_sim::act::SwitchMode;
use hearth_sim::layout::PowerSupplies;
use hearth_types::FenceTask;
use std::time::Duration;

const INITDEAD: Duration = ms(20_000);
/// A timeout that covers deadtime, a power status query, a fencing operation and one lease.
const FENCED_TAKEOVER_TIMEOUT: Duration = ms(2500);

fn cluster_with_fencing(count: usize, supplies: PowerSupplies) -> TestCluster {
    TestCluster::with_layout(count, vec![group(&["a"], vec![address(IP)])], |layout| {
        (layout.stonith, layout.supplies) = (true, supplies);
        (layout.fence_agents, layout.timing.initdead) = (true, INITDEAD);
    })
}

/// Cuts the power of a running three-node cluster, calls `meanwhile`, and restarts all nodes except the owner, a.
fn restart_without_owner(supplies: PowerSupplies, meanwhile: impl FnOnce(&mut TestCluster)) -> TestCluster {
    let mut cluster = cluster_with_fencing(3, supplies).start_serving();
    (0..3).for_each(|node| cluster.power_off(node));
    meanwhile(&mut cluster);
    (1..3).for_each(|node| cluster.start(node));
    cluster
}

/// Harm: the service is down for `initdead`, although a fence device can report at once that the absent node is off.
#[test]
fn a_node_that_its_fence_device_reports_as_off_is_not_waited_for() {
    let mut first_start = cluster_with_fencing(3, PowerSupplies::One);
    (1..3).for_each(|node| first_start.start(node));
    let mut restarted = cluster_with_fencing(2, PowerSupplies::One).start_serving();
    restarted.kill(B);
    restarted.power_off(A);
    restarted.start(B);

    for mut cluster in [first_start, restart_without_owner(PowerSupplies::One, |_| {}), restarted] {
        cluster.wait_for(FENCED_TAKEOVER_TIMEOUT, "the address is served", |cluster| cluster.owner().is_some());
        assert!(cluster.has_event(B, "node-is-off"), "{}", cluster.report());
        cluster.assert_no_violations();
    }
}

/// Harm: a node is switched off or loses its resources because it boots more slowly than the others.
#[test]
fn a_node_that_may_be_booting_is_waited_for() {
    let boots = |cluster: &mut TestCluster| cluster.site.hosts[A].powered = true;
    let one_supply = |cluster: &mut TestCluster| {
        boots(cluster);
        cluster.site.hosts[A].strips[0].on = false;
    };
    let no_answer = |cluster: &mut TestCluster| cluster.act(&Act::Switch(A, SwitchMode::Fails));

    let clusters = [
        restart_without_owner(PowerSupplies::One, boots),
        restart_without_owner(PowerSupplies::BothRequired, one_supply),
        restart_without_owner(PowerSupplies::One, no_answer),
    ];

    for mut cluster in clusters {
        let is_given_up = |cluster: &TestCluster| {
            cluster.owner().is_some() || (1..3).any(|node| cluster.has_event(node, "fence-ordered"))
        };
        cluster.run(INITDEAD - ms(100));
        assert!(!is_given_up(&cluster), "{}", cluster.report());
        cluster.wait_for(FENCED_TAKEOVER_TIMEOUT, "a is declared dead", is_given_up);
        cluster.assert_no_violations();
    }
}

/// Harm: the fenced node returns first and runs the service from its stale state, while the surviving node is briefly
/// off.
#[test]
fn only_the_node_of_a_pair_that_ran_last_starts_alone_and_without_delay() {
    let mut cluster = cluster_with_fencing(2, PowerSupplies::One).start_serving();
    cluster.split(&[A]);
    cluster.act(&Act::Switch(B, SwitchMode::Fails));
    cluster.wait_for(ms(20_000), "b serves", |cluster| cluster.owner() == Some(B));

    [A, B].into_iter().for_each(|node| cluster.power_off(node));
    cluster.act(&Act::Switch(B, SwitchMode::Works));
    cluster.start(A);
    cluster.run(INITDEAD * 2);
    assert_eq!(cluster.owner(), None, "{}", cluster.report());

    // While node a has power, node b must consider that an operator has let it take over (R-MEM-12).
    cluster.power_off(A);
    cluster.start(B);
    cluster.wait_for(FENCED_TAKEOVER_TIMEOUT, "b serves again", |cluster| cluster.owner() == Some(B));
    cluster.assert_no_violations();
}

/// Harm: the returning node of a pair reports for `initdead` that it is waiting, and refuses the operator's
/// confirmation for that long.
#[test]
fn a_node_that_needs_confirm_off_reports_it_at_once_and_accepts_it() {
    let mut cluster = cluster_with_fencing(2, PowerSupplies::One).start_serving();
    [A, B].into_iter().for_each(|node| cluster.power_off(node));
    cluster.start(B);

    let confirm = || Request::ConfirmOff { node: "a".into() };
    let Reply::Refused { reason, .. } = cluster.request_and_wait(B, confirm()) else { panic!("{}", cluster.report()) };
    assert!(reason.contains("may still be booting"), "{reason}");

    cluster.run(FENCED_TAKEOVER_TIMEOUT);
    let status = format!("{:?}", cluster.status(B));
    assert!(cluster.has_event(B, "node-is-off") && status.contains("`hearth node confirm-off a`"), "{status}");

    assert!(matches!(cluster.request_and_wait(B, confirm()), Reply::Done { .. }), "{}", cluster.report());
    cluster.wait_for(FENCED_TAKEOVER_TIMEOUT, "b serves", |cluster| cluster.owner() == Some(B));
    cluster.assert_no_violations();
}

/// Harm: a booting node is fenced because of a report from a device that is no longer configured.
#[test]
fn removing_a_fence_device_discards_its_reports() {
    let mut cluster = cluster_with_fencing(3, PowerSupplies::One);
    cluster.start(A);
    cluster.run(ms(3000));
    assert!(cluster.has_event(A, "node-is-off"), "{}", cluster.report());

    cluster.site.layout.fence_agents = false;
    [A, B].into_iter().for_each(|node| cluster.act(&Act::Reload(node, 0)));
    cluster.start(B);
    cluster.run(ms(5000));
    assert!(!cluster.has_event(A, "fence-ordered") && !cluster.has_event(A, "epoch-began"), "{}", cluster.report());
}

/// Harm: a node that has since been switched on is rebooted because of an old report from its fence device.
#[test]
fn a_node_that_was_off_and_is_now_booting_is_waited_for() {
    let mut cluster = cluster_with_fencing(3, PowerSupplies::One);
    cluster.start(A);
    cluster.run(ms(3000));
    assert!(cluster.has_event(A, "node-is-off"), "{}", cluster.report());

    cluster.site.hosts[2].powered = true;
    cluster.run(ms(6000));
    cluster.start(B);
    cluster.run(ms(5000));
    assert!(!cluster.has_event(A, "fence-ordered") && !cluster.has_event(A, "epoch-began"), "{}", cluster.report());
    cluster.assert_no_violations();
}

/// Harm: a shared fence device is queried about all nodes at once, and refuses the fence that follows.
#[test]
fn a_fence_device_gets_one_query_at_a_time() {
    let mut cluster = cluster_with_fencing(7, PowerSupplies::One);
    let all = cluster.site.layout.names.iter().map(|name| (name.clone(), String::new())).collect();
    let devices = &mut cluster.site.hosts[A].config.cluster.fencing.devices;
    devices.truncate(1);
    devices[0].targets = all;

    cluster.start(A);
    cluster.run(ms(3000));

    let is_query = |output: &Output| matches!(output, Output::Fence { task: FenceTask::Status | FenceTask::Check, .. });
    let times: Vec<_> = cluster.outputs_of(A).filter(|(_, output)| is_query(output)).map(|(at, _)| at).collect();
    assert!(times.len() == 7 && times.windows(2).all(|pair| pair[1].since(pair[0]) >= ms(100)), "{times:?}");
}
