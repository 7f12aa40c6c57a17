//! Measures for how long the test machine did not schedule the lab's threads.
//!
//! A thread tries to wake up every millisecond. Any other thread of the test may have been delayed as much as this one,
//! so a measurement that exceeds its limit by no more than that delay is inconclusive.

use crate::{now, sys};
use anyhow::Context;
use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

const WAKEUP_INTERVAL: u64 = 1_000_000;
/// Delays up to this many nanoseconds are normal and are not recorded.
const MIN_STALL: u64 = 1_000_000;

/// Calls `start` with real-time priority, which its threads and processes inherit. They then run ahead of all daemons.
///
/// # Errors
/// Fails if real-time priority is denied, or if `start` fails.
pub fn ahead_of_daemons<T: Send>(start: impl FnOnce() -> anyhow::Result<T> + Send) -> anyhow::Result<T> {
    let run = || sys::set_realtime_priority().context("cannot get real-time priority").and_then(|()| start());
    std::thread::scope(|scope| scope.spawn(run).join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
}

/// Background threads that record scheduling stalls until this value is dropped.
pub struct StallMeter {
    stalls: Arc<Mutex<Vec<(u64, u64)>>>,
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl StallMeter {
    /// Starts one timer thread for each of up to four processors, because one processor can stall while the others run.
    ///
    /// # Errors
    /// Fails if a timer cannot be created.
    pub fn start() -> anyhow::Result<Self> {
        Self::start_threads(false)
    }

    /// Starts the timer threads with real-time priority. A stall that delays them delays every program, including a
    /// daemon with real-time priority.
    ///
    /// # Errors
    /// Fails if a timer cannot be created, or if real-time priority is denied.
    pub fn start_realtime() -> anyhow::Result<Self> {
        Self::start_threads(true)
    }

    fn start_threads(realtime: bool) -> anyhow::Result<Self> {
        // If a thread fails to start, dropping the meter stops the others.
        let mut meter = Self { stalls: Arc::default(), stop: Arc::default(), threads: Vec::new() };
        let processors = std::thread::available_parallelism().map_or(1, usize::from).min(4);
        for processor in 0..processors {
            let timer = TimerFd::new(ClockId::CLOCK_MONOTONIC, TimerFlags::TFD_CLOEXEC)?;
            timer
                .set(Expiration::Interval(Duration::from_nanos(WAKEUP_INTERVAL).into()), TimerSetTimeFlags::empty())
                .map_err(anyhow::Error::from)?;

            let (stalls, stop) = (meter.stalls.clone(), meter.stop.clone());
            let (result_tx, result_rx) = std::sync::mpsc::channel();
            meter.threads.push(std::thread::Builder::new().name("stall meter".into()).spawn(move || {
                // The spawning thread waits for this result.
                let _ = result_tx.send(if realtime { sys::set_realtime_priority() } else { Ok(()) });

                let mut cpus = nix::sched::CpuSet::new();
                // If pinning is not allowed, the thread measures whichever processor it runs on.
                let _ = cpus
                    .set(processor)
                    .and_then(|()| nix::sched::sched_setaffinity(nix::unistd::Pid::from_raw(0), &cpus));
                record_stalls(&timer, &stalls, &stop);
            })?);
            result_rx.recv().context("the thread exited immediately")?.context("cannot get real-time priority")?;
        }
        Ok(meter)
    }

    /// Returns the longest stall that overlaps the interval from `from` to `to`, in nanoseconds.
    pub fn longest_stall(&self, from: u64, to: u64) -> u64 {
        let stalls = self.stalls.lock().unwrap_or_else(PoisonError::into_inner);
        let overlapping = stalls.iter().filter(|(at, length)| at + length >= from && *at <= to);
        overlapping.map(|(_, length)| *length).max().unwrap_or(0)
    }

    /// Like [`StallMeter::longest_stall`], but joins stalls between which the meter has not woken up on time.
    ///
    /// A hypervisor may return a processor for only a moment. That is enough for the meter, which has the highest
    /// priority, but not for the programs that wait behind it.
    pub fn longest_series(&self, from: u64, to: u64) -> u64 {
        let mut stalls = self.stalls.lock().unwrap_or_else(PoisonError::into_inner).clone();
        stalls.sort_unstable();

        let (mut longest, mut start, mut end) = (0, 0, 0);
        for (at, length) in stalls {
            if at > end + WAKEUP_INTERVAL {
                start = at;
            }
            end = end.max(at + length);
            if end >= from && at <= to {
                longest = longest.max(end - start);
            }
        }
        longest
    }

    /// Returns the sum of all stalls of at least 3 ms that overlap the interval, in nanoseconds. Simultaneous stalls on
    /// several processors count once.
    pub fn total_stall_time(&self, from: u64, to: u64) -> u64 {
        let mut intervals: Vec<(u64, u64)> = {
            let stalls = self.stalls.lock().unwrap_or_else(PoisonError::into_inner);
            stalls
                .iter()
                .filter(|(at, length)| *length >= 3 * WAKEUP_INTERVAL && at + length >= from && *at <= to)
                .map(|(at, length)| (*at, at + length))
                .collect()
        };
        intervals.sort_unstable();

        let (mut sum, mut covered_until) = (0, 0);
        for (start, end) in intervals {
            sum += end.saturating_sub(start.max(covered_until));
            covered_until = covered_until.max(end);
        }
        sum
    }
}

impl Drop for StallMeter {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            // A thread that panicked has nothing left to clean up.
            let _ = thread.join();
        }
    }
}

fn record_stalls(timer: &TimerFd, stalls: &Mutex<Vec<(u64, u64)>>, stop: &AtomicBool) {
    let mut due = now() + WAKEUP_INTERVAL;
    while !stop.load(Ordering::Relaxed) && timer.wait().is_ok() {
        let woke_at = now();
        if woke_at > due + MIN_STALL {
            stalls.lock().unwrap_or_else(PoisonError::into_inner).push((due, woke_at - due));
        }
        due = woke_at + WAKEUP_INTERVAL;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: a daemon is blamed for a silence in which the machine has not run it, or excused although it has.
    #[test]
    fn only_stalls_without_a_punctual_wakeup_between_them_are_joined() {
        let longest = |stalls: [(u64, u64); 3]| {
            let stalls = stalls.map(|(at, length)| (at * WAKEUP_INTERVAL, length * WAKEUP_INTERVAL));
            let meter =
                StallMeter { stalls: Arc::new(Mutex::new(stalls.into())), stop: Arc::default(), threads: Vec::new() };
            meter.longest_series(0, u64::MAX) / WAKEUP_INTERVAL
        };
        assert_eq!(longest([(100, 20), (121, 20), (105, 10)]), 41);
        assert_eq!(longest([(100, 20), (122, 25), (149, 20)]), 25);
    }
}
