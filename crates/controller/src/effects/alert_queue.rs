//! Alerts on their way: how often one of a series goes out, what others should tell, and what the next one is judged by.

use crate::effects::alert::Alert;
use crate::effects::totals::Totals;
use hearth_cib::{MemberState, Record};
use hearth_types::{AlertId, AssignmentId, GroupId, Incarnation, NodeName, OpAction, ResourceId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// What is kept: more than one fault brings forth on a machine of the usual size.
const KEPT_MAX: usize = 64;
/// So many of one series go out at once within [`WINDOW`]; of the rest the newest does when that is over.
const BURST: usize = 3;
const WINDOW: Duration = Duration::from_secs(600);

/// Something that another node tells, as long as it lives.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Kept {
    pub alert: Alert,
    /// The DC of then, and its run; none: there was none.
    pub by: Option<(NodeName, Option<Incarnation>)>,
}

/// Alerts of one series.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Series {
    sent: VecDeque<Timestamp>,
    waiting: Option<Alert>,
    left_out: u32,
}

impl Series {
    fn expire(&mut self, now: Timestamp) {
        while self.sent.front().is_some_and(|at| now.since(*at) >= WINDOW) {
            self.sent.pop_front();
        }
    }

    /// The alert, if it goes out now.
    fn pass(&mut self, now: Timestamp, alert: Alert) -> Option<Alert> {
        self.expire(now);
        if self.waiting.is_none() && self.sent.len() < BURST {
            self.sent.push_back(now);
            return Some(alert);
        }
        self.left_out += u32::from(self.waiting.is_some());
        self.waiting = Some(alert);
        None
    }

    fn due_at(&self) -> Option<Timestamp> {
        self.waiting.as_ref()?;
        Some(self.sent.front().map_or(Timestamp::ZERO, |at| *at + WINDOW))
    }

    /// What has waited long enough.
    fn release(&mut self, now: Timestamp) -> Option<Alert> {
        self.due_at().filter(|due| *due <= now)?;
        self.expire(now);
        self.sent.push_back(now);
        let left_out = std::mem::take(&mut self.left_out);
        self.waiting.take().map(|alert| Alert { left_out, ..alert })
    }
}

/// A script that was told something and has not ended.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Told {
    pub receiver: String,
    pub name: String,
    pub subject: String,
}

/// Somebody who tries whether alerts arrive.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Trial {
    pub token: u64,
    pub since: Timestamp,
    pub waits: BTreeSet<AlertId>,
    pub good: Vec<String>,
    pub bad: Vec<String>,
}

/// State of all that.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Alerts {
    pub number: u64,
    pub sequence: u64,
    /// Goes out with this input.
    pub ready: Vec<Alert>,
    pub kept: VecDeque<Kept>,
    pub series: BTreeMap<String, Series>,
    pub told: BTreeMap<AlertId, Told>,
    pub trials: Vec<Trial>,
    pub facts: Facts,
    /// Counted whether or not an alert is configured.
    #[serde(default)]
    pub totals: Totals,
}

impl Alerts {
    /// At the start of a daemon, with the record that it has read back.
    pub(crate) fn begin(record: Option<&Record>) -> Alerts {
        let mut alerts = Alerts::default();
        record.into_iter().for_each(|record| alerts.facts.begin(record));
        alerts
    }

    pub(crate) fn offer(&mut self, now: Timestamp, alert: Alert) {
        let passed = self.series.entry(alert.series()).or_default().pass(now, alert);
        self.ready.extend(passed);
    }

    pub(crate) fn keep(&mut self, alert: Alert, by: Option<(NodeName, Option<Incarnation>)>) {
        if self.kept.len() == KEPT_MAX {
            self.kept.pop_front();
        }
        self.kept.push_back(Kept { alert, by });
    }

    /// What waited for its turn, and series that nobody needs any more.
    pub(crate) fn release(&mut self, now: Timestamp) {
        let due = self.series.values_mut().filter_map(|series| series.release(now));
        self.ready.extend(due);
        self.series.retain(|_, series| {
            series.expire(now);
            series.waiting.is_some() || !series.sent.is_empty()
        });
    }

    pub(crate) fn next_deadline(&self, now: Timestamp) -> Option<Timestamp> {
        let waiting = self.series.values().filter_map(Series::due_at);
        waiting.chain(self.facts.next_deadline()).filter(|at| *at > now).min()
    }

