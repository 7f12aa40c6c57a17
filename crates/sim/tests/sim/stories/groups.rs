//! Hundreds of groups: an input costs what it changes, not what is there. Counted, not timed.

use hearth_sim::crowd::{Crowd, Kind};
use std::time::Duration;

const REST: Duration = Duration::from_secs(20);
/// Groups that one input may make a node look at, whatever their number.
const AT_ONCE: u64 = 450;

/// Lets time pass until all groups run on that machine: how often each was looked at.
fn cost(crowd: &mut Crowd, groups: usize, node: usize, what: &str) -> f64 {
    crowd.take_looks();
    let span = crowd.until_all_run_on(node, &mut |_, _, work| work());
    let (looks, most) = crowd.take_looks();
    let each = looks as f64 / groups as f64;
    println!("{groups} groups, {what}: {span:?}, {each:.1} looks at each, at most {most} with one input");
    assert!(span.is_some(), "{groups} groups, {what}: not all of them run after a minute");
    assert!(most <= AT_ONCE, "{groups} groups, {what}: one input took {most} looks");
    each
}

/// Harm: `hearth standby` of hundreds of groups keeps the heartbeat thread so busy that a healthy machine is taken for dead.
#[test]
fn a_group_costs_no_more_for_being_one_of_hundreds() {
    let phases = |groups: usize| {
        let mut crowd = Crowd::new(groups - groups / 10, groups / 10);
        let start = cost(&mut crowd, groups, 0, "start");
        crowd.run(REST, &mut |_, _, work| work());
        crowd.standby(0);
        let standby = cost(&mut crowd, groups, 1, "standby");
        crowd.run(REST, &mut |_, _, work| work());
        crowd.power_off(1);
        [start, standby, cost(&mut crowd, groups, 0, "power off")]
    };
    for (few, many) in phases(40).into_iter().zip(phases(400)) {
        assert!(many < few * 1.5, "{many:.1} looks at each of 400 groups, {few:.1} at each of 40");
    }
}

/// Harm: each address wakes its owner for itself, and hundreds of them keep it from ever sleeping.
#[test]
fn hundreds_of_addresses_at_rest_wake_a_node_as_one_does() {
    let wakes = |addresses: usize| {
        let mut crowd = Crowd::new(0, addresses);
        cost(&mut crowd, addresses, 0, "start");
        crowd.run(REST, &mut |_, _, work| work());
        let mut wakes = 0;
        crowd.run(REST * 6, &mut |node, kind, work| {
            wakes += usize::from(node == 0 && kind != Kind::Operation);
            work();
        });
        println!("{addresses} addresses: {wakes} wakes in {:?}", REST * 6);
        wakes
    };
    let (one, many) = (wakes(1), wakes(400));
    assert!(many < one + one / 10, "{many} wakes for 400 addresses, {one} for one");
}
