//! The orderly shutdown of this node. `admin/shutdown.rs` carries it out.

use crate::cluster::{Cluster, Shutdown};
use crate::effects::Effects;
use crate::effects::event::{STOPPING, Severity};
use hearth_types::Timestamp;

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
}
