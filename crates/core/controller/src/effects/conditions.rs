//! Decides when a condition has lasted long enough for an alert: a group that is down, a failover at risk, a dead heartbeat path.

use crate::Condition;
use crate::effects::alert_queue::RATE_LIMIT_WINDOW;
use hearth_scheduler::Demand;
use hearth_types::{GroupId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a condition must last before it is reported. All conditions hold briefly during a failover or the start of
/// a cluster.
const CONFIRM_AFTER: Duration = Duration::from_secs(10);
/// How long shared files must differ before that is reported. Configuration management reaches the nodes one after the other.
const CONFIRM_FILES_AFTER: Duration = Duration::from_secs(300);

/// The result of a review of the findings.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ConditionReport {
    /// The conditions on which the findings are conclusive. One that has never held is left out.
    pub(crate) states: Vec<(Condition, ConditionState)>,
    /// True if this node sends the alerts about the whole cluster.
    pub(crate) is_reporting_node: bool,
    /// The groups that resources.crm wants only partly or not at all.
    pub(crate) demands: BTreeMap<GroupId, Demand>,
}

/// A condition that currently holds.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct ObservedCondition {
    /// The time since which it has held, or `None` while the findings are inconclusive.
    since: Option<Timestamp>,
    /// The time since which every state has been [`ConditionState::Suspected`].
    suspected_since: Option<Timestamp>,
    /// The time since which every state has been [`ConditionState::Receding`].
    receding_since: Option<Timestamp>,
    /// True if the condition has lasted for [`CONFIRM_AFTER`].
    is_confirmed: bool,
    /// True if it had lasted that long before the findings were inconclusive, so that some node has reported it.
    was_confirmed: bool,
    /// True if time alone may end the condition.
    may_expire: bool,
    /// True if this node has sent the alert for the condition.
    is_alert_sent: bool,
}

/// The end of a condition that another node had to report.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct RemoteAllClear {
    at: Timestamp,
    /// True if the condition had ended shortly before as well. The rate limit of the other node may then delay the
    /// alert, which is lost if that node dies.
    may_be_delayed: bool,
}

/// The tracker of the alert conditions that have been observed and have not cleared.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ConditionTracker {
    observed: Vec<(Condition, ObservedCondition)>,
    remote_all_clears: Vec<(Condition, RemoteAllClear)>,
}

/// The state of a condition in one review.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum ConditionState {
    /// The condition has already lasted long enough, and may end without an event.
    Confirmed(String),
    /// The condition holds, as the text describes.
    Holds(String),
    /// The condition holds if this state itself lasts for [`CONFIRM_AFTER`]. A check that has just begun may still pass.
    Suspected(String),
    /// The condition does not hold. The text is the alert to send if it held before.
    Cleared(String),
    /// The condition has cleared if this state lasts for [`CONFIRM_AFTER`]. A node that has just become a backup node
    /// may still fail its tests.
    Receding(String),
    /// The condition does not hold, but is likely to return. An alert that has been sent stays in force.
    Unsettled,
    /// A group is starting for the first time, or stopping on purpose. That is not reported, but the time counts if it fails.
    Pending,
}

impl ConditionState {
    pub(crate) fn is_clear(&self) -> bool {
        matches!(self, ConditionState::Cleared(_) | ConditionState::Receding(_) | ConditionState::Unsettled)
    }
}

impl ConditionTracker {
    pub(crate) fn is_empty(&self) -> bool {
        self.observed.is_empty()
    }

    pub(crate) fn conditions(&self) -> impl Iterator<Item = &Condition> {
        let delayed = self.remote_all_clears.iter().filter(|(_, it)| it.may_be_delayed);
        self.observed.iter().map(|(condition, _)| condition).chain(delayed.map(|(condition, _)| condition))
    }

    /// Returns true if an alert may become due without any change of the cluster.
    pub(crate) fn is_waiting(&self) -> bool {
        self.observed
            .iter()
            .any(|(_, it)| (it.since.is_some() && !it.is_confirmed) || it.receding_since.is_some() || it.may_expire)
    }

