//! Runs one operation on one resource, and dispatches it to the right kind of agent.

use crate::cancel::Cancel;
use crate::driver::Driver;
use crate::exit_watch::{ExitCallback, ExitWatcher};
use crate::queue::OperationQueue;
use crate::replication::ReplicationDrivers;
use crate::script::time_limit::LONG_LIMIT;
use crate::script::{self, PackageManager, Scripts};
use crate::{address, check, filesystem};
use hearth_net::AddressAgent;
use hearth_types::{
    AgentClass, MountPolicy, OpAction, OpOutcome, OpRequest, OpResult, ResourceId, ResourceKind, ResourceModel,
    ResourceSpec, ScriptName, Timestamp,
};
use nix::time::{ClockId, clock_gettime};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

pub use crate::address::AddressOps;
pub use crate::operation::{AddressFuture, format_duration};

/// All resource agents of this node.
pub struct Agents {
    scripts: Scripts,
    addresses: Arc<dyn AddressOps>,
    /// The native agent of `VirtualMAC`. Without it, a script of that name runs.
    virtual_macs: Option<Arc<AddressAgent>>,
    exit_watcher: Option<ExitWatcher>,
    on_wait: check::WaitCallback,
    /// The policy of every configured mount, by mount point.
    mounts: BTreeMap<PathBuf, MountPolicy>,
    packages: Option<PackageManager>,
    replication: Option<Arc<ReplicationDrivers>>,
    /// The replicated resources, each under the member of its group that stops first.
    databases: BTreeMap<ResourceId, ResourceSpec>,
}

impl Agents {
    /// Creates agents that find their scripts through `scripts` and delegate virtual IPs to `addresses`.
    pub fn new(scripts: Scripts, addresses: Arc<dyn AddressOps>) -> Agents {
        Agents {
            scripts,
            addresses,
            virtual_macs: None,
            exit_watcher: None,
            on_wait: Box::new(|_, _| {}),
            mounts: BTreeMap::new(),
            packages: None,
            replication: None,
            databases: BTreeMap::new(),
        }
    }

    /// Sets the policies for the mounts of `model`. `policies` holds those that differ from the default, by mount point.
    pub fn with_mounts(self, model: &ResourceModel, policies: &BTreeMap<String, MountPolicy>) -> Agents {
        let mounts = model.resources().filter_map(|(_, resource)| match &resource.kind {
            ResourceKind::Filesystem { directory, .. } => {
                Some((directory.into(), policies.get(directory).copied().unwrap_or_default()))
            }
            _ => None,
        });
        Agents { mounts: mounts.collect(), ..self }
    }

    /// Makes monitors pass while the package manager has stopped their service.
    pub fn with_package_manager(self, packages: PackageManager) -> Agents {
        Agents { packages: Some(packages), ..self }
    }

    /// Passes the operations of replicated resources to their drivers.
    pub fn with_replication(self, model: &ResourceModel, drivers: Arc<ReplicationDrivers>) -> Agents {
        let databases = model.groups.iter().filter_map(|group| {
            let last = group.resources.iter().rfind(|member| !member.is_check())?;
            Some((last.id.clone(), group.replicated().find(|database| database.id != last.id)?.clone()))
        });
        Agents { replication: Some(drivers), databases: databases.collect(), ..self }
    }

    /// Runs `VirtualMAC` resources natively.
    pub fn with_virtual_macs(self, agent: Arc<AddressAgent>) -> Agents {
        Agents { virtual_macs: Some(agent), ..self }
    }

    /// Calls `on_exit` when a main process of a monitored service exits. A monitor must then determine whether the
    /// service has failed.
    pub fn with_exit_callback(self, on_exit: ExitCallback) -> Agents {
        Agents { exit_watcher: Some(ExitWatcher::new(on_exit)), ..self }
    }

    /// Calls `on_wait` with the response of a check that keeps failing during its start, and while a resource waits for
    /// the package manager.
    pub fn with_wait_callback(self, on_wait: check::WaitCallback) -> Agents {
        Agents { on_wait, ..self }
    }

    /// Takes over the exit watcher of the `previous` agents after a configuration reload. A watch runs until its
    /// service stops, so a new watcher would leak a task and file descriptors at every reload.
    pub fn with_watches_of(self, previous: &Agents) -> Agents {
        let packages = self.packages.zip(previous.packages.as_ref()).map(|(new, old)| new.with_waits_of(old));
        Agents { exit_watcher: previous.exit_watcher.clone(), packages, ..self }
    }

    /// Returns the time until the next recurring monitor of a resource. The end of an upgrade should be noticed soon.
    pub fn monitor_pause(&self, id: &ResourceId, period: Duration) -> Duration {
        let is_upgrading = self.packages.as_ref().is_some_and(|packages| packages.is_awaited_by(id));
        if is_upgrading { period.min(Duration::from_millis(500)) } else { period }
    }

