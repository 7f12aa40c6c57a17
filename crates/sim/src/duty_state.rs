//! The state of a driver's node checks, hooks, providers and anycast addresses, and of the programs that they call.

use crate::Mutant;
use crate::act::ProgramMode;
use hearth_controller::{AddressDuties, HookState, Output};
use hearth_duties::anycast::{AnycastLine, AnycastSelector, Loopback};
use hearth_duties::hooks::{HookChange, HookEntry, HookTable};
use hearth_duties::provider::{NewAddresses, ProviderClient};
use hearth_types::address::AddressLocation;
use hearth_types::resource::check::{CheckSchedule, Hysteresis};
use hearth_types::{AddressSpec, ResourceId, Timestamp};
use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::time::Duration;

/// The real state of the programs that a node's driver runs. It outlasts the daemon.
#[derive(Clone, Debug, Default)]
pub struct ExternalPrograms {
    /// The checks that fail, each with the time at which it began to fail.
    pub failing_checks: BTreeMap<String, Timestamp>,
    /// The behaviour of the provider's program.
    pub provider: ProgramMode,
    /// True if the provider's program has ever had a mode other than [`ProgramMode::Works`].
    pub provider_has_failed: bool,
    /// The behaviour of the hooks.
    pub hook: ProgramMode,
    /// The last call since the boot, by program and group name; `None` if it has failed.
    pub hook_states: BTreeMap<(String, String), Option<HookState>>,
    /// The contents of `hooks.json` in the run directory, which is lost at a reboot.
    pub(crate) hooks_in_run: Option<Vec<HookEntry>>,
    /// The contents of `hooks.json` in the state directory, which survives a reboot.
    pub(crate) hooks_on_disk: Vec<HookEntry>,
}

impl ExternalPrograms {
    pub(crate) fn lose_power(&mut self) {
        self.hook_states.clear();
        self.hooks_in_run = None;
    }
}

/// The state of one daemon's driver.
#[derive(Clone, Debug, Default)]
pub struct DutyDriver {
    /// True if the duties must be computed again.
    pub(crate) is_stale: bool,
    pub(crate) duties: AddressDuties,
    pub(crate) checks: BTreeMap<String, CheckRunner>,
    pub(crate) hooks: HookWorker,
    pub(crate) addresses: AddressWorker,
}

impl DutyDriver {
    /// Notes the outputs of one input, before any of them is executed.
    pub(crate) fn on_outputs(&mut self, outputs: &[Output]) {
        self.is_stale |= outputs.iter().any(AddressDuties::may_change_with);
    }
}

/// The driver's tasks for addresses.
#[derive(Clone, Debug, Default)]
pub(crate) struct AddressWorker {
    pub(crate) new_addresses: NewAddresses,
    /// The time until which the latest renewal keeps the address gate open, on the node's clock.
    pub(crate) lease_end: Timestamp,
    /// Each client, with the response to its call in progress. A call takes until the next poll.
    pub(crate) clients: BTreeMap<ResourceId, (ProviderClient, Option<ProviderResponse>)>,
    pub(crate) anycast_selector: AnycastSelector,
    pub(crate) anycast: BTreeMap<IpAddr, AnycastTask>,
}

impl AddressWorker {
    pub(super) fn on_output(&mut self, output: &Output) {
        match output {
            Output::StartOp(request) => self.new_addresses.on_operation(request),
            Output::GateTick { decided_at, hold, .. } => self.lease_end = *decided_at + *hold,
            _ => {}
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) enum ProviderResponse {
    Query(Result<AddressLocation, String>),
    Request(Result<(), String>),
}

#[derive(Clone, Debug)]
pub(crate) struct AnycastTask {
    pub(crate) line: AnycastLine,
    pub(crate) checks: Vec<CheckRunner>,
    pub(crate) renew_at: Timestamp,
}

/// The anycast addresses of one kernel, each with the end of its lifetime.
pub(crate) struct SimulatedLoopback<'a> {
    pub(crate) addresses: &'a mut BTreeMap<IpAddr, Timestamp>,
    pub(crate) now: Timestamp,
}

impl Loopback for SimulatedLoopback<'_> {
    fn has_address(&self, address: &AddressSpec) -> bool {
        self.addresses.get(&address.ip).is_some_and(|expires| *expires > self.now)
    }

    fn add(&mut self, address: &AddressSpec, lifetime: Duration) -> Result<(), String> {
        self.addresses.insert(address.ip, self.now + lifetime);
        Ok(())
    }

    fn withdraw(&mut self, address: &AddressSpec) -> Result<(), String> {
        self.addresses.remove(&address.ip);
        Ok(())
    }
}

/// The task that calls the hooks.
#[derive(Clone, Debug, Default)]
pub(crate) struct HookWorker {
    pub(crate) table: HookTable,
    pub(crate) changes: VecDeque<HookChange>,
    /// The call in progress: the index of its hook, whether it will succeed, and when it ends.
    pub(crate) call: Option<(usize, bool, Timestamp)>,
}

impl HookWorker {
    pub(super) fn push(&mut self, change: HookChange) {
        self.changes.push_back(change);
    }

    pub(super) fn on_output(&mut self, output: &Output, mutant: Option<Mutant>) {
        match output {
            Output::Notify(notification)
                if notification.state == HookState::Backup && mutant == Some(Mutant::SkipsBackupHooks) => {}
            Output::Notify(notification) => self.push(HookChange::State((**notification).clone())),
            Output::MembersStopped(members) => self.push(HookChange::Stopped(members.clone())),
            _ => {}
        }
    }
}

/// One check that a driver repeats.
#[derive(Clone, Debug)]
pub(crate) struct CheckRunner {
    pub(super) schedule: CheckSchedule,
    state: Hysteresis,
    due_at: Timestamp,
}

impl CheckRunner {
    pub(super) fn new(schedule: CheckSchedule, now: Timestamp) -> CheckRunner {
        CheckRunner { schedule, state: Hysteresis::new(schedule), due_at: now }
    }

    /// Runs the check if it is due. Returns the result only if it changes the check's state.
    pub(super) fn poll(
        &mut self,
        name: &str,
        programs: &ExternalPrograms,
        now: Timestamp,
    ) -> Option<Result<(), String>> {
        if now < self.due_at {
            return None;
        }
        self.due_at = now + self.schedule.interval;
        let passes = !programs.failing_checks.contains_key(name);
        self.state
            .record_result(passes, false)
            .then(|| if passes { Ok(()) } else { Err("it exited with 1".to_owned()) })
    }
}
