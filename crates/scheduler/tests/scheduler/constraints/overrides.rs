//! Tests how operator commands interact with the constraints of resources.crm.

use crate::constraints::{SHOP, cluster, converge, owner};
use hearth_scheduler::Demand;

const PINNED: &str = "primitive web Dummy\nlocation l web inf: a\nprimitive cache Dummy\nclone caches cache\n";

#[test]
fn a_standby_beats_a_mandatory_location_and_stops_clone_instances() {
    let mut scenario = cluster(PINNED);
    converge(&mut scenario);
    scenario.apply("node standby a");
    assert_eq!(converge(&mut scenario), ["stop web, stop caches@a", "start web on b"]);
}

/// Harm: `hearth standby` waits for a move that never comes.
#[test]
fn a_move_beats_a_mandatory_location_but_not_a_ban() {
    let mut scenario = cluster(&format!("{PINNED}location ban web -inf: c"));
    converge(&mut scenario);
    scenario.apply("takeover web c");
    assert!(converge(&mut scenario).is_empty());
    scenario.apply("standby web a");
    converge(&mut scenario);
    assert_eq!(owner(&scenario, "web"), "b");
    scenario.apply("clear");
    converge(&mut scenario);
    assert_eq!(owner(&scenario, "web"), "a");
}

#[test]
fn disabling_a_resource_disables_its_dependents_in_order() {
    let mut scenario = cluster(SHOP);
    converge(&mut scenario);
    scenario.apply("resource stop db");
    assert_eq!(converge(&mut scenario), ["stop web", "stop vip", "limit data from db"]);
    let plan = scenario.plan();
    let demand = |id: &str| plan.placements.iter().find(|placement| placement.group.as_str() == id).unwrap().demand;
    assert_eq!(["data", "vip", "web"].map(demand), [Demand::Members(1), Demand::Disabled, Demand::Disabled]);
    scenario.apply("resource start db");
    assert_eq!(converge(&mut scenario), ["start data on b", "start vip on b", "start web on a"]);
}

#[test]
fn a_restart_also_restarts_the_dependents_and_moves_nothing() {
    let mut scenario = cluster(SHOP);
    converge(&mut scenario);
    scenario.apply("resource restart db");
    let stops = ["limit web from web", "limit vip from vip", "limit data from db"];
    assert_eq!(converge(&mut scenario), [stops, ["start data on b", "start vip on b", "start web on a"]].concat());
}

const SERVED: &str = "primitive cache Dummy\nclone caches cache\nprimitive app Dummy\nlocation l app 100: c\n\
                      order o Mandatory: caches app\n";

/// Harm: a node never finishes its shutdown, because its instance waits for a dependent that others serve.
#[test]
fn an_instance_waits_for_a_remote_dependent_only_if_it_is_the_last() {
    let mut scenario = cluster(&format!("{SERVED}location ban caches -inf: c"));
    converge(&mut scenario);
    scenario.apply("node standby a");
    assert_eq!(converge(&mut scenario), ["stop caches@a"]);
    scenario.apply("node standby b");
    assert_eq!(converge(&mut scenario), ["stop app", "stop caches@b"]);
}

/// Harm: `hearth clear` restarts a healthy service.
#[test]
fn a_returning_instance_does_not_stop_the_dependent_on_its_node() {
    let mut scenario = cluster(SERVED);
    converge(&mut scenario);
    scenario.apply("report c cache@c start-failed");
    converge(&mut scenario);
    assert_eq!(owner(&scenario, "app"), "c");
    scenario.apply("clear");
    assert_eq!(converge(&mut scenario), ["start caches@c on c"]);
}
