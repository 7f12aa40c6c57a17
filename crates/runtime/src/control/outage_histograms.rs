//! Builds a histogram of outage durations for each group from the availability figures.

use hearth_control::{GroupHealth, GroupView, OutageHistogram, OutageView, ServedView};
use std::collections::{BTreeMap, BTreeSet};

/// The outages that have ended since the daemon joined the cluster.
#[derive(Debug, Default)]
pub(super) struct OutageHistograms {
    groups: BTreeMap<String, Tracked>,
}

#[derive(Debug)]
struct Tracked {
    histogram: OutageHistogram,
    /// An outage that began before this wall time has been counted or is exempt.
    cutoff_ms: u64,
}

impl OutageHistograms {
    /// Counts each outage once when it has ended, even if a peer corrects its times later. Skips outages from before this
    /// run of the daemon, and those during which the group was disabled.
    pub(super) fn observe(&mut self, groups: &[GroupView], served: &[ServedView], now_ms: u64) {
        let ids: BTreeSet<&str> = groups.iter().map(|group| group.id.as_str()).collect();
        self.groups.retain(|id, _| ids.contains(id.as_str()));
        let served: BTreeMap<&str, &[OutageView]> = served.iter().map(|it| (&*it.group, &*it.outages)).collect();
        for group in groups {
            let outages = served.get(group.id.as_str()).copied().unwrap_or_default();
            let tracked = self.groups.entry(group.id.clone()).or_insert_with(|| Tracked {
                histogram: OutageHistogram { group: group.id.clone(), ..OutageHistogram::default() },
                cutoff_ms: outages.first().map_or(0, |last| last.from_ms + last.took_ms.unwrap_or(0) + 1).max(now_ms),
            });
            for outage in outages.iter().rev() {
                if let Some(took_ms) = outage.took_ms.filter(|_| outage.from_ms >= tracked.cutoff_ms) {
                    tracked.histogram.observe(took_ms);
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
        self.groups.values().map(|it| &it.histogram).filter(|it| it.count > 0).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Shows the group with these outages, newest first, and returns the count and the sum.
    fn observe(all: &mut OutageHistograms, now_ms: u64, health: &str, outages: &[(u64, Option<u64>)]) -> (u64, u64) {
        let group = serde_json::json!({
            "id": "web", "state": "", "preferred": [], "resources": [], "reason": "", "health": health
        });
        let outages = outages.iter().map(|&(from_ms, took_ms)| OutageView {
            from_ms,
            took_ms,
            cause: String::new(),
            failover: None,
        });
        let served = ServedView {
            group: "web".into(),
            since_ms: 0,
            day: 1.0,
            month: 1.0,
            year: 1.0,
            outages: outages.collect(),
        };
        all.observe(&[serde_json::from_value(group).unwrap()], &[served], now_ms);
        all.views().first().map_or((0, 0), |it| (it.count, it.sum_ms))
    }

    #[test]
    fn an_outage_is_counted_once_when_it_ends() {
        let (all, old) = (&mut OutageHistograms::default(), (100, Some(50)));
        assert_eq!(observe(all, 1000, "ok", &[old]), (0, 0), "an outage from before the restart");
        assert_eq!(observe(all, 2500, "failed", &[(2000, None), old]), (0, 0));
        assert_eq!(observe(all, 3000, "ok", &[(2000, Some(1000)), old]), (1, 1000));
        assert_eq!(observe(all, 4000, "ok", &[(2100, Some(1000)), old]), (1, 1000), "a peer corrected the times");
        assert_eq!(all.views()[0].buckets, [0, 0, 1, 1, 1, 1, 1, 1, 1]);
    }

    /// Harm: a service that was switched off for a week ruins every quantile.
    #[test]
    fn a_disabled_group_has_no_outage() {
        let all = &mut OutageHistograms::default();
        observe(all, 1000, "ok", &[]);
        observe(all, 2000, "disabled", &[(2000, None)]);
        assert_eq!(observe(all, 9000, "ok", &[(2000, Some(7000))]), (0, 0));
        assert_eq!(observe(all, 9900, "ok", &[(9500, Some(20)), (2000, Some(7000))]), (1, 20));
    }
}
