//! Tests of changes that replace members of a running group.

use crate::fixture::{ExecutorFixture, resource_model, resource_spec};
use hearth_types::{OpOutcome, ResourceSpec};
use proptest::prelude::*;
use proptest::sample::subsequence;
use proptest::test_runner::RngSeed;
use std::time::Duration;

const SETTLE_TIME: Duration = Duration::from_secs(3);

/// Returns the actions after a group has been edited. The DC assigns the new members either before their probes have
/// finished, or after the old members have stopped.
fn actions_after_edit(old: &str, new: &str, assigns_early: bool) -> String {
    let mut fixture = ExecutorFixture::with_running_groups(&[old]);
    fixture.configure_groups(&[new]);
    if !assigns_early {
        fixture.run_until_idle();
    }
    fixture.assign(new.split(' ').next().unwrap());
    fixture.run_and_take_actions(SETTLE_TIME).join(", ")
}

/// Harm: an edit of a mount unmounts it underneath the database, whose processes are then killed.
#[test]
fn later_members_stop_before_a_replaced_member() {
    let cases = [
        ("/old db web", "/new db web", "stop web, stop db, stop /old, start /new, start db, start web"),
        ("base /old db", "base /new db", "stop db, stop /old, start /new, start db"),
        ("base one two /old db", "base /new db", "stop db, stop /old, stop two, stop one, start /new, start db"),
        ("base /old db app", "base /new db web", "stop app, stop db, stop /old, start /new, start db, start web"),
        ("/old db app", "/new db web", "stop app, stop db, stop /old, start /new, start db, start web"),
    ];
    for (old, new, expected) in cases {
        for assigns_early in [false, true] {
            assert_eq!(actions_after_edit(old, new, assigns_early), expected, "{old} -> {new}, {assigns_early}");
        }
    }
}

/// Harm: the file system of a database is removed from its group, and the unmount kills the database.
#[test]
fn later_members_stop_before_a_removed_member() {
    assert_eq!(actions_after_edit("base /old db", "base db", true), "stop db, stop /old, start db");
    assert_eq!(actions_after_edit("/old 10.0.0.1 db", "db", true), "stop db, stop 10.0.0.1, stop /old, start db");
    assert_eq!(actions_after_edit("/old web db", "db", true), "stop db, stop web, stop /old, start db");
}

/// Harm: a service starts again while a file system that was removed with its neighbour is being unmounted.
#[test]
fn later_members_start_after_every_removed_member_has_stopped() {
    let mut fixture = ExecutorFixture::with_running_groups(&["/old web db"]);
    fixture.configure_groups(&["db"]);
    for expected in ["stop db", "stop web", "stop /old", "start db"] {
        fixture.deliver_reports();
        fixture.sync_state();
        assert_eq!(fixture.pending_ops(), [expected]);
        fixture.finish_op_at(0, None);
    }
}

#[test]
fn a_removed_address_or_a_replaced_last_member_restarts_nothing() {
    assert_eq!(actions_after_edit("base 10.0.0.1 db", "base db", true), "stop 10.0.0.1");
    assert_eq!(actions_after_edit("base db app", "base db web", true), "stop app, start web");
}

/// Harm: a daemon that is killed during a change forgets the old order, and unmounts the file system underneath the database.
#[test]
fn a_new_daemon_keeps_the_order_of_a_replacement() {
    for finished_ops in 0..4 {
        let mut fixture = ExecutorFixture::with_running_groups(&["/old db web"]);
        fixture.configure_groups(&["/new db web"]);
        (0..finished_ops).for_each(|_| fixture.finish_op_at(0, None));
        fixture.restart_daemon();
        fixture.admit_local_node();

        let actions = fixture.run_and_take_actions(SETTLE_TIME);
        let position = |action: &str| actions.iter().position(|other| other == action).expect(action);
        assert!(position("stop db") < position("stop /old"), "after {finished_ops} operations: {actions:?}");
    }
}

/// Harm: a new daemon takes the old mount for its replacement, unmounts it, and starts the database on an empty directory.
#[test]
fn a_new_daemon_does_not_mistake_a_removed_member_for_its_replacement() {
    for (old, new) in [("/old", "/new"), ("old", "new")] {
        for probes in [[old, new], [new, old]] {
            let mut fixture = ExecutorFixture::with_running_groups(&[&format!("base {old} db")]);
            let mut model = resource_model(&[&format!("base {new} db")]);
            model.groups[0].resources[1] = ResourceSpec { id: new.into(), ..resource_spec(old) };
            fixture.configure_model(model);
            fixture.op_history.clear();
            let permissions = fixture.permissions;
            fixture.restart_daemon();
            for id in probes {
                fixture.finish_op(&format!("probe {id}"), Some(OpOutcome::Ok));
            }

            fixture.admit_local_node();
            fixture.set_permissions(permissions);
            fixture.run_until_idle();
            fixture.assign("base");
            let actions = fixture.run_and_take_actions(SETTLE_TIME).join(", ");
            assert_eq!(actions, format!("stop db, stop {old}, start {new}, start db"), "{probes:?}");
        }
    }
}

/// Harm: the same, if the cluster state has never contained the old mount, for example because a diverged epoch has won.
#[test]
fn a_new_daemon_does_not_mistake_an_unknown_mount_for_a_configured_one() {
    let old = ExecutorFixture::with_running_groups(&["/old"]);
    let mut fixture = ExecutorFixture::probed(&["/new db"]);
    let mut model = resource_model(&["/new db"]);
    model.groups[0].resources[0] = ResourceSpec { id: "/new".into(), ..resource_spec("/old") };
    fixture.configure_model(model);
    (fixture.running_resources, fixture.saved_started_resources) = (old.running_resources, old.saved_started_resources);
    fixture.op_history.clear();
    fixture.restart_daemon();
    fixture.finish_op("probe /new", Some(OpOutcome::Ok));

    fixture.admit_local_node();
    fixture.set_permissions(old.permissions);
    fixture.run_until_idle();
    fixture.assign("/new");
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["stop /old", "start /new", "start db"]);
}

/// The sample is the list of started resources that a daemon has saved while `web` is stopping.
#[test]
fn a_stored_list_of_started_resources_keeps_the_order_of_a_replacement() {
    let mut fixture = ExecutorFixture::with_running_groups(&["/old db web"]);
    fixture.configure_groups(&["/new db web"]);
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stored/started-replacement.json");
    fixture.saved_started_resources = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
    fixture.op_history.clear();
    fixture.restart_daemon();
    fixture.admit_local_node();
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["stop web", "stop db", "stop /old"]);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Default::default() })]

    /// Harm: an edit shifts the positions in a group, so that a kept and a removed member wait for each other.
    #[test]
    fn any_edit_of_a_group_settles(
        members in subsequence(vec!["a", "b", "c", "d", "check", "w", "x", "y", "z"], 1..9).prop_shuffle(),
        keeps_head: bool,
        stops_meanwhile: bool,
    ) {
        let mut members: Vec<&str> = keeps_head.then_some("base").into_iter().chain(members).collect();
        let mut fixture = ExecutorFixture::with_running_groups(&["base a check b c d"]);
        fixture.configure_groups(&[&members.join(" ")]);
        fixture.assign(members[0]);
        if stops_meanwhile {
            fixture.unassign(members[0]);
            members.clear();
        }

        let actions = fixture.run_and_take_actions(SETTLE_TIME);
        members.sort_unstable();
        prop_assert_eq!(fixture.running_ids(), members, "{:?}", actions);
    }
}
