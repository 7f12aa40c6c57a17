//! What is answered.

use crate::Status;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// One answer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "reply")]
pub enum Reply {
    /// The status.
    Status {
        /// All of it.
        status: Box<Status>,
    },
    /// The input of a dry run.
    State {
        /// A `hearth_dryrun::State` as JSON. It is internal, and may change between releases.
        json: String,
    },
    /// It is done, or (without `wait`) under way.
    Done {
        /// What was done, one sentence.
        text: String,
        /// Milliseconds from request to result.
        took_ms: u64,
        /// Complaints that did not stop it.
        notes: Vec<String>,
    },
    /// It was not done, and nothing changed.
    Refused {
        /// Why.
        reason: String,
        /// The way out.
        help: Option<String>,
        /// No permit or no voter majority: exit code 5.
        quorum: bool,
    },
    /// Somebody else has changed meanwhile what was to be changed, and nothing of this was done: it may be made again from the
    /// new one.
    Overtaken,
    /// It was begun and did not come to its end.
    Failed {
        /// What is the state now, and why.
        reason: String,
        /// What to look at.
        help: Option<String>,
    },
    /// The history of the configuration.
    History {
        /// The history.
        history: Box<crate::History>,
    },
    /// The result of an operation on files.
    Files {
        /// The result.
        result: Box<crate::FileResult>,
    },
    /// Events.
    Timeline {
        /// Oldest first.
        events: Vec<TimelineEvent>,
        /// How many older ones were not kept.
        dropped: u64,
    },
    /// Why something is where it is.
    Why {
        /// The explanation.
        why: Why,
    },
}

/// An event for people.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TimelineEvent {
    /// The run of the daemon in which it happened: its incarnation. The runtime fills it in; an older daemon does not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<String>,
    /// Its number within the incarnation.
    pub id: u64,
    /// Wall time, milliseconds since 1970, for display only.
    pub wall_ms: u64,
    /// Nanoseconds on the node's own clock.
    pub at_ns: u64,
    /// The event that led to it.
    pub cause: Option<u64>,
    /// `debug`, `info`, `warning`, `error`.
    pub severity: String,
    /// Stable name.
    pub name: String,
    /// What it is about.
    pub subject: String,
    /// One sentence.
    pub text: String,
    /// The node and the reason of a `group-assigned` event; `None` from an older daemon.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assignment: Option<Box<EventAssignment>>,
}

/// The decision that a `group-assigned` event reports.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EventAssignment {
    /// The node that will run the group.
    pub node: String,
    /// The reason for choosing that node.
    pub reason: String,
}

/// Explanation of one placement.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Why {
    /// The resource or group.
    pub subject: String,
    /// The latest event that explains the present state; `None` if this run of the daemon has seen none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latest: Option<Box<TimelineEvent>>,
    /// The present state and its reason.
    pub answer: String,
    /// Every node with what speaks for or against it, best first.
    pub nodes: Vec<WhyNode>,
    /// The chain of events that led here, oldest first.
    pub history: Vec<TimelineEvent>,
}

/// One candidate.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WhyNode {
    /// Node.
    pub node: String,
    /// Whether it has it.
    pub chosen: bool,
    /// Why, or why not.
    pub reason: String,
    /// The node's score in resources.crm; `None` for haresources, and from an older daemon.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub score: Option<NodeScore>,
}

/// The score of a node, with its parts. Each score is a number, `inf` or `-inf`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeScore {
    /// The sum.
    pub total: String,
    /// The parts.
    pub parts: Vec<ScorePart>,
}

/// One part of a score.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ScorePart {
    /// The value of this part.
    pub score: String,
    /// The source of the value, in words.
    pub source: String,
    /// The name of the constraint, if the source is one.
    pub constraint: Option<String>,
}
