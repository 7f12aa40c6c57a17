//! Reports to the main thread whether a shutdown of this node would leave a group without a node.

use super::CoreLoop;
use crate::messages::MainMessage;
use crate::os::clock;
use hearth_types::Timestamp;
use std::time::Duration;

/// The time between a change and its evaluation. That costs a placement, which must not delay a failover.
const DELAY: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct ShutdownRisk {
    /// The reason that was last sent.
    reason: Option<String>,
    /// The time of the next evaluation, if anything has changed.
    pub(super) due_at: Option<Timestamp>,
}

impl CoreLoop {
    pub(super) fn publish_shutdown_risk(&mut self) {
        if self.are_duties_stale {
            self.shutdown_risk.due_at.get_or_insert_with(|| clock::now() + DELAY);
        }
        let is_due = self.shutdown_risk.due_at.is_some_and(|at| at <= clock::now());
        if !is_due || !self.may_run_on_this_thread(clock::now(), false) {
            return;
        }

        self.shutdown_risk.due_at = None;
        let reason = self.core.controller.groups_without_other_node().split_first().map(|(first, others)| {
            let others = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
            format!("No other node can run {first}{others}; see hearth status")
        });
        if std::mem::replace(&mut self.shutdown_risk.reason, reason.clone()) != reason {
            // Fails only when the main thread has ended, which ends the daemon.
            let _ = self.core.to_main.send(MainMessage::ShutdownRisk(reason));
        }
    }
}
