//! The responses of the control socket.

use crate::Status;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// A response to a request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "reply")]
pub enum Reply {
    /// The response to a status query.
    Status {
        /// The complete status.
        status: Box<Status>,
    },
    /// The input of a dry run.
    State {
        /// A `hearth_forecast::dry_run::InitialState` as JSON. It is internal, and may change between releases.
        json: String,
    },
    /// The command has completed or, without `wait`, has begun.
    Done {
        /// A one-sentence description of the result.
        text: String,
        /// The time from request to result, in milliseconds.
        took_ms: u64,
        /// Warnings that did not prevent the command.
        notes: Vec<String>,
    },
    /// The command was refused, and nothing changed.
    Refused {
        /// The reason for the refusal.
        reason: String,
        /// The remedy, if one is known.
        help: Option<String>,
        /// True if the cause is a missing permit or voter majority, which gives exit code 5.
        quorum: bool,
    },
    /// A concurrent command has changed the same data, so nothing was done. The client may retry on the basis of the
    /// new data.
    #[serde(rename = "overtaken")]
    Conflict,
    /// The command began but did not complete.
    Failed {
        /// The resulting state and the reason for the failure.
        reason: String,
        /// A hint for the operator on what to examine.
        help: Option<String>,
    },
    /// The history of the configuration.
    History {
        /// The configuration versions, and the nodes that a change would reach.
        history: Box<crate::History>,
    },
    /// The result of an operation on files.
    Files {
        /// The outcome of the file operation.
        result: Box<crate::FileResult>,
    },
    /// A change has been reviewed or installed.
    Change {
        /// The files and effects of the change.
        review: Box<crate::ChangeReview>,
    },
    /// A change was refused, or has failed.
    ChangeFailed {
        /// The reason.
        error: crate::ChangeError,
    },
    /// The node list in ha.cf may now be changed.
    NodesPrepared {
        /// The edit of ha.cf, as JSON.
        json: String,
    },
    /// Events from the timeline.
    Timeline {
        /// The events, oldest first.
        events: Vec<TimelineEvent>,
        /// The number of older events that were discarded.
        dropped: u64,
    },
    /// The explanation of a placement.
    Why {
        /// The placement of the requested resource or group, with its reasons.
        why: Explanation,
    },
}

/// An event in the form in which operators see it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TimelineEvent {
    /// The id of the daemon's run.
    ///
    /// The runtime fills it in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "run")]
    pub incarnation: Option<String>,
    /// The number within that run; 0 for virtual servers.
    pub id: u64,
    /// The wall time, in milliseconds since 1970.
    ///
    /// The time is for display only.
    pub wall_ms: u64,
    /// The node's own clock, which also counts while suspended.
    ///
    /// The unit is nanoseconds.
    pub at_ns: u64,
    /// The `id` of the causing event.
    pub cause: Option<u64>,
    /// `debug`, `info`, `warning` or `error`.
    pub severity: String,
    /// The stable name of the event.
    pub name: String,
    /// The subject of the event.
    ///
    /// The subject is a node, a group or a resource.
    pub subject: String,
    /// The text of the message.
    pub text: String,
    /// The decision of `group-assigned`.
    ///
    /// Stored events may lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assignment: Option<Box<EventAssignment>>,
}

/// The decision that a `group-assigned` event reports.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EventAssignment {
    /// The chosen node.
    pub node: String,
    /// The reason for choosing that node.
    pub reason: String,
    /// True after a fault interrupted the group.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub after_fault: bool,
}

/// The explanation of where a resource or group is placed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Explanation {
    /// The subject of the query.
    ///
    /// The subject is a resource or a group.
    pub subject: String,
    /// The event that explains the state.
    ///
    /// The value is `None` if this incarnation of the daemon has seen none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latest: Option<Box<TimelineEvent>>,
    /// The answer to the query.
    ///
    /// The answer gives the present state and its reason.
    pub answer: String,
    /// The candidate nodes.
    ///
    /// The best comes first.
    pub nodes: Vec<PlacementCandidate>,
    /// The events that led there.
    ///
    /// The oldest comes first.
    pub history: Vec<TimelineEvent>,
}

/// A candidate node in the explanation of a placement.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PlacementCandidate {
    /// The node's name.
    pub node: String,
    /// True if this node was chosen.
    pub chosen: bool,
    /// The reason for or against the node.
    pub reason: String,
    /// The node's score in resources.crm.
    ///
    /// The value is `None` for haresources.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub score: Option<NodeScore>,
}

/// The score of a node, with its parts. Each score is a number, `inf` or `-inf`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeScore {
    /// The total of the parts.
    pub total: String,
    /// The parts of the score.
    pub parts: Vec<ScorePart>,
}

/// One part of a score.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ScorePart {
    /// The score of this part.
    pub score: String,
    /// The source of the score in words.
    pub source: String,
    /// The constraint that contributes this part.
    ///
    /// The value is `None` for any other source.
    pub constraint: Option<String>,
}