    /// Runs one operation. Always returns, at the latest after its time limit, plus the grace period of a script
    /// that must be killed, plus, for a stop, the escalation stages of R-TAKE-8 ([`script::MAX_STOP_OVERRUN`]). The
    /// limit is `request.timeout`, but a start or stop may outlast a timeout that is only the default. A probe
    /// may first wait as long again for an action of the previous daemon.
    ///
    /// A start whose `not_after` has passed fails without doing anything (R-LEASE-5). Any number of operations may run
    /// concurrently. Operations on the same script resource wait for each other, and the wait counts neither towards
    /// the timeout nor in [`OpResult::duration`]. For other resources, the caller must run one operation at a time.
    /// Requires a tokio runtime with time, I/O and signals.
    pub async fn run(&self, request: OpRequest, mut cancel: Cancel) -> OpResult {
        let is_planned_stop =
            request.action == OpAction::Stop && !request.options.is_urgent && !request.options.follows_fault;
        if let Some((drivers, database)) =
            self.replication.as_ref().zip(self.databases.get(&request.resource.id)).filter(|_| is_planned_stop)
        {
            // The database writes its checkpoint while the clients still reach it, so that they wait only for a short shutdown.
            let preparation = Box::pin(drivers.run(database, request.id, OpAction::Notify));
            with_timeout(preparation, &request, "the checkpoint", &mut cancel).await;
        }
        if request.resource.kind != ResourceKind::Script || request.resource.is_replicated() {
            return self.run_unqueued(&request, cancel).await;
        }

        let queue = OperationQueue::for_request(&self.scripts, &request);
        let result = queue.run(request.action, &cancel, |cancel| self.run_unqueued(&request, cancel)).await;
        result.unwrap_or(OpResult {
            id: request.id,
            outcome: OpOutcome::Cancelled,
            duration: Duration::ZERO,
            remark: None,
        })
    }

    async fn run_unqueued(&self, request: &OpRequest, mut cancel: Cancel) -> OpResult {
        let started_at = Instant::now();
        let mut remark = None;
        let exit_watcher = self.exit_watcher.as_ref().filter(|_| {
            !matches!(
                Driver::for_resource(&request.resource),
                Driver::Balance(_) | Driver::VirtualMac(_) | Driver::Replicated
            )
        });
        if let Some(exit_watcher) = exit_watcher {
            exit_watcher.before_operation(request);
        }

        let skip_monitor = exit_watcher.is_some_and(|exit_watcher| exit_watcher.can_skip_monitor(request));
        let mut outcome = match reject_if_lease_expired(request) {
            Some(outcome) => outcome,
            None if cancel.is_cancelled() => OpOutcome::Cancelled,
            None if skip_monitor => OpOutcome::Ok,
            None => self.dispatch_boxed(request, &mut cancel, &mut remark).await,
        };

        if let Some(exit_watcher) = exit_watcher.filter(|_| !skip_monitor) {
            exit_watcher.after_operation(request, &outcome, &self.scripts);
        }
        let has_failed =
            request.action == OpAction::Monitor && !matches!(outcome, OpOutcome::Ok | OpOutcome::Cancelled);
        if let Some(packages) = self
            .packages
            .as_ref()
            .filter(|_| request.resource.kind == ResourceKind::Script && !request.resource.is_replicated())
        {
            let (id, was_excused) = (&request.resource.id, packages.is_awaited_by(&request.resource.id));
            let is_excused = packages.excuses(&self.scripts, request, has_failed).await;
            if is_excused != was_excused {
                (self.on_wait)(id, is_excused.then(|| "packages are being installed".into()));
            }
            if is_excused {
                outcome = OpOutcome::Ok;
            }
        }
        self.scripts.record_duration(request, &outcome, started_at.elapsed());
        OpResult { id: request.id, outcome, duration: started_at.elapsed(), remark }
    }

