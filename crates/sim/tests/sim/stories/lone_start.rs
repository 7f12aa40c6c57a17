//! One of two boots alone, and ha.cf says `wait_for_all no` (R-PAIR-6).

use crate::stories::cluster::*;
use hearth_controller::Output;
use hearth_sim::Act;
use hearth_sim::act::SwitchMode;
use hearth_types::FenceTask;
use std::time::Duration;

const INITDEAD: Duration = ms(20_000);
/// Deadtime, a question, a fence, a lease.
const SOON: Duration = ms(2500);
/// The same with the pause between two questions.
const LATER: Duration = ms(7500);

/// What is fenced stays off.
fn pair() -> Cluster {
    let mut cluster = Cluster::laid_out(2, vec![group(&["a"], vec![address(IP)])], |layout| {
        (layout.stonith, layout.unfenced, layout.fence_agents, layout.starts_alone) = (true, false, true, true);
        (layout.timing.initdead, layout.fence_timeout) = (INITDEAD, ms(10_000));
    });
    let devices = cluster.site.machines.iter_mut().flat_map(|machine| &mut machine.config.cluster.fencing.devices);
    devices.for_each(|device| device.stays_off = true);
    cluster
}

fn after_a_power_failure() -> Cluster {
    let mut cluster = pair().serving();
    [A, B].into_iter().for_each(|node| cluster.power_off(node));
    cluster
}

/// Harm: nothing is served until a person comes, though the other machine is off.
#[test]
fn either_serves_alone_if_the_other_one_is_off_and_takes_it_in_later() {
    for (node, other) in [(A, B), (B, A)] {
        for mut cluster in [pair(), after_a_power_failure()] {
            cluster.start(node);
            cluster.run_to(SOON, "it serves", |cluster| cluster.owner() == Some(node));
            cluster.start(other);
            cluster.run_to(LATER, "both vote", |cluster| cluster.voters(node).len() == 2);
            assert_eq!(cluster.owner(), Some(node));
            cluster.sound();
        }
    }
}

/// Harm: the device takes longer to come up than the machine, and is never asked again.
#[test]
fn the_device_is_asked_until_it_says_off() {
    let mut cluster = after_a_power_failure();
    cluster.act(&Act::Switch(A, SwitchMode::Fails));
    cluster.start(B);
    cluster.run(INITDEAD * 2);
    let told = format!("{:?}", cluster.status(B));
    assert!(cluster.owner().is_none() && told.contains("no fence device reports it as off"), "{told}");
    cluster.act(&Act::Switch(A, SwitchMode::Works));
    cluster.run_to(LATER, "b serves", |cluster| cluster.owner() == Some(B));
    cluster.sound();
}

/// Harm: a device that takes longer to answer than the pause between two questions is never free for the fence; or is asked
/// while it fences, and says "on" of the machine that it has rebooted.
#[test]
fn a_slow_device_has_one_order_at_a_time() {
    for mut cluster in [pair(), after_a_power_failure()] {
        cluster.site.machines[B].config.cluster.fencing.devices.iter_mut().for_each(|it| it.stays_off = false);
        cluster.act(&Act::Switch(A, SwitchMode::SaysLate));
        cluster.ordered = Some(Vec::new());
        cluster.start(B);
        cluster.run_to(ms(5020) * 2 + SOON, "it is served", |cluster| cluster.owner().is_some());
        let task = |(_, order): (_, &Output)| match order {
            Output::Fence { task: task @ (FenceTask::Status | FenceTask::Reboot), .. } => Some(*task),
            _ => None,
        };
        let tasks: Vec<FenceTask> = cluster.orders(B).filter_map(task).collect();
        assert_eq!(tasks, [FenceTask::Status, FenceTask::Reboot], "{}", cluster.story());
        cluster.sound();
    }
}

/// Harm: two that boot with their cable cut fence each other, again and again.
#[test]
fn two_that_are_on_and_do_not_hear_each_other_fence_nobody() {
    let mut cluster = after_a_power_failure();
    cluster.split(&[A]);
    cluster.start_all();
    cluster.run(INITDEAD * 2);
    assert!(cluster.owner().is_none() && [A, B].iter().all(|node| !cluster.has_event(*node, "fence-ordered")));
    cluster.sound();
}

/// Harm: both have run alone, one after the other, and the first boots with its cable cut and goes on beside the second.
#[test]
fn who_ran_alone_last_goes_on_only_if_the_other_one_is_off() {
    let in_turns = |asks: bool| {
        let mut cluster = after_a_power_failure();
        cluster.split(&[A]);
        cluster.start(A);
        cluster.run_to(SOON, "a serves", |cluster| cluster.owner() == Some(A));
        cluster.run(ms(1000));
        cluster.power_off(A);
        cluster.start(B);
        cluster.run_to(SOON, "b serves", |cluster| cluster.owner() == Some(B));
        // The mutant: a goes on as it would without that line.
        cluster.site.machines[A].config.cluster.fencing.starts_alone = asks;
        cluster.start(A);
        cluster.run(INITDEAD * 2);
        cluster
    };
    assert!(in_turns(false).overlap() > Duration::ZERO, "the mutant is not seen");
    let mut cluster = in_turns(true);
    assert_eq!((cluster.servers(IP), cluster.overlap()), (vec![B], Duration::ZERO));
    cluster.power_off(B);
    cluster.run_to(LATER, "a serves again", |cluster| cluster.owner() == Some(A));
    cluster.sound();
}

/// Harm: the daemon of the one that serves alone is replaced while the device is dead, and the service ends with it.
#[test]
fn a_daemon_that_is_restarted_asks_nobody() {
    let mut cluster = after_a_power_failure();
    cluster.start(B);
    cluster.run_to(SOON, "b serves", |cluster| cluster.owner() == Some(B));
    cluster.act(&Act::Switch(A, SwitchMode::Fails));
    cluster.run(ms(1000));
    cluster.watch();
    cluster.kill(B);
    cluster.start(B);
    cluster.run(LATER);
    assert_eq!(cluster.owner(), Some(B), "{}", cluster.story());
    cluster.fine(0);
    // Also one that comes when the lease is over.
    cluster.kill(B);
    cluster.run(ms(3000));
    cluster.start(B);
    cluster.run_to(SOON, "b serves again", |cluster| cluster.owner() == Some(B));
    cluster.sound();
}
