//! Many groups in resources.crm: where they go is worked out by another thread, which takes its time.

use crate::stories::by_file::cluster;
use hearth_control::Request;
use hearth_controller::{Input, Output};
use hearth_recording::{checkpoint, resume};
use hearth_sim::check::unwell;
use hearth_sim::layout::ms;
use hearth_sim::{Act, World};

const GROUPS: usize = 140;

fn begun() -> World {
    let crm: String = (0..GROUPS).map(|number| format!("primitive r{number} ocf:heartbeat:Dummy\n")).collect();
    let mut world = cluster(&crm, 2, 1, None);
    settle(&mut world);
    world
}

fn settle(world: &mut World) {
    let end = world.site.now + ms(20_000);
    while let Some(missing) = unwell(&world.site) {
        assert!(world.site.now < end, "{missing}");
        world.run(ms(100));
    }
    assert!(world.complaints.is_empty(), "{:?}", world.complaints);
}

fn count(world: &World, is_it: impl Fn(&Output) -> bool) -> usize {
    world.ordered.iter().flatten().filter(|(.., output)| is_it(output)).count()
}

/// Harm: the thread that beats places hundreds of groups itself; or a placement that is out of date when it comes moves
/// nothing any more.
#[test]
fn they_are_placed_by_the_driver_and_follow_a_loss_in_the_middle_of_a_standby() {
    let mut world = begun();
    world.ordered = Some(Vec::new());
    world.act(&Act::Standby(0));
    world.run(ms(60));
    assert!(count(&world, |output| matches!(output, Output::Plan { .. })) > 0);
    world.act(&Act::PowerOff(1));
    world.run(ms(1000));
    world.act(&Act::Clear(0));
    settle(&mut world);
    assert_eq!(world.site.machines[0].kernel.running.iter().count(), GROUPS);
}

/// Harm: whoever watches a large cluster keeps the thread that beats busy; or is told another state than the node has.
#[test]
fn their_status_is_made_by_the_driver_and_says_the_same() {
    let mut world = begun();
    let machine = &mut world.site.machines[0];
    let (now, controller) = (machine.clock.local(world.site.now), machine.controller.as_mut().unwrap());
    let (expected, mut out) = (controller.status(now), Vec::new());
    controller.handle(now, Input::Request { token: 7, request: Request::Status, by: "root".into() }, &mut out);
    let Some(Output::ReplyLater { token: 7, reply, more: false }) = out.first() else { panic!("{out:?}") };
    let hearth_control::Reply::Status { status } = reply.get() else { panic!("{:?}", reply.get()) };
    assert_eq!((status.groups.len(), &**status), (GROUPS, &expected));
}

/// Harm: `hearth replay` from a checkpoint orders a placement that the daemon had made long before, and disagrees from there on.
#[test]
fn a_node_that_is_read_from_a_checkpoint_does_not_place_them_again() {
    let mut world = begun();
    world.run(ms(1000));
    for machine in &world.site.machines {
        let mut node = resume(&checkpoint(machine.controller.as_ref().unwrap()).unwrap()).unwrap();
        let mut out = Vec::new();
        node.handle(machine.clock.local(world.site.now), Input::Deadline, &mut out);
        assert!(!out.iter().any(|output| matches!(output, Output::Plan { .. })), "{out:?}");
    }
}
