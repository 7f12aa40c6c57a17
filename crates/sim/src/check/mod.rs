//! The invariants of docs/internals/protocol.md, section 8, with one checker in each file. The checkers evaluate what
//! kernels, agents and power switches really do.

mod adoption;
mod agreement;
mod authentic;
mod availability;
mod bounds;
mod cause;
mod commands;
mod double_start;
mod evidence;
mod failed_stop;
mod failover_time;
mod fence_loop;
mod gap;
mod isolated;
mod liveness;
mod lost_write;
mod moves;
mod needless_reset;
mod obligations;
mod one_owner;
mod order;
mod outage_record;
mod overlap;
mod overlap_meter;
mod premature;
mod quarantine;
mod restart;
mod rollback;
mod stale_data;
mod status;
mod survivor;
mod takeover;
mod witness;

pub use liveness::health_problem;
pub(crate) use obligations::unmet_obligation;

use crate::act::Act;
use crate::agent::RunningOp;
use crate::site::Site;
use hearth_api::{Reply, Status};
use hearth_controller::Event;
use hearth_types::{OpAction, OpOutcome, ResourceId, ResourceSpec, Timestamp};
use std::time::Duration;

/// The number of violations after which a run ends, because more would add no information.
pub(crate) const VIOLATIONS_MAX: usize = 20;

/// A broken invariant.
#[derive(Clone, Debug, PartialEq)]
pub struct Violation {
    /// The real time at which the violation was detected.
    pub at: Timestamp,
    /// The name of the checker that detected the violation.
    pub checker: &'static str,
    /// The description of the violation.
    pub text: String,
}

/// An occurrence that is shown to the checkers.
pub enum Observation<'a> {
    /// A fault or command is about to take effect.
    Act(&'a Act),
    /// A daemon has emitted an event.
    Event {
        /// The daemon's node.
        node: usize,
        /// The emitted event.
        event: &'a Event,
    },
    /// A daemon has requested an operation, which has had no effect yet.
    OpStarted {
        /// The daemon's node.
        node: usize,
        /// The requested action.
        action: OpAction,
        /// The resource that is acted on.
        spec: &'a ResourceSpec,
    },
    /// An operation has ended, whether or not its daemon is still running.
    OpEnded {
        /// The node on which the operation ran.
        node: usize,
        /// The operation that has ended.
        op: &'a RunningOp,
        /// The result that the agent reported.
        outcome: &'a OpOutcome,
    },
    /// A replayed packet has arrived while no deadline was due.
    Replayed {
        /// The receiving node.
        node: usize,
        /// The node's status before the packet.
        before: &'a Status,
        /// The node's status after the packet.
        after: &'a Status,
    },
    /// A daemon has handled one input.
    Outputs {
        /// The daemon's node.
        node: usize,
        /// The number of outputs.
        count: usize,
        /// True if any of those outputs is a write. The driver performs all writes of an input as one.
        has_write: bool,
    },
    /// A daemon was woken by its own deadline.
    Deadline {
        /// The daemon's node.
        node: usize,
    },
    /// A daemon has sent a command to a fence device, which has not acted yet.
    FenceRequested {
        /// The node that sent the command.
        node: usize,
        /// The node that will be fenced.
        target: usize,
    },
    /// A power switch carries out a fence command on a node that has power.
    SwitchedOff {
        /// The node that is switched off.
        node: usize,
    },
    /// A watchdog is checked for expiry.
    WatchdogChecked {
        /// The watchdog's node.
        node: usize,
        /// True if the watchdog is about to reset the node.
        resets: bool,
    },
    /// A daemon has given its last reply to a command.
    Answered {
        /// The key of the command in [`Site::commands`].
        token: u64,
        /// The daemon's reply.
        reply: &'a Reply,
    },
    /// A provider has accepted a node's request for an address.
    AddressRequested {
        /// The node that made the request.
        node: usize,
        /// The virtual IP.
        resource: &'a ResourceId,
    },
    /// A database server has become a primary.
    Promoted {
        /// The server's node.
        node: usize,
        /// The stamp with which the server was started.
        stamp: hearth_types::replication::DataStamp,
    },
    /// A primary has acknowledged a write to its client.
    Acknowledged {
        /// The primary's node.
        node: usize,
        /// The index of the write in the primary's log.
        index: usize,
    },
    /// A write has become durable.
    Written {
        /// The node whose disk was written.
        node: usize,
    },
}

/// The sink through which a checker reports violations.
pub struct ViolationReporter<'a> {
    at: Timestamp,
    checker: &'static str,
    violations: &'a mut Vec<Violation>,
}

impl ViolationReporter<'_> {
    /// Reports a violation, unless the run already has the maximum number.
    pub fn report(&mut self, text: String) {
        if self.violations.len() < VIOLATIONS_MAX {
            self.violations.push(Violation { at: self.at, checker: self.checker, text });
        }
    }
}

/// The cloning of a boxed checker, which is needed to fork a world.
pub trait ForkChecker {
    /// Returns a copy of this checker with the same state.
    fn fork(&self) -> Box<dyn Checker>;
}

impl<T: Checker + Clone + 'static> ForkChecker for T {
    fn fork(&self) -> Box<dyn Checker> {
        Box::new(self.clone())
    }
}

/// A checker for one invariant.
pub trait Checker: ForkChecker + Send {
    /// Returns the name under which violations are reported.
    fn name(&self) -> &'static str;

    /// Handles an observation. `Outputs` and `Deadline` are shown only if [`Checker::observes_inputs`] returns true.
    fn observe(&mut self, _site: &Site, _observation: &Observation<'_>, _reporter: &mut ViolationReporter<'_>) {}

