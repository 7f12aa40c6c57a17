//! Monitors that the driver repeats by itself, as hearthd does for running and for stopped resources. The controller
//! does not request each one, and is notified only when the result changes.

use crate::agent::RunningOp;
use crate::crm::service::is_service;
use crate::layout::ms;
use crate::queue::{DriverMonitor, SimEvent};
use crate::world::Simulator;
use hearth_controller::Input;
use hearth_types::{OpAction, OpOutcome};
use std::sync::Arc;

impl Simulator {
    /// Starts to repeat a monitor or probe after an operation of the current daemon has ended. Returns false if the
    /// driver does not repeat any.
    pub(crate) fn start_driver_monitor(&mut self, node: usize, key: u64, op: &RunningOp, outcome: &OpOutcome) -> bool {
        let action = match (op.action, outcome) {
            (OpAction::Start | OpAction::Probe | OpAction::Monitor, OpOutcome::Ok) => OpAction::Monitor,
            (OpAction::Stop, OpOutcome::Ok) | (OpAction::Probe, OpOutcome::NotRunning) => OpAction::Probe,
            _ => return false,
        };

        let repeats = self.site.layout.driver_monitors && !op.options.explicit_monitors;
        let Some(period) = action.period(&op.spec).filter(|_| repeats) else { return false };
        self.site.driver_monitor_keys.insert((node, op.spec.id.clone()), key);
        let monitor = DriverMonitor {
            node,
            incarnation: op.incarnation,
            key,
            id: op.id,
            action,
            spec: Arc::new(op.spec.clone()),
        };
        self.schedule(period, SimEvent::DriverCheck(monitor));
        true
    }

    pub(crate) fn run_driver_monitor(&mut self, monitor: DriverMonitor) {
        let (host, id) = (&self.site.hosts[monitor.node], &monitor.spec.id);
        let is_newest = self.site.driver_monitor_keys.get(&(monitor.node, id.clone())) == Some(&monitor.key);
        // As in hearthd, every operation except a notification ends the recurring monitor.
        let interrupts = |op: &RunningOp| {
            op.incarnation == monitor.incarnation && op.spec.id == *id && op.action != OpAction::Notify
        };
        let is_busy = host.ops.values().any(interrupts);
        if host.incarnation != monitor.incarnation || !is_newest || is_busy {
            return;
        }
        if !host.is_unfrozen() {
            return self.schedule(ms(50), SimEvent::DriverCheck(monitor));
        }

        let is_running = match host.agents.false_address_status(id) {
            _ if is_service(&monitor.spec)
                && host.agents.cancelled_watches.contains(&(monitor.incarnation, monitor.id)) =>
            {
                return;
            }
            _ if is_service(&monitor.spec) => self.run_service_monitor(monitor.node, monitor.action, &monitor.spec),
            Some(outcome) => outcome == OpOutcome::Ok,
            None => host.kernel.is_running(id),
        };

        if is_running != (monitor.action == OpAction::Monitor) {
            let resource = id.clone();
            return self.feed_input(monitor.node, Input::ProcessExited { resource });
        }
        let period = monitor.action.period(&monitor.spec).unwrap_or_default().max(ms(50));
        self.schedule(period, SimEvent::DriverCheck(monitor));
    }
}
