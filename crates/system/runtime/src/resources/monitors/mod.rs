//! Recurring monitors: periodically checks that started resources are still running, and that stopped ones are still
//! stopped.
//!
//! Only changes are reported to the core loop, so hundreds of healthy resources cost it nothing.

mod alarm;

use crate::messages::LoopSender;
use alarm::PreciseTimer;
use hearth_agents::cancel::{Cancel, CancelHandle};
use hearth_agents::runner::Agents;
use hearth_controller::Input;
use hearth_net::AddressAgent;
use hearth_types::{OpAction, OpId, OpOutcome, OpRequest, OpResult, ResourceId, ResourceSpec};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// How long the result of a recurring check stays valid. When a check finds a change, the controller requests the same
/// check again. Within this time the result is reused, because no other operation has touched the resource in between.
const RESULT_REUSE_WINDOW: Duration = Duration::from_secs(1);

/// A shared handle to the recurring monitors of all resources.
#[derive(Clone)]
pub(crate) struct Monitors(Arc<MonitorsInner>);

struct MonitorsInner {
    addresses: Arc<AddressAgent>,
    to_loop: LoopSender,
    started_at: Instant,
    schedule: Mutex<MonitorSchedule>,
    /// The notifier that wakes the monitor task when a check becomes due earlier than all others.
    rescheduled: Notify,
}

struct MonitorSchedule {
    agents: Arc<Agents>,
    monitors: BTreeMap<ResourceId, Monitor>,
    queue: BTreeSet<(Instant, ResourceId)>,
}

/// The recurring monitor of one resource.
struct Monitor {
    request: OpRequest,
    due_at: Instant,
    /// The check that is in progress.
    running_check: Option<(CancelHandle, JoinHandle<()>)>,
    /// The result that revealed a change, and its time. The monitor makes no further checks after it.
    changed_result: Option<(Instant, OpResult)>,
}

/// The monitor, if any, that another operation on its resource has interrupted.
#[derive(Default)]
pub(crate) struct InterruptedMonitor(Option<Monitor>);

impl InterruptedMonitor {
    /// Cancels a check in progress, and waits for it to finish. Returns the monitor's recent result if `request` asks
    /// for the same check.
    pub(crate) async fn finish(self, request: &OpRequest) -> Option<OpResult> {
        let monitor = self.0?;
        if let Some((handle, check)) = monitor.running_check {
            handle.cancel();
            // This fails only if the check panicked, in which case it has ended too.
            let _ = check.await;
        }

        let (at, result) = monitor.changed_result?;
        let is_same_check = monitor.request.action == request.action && monitor.request.resource == request.resource;
        // Only the executor knows whether a slow service deserves more time.
        let is_too_early = monitor.request.options.times_out_early
            && !request.options.times_out_early
            && matches!(result.outcome, OpOutcome::TimedOut { .. });
        (is_same_check && !is_too_early && at.elapsed() < RESULT_REUSE_WINDOW)
            .then_some(OpResult { id: request.id, ..result })
    }
}

impl Monitors {
    /// Starts the task that runs the checks. Needs the tokio runtime.
    ///
    /// # Errors
    /// The timer cannot be created.
    pub(crate) fn start(
        agents: Arc<Agents>,
        addresses: Arc<AddressAgent>,
        to_loop: LoopSender,
    ) -> io::Result<Monitors> {
        let schedule = MonitorSchedule { agents, monitors: BTreeMap::new(), queue: BTreeSet::new() };
        let shared = MonitorsInner {
            addresses,
            to_loop,
            started_at: Instant::now(),
            schedule: Mutex::new(schedule),
            rescheduled: Notify::new(),
        };
        let monitors = Monitors(Arc::new(shared));
        tokio::spawn(monitors.clone().run(PreciseTimer::new()?));
        Ok(monitors)
    }

    /// Replaces the agents for future checks.
    pub(crate) fn set_agents(&self, agents: Arc<Agents>) {
        self.schedule().agents = agents;
    }

    fn schedule(&self) -> MutexGuard<'_, MonitorSchedule> {
        self.0.schedule.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Removes the monitor of a resource, because another operation on the resource is about to start.
    pub(crate) fn interrupt(&self, resource: &ResourceId) -> InterruptedMonitor {
        let mut schedule = self.schedule();
        let monitor = schedule.monitors.remove(resource);
        if let Some(monitor) = &monitor {
            schedule.queue.remove(&(monitor.due_at, resource.clone()));
        }
        InterruptedMonitor(monitor)
    }

    /// Stops the monitor that was started after `operation`.
    pub(crate) fn cancel(&self, operation: OpId) {
        let resource = self
            .schedule()
            .monitors
            .iter()
            .find(|(_, monitor)| monitor.request.id == operation)
            .map(|(id, _)| id.clone());
        if let Some((handle, _)) = resource.and_then(|id| self.interrupt(&id).0?.running_check) {
            handle.cancel();
        }
    }

