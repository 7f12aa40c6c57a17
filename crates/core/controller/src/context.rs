//! The context in which a part of the node handles an input: the cluster, the buffer for its results, and the time.

use crate::cluster::Cluster;
use crate::effects::Effects;
use crate::{EventId, Severity};
use hearth_types::Timestamp;

/// The context of one input. A function that only reads takes a `&Cluster` instead.
pub(crate) struct Context<'a, C = &'a Cluster> {
    pub cluster: C,
    pub fx: &'a mut Effects,
    /// The time of the input.
    pub now: Timestamp,
}

/// The context of a function that also changes the cluster, for example by a proposal to the replicated log.
pub(crate) type ContextMut<'a> = Context<'a, &'a mut Cluster>;

impl<'a, C> Context<'a, C> {
    pub(crate) fn new(cluster: C, fx: &'a mut Effects, now: Timestamp) -> Self {
        Context { cluster, fx, now }
    }

    /// Logs an event.
    pub(crate) fn note(&mut self, severity: Severity, name: &str, subject: impl ToString, text: String) -> EventId {
        self.fx.events.note(self.now, severity, name, subject, text)
    }

    /// Logs a persistent problem, unless it has already been logged with the same text.
    pub(crate) fn report_problem(&mut self, severity: Severity, name: &str, subject: &str, text: String) {
        self.fx.report_problem(self.now, severity, name, subject, text);
    }
}

impl ContextMut<'_> {
    /// Returns a context that cannot change the cluster.
    pub(crate) fn shared(&mut self) -> Context<'_> {
        Context::new(self.cluster, self.fx, self.now)
    }
}
