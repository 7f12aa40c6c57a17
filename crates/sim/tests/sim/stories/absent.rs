//! A node starts, another one does not, and a fence device can be asked (R-MEM-8, R-PAIR-3).

use crate::stories::cluster::*;
use hearth_control::{Reply, Request};
use hearth_controller::Output;
use hearth_sim::Act;
use hearth_sim::act::SwitchMode;
use hearth_sim::layout::Supplies;
use hearth_types::FenceTask;
use std::time::Duration;

const INITDEAD: Duration = ms(20_000);
/// Deadtime, a question, a fence, a lease.
const SOON: Duration = ms(2500);

fn fenced(count: usize, supplies: Supplies) -> Cluster {
    Cluster::laid_out(count, vec![group(&["a"], vec![address(IP)])], |layout| {
        (layout.stonith, layout.unfenced, layout.supplies) = (true, false, supplies);
        (layout.fence_agents, layout.timing.initdead) = (true, INITDEAD);
    })
}

/// Of three that served, the power has failed; `meanwhile` befalls a, and the other two are back.
fn without_the_owner(supplies: Supplies, meanwhile: impl FnOnce(&mut Cluster)) -> Cluster {
    let mut cluster = fenced(3, supplies).serving();
    (0..3).for_each(|node| cluster.power_off(node));
    meanwhile(&mut cluster);
    (1..3).for_each(|node| cluster.start(node));
    cluster
}

/// Harm: nothing is served for `initdead`, for a machine of which a device can say at once that it is off.
#[test]
fn nobody_waits_for_a_machine_that_its_device_calls_off() {
    let mut first = fenced(3, Supplies::One);
    (1..3).for_each(|node| first.start(node));
    let mut restarted = fenced(2, Supplies::One).serving();
    restarted.kill(B);
    restarted.power_off(A);
    restarted.start(B);
    for mut cluster in [first, without_the_owner(Supplies::One, |_| {}), restarted] {
        cluster.run_to(SOON, "the address is served", |cluster| cluster.owner().is_some());
        assert!(cluster.has_event(B, "node-is-off"), "{}", cluster.story());
        cluster.sound();
    }
}

/// Harm: a machine is turned off, or loses what it had, because it takes longer to boot.
#[test]
fn a_machine_that_may_be_booting_is_waited_for() {
    let boots = |cluster: &mut Cluster| cluster.site.machines[A].powered = true;
    let one_supply = |cluster: &mut Cluster| {
        boots(cluster);
        cluster.site.machines[A].strips[0].on = false;
    };
    let no_answer = |cluster: &mut Cluster| cluster.act(&Act::Switch(A, SwitchMode::Fails));
    let clusters = [
        without_the_owner(Supplies::One, boots),
        without_the_owner(Supplies::BothCount, one_supply),
        without_the_owner(Supplies::One, no_answer),
    ];
    for mut cluster in clusters {
        let is_given_up = |it: &Cluster| it.owner().is_some() || (1..3).any(|node| it.has_event(node, "fence-ordered"));
        cluster.run(INITDEAD - ms(100));
        assert!(!is_given_up(&cluster), "{}", cluster.story());
        cluster.run_to(SOON, "it is given up", is_given_up);
        cluster.sound();
    }
}

/// Harm: the node that was fenced comes back first and serves what it knew, while the one that went on is off for a moment.
#[test]
fn of_two_only_the_one_that_ran_last_starts_alone_and_that_at_once() {
    let mut cluster = fenced(2, Supplies::One).serving();
    cluster.split(&[A]);
    cluster.act(&Act::Switch(B, SwitchMode::Fails));
    cluster.run_to(ms(20_000), "b serves", |cluster| cluster.owner() == Some(B));
    [A, B].into_iter().for_each(|node| cluster.power_off(node));
    cluster.act(&Act::Switch(B, SwitchMode::Works));
    cluster.start(A);
    cluster.run(INITDEAD * 2);
    assert_eq!(cluster.owner(), None, "{}", cluster.story());
    cluster.start(B);
    cluster.run_to(SOON, "b serves again", |cluster| cluster.owner() == Some(B));
    cluster.sound();
}

/// Harm: the one of two that comes back says for `initdead` that it waits, and refuses a person's word as long.
#[test]
fn one_of_two_that_waits_for_a_person_says_so_at_once_and_takes_the_word() {
    let mut cluster = fenced(2, Supplies::One).serving();
    [A, B].into_iter().for_each(|node| cluster.power_off(node));
    cluster.start(B);
    let confirm = || Request::ConfirmOff { node: "a".into() };
    let Reply::Refused { reason, .. } = cluster.ask(B, confirm()) else { panic!("{}", cluster.story()) };
    assert!(reason.contains("may still be booting"), "{reason}");
    cluster.run(SOON);
    let told = format!("{:?}", cluster.status(B));
    assert!(cluster.has_event(B, "node-is-off") && told.contains("`hearth node confirm-off a`"), "{told}");
    assert!(matches!(cluster.ask(B, confirm()), Reply::Done { .. }), "{}", cluster.story());
    cluster.run_to(SOON, "b serves", |cluster| cluster.owner() == Some(B));
    cluster.sound();
}

/// Harm: a machine is fenced while it boots, by what a device has said that the files do not name any more.
#[test]
fn what_a_device_has_said_goes_with_it() {
    let mut cluster = fenced(3, Supplies::One);
    cluster.start(A);
    cluster.run(ms(3000));
    assert!(cluster.has_event(A, "node-is-off"), "{}", cluster.story());
    cluster.site.layout.fence_agents = false;
    [A, B].into_iter().for_each(|node| cluster.act(&Act::Reload(node, 0)));
    cluster.start(B);
    cluster.run(ms(5000));
    assert!(!cluster.has_event(A, "fence-ordered") && !cluster.has_event(A, "epoch-began"), "{}", cluster.story());
}

/// Harm: a machine that somebody has switched on meanwhile is rebooted, by what its device said long ago.
#[test]
fn a_machine_that_was_off_and_boots_by_now_is_waited_for() {
    let mut cluster = fenced(3, Supplies::One);
    cluster.start(A);
    cluster.run(ms(3000));
    assert!(cluster.has_event(A, "node-is-off"), "{}", cluster.story());
    cluster.site.machines[2].powered = true;
    cluster.run(ms(6000));
    cluster.start(B);
    cluster.run(ms(5000));
    assert!(!cluster.has_event(A, "fence-ordered") && !cluster.has_event(A, "epoch-began"), "{}", cluster.story());
    cluster.sound();
}

/// Harm: a device that all machines share is asked for all of them at once, and refuses the fence that follows.
#[test]
fn a_device_has_one_question_at_a_time() {
    let mut cluster = fenced(7, Supplies::One);
    let all = cluster.site.layout.names.iter().map(|name| (name.clone(), String::new())).collect();
    let devices = &mut cluster.site.machines[A].config.cluster.fencing.devices;
    devices.truncate(1);
    devices[0].targets = all;
    cluster.start(A);
    cluster.run(ms(3000));
    let is_question = |it: &Output| matches!(it, Output::Fence { task: FenceTask::Status | FenceTask::Check, .. });
    let times: Vec<_> = cluster.orders(A).filter(|(_, it)| is_question(it)).map(|(at, _)| at).collect();
    assert!(times.len() == 7 && times.windows(2).all(|two| two[1].since(two[0]) >= ms(100)), "{times:?}");
}
