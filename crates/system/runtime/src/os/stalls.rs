//! Measures scheduling stalls on this node, which a short deadtime has to tolerate.

use crate::os::sys;
use nix::time::{ClockId, clock_getres};
use std::time::{Duration, Instant};

/// The time that the measuring thread sleeps between two readings of the clock.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(1);

/// Returns the longest wakeup delay that a thread with the given real-time priority experiences within `duration`.
///
/// If the priority is refused, an ordinary thread is measured. Returns `None` if no thread can be started.
pub fn longest_stall(duration: Duration, priority: Option<u8>) -> Option<Duration> {
    let measure = move || {
        if let Some(priority) = priority {
            // Without the priority, the measured delay is longer, never shorter.
            let _ = sys::set_realtime(sys::CURRENT_THREAD, priority);
        }
        let (started_at, mut longest) = (Instant::now(), Duration::ZERO);
        while started_at.elapsed() < duration {
            let before = Instant::now();
            std::thread::sleep(SAMPLE_INTERVAL);
            longest = longest.max(before.elapsed().saturating_sub(SAMPLE_INTERVAL));
        }
        longest
    };
    std::thread::Builder::new().name("stalls".into()).spawn(measure).ok()?.join().ok()
}

/// Returns the length of the kernel's timer tick, which is the resolution of the address gate's timeout. The coarse
/// clock advances once per tick.
pub fn kernel_tick() -> Option<Duration> {
    clock_getres(ClockId::CLOCK_MONOTONIC_COARSE).ok().map(Duration::from)
}
