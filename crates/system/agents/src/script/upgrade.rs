//! Leaves a service alone while the package manager upgrades it.
//!
//! Many packages stop their service, replace its files and start it again. A restart in between would run the old program, or
//! half of each version, and the package's own start would then do nothing.

use super::service::{SystemdService, UnitSnapshot};
use super::{Agent, Scripts, find_agent};
use crate::cancel::Cancel;
use hearth_types::{OpRequest, ResourceId, ResourceKind, ResourceModel, ResourceSpec};
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use std::collections::BTreeMap;
use std::fs::File;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The files that apt, dpkg and rpm lock while they work. apt may stop a service in one run of dpkg, and start it in the next.
const LOCK_FILES: [&str; 3] = ["/var/lib/dpkg/lock-frontend", "/var/lib/dpkg/lock", "/var/lib/rpm/.rpm.lock"];
/// The longest wait for a package manager, which may be hanging, or waiting for the answer to a question.
const MAX_WAIT: Duration = Duration::from_secs(600);

/// The package managers of this node, and the resources that are waiting for them. Clones share the latter.
#[derive(Clone, Debug)]
pub struct PackageManager {
    /// The files that have a write lock while packages are being installed.
    pub lock_files: Vec<PathBuf>,
    /// The time after which a stopped service counts as failed, although the package manager is still working.
    pub max_wait: Duration,
    history: Arc<Mutex<BTreeMap<ResourceId, MonitorHistory>>>,
    /// The services that each check tests: the scripts and units before it in its group.
    tested_services: BTreeMap<ResourceId, Vec<ResourceSpec>>,
}

#[derive(Clone, Copy, Debug, Default)]
struct MonitorHistory {
    /// The end of the last operation that did not find a failure.
    passed_at: Option<Instant>,
    waiting_since: Option<Instant>,
}

impl Default for PackageManager {
    fn default() -> PackageManager {
        let lock_files = LOCK_FILES.map(PathBuf::from).into();
        PackageManager { lock_files, max_wait: MAX_WAIT, history: Arc::default(), tested_services: BTreeMap::new() }
    }
}

impl PackageManager {
    /// Notes which services each check of `model` tests.
    pub fn with_checks_of(mut self, model: &ResourceModel) -> PackageManager {
        for members in model.groups.iter().map(|group| &group.resources) {
            for (index, check) in members.iter().enumerate().filter(|(_, member)| member.is_check()) {
                let services = members[..index].iter().filter(|member| is_service(member));
                self.tested_services.insert(check.id.clone(), services.cloned().collect());
            }
        }
        self
    }

    /// Continues the waits of the `previous` configuration.
    pub(crate) fn with_waits_of(self, previous: &PackageManager) -> PackageManager {
        PackageManager { history: previous.history.clone(), ..self }
    }

    fn is_working(&self) -> bool {
        self.lock_files.iter().filter_map(|path| File::open(path).ok()).any(|file| {
            // Only a write lock conflicts with this one, and only root can take that.
            let mut lock = libc::flock { l_type: libc::F_RDLCK as _, l_whence: 0, l_start: 0, l_len: 0, l_pid: 0 };
            fcntl(&file, FcntlArg::F_OFD_GETLK(&mut lock)).is_ok() && lock.l_type == libc::F_WRLCK as libc::c_short
        })
    }

    fn history(&self) -> MutexGuard<'_, BTreeMap<ResourceId, MonitorHistory>> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns true if the last monitor of a resource was excused.
    pub(crate) fn is_awaited_by(&self, id: &ResourceId) -> bool {
        self.history().get(id).is_some_and(|history| history.waiting_since.is_some())
    }

    /// Returns true if the failure that an operation has found is due to an upgrade. Must be called for every operation.
    pub(crate) async fn excuses(&self, scripts: &Scripts, request: &OpRequest, has_monitor_failed: bool) -> bool {
        let id = &request.resource.id;
        let old = self.history().get(id).copied().unwrap_or_default();
        let is_excused = has_monitor_failed
            && old.waiting_since.is_none_or(|since| since.elapsed() < self.max_wait)
            && Box::pin(self.is_being_upgraded(scripts, request, old)).await;
        let passed_at = if has_monitor_failed { old.passed_at } else { Some(Instant::now()) };
        let waiting_since = is_excused.then(|| old.waiting_since.unwrap_or_else(Instant::now));
        self.history().insert(id.clone(), MonitorHistory { passed_at, waiting_since });
        is_excused
    }

    async fn is_being_upgraded(&self, scripts: &Scripts, request: &OpRequest, history: MonitorHistory) -> bool {
        let (resource, is_working, is_waiting) =
            (&*request.resource, self.is_working(), history.waiting_since.is_some());
        // A service that has been restarted since its check last passed may respond only after the package manager has finished.
        let warm_up = || history.passed_at.map_or(Duration::MAX, |at| at.elapsed()).min(resource.timeouts.start);
        let own = is_service(resource).then_some(resource);
        let tested = self.tested_services.get(&resource.id).into_iter().flatten();
        for service in own.into_iter().chain(tested).filter(|_| is_working || is_waiting) {
            let Some(snapshot) = query_unit(scripts, service, request.timeout).await else { continue };
            let is_warming_up = resource.is_check() && snapshot.all().any(|unit| unit.has_started_within(warm_up()));
            if is_warming_up || (is_working && is_stopped_on_request(&snapshot)) {
                return true;
            }
        }
        false
    }
}

fn is_service(resource: &ResourceSpec) -> bool {
    resource.kind == ResourceKind::Script && !resource.is_check()
}

fn is_stopped_on_request(snapshot: &UnitSnapshot) -> bool {
    let mut parts = snapshot.parts.iter().filter(|part| part.has_job || part.has_stopped_under(&snapshot.unit));
    snapshot.unit.is_stopped_on_request() || parts.any(|part| part.is_stopped_on_request())
}

/// Returns the state of the unit that runs a resource, or `None` if it has no unit or systemd does not respond.
async fn query_unit(scripts: &Scripts, resource: &ResourceSpec, timeout: Duration) -> Option<UnitSnapshot> {
    let cancel = Cancel::never();
    let service = match find_agent(scripts, resource, timeout, &cancel).await.ok()? {
        Agent::Unit(service) => service,
        Agent::Script(script) => SystemdService::for_init_script(scripts, &script, timeout, &cancel)?,
        Agent::NoUnit(_) | Agent::NoScript(_) => return None,
    };
    service.snapshot().await.ok()
}
