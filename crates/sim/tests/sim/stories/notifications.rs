//! Tests of clone notifications, and of which attributes the agents can read when they are notified.

use crate::stories::crm_cluster::cluster;
use hearth_api::{AttributeScope, Request};
use hearth_sim::agent::AgentFault;
use hearth_sim::disk::DiskMode;
use hearth_sim::layout::ms;
use hearth_sim::{Act, Simulator, Site, timeline};
use hearth_types::{OpAction, Timestamp};

const NOTIFYING_CLONE_CRM: &str = "primitive db ocf:heartbeat:mariadb\nms dbs db meta notify=true\n\
    location anywhere dbs rule role=Promoted 1: defined #uname\n";

const PROMOTED_ID: &str = "db:promoted";

fn shared_scope() -> AttributeScope {
    AttributeScope::Set { set: "replication".to_owned() }
}

/// Makes the agent on `node` set a shared attribute, and delays both links so that the change is slow to commit.
fn set_attribute_slowly(world: &mut Simulator, node: usize, name: &str) {
    world.act(&Act::Delay { link: 0, delay: ms(60) });
    world.act(&Act::Delay { link: 1, delay: ms(60) });
    let (name, value) = (name.to_owned(), Some("yes".to_owned()));
    world.request(node, Request::Attribute { of: shared_scope(), name, value, delay_ms: 0 });
}

fn sees_attribute(site: &Site, node: usize, name: &str) -> bool {
    site.status(node).unwrap().attributes.iter().any(|view| view.of == shared_scope() && view.name == name)
}

/// Returns true if the agent on `node` is receiving this notification now. `kind` is `pre` or `post`.
fn is_notified(site: &Site, node: usize, kind: &str, operation: &str) -> bool {
    let arguments = [format!("CRM_meta_notify_type={kind}"), format!("CRM_meta_notify_operation={operation}")];
    let mut notifications = site.hosts[node].ops.values().filter(|op| op.action == OpAction::Notify);
    notifications.any(|op| arguments.iter().all(|argument| op.spec.args.contains(argument)))
}

fn is_promoting(site: &Site, node: usize) -> bool {
    site.hosts[node].ops.values().any(|op| op.action == OpAction::Start && op.spec.id.as_str() == PROMOTED_ID)
}

fn wait_for(world: &mut Simulator, description: &str, condition: impl Fn(&Site) -> bool) {
    let is_reached = world.run_until(world.site.now + ms(10_000), condition);
    assert!(is_reached, "timed out: {description}\n{}", timeline::format_events(&world.site, Timestamp::ZERO, false));
}

/// Starts to move the promoted role, and returns the world, the old node and the new node.
fn begin_switchover(nodes: usize, seed: u64) -> (Simulator, usize, usize) {
    let mut world = cluster(NOTIFYING_CLONE_CRM, nodes, seed, None);
    world.run(ms(3000));

    let old = world.site.running_on(&PROMOTED_ID.into())[0];
    let new = (old + 1) % nodes;
    let to = Some(world.site.name(new).to_owned());
    world.request(old, Request::Move { name: Some("dbs:promoted".to_owned()), from: None, to, wait: false });
    (world, old, new)
}

/// Harm: the old MariaDB primary is notified of the promotion before it can read which node is the new primary, and
/// replicates from itself.
#[test]
fn a_post_promote_notification_sees_the_attributes_set_by_the_promotion() {
    for (nodes, seed) in (0..24).map(|seed| (2 + (seed % 2) as usize, seed)) {
        let (mut world, old, new) = begin_switchover(nodes, seed);
        wait_for(&mut world, "the new primary is promoted", |site| is_promoting(site, new));
        set_attribute_slowly(&mut world, new, "primary");
        wait_for(&mut world, "the old primary is notified", |site| is_notified(site, old, "post", "promote"));
        assert!(sees_attribute(&world.site, old, "primary"), "seed {seed}");
    }
}

/// Harm: the instances publish their log positions when they are notified of a promotion, but the promoted instance
/// compares positions before those arrive.
#[test]
fn a_promotion_sees_the_attributes_set_by_pre_promote_notifications() {
    for (nodes, seed) in (0..24).map(|seed| (2 + (seed % 2) as usize, seed)) {
        let (mut world, old, new) = begin_switchover(nodes, seed);
        wait_for(&mut world, "the old primary gets the pre-promote notification", |site| {
            is_notified(site, old, "pre", "promote")
        });
        set_attribute_slowly(&mut world, old, "position");
        wait_for(&mut world, "the new primary is promoted", |site| is_promoting(site, new));
        assert!(sees_attribute(&world.site, new, "position"), "seed {seed}");
    }
}

