//! Combines the results of operations that have queued up into one input. A move of a thousand addresses would
//! otherwise cost a thousand evaluations, messages and log entries in separate writes.

use crate::messages::LoopMessage;
use hearth_controller::Input;
use hearth_types::{OpResult, ResourceId};

/// The maximum number of results in one input, which is the number of groups that the executor evaluates at once.
const MAX_RESULTS: usize = 128;

/// Consecutive [`Input::Watched`] and [`Input::OpFinished`] messages.
#[derive(Default)]
pub(super) struct ResultBatch {
    watched: Vec<ResourceId>,
    results: Vec<OpResult>,
}

impl ResultBatch {
    /// Receives messages until none is left, the batch is full, or one is not a result. Returns that last message too.
    pub(super) fn collect(mut receive: impl FnMut() -> Option<LoopMessage>) -> (ResultBatch, Option<LoopMessage>) {
        let mut batch = ResultBatch::default();
        while !batch.is_full() {
            match receive() {
                Some(LoopMessage::Input(input)) => match *input {
                    Input::Watched { resource } => batch.watched.push(resource),
                    Input::OpFinished(result) => batch.results.push(result),
                    other => return (batch, Some(LoopMessage::Input(Box::new(other)))),
                },
                other => return (batch, other),
            }
        }
        (batch, None)
    }

    pub(super) fn is_full(&self) -> bool {
        self.results.len() >= MAX_RESULTS
    }

    /// Returns one input for several results, and otherwise the inputs as they were received.
    pub(super) fn into_inputs(self) -> Vec<Input> {
        let ResultBatch { watched, results } = self;
        if results.len() > 1 {
            return vec![Input::OpsFinished { watched, results }];
        }
        let watched = watched.into_iter().map(|resource| Input::Watched { resource });
        watched.chain(results.into_iter().map(Input::OpFinished)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hearth_types::{OpId, OpOutcome};
    use std::time::Duration;

    /// Harm: each of hundreds of addresses costs an evaluation; or a report that an address is gone overtakes the
    /// result of its start.
    #[test]
    fn queued_results_become_few_inputs_and_no_other_message_overtakes_them() {
        let result = |id| {
            Input::OpFinished(OpResult { id: OpId(id), outcome: OpOutcome::Ok, duration: Duration::ZERO, remark: None })
        };
        let starts = (0..200).flat_map(|id| [Input::Watched { resource: "address".into() }, result(id)]);
        let mut queue = starts.chain([Input::Deadline, result(200)]).map(|input| LoopMessage::Input(Box::new(input)));

        let mut next_batch = || {
            let (batch, other) = ResultBatch::collect(|| queue.next());
            let size = match &batch.into_inputs()[..] {
                [Input::OpsFinished { watched, results }] if watched.len() == results.len() => results.len(),
                [Input::OpFinished(_)] => 1,
                inputs => panic!("{inputs:?}"),
            };
            (size, other.is_some())
        };
        assert_eq!([next_batch(), next_batch(), next_batch()], [(128, false), (72, true), (1, false)]);
    }
}
