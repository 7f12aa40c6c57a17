//! One queue of operations per resource, so that calls of its agent never overlap.
//!
//! A clone instance and its promoted role are two resources in the cluster state, but the agent treats them as one, so
//! they share a queue. A primitive that is being converted into a clone shares that queue too.

use crate::cancel::Cancel;
use crate::script::Scripts;
use hearth_types::{OpAction, OpRequest, ResourceId};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;
use tokio::sync::watch;

/// How long a stop or demotion lets a running monitor or probe continue before it interrupts it.
const MONITOR_GRACE: Duration = Duration::from_secs(1);

/// The operations of one resource that are running or waiting.
#[derive(Default)]
pub(crate) struct OperationQueue {
    /// The lock that the running operation holds. Waiting operations acquire it in order of arrival.
    running: tokio::sync::Mutex<()>,
    /// The number of stops and demotions that are running or waiting.
    pending_stops: watch::Sender<usize>,
}

/// A guard that counts a stop as pending in its queue until the guard is dropped.
struct PendingStop<'a>(&'a OperationQueue);

impl Drop for PendingStop<'_> {
    fn drop(&mut self) {
        self.0.pending_stops.send_modify(|count| *count -= 1);
    }
}

impl OperationQueue {
    /// Returns the queue of a request's resource. Queues belong to the process, because an operation may outlive a reload.
    pub(crate) fn for_request(scripts: &Scripts, request: &OpRequest) -> Arc<OperationQueue> {
        static QUEUES: Mutex<BTreeMap<(PathBuf, ResourceId), Weak<OperationQueue>>> = Mutex::new(BTreeMap::new());
        let resource = &request.resource;
        let id = match resource.is_numbered() || resource.belongs_to_other_node(scripts.node.as_str()) {
            true => resource.id.clone(),
            false => resource.primitive().into(),
        };

        let mut queues = QUEUES.lock().unwrap_or_else(PoisonError::into_inner);
        let entry = queues.entry((scripts.ha_dir.clone(), id)).or_default();
        entry.upgrade().unwrap_or_else(|| {
            let queue = Arc::default();
            *entry = Arc::downgrade(&queue);
            queue
        })
    }

    /// Runs `operation` once all earlier operations in the queue have finished. Returns `None` if it was cancelled
    /// while it was waiting.
    ///
    /// A monitor or probe yields to a stop: it is cancelled, and called again after the stop. Its caller only sees the
    /// last call, so an interruption never counts as a failure.
    pub(crate) async fn run<T, F: Future<Output = T>>(
        &self,
        action: OpAction,
        cancel: &Cancel,
        operation: impl Fn(Cancel) -> F,
    ) -> Option<T> {
        let _pending = (action == OpAction::Stop).then(|| {
            self.pending_stops.send_modify(|count| *count += 1);
            PendingStop(self)
        });

        let mut cancel = cancel.clone();
        if !matches!(action, OpAction::Monitor | OpAction::Probe) {
            let _running = or_cancelled(self.running.lock(), &mut cancel).await?;
            return Some(operation(cancel).await);
        }

        loop {
            or_cancelled(self.wait_for_stops(|count| count == 0), &mut cancel).await?;
            let _running = or_cancelled(self.running.lock(), &mut cancel).await?;
            if *self.pending_stops.borrow() > 0 {
                continue;
            }

            let (interrupt, interrupted) = Cancel::with_handle();
            let mut call = std::pin::pin!(operation(interrupted));
            let overdue = async {
                self.wait_for_stops(|count| count > 0).await;
                tokio::time::sleep(MONITOR_GRACE).await;
            };
            tokio::select! {
                biased;
                result = &mut call => return Some(result),
                _ = or_cancelled(overdue, &mut cancel) => interrupt.cancel(),
            }

            let result = call.await;
            if cancel.is_cancelled() {
                return Some(result);
            }
        }
    }

    async fn wait_for_stops(&self, condition: impl Fn(usize) -> bool) {
        // `wait_for` fails only if the channel has no sender, and `self` holds one.
        let _ = self.pending_stops.subscribe().wait_for(|count| condition(*count)).await;
    }
}

/// Returns the output of `future`, or `None` if the cancellation comes first.
async fn or_cancelled<T>(future: impl Future<Output = T>, cancel: &mut Cancel) -> Option<T> {
    tokio::select! {
        biased;
        () = cancel.cancelled() => None,
        output = future => Some(output),
    }
}