/// Harm: a replica was started without a primary, misses the promotion, and never replicates. The new primary then waits for ever
/// for a replica to confirm its commits.
#[test]
fn an_instance_that_is_restarting_during_a_promotion_is_notified_after_its_start() {
    let mut world = cluster(NOTIFYING_CLONE_CRM, 3, 1, None);
    world.run(ms(3000));
    let old = world.site.running_on(&PROMOTED_ID.into())[0];
    let (new, replica) = ((old + 1) % 3, (old + 2) % 3);
    let resource = format!("db@{}", world.site.name(replica));
    let is_starting = |site: &Site| site.hosts[replica].ops.values().any(|op| op.action == OpAction::Start);

    world.act(&Act::Agent { node: replica, resource: resource.clone(), fault: Some(AgentFault::Overruns) });
    world.act(&Act::ResourceDies { node: replica, resource });
    assert!(world.run_until(world.site.now + ms(120_000), is_starting));
    let to = Some(world.site.name(new).to_owned());
    world.request(old, Request::Move { name: Some("dbs:promoted".to_owned()), from: None, to, wait: false });
    wait_for(&mut world, "the promotion is complete", |site| is_notified(site, old, "post", "promote"));
    assert!(is_starting(&world.site), "the start has ended, so the test proves nothing");

    for kind in ["pre", "post"] {
        assert!(
            world.run_until(world.site.now + ms(120_000), |site| is_notified(site, replica, kind, "promote")),
            "{kind}"
        );
        assert_eq!(notified_nodes(&world.site, replica, "promote"), world.site.name(new));
    }
}

/// Harm: a disk hangs, so nothing can be committed, and the instances wait for their notifications for ever.
#[test]
fn an_uncommitted_attribute_does_not_block_notifications_for_long() {
    let (mut world, old, new) = begin_switchover(3, 1);
    wait_for(&mut world, "the new primary is promoted", |site| is_promoting(site, new));
    (0..3).filter(|node| *node != new).for_each(|node| world.act(&Act::Disk(node, DiskMode::Hangs)));

    set_attribute_slowly(&mut world, new, "primary");
    wait_for(&mut world, "the new primary is notified of its promotion", |site| {
        is_notified(site, new, "post", "promote")
    });
    assert!(!sees_attribute(&world.site, old, "primary"), "the attribute was committed, so the test proves nothing");
}

/// Returns one of the node lists in the notification that a node is receiving.
fn notified_nodes(site: &Site, node: usize, list: &str) -> String {
    let notification = site.hosts[node].ops.values().find(|op| op.action == OpAction::Notify).unwrap();
    let prefix = format!("CRM_meta_notify_{list}_uname=");
    notification.spec.args.iter().find_map(|arg| arg.strip_prefix(&prefix)).unwrap().trim().to_owned()
}

/// Harm: RabbitMQ keeps a fenced member for ever, because no agent has stopped it.
#[test]
fn the_survivors_are_notified_of_the_stop_that_fencing_implies() {
    let mut world = cluster(NOTIFYING_CLONE_CRM, 3, 1, None);
    world.run(ms(3000));
    world.act(&Act::PowerOff(2));

    for node in [0, 1] {
        let mut world = world.fork().unwrap();
        wait_for(&mut world, "the stop is notified", |site| is_notified(site, node, "post", "stop"));
        assert_eq!(notified_nodes(&world.site, node, "stop"), "c");
    }
}

/// Harm: after a failed promotion, the PostgreSQL agent (PAF) mistakes the next promotion for a switchover from the
/// failed instance. That instance never was the primary, so the agent refuses the promotion.
#[test]
fn the_promotion_after_a_failed_one_is_a_failover() {
    let (mut world, _, new) = begin_switchover(3, 1);
    let fault = Some(hearth_sim::agent::AgentFault::FailStart);
    world.act(&Act::Agent { node: new, resource: PROMOTED_ID.to_owned(), fault });

    wait_for(&mut world, "the promotion begins", |site| is_promoting(site, new));
    wait_for(&mut world, "the failed instance is demoted", |site| is_notified(site, new, "pre", "demote"));
    assert_eq!(
        (notified_nodes(&world.site, new, "stop"), notified_nodes(&world.site, new, "promote")),
        (world.site.name(new).to_owned(), String::new())
    );

    let other = (new + 1) % 3;
    wait_for(&mut world, "another instance is promoted", |site| is_notified(site, other, "pre", "promote"));
    assert_eq!(
        (notified_nodes(&world.site, other, "demote"), notified_nodes(&world.site, other, "master")),
        (String::new(), String::new())
    );
}
