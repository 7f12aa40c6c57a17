//! Delivers the results of operations to a daemon: one by one, or combined as a busy daemon finds them in its mailbox.

use super::Simulator;
use crate::layout::ms;
use crate::queue::SimEvent;
use hearth_controller::Input;
use hearth_types::{OpResult, ResourceId};
use std::time::Duration;

/// The time for which a result waits for further ones.
const BATCH_DELAY: Duration = ms(1);

/// The results that a daemon has not handled yet.
#[derive(Clone, Debug, Default)]
pub struct PendingResults {
    watched: Vec<ResourceId>,
    results: Vec<OpResult>,
}

impl Simulator {
    /// Reports the result of an operation. `watched` is its resource, if the driver now repeats the monitor.
    pub(crate) fn report_result(&mut self, node: usize, result: OpResult, watched: Option<ResourceId>) {
        if !self.site.layout.batches_results {
            watched.into_iter().for_each(|resource| self.feed_input(node, Input::Watched { resource }));
            return self.feed_input(node, Input::OpFinished(result));
        }

        let pending = &mut self.site.hosts[node].pending_results;
        pending.watched.extend(watched);
        pending.results.push(result);
        if pending.results.len() == 1 {
            self.schedule(BATCH_DELAY, SimEvent::ResultsDue { node });
        }
    }

    /// Passes all pending results to the daemon as one input.
    pub(crate) fn deliver_results(&mut self, node: usize) {
        let PendingResults { watched, results } = std::mem::take(&mut self.site.hosts[node].pending_results);
        if !results.is_empty() {
            self.feed_input(node, Input::OpsFinished { watched, results });
        }
    }
}