    /// Whether nobody is to be told anything.
    pub(crate) fn rests(&self) -> bool {
        self.ready.is_empty() && self.kept.is_empty() && self.trials.is_empty() && self.facts.next_deadline().is_none()
    }

    /// Whoever waited for an answer is gone.
    pub(crate) fn forget_request(&mut self, token: u64) {
        self.trials.retain(|trial| trial.token != token);
    }
}

/// A group on its way from a node that failed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Taking {
    pub from: NodeName,
    pub to: NodeName,
    pub reason: String,
    /// True if a fault of `from` caused the move, rather than a change of the configuration.
    #[serde(default)]
    pub is_failover: bool,
}

/// What was told, and what the next alert is judged by.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Facts {
    /// Nodes of which it was told, here or elsewhere, that they are lost.
    pub lost: BTreeSet<NodeName>,
    /// Of these: told by this node alone, for nothing could be decided.
    pub alone: BTreeSet<NodeName>,
    /// Peers that fell silent, and when somebody has to have decided about them.
    pub silent: BTreeMap<NodeName, Timestamp>,
    /// Where groups were last assigned.
    pub homes: BTreeMap<GroupId, (NodeName, AssignmentId)>,
    pub taking: BTreeMap<GroupId, Taking>,
    /// What failed and has not been started there since.
    pub failed: BTreeSet<(ResourceId, NodeName)>,
    /// Failures of this node that it told itself.
    pub told: BTreeSet<(ResourceId, OpAction)>,
}

impl Facts {
    pub(crate) fn next_deadline(&self) -> Option<Timestamp> {
        self.silent.values().min().copied()
    }

    /// Takes over where groups are, with an epoch that this node is let in to.
    pub(crate) fn learn(&mut self, record: &Record) {
        for (group, assignment) in &record.assignments {
            self.homes.entry(group.clone()).or_insert((assignment.node.clone(), assignment.id));
        }
    }

    /// What a daemon knows when it starts: nodes that are lost by its record were told of by the run before.
    pub(crate) fn begin(&mut self, record: &Record) {
        self.learn(record);
        let lost = record.nodes.iter().filter(|(_, node)| node.member == MemberState::Lost);
        self.lost.extend(lost.map(|(name, _)| name.clone()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::effects::alert::AlertKind;

    fn alert(text: &str) -> Alert {
        Alert {
            sequence: 0,
            at: Timestamp::ZERO,
            what: AlertKind::NodeLost,
            node: "a".into(),
            node_id: 1,
            from: "b".into(),
            text: text.into(),
            left_out: 0,
            again: false,
        }
    }

    /// Harm: a machine that comes and goes sends a mail a second; or the last word is lost, and it is believed to be back.
    #[test]
    fn a_node_that_flaps_does_not_flood_and_its_last_state_is_told() {
        let (mut alerts, second) = (Alerts::default(), Duration::from_secs(1));
        let mut now = Timestamp::ZERO + second;
        let began = now;
        for number in 0..100 {
            alerts.offer(now, alert(&format!("{number}")));
            now = now + second;
        }
        let texts = |alerts: &mut Alerts| -> Vec<(String, u32)> {
            std::mem::take(&mut alerts.ready).into_iter().map(|alert| (alert.text, alert.left_out)).collect()
        };
        assert_eq!(texts(&mut alerts), [("0".into(), 0), ("1".into(), 0), ("2".into(), 0)]);
        assert_eq!(alerts.next_deadline(now), Some(began + WINDOW));
        alerts.release(began + WINDOW);
        assert_eq!(texts(&mut alerts), [("99".into(), 96)]);
        alerts.release(began + WINDOW * 3);
        assert!(alerts.series.is_empty(), "what nobody needs any more is kept for ever");
        alerts.offer(began + WINDOW * 3, alert("again"));
        assert_eq!(texts(&mut alerts), [("again".into(), 0)]);
    }

    /// Harm: what others should tell piles up for ever.
    #[test]
    fn what_others_tell_is_bounded() {
        let mut alerts = Alerts::default();
        (0..1000).for_each(|number| alerts.keep(alert(&format!("{number}")), None));
        assert_eq!(alerts.kept.len(), KEPT_MAX);
        assert_eq!(alerts.kept[0].alert.text, (1000 - KEPT_MAX).to_string());
    }
}
