//! Two nodes that fence each other never have commands in progress at the same time (R-PAIR-2).

use hearth_fencer::{Fence, FenceTimeSlots, TimeSlotInputs};
use hearth_types::{FenceId, Timestamp};
use std::time::Duration;

const DEADTIME_SECS: u64 = 4;
const START_WINDOW_SECS: u64 = 3;

fn at_secs(seconds: u64) -> Timestamp {
    Timestamp::ZERO + Duration::from_secs(seconds)
}

fn time_slots(origin: u64, (local, peer): (u64, u64), has_first_slot: bool, is_connected: bool) -> FenceTimeSlots {
    FenceTimeSlots::new(TimeSlotInputs {
        origin: at_secs(origin),
        local_slot_length: Duration::from_secs(local + DEADTIME_SECS),
        peer_slot_length: Duration::from_secs(peer + DEADTIME_SECS),
        has_first_slot,
        skips_slot: !is_connected,
        borrows_slot: false,
        start_window: Duration::from_secs(START_WINDOW_SECS),
    })
}

/// Returns the times, in seconds, at which a node starts its fencing attempts. The node notices the loss at `from`, and
/// every device fails immediately.
fn attempt_start_times(turns: FenceTimeSlots, from: u64) -> Vec<u64> {
    let mut fence = Fence::new(at_secs(from), "peer".into(), vec![vec![0]], Duration::ZERO);
    fence.set_time_slots(|| Some(turns));
    let starts_attempt = |second: &u64| {
        let Some(_) = fence.due_device(at_secs(*second)) else {
            let deadline = fence.next_deadline(at_secs(*second)).expect("a retry is scheduled");
            assert!(fence.due_device(deadline).is_some(), "nothing is due at the deadline");
            return false;
        };
        fence.on_command_issued(at_secs(*second), FenceId(*second));
        fence.on_command_finished(at_secs(*second), FenceId(*second), &Err("busy".into())).is_some()
    };
    (from..600).filter(starts_attempt).collect()
}

/// Harm: both nodes are switched off.
#[test]
fn the_retries_of_two_nodes_never_overlap() {
    for (first_duration, second_duration) in [(20, 20), (5, 30), (30, 5)] {
        for (skew, connected, noticed) in (0..2).flat_map(|a| (0..4).flat_map(move |b| (0..70).map(move |c| (a, b, c))))
        {
            let first = attempt_start_times(
                time_slots(10 + skew, (first_duration, second_duration), true, connected & 1 == 0),
                10 + noticed,
            );
            let second =
                attempt_start_times(time_slots(10, (second_duration, first_duration), false, connected & 2 == 0), 10);
            assert!(first.len() > 3 && second.len() > 3, "both keep trying: {first:?}, {second:?}");
            for (first_start, second_start) in first
                .iter()
                .flat_map(|first_start| second.iter().map(move |second_start| (*first_start, *second_start)))
            {
                assert!(
                    first_start + first_duration <= second_start || second_start + second_duration <= first_start,
                    "commands at {first_start} and {second_start}"
                );
            }
        }
    }
}

#[test]
fn failover_waits_at_most_for_the_peers_time_slot() {
    assert_eq!(attempt_start_times(time_slots(10, (20, 6), true, true), 10)[..4], [10, 11, 13, 44]);
    assert_eq!(attempt_start_times(time_slots(10, (20, 6), false, true), 10)[0], 20);
    assert_eq!(
        attempt_start_times(time_slots(10, (20, 6), true, false), 10)[0],
        44,
        "a node with a broken link skips a time slot"
    );
    assert_eq!(
        attempt_start_times(time_slots(10, (20, 6), true, true), 14)[0],
        44,
        "a node that missed its time slot waits for the next"
    );
}

#[test]
fn later_levels_and_operator_commands_ignore_time_slots() {
    let mut fence = Fence::new(at_secs(0), "peer".into(), vec![vec![0], vec![1]], Duration::ZERO);
    fence.set_time_slots(|| Some(time_slots(0, (40, 40), true, true)));
    fence.on_command_issued(at_secs(0), FenceId(1));
    fence.on_command_finished(at_secs(20), FenceId(1), &Err("timeout".into()));
    assert_eq!(fence.due_device(at_secs(20)).map(|due| due.device), Some(1));
    fence.on_command_issued(at_secs(20), FenceId(2));
    fence.on_command_finished(at_secs(40), FenceId(2), &Err("timeout".into()));
    assert_eq!(fence.next_deadline(at_secs(40)), Some(at_secs(88)));
    fence.make_due_now(at_secs(50), vec![vec![0], vec![1]]);
    assert_eq!(fence.due_device(at_secs(50)).map(|due| due.device), Some(0));
}

#[test]
fn a_borrowed_slot_comes_before_the_nodes_own() {
    let slots = |skips_slot| {
        let (length, start_window) = (Duration::from_secs(24), Duration::from_secs(START_WINDOW_SECS));
        FenceTimeSlots::new(TimeSlotInputs {
            origin: at_secs(10),
            local_slot_length: length,
            peer_slot_length: length,
            has_first_slot: false,
            skips_slot,
            borrows_slot: true,
            start_window,
        })
    };
    assert_eq!(attempt_start_times(slots(false), 10)[..5], [10, 11, 13, 34, 82]);
    assert_eq!(attempt_start_times(slots(true), 10)[0], 82, "a node that skips its own slot borrows none");
}
