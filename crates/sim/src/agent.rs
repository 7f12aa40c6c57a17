//! Simulated resource agents: the duration, the outcome and the effect of each operation.

use crate::kernel::{ActiveResource, Kernel};
use crate::layout::{ms, us};
use crate::rng::Rng;
use hearth_types::{OpAction, OpId, OpOptions, OpOutcome, OpRequest, ResourceId, ResourceSpec, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

/// A defect of one agent on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AgentFault {
    /// The start fails, and the resource is not running afterwards.
    FailStart,
    /// The stop fails, and the resource keeps running.
    FailStop,
    /// The start hangs until it is killed.
    HangStart,
    /// The stop hangs until it is killed, and the resource keeps running.
    HangStop,
    /// The stop has no effect, so the remaining processes are killed after 400 ms.
    KillStop,
    /// Every operation takes 400 ms.
    Slow,
    /// The resource's program or disk does not exist on this node.
    Missing,
    /// The status always reports that the resource is running.
    ReportsRunning,
    /// The status always reports that the resource is stopped.
    ReportsStopped,
    /// The script has no usable status. The service is found only after a start, a stop or an adoption.
    LacksStatus,
    /// The script breaks once the service is running, so that a probe and a stop fail.
    BreaksAfterStart,
    /// The script is broken, and its monitor reports that beside the running service. A stop fails.
    ShellError,
    /// A start or planned stop succeeds 1.5 s after its timeout. An urgent stop is killed at the timeout.
    Overruns,
    /// The start makes progress for a day, so only a cancellation ends it.
    NeverStarts,
}

/// The time by which [`AgentFault::Overruns`] exceeds a timeout. It is long enough for the delay to be reported.
const OVERRUN: Duration = Duration::from_millis(1500);

/// The way in which an operation will end unless it is cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlannedOutcome {
    /// The operation works correctly.
    Succeeds,
    /// The operation fails.
    Fails {
        /// True if the resource is running after the failure.
        keeps_running: bool,
    },
    /// The operation hangs until it is killed.
    Hangs,
    /// The agent reports that the resource is not installed, unless a probe finds it running.
    Missing,
    /// The start does not begin, because the lease has expired.
    Late,
    /// A probe or monitor reports a running resource, regardless of the truth.
    ReportsRunning,
    /// A probe or monitor reports a stopped resource, regardless of the truth.
    ReportsStopped,
    /// A probe reports a stopped resource, with the remark that it cannot determine the state.
    CannotTell,
}

/// An agent operation in progress.
#[derive(Clone, Debug)]
pub struct RunningOp {
    /// The incarnation of the daemon that requested the operation.
    pub incarnation: u64,
    /// The daemon's id for the operation.
    pub id: OpId,
    /// The action that the agent performs.
    pub action: OpAction,
    /// The resource that is acted on.
    pub spec: ResourceSpec,
    /// The real time at which the operation began.
    pub began_at: Timestamp,
    /// The settings that came with the request.
    pub options: OpOptions,
    /// The kernel lifetime to set for an address.
    pub lifetime: Option<Duration>,
    /// The deadline for a start, on the node's clock.
    pub not_after: Option<Timestamp>,
    /// The way in which the operation will end.
    pub planned: PlannedOutcome,
    /// True if the daemon has cancelled the operation.
    pub cancelled: bool,
}