    /// Evaluates a review. Returns the alerts that this node should send, each as a condition, whether it holds, and the text.
    pub(crate) fn observe(
        &mut self,
        states: Vec<(Condition, ConditionState)>,
        is_reporting_node: bool,
        now: Timestamp,
    ) -> Vec<(Condition, bool, String)> {
        let (mut before, mut alerts) = (BTreeMap::from_iter(std::mem::take(&mut self.observed)), Vec::new());
        let mut all_clears = BTreeMap::from_iter(std::mem::take(&mut self.remote_all_clears));
        all_clears.retain(|_, it| now.since(it.at) < RATE_LIMIT_WINDOW);
        for (condition, state) in states {
            // Each node sees its own heartbeat paths. Everything else is the same on all nodes, so only one reports it.
            let is_sender = matches!(condition, Condition::LinkDown(_)) || is_reporting_node;
            let mut send = |holds, text| alerts.push((condition.clone(), holds, text));
            let (is_suspected, is_confirmed) =
                (matches!(state, ConditionState::Suspected(_)), matches!(state, ConditionState::Confirmed(_)));
            match (state, before.remove(&condition)) {
                (ConditionState::Unsettled, previous) => {
                    let confirmed = previous.filter(|it| it.is_confirmed || it.was_confirmed);
                    self.observed.extend(confirmed.map(|it| (condition, ObservedCondition { may_expire: true, ..it })));
                }
                (ConditionState::Pending, previous) => {
                    let previous = previous.unwrap_or_default();
                    let since = previous.since.or(Some(now));
                    self.observed.push((condition, ObservedCondition { since, suspected_since: None, ..previous }));
                }
                (
                    ConditionState::Confirmed(text) | ConditionState::Holds(text) | ConditionState::Suspected(text),
                    previous,
                ) => {
                    let mut observed = previous.unwrap_or_default();
                    let since = *observed.since.get_or_insert(now);
                    (observed.receding_since, observed.may_expire) = (None, is_confirmed);
                    observed.suspected_since = observed.suspected_since.or(Some(now)).filter(|_| is_suspected);
                    let delay =
                        if let Condition::FilesDiffer(_) = condition { CONFIRM_FILES_AFTER } else { CONFIRM_AFTER };
                    observed.is_confirmed |=
                        is_confirmed || now.since(observed.suspected_since.unwrap_or(since)) >= delay;
                    if observed.is_confirmed && is_sender && !std::mem::replace(&mut observed.is_alert_sent, true) {
                        send(true, text);
                    }
                    self.observed.push((condition, observed));
                }
                (ConditionState::Receding(_), Some(previous))
                    if (previous.is_confirmed || previous.was_confirmed)
                        && now.since(previous.receding_since.unwrap_or(now)) < CONFIRM_AFTER =>
                {
                    let receding_since = previous.receding_since.or(Some(now));
                    self.observed.push((condition, ObservedCondition { since: None, receding_since, ..previous }));
                }
                // A node that has reported a condition while it was cut off also reports the end, of which the DC knows nothing.
                (ConditionState::Cleared(text) | ConditionState::Receding(text), Some(previous))
                    if previous.is_alert_sent || ((previous.is_confirmed || previous.was_confirmed) && is_sender) =>
                {
                    send(false, text)
                }
                (ConditionState::Cleared(_) | ConditionState::Receding(_), Some(previous))
                    if previous.is_confirmed || previous.was_confirmed =>
                {
                    let may_be_delayed = all_clears.contains_key(&condition);
                    all_clears.insert(condition, RemoteAllClear { at: now, may_be_delayed });
                }
                (ConditionState::Cleared(text) | ConditionState::Receding(text), _) => {
                    if is_sender && all_clears.get(&condition).is_some_and(|it| it.may_be_delayed) {
                        send(false, text);
                    }
                }
            }
        }
        for (condition, ..) in &alerts {
            all_clears.remove(condition);
        }
        self.remote_all_clears = Vec::from_iter(all_clears);

        // A condition on which the findings are inconclusive has not ended, such as a dead path to a node that is now offline.
        // What holds afterwards may have another cause, so it must last again.
        for (condition, observed) in before.into_iter().filter(|(_, it)| it.is_confirmed || it.was_confirmed) {
            let is_alert_sent = observed.is_alert_sent;
            self.observed.push((
                condition,
                ObservedCondition { was_confirmed: true, is_alert_sent, ..ObservedCondition::default() },
            ));
        }
        alerts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Observes one condition at these times in seconds. `+` holds, `?` is suspected, `.` is pending, `!` is unsettled, `-` is cleared, `~` is
    /// receding, and `_` is inconclusive. Returns the times of the alerts, negative for an all-clear. The node becomes the reporting
    /// node at a step that ends in `*`.
    fn alert_times(steps: &str, condition: &Condition, mut is_reporting_node: bool) -> Vec<i64> {
        let mut tracker = ConditionTracker::default();
        let mut observe = |step: &str| {
            is_reporting_node |= step.ends_with('*');
            let (sign, seconds) = (&step[..1], step[1..].trim_end_matches('*').parse::<i64>().unwrap());
            let state = match sign {
                "+" => Some(ConditionState::Holds(String::new())),
                "?" => Some(ConditionState::Suspected(String::new())),
                "!" => Some(ConditionState::Unsettled),
                "." => Some(ConditionState::Pending),
                "-" => Some(ConditionState::Cleared(String::new())),
                "~" => Some(ConditionState::Receding(String::new())),
                _ => None,
            };
            let states = Vec::from_iter(state.map(|state| (condition.clone(), state)));
            let alerts = tracker.observe(states, is_reporting_node, Timestamp(seconds as u64 * 1_000_000_000));
            alerts.into_iter().map(move |(_, holds, _)| if holds { seconds } else { -seconds })
        };
        steps.split(' ').flat_map(&mut observe).collect()
    }

    #[test]
    fn a_condition_and_its_end_are_each_reported_once_if_they_last() {
        for (steps, expected) in [
            ("+0 +10 +20 .21 -22 -40", &[10, -22][..]),
            ("+0 .9 .30 -31 +32", &[]),
            (".0 +12 .13 -20", &[12, -20]),
            // A service that has just been restarted may fail again.
            ("+0 +10 !11 +12 !13 -30", &[10, -30]),
            ("+0 !1 +9 !10 +18", &[]),
            // A check that has only just begun after a slow start may still pass.
            (".0 ?30 ?39 -41", &[]),
            (".0 ?30 ?40", &[40]),
            // What holds after a node was offline may have another cause.
            ("+0 _5 +6 +15", &[]),
            ("+0 +10 _20 +30 +40 -50", &[10, -50]),
            // The new backup node may fail its first test a moment later.
            ("+0 +10 ~20 +22 ~40 ~49", &[10]),
            ("+0 +10 ~20 +22 ~40 ~50 ~70", &[10, -50]),
        ] {
            assert_eq!(alert_times(steps, &Condition::AtRisk, true), expected, "{steps}");
        }
    }

    /// Harm: the reporting node dies while its rate limit delays an all-clear, and the last alert says "down" forever.
    #[test]
    fn a_new_reporting_node_sends_an_all_clear_that_may_have_been_delayed() {
        for (steps, expected) in [
            ("+0 +10 -20 +30 +40 -50 -60 .70* -71 -80", &[-71][..]),
            ("+0 +10 -20 +30 +40 -50 +70* +80 -90 -100", &[80, -90]),
            // The first all-clear is never delayed, and none is delayed for longer than the window.
            ("+0 +10 -20 -30*", &[]),
            ("+0 +10 -20 +30 +40 -50 -650*", &[]),
            ("+0 +10 -20 +700 +710 -720 -730*", &[]),
        ] {
            assert_eq!(alert_times(steps, &Condition::AtRisk, false), expected, "{steps}");
        }
    }

    #[test]
    fn only_one_node_reports_a_risk_but_every_node_reports_its_links() {
        assert_eq!(alert_times("+0 +10 -20", &Condition::AtRisk, false), [0; 0]);
        assert_eq!(alert_times("+0 +10 -20", &Condition::LinkDown("eth1".into()), false), [10, -20]);
    }
}
