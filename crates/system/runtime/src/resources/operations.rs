//! Runs resource agents on the main thread's runtime, and reports the results of their operations.

use crate::fencing::devices::FenceTracker;
use crate::messages::LoopSender;
use crate::resources::monitors::{InterruptedMonitor, Monitors};
use crate::resources::readiness::ReadinessTester;
use hearth_agents::cancel::{Cancel, CancelHandle};
use hearth_agents::runner::Agents;
use hearth_controller::Input;
use hearth_net::AddressAgent;
use hearth_types::{OpAction, OpId, OpRequest};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// Starts and cancels resource operations, and owns the recurring monitors.
pub(crate) struct OperationRunner {
    agents: Arc<Agents>,
    to_loop: LoopSender,
    running: Arc<Mutex<BTreeMap<OpId, CancelHandle>>>,
    fence_tracker: FenceTracker,
    monitors: Monitors,
    readiness: ReadinessTester,
}

impl OperationRunner {
    /// Creates the runner, and starts the task for recurring monitors. Needs the tokio runtime.
    pub(crate) fn new(
        agents: Agents,
        addresses: Arc<AddressAgent>,
        readiness: ReadinessTester,
        to_loop: LoopSender,
    ) -> std::io::Result<OperationRunner> {
        let agents = Arc::new(agents);
        let monitors = Monitors::start(agents.clone(), addresses, to_loop.clone())?;
        Ok(OperationRunner {
            agents,
            to_loop,
            running: Arc::default(),
            fence_tracker: FenceTracker::default(),
            monitors,
            readiness,
        })
    }

    /// Returns the tracker that holds back starts until this node has been unfenced.
    pub(crate) fn fence_tracker(&self) -> &FenceTracker {
        &self.fence_tracker
    }

    /// Replaces the agents for future operations. Running operations finish with the agents that started them.
    pub(crate) fn set_agents(&mut self, agents: Agents) {
        self.agents = Arc::new(agents.with_watches_of(&self.agents));
        self.monitors.set_agents(self.agents.clone());
    }

    /// Starts an operation in the background. The result is always reported as `Input::OpFinished`. Needs the tokio
    /// runtime.
    pub(crate) fn start(&self, request: OpRequest) {
        if request.action.activates_resource() {
            self.readiness.retest();
        }
        let (handle, mut cancel) = Cancel::with_handle();
        let id = request.id;
        self.running.lock().unwrap_or_else(PoisonError::into_inner).insert(id, handle);

        let (agents, to_loop, running) = (self.agents.clone(), self.to_loop.clone(), self.running.clone());
        let waits_for_unfencing = request.action == OpAction::Start && request.resource.address().is_none();
        let (fence_tracker, monitors, readiness) =
            (self.fence_tracker.clone(), self.monitors.clone(), self.readiness.clone());

        // A notification about other clone instances does not interrupt the resource's recurring monitor.
        let interrupted = match request.action {
            OpAction::Notify => InterruptedMonitor::default(),
            _ => monitors.interrupt(&request.resource.id),
        };

        tokio::spawn(async move {
            let recent_result = interrupted.finish(&request).await;
            if waits_for_unfencing {
                tokio::select! {
                    () = fence_tracker.wait_for_unfencing() => {}
                    _ = cancel.cancelled() => {}
                }
            }
            if request.action == OpAction::Start {
                readiness.interrupt_copy(&request.resource).await;
            }
            let result = match recent_result {
                Some(recent_result) => recent_result,
                None => agents.run(request.clone(), cancel).await,
            };

            running.lock().unwrap_or_else(PoisonError::into_inner).remove(&id);
            // The resource may have held a port or a device that a test has found in use.
            if request.action == OpAction::Stop {
                readiness.retest();
            }
            // The executor repeats the monitor of a broken script itself, so that it learns of the repair.
            let is_broken = request.action == OpAction::Monitor && result.remark.is_some();
            if !is_broken && monitors.start_after(&request, &result.outcome) {
                to_loop.send_input(Input::Watched { resource: request.resource.id.clone() });
            }
            to_loop.send_input(Input::OpFinished(result));
        });
    }

    /// Cancels an operation, and the recurring monitor that it has started. If `id` is unknown, its result has already
    /// been sent.
    pub(crate) fn cancel(&self, id: OpId) {
        if let Some(handle) = self.running.lock().unwrap_or_else(PoisonError::into_inner).get(&id) {
            handle.cancel();
        }
        self.monitors.cancel(id);
    }
}
