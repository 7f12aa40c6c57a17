//! One interruption of a group, from the fact that begins it until the group is running again.

use super::history::Outage;
use hearth_api::{FailoverView, OutageCause};
use hearth_config::ClusterConfig;
use hearth_types::{NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The kind of an incident's cause. A later variant replaces an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum IncidentKind {
    /// Neither a log entry nor the state of the node explains it.
    Unknown,
    /// The planner has moved or stopped the group to follow the configuration.
    Decision,
    /// An operator has moved or stopped the group or its node.
    Planned,
    /// A node, a link, a check or a resource has failed.
    Fault,
}

/// An interruption in progress.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Incident {
    /// The node on which the group was running, if that is known.
    pub node: Option<NodeName>,
    pub kind: IncidentKind,
    /// Why the group has left. The first fault remains the cause.
    pub cause: OutageCause,
    /// The first start or stop that has failed since. It can turn a restart of one second into an outage of hours.
    pub failed_recovery: Option<OutageCause>,
    /// True if a move would not be the reaction to the fault: it was decided before, or an operator has cleared the fault.
    pub is_operator_move: bool,
    /// The time for which the fault had lasted when Hearth acted on it, if that follows from the timers.
    pub detection: Duration,
    /// True if only this node knows of the interruption, because it has stopped the group while it had no quorum.
    pub is_unlogged: bool,
    /// `None` while the members that serve clients are still running.
    pub downtime: Option<Downtime>,
}

/// The times of an incident that has interrupted the service.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Downtime {
    /// The time at which this node learned of the interruption.
    pub noticed_at: Timestamp,
    /// The time for which the interruption had lasted then.
    pub detection: Duration,
    /// The wall time that replaces the beginning, if this node has missed that, in milliseconds since 1970.
    pub estimated_from_ms: Option<u64>,
    /// The time at which the group got its latest node.
    pub assigned_at: Option<Timestamp>,
    /// True if this node has seen the group down with a current cluster state. Otherwise the outage may have ended long ago.
    pub is_confirmed: bool,
    /// True if another node is likely to know more about the beginning.
    pub is_second_hand: bool,
    pub was_disabled: bool,
}

impl Incident {
    pub(super) fn new(node: Option<NodeName>, kind: IncidentKind, cause: OutageCause, detection: Duration) -> Incident {
        Incident {
            node,
            kind,
            cause,
            failed_recovery: None,
            is_operator_move: false,
            detection,
            is_unlogged: false,
            downtime: None,
        }
    }

    /// Returns true if a move of the group to another node counts as a failover.
    pub(crate) fn is_failover(&self) -> bool {
        self.kind == IncidentKind::Fault && !self.is_operator_move
    }

    /// Returns the cause as a clause in the past tense.
    pub(crate) fn describe_cause(&self) -> String {
        match self.failed_recovery.as_ref().filter(|failure| **failure != self.cause) {
            Some(failure) => format!("{}, and then {failure}", self.cause),
            None => self.cause.to_string(),
        }
    }

    /// Returns the record of the outage so far. `now_ms` is the wall time of `now`.
    pub(super) fn record(&self, now: Timestamp, now_ms: u64) -> Option<Outage> {
        let downtime = self.downtime.as_ref()?;
        let duration = now.since(downtime.noticed_at) + downtime.detection;
        Some(Outage {
            from_ms: downtime
                .estimated_from_ms
                .unwrap_or(now_ms.saturating_sub(duration.as_millis() as u64))
                .min(now_ms),
            cause: self.describe_cause(),
            is_incomplete: downtime.estimated_from_ms.is_some() || self.is_unlogged,
            was_disabled: downtime.was_disabled,
            ..Outage::default()
        })
    }

    /// Returns the record of an outage that has just ended on `node`.
    pub(super) fn final_record(
        &self,
        node: Option<&NodeName>,
        settings: &ClusterConfig,
        now: Timestamp,
        now_ms: u64,
    ) -> Option<Outage> {
        let (downtime, mut outage) = (self.downtime.as_ref()?, self.record(now, now_ms)?);
        outage.to_ms = Some(now_ms.max(outage.from_ms + 1));
        let Some((from, to)) = self.node.as_ref().zip(node).filter(|(from, to)| from != to && !downtime.was_disabled)
        else {
            return Some(outage);
        };
        match self.is_failover() {
            true => outage.failover = Some(FailoverView { from: from.to_string(), to: to.to_string() }),
            false => outage.moved_to = Some(to.to_string()),
        }

        let assigned_at = downtime.assigned_at.unwrap_or(downtime.noticed_at);
        let until_assignment = assigned_at.since(downtime.noticed_at) + downtime.detection;
        let (detection, release) = match self.cause {
            OutageCause::Silent(_) => {
                let release = if settings.fencing.is_configured() { "fence" } else { "decide" };
                (downtime.detection.min(settings.timing.deadtime), release)
            }
            _ => (downtime.detection, "stop"),
        };
        let phases =
            [("detect", detection), (release, until_assignment - detection), ("start", now.since(assigned_at))];
        let phases = phases.into_iter().map(|(name, duration)| (name.to_owned(), duration.as_millis() as u64));
        outage.phases = phases.filter(|(_, ms)| *ms > 0 && !outage.is_incomplete).collect();
        Some(outage)
    }
}
