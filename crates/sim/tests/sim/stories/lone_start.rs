//! One node of a pair boots alone, with `wait_for_all no` in ha.cf (R-PAIR-6).

use crate::stories::cluster::*;
use hearth_controller::Output;
use hearth_sim::Act;
use hearth_sim::act::SwitchMode;
use hearth_types::FenceTask;
use std::time::Duration;

const INITDEAD: Duration = ms(20_000);
/// A timeout that covers deadtime, a power status query, a fencing operation and one lease.
const FENCED_START_TIMEOUT: Duration = ms(2500);
/// [`FENCED_START_TIMEOUT`] plus the interval between two power status queries.
const REQUERY_START_TIMEOUT: Duration = ms(7500);

/// Returns a pair in which a fenced node stays off.
fn fenced_pair() -> TestCluster {
    let mut cluster = TestCluster::with_layout(2, vec![group(&["a"], vec![address(IP)])], |layout| {
        (layout.stonith, layout.fence_agents, layout.starts_without_peer) = (true, true, true);
        (layout.timing.initdead, layout.fence_timeout) = (INITDEAD, ms(10_000));
    });
    let devices = cluster.site.hosts.iter_mut().flat_map(|host| &mut host.config.cluster.fencing.devices);
    devices.for_each(|device| device.stays_off = true);
    cluster
}

fn pair_after_power_failure() -> TestCluster {
    let mut cluster = fenced_pair().start_serving();
    [A, B].into_iter().for_each(|node| cluster.power_off(node));
    cluster
}

/// Harm: the service is down until an operator intervenes, although the peer is off.
#[test]
fn either_node_starts_alone_if_its_peer_is_off_and_admits_it_later() {
    for (node, other) in [(A, B), (B, A)] {
        for mut cluster in [fenced_pair(), pair_after_power_failure()] {
            cluster.start(node);
            cluster
                .wait_for(FENCED_START_TIMEOUT, "the node serves the address", |cluster| cluster.owner() == Some(node));
            cluster.start(other);
            cluster.wait_for(REQUERY_START_TIMEOUT, "both vote", |cluster| cluster.voters(node).len() == 2);
            assert_eq!(cluster.owner(), Some(node));
            cluster.assert_no_violations();
        }
    }
}

/// Harm: the fence device boots more slowly than the node, and is never queried again.
#[test]
fn the_device_is_queried_until_it_reports_off() {
    let mut cluster = pair_after_power_failure();
    cluster.act(&Act::Switch(A, SwitchMode::Fails));
    cluster.start(B);
    cluster.run(INITDEAD * 2);
    let status = format!("{:?}", cluster.status(B));
    assert!(cluster.owner().is_none() && status.contains("no fence device reports it as off"), "{status}");

    cluster.act(&Act::Switch(A, SwitchMode::Works));
    cluster.wait_for(REQUERY_START_TIMEOUT, "b serves", |cluster| cluster.owner() == Some(B));
    cluster.assert_no_violations();
}

/// Harm: a fence device that responds more slowly than the query interval is always busy with a status query, so the
/// fencing command never runs. Or the device is queried during the fencing operation, and reports the node that it has
/// just rebooted as "on".
#[test]
fn a_slow_device_gets_one_command_at_a_time() {
    for mut cluster in [fenced_pair(), pair_after_power_failure()] {
        cluster.site.hosts[B].config.cluster.fencing.devices.iter_mut().for_each(|device| device.stays_off = false);
        cluster.act(&Act::Switch(A, SwitchMode::RespondsLate));
        cluster.outputs = Some(Vec::new());
        cluster.start(B);
        cluster.wait_for(ms(5020) * 2 + FENCED_START_TIMEOUT, "the address is served", |cluster| {
            cluster.owner().is_some()
        });

        let task = |(_, output): (_, &Output)| match output {
            Output::Fence { task: task @ (FenceTask::Status | FenceTask::Reboot), .. } => Some(*task),
            _ => None,
        };
        let tasks: Vec<FenceTask> = cluster.outputs_of(B).filter_map(task).collect();
        assert_eq!(tasks, [FenceTask::Status, FenceTask::Reboot], "{}", cluster.report());
        cluster.assert_no_violations();
    }
}

/// Harm: two nodes that boot with their link cut fence each other repeatedly.
#[test]
fn two_nodes_that_boot_disconnected_do_not_fence_each_other() {
    let mut cluster = pair_after_power_failure();
    cluster.split(&[A]);
    cluster.start_all();
    cluster.run(INITDEAD * 2);
    assert!(cluster.owner().is_none() && [A, B].iter().all(|node| !cluster.has_event(*node, "fence-ordered")));
    cluster.assert_no_violations();
}

/// Harm: both nodes have run alone in turn, and then the first boots with its link cut and becomes a second owner.
#[test]
fn a_node_that_ran_alone_resumes_only_if_its_peer_is_off() {
    let run_alone_in_turns = |queries_device: bool| {
        let mut cluster = pair_after_power_failure();
        cluster.split(&[A]);
        cluster.start(A);
        cluster.wait_for(FENCED_START_TIMEOUT, "a serves", |cluster| cluster.owner() == Some(A));
        cluster.run(ms(1000));

        cluster.power_off(A);
        cluster.start(B);
        cluster.wait_for(FENCED_START_TIMEOUT, "b serves", |cluster| cluster.owner() == Some(B));

        // The mutant: node a continues as it would without `wait_for_all no`.
        cluster.site.hosts[A].config.cluster.fencing.starts_alone = queries_device;
        cluster.start(A);
        // Without `wait_for_all no`, a peer that is on delays the address only for a minute (R-MEM-12).
        cluster.run(ms(65_000));
        cluster
    };

    assert!(run_alone_in_turns(false).overlap() > Duration::ZERO, "the mutant was not detected");
    let mut cluster = run_alone_in_turns(true);
    assert_eq!((cluster.nodes_running(IP), cluster.overlap()), (vec![B], Duration::ZERO));
    cluster.power_off(B);
    cluster.wait_for(REQUERY_START_TIMEOUT, "a serves again", |cluster| cluster.owner() == Some(A));
    cluster.assert_no_violations();
}

/// Harm: the daemon of the lone owner is restarted while the fence device is dead, and the service stops.
#[test]
fn a_restarted_daemon_does_not_need_the_fence_device() {
    let mut cluster = pair_after_power_failure();
    cluster.start(B);
    cluster.wait_for(FENCED_START_TIMEOUT, "b serves", |cluster| cluster.owner() == Some(B));
    cluster.act(&Act::Switch(A, SwitchMode::Fails));
    cluster.run(ms(1000));

    cluster.restart_measurement();
    cluster.kill(B);
    cluster.start(B);
    cluster.run(REQUERY_START_TIMEOUT);
    assert_eq!(cluster.owner(), Some(B), "{}", cluster.report());
    cluster.assert_max_gap(0);

    // The service also returns without the fence device if the daemon starts after the lease has expired.
    cluster.kill(B);
    cluster.run(ms(3000));
    cluster.start(B);
    cluster.wait_for(FENCED_START_TIMEOUT, "b serves again", |cluster| cluster.owner() == Some(B));
    cluster.assert_no_violations();
}
