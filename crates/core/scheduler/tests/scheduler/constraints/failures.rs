//! Tests the effect of failures, restarts and slow starts on the groups of resources.crm.

use crate::constraints::{cluster_from_crm, converge, node, owner_of, plan_once};
use hearth_scheduler::Demand;

const GROUP_CRM: &str = "primitive files Dummy\nprimitive db Dummy\nprimitive backup Dummy\ngroup all files db backup\n\
                     rsc_defaults resource-stickiness=10\n";

/// Harm: a broken backup job at the end of a group takes the database down.
#[test]
fn earlier_members_keep_running_when_the_last_can_start_nowhere() {
    let mut scenario = cluster_from_crm(&format!("{GROUP_CRM}primitive app Dummy\norder o Mandatory: db app"));
    for name in ["a", "b"] {
        scenario.apply(&format!("report {name} backup start-failed"));
    }
    converge(&mut scenario);
    assert_eq!(owner_of(&scenario, "all"), "c");
    scenario.apply("report c backup start-failed");
    assert_eq!(converge(&mut scenario), ["limit all from backup"]);
    let active_count = |id: &str| scenario.cluster_state.active_nodes(&id.into()).count();
    assert_eq!([active_count("db"), active_count("app"), active_count("backup")], [1, 1, 0]);
    assert_eq!(scenario.plan().placements[1].demand, Demand::Members(3));
    scenario.apply("clear");
    assert_eq!(converge(&mut scenario), ["start all on c"]);
}

#[test]
fn a_group_runs_up_to_its_first_banned_member() {
    let mut scenario = cluster_from_crm(&format!("{GROUP_CRM}location l backup rule -inf: defined #uname"));
    assert_eq!(converge(&mut scenario), ["limit all from backup, start all on a"]);
}

/// Harm: a dependent on another node keeps running while its predecessor restarts, or is moved because of the restart.
#[test]
fn a_restart_stops_only_the_members_that_depend_on_it_and_keeps_their_node() {
    let mut scenario =
        cluster_from_crm(&format!("{GROUP_CRM}primitive nfs Dummy\nlocation l nfs 100: c\norder o Mandatory: nfs db"));
    converge(&mut scenario);
    let node_before = owner_of(&scenario, "all");
    scenario.apply("report c nfs stale");
    assert_eq!(plan_once(&mut scenario), ["limit all from db"]);
    scenario.apply("report c nfs started");
    assert!(plan_once(&mut scenario).is_empty(), "the stop is completed first");
    assert_eq!(converge(&mut scenario), [format!("start all on {node_before}")]);
}

#[test]
fn monitor_exit_code_selects_restart_failover_or_stop() {
    for (code, expected) in [(1, "a"), (7, "a"), (2, "b"), (5, "b"), (6, "-")] {
        let mut scenario = cluster_from_crm("primitive web Dummy\nlocation l web 100: a");
        converge(&mut scenario);
        scenario.apply(&format!("report a web monitor-failed exit {code}"));
        converge(&mut scenario);
        assert_eq!(owner_of(&scenario, "web"), expected, "exit code {code}");
    }
}

/// Harm: the only node that may run the database is quarantined, and stays idle.
#[test]
fn quarantined_node_gets_only_resources_that_no_other_node_can_run() {
    let mut scenario = cluster_from_crm(
        "primitive db Dummy\nprimitive web Dummy\nlocation only db rule -inf: #uname ne b\nlocation l web 100: b",
    );
    scenario.view.quarantined.insert(node("b"), "is quarantined".into());
    assert_eq!(converge(&mut scenario), ["start db on b, start web on a"]);
    scenario.apply("resource stop db");
    assert_eq!(converge(&mut scenario), ["stop db"]);
}

/// Harm: the instance with old data starts first, is promoted, and accepts writes.
#[test]
fn a_promotion_waits_for_the_instances_that_are_starting() {
    for outcome in ["started", "start-failed"] {
        let mut scenario = cluster_from_crm("primitive db Dummy\nms dbs db\nlocation l dbs role=Promoted 10: a");
        plan_once(&mut scenario);
        scenario.apply("report a db@a started");
        scenario.apply("report b db@b started");
        assert!(plan_once(&mut scenario).is_empty());
        scenario.apply(&format!("report c db@c {outcome}"));
        assert!(plan_once(&mut scenario).contains(&"start dbs:promoted on a".to_owned()), "{outcome}");
    }
}

/// Harm: a clone that is meant to have two instances among three nodes raises an alert for ever.
#[test]
fn clone_demand_is_the_instance_count_without_faults() {
    let mut scenario = cluster_from_crm("primitive db Dummy\nclone dbs db meta clone-max=2");
    let demands = |scenario: &mut crate::story::Scenario| {
        scenario.plan().placements.iter().map(|placement| placement.demand).collect::<Vec<_>>()
    };
    let (required, spare) = (Demand::Members(1), Demand::Spare);
    converge(&mut scenario);
    assert_eq!(demands(&mut scenario), [required, required, spare]);
    scenario.apply("report b db@b start-failed");
    scenario.apply("report c db@c start-failed");
    converge(&mut scenario);
    assert_eq!(demands(&mut scenario), [required, required, spare], "one is missing");
    scenario.apply("node standby b");
    scenario.apply("node standby c");
    assert_eq!(demands(&mut scenario), [required, spare, spare]);
}

/// Harm: a member stays down after a failed start, although it could run if its colocated groups moved.
#[test]
fn a_failed_member_moves_a_chain_of_colocated_groups() {
    let primitives = ["base", "m1", "m2", "t1", "t2"].map(|name| format!("primitive {name} Dummy\n")).concat();
    let mut scenario = cluster_from_crm(&format!(
        "{primitives}group middle m1 m2\ngroup tail t1 t2\nlocation l base 100: a\n\
         colocation c inf: middle base\ncolocation d inf: tail middle"
    ));
    converge(&mut scenario);
    scenario.apply("report a t2 start-failed");
    converge(&mut scenario);
    assert_eq!(["base", "middle", "tail"].map(|group| owner_of(&scenario, group)), ["b"; 3]);
    assert!(scenario.cluster_state.is_started(&"t2".into(), &"b".into()));
}

/// Harm: the operator repairs the node that the status names, and the resource still does not start.
#[test]
fn a_failed_node_is_not_given_as_the_only_reason_when_constraints_exclude_the_others() {
    let mut scenario = cluster_from_crm("primitive db Dummy\nlocation l db rule -inf: #uname ne c");
    scenario.apply("report c db start-failed");
    converge(&mut scenario);
    let reason = scenario.plan().placements.remove(0).reason;
    assert!(reason.contains("c could not start db") && reason.contains("excludes the other nodes"), "{reason}");
}
