//! One operation on one resource, whatever its agent is.

use crate::address;
use crate::balance::{self, BalanceOps};
use crate::cancel::Cancel;
use crate::check;
use crate::filesystem;
use crate::lives::{Lives, Told};
use crate::queue::Queue;
use crate::script::{self, Scripts};
use hearth_net::AddressAgent;
use hearth_types::{
    AddressSpec, AgentClass, MountPolicy, OpAction, OpOutcome, OpRequest, OpResult, ResourceKind, ResourceModel,
    ResourceSpec, ScriptName, Timestamp,
};
use nix::time::{ClockId, clock_gettime};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

pub use crate::operation::{AddressFuture, span};

/// Operations on addresses, implemented for [`hearth_net::AddressAgent`].
pub trait AddressOps: Send + Sync {
    /// Does what `request` says to `address`, which is the address of its resource. The caller ends it at the request's
    /// timeout, and at once on cancellation, by dropping the future.
    fn run<'a>(&'a self, request: &'a OpRequest, address: &'a AddressSpec) -> AddressFuture<'a>;
}

/// All agents of this machine.
pub struct Agents {
    scripts: Scripts,
    addresses: Arc<dyn AddressOps>,
    /// The native agent of `VirtualMAC`. Without it, a script of that name runs.
    virtual_macs: Option<Arc<AddressAgent>>,
    lives: Option<Lives>,
    /// The policy of every configured mount, by mount point.
    mounts: BTreeMap<String, MountPolicy>,
}

impl Agents {
    /// Agents that find their scripts as `scripts` says and leave addresses to `addresses`.
    pub fn new(scripts: Scripts, addresses: Arc<dyn AddressOps>) -> Agents {
        Agents { scripts, addresses, virtual_macs: None, lives: None, mounts: BTreeMap::new() }
    }

    /// Sets the policies for the mounts of `model`. `policies` holds those that differ from the default, by mount point.
    pub fn with_mounts(self, model: &ResourceModel, policies: &BTreeMap<String, MountPolicy>) -> Agents {
        let mounts = model.resources().filter_map(|(_, resource)| match &resource.kind {
            ResourceKind::Filesystem { directory, .. } => {
                Some((directory.clone(), policies.get(directory).copied().unwrap_or_default()))
            }
            _ => None,
        });
        Agents { mounts: mounts.collect(), ..self }
    }

    /// Runs `VirtualMAC` resources natively.
    pub fn with_virtual_macs(self, agent: Arc<AddressAgent>) -> Agents {
        Agents { virtual_macs: Some(agent), ..self }
    }

    /// The same with somebody who is told when a process by which a service lives has ended; a monitor then says whether the
    /// service has. Only of services that have a monitor.
    pub fn telling(self, told: Told) -> Agents {
        Agents { lives: Some(Lives::new(told)), ..self }
    }

    /// Takes over the process watches of the agents that these replace. A watch runs until its service stops, so a second set
    /// of watches would hold a task and descriptors for every reload.
    pub fn with_watches_of(self, previous: &Agents) -> Agents {
        Agents { lives: previous.lives.clone(), ..self }
    }

    /// Does one operation. Always returns: at `request.timeout`, plus for a script that must be ended its grace, plus for
    /// a stop the stages of R-TAKE-8 ([`script::LONGEST_AFTERMATH`]).
    ///
    /// A start whose `not_after` is past does nothing and fails (R-LEASE-5). Any number may run side by side. Those of one
    /// script resource wait for each other, and the wait counts neither towards the timeout nor in [`OpResult::took`]; other
    /// resources must have one at a time. Needs a tokio runtime with time, I/O and signals.
    pub async fn run(&self, request: OpRequest, cancel: Cancel) -> OpResult {
        if request.resource.kind != ResourceKind::Script {
            return self.run_now(&request, cancel).await;
        }
        let queue = Queue::of(&self.scripts, &request);
        let result = queue.run(request.action, &cancel, |cancel| self.run_now(&request, cancel)).await;
        result.unwrap_or(OpResult { id: request.id, outcome: OpOutcome::Cancelled, took: Duration::ZERO, remark: None })
    }

    async fn run_now(&self, request: &OpRequest, mut cancel: Cancel) -> OpResult {
        let began = Instant::now();
        let mut remark = None;
        let lives = self
            .lives
            .as_ref()
            .filter(|_| balancer(&request.resource).is_none() && request.resource.virtual_mac().is_none());
        if let Some(lives) = lives {
            lives.before(request);
        }
        let is_sure = lives.is_some_and(|lives| lives.vouch(request));
        let outcome = match late(request) {
            Some(outcome) => outcome,
            None if cancel.is_cancelled() => OpOutcome::Cancelled,
            None if is_sure => OpOutcome::Ok,
            None => self.carry_out(request, &mut cancel, &mut remark).await,
        };
        if let Some(lives) = lives.filter(|_| !is_sure) {
            lives.after(request, &outcome, &self.scripts);
        }
        OpResult { id: request.id, outcome, took: began.elapsed(), remark }
    }

