//! The outages of the groups: their causes, their records in the status, and the sentence about the latest failover.

use super::Status;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use hearth_types::OpAction;
use serde::{Deserialize, Serialize};

/// Availability of one group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AvailabilityView {
    /// The id of the group.
    pub group: String,
    /// The start of the observation, in milliseconds since 1970.
    ///
    /// If the day, month or year began earlier, its availability covers only the time since then.
    pub since_ms: u64,
    /// The last day's availability, from 0 to 1.
    pub day: f64,
    /// The same for 30 days.
    pub month: f64,
    /// The same for 365 days.
    pub year: f64,
    /// The last five, including moves, newest first.
    pub outages: Vec<OutageView>,
}

/// A period in which a group was not running.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct OutageView {
    /// The start, in milliseconds since 1970.
    pub from_ms: u64,
    /// The duration in milliseconds; `None` while it lasts.
    pub took_ms: Option<u64>,
    /// The cause of the outage.
    pub cause: String,
    /// Present if a fault moved the group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failover: Option<FailoverView>,
    /// True if the times are estimates.
    ///
    /// The cluster had no DC during a part of the outage.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_estimate: bool,
}

/// The nodes between which a group has moved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailoverView {
    /// The node that the group moved from.
    pub from: String,
    /// The node that the group moved to.
    pub to: String,
}

/// An outage that has ended on another node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MoveView {
    /// The id of the group.
    pub group: String,
    /// The node that the group moved to.
    pub to: String,
    /// The outage.
    pub outage: OutageView,
    /// `[name, ms]` for `detect`, `fence`, `decide`, `stop` and `start`.
    ///
    /// Only the phases that occurred are listed, and none for an estimate.
    pub phases: Vec<(String, u64)>,
}

/// Why a group has stopped running. It is displayed as a clause in the past tense, which the outage history stores.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the clause of each variant describes it")]
pub enum OutageCause {
    Failure {
        resource: String,
        action: OpAction,
        node: String,
        reason: String,
    },
    Rebooted(String),
    DaemonStopped(String),
    CannotWrite(String),
    Silent(String),
    NoQuorum(String),
    Drained(String),
    Unclean {
        node: String,
        reason: String,
    },
    NoLink(String),
    NoProvider {
        node: String,
        address: String,
    },
    CheckFailed {
        node: String,
        check: String,
    },
    FewPings {
        node: String,
        reached: u16,
        total: u16,
    },
    Moved(Option<String>),
    Restarted(String),
    PackageUpgrade(String),
    Disabled(String),
    Reconfigured,
    Stopped(String),
    Unobserved,
    /// The planner's reason, or the cause in a stored record.
    Stated(String),
}

impl fmt::Display for OutageCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use OutageCause::*;
        match self {
            Failure { resource, action, node, reason } => {
                let verb = if *action == OpAction::Monitor { String::new() } else { format!(" to {action}") };
                write!(f, "{resource} failed{verb} on {node}")?;
                if reason.is_empty() { Ok(()) } else { write!(f, " ({reason})") }
            }
            Rebooted(node) => write!(f, "{node} or its hearthd was restarted"),
            DaemonStopped(node) => write!(f, "hearthd was stopped on {node}"),
            CannotWrite(node) => write!(f, "{node} could not write its state (disk full or failing)"),
            Silent(node) => write!(f, "{node} stopped responding"),
            NoQuorum(node) => write!(f, "{node} lost contact with the other nodes"),
            Drained(node) => write!(f, "{node} was drained"),
            Unclean { node, reason } => write!(f, "{node} was unclean ({reason})"),
            NoLink(node) => write!(f, "{node} lost a network link"),
            NoProvider { node, address } => write!(f, "{node} did not get {address} from its provider"),
            CheckFailed { node, check } => write!(f, "the check {check} failed on {node}"),
            FewPings { node, reached, total } => write!(f, "{node} reached only {reached} of {total} ping nodes"),
            Moved(Some(reason)) => write!(f, "planned move ({reason})"),
            Moved(None) => f.write_str("planned move"),
            PackageUpgrade(node) => write!(f, "a package upgrade on {node} stopped the service"),
            Restarted(resource) => write!(f, "{resource} was restarted"),
            Disabled(operator) => write!(f, "it was disabled by {operator}"),
            Reconfigured => f.write_str("it was restarted after a configuration change"),
            Stopped(node) => write!(f, "it stopped running on {node}"),
            Unobserved => f.write_str("it was already down when this node joined the cluster"),
            Stated(text) => f.write_str(text),
        }
    }
}

/// The latest failover, with the others that the same fault has caused.
#[derive(Clone, Debug, PartialEq)]
pub struct LatestFailover {
    /// The label of the group, unless it is the only group.
    pub group: Option<String>,
    /// The number of groups that have failed over together.
    pub count: usize,
    /// The node that had the fault.
    pub from: String,
    /// The node that took over, unless there were several.
    pub to: Option<String>,
    /// The time at which the group was running again, in milliseconds since 1970.
    pub at_ms: u64,
    /// The stored cause, unless the groups had different ones.
    pub cause: Option<String>,
    /// True if the group has been running on its new node ever since.
    pub is_current: bool,
}

impl Status {
    /// Completes the summary with the latest failover. `format_time` returns a phrase such as `at 17:43 CET` for a wall time.
    pub fn fill_in_failover_time(&mut self, format_time: impl FnOnce(u64) -> Option<String>) {
        let Some(LatestFailover { group, count, from, to, at_ms, cause, is_current }) = self.undated_failover.take()
        else {
            return;
        };
        let Some(when) = format_time(at_ms) else { return };
        let subject = match (count, group, is_current) {
            (1, Some(group), false) => format!("The last failover, of {group}, was"),
            (_, _, false) => "The last failover was".into(),
            (1, None, _) => "Failed over".into(),
            (1, Some(group), _) => format!("{group} failed over"),
            _ => format!("{count} groups failed over"),
        };
        let to = to.map(|to| format!(" to {to}")).unwrap_or_default();
        // A stored cause quotes an agent in parentheses. That can be long, so it is left out if the fault is over, or is listed.
        let is_brief = self.is_free_of_faults() || !self.failures.is_empty();
        let cause = cause.as_deref().map_or_else(String::new, |cause| {
            let conjunction = if cause.starts_with("planned move") { "after a" } else { "because" };
            format!(" {conjunction} {}", cause.split_once(" (").filter(|_| is_brief).map_or(cause, |(brief, _)| brief))
        });
        let sentence = format!("{subject} from {from}{to} {when}{cause}.");
        self.summary = format!("{} {sentence}", self.summary);
        self.last_failover = Some(sentence);
    }
}