    /// Checks the interval from now to `until`, in which only address gates can expire. It is called only in unusual
    /// states: a resource runs twice, nodes are separated, or a daemon is absent.
    fn on_time_passing(&mut self, _site: &Site, _until: Timestamp, _reporter: &mut ViolationReporter<'_>) {}

    /// Runs the checks that are possible only at the end of a run.
    fn finish(&mut self, _site: &Site, _reporter: &mut ViolationReporter<'_>) {}

    /// Returns true if the checker must observe every input.
    fn observes_inputs(&self) -> bool {
        false
    }
}

/// All checkers of one world.
pub struct Checkers {
    checkers: Vec<Box<dyn Checker>>,
    input_observers: Vec<usize>,
    gap: gap::GapMeter,
    overlap: overlap_meter::OverlapMeter,
}

impl Checkers {
    /// Returns a checker for every invariant.
    pub fn all() -> Checkers {
        let checkers: Vec<Box<dyn Checker>> = vec![
            Box::<one_owner::OneOwnerChecker>::default(),
            Box::<stale_data::StaleDataChecker>::default(),
            Box::<failover_time::FailoverTimeChecker>::default(),
            Box::<takeover::TakeoverChecker>::default(),
            Box::<isolated::IsolatedOwnerChecker>::default(),
            Box::<agreement::AgreementChecker>::default(),
            Box::<authentic::ReplayChecker>::default(),
            Box::<order::GroupOrderChecker>::default(),
            Box::<moves::MoveLimitChecker>::default(),
            Box::<double_start::DoubleStartChecker>::default(),
            Box::<bounds::BoundsChecker>::default(),
            Box::<cause::CauseChecker>::default(),
            Box::<overlap::OverlapReportChecker>::default(),
            Box::<status::StatusChecker>::default(),
            Box::<rollback::RollbackChecker>::default(),
            Box::<fence_loop::FenceLoopChecker>::default(),
            Box::<needless_reset::NeedlessResetChecker>::default(),
            Box::<witness::WitnessChecker>::default(),
            Box::<failed_stop::FailedStopChecker>::default(),
            Box::<quarantine::QuarantineChecker>::default(),
            Box::<availability::AvailabilityChecker>::default(),
            Box::<evidence::IgnoredEvidenceChecker>::default(),
            Box::<restart::NeedlessRestartChecker>::default(),
            Box::<survivor::MutualFencingChecker>::default(),
            Box::<obligations::ObligationChecker>::default(),
            Box::<commands::CommandChecker>::default(),
            Box::<premature::PrematureActionChecker>::default(),
            Box::<adoption::AdoptionChecker>::default(),
            Box::<outage_record::OutageRecordChecker>::default(),
            Box::<lost_write::LostWriteChecker>::default(),
        ];
        Checkers::new(checkers)
    }

    /// Returns the checkers with these names.
    pub(crate) fn with_names(names: &[&str]) -> Checkers {
        let mut checkers = Checkers::all().checkers;
        checkers.retain(|checker| names.contains(&checker.name()));
        Checkers::new(checkers)
    }

    fn new(checkers: Vec<Box<dyn Checker>>) -> Checkers {
        let input_observers = (0..checkers.len()).filter(|index| checkers[*index].observes_inputs()).collect();
        Checkers {
            checkers,
            input_observers,
            gap: gap::GapMeter::default(),
            overlap: overlap_meter::OverlapMeter::default(),
        }
    }

    /// Returns a copy of all checkers with their current state.
    pub(crate) fn fork(&self) -> Checkers {
        Checkers {
            checkers: self.checkers.iter().map(|checker| checker.fork()).collect(),
            input_observers: self.input_observers.clone(),
            gap: self.gap.clone(),
            overlap: self.overlap.clone(),
        }
    }

    pub(crate) fn observe(&mut self, site: &Site, observation: &Observation<'_>, violations: &mut Vec<Violation>) {
        if matches!(observation, Observation::Outputs { .. } | Observation::Deadline { .. }) {
            for index in &self.input_observers {
                let checker = &mut self.checkers[*index];
                let mut reporter = ViolationReporter { at: site.now, checker: checker.name(), violations };
                checker.observe(site, observation, &mut reporter);
            }
            return;
        }

        for checker in &mut self.checkers {
            let mut reporter = ViolationReporter { at: site.now, checker: checker.name(), violations };
            checker.observe(site, observation, &mut reporter);
        }
    }

    pub(crate) fn on_time_passing(&mut self, site: &Site, until: Timestamp, violations: &mut Vec<Violation>) {
        self.gap.on_time_passing(site, until);
        self.overlap.on_time_passing(site, until);
        for checker in &mut self.checkers {
            let mut reporter = ViolationReporter { at: site.now, checker: checker.name(), violations };
            checker.on_time_passing(site, until, &mut reporter);
        }
    }

    pub(crate) fn finish(&mut self, site: &Site, violations: &mut Vec<Violation>) {
        for checker in &mut self.checkers {
            let mut reporter = ViolationReporter { at: site.now, checker: checker.name(), violations };
            checker.finish(site, &mut reporter);
        }
    }

    /// Returns true if gaps are being measured, so that the checkers must always see the passing of time.
    pub(crate) fn is_measuring_gaps(&self) -> bool {
        self.gap.is_measuring()
    }

    pub(crate) fn measure_gaps(&mut self, now: Timestamp, resource: ResourceId) {
        self.gap.start(now, resource);
    }

    pub(crate) fn overlap_time(&self) -> Duration {
        self.overlap.total()
    }

    pub(crate) fn longest_gap(&self, now: Timestamp) -> Duration {
        self.gap.longest_gap(now)
    }
}
