//! With hundreds of groups, the cost of an input depends on what it changes, not on the number of groups. The tests
//! count evaluations instead of measuring time.

use hearth_sim::load::{InputKind, LoadedPair};
use std::time::Duration;

const IDLE_DURATION: Duration = Duration::from_secs(20);
/// The maximum number of group evaluations that one input may cause, whatever the number of groups.
const MAX_EVALUATIONS_PER_INPUT: u64 = 450;

/// Runs until all groups are active on `node`, and returns the average number of evaluations per group.
fn evaluations_per_group(crowd: &mut LoadedPair, groups: usize, node: usize, phase: &str) -> f64 {
    crowd.take_evaluations();
    let duration = crowd.run_until_all_started_on(node, &mut |_, _, work| work());
    let (evaluations, peak) = crowd.take_evaluations();
    let per_group = evaluations as f64 / groups as f64;

    println!(
        "{groups} groups, {phase}: {duration:?}, {per_group:.1} evaluations per group, at most {peak} with one input"
    );
    assert!(duration.is_some(), "{groups} groups, {phase}: not all of them run after a minute");
    assert!(peak <= MAX_EVALUATIONS_PER_INPUT, "{groups} groups, {phase}: one input took {peak} evaluations");
    per_group
}

/// Harm: `hearth standby` with hundreds of groups keeps the heartbeat thread so busy that a healthy node is declared
/// dead.
#[test]
fn the_cost_per_group_does_not_grow_with_the_number_of_groups() {
    let phases = |groups: usize| {
        let mut crowd = LoadedPair::new(groups - groups / 10, groups / 10);
        let start = evaluations_per_group(&mut crowd, groups, 0, "start");
        crowd.run(IDLE_DURATION, &mut |_, _, work| work());
        crowd.standby(0);
        let standby = evaluations_per_group(&mut crowd, groups, 1, "standby");
        crowd.run(IDLE_DURATION, &mut |_, _, work| work());
        crowd.power_off(1);
        [start, standby, evaluations_per_group(&mut crowd, groups, 0, "power off")]
    };

    for (few, many) in phases(40).into_iter().zip(phases(400)) {
        assert!(many < few * 1.5, "{many:.1} evaluations per group with 400 groups, {few:.1} with 40");
    }
}

/// Harm: each result evaluates all members of its group, so that one group of 1,200 addresses takes a minute to start.
#[test]
fn one_large_group_costs_no_more_than_separate_groups() {
    let cost_per_address = |addresses: usize, group_size: usize| {
        let mut crowd = LoadedPair::with_group_size(0, addresses, group_size);
        assert!(crowd.run_until_all_started_on(0, &mut |_, _, work| work()).is_some());
        crowd.standby(0);
        assert!(crowd.run_until_all_started_on(1, &mut |_, _, work| work()).is_some());
        [crowd.take_evaluations().0, crowd.log_entries()].map(|count| count as f64 / addresses as f64)
    };

    let (separate, few, many) = (cost_per_address(120, 1), cost_per_address(120, 120), cost_per_address(1200, 1200));
    println!(
        "evaluations and entries for each address: {separate:.1?} separately, {few:.1?} for 120, {many:.1?} for 1200"
    );
    assert!((0..2).all(|kind| many[kind] < few[kind] * 1.5 && many[kind] <= separate[kind]));
}

/// Harm: each virtual IP wakes the daemon with a separate timer, so a daemon with hundreds of addresses never sleeps.
#[test]
fn hundreds_of_idle_addresses_cause_no_more_wakeups_than_one() {
    let count_wakeups = |addresses: usize| {
        let mut crowd = LoadedPair::new(0, addresses);
        evaluations_per_group(&mut crowd, addresses, 0, "start");
        crowd.run(IDLE_DURATION, &mut |_, _, work| work());

        let mut wakeups = 0;
        crowd.run(IDLE_DURATION * 6, &mut |node, kind, work| {
            wakeups += usize::from(node == 0 && kind != InputKind::Operation);
            work();
        });
        println!("{addresses} addresses: {wakeups} wakes in {:?}", IDLE_DURATION * 6);
        wakeups
    };

    let (single, many) = (count_wakeups(1), count_wakeups(400));
    assert!(many < single + single / 10, "{many} wakes for 400 addresses, {single} for one");
}
