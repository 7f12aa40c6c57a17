//! Schedules recurring monitors, and the probes of resources that should not be running.

use alloc::vec::Vec;
use core::time::Duration;
use hearth_model::graph::{Action, Operation};
use hearth_types::{OpAction, ResourceId, Timestamp};

use crate::evaluation::{ResourceEvaluation, ResourceIntent};
use crate::local::{LocalResource, ResourcePhase};
use crate::{Executor, ExecutorOutput};

impl Executor {
    /// Returns true if a resource needs no further monitor. One whose stop cannot happen may keep running for a long time.
    pub(crate) fn is_about_to_stop(&self, id: &ResourceId, evaluation: &ResourceEvaluation) -> bool {
        let can_stop =
            || self.index.actions.pending(id, &self.local, Action::Stop).is_some_and(|stop| stop.is_possible);
        evaluation.must_stop(id) && (!self.has_lease || can_stop())
    }

    pub(crate) fn monitor_if_due(
        &mut self,
        now: Timestamp,
        id: &ResourceId,
        evaluation: &ResourceEvaluation,
        out: &mut Vec<ExecutorOutput>,
    ) {
        let is_paused = (evaluation.intent(id) == ResourceIntent::HandsOff && !self.is_only_monitored(id))
            || self.is_about_to_stop(id, evaluation);
        let Some(resource) = self.resources.get_mut(id) else { return };
        if resource.state != ResourcePhase::Running || resource.op.is_some() || is_paused {
            return;
        }

        resource.schedule_explicit_monitors(now);
        let first = || resource.monitor_at.or_else(|| resource.first_monitor_at(id, now));
        let Some(due) = (if resource.needs_monitor { Some(now) } else { first() }) else { return };
        resource.monitor_at = Some(due);
        if due <= now && !evaluation.probing {
            let spec = resource.active_spec();
            self.issue_operation(id, OpAction::Monitor, spec, out);
        }
    }

    /// Periodically probes a resource that should not be running here. An instance started by hand or at boot is then
    /// found by this daemon, and not only by the next one.
    pub(crate) fn reprobe_if_due(
        &mut self,
        now: Timestamp,
        id: &ResourceId,
        evaluation: &ResourceEvaluation,
        out: &mut Vec<ExecutorOutput>,
    ) {
        let may_probe = self.has_lease && !self.stop_everything && !evaluation.probing;
        let is_probed = match evaluation.intent(id) {
            ResourceIntent::Stop => {
                !self.is_redundant_role(id) && !self.is_unmonitored(id) && !self.ignores_failed_stop(id)
            }
            ResourceIntent::HandsOff => self.is_only_monitored(id),
            ResourceIntent::Run | ResourceIntent::Keep => false,
        };
        let is_probed = is_probed && !self.resources.get(id).is_some_and(|resource| self.is_probe_forbidden(resource));

        let Some(resource) = self.resources.get_mut(id) else { return };
        let is_idle = resource.state == ResourcePhase::Stopped && resource.op.is_none() && resource.retry_at <= now;
        if !may_probe || !is_idle || !is_probed {
            return;
        }

        let Some(due) = resource.monitor_at.or_else(|| resource.first_probe_at(id, now)) else { return };
        resource.monitor_at = Some(due);
        if due <= now {
            let spec = resource.spec.clone();
            self.issue_operation(id, OpAction::Probe, spec, out);
        }
    }

    /// Returns true if the configuration forbids any recurring call of a resource's agent.
    pub(crate) fn is_unmonitored(&self, id: &ResourceId) -> bool {
        self.resources
            .get(id)
            .is_some_and(|resource| self.management_mode(resource) == hearth_model::graph::Management::Maintenance)
    }
}

impl LocalResource {
    /// Schedules the first run of each explicitly configured monitor, unless they are already scheduled.
    fn schedule_explicit_monitors(&mut self, now: Timestamp) {
        let monitors = self.operations.explicit_monitors();
        if self.monitors_due.len() != monitors.len() {
            let first = |monitor: &Operation| match monitor.start_delay {
                Duration::ZERO => LocalResource::staggered_deadline(monitor.interval, &self.spec.id, now),
                delay => now + delay,
            };
            self.monitors_due = monitors.iter().map(first).collect();
            self.monitor_at = self.monitors_due.iter().min().copied();
        }
    }

    fn next_monitor_index(&self) -> Option<usize> {
        (0..self.monitors_due.len()).min_by_key(|index| self.monitors_due[*index])
    }

    /// Returns the configured `op` settings for an action. If several monitors are configured, returns the settings of
    /// the one that is due next.
    pub(crate) fn operation_settings(&self, action: OpAction) -> Option<&Operation> {
        match action {
            OpAction::Monitor => self.operations.explicit_monitors().get(self.next_monitor_index()?),
            _ => self.operations.get(action),
        }
    }

    /// Schedules the next monitor after a monitor has finished.
    pub(crate) fn reschedule_monitor(&mut self, now: Timestamp) {
        let interval = self.operation_settings(OpAction::Monitor).map(|monitor| monitor.interval);
        if let Some((index, interval)) = self.next_monitor_index().zip(interval) {
            self.monitors_due[index] = now + interval;
        }
        let explicit = self.monitors_due.iter().min().copied();
        self.monitor_at = explicit.or(self.spec.monitor.map(|period| now + period));
    }

    /// Returns true while `start-delay` forbids every monitor.
    pub(crate) fn is_within_start_delay(&self, now: Timestamp) -> bool {
        let delay = self.operations.explicit_monitors().iter().map(|monitor| monitor.start_delay).min();
        self.state == ResourcePhase::Running && self.started_at.zip(delay).is_some_and(|(at, delay)| now < at + delay)
    }
}
