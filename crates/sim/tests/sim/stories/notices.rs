//! What copies of a clone hear of each other, and what their agents can read by then.

use crate::stories::by_file::cluster;
use hearth_control::{AttributeOf, Request};
use hearth_sim::disk::DiskMode;
use hearth_sim::layout::ms;
use hearth_sim::{Act, Site, World, story};
use hearth_types::{OpAction, Timestamp};

const CRM: &str = "primitive db ocf:heartbeat:mariadb\nms dbs db meta notify=true\n\
    location anywhere dbs rule role=Promoted 1: defined #uname\n";

const RIGHT: &str = "db:promoted";

fn shared() -> AttributeOf {
    AttributeOf::Set { set: "replication".to_owned() }
}

/// The agent of that machine tells the cluster something, and that takes its time to agree.
fn says(world: &mut World, node: usize, name: &str) {
    world.act(&Act::Delay { link: 0, span: ms(60) });
    world.act(&Act::Delay { link: 1, span: ms(60) });
    let (name, value) = (name.to_owned(), Some("yes".to_owned()));
    world.request(node, Request::Attribute { of: shared(), name, value, delay_ms: 0 });
}

fn reads(site: &Site, node: usize, name: &str) -> bool {
    site.status(node).unwrap().attributes.iter().any(|view| view.of == shared() && view.name == name)
}

/// Whether the agent of that machine is just hearing this: `pre` or `post`, and an operation.
fn hears(site: &Site, node: usize, kind: &str, operation: &str) -> bool {
    let words = [format!("CRM_meta_notify_type={kind}"), format!("CRM_meta_notify_operation={operation}")];
    let mut told = site.machines[node].ops.values().filter(|op| op.action == OpAction::Notify);
    told.any(|op| words.iter().all(|word| op.spec.args.contains(word)))
}

fn promotes(site: &Site, node: usize) -> bool {
    site.machines[node].ops.values().any(|op| op.action == OpAction::Start && op.spec.id.as_str() == RIGHT)
}

fn until(world: &mut World, what: &str, holds: impl Fn(&Site) -> bool) {
    let holds = world.run_until(world.site.now + ms(10_000), holds);
    assert!(holds, "never: {what}\n{}", story::told(&world.site, Timestamp::ZERO, false));
}

/// The role is on its way from the first machine to the second one.
fn switch(nodes: usize, seed: u64) -> (World, usize, usize) {
    let mut world = cluster(CRM, nodes, seed, None);
    world.run(ms(3000));
    let old = world.site.running_on(&RIGHT.into())[0];
    let new = (old + 1) % nodes;
    let to = Some(world.site.name(new).to_owned());
    world.request(old, Request::Move { name: Some("dbs:promoted".to_owned()), from: None, to, wait: false });
    (world, old, new)
}

/// Harm: the old primary of MariaDB hears of the promotion before it can read who is the new one, and follows itself.
#[test]
fn who_hears_of_a_promotion_reads_what_its_agent_has_said() {
    for (nodes, seed) in (0..24).map(|seed| (2 + (seed % 2) as usize, seed)) {
        let (mut world, old, new) = switch(nodes, seed);
        until(&mut world, "the new one is promoted", |site| promotes(site, new));
        says(&mut world, new, "primary");
        until(&mut world, "the old one hears of it", |site| hears(site, old, "post", "promote"));
        assert!(reads(&world.site, old, "primary"), "seed {seed}");
    }
}

/// Harm: copies say how far they have come when they hear of a promotion, and who is promoted compares without them.
#[test]
fn who_is_promoted_reads_what_the_others_have_answered() {
    for (nodes, seed) in (0..24).map(|seed| (2 + (seed % 2) as usize, seed)) {
        let (mut world, old, new) = switch(nodes, seed);
        until(&mut world, "the old one hears what is to come", |site| hears(site, old, "pre", "promote"));
        says(&mut world, old, "position");
        until(&mut world, "the new one is promoted", |site| promotes(site, new));
        assert!(reads(&world.site, new, "position"), "seed {seed}");
    }
}

/// Harm: a disk hangs, nothing is agreed on any more, and copies wait for ever to hear what has happened.
#[test]
fn what_cannot_be_agreed_on_holds_nobody_up_for_long() {
    let (mut world, old, new) = switch(3, 1);
    until(&mut world, "the new one is promoted", |site| promotes(site, new));
    (0..3).filter(|node| *node != new).for_each(|node| world.act(&Act::Disk(node, DiskMode::Hangs)));
    says(&mut world, new, "primary");
    until(&mut world, "it hears of its own promotion", |site| hears(site, new, "post", "promote"));
    assert!(!reads(&world.site, old, "primary"), "it was agreed on, which is not what this is about");
}

/// Returns a list of the notification that a node is receiving.
fn listed(site: &Site, node: usize, list: &str) -> String {
    let notification = site.machines[node].ops.values().find(|op| op.action == OpAction::Notify).unwrap();
    let prefix = format!("CRM_meta_notify_{list}_uname=");
    notification.spec.args.iter().find_map(|arg| arg.strip_prefix(&prefix)).unwrap().trim().to_owned()
}

/// Harm: RabbitMQ keeps a fenced member for ever, because no agent has stopped it.
#[test]
fn the_survivors_are_notified_of_the_stop_that_fencing_implies() {
    let mut world = cluster(CRM, 3, 1, None);
    world.run(ms(3000));
    world.act(&Act::PowerOff(2));
    for node in [0, 1] {
        let mut world = world.fork().unwrap();
        until(&mut world, "the stop is notified", |site| hears(site, node, "post", "stop"));
        assert_eq!(listed(&world.site, node, "stop"), "c");
    }
}

/// Harm: PAF takes the next promotion for a switchover from an instance that never was the primary, and refuses it.
#[test]
fn the_promotion_after_a_failed_one_is_a_failover() {
    let (mut world, _, new) = switch(3, 1);
    let flaw = Some(hearth_sim::agent::Flaw::FailStart);
    world.act(&Act::Agent { node: new, resource: RIGHT.to_owned(), flaw });
    until(&mut world, "the promotion begins", |site| promotes(site, new));
    until(&mut world, "the failed instance is demoted", |site| hears(site, new, "pre", "demote"));
    assert_eq!(
        (listed(&world.site, new, "stop"), listed(&world.site, new, "promote")),
        (world.site.name(new).to_owned(), String::new())
    );

    let other = (new + 1) % 3;
    until(&mut world, "another instance is promoted", |site| hears(site, other, "pre", "promote"));
    assert_eq!(
        (listed(&world.site, other, "demote"), listed(&world.site, other, "master")),
        (String::new(), String::new())
    );
}
