//! The orderly shutdown of this node. `admin/shutdown.rs` carries it out.

use crate::cluster::{Cluster, Shutdown};
use crate::effects::Effects;
use crate::effects::event::{STOPPING, Severity};
use hearth_types::{NodeName, Timestamp};

impl Cluster {
    pub(crate) fn begin_shutdown(&mut self, fx: &mut Effects, now: Timestamp, by: String, token: Option<u64>) {
        if let Some(shutdown) = self.shutdown.as_mut() {
            shutdown.tokens.extend(token);
            return;
        }
        let text = format!("{} is shutting down ({by}).", self.local);
        fx.events.record_cause(now, Severity::Info, STOPPING, self.local.clone(), text);
        self.leaving.insert(self.local.clone());
        self.shutdown = Some(Shutdown {
            by,
            since: now,
            tokens: token.into_iter().collect(),
            finished: false,
            leave_at: None,
            said_at: Timestamp::ZERO,
            halted: false,
        });
    }

    /// Stores the progress of the shutdown.
    pub(crate) fn update_shutdown(&mut self, shutdown: Shutdown) {
        self.shutdown = Some(shutdown);
    }

    /// Lets a shutdown that has stopped everything end now. Returns false if there is none.
    pub(crate) fn allow_exit(&mut self, now: Timestamp) -> bool {
        let Some(shutdown) = self.shutdown.as_mut().filter(|shutdown| shutdown.finished) else { return false };
        shutdown.leave_at = Some(now);
        true
    }

    /// Records whether a node is shutting down. Returns true if that is a change.
    pub(crate) fn set_leaving(&mut self, node: &NodeName, is_leaving: bool) -> bool {
        if is_leaving { self.leaving.insert(node.clone()) } else { self.leaving.remove(node) }
    }
}
