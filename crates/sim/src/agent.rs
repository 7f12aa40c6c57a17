//! Agents: how long an operation takes, how it ends, what it leaves behind.

use crate::kernel::{Active, Kernel};
use crate::layout::{ms, us};
use crate::rng::Rng;
use hearth_types::{OpAction, OpId, OpOptions, OpOutcome, ResourceId, ResourceSpec, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

/// What is wrong with one agent on one machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flaw {
    /// Its start fails; nothing runs afterwards.
    FailStart,
    /// Its stop fails; it runs on.
    FailStop,
    /// Its start hangs until it is killed.
    HangStart,
    /// Its stop hangs until it is killed; it runs on.
    HangStop,
    /// Its stop does nothing: what it left is killed after 400 ms.
    KillStop,
    /// Every operation takes 400 ms.
    Slow,
    /// What it would run, or its disk, is not on that machine.
    Missing,
    /// Its status says that it runs, whatever is true.
    SaysRunning,
    /// Its status says that it does not run, whatever is true.
    SaysStopped,
}

/// How an operation will end if nobody interferes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// As it should.
    Well,
    /// It says no; what it left is there or not.
    Fails {
        /// Whether it runs afterwards.
        left: bool,
    },
    /// Not before it is killed.
    Hangs,
    /// It says that there is nothing to run, unless it runs.
    Missing,
    /// It is not begun: the right to start has ended.
    Late,
    /// A look that says that it runs, whatever is true.
    Affirms,
    /// A look that says that it does not run, whatever is true.
    Denies,
}

/// One operation under way.
#[derive(Clone, Debug)]
pub struct LiveOp {
    /// Run of the daemon that ordered it.
    pub run: u64,
    /// Its number there.
    pub id: OpId,
    /// What.
    pub action: OpAction,
    /// Of which resource.
    pub spec: ResourceSpec,
    /// Since when, in true time.
    pub began: Timestamp,
    /// The settings that came with the request.
    pub options: OpOptions,
    /// Kernel lifetime to set.
    pub lifetime: Option<Duration>,
    /// End of the right to start, on the machine's clock.
    pub not_after: Option<Timestamp>,
    /// How it will end.
    pub fate: Fate,
    /// It was told to end.
    pub cancelled: bool,
}

/// The agents of one machine.
#[derive(Clone, Debug, Default)]
pub struct Agents {
    /// Chance in a thousand that an operation fails or hangs.
    pub trouble: u64,
    /// What is wrong with one of them.
    pub flaws: BTreeMap<ResourceId, Flaw>,
    /// What was started or stopped here since the machine has power: from then on it is known whether its status is right.
    pub tried: BTreeSet<ResourceId>,
    /// The resources whose last stop since the boot has failed.
    pub failed_stops: BTreeSet<ResourceId>,
    /// A broken node (mutant): a status counts whatever that has shown.
    pub believes: bool,
    /// The OCF services whose start fails, by primitive.
    pub unstartable: BTreeSet<String>,
    /// The OCF services that have set a promotion score, by primitive.
    pub scored: BTreeSet<String>,
    /// The finished operations whose repetition by the driver was cancelled, with the run of their daemon.
    pub unwatched: BTreeSet<(u64, OpId)>,
}

impl Agents {
    /// What will become of an operation, and how long it takes.
    pub fn fate(
        &mut self,
        rng: &mut Rng,
        action: OpAction,
        spec: &ResourceSpec,
        timeout: Duration,
    ) -> (Fate, Duration) {
        let native = spec.address().is_some();
        let flaw = self.flaws.get(&spec.id).copied();
        if matches!(action, OpAction::Start | OpAction::Stop) {
            self.tried.insert(spec.id.clone());
        }
        let unproven = self.believes || !self.tried.contains(&spec.id);
        let fate = match (flaw, action) {
            (Some(Flaw::SaysRunning), OpAction::Probe | OpAction::Monitor) if unproven => Fate::Affirms,
            // Right after its start it was right: it has become wrong since.
            (Some(Flaw::SaysStopped), OpAction::Probe | OpAction::Monitor) => Fate::Denies,
            (Some(Flaw::FailStart), OpAction::Start) => Fate::Fails { left: false },
            (Some(Flaw::FailStop), OpAction::Stop) => Fate::Fails { left: true },
            (Some(Flaw::Missing), OpAction::Start | OpAction::Probe) => Fate::Missing,
            (Some(Flaw::HangStart), OpAction::Start) | (Some(Flaw::HangStop), OpAction::Stop) => Fate::Hangs,
            _ => match rng.below(1000) {
                roll if roll >= self.trouble => Fate::Well,
                roll if roll % 4 == 0 && !native => Fate::Hangs,
                roll => Fate::Fails { left: roll % 2 == 0 },
            },
        };
        let span = match (fate, action) {
            (Fate::Hangs, _) => timeout,
            _ if flaw == Some(Flaw::Slow) => ms(400),
            (_, OpAction::Stop) if flaw == Some(Flaw::KillStop) => ms(400),
            (_, OpAction::Probe | OpAction::Monitor) => rng.span(us(200), ms(if native { 2 } else { 30 })),
            _ => rng.span(us(500), ms(if native { 3 } else { 150 })),
        };
        (fate, span)
    }

