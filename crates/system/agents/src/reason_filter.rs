//! Decides when the changed reason of a lasting failure is worth another report.
//!
//! Each report becomes an entry of the replicated log on every node, so a time or a counter in the reason must not cause one
//! at every run.

use std::time::{Duration, Instant};

/// The time for which a new reason, or its wording, must recur before it is reported.
const SETTLE_TIME: Duration = Duration::from_secs(3);
/// The shortest and the longest pause between two reports of a reason that never settles. The pause doubles each time.
const MIN_REFRESH_PAUSE: Duration = Duration::from_secs(30);
const MAX_REFRESH_PAUSE: Duration = Duration::from_secs(300);

/// The reasons of one uninterrupted failure.
#[derive(Debug)]
pub struct ReasonFilter {
    began_at: Instant,
    reported: String,
    reported_at: Instant,
    latest: String,
    /// The times since which the latest reason, and its wording, have stayed the same.
    text_since: Instant,
    wording_since: Instant,
}

impl ReasonFilter {
    /// Creates the filter for a failure that has just been reported with `reason`.
    pub fn new(reason: String, now: Instant) -> ReasonFilter {
        let reported = reason.clone();
        ReasonFilter { began_at: now, reported, reported_at: now, latest: reason, text_since: now, wording_since: now }
    }

    /// Records the reason of another run, and returns true if the caller should report it.
    pub fn record_reason(&mut self, reason: String, now: Instant) -> bool {
        if reason != self.latest {
            self.text_since = now;
        }
        if !has_same_wording(&reason, &self.latest) {
            self.wording_since = now;
        }
        self.latest = reason;

        let is_reworded = !has_same_wording(&self.latest, &self.reported);
        let has_settled = now - if is_reworded { self.wording_since } else { self.text_since } >= SETTLE_TIME;
        let pause = (self.reported_at - self.began_at).clamp(MIN_REFRESH_PAUSE, MAX_REFRESH_PAUSE);
        let is_due = self.latest != self.reported && (has_settled || now - self.reported_at >= pause);
        if is_due {
            (self.reported, self.reported_at) = (self.latest.clone(), now);
        }
        is_due
    }
}

/// Returns true if two texts differ at most in words that contain a digit, such as times, counters and ids.
fn has_same_wording(first: &str, second: &str) -> bool {
    let words = |text| {
        str::split(text, |ch: char| !ch.is_alphanumeric())
            .filter(|word| !word.is_empty() && !word.contains(char::is_numeric))
    };
    words(first).eq(words(second))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds at which a check is reported again, if it fails every `step` seconds for a quarter of an hour.
    fn report_times(step: usize, reason_at: impl Fn(u64) -> String) -> Vec<u64> {
        let began_at = Instant::now();
        let mut filter = ReasonFilter::new(reason_at(0), began_at);
        let seconds = (0..900).step_by(step).skip(1);
        seconds
            .filter(|second| filter.record_reason(reason_at(*second), began_at + Duration::from_secs(*second)))
            .collect()
    }

    /// Harm: the operator keeps repairing a fault that has ended.
    #[test]
    fn a_new_reason_is_reported_once_it_has_settled() {
        for [old, new] in [["no replica", "bad password"], ["HTTP status 503", "HTTP status 404"]] {
            assert_eq!(report_times(1, |second| if second < 10 { old } else { new }.into()), [13]);
        }
        let with_clock = |second| format!("{second} s: {}", if second < 10 { "no replica" } else { "bad password" });
        assert_eq!(report_times(1, with_clock)[0], 13);
    }

    /// Harm: a failing check writes to the disks of all nodes at every run.
    #[test]
    fn a_reason_that_changes_at_every_run_is_reported_ever_more_rarely() {
        let random_name = |second: u64| second.to_string().bytes().map(|digit| char::from(digit + 49)).collect();
        for step in [1, 10] {
            assert_eq!(report_times(step, |second| format!("lag is {second} s")), [30, 60, 120, 240, 480, 780]);
            assert_eq!(report_times(step, random_name), [30, 60, 120, 240, 480, 780]);
        }
    }
}
