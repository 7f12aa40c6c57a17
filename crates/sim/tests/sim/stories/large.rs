//! With many groups in resources.crm, a background thread computes the placement, and its result arrives with a delay.

use crate::stories::crm_cluster::cluster;
use hearth_api::Request;
use hearth_controller::{Input, Output};
use hearth_recording::{checkpoint, resume};
use hearth_sim::check::health_problem;
use hearth_sim::layout::ms;
use hearth_sim::{Act, Simulator};

const GROUP_COUNT: usize = 140;

fn start_cluster() -> Simulator {
    let crm: String = (0..GROUP_COUNT).map(|number| format!("primitive r{number} ocf:heartbeat:Dummy\n")).collect();
    let mut world = cluster(&crm, 2, 1, None);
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
