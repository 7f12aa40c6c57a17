//! Tests of changes that replace members of a running group.

use crate::fixture::ExecutorFixture;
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

#[test]
fn a_removal_or_a_replaced_last_member_restarts_nothing() {
    assert_eq!(actions_after_edit("base cache db", "base db", true), "stop cache");
    assert_eq!(actions_after_edit("base db app", "base db web", true), "stop app, start web");
}

/// The sample is the executor's part of a recording's checkpoint, taken while `web` is stopping.
#[test]
fn a_stored_checkpoint_keeps_the_order_of_a_replacement() {
    let mut fixture = ExecutorFixture::with_running_groups(&["/old db web"]);
    fixture.configure_groups(&["/new db web"]);
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/cargo/stored/executor-replacement.cbor");
    fixture.executor = minicbor_serde::from_slice(&std::fs::read(path).unwrap()).unwrap();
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
