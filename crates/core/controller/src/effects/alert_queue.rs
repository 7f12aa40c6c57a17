//! The state of undelivered alerts: the rate limit of each series, the alerts that another node should send, and the
//! history that determines the next alert.

use crate::effects::alert::Alert;
use crate::effects::conditions::ConditionTracker;
use crate::effects::totals::FailureTotals;
use hearth_cib::{ClusterState, MemberState};
use hearth_types::{AlertId, AssignmentId, GroupId, Incarnation, NodeName, OpAction, ResourceId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// The most alerts that this node keeps in case the DC fails to send them. One fault causes fewer alerts than this in a
/// cluster of the usual size.
const MAX_KEPT_ALERTS: usize = 64;
/// The most alerts of one series that are sent within [`RATE_LIMIT_WINDOW`]. Further alerts are suppressed, except for
/// the newest, which is sent when the window ends.
const MAX_ALERT_BURST: usize = 3;
pub(super) const RATE_LIMIT_WINDOW: Duration = Duration::from_secs(600);

/// The DC at the time of an alert and its incarnation, or `None` if there was no DC.
pub(crate) type AlertSender = Option<(NodeName, Option<Incarnation>)>;

/// An alert that the DC should send. This node keeps it in case the DC dies.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct KeptAlert {
    alert: Alert,
    sender: AlertSender,
    /// The time at which the sender's rate limit has let the alert pass.
    due_at: Timestamp,
}

/// The rate limit of one series of alerts.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct AlertSeries {
    sent: VecDeque<Timestamp>,
    waiting: Option<Alert>,
    suppressed: u32,
}

impl AlertSeries {
    fn expire_send_times(&mut self, now: Timestamp) {
        while self.sent.front().is_some_and(|at| now.since(*at) >= RATE_LIMIT_WINDOW) {
            self.sent.pop_front();
        }
    }

    /// Returns `alert` if it may be sent now. Otherwise it replaces the waiting alert.
    fn admit_alert(&mut self, now: Timestamp, alert: Alert) -> Option<Alert> {
        self.expire_send_times(now);
        if self.waiting.is_none() && self.sent.len() < MAX_ALERT_BURST {
            self.sent.push_back(now);
            return Some(alert);
        }
        self.suppressed += u32::from(self.waiting.is_some());
        self.waiting = Some(alert);
        None
    }

    fn due_at(&self) -> Option<Timestamp> {
        self.waiting.as_ref()?;
        Some(self.sent.front().map_or(Timestamp::ZERO, |at| *at + RATE_LIMIT_WINDOW))
    }

    /// Forgets old send times, and returns true if the series still limits or delays an alert.
    fn is_in_use(&mut self, now: Timestamp) -> bool {
        self.expire_send_times(now);
        self.waiting.is_some() || !self.sent.is_empty()
    }

    /// Returns the waiting alert if the rate limit now allows it.
    fn release_waiting_alert(&mut self, now: Timestamp) -> Option<Alert> {
        self.due_at().filter(|due| *due <= now)?;
        self.expire_send_times(now);
        self.sent.push_back(now);
        let suppressed = std::mem::take(&mut self.suppressed);
        self.waiting.take().map(|alert| Alert { suppressed, ..alert })
    }
}

/// An invocation of an alert script that has not finished yet.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct AlertDelivery {
    pub receiver: String,
    pub name: String,
    pub subject: String,
}

/// A `hearth alert test` in progress.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct AlertTest {
    pub token: u64,
    pub since: Timestamp,
    pub pending: BTreeSet<AlertId>,
    pub succeeded: Vec<String>,
    pub failed: Vec<String>,
}

/// The alert state of one node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Alerts {
    pub last_invocation: u64,
    pub sequence: u64,
    /// The alerts that will be sent with the current input.
    pub ready: Vec<Alert>,
    kept: VecDeque<KeptAlert>,
    series: BTreeMap<String, AlertSeries>,
    /// This node's copies of the series that another node sends, with the alerts that its rate limit is delaying.
    remote_series: BTreeMap<String, (AlertSender, AlertSeries)>,
    pub deliveries: BTreeMap<AlertId, AlertDelivery>,
    pub tests: Vec<AlertTest>,
    pub history: AlertHistory,
    pub conditions: ConditionTracker,
    /// The counters of failovers, failures and fence attempts. They are updated even if no alert script is configured.
    pub totals: FailureTotals,
}