/// The state of the agents on one node.
#[derive(Clone, Debug, Default)]
pub struct Agents {
    /// The probability that an operation fails or hangs, in thousandths.
    pub failure_permille: u64,
    /// The defective agents, by resource.
    pub faults: BTreeMap<ResourceId, AgentFault>,
    /// The resources that were started or stopped since the boot. The agent runner has seen their status change, so it
    /// knows whether their status command is reliable.
    pub started_or_stopped: BTreeSet<ResourceId>,
    /// The resources whose last stop since the boot has failed.
    pub failed_stops: BTreeSet<ResourceId>,
    /// True if a status is trusted even after a start or stop has shown it to be wrong. Only a mutant sets this.
    pub trusts_status: bool,
    /// The OCF services whose start fails, by primitive.
    pub unstartable: BTreeSet<String>,
    /// The OCF services that have set a promotion score, by primitive.
    pub with_promotion_score: BTreeSet<String>,
    /// The operations that the driver must no longer repeat as a recurring monitor, each with the incarnation of the
    /// daemon that requested it.
    pub cancelled_watches: BTreeSet<(u64, OpId)>,
}

impl Agents {
    /// Decides how an operation will end and how long it will take. `is_running` is the true state of the resource.
    pub fn plan_outcome(&mut self, rng: &mut Rng, request: &OpRequest, is_running: bool) -> (PlannedOutcome, Duration) {
        let OpRequest { action, resource: ref spec, timeout, ref options, .. } = *request;
        let is_address = spec.address().is_some();
        let fault = self.faults.get(&spec.id).copied();
        if matches!(action, OpAction::Start | OpAction::Stop) || options.presumes_running {
            self.started_or_stopped.insert(spec.id.clone());
        }

        let is_status_trusted = self.trusts_status || !self.started_or_stopped.contains(&spec.id);
        let planned = match (fault, action) {
            (Some(AgentFault::ReportsRunning), OpAction::Probe | OpAction::Monitor) if is_status_trusted => {
                PlannedOutcome::ReportsRunning
            }
            // The status was correct right after the start, and has become wrong since.
            (Some(AgentFault::ReportsStopped), OpAction::Probe | OpAction::Monitor) => PlannedOutcome::ReportsStopped,
            (Some(AgentFault::LacksStatus), OpAction::Probe) if options.presumes_running => {
                PlannedOutcome::ReportsRunning
            }
            (Some(AgentFault::LacksStatus), OpAction::Probe) if is_status_trusted && !is_address => {
                PlannedOutcome::CannotTell
            }
            (Some(AgentFault::BreaksAfterStart), OpAction::Probe | OpAction::Stop) if is_running && !is_address => {
                PlannedOutcome::Fails { keeps_running: true }
            }
            (Some(AgentFault::FailStart), OpAction::Start) => PlannedOutcome::Fails { keeps_running: false },
            (Some(AgentFault::FailStop | AgentFault::ShellError), OpAction::Stop) => {
                PlannedOutcome::Fails { keeps_running: true }
            }
            (Some(AgentFault::Missing), OpAction::Start | OpAction::Probe) => PlannedOutcome::Missing,
            (Some(AgentFault::HangStart), OpAction::Start) | (Some(AgentFault::HangStop), OpAction::Stop) => {
                PlannedOutcome::Hangs
            }
            _ => match rng.below(1000) {
                roll if roll >= self.failure_permille => PlannedOutcome::Succeeds,
                roll if roll % 4 == 0 && !is_address => PlannedOutcome::Hangs,
                roll => PlannedOutcome::Fails { keeps_running: roll % 2 == 0 },
            },
        };

        let duration = match (planned, action) {
            (PlannedOutcome::Hangs, _) => timeout,
            (_, OpAction::Start | OpAction::Stop) if fault == Some(AgentFault::Overruns) && !is_address => {
                if options.is_urgent { timeout } else { timeout + OVERRUN }
            }
            (_, OpAction::Start) if fault == Some(AgentFault::NeverStarts) => Duration::from_secs(86_400),
            _ if fault == Some(AgentFault::Slow) => ms(400),
            (_, OpAction::Stop) if fault == Some(AgentFault::KillStop) => ms(400),
            (_, OpAction::Probe | OpAction::Monitor) => rng.duration(us(200), ms(if is_address { 2 } else { 30 })),
            _ => rng.duration(us(500), ms(if is_address { 3 } else { 150 })),
        };
        (planned, duration)
    }

