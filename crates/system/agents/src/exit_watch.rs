//! Watches the processes of services, so that an exit is detected immediately and not at the next monitor.

use crate::script::{self, Scripts};
use hearth_types::{OpAction, OpOutcome, OpRequest, ResourceId, ResourceKind, ScriptName};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::task::AbortHandle;
use tokio::time::Instant;

/// The minimum interval between two exit reports for one service. Some services spawn and terminate processes
/// constantly.
const MIN_REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// The time after a systemd query during which live processes are sufficient proof that a unit is running. Each query
/// spawns a process, so querying at every monitor would use a tenth of a core with a hundred units.
const MAX_QUERY_AGE: Duration = Duration::from_secs(60);

/// The callback that is invoked when a process of a service has exited.
pub type ExitCallback = Arc<dyn Fn(ResourceId) + Send + Sync>;

#[derive(Default)]
struct WatchState {
    task: Option<AbortHandle>,
    reported_at: Option<Instant>,
    /// True if all main processes of the service are alive and being watched.
    is_watching: bool,
    /// The time at which the agent last reported the service as running.
    confirmed_at: Option<Instant>,
}

/// The watcher of the local services whose processes are known.
#[derive(Clone)]
pub(crate) struct ExitWatcher {
    on_exit: ExitCallback,
    watched: Arc<Mutex<BTreeMap<ResourceId, WatchState>>>,
}

impl ExitWatcher {
    pub(crate) fn new(on_exit: ExitCallback) -> ExitWatcher {
        ExitWatcher { on_exit, watched: Arc::default() }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<ResourceId, WatchState>> {
        self.watched.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns true if the request monitors a unit whose processes are alive and that systemd recently reported as
    /// running.
    pub(crate) fn can_skip_monitor(&self, request: &OpRequest) -> bool {
        let is_unit = matches!(ScriptName::parse(&request.resource.agent), ScriptName::Unit(_));
        let is_confirmed = |watched: &WatchState| {
            watched.is_watching && watched.confirmed_at.is_some_and(|at| at.elapsed() < MAX_QUERY_AGE)
        };
        let is_unit_monitor = is_unit && request.action == OpAction::Monitor;
        is_unit_monitor && self.lock().get(&request.resource.id).is_some_and(is_confirmed)
    }

    fn set_watching(&self, id: &ResourceId, is_watching: bool) {
        if let Some(watched) = self.lock().get_mut(id) {
            watched.is_watching = is_watching;
        }
    }

    /// Stops watching a service before a stop or migration, because its processes are then expected to exit.
    pub(crate) fn before_operation(&self, request: &OpRequest) {
        if matches!(request.action, OpAction::Stop | OpAction::MigrateTo)
            && let Some(task) = self.lock().remove(&request.resource.id).and_then(|watched| watched.task)
        {
            task.abort();
        }
    }

    /// Starts watching a service that the operation found running, unless the service is not monitored.
    pub(crate) fn after_operation(&self, request: &OpRequest, outcome: &OpOutcome, scripts: &Scripts) {
        let spec = &request.resource;
        let is_running = *outcome == OpOutcome::Ok
            && !matches!(request.action, OpAction::Stop | OpAction::Notify | OpAction::MigrateTo);
        if !is_running || spec.monitor.is_none() || spec.kind != ResourceKind::Script {
            return;
        }

        let mut states = self.lock();
        let watched = states.entry(spec.id.clone()).or_default();
        watched.confirmed_at = Some(Instant::now());
        if watched.task.as_ref().is_some_and(|task| !task.is_finished()) {
            return;
        }

        let not_before = watched.reported_at.map(|at| at + MIN_REPORT_INTERVAL);
        let (watcher, spec, scripts) = (self.clone(), spec.clone(), scripts.clone());
        let task = tokio::spawn(async move {
            let Some(processes) = script::watch_processes(&scripts, &spec).await else { return };
            watcher.set_watching(&spec.id, true);
            processes.wait_for_exit().await;
            watcher.set_watching(&spec.id, false);
            if let Some(at) = not_before {
                tokio::time::sleep_until(at).await;
            }
            if let Some(watched) = watcher.lock().get_mut(&spec.id) {
                watched.reported_at = Some(Instant::now());
            }
            (watcher.on_exit)(spec.id.clone());
        });
        watched.task = Some(task.abort_handle());
    }
}
