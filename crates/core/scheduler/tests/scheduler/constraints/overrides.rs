//! Tests how operator commands interact with the constraints of resources.crm.

use crate::constraints::{SHOP_CRM, cluster_from_crm, converge, owner_of};
use hearth_scheduler::Demand;

const PINNED_WEB_CRM: &str = "primitive web Dummy\nlocation l web inf: a\nprimitive cache Dummy\nclone caches cache\n";

#[test]
fn node_standby_overrides_a_mandatory_location_and_stops_clone_instances() {
    let mut scenario = cluster_from_crm(PINNED_WEB_CRM);
    converge(&mut scenario);
    scenario.apply("node standby a");
    assert_eq!(converge(&mut scenario), ["stop web, stop caches@a", "start web on b"]);
}

/// Harm: `hearth standby` waits for a move that never comes.
#[test]
fn operator_move_overrides_a_mandatory_location_but_not_a_ban() {
    let mut scenario = cluster_from_crm(&format!("{PINNED_WEB_CRM}location ban web -inf: c"));
    converge(&mut scenario);
    scenario.apply("takeover web c");
    assert!(converge(&mut scenario).is_empty());
    scenario.apply("standby web a");
    converge(&mut scenario);
    assert_eq!(owner_of(&scenario, "web"), "b");
    scenario.apply("clear");
    converge(&mut scenario);
    assert_eq!(owner_of(&scenario, "web"), "a");
}

#[test]
fn disabling_a_resource_disables_its_dependents_in_order() {
    let mut scenario = cluster_from_crm(SHOP_CRM);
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
    let mut scenario = cluster_from_crm(SHOP_CRM);
    converge(&mut scenario);
    scenario.apply("resource restart db");
    let stops = ["limit web from web", "limit vip from vip", "limit data from db"];
    assert_eq!(converge(&mut scenario), [stops, ["start data on b", "start vip on b", "start web on a"]].concat());
}

const APP_AFTER_CLONE_CRM: &str = "primitive cache Dummy\nclone caches cache\nprimitive app Dummy\nlocation l app 100: c\n\
                      order o Mandatory: caches app\n";

/// Harm: a node never finishes its shutdown, because its clone instance waits for the stop of a dependent that the
/// other instances still serve.
#[test]
fn only_the_last_clone_instance_waits_for_a_remote_dependent_to_stop() {
    let mut scenario = cluster_from_crm(&format!("{APP_AFTER_CLONE_CRM}location ban caches -inf: c"));
    converge(&mut scenario);
    scenario.apply("node standby a");
    assert_eq!(converge(&mut scenario), ["stop caches@a"]);
    scenario.apply("node standby b");
    assert_eq!(converge(&mut scenario), ["stop app", "stop caches@b"]);
}

/// Harm: `hearth clear` restarts a healthy service.
#[test]
fn a_returning_instance_does_not_stop_the_dependent_on_its_node() {
    let mut scenario = cluster_from_crm(APP_AFTER_CLONE_CRM);
    converge(&mut scenario);
    scenario.apply("report c cache@c start-failed");
    converge(&mut scenario);
    assert_eq!(owner_of(&scenario, "app"), "c");
    scenario.apply("clear");
    assert_eq!(converge(&mut scenario), ["start caches@c on c"]);
}
