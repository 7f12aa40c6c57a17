//! Operator commands against the constraints of resources.crm.

use crate::wished::{SHOP, at, cluster, rest};
use hearth_scheduler::Demand;

const PINNED: &str = "primitive web Dummy\nlocation l web inf: a\nprimitive cache Dummy\nclone caches cache\n";

#[test]
fn a_standby_beats_a_mandatory_location_and_stops_clone_instances() {
    let mut story = cluster(PINNED);
    rest(&mut story);
    story.tell("node standby a");
    assert_eq!(rest(&mut story), ["stop web, stop caches@a", "start web on b"]);
}

/// Harm: `hearth standby` waits for a move that never comes.
#[test]
fn a_move_beats_a_mandatory_location_but_not_a_ban() {
    let mut story = cluster(&format!("{PINNED}location ban web -inf: c"));
    rest(&mut story);
    story.tell("takeover web c");
    assert!(rest(&mut story).is_empty());
    story.tell("standby web a");
    rest(&mut story);
    assert_eq!(at(&story, "web"), "b");
    story.tell("clear");
    rest(&mut story);
    assert_eq!(at(&story, "web"), "a");
}

#[test]
fn disabling_a_resource_disables_its_dependents_in_order() {
    let mut story = cluster(SHOP);
    rest(&mut story);
    story.tell("resource stop db");
    assert_eq!(rest(&mut story), ["stop web", "stop vip", "limit data from db"]);
    let plan = story.plan();
    let demand = |id: &str| plan.placements.iter().find(|it| it.group.as_str() == id).unwrap().demand;
    assert_eq!(["data", "vip", "web"].map(demand), [Demand::Members(1), Demand::Disabled, Demand::Disabled]);
    story.tell("resource start db");
    assert_eq!(rest(&mut story), ["start data on b", "start vip on b", "start web on a"]);
}

#[test]
fn a_restart_takes_the_dependents_along_and_moves_nothing() {
    let mut story = cluster(SHOP);
    rest(&mut story);
    story.tell("resource restart db");
    let stops = ["limit web from web", "limit vip from vip", "limit data from db"];
    assert_eq!(rest(&mut story), [stops, ["start data on b", "start vip on b", "start web on a"]].concat());
}

const SERVED: &str = "primitive cache Dummy\nclone caches cache\nprimitive app Dummy\nlocation l app 100: c\n\
                      order o Mandatory: caches app\n";

/// Harm: a node never finishes its shutdown, because its instance waits for a dependent that others serve.
#[test]
fn an_instance_waits_for_a_remote_dependent_only_if_it_is_the_last() {
    let mut story = cluster(&format!("{SERVED}location ban caches -inf: c"));
    rest(&mut story);
    story.tell("node standby a");
    assert_eq!(rest(&mut story), ["stop caches@a"]);
    story.tell("node standby b");
    assert_eq!(rest(&mut story), ["stop app", "stop caches@b"]);
}

/// Harm: `hearth clear` restarts a healthy service.
#[test]
fn a_returning_instance_does_not_stop_the_dependent_on_its_node() {
    let mut story = cluster(SERVED);
    rest(&mut story);
    story.tell("report c cache@c start-failed");
    rest(&mut story);
    assert_eq!(at(&story, "app"), "c");
    story.tell("clear");
    assert_eq!(rest(&mut story), ["start caches@c on c"]);
}