    /// Boxed, or everybody who has something done would compile all agents anew.
    fn carry_out<'a>(
        &'a self,
        request: &'a OpRequest,
        cancel: &'a mut Cancel,
        remark: &'a mut Option<String>,
    ) -> AddressFuture<'a> {
        Box::pin(self.dispatch(request, cancel, remark))
    }

    async fn dispatch(&self, request: &OpRequest, cancel: &mut Cancel, remark: &mut Option<String>) -> OpOutcome {
        let is_agent = || matches!(ScriptName::of(&request.resource.agent), ScriptName::Ocf { .. });
        if request.resource.belongs_to_other_node(self.scripts.node.as_str()) {
            // What is found here is the copy of this node.
            return match request.action {
                OpAction::Probe | OpAction::Monitor => OpOutcome::NotRunning,
                OpAction::Stop | OpAction::Notify => OpOutcome::Ok,
                _ => {
                    OpOutcome::Failed { code: None, message: "this clone instance belongs to another node".to_owned() }
                }
            };
        }
        if matches!(request.action, OpAction::MigrateTo | OpAction::MigrateFrom) && !is_agent() {
            let message = format!("{} does not support live migration", request.resource.agent_of_class());
            return OpOutcome::Failed { code: None, message };
        }
        if request.action == OpAction::Reload && !script::is_run_by_ocf_agent(&request.resource) {
            return script::cannot_reload(&request.resource);
        }
        if let ResourceKind::Filesystem { directory, .. } = &request.resource.kind
            && matches!(request.action, OpAction::Probe | OpAction::Start)
        {
            script::hold_mount(&self.scripts, directory.as_ref(), cancel).await;
        }
        if let Some(balance) = balancer(&request.resource) {
            return bounded(balance.run(request), request, &request.resource.agent, cancel).await;
        }
        if let Some((agent, spec)) = self.virtual_macs.clone().zip(request.resource.virtual_mac()) {
            return address::run_virtual_mac(agent, request.action, spec).await;
        }
        match (&request.resource.kind, request.resource.class) {
            (ResourceKind::Address(address), _) => {
                bounded(self.addresses.run(request, address), request, &address.ip.to_string(), cancel).await
            }
            (ResourceKind::Filesystem { device, directory, fstype, options }, _) => {
                let policy = self.mounts.get(directory).copied();
                let mount = filesystem::Mount { policy, ..filesystem::Mount::new(device, directory, fstype, options) };
                filesystem::run(&mount, request.action, request.timeout, cancel, remark).await
            }
            (ResourceKind::Script, _) if request.resource.is_check() => {
                check::run(&self.scripts, request, cancel).await
            }
            (ResourceKind::Script, AgentClass::Heartbeat | AgentClass::Lsb) => {
                script::run(&self.scripts, request, cancel, remark).await
            }
            (ResourceKind::Script, AgentClass::Native) => OpOutcome::Failed {
                code: None,
                message: format!("there is no native agent {}", request.resource.agent),
            },
        }
    }
}

/// Who keeps that resource, if it is virtual servers.
pub(crate) fn balancer(resource: &ResourceSpec) -> Option<&'static dyn BalanceOps> {
    balance::keeper().filter(|keeper| resource.kind == ResourceKind::Script && keeper.is_one(resource))
}

/// Ends what does not end by itself.
async fn bounded(work: AddressFuture<'_>, request: &OpRequest, name: &str, cancel: &mut Cancel) -> OpOutcome {
    tokio::select! {
        outcome = work => outcome,
        _ = tokio::time::sleep(request.timeout) => OpOutcome::TimedOut {
            message: format!("{} of {name} took longer than {}", request.action, span(request.timeout)),
        },
        _ = cancel.cancelled() => OpOutcome::Cancelled,
    }
}

/// A start after the end of its right (R-LEASE-5).
fn late(request: &OpRequest) -> Option<OpOutcome> {
    let until = request.not_after.filter(|_| request.action.begins_something())?;
    let now = clock_gettime(ClockId::CLOCK_BOOTTIME).ok()?;
    let now = Timestamp(Duration::from(now).as_nanos() as u64);
    (now > until).then(|| OpOutcome::Failed {
        code: None,
        message: format!("not started: this node's lease expired {} ago", span(now.since(until))),
    })
}