    /// Dispatches the operation through a boxed future. Without the box, the code of all agents would be compiled again
    /// for every caller.
    fn dispatch_boxed<'a>(
        &'a self,
        request: &'a OpRequest,
        cancel: &'a mut Cancel,
        remark: &'a mut Option<String>,
    ) -> AddressFuture<'a> {
        Box::pin(self.dispatch_to_agent(request, cancel, remark))
    }

    async fn dispatch_to_agent(
        &self,
        request: &OpRequest,
        cancel: &mut Cancel,
        remark: &mut Option<String>,
    ) -> OpOutcome {
        let is_ocf_agent = || matches!(ScriptName::parse(&request.resource.agent), ScriptName::Ocf { .. });
        if request.resource.belongs_to_other_node(self.scripts.node.as_str()) {
            // The agent would find this node's own clone instance, and mistake it for the other node's.
            return match request.action {
                OpAction::Probe | OpAction::Monitor => OpOutcome::NotRunning,
                OpAction::Stop | OpAction::Notify => OpOutcome::Ok,
                _ => {
                    OpOutcome::Failed { code: None, message: "this clone instance belongs to another node".to_owned() }
                }
            };
        }
        if matches!(request.action, OpAction::MigrateTo | OpAction::MigrateFrom) && !is_ocf_agent() {
            let message = format!("{} does not support live migration", request.resource.qualified_agent_name());
            return OpOutcome::Failed { code: None, message };
        }
        if request.action == OpAction::Reload && !script::is_run_by_ocf_agent(&request.resource) {
            return script::reload_unsupported_outcome(&request.resource);
        }

        if let ResourceKind::Filesystem { directory, .. } = &request.resource.kind
            && matches!(request.action, OpAction::Probe | OpAction::Start)
        {
            script::install_mount_drop_in(&self.scripts, directory.as_ref(), cancel).await;
        }

        match Driver::for_resource(&request.resource) {
            Driver::Balance(balance) => {
                with_timeout(balance.run(request), request, &request.resource.agent, cancel).await
            }
            Driver::Address(address) => {
                with_timeout(self.addresses.run(request, address), request, &address.ip.to_string(), cancel).await
            }
            Driver::Filesystem(mount) => {
                let policy = self.mounts.get(&mount.directory).copied();
                let mount = filesystem::Mount { policy, ..mount };
                // A mount may have to check the file system or replay its journal.
                if request.action != OpAction::Start {
                    return filesystem::run(&mount, request.action, request.timeout, cancel, remark).await;
                }
                let start = filesystem::run(
                    &mount,
                    request.action,
                    self.scripts.time_limit(request, LONG_LIMIT),
                    cancel,
                    remark,
                );
                let result =
                    self.scripts.unless_hung(request, || filesystem::working_tasks(&mount), Box::pin(start)).await;
                result.unwrap_or_else(|message| OpOutcome::TimedOut { message })
            }
            Driver::Replicated => self.run_replicated(request, cancel).await,
            Driver::Check => check::run(&self.scripts, request, cancel, &self.on_wait).await,
            Driver::VirtualMac(spec) => match self.virtual_macs.clone() {
                Some(agent) => address::run_virtual_mac(agent, request.action, spec).await,
                None => script::run(&self.scripts, request, cancel, remark).await,
            },
            Driver::Script if request.resource.class == AgentClass::Native => OpOutcome::Failed {
                code: None,
                message: format!("there is no native agent {}", request.resource.agent),
            },
            Driver::Script => script::run(&self.scripts, request, cancel, remark).await,
        }
    }

    async fn run_replicated(&self, request: &OpRequest, cancel: &mut Cancel) -> OpOutcome {
        let Some(drivers) = &self.replication else {
            return OpOutcome::Failed { code: None, message: "only hearthd runs replicated resources".into() };
        };
        // A start may have to replay much of the log.
        let is_start = request.action == OpAction::Start;
        let timeout = if is_start { self.scripts.time_limit(request, LONG_LIMIT) } else { request.timeout };
        let work = Box::pin(drivers.run(&request.resource, request.id, request.action));
        let outcome = with_timeout(work, &OpRequest { timeout, ..request.clone() }, "the server", cancel).await;
        if matches!(outcome, OpOutcome::TimedOut { .. }) {
            drivers.restart(&request.resource);
        }
        outcome
    }
}

/// Runs an operation that has no timeout of its own until it completes, times out or is cancelled.
async fn with_timeout(work: AddressFuture<'_>, request: &OpRequest, name: &str, cancel: &mut Cancel) -> OpOutcome {
    tokio::select! {
        outcome = work => outcome,
        _ = tokio::time::sleep(request.timeout) => OpOutcome::TimedOut {
            message: format!("{} of {name} took longer than {}", request.action, format_duration(request.timeout)),
        },
        _ = cancel.cancelled() => OpOutcome::Cancelled,
    }
}

/// Returns a failure if the request would start something after the lease has expired (R-LEASE-5).
fn reject_if_lease_expired(request: &OpRequest) -> Option<OpOutcome> {
    let deadline = request.not_after.filter(|_| request.action.activates_resource())?;
    let now = clock_gettime(ClockId::CLOCK_BOOTTIME).ok()?;
    let now = Timestamp(Duration::from(now).as_nanos() as u64);
    (now > deadline).then(|| OpOutcome::Failed {
        code: None,
        message: format!("not started: this node's lease expired {} ago", format_duration(now.since(deadline))),
    })
}
