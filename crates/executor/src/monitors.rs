//! Schedules recurring monitors, and the probes of resources that should not be running.

use alloc::vec::Vec;
use core::time::Duration;
use hearth_model::graph::Operation;
use hearth_types::{OpAction, ResourceId, Timestamp};

use crate::local::{Local, State};
use crate::survey::{Intent, Survey};
use crate::{Executor, ExecutorOutput};

impl Executor {
    pub(crate) fn monitor(&mut self, now: Timestamp, id: &ResourceId, survey: &Survey, out: &mut Vec<ExecutorOutput>) {
        let is_paused = survey.intent(id) == Intent::Rest && !self.is_only_monitored(id);
        let Some(it) = self.resources.get_mut(id) else { return };
        if it.state != State::Running || it.op.is_some() || is_paused || survey.must_stop(id) {
            return;
        }
        it.schedule_explicit_monitors(now);
        let first = || it.monitor_at.or_else(|| it.first_monitor(id, now));
        let Some(due) = (if it.unwatched { Some(now) } else { first() }) else { return };
        it.monitor_at = Some(due);
        if due <= now && !survey.probing {
            let spec = it.to_stop();
            self.order(id, OpAction::Monitor, spec, out);
        }
    }

    /// What should not run here is looked for too, so that what somebody started by hand, or what came up with the machine,
    /// is found while this daemon runs and not by the next one.
    pub(crate) fn look(&mut self, now: Timestamp, id: &ResourceId, survey: &Survey, out: &mut Vec<ExecutorOutput>) {
        let takes_part = self.kept && !self.stop_everything && !survey.probing;
        let is_probed = match survey.intent(id) {
            Intent::Stop => !self.is_spare_role(id) && !self.is_unmonitored(id) && !self.ignores_failed_stop(id),
            Intent::Rest => self.is_only_monitored(id),
            Intent::Run | Intent::Leave => false,
        };
        let is_probed = is_probed && !self.resources.get(id).is_some_and(|it| self.is_undiscovered(it));
        let Some(it) = self.resources.get_mut(id) else { return };
        let idle = it.state == State::Stopped && it.op.is_none() && it.retry_at <= now;
        if !takes_part || !idle || !is_probed {
            return;
        }
        let Some(due) = it.monitor_at.or_else(|| it.first_look(id, now)) else { return };
        it.monitor_at = Some(due);
        if due <= now {
            let spec = it.spec.clone();
            self.order(id, OpAction::Probe, spec, out);
        }
    }

    /// Returns true if the configuration forbids any recurring call of a resource's agent.
    pub(crate) fn is_unmonitored(&self, id: &ResourceId) -> bool {
        self.resources.get(id).is_some_and(|it| self.management(it) == hearth_model::graph::Management::Maintenance)
    }
}

impl Local {
    /// Gives each explicit monitor its first due time, unless it has one.
    fn schedule_explicit_monitors(&mut self, now: Timestamp) {
        let monitors = self.operations.explicit_monitors();
        if self.monitors_due.len() != monitors.len() {
            let first = |monitor: &Operation| match monitor.start_delay {
                Duration::ZERO => Local::within(monitor.interval, &self.spec.id, now),
                delay => now + delay,
            };
            self.monitors_due = monitors.iter().map(first).collect();
            self.monitor_at = self.monitors_due.iter().min().copied();
        }
    }

    fn next_monitor_index(&self) -> Option<usize> {
        (0..self.monitors_due.len()).min_by_key(|index| self.monitors_due[*index])
    }

    /// Returns the configured settings for an operation. For a monitor they are those of the one that is due first.
    pub(crate) fn settings(&self, action: OpAction) -> Option<&Operation> {
        match action {
            OpAction::Monitor => self.operations.explicit_monitors().get(self.next_monitor_index()?),
            _ => self.operations.of(action),
        }
    }

    /// Schedules the next monitor after one has ended.
    pub(crate) fn reschedule_monitor(&mut self, now: Timestamp) {
        let interval = self.settings(OpAction::Monitor).map(|monitor| monitor.interval);
        if let Some((index, interval)) = self.next_monitor_index().zip(interval) {
            self.monitors_due[index] = now + interval;
        }
        let explicit = self.monitors_due.iter().min().copied();
        self.monitor_at = explicit.or(self.spec.monitor.map(|period| now + period));
    }

    /// Returns true while `start-delay` forbids every monitor.
    pub(crate) fn is_within_start_delay(&self, now: Timestamp) -> bool {
        let delay = self.operations.explicit_monitors().iter().map(|monitor| monitor.start_delay).min();
        self.state == State::Running && self.started_at.zip(delay).is_some_and(|(at, delay)| now < at + delay)
    }
}