impl Alerts {
    /// Creates the initial state from the cluster state that the daemon has read from disk.
    pub(crate) fn new(state: Option<&ClusterState>) -> Alerts {
        let mut alerts = Alerts::default();
        state.into_iter().for_each(|state| alerts.history.restore(state));
        alerts
    }

    pub(crate) fn enqueue_alert(&mut self, now: Timestamp, alert: Alert) {
        let key = alert.series_key();
        // An older alert that arrived after this one would report the wrong final state.
        self.remote_series.remove(&key);
        self.kept.retain(|kept| kept.alert.series_key() != key);
        let admitted = self.series.entry(key).or_default().admit_alert(now, alert);
        self.ready.extend(admitted);
    }

    /// Keeps an alert that `sender` should send. It supersedes the delayed alerts of its series.
    pub(crate) fn keep_for_dc_failure(&mut self, now: Timestamp, alert: Alert, sender: AlertSender) {
        let key = alert.series_key();
        if let Some(series) = self.series.get_mut(&key) {
            (series.waiting, series.suppressed) = (None, 0);
        }
        let remote = self.remote_series.entry(key).or_default();
        if remote.0 != sender {
            *remote = (sender.clone(), AlertSeries::default());
        }
        self.kept.extend(remote.1.admit_alert(now, alert).map(|alert| KeptAlert { alert, sender, due_at: now }));
        self.kept.drain(..self.kept.len().saturating_sub(MAX_KEPT_ALERTS));
    }

    /// Discards the kept alerts that their sender should have delivered within `delivery_time`.
    pub(crate) fn expire_kept_alerts(&mut self, now: Timestamp, delivery_time: Duration) {
        self.kept.retain(|kept| now.since(kept.due_at) < delivery_time);
    }

    /// Queues the alerts that a dead sender may not have sent. Only the DC should call this.
    pub(crate) fn take_over_alerts(&mut self, now: Timestamp, is_alive: impl Fn(&AlertSender) -> bool) {
        let kept = self.kept.drain(..).filter(|kept| !is_alive(&kept.sender)).map(|kept| kept.alert);
        let abandoned = self.remote_series.extract_if(.., |_, (sender, _)| !is_alive(sender));
        let delayed = abandoned.filter_map(|(_, (_, series))| series.waiting);
        for alert in Vec::from_iter(kept.chain(delayed)) {
            self.enqueue_alert(now, Alert { may_be_duplicate: true, ..alert });
        }
    }

    /// Marks the waiting alerts that are due as ready, and drops the series that are no longer needed.
    pub(crate) fn release_due_alerts(&mut self, now: Timestamp) {
        let due = self.series.values_mut().filter_map(|series| series.release_waiting_alert(now));
        self.ready.extend(due);
        self.series.retain(|_, series| series.is_in_use(now));

        self.remote_series.retain(|_, (sender, series)| {
            let due = series.release_waiting_alert(now);
            self.kept.extend(due.map(|alert| KeptAlert { alert, sender: sender.clone(), due_at: now }));
            series.is_in_use(now)
        });
    }

    pub(crate) fn next_deadline(&self, now: Timestamp) -> Option<Timestamp> {
        let remote = self.remote_series.values().map(|(_, series)| series);
        let waiting = self.series.values().chain(remote).filter_map(AlertSeries::due_at);
        waiting.chain(self.history.next_deadline()).filter(|at| *at > now).min()
    }

    /// Returns true if no alert is pending, apart from those that the rate limit delays.
    pub(crate) fn is_idle(&self) -> bool {
        self.ready.is_empty() && self.kept.is_empty() && self.tests.is_empty() && self.history.next_deadline().is_none()
    }

    /// Forgets the test of a client that has disconnected.
    pub(crate) fn forget_request(&mut self, token: u64) {
        self.tests.retain(|test| test.token != token);
    }
}

/// The past events that determine which alerts are due.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct AlertHistory {
    /// The nodes whose loss has been alerted, by this node or another.
    pub lost_nodes: BTreeSet<NodeName>,
    /// The lost nodes about which this node has alerted by itself, because there was no quorum.
    pub reported_locally: BTreeSet<NodeName>,
    /// The silent peers, each with the time by which its loss should have been decided.
    pub silent_peers: BTreeMap<NodeName, Timestamp>,
    /// The last assignment of each group.
    pub last_owners: BTreeMap<GroupId, (NodeName, AssignmentId)>,
    /// The local failures about which this node has already alerted by itself.
    pub alerted_failures: BTreeSet<(ResourceId, OpAction)>,
}

