//! Tests of the simulated clock: conversions between real and local time, with drift and pauses.

use hearth_sim::clock::Clock;
use hearth_types::Timestamp;
use std::time::Duration;

#[test]
fn local_time_round_trips_on_a_drifting_clock() {
    for rate in [950, 1000, 1024] {
        let clock = Clock::boot(Timestamp(5_000), rate);
        let at = clock.to_real(Timestamp(3_000_000_001));
        assert!(clock.to_local(at) >= Timestamp(3_000_000_001));
        assert!(clock.to_local(Timestamp(at.0 - 2)) < Timestamp(3_000_000_001));
    }
}

#[test]
fn a_paused_clock_does_not_count_the_pause() {
    let mut clock = Clock::boot(Timestamp(0), 1000);
    clock.skip_pause(Timestamp(9_000), Duration::from_nanos(4_000));
    assert_eq!(clock.to_local(Timestamp(9_000)), Timestamp(1_000_005_000));
}
