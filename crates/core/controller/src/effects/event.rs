//! Events with their causes. They are the only source of the log, the timeline and `hearth why`.

use hearth_api::{EventAssignment, TimelineEvent};
use hearth_types::{NodeName, Timestamp};
use serde::{Deserialize, Serialize};

/// The number of an event within one incarnation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct EventId(pub u64);

/// The importance of an event for an operator on call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// A detail for debugging.
    Debug,
    /// Part of normal operation.
    Info,
    /// An operator should investigate during working hours.
    Warning,
    /// The service is or may be in danger.
    Error,
}

/// The event for a state disk that has failed.
pub(crate) const DISK_FAILED: &str = "disk-failed";
/// The event for a state disk that is slow.
pub(crate) const DISK_SLOW: &str = "disk-slow";
/// The event for a state disk that is completing writes again.
pub(crate) const DISK_RECOVERED: &str = "disk-well";

/// The event for a node that was paused for longer than a lease, and is now listening.
pub(crate) const PAUSED_EVENT: &str = "paused";
/// The event for a node that has resumed after a pause.
pub(crate) const RESUMED_EVENT: &str = "resumed";

/// The event for a node that begins to shut down.
pub(crate) const STOPPING_EVENT: &str = "stopping";

/// An entry of the log and the timeline.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Event {
    /// The number of the event.
    pub id: EventId,
    /// The time of the event, on the node's own clock.
    pub at: Timestamp,
    /// The event that led to this one, or `None` if the cause is external.
    pub cause: Option<EventId>,
    /// The importance of the event.
    pub severity: Severity,
    /// The stable name in kebab case, such as `node-died`, on which scripts and tests can match.
    /// [`hearth_api::event_names`] describes each name.
    pub name: String,
    /// The resource, group or node that the event is about.
    pub subject: String,
    /// A description in one sentence, for the operator.
    pub text: String,
    /// The node and the reason of a `group-assigned` event.
    pub assignment: Option<Box<EventAssignment>>,
}

impl Event {
    /// Returns true if this event reports that `node` begins to shut down.
    pub fn is_shutdown_of(&self, node: &NodeName) -> bool {
        self.name == STOPPING_EVENT && self.subject == node.as_str()
    }

    /// Returns true if this event reports the health of the state disk. Such an event must not wait for a write.
    pub(crate) fn is_about_disk(&self) -> bool {
        [DISK_FAILED, DISK_SLOW, DISK_RECOVERED].contains(&self.name.as_str())
    }
}

/// Converts an event for the timeline. The caller fills in the incarnation and the wall time.
impl From<&Event> for TimelineEvent {
    fn from(event: &Event) -> TimelineEvent {
        let severity = match event.severity {
            Severity::Debug => "debug",
            Severity::Info => "info",
            Severity::Warning => "warning",
            Severity::Error => "error",
        };
        TimelineEvent {
            incarnation: None,
            id: event.id.0,
            wall_ms: 0,
            at_ns: event.at.0,
            cause: event.cause.map(|cause| cause.0),
            severity: severity.to_owned(),
            name: event.name.clone(),
            subject: event.subject.clone(),
            text: event.text.clone(),
            assignment: event.assignment.clone(),
        }
    }
}
