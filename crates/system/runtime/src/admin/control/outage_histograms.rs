//! Builds a histogram of outage durations for each group from the availability figures.

use hearth_api::{AvailabilityView, GroupHealth, GroupView, OutageHistogram, OutageView};
use std::collections::{BTreeMap, BTreeSet};

/// The outages that have ended since the daemon joined the cluster.
#[derive(Debug, Default)]
pub(crate) struct OutageHistograms {
    groups: BTreeMap<String, GroupHistogram>,
}

#[derive(Debug)]
struct GroupHistogram {
    histogram: OutageHistogram,
    /// The wall time in milliseconds before which outages are ignored, because they were already counted or should not
    /// be.
    cutoff_ms: u64,
}

impl OutageHistograms {
    /// Counts each outage once when it has ended, even if a peer corrects its times later. Skips outages from before this
    /// run of the daemon, and those during which the group was disabled.
    pub(super) fn observe(&mut self, groups: &[GroupView], availability: &[AvailabilityView], now_ms: u64) {
        let ids: BTreeSet<&str> = groups.iter().map(|group| group.id.as_str()).collect();
        self.groups.retain(|id, _| ids.contains(id.as_str()));
        let availability: BTreeMap<&str, &[OutageView]> =
            availability.iter().map(|view| (&*view.group, &*view.outages)).collect();
        for group in groups {
            let outages = availability.get(group.id.as_str()).copied().unwrap_or_default();
            let tracked = self.groups.entry(group.id.clone()).or_insert_with(|| GroupHistogram {
                histogram: OutageHistogram { group: group.id.clone(), ..OutageHistogram::default() },
                cutoff_ms: outages.first().map_or(0, |last| last.from_ms + last.took_ms.unwrap_or(0) + 1).max(now_ms),
            });
            for outage in outages.iter().rev() {
                if let Some(took_ms) = outage.took_ms.filter(|_| outage.from_ms >= tracked.cutoff_ms) {
                    tracked.histogram.record_outage(took_ms);
                    tracked.cutoff_ms = outage.from_ms + took_ms.max(1);
                }
            }
            if group.health == Some(GroupHealth::Disabled) {
                tracked.cutoff_ms = tracked.cutoff_ms.max(now_ms + 1);
            }
        }
    }

    /// Returns the histograms that are not empty.
    pub(super) fn views(&self) -> Vec<OutageHistogram> {
        self.groups
            .values()
            .map(|tracked| &tracked.histogram)
            .filter(|histogram| histogram.count > 0)
            .cloned()
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Observes the group with these outages, newest first, and returns the histogram's count and sum.
    fn observe(
        histograms: &mut OutageHistograms,
        now_ms: u64,
        health: &str,
        outages: &[(u64, Option<u64>)],
    ) -> (u64, u64) {
        let group = serde_json::json!({
            "id": "web", "state": "", "preferred": [], "resources": [], "reason": "", "health": health
        });
        let outages = outages.iter().map(|&(from_ms, took_ms)| OutageView {
            from_ms,
            took_ms,
            cause: String::new(),
            failover: None,
        });
        let availability = AvailabilityView {
            group: "web".into(),
            since_ms: 0,
            day: 1.0,
            month: 1.0,
            year: 1.0,
            outages: outages.collect(),
        };
        histograms.observe(&[serde_json::from_value(group).unwrap()], &[availability], now_ms);
        histograms.views().first().map_or((0, 0), |histogram| (histogram.count, histogram.sum_ms))
    }

    #[test]
    fn outage_is_counted_once_when_it_ends() {
        let (histograms, old) = (&mut OutageHistograms::default(), (100, Some(50)));
        assert_eq!(observe(histograms, 1000, "ok", &[old]), (0, 0), "an outage from before the restart");
        assert_eq!(observe(histograms, 2500, "failed", &[(2000, None), old]), (0, 0));
        assert_eq!(observe(histograms, 3000, "ok", &[(2000, Some(1000)), old]), (1, 1000));
        assert_eq!(
            observe(histograms, 4000, "ok", &[(2100, Some(1000)), old]),
            (1, 1000),
            "a peer corrected the times"
        );
        assert_eq!(histograms.views()[0].buckets, [0, 0, 1, 1, 1, 1, 1, 1, 1]);
    }

    /// Harm: a service that was switched off for a week ruins every quantile.
    #[test]
    fn disabled_group_has_no_outage() {
        let histograms = &mut OutageHistograms::default();
        observe(histograms, 1000, "ok", &[]);
        observe(histograms, 2000, "disabled", &[(2000, None)]);
        assert_eq!(observe(histograms, 9000, "ok", &[(2000, Some(7000))]), (0, 0));
        assert_eq!(observe(histograms, 9900, "ok", &[(9500, Some(20)), (2000, Some(7000))]), (1, 20));
    }
}
