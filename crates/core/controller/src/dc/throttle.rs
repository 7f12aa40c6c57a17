//! Limits how often the DC changes the assignment of one group.
//!
//! Each change causes further inputs, so a planner that never converged would keep the daemon busy at real-time
//! priority and starve the host. A group that has used up its budget is planned only once a second. Other groups are
//! not delayed. A change of the membership or an operator's command renews every budget, so that neither is delayed.

use hearth_cib::{ClusterState, Entry};
use hearth_scheduler::LiveView;
use hearth_types::{GroupId, NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The number of log entries that may be proposed for one group in one window without delay. A move takes two entries,
/// or four if only part of the group runs.
const ENTRY_BUDGET_PER_GROUP: usize = 24;
/// The time after which the budgets are renewed, unless [`WINDOW_PER_GROUP`] makes it longer.
const MIN_BUDGET_WINDOW: Duration = Duration::from_secs(10);
/// The length of the budget window for each configured group. It keeps the budgets of all groups of a large cluster
/// below 240 entries a second in total.
const WINDOW_PER_GROUP: Duration = Duration::from_millis(100);
/// The time between two plans for the groups that have no budget left.
const THROTTLED_PLAN_INTERVAL: Duration = Duration::from_secs(1);

/// The conditions that no plan can change: the live nodes, the leaving nodes, the sum of the membership generations,
/// and the sum of the operators' request numbers. A change in any of them renews all budgets.
type ExternalConditions = (BTreeSet<NodeName>, BTreeSet<NodeName>, u64, u64);

/// The rate limit on placement changes, with a budget of log entries for each group.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct PlanThrottle {
    conditions: ExternalConditions,
    /// The number of the window, counted from boot.
    window: u64,
    /// The entries that were proposed for each group in this window.
    entry_counts: BTreeMap<GroupId, usize>,
    /// The groups that are waiting for `resumes_at`.
    deferred: BTreeSet<GroupId>,
    resumes_at: Timestamp,
}

impl PlanThrottle {
    /// Renews the budgets if that is due, and returns the deferred groups that may be planned now.
    pub(crate) fn release_due_groups(
        &mut self,
        now: Timestamp,
        state: &ClusterState,
        view: &LiveView,
    ) -> BTreeSet<GroupId> {
        let generations = state.nodes.values().map(|node| node.generation.0).sum();
        let requests = state.requests.values().map(|(_, number)| *number).fold(0, u64::wrapping_add);
        let conditions = (view.alive.clone(), view.leaving.clone(), generations, requests);
        let length = MIN_BUDGET_WINDOW.max(WINDOW_PER_GROUP * state.model.groups.len() as u32);
        let window = now.0 / length.as_nanos() as u64;

        if window != self.window || conditions != self.conditions {
            self.conditions = conditions;
            self.window = window;
            self.resumes_at = Timestamp::ZERO;
            self.entry_counts.clear();
        }
        if now >= self.resumes_at { std::mem::take(&mut self.deferred) } else { BTreeSet::new() }
    }

    /// Removes the groups that must wait from `groups`.
    pub(crate) fn defer_throttled_groups(&mut self, now: Timestamp, groups: &mut Vec<GroupId>) {
        let must_wait = |id: &mut GroupId| {
            self.entry_counts.get(id).is_some_and(|entry_count| *entry_count >= ENTRY_BUDGET_PER_GROUP)
        };
        if now < self.resumes_at {
            self.deferred.extend(groups.extract_if(.., must_wait));
        }
    }

    /// Counts an entry of a plan. Returns its group if the entry has used up that group's budget.
    pub(crate) fn count_entry<'a>(&mut self, now: Timestamp, entry: &'a Entry) -> Option<&'a GroupId> {
        let group = entry.planned_group()?;
        let entry_count = self.entry_counts.entry(group.clone()).or_default();
        *entry_count += 1;
        if *entry_count >= ENTRY_BUDGET_PER_GROUP {
            self.resumes_at = now + THROTTLED_PLAN_INTERVAL;
        }
        (*entry_count == ENTRY_BUDGET_PER_GROUP).then_some(group)
    }

    /// Returns when the deferred groups may be planned, or `None` if there are none.
    pub(crate) fn due_at(&self) -> Option<Timestamp> {
        (!self.deferred.is_empty()).then_some(self.resumes_at)
    }
}