    /// What a look at the kernel's addresses says of one that it does not see as it is.
    pub fn lie(&self, resource: &ResourceId) -> Option<OpOutcome> {
        resource.as_str().parse::<IpAddr>().ok()?;
        match self.flaws.get(resource)? {
            Flaw::SaysRunning => Some(OpOutcome::Ok),
            Flaw::SaysStopped => Some(OpOutcome::NotRunning),
            _ => None,
        }
    }
}

/// What an operation does when it ends, and what its agent says. `local` is the machine's clock; `expires` the end of
/// the lifetime that an address would get now.
pub fn end(
    kernel: &mut Kernel,
    now: Timestamp,
    local: Timestamp,
    op: &LiveOp,
    expires: Option<Timestamp>,
    rng: &mut Rng,
) -> OpOutcome {
    let id = &op.spec.id;
    let failed = OpOutcome::Failed { code: Some(1), message: "told to fail".into() };
    let address = op.spec.address().is_some();
    match (op.action, op.fate) {
        (OpAction::Probe, Fate::Missing) if kernel.runs(id) => OpOutcome::Ok,
        (_, Fate::Missing) => {
            kernel.remove(now, id);
            OpOutcome::Failed { code: Some(5), message: "its disk is not there".into() }
        }
        (_, Fate::Late) => OpOutcome::Failed { code: None, message: "the right to start has ended".into() },
        (OpAction::Probe | OpAction::Monitor, Fate::Well | Fate::Affirms | Fate::Denies) if op.cancelled => {
            OpOutcome::Cancelled
        }
        (_, Fate::Affirms) => OpOutcome::Ok,
        // Its processes are there, and who comes anew sees them.
        (OpAction::Probe, Fate::Denies) if !address && kernel.runs(id) => OpOutcome::Failed {
            code: None,
            message: "its status does not report the service as running, but its processes still exist".into(),
        },
        (_, Fate::Denies) => OpOutcome::NotRunning,
        (OpAction::Probe | OpAction::Monitor, Fate::Well) if kernel.runs(id) => OpOutcome::Ok,
        (OpAction::Probe | OpAction::Monitor, Fate::Well) => OpOutcome::NotRunning,
        (OpAction::Start, Fate::Well) if address => {
            if op.cancelled {
                return OpOutcome::Cancelled;
            }
            if op.not_after.is_some_and(|limit| local > limit) {
                return OpOutcome::Failed { code: None, message: "the right to start has ended".into() };
            }
            kernel.running.insert(id.clone(), Active { spec: op.spec.clone(), expires });
            OpOutcome::Ok
        }
        (OpAction::Start, _) if op.cancelled => {
            if rng.chance(500) {
                kernel.remove(now, id);
            }
            OpOutcome::Cancelled
        }
        (OpAction::Start | OpAction::Notify, Fate::Well) => OpOutcome::Ok,
        (OpAction::Stop, Fate::Well) if !op.cancelled => {
            kernel.remove(now, id);
            OpOutcome::Ok
        }
        (_, _) if op.cancelled => OpOutcome::Cancelled,
        (OpAction::Start, Fate::Fails { left }) => {
            if !left && !address {
                kernel.remove(now, id);
            }
            failed
        }
        (_, Fate::Hangs) => OpOutcome::TimedOut { message: String::new() },
        _ => failed,
    }
}