    /// Returns the false status that a defective agent reports for an address. Returns `None` for a truthful agent, and
    /// for a resource that is not an address.
    pub fn false_address_status(&self, resource: &ResourceId) -> Option<OpOutcome> {
        resource.as_str().parse::<IpAddr>().ok()?;
        match self.faults.get(resource)? {
            AgentFault::ReportsRunning => Some(OpOutcome::Ok),
            AgentFault::ReportsStopped => Some(OpOutcome::NotRunning),
            _ => None,
        }
    }
}

/// Applies the effect of a finished operation to the kernel, and returns the agent's result.
///
/// `local_now` is the time on the node's clock. `expires` is the end of the lifetime that an address would get now.
pub fn finish_op(
    kernel: &mut Kernel,
    now: Timestamp,
    local_now: Timestamp,
    op: &RunningOp,
    expires: Option<Timestamp>,
    rng: &mut Rng,
) -> OpOutcome {
    let id = &op.spec.id;
    let failed = OpOutcome::Failed { code: Some(1), message: "told to fail".into() };
    let is_address = op.spec.address().is_some();

    match (op.action, op.planned) {
        (OpAction::Probe, PlannedOutcome::Missing) if kernel.is_running(id) => OpOutcome::Ok,
        (_, PlannedOutcome::Missing) => {
            kernel.remove(now, id);
            OpOutcome::Failed { code: Some(5), message: "its disk is not there".into() }
        }
        (_, PlannedOutcome::Late) => OpOutcome::Failed { code: None, message: "the right to start has ended".into() },
        (
            OpAction::Probe | OpAction::Monitor,
            PlannedOutcome::Succeeds | PlannedOutcome::ReportsRunning | PlannedOutcome::ReportsStopped,
        ) if op.cancelled => OpOutcome::Cancelled,
        (_, PlannedOutcome::ReportsRunning) => OpOutcome::Ok,
        // A probe notices that the processes of the service still exist.
        (OpAction::Probe, PlannedOutcome::ReportsStopped) if !is_address && kernel.is_running(id) => {
            OpOutcome::Failed {
                code: None,
                message: "its status does not report the service as running, but its processes still exist".into(),
            }
        }
        (_, PlannedOutcome::ReportsStopped | PlannedOutcome::CannotTell) => OpOutcome::NotRunning,
        (OpAction::Probe | OpAction::Monitor, PlannedOutcome::Succeeds) if kernel.is_running(id) => OpOutcome::Ok,
        (OpAction::Probe | OpAction::Monitor, PlannedOutcome::Succeeds) => OpOutcome::NotRunning,
        (OpAction::Start, PlannedOutcome::Succeeds) if is_address => {
            if op.cancelled {
                return OpOutcome::Cancelled;
            }
            if op.not_after.is_some_and(|limit| local_now > limit) {
                return OpOutcome::Failed { code: None, message: "the right to start has ended".into() };
            }
            kernel.running.insert(id.clone(), ActiveResource { spec: op.spec.clone(), expires });
            OpOutcome::Ok
        }
        (OpAction::Start, _) if op.cancelled => {
            if rng.chance(500) {
                kernel.remove(now, id);
            }
            OpOutcome::Cancelled
        }
        (OpAction::Start | OpAction::Notify, PlannedOutcome::Succeeds) => OpOutcome::Ok,
        (OpAction::Stop, PlannedOutcome::Succeeds) if !op.cancelled => {
            kernel.remove(now, id);
            OpOutcome::Ok
        }
        (_, _) if op.cancelled => OpOutcome::Cancelled,
        (OpAction::Start, PlannedOutcome::Fails { keeps_running }) => {
            if !keeps_running && !is_address {
                kernel.remove(now, id);
            }
            failed
        }
        (_, PlannedOutcome::Hangs) => OpOutcome::TimedOut { message: String::new() },
        _ => failed,
    }
}