impl AlertHistory {
    pub(crate) fn next_deadline(&self) -> Option<Timestamp> {
        self.silent_peers.values().min().copied()
    }

    /// Records the owners of the groups if this node may have seen no entry that assigns them, as in a new epoch or under a new id.
    pub(crate) fn record_owners(&mut self, state: &ClusterState) {
        for (group, assignment) in &state.assignments {
            self.last_owners.insert(group.clone(), (assignment.node.clone(), assignment.id));
        }
    }

    /// Initializes the history at startup. The previous incarnation has already alerted about the nodes that are lost
    /// in `state`.
    pub(crate) fn restore(&mut self, state: &ClusterState) {
        self.record_owners(state);
        let lost_nodes = state.nodes.iter().filter(|(_, node)| node.member == MemberState::Lost);
        self.lost_nodes.extend(lost_nodes.map(|(name, _)| name.clone()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::effects::alert::AlertKind;

    fn test_alert(text: &str) -> Alert {
        Alert {
            sequence: 0,
            at: Timestamp::ZERO,
            kind: AlertKind::NodeLost,
            node: "a".into(),
            node_id: 1,
            from: "b".into(),
            text: text.into(),
            suppressed: 0,
            may_be_duplicate: false,
        }
    }

    /// Harm: a flapping node causes a mail every second, or its last alert is dropped and the operator believes that it
    /// is back.
    #[test]
    fn flapping_node_is_rate_limited_and_its_last_state_is_sent() {
        let (mut alerts, second) = (Alerts::default(), Duration::from_secs(1));
        let mut now = Timestamp::ZERO + second;
        let began = now;
        for number in 0..100 {
            alerts.enqueue_alert(now, test_alert(&format!("{number}")));
            now = now + second;
        }

        let texts = |alerts: &mut Alerts| -> Vec<(String, u32)> {
            std::mem::take(&mut alerts.ready).into_iter().map(|alert| (alert.text, alert.suppressed)).collect()
        };
        assert_eq!(texts(&mut alerts), [("0".into(), 0), ("1".into(), 0), ("2".into(), 0)]);

        assert_eq!(alerts.next_deadline(now), Some(began + RATE_LIMIT_WINDOW));
        alerts.release_due_alerts(began + RATE_LIMIT_WINDOW);
        assert_eq!(texts(&mut alerts), [("99".into(), 96)]);

        alerts.release_due_alerts(began + RATE_LIMIT_WINDOW * 3);
        assert!(alerts.series.is_empty(), "an unused series was not dropped");
        alerts.enqueue_alert(began + RATE_LIMIT_WINDOW * 3, test_alert("again"));
        assert_eq!(texts(&mut alerts), [("again".into(), 0)]);
    }

    /// Harm: this node has delayed an alert while it was the DC, and sends it after the next DC has reported a newer state.
    #[test]
    fn a_delayed_alert_is_dropped_when_another_node_sends_a_newer_one() {
        let (mut alerts, now) = (Alerts::default(), Timestamp::ZERO);
        (0..4).for_each(|_| alerts.enqueue_alert(now, test_alert("old")));
        alerts.keep_for_dc_failure(now, test_alert("new"), Some(("c".into(), None)));
        alerts.release_due_alerts(now + RATE_LIMIT_WINDOW);
        assert_eq!(alerts.ready.len(), MAX_ALERT_BURST);
    }

    /// Harm: the same happens with an alert that a dead DC has delayed.
    #[test]
    fn a_delayed_alert_is_not_taken_over_after_a_newer_one() {
        let (mut alerts, now) = (Alerts::default(), Timestamp::ZERO);
        (0..4).for_each(|_| alerts.keep_for_dc_failure(now, test_alert("old"), None));
        alerts.enqueue_alert(now, test_alert("new"));
        alerts.take_over_alerts(now, |_| false);
        assert_eq!(alerts.ready.last().map(|alert| &*alert.text), Some("new"));
    }

    /// Harm: the alerts that another node should send pile up without limit.
    #[test]
    fn kept_alerts_are_bounded() {
        let mut alerts = Alerts::default();
        for number in 0..1000 {
            let alert = Alert { node: format!("n{number}").as_str().into(), ..test_alert(&format!("{number}")) };
            alerts.keep_for_dc_failure(Timestamp::ZERO, alert, None);
        }
        assert_eq!(alerts.kept.len(), MAX_KEPT_ALERTS);
        assert_eq!(alerts.kept[0].alert.text, (1000 - MAX_KEPT_ALERTS).to_string());
    }
}
