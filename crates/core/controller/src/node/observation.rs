//! Keeps the outage records, and the review of the findings, up to date with what the node has just done.

use crate::alerts::alert_locally;
use crate::alerts::triggers::alert_recovery;
use crate::effects::conditions::ConditionReport;
use crate::node::Node;
use crate::outages::records::attribute_set;
use crate::{AlertKind, Output};
use hearth_executor::LocalState;
use hearth_types::{ResourceId, Timestamp};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The shortest time between two reviews, so that the move of hundreds of groups does not cause one for every event.
const MIN_REVIEW_INTERVAL: Duration = Duration::from_millis(50);
/// The shortest time between two reviews for each group, because the cost of a review grows with their number.
const REVIEW_INTERVAL_PER_GROUP: Duration = Duration::from_millis(1);
/// The factor by which that time grows while the groups keep changing. Such a review would be outdated at once.
const BUSY_REVIEW_FACTOR: u32 = 5;
/// The time between two reviews while an alert is pending, or this node is not a member. Time alone may change the findings then.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The longest time between two reviews.
const MAX_REVIEW_INTERVAL: Duration = Duration::from_secs(60);

/// The time of the last review of the findings, and whether they may have changed since.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ReviewTimer {
    reviewed_at: Timestamp,
    pub is_outdated: bool,
}

impl Node {
    /// Begins and ends the outages that the current state shows, and alerts about completed takeovers.
    pub(super) fn track_outages(&mut self, now: Timestamp) {
        let (is_current, executor) =
            (self.view().is_current_member() && self.cluster.has_quorum(), self.resources.executor());
        let is_stopped =
            |id: &ResourceId| !matches!(executor.displayed_state(id), LocalState::Started | LocalState::Unknown);
        for recovery in self.outages.update(&self.cluster, now, is_current, is_stopped) {
            alert_recovery(&mut self.fx.alerts, &self.cluster, now, recovery);
        }
    }

    /// Submits the outage records that are due to the cluster state.
    pub(super) fn publish_outages(&mut self, now: Timestamp) {
        let Some(state) = self.cluster.cluster_state() else { return };
        for (group, value) in self.outages.take_publications(&self.cluster, now) {
            self.resources.attributes_mut().set_attribute(state, now, attribute_set(), group.as_str(), value);
        }
    }

    /// Returns the time of the next review. There are none until the driver has provided the outage history.
    pub(super) fn review_deadline(&self) -> Option<Timestamp> {
        let interval = if self.review.is_outdated {
            let state = self.cluster.cluster_state();
            let shortest = REVIEW_INTERVAL_PER_GROUP * state.map_or(0, |state| state.model.groups.len()) as u32;
            let changed_at = state.and_then(|state| self.requests.changed_at(state.last_change.as_ref()?.index));
            let until_quiet = changed_at.map(|at| (at + shortest / BUSY_REVIEW_FACTOR).since(self.review.reviewed_at));
            until_quiet.unwrap_or_default().clamp(shortest, shortest * BUSY_REVIEW_FACTOR).max(MIN_REVIEW_INTERVAL)
        } else if self.fx.alerts.conditions.is_waiting() || !self.outages.is_current() {
            POLL_INTERVAL
        } else {
            MAX_REVIEW_INTERVAL
        };
        self.outages.has_history().then(|| self.review.reviewed_at + interval)
    }

    /// Hands a review and the outage history to the driver, if they are due.
    pub(super) fn emit_review(&mut self, now: Timestamp) {
        self.review.is_outdated |= self.fx.events.has_unemitted();
        let is_due = self.review_deadline().is_some_and(|at| now >= at);
        if is_due {
            self.review = ReviewTimer { reviewed_at: now, is_outdated: false };
            let review = self.view().defer(move |view| view.review(now));
            self.fx.out.push(Output::Review(review));
        }
        if is_due || self.cluster.shutdown().is_some() {
            self.fx.out.extend(self.outages.take_unsaved(&self.cluster, now).map(Output::SaveOutages));
        }
    }

    pub(super) fn handle_review(&mut self, now: Timestamp, report: ConditionReport) {
        for (condition, holds, text) in self.fx.alerts.conditions.observe(report.states, report.is_reporting_node, now)
        {
            alert_locally(
                &mut self.fx.alerts,
                &self.cluster,
                now,
                AlertKind::Condition { condition, holds },
                self.cluster.local(),
                text,
            );
        }
        self.outages.set_demands(report.demands);
    }
}