    /// Starts a monitor that checks whether the resource stays in the state in which `finished` left it. Returns true
    /// if one was started.
    pub(crate) fn start_after(&self, finished: &OpRequest, outcome: &OpOutcome) -> bool {
        let spec = &finished.resource;
        let action = match (finished.action, outcome) {
            _ if finished.options.explicit_monitors => return false,
            (OpAction::Start | OpAction::Probe | OpAction::Monitor, OpOutcome::Ok) => OpAction::Monitor,
            (OpAction::Stop, OpOutcome::Ok) | (OpAction::Probe, OpOutcome::NotRunning) => OpAction::Probe,
            _ => return false,
        };

        let Some(period) = action.period(spec) else { return false };
        let period = self.schedule().agents.monitor_pause(&spec.id, period);
        let due_at = self.next_check_at(spec, period);
        let timeout = spec.timeouts.monitor;
        let mut request = OpRequest { action, timeout, lifetime: None, not_after: None, ..finished.clone() };
        request.options.times_out_early = spec.is_check();

        let mut schedule = self.schedule();
        schedule
            .monitors
            .insert(spec.id.clone(), Monitor { request, due_at, running_check: None, changed_result: None });
        self.enqueue_check(&mut schedule, due_at, &spec.id);
        true
    }

    /// Queues a check, and wakes the monitor task if the check is due before all others.
    fn enqueue_check(&self, schedule: &mut MonitorSchedule, due: Instant, id: &ResourceId) {
        let is_first = schedule.queue.first().is_none_or(|(at, _)| due < *at);
        schedule.queue.insert((due, id.clone()));
        if is_first {
            self.0.rescheduled.notify_one();
        }
    }

    /// Returns the time of a resource's first check, and of every check of a virtual IP.
    ///
    /// Virtual IPs with the same period are checked together, because one query to the kernel covers them all. Other
    /// resources are spread out, so that their scripts do not all run at once.
    fn next_check_at(&self, spec: &ResourceSpec, period: Duration) -> Instant {
        let now = Instant::now();
        if spec.address().is_some() {
            let offset = (now - self.0.started_at).as_nanos() % period.as_nanos().max(1);
            return now + period - Duration::from_nanos(offset as u64);
        }
        let slot = BuildHasherDefault::<DefaultHasher>::default().hash_one(&spec.id) % 64;
        now + period / 2 + period / 128 * slot as u32
    }

    async fn run(self, alarm: PreciseTimer) {
        loop {
            let next = self.schedule().queue.first().map(|(at, _)| *at);
            tokio::select! {
                () = self.0.rescheduled.notified() => {}
                () = alarm.wait_until(next.unwrap_or_else(Instant::now)), if next.is_some() => self.run_due_checks(),
            }
        }
    }

    /// Starts all checks that are due.
    fn run_due_checks(&self) {
        let (now, mut addresses) = (Instant::now(), Vec::new());
        let mut schedule = self.schedule();
        while let Some((_, id)) = schedule.queue.first().filter(|(at, _)| *at <= now).cloned() {
            schedule.queue.pop_first();
            let agents = schedule.agents.clone();
            let Some(monitor) = schedule.monitors.get_mut(&id) else { continue };
            if monitor.request.resource.address().is_some() {
                addresses.push(monitor.request.clone());
                continue;
            }

            let (handle, cancel) = Cancel::with_handle();
            let (monitors, request) = (self.clone(), monitor.request.clone());
            let check = tokio::spawn(async move {
                let result = agents.run(request, cancel).await;
                monitors.on_result(&id, result);
            });
            monitor.running_check = Some((handle, check));
        }

        drop(schedule);
        if !addresses.is_empty() {
            let requests: Vec<&OpRequest> = addresses.iter().collect();
            for (request, outcome) in addresses.iter().zip(self.0.addresses.check_all(&requests)) {
                let result = OpResult { id: request.id, outcome, duration: now.elapsed(), remark: None };
                self.on_result(&request.resource.id, result);
            }
        }
    }

    /// Handles the result of a check: reports a change to the core loop, or schedules the next check.
    fn on_result(&self, id: &ResourceId, result: OpResult) {
        let mut schedule = self.schedule();
        let longest_pause = schedule.agents.monitor_pause(id, Duration::MAX);
        // Ignore a result that belongs to an earlier monitor of this resource.
        let Some(monitor) = schedule.monitors.get_mut(id).filter(|monitor| monitor.request.id == result.id) else {
            return;
        };
        monitor.running_check = None;

        let spec = &monitor.request.resource;
        let has_changed = match monitor.request.action {
            OpAction::Monitor => result.outcome != OpOutcome::Ok || result.remark.is_some(),
            // The stop has already been confirmed, so a failed probe is not a change.
            _ => result.outcome == OpOutcome::Ok,
        };
        if has_changed {
            monitor.changed_result = Some((Instant::now(), result));
            drop(schedule);
            return self.0.to_loop.send_input(Input::ProcessExited { resource: id.clone() });
        }

        let Some(period) = monitor.request.action.period(spec) else { return };
        let now = Instant::now();
        monitor.due_at =
            if spec.address().is_some() { self.next_check_at(spec, period) } else { now + period.min(longest_pause) };
        let due = monitor.due_at;
        self.enqueue_check(&mut schedule, due, id);
    }
}

#[cfg(test)]
mod tests;
