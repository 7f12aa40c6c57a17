//! Packets are dropped while the carrier stays up, so no interface reports the fault.

use crate::testbed::{
    DEADTIME, FailoverSample, LEASE, MAX_GAP_WITHOUT_OUTAGE, TIMEOUT, Testbed, measure_fault, ms, record_samples,
};
use hearth_lab::{Direction, Net, millis, now, wait_until};
use std::time::Duration;

/// The `deadping` of these tests.
const DEADPING: u64 = ms(500);
const PING_LINES: &str = "ping 10.77.0.1\ndeadping 500ms\n";

/// An owner that no longer reaches the ping node hands its address over to a peer that still does (R-MEM-9).
#[test]
#[ignore = "needs root: ./run test"]
fn owner_that_loses_the_ping_node_hands_over() {
    measure_fault("09 service network silent, ping target lost", DEADPING + LEASE + ms(100), || {
        let testbed = Testbed::start_with_address(PING_LINES);
        let from = testbed.cluster.lab.drop_packets("a", &[Net::Service], &Direction::BOTH).unwrap();
        testbed.wait_until_served_by("b", from);
        let to = testbed.observe_for(ms(500));
        let sample = testbed.sample(from, to);
        (testbed, sample)
    });
}

/// A peer counts as alive as long as one heartbeat path works (R-MEM-2).
#[test]
#[ignore = "needs root: ./run test"]
fn silent_heartbeat_network_causes_no_outage() {
    measure_fault("10 packets dropped on one network", MAX_GAP_WITHOUT_OUTAGE, || {
        let testbed = Testbed::start_with_address("");
        let from = testbed.cluster.lab.drop_packets("a", &[Net::Heartbeat], &Direction::BOTH).unwrap();
        let to = testbed.observe_for(3 * DEADTIME);
        let sample = testbed.sample(from, to);
        (testbed, sample)
    });
}

/// R-LEDGER-6, and docs/internals/protocol.md, section 8, item 1: without a tiebreaker, two owners are possible. The
/// reported overlap is at least as long as the real one.
#[test]
#[ignore = "needs root: ./run test"]
fn split_without_a_tiebreaker_heals_and_reports_the_overlap() {
    let testbed = Testbed::start_with_address("");
    let from = testbed.cluster.lab.drop_packets("a", &Net::ALL, &Direction::BOTH).unwrap();
    let two_owners = wait_until(TIMEOUT, Duration::from_millis(5), || {
        (testbed.observer.responding_hosts().len() == 2).then_some(())
    });
    if two_owners.is_none() {
        testbed.fail("b did not continue without its peer");
    }
    testbed.observe_for(ms(1000));

    let healed_at = testbed.cluster.lab.heal().unwrap();
    let single_owner =
        wait_until(TIMEOUT, Duration::from_millis(5), || (testbed.observer.responding_hosts().len() == 1).then(now));
    let Some(overlap_ended_at) = single_owner else { testbed.fail("both still answer after the heal") };
    let end = testbed.observe_for(ms(1500));
    let split = testbed.sample(from, end);

    let last_period = split.ownership.periods.iter().max_by_key(|period| period.to);
    let (winner, loser) = if last_period.is_some_and(|period| period.host == "a") { ("a", "b") } else { ("b", "a") };
    // The winner must have answered every probe. The observer may lag, so wait for a response from after the end.
    let periods_past_end = || {
        let mut periods = testbed.observer.ownership(from, now()).periods;
        periods.retain(|period| period.host == winner && period.to > healed_at && period.from < end);
        periods.iter().any(|period| period.to >= end).then_some(periods)
    };
    let periods = wait_until(TIMEOUT, Duration::from_millis(5), periods_past_end).unwrap_or_default();
    if periods.len() != 1 || periods[0].from > healed_at {
        testbed.fail(&format!("the winner {winner} did not answer all the time after the heal: {periods:?}"));
    }

    let reported = reported_overlap_ms(&testbed, loser);
    if (reported as f64) < millis(split.ownership.overlap) {
        testbed.fail(&format!("{loser} reports {reported} ms, it was {:.0} ms", millis(split.ownership.overlap)));
    }

    let after_heal = testbed.sample(overlap_ended_at, end);
    // The client is on b's side of the split.
    let during_split = FailoverSample { ownership: split.ownership, ..testbed.sample(from, healed_at) };
    println!("split: two owners {:.0} ms, reported {reported} ms", millis(during_split.ownership.overlap));
    testbed.is_inconclusive(&during_split, DEADTIME + ms(100), u64::MAX);
    testbed.is_inconclusive(&after_heal, MAX_GAP_WITHOUT_OUTAGE, 0);
    record_samples(
        "11 all networks dropped, no tiebreaker (two owners reported)",
        DEADTIME + ms(100),
        &[during_split],
        0,
    );
    record_samples("12 the same, healed", MAX_GAP_WITHOUT_OUTAGE, &[after_heal], 0);
}

/// Returns the longest possible overlap of two owners that a node reports, in milliseconds.
fn reported_overlap_ms(testbed: &Testbed, name: &str) -> u64 {
    let duration_ms = wait_until(TIMEOUT, Duration::from_millis(20), || {
        let output = testbed.cluster.run_hearth(name, &["timeline", "--json"]).ok()?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let lines = text.lines().filter(|line| line.contains("two-owners-possible"));
        lines.filter_map(|line| line.split(" ms").next()?.split(' ').next_back()?.parse().ok()).max()
    });
    duration_ms.unwrap_or_else(|| testbed.fail(&format!("{name} reports no two owners")))
}

/// docs/internals/protocol.md, section 5, `tiebreaker ping`: the node that reaches the ping node continues, and the
/// other node stops first.
#[test]
#[ignore = "needs root: ./run test"]
fn ping_tiebreaker_prevents_two_owners_in_a_split() {
    measure_fault("13 all networks dropped, ping tiebreaker, owner cannot reach it", DEADTIME + ms(100), || {
        let testbed = Testbed::start_with_address(&format!("{PING_LINES}tiebreaker ping\n"));
        let from = testbed.cluster.lab.drop_packets("a", &Net::ALL, &Direction::BOTH).unwrap();
        testbed.wait_until_served_by("b", from);
        let to = testbed.observe_for(ms(1000));
        let sample = testbed.sample(from, to);
        (testbed, sample)
    });
}
