//! The driver's work apart from resources: node checks, hooks, providers and anycast addresses.
//!
//! The decisions come from `hearth_duties`, as in the daemon. This module simulates the programs, and polls for what is due.

mod addresses;
pub(super) mod checks;
mod hooks;

use crate::duty_state::CheckRunner;
use crate::layout::ms;
use crate::queue::SimEvent;
use crate::world::Simulator;
use hearth_controller::Output;
use hearth_duties::hooks::HookEntry;
use std::time::Duration;

/// The interval at which a driver checks for due work.
const POLL_INTERVAL: Duration = ms(25);

impl Simulator {
    /// Starts the driver of a new daemon.
    pub(crate) fn start_duties(&mut self, node: usize) {
        if self.site.layout.has_duties() {
            self.site.hosts[node].driver.is_stale = true;
            self.open_hooks(node);
            self.schedule(POLL_INTERVAL, SimEvent::Duties { node, incarnation: self.site.hosts[node].incarnation });
        }
    }

    /// Updates the driver for the files that its daemon is about to load.
    pub(crate) fn reconfigure_duties(&mut self, node: usize) {
        let host = &mut self.site.hosts[node];
        host.driver.is_stale = true;
        host.driver.hooks.push(hearth_duties::hooks::HookChange::Configured(HookEntry::from_config(&host.config)));
    }

    /// Executes an output that concerns the driver's duties, and ignores any other.
    pub(crate) fn execute_duty(&mut self, node: usize, output: &Output) {
        let (now, mutant) = (self.site.now, self.site.mutant);
        let driver = &mut self.site.hosts[node].driver;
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

    pub(crate) fn on_duties_timer(&mut self, node: usize, incarnation: u64) {
        let host = &self.site.hosts[node];
        if host.incarnation != incarnation || host.controller.is_none() {
            return;
        }

        self.schedule(POLL_INTERVAL, SimEvent::Duties { node, incarnation });
        let steps = [
            Simulator::refresh_duties,
            Simulator::run_checks,
            Simulator::call_providers,
            Simulator::serve_anycast,
            Simulator::call_hooks,
        ];
        for step in steps {
            // The previous step may have sent an input that made the daemon exit.
            if self.site.hosts[node].is_responsive() {
                step(self, node);
            }
        }
    }

    fn refresh_duties(&mut self, node: usize) {
        let host = &mut self.site.hosts[node];
        let Some(controller) = host.controller.as_ref().filter(|_| host.driver.is_stale) else { return };
        (host.driver.duties, host.driver.is_stale) = (controller.address_duties(), false);
        self.update_addresses(node);
    }
}
