//! Checks that after a split, the nodes report at least the real time with two owners (R-LEDGER-6).

use super::{Checker, Observation, ViolationReporter};
use crate::Mutant;
use crate::layout::ms;
use crate::site::Site;
use hearth_types::Timestamp;
use std::time::Duration;

/// Accumulates the real and the reported overlap.
#[derive(Clone, Debug, Default)]
pub struct OverlapReportChecker {
    episode: u64,
    in_episode: bool,
    is_fully_observed: bool,
    episode_overlap: Duration,
    /// The real overlap of all finished episodes that the daemons observed in full.
    total_overlap: Duration,
    reported_overlap: Duration,
}

impl Checker for OverlapReportChecker {
    fn name(&self) -> &'static str {
        "overlap"
    }

    fn observe(&mut self, site: &Site, observation: &Observation<'_>, _: &mut ViolationReporter<'_>) {
        let Observation::Event { node, event } = observation else { return };
        // Both the loser and the winner emit this event about the loser. Count only the loser's.
        if event.name == "two-owners-possible" && event.subject == site.name(*node) {
            let mut numbers = event.text.split_whitespace().filter_map(|token| token.parse().ok());
            let reported: u64 = numbers.next_back().unwrap_or(0);
            let underreports = site.mutant == Some(Mutant::UnderreportsOverlap);
            self.reported_overlap += ms(if underreports { reported / 10 } else { reported });
        }
    }

    fn on_time_passing(&mut self, site: &Site, until: Timestamp, _: &mut ViolationReporter<'_>) {
        if self.in_episode && (!site.excuses.allows_two_addresses || site.excuses.episode != self.episode) {
            self.end_episode();
        }
        if !site.excuses.allows_two_addresses {
            return;
        }

        if !self.in_episode {
            (self.in_episode, self.episode, self.episode_overlap, self.is_fully_observed) =
                (true, site.excuses.episode, Duration::ZERO, true);
        }
        self.is_fully_observed &= site.excuses.is_fully_observed;
        // No node can report a resource that was started by hand.
        self.episode_overlap +=
            super::overlap_meter::overlap_until(site, until, |id| !site.excuses.was_started_by_hand(id));
    }

    fn finish(&mut self, _: &Site, reporter: &mut ViolationReporter<'_>) {
        // An unfinished episode has not been reported yet, and is not counted. The nodes measure with their own clocks,
        // which may be slow.
        if self.reported_overlap * 106 / 100 < self.total_overlap {
            reporter.report(format!("{:?} with two owners, reported: {:?}", self.total_overlap, self.reported_overlap));
        }
    }
}

impl OverlapReportChecker {
    fn end_episode(&mut self) {
        if self.is_fully_observed {
            self.total_overlap += self.episode_overlap;
        }
        self.in_episode = false;
    }
}
