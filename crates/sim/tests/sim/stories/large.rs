//! With many groups in resources.crm, a background thread computes the placement, and its result arrives with a delay.

use crate::stories::crm_cluster::layout;
use hearth_api::{Reply, Request, ResourceAction};
use hearth_controller::{Input, Output};
use hearth_recording::{checkpoint, resume};
use hearth_sim::check::health_problem;
use hearth_sim::layout::ms;
use hearth_sim::{Act, Layout, Simulator};
use std::time::Duration;

const GROUP_COUNT: usize = 140;

fn start_cluster() -> Simulator {
    start_cluster_with(GROUP_COUNT, "", |_| {})
}

fn start_cluster_with(count: usize, constraints: &str, configure: impl FnOnce(&mut Layout)) -> Simulator {
    let crm: String = (0..count).map(|number| format!("primitive r{number} ocf:heartbeat:Dummy\n")).collect();
    let mut layout = layout(&(crm + constraints), 2);
    configure(&mut layout);
    let mut world = Simulator::with_healthy_cluster(layout, 1, None);
    run_until_healthy(&mut world);
    world
}

fn run_until_healthy(world: &mut Simulator) {
    let end = world.site.now + ms(20_000);
    while let Some(problem) = health_problem(&world.site) {
        assert!(world.site.now < end, "{problem}");
        world.run(ms(100));
    }
    assert!(world.violations.is_empty(), "{:?}", world.violations);
}

fn count_outputs(world: &Simulator, predicate: impl Fn(&Output) -> bool) -> usize {
    world.outputs.iter().flatten().filter(|(.., output)| predicate(output)).count()
}

/// Harm: the heartbeat thread places hundreds of groups itself, or planning stalls after a placement that was outdated
/// on arrival.
#[test]
fn background_placement_handles_a_node_loss_during_a_standby() {
    let mut world = start_cluster();
    world.outputs = Some(Vec::new());
    world.act(&Act::Standby(0));
    world.run(ms(60));
    assert!(count_outputs(&world, |output| matches!(output, Output::Plan { .. })) > 0);

    world.act(&Act::PowerOff(1));
    world.run(ms(1000));
    world.act(&Act::Clear(0));
    run_until_healthy(&mut world);
    assert_eq!(world.site.hosts[0].kernel.running.iter().count(), GROUP_COUNT);
}

/// Harm: status requests in a large cluster keep the heartbeat thread busy, or return a state that differs from the
/// node's.
#[test]
fn the_status_built_in_the_background_equals_the_direct_status() {
    let mut world = start_cluster();
    let host = &mut world.site.hosts[0];
    let (now, controller) = (host.clock.to_local(world.site.now), host.controller.as_mut().unwrap());
    let (expected, mut out) = (controller.status(now), Vec::new());
    controller.handle(now, Input::Request { token: 7, request: Request::Status, by: "root".into() }, &mut out);

    let Some(Output::ReplyLater { token: 7, reply, more: false }) = out.first() else { panic!("{out:?}") };
    let hearth_api::Reply::Status { status } = reply.get() else { panic!("{:?}", reply.get()) };
    assert_eq!((status.groups.len(), &**status), (GROUP_COUNT, &expected));
}

/// Harm: `hearth replay` from a checkpoint requests a placement that the daemon had computed long before, and diverges
/// from then on.
#[test]
fn a_node_resumed_from_a_checkpoint_does_not_repeat_the_placement() {
    let mut world = start_cluster();
    world.run(ms(1000));
    for host in &world.site.hosts {
        let mut node = resume(&checkpoint(host.controller.as_ref().unwrap()).unwrap()).unwrap();
        let mut out = Vec::new();
        node.handle(host.clock.to_local(world.site.now), Input::Deadline, &mut out);
        assert!(!out.iter().any(|output| matches!(output, Output::Plan { .. })), "{out:?}");
    }
}

/// Drains node a, and returns the reply and the time that it took.
fn drain(world: &mut Simulator, force: bool) -> (Reply, Duration) {
    world.outputs = Some(Vec::new());
    let began_at = world.site.now;
    let sent = world.request(0, Request::NodeStandby { node: None, on: true, force, wait: true });
    loop {
        let reply = world.outputs.iter().flatten().find_map(|(.., output)| match output {
            Output::Reply { token, reply, .. } if *token == sent => Some(Reply::clone(reply)),
            _ => None,
        });
        let duration = world.site.now.since(began_at);
        if let Some(reply) = reply {
            return (reply, duration);
        }
        assert!(duration < ms(20_000), "the drain is not answered");
        world.run(ms(50));
    }
}

/// Harm: a large move computes a placement for each batch of entries, or stalls while the log is compacted. In the opposite
/// fault, the log is not compacted afterwards.
#[test]
fn a_large_drain_needs_few_placements_and_compacts_the_log_only_afterwards() {
    let mut world = start_cluster_with(600, "", |_| {});
    world.run(ms(3000));
    let epoch = |world: &Simulator| world.site.status(0).unwrap().epoch.unwrap().name;
    let first_epoch = epoch(&world);

    let (reply, _) = drain(&mut world, false);
    assert!(matches!(reply, Reply::Done { .. }), "{reply:?}");
    let placements = count_outputs(&world, |output| matches!(output, Output::Plan { .. }));
    assert!(placements <= 12, "{placements} placements for 600 entries");
    assert_eq!(epoch(&world), first_epoch);

    world.run(ms(3000));
    assert_ne!(epoch(&world), first_epoch);
    run_until_healthy(&mut world);
    assert_eq!(world.site.hosts[1].kernel.running.iter().count(), 600);
}

/// Harm: the command waits forever, because the planner is never asked about a group that has no other node.
#[test]
fn a_drain_that_strands_a_group_is_answered() {
    for force in [false, true] {
        let mut world = start_cluster_with(GROUP_COUNT, "location never r0 -inf: b\n", |_| {});
        let (reply, duration) = drain(&mut world, force);
        let is_noted =
            matches!(&reply, Reply::Done { notes, .. } if notes.iter().any(|it| it.starts_with("r0 is not running")));
        assert!(is_noted && duration < ms(5000), "after {duration:?}: {reply:?}");
    }
}

/// Harm: each review of a move in progress delays that move. In the opposite fault, steady changes suppress all alerts.
#[test]
fn reviews_wait_for_a_pause_in_the_changes_but_not_forever() {
    let mut world = start_cluster_with(300, "", |layout| layout.records_outages = true);
    world.run(ms(2000));
    world.outputs = Some(Vec::new());
    for step in 0..225 {
        let action = if step % 2 == 0 { ResourceAction::Stop } else { ResourceAction::Start };
        world.request(0, Request::Resource { action, name: format!("r{}", step / 2), wait: false });
        world.run(ms(20));
    }
    // Without pauses, each of the two nodes has a review every 1.5 s instead of every 300 ms.
    let reviews = count_outputs(&world, |output| matches!(output, Output::Review(_)));
    assert!((6..=12).contains(&reviews), "{reviews} reviews in 4.5 s");
}
