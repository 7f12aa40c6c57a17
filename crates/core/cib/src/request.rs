//! The id of an operator's request, and the label that says which command made it.
//!
//! All releases store a label as `COMMAND by REQUESTER` and act on it, so the texts in this file are a stored format.

use alloc::format;
use alloc::string::String;
use core::fmt;
use hearth_types::{Incarnation, NodeName};
use serde::{Deserialize, Serialize};

/// The text after the name of the user who ran `hearth drill`.
pub const DRILL_SUFFIX: &str = " as a drill";

/// Identifies an operator's request, so that it is applied only once (R-LEDGER-9).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RequestId {
    /// The node that received the request.
    pub origin: NodeName,
    /// The incarnation of that node.
    pub incarnation: Incarnation,
    /// The request number, which starts at 1 and increases within the incarnation.
    pub number: u64,
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}", self.origin, self.number)
    }
}

/// The decoded `by` field of a `Move` or `Failback` entry, or of the placement that such an entry requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestLabel<'a> {
    /// The command that made the request.
    pub kind: RequestKind<'a>,
    /// The user who ran the command.
    pub requester: &'a str,
}

impl<'a> RequestLabel<'a> {
    /// Decodes a stored label. Returns `None` for any other text, such as that of an adoption.
    pub fn decode(stored: &'a str) -> Option<RequestLabel<'a>> {
        let (kind, rest) = if let Some(rest) = stored.strip_prefix("move ") {
            (RequestKind::Move, rest)
        } else if let Some(rest) = stored.strip_prefix("takeover ") {
            (RequestKind::Takeover, rest)
        } else if let Some(rest) = stored.strip_prefix("standby ") {
            (RequestKind::Standby, rest)
        } else if let Some(rest) = stored.strip_prefix("failback ") {
            (RequestKind::Failback, rest)
        } else {
            let (node, rest) = stored.strip_prefix("release of ")?.split_once(' ')?;
            (RequestKind::Release { node }, rest)
        };
        Some(RequestLabel { kind, requester: rest.strip_prefix("by ")? })
    }

    /// Returns the stored form.
    pub fn encode(&self) -> String {
        format!("{} by {}", self.kind, self.requester)
    }

    /// Returns true if `hearth drill` made the request.
    pub fn is_drill(&self) -> bool {
        self.requester.ends_with(DRILL_SUFFIX)
    }
}

/// A command that is stored as a `Move` or `Failback` entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind<'a> {
    /// `hearth move`.
    Move,
    /// `hb_takeover`.
    Takeover,
    /// `hb_standby`.
    Standby,
    /// `hearth failback`.
    Failback,
    /// `hearth clear NODE`. Its entry is a failback without groups.
    Release {
        /// The node whose quarantine ends.
        node: &'a str,
    },
}

impl fmt::Display for RequestKind<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RequestKind::Move => f.write_str("move"),
            RequestKind::Takeover => f.write_str("takeover"),
            RequestKind::Standby => f.write_str("standby"),
            RequestKind::Failback => f.write_str("failback"),
            RequestKind::Release { node } => write!(f, "release of {node}"),
        }
    }
}
