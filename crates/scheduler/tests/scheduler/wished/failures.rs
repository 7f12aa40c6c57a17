//! What failures, restarts and slow starts do to the groups of resources.crm.

use crate::wished::{at, cluster, node, rest, step};
use hearth_scheduler::Demand;

const GROUP: &str = "primitive files Dummy\nprimitive db Dummy\nprimitive backup Dummy\ngroup all files db backup\n\
                     rsc_defaults resource-stickiness=10\n";

/// Harm: a broken backup job at the end of a group takes the database down.
#[test]
fn a_group_whose_tail_can_start_nowhere_keeps_its_head() {
    let mut story = cluster(&format!("{GROUP}primitive app Dummy\norder o Mandatory: db app"));
    for name in ["a", "b"] {
        story.tell(&format!("report {name} backup start-failed"));
    }
    rest(&mut story);
    assert_eq!(at(&story, "all"), "c");
    story.tell("report c backup start-failed");
    assert_eq!(rest(&mut story), ["limit all from backup"]);
    let runs = |id: &str| story.record.active_nodes(&id.into()).count();
    assert_eq!([runs("db"), runs("app"), runs("backup")], [1, 1, 0]);
    assert_eq!(story.plan().placements[1].demand, Demand::Members(3));
    story.tell("clear");
    assert_eq!(rest(&mut story), ["start all on c"]);
}

/// Harm: a daemon of the last release cannot read a limit.
#[test]
fn before_wire_version_6_a_group_runs_whole_or_not_at_all() {
    let mut story = cluster(&format!("{GROUP}location l backup rule -inf: defined #uname"));
    story.record.wire_version = 5;
    assert!(rest(&mut story).is_empty());
    story.record.wire_version = 6;
    assert_eq!(rest(&mut story), ["limit all from backup, start all on a"]);
}

/// Harm: a dependent on another node keeps running across the restart of what it uses, or moves for it.
#[test]
fn a_restart_stops_only_the_members_that_depend_on_it_and_keeps_their_node() {
    let mut story = cluster(&format!("{GROUP}primitive nfs Dummy\nlocation l nfs 100: c\norder o Mandatory: nfs db"));
    rest(&mut story);
    let home = at(&story, "all");
    story.tell("report c nfs stale");
    assert_eq!(step(&mut story), ["limit all from db"]);
    story.tell("report c nfs started");
    assert!(step(&mut story).is_empty(), "the stop is completed first");
    assert_eq!(rest(&mut story), [format!("start all on {home}")]);
}

#[test]
fn the_exit_code_decides_how_far_a_failure_reaches() {
    for (code, expected) in [(1, "a"), (7, "a"), (2, "b"), (5, "b"), (6, "-")] {
        let mut story = cluster("primitive web Dummy\nlocation l web 100: a");
        rest(&mut story);
        story.tell(&format!("report a web monitor-failed exit {code}"));
        rest(&mut story);
        assert_eq!(at(&story, "web"), expected, "exit code {code}");
    }
}

/// Harm: the only node that may run the database is quarantined, and stays idle.
#[test]
fn a_quarantine_yields_to_what_no_other_node_can_run() {
    let mut story = cluster(
        "primitive db Dummy\nprimitive web Dummy\nlocation only db rule -inf: #uname ne b\nlocation l web 100: b",
    );
    story.view.quarantined.insert(node("b"), "is quarantined".into());
    assert_eq!(rest(&mut story), ["start db on b, start web on a"]);
    story.tell("resource stop db");
    assert_eq!(rest(&mut story), ["stop db"]);
}

/// Harm: the instance with old data starts first, is promoted, and accepts writes.
#[test]
fn a_promotion_waits_for_the_instances_that_are_starting() {
    for outcome in ["started", "start-failed"] {
        let mut story = cluster("primitive db Dummy\nms dbs db\nlocation l dbs role=Promoted 10: a");
        step(&mut story);
        story.tell("report a db@a started");
        story.tell("report b db@b started");
        assert!(step(&mut story).is_empty());
        story.tell(&format!("report c db@c {outcome}"));
        assert!(step(&mut story).contains(&"start dbs:promoted on a".to_owned()), "{outcome}");
    }
}

/// Harm: a clone that is meant to have two instances among three nodes raises an alert for ever.
#[test]
fn a_clone_wants_as_many_instances_as_it_could_have_without_faults() {
    let mut story = cluster("primitive db Dummy\nclone dbs db meta clone-max=2");
    let demands =
        |story: &mut crate::story::Story| story.plan().placements.iter().map(|it| it.demand).collect::<Vec<_>>();
    let (wanted, spare) = (Demand::Members(1), Demand::Spare);
    rest(&mut story);
    assert_eq!(demands(&mut story), [wanted, wanted, spare]);
    story.tell("report b db@b start-failed");
    story.tell("report c db@c start-failed");
    rest(&mut story);
    assert_eq!(demands(&mut story), [wanted, wanted, spare], "one is missing");
    story.tell("node standby b");
    story.tell("node standby c");
    assert_eq!(demands(&mut story), [wanted, spare, spare]);
}

/// Harm: a member stays down after a failed start, although it could run if its colocated groups moved.
#[test]
fn a_failed_member_moves_a_chain_of_colocated_groups() {
    let primitives = ["base", "m1", "m2", "t1", "t2"].map(|name| format!("primitive {name} Dummy\n")).concat();
    let mut story = cluster(&format!(
        "{primitives}group middle m1 m2\ngroup tail t1 t2\nlocation l base 100: a\n\
         colocation c inf: middle base\ncolocation d inf: tail middle"
    ));
    rest(&mut story);
    story.tell("report a t2 start-failed");
    rest(&mut story);
    assert_eq!(["base", "middle", "tail"].map(|group| at(&story, group)), ["b"; 3]);
    assert!(story.record.is_started(&"t2".into(), &"b".into()));
}

/// Harm: the operator repairs the node that the status names, and the resource still does not start.
#[test]
fn a_failed_node_is_not_given_as_the_only_reason_when_constraints_exclude_the_others() {
    let mut story = cluster("primitive db Dummy\nlocation l db rule -inf: #uname ne c");
    story.tell("report c db start-failed");
    rest(&mut story);
    let reason = story.plan().placements.remove(0).reason;
    assert!(reason.contains("c could not start db") && reason.contains("excludes the other nodes"), "{reason}");
}
