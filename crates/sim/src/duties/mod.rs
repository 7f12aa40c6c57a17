//! The driver's work beside resources: node checks, hooks, providers and anycast addresses.
//!
//! The decisions come from `hearth_duties`, as in the daemon. This module simulates the programs, and polls for what is due.

mod addresses;
mod checks;
mod hooks;

use crate::act::ProgramMode;
use crate::layout::ms;
use crate::queue::What;
use crate::world::World;
use checks::CheckRunner;
use hearth_controller::{AddressDuties, HookState, Output};
use hearth_duties::hooks::Entry;
use hearth_types::Timestamp;
use std::collections::BTreeMap;
use std::time::Duration;

/// The interval at which a driver looks for work.
const POLL: Duration = ms(25);

/// The real state of the programs that a node's driver runs. It outlasts the daemon.
#[derive(Clone, Debug, Default)]
pub struct Programs {
    /// The checks that fail, each with the time since when.
    pub failing_checks: BTreeMap<String, Timestamp>,
    /// The behaviour of the provider's program.
    pub provider: ProgramMode,
    /// Whether that has ever been anything but [`ProgramMode::Works`].
    pub provider_has_failed: bool,
    /// The behaviour of the hooks.
    pub hook: ProgramMode,
    /// The last call since the boot, by program and group name; `None` if it has failed.
    pub hook_states: BTreeMap<(String, String), Option<HookState>>,
    /// `hooks.json` in the run directory.
    pub(crate) hooks_in_run: Option<Vec<Entry>>,
    /// `hooks.json` in the state directory.
    pub(crate) hooks_on_disk: Vec<Entry>,
}

impl Programs {
    pub(crate) fn lose_power(&mut self) {
        self.hook_states.clear();
        self.hooks_in_run = None;
    }
}

/// The state of one daemon's driver.
#[derive(Clone, Debug, Default)]
pub struct Driver {
    /// Whether the duties must be computed again.
    is_stale: bool,
    duties: AddressDuties,
    checks: BTreeMap<String, CheckRunner>,
    hooks: hooks::Worker,
    addresses: addresses::Worker,
}

impl Driver {
    /// Notes the outputs of one input, before any of them is carried out.
    pub(crate) fn on_outputs(&mut self, outputs: &[Output]) {
        self.is_stale |= outputs.iter().any(AddressDuties::may_change_with);
    }
}

impl World {
    /// Starts the driver of a new daemon.
    pub(crate) fn start_duties(&mut self, node: usize) {
        if self.site.layout.has_duties() {
            self.site.machines[node].driver.is_stale = true;
            self.open_hooks(node);
            self.push(POLL, What::Duties { node, run: self.site.machines[node].run });
        }
    }

    /// Makes the driver follow files that its daemon is about to load.
    pub(crate) fn reconfigure_duties(&mut self, node: usize) {
        let machine = &mut self.site.machines[node];
        machine.driver.is_stale = true;
        machine.driver.hooks.push(hearth_duties::hooks::Change::Configured(Entry::all_of(&machine.config)));
    }

    /// Carries out an output that concerns the driver's duties, and ignores any other.
    pub(crate) fn execute_duty(&mut self, node: usize, output: &Output) {
        let (now, mutant) = (self.site.now, self.site.mutant);
        let driver = &mut self.site.machines[node].driver;
        match output {
            Output::RunChecks { checks } => {
                driver.checks.retain(|name, runner| checks.get(name) == Some(&runner.schedule));
                for (name, schedule) in checks {
                    driver.checks.entry(name.clone()).or_insert_with(|| CheckRunner::new(*schedule, now));
                }
            }
            Output::Notify(_) | Output::MembersStopped(_) => driver.hooks.on_output(output, mutant),
            Output::StartOp(_) | Output::GateTick { .. } => driver.addresses.on_output(output),
            Output::Halt { .. } if self.site.layout.has_duties() => {
                self.refresh_duties(node);
                self.finish_hooks(node);
            }
            _ => {}
        }
    }

    pub(crate) fn on_duties_timer(&mut self, node: usize, run: u64) {
        let machine = &self.site.machines[node];
        if machine.run != run || machine.controller.is_none() {
            return;
        }
        self.push(POLL, What::Duties { node, run });
        let steps =
            [World::refresh_duties, World::run_checks, World::call_providers, World::serve_anycast, World::call_hooks];
        for step in steps {
            // A report of the previous step may have ended the daemon.
            if self.site.machines[node].awake() {
                step(self, node);
            }
        }
    }

    fn refresh_duties(&mut self, node: usize) {
        let machine = &mut self.site.machines[node];
        let Some(controller) = machine.controller.as_ref().filter(|_| machine.driver.is_stale) else { return };
        (machine.driver.duties, machine.driver.is_stale) = (controller.address_duties(), false);
        self.update_addresses(node);
    }
}
