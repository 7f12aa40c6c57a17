//! Two nodes that fence each other never have commands in progress at the same time (R-PAIR-2).

use hearth_fencer::{Fence, TurnInputs, Turns};
use hearth_types::{FenceId, Timestamp};
use std::time::Duration;

const DEADTIME: u64 = 4;
const TOLERANCE: u64 = 3;

fn at(seconds: u64) -> Timestamp {
    Timestamp::ZERO + Duration::from_secs(seconds)
}

fn turns(origin: u64, (local, peer): (u64, u64), is_first: bool, is_connected: bool) -> Turns {
    Turns::new(TurnInputs {
        origin: at(origin),
        local_turn: Duration::from_secs(local + DEADTIME),
        peer_turn: Duration::from_secs(peer + DEADTIME),
        is_first,
        is_connected,
        tolerance: Duration::from_secs(TOLERANCE),
    })
}

/// Returns the seconds at which a node that noticed the loss at `from` starts a round, if every device refuses at once.
fn attempts(turns: Turns, from: u64) -> Vec<u64> {
    let mut fence = Fence::new(at(from), "peer".into(), vec![vec![0]], Duration::ZERO);
    fence.set_turns(turns);
    let starts_attempt = |second: &u64| {
        let Some(_) = fence.due(at(*second)) else {
            let deadline = fence.next_deadline(at(*second)).expect("a retry is scheduled");
            assert!(fence.due(deadline).is_some(), "nothing is due at the deadline");
            return false;
        };
        fence.on_command_issued(at(*second), FenceId(*second));
        fence.on_finished(at(*second), FenceId(*second), &Err("busy".into())).is_some()
    };
    (from..600).filter(starts_attempt).collect()
}

/// Harm: both nodes are switched off.
#[test]
fn the_retries_of_two_nodes_never_overlap() {
    for (first_duration, second_duration) in [(20, 20), (5, 30), (30, 5)] {
        for (skew, connected, noticed) in (0..2).flat_map(|a| (0..4).flat_map(move |b| (0..70).map(move |c| (a, b, c))))
        {
            let first =
                attempts(turns(10 + skew, (first_duration, second_duration), true, connected & 1 == 0), 10 + noticed);
            let second = attempts(turns(10, (second_duration, first_duration), false, connected & 2 == 0), 10);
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
fn a_failover_waits_for_no_more_than_the_peers_turn() {
    assert_eq!(attempts(turns(10, (20, 6), true, true), 10)[..4], [10, 11, 13, 44]);
    assert_eq!(attempts(turns(10, (20, 6), false, true), 10)[0], 20);
    assert_eq!(attempts(turns(10, (20, 6), true, false), 10)[0], 44, "a node with a broken link skips a turn");
    assert_eq!(attempts(turns(10, (20, 6), true, true), 14)[0], 44, "a node that missed its turn waits for the next");
}

#[test]
fn later_levels_and_operators_wait_for_no_turn() {
    let mut fence = Fence::new(at(0), "peer".into(), vec![vec![0], vec![1]], Duration::ZERO);
    fence.set_turns(turns(0, (40, 40), true, true));
    fence.on_command_issued(at(0), FenceId(1));
    fence.on_finished(at(20), FenceId(1), &Err("timeout".into()));
    assert_eq!(fence.due(at(20)).map(|due| due.device), Some(1));
    fence.on_command_issued(at(20), FenceId(2));
    fence.on_finished(at(40), FenceId(2), &Err("timeout".into()));
    assert_eq!(fence.next_deadline(at(40)), Some(at(88)));
    fence.expedite(at(50), vec![vec![0], vec![1]]);
    assert_eq!(fence.due(at(50)).map(|due| due.device), Some(0));
}
