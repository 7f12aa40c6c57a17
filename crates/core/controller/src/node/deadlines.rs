//! Computes the next deadline of a node from those of its components.

use crate::TimerKind;
use crate::admin::shutdown::shutdown_deadline;
use crate::node::Node;
use hearth_types::Timestamp;

impl Node {
    /// Computes the next deadline, and the time at which the idle mode ends.
    pub(super) fn update_deadlines(&mut self) {
        let idle_until = self.lease.expires_at().unwrap_or(Timestamp(u64::MAX));
        let mut earliest =
            EarliestDeadline { next: (self.cluster.next_keepalive_at(), TimerKind::Keepalive), idle_until };
        let (liveness, operation) =
            (self.cluster.members().next_deadline(), self.resources.executor().next_deadline().map(|(at, _)| at));
        let timing = &self.cluster.config().cluster.timing;

        earliest.add_routine(
            self.lease.next_extra_heartbeat_at(&self.cluster, &self.agreement, &self.fx),
            TimerKind::Keepalive,
        );
        earliest.add_routine(liveness, TimerKind::Silence);
        let (grace, lease, deadping) = (timing.carrier_grace, timing.lease(), timing.deadping);
        earliest.add_evaluation(
            self.cluster.connectivity().next_deadline(self.cluster.last_wake_at(), grace, lease, deadping),
            TimerKind::Silence,
        );
        earliest.add_evaluation(self.dc.next_deadline(&self.cluster), TimerKind::Silence);
        let probing = crate::fencing::turns::probing_begins_at(&self.cluster);
        earliest.add_evaluation(probing.filter(|at| *at > self.cluster.last_wake_at()), TimerKind::Silence);
        earliest.add_evaluation(
            self.epoch.next_deadline(self.cluster.last_wake_at(), self.cluster.quiet_period()),
            TimerKind::Silence,
        );
        earliest.add_routine(self.lease.next_deadline(self.cluster.last_wake_at()), TimerKind::Keepalive);
        earliest.add_routine(operation, TimerKind::Operation);

        earliest.add_evaluation(self.requests.next_deadline(), TimerKind::Operation);
        earliest.add_evaluation(self.fencing.next_deadline(self.cluster.last_wake_at()), TimerKind::Operation);
        earliest.add_evaluation(self.fx.alerts.next_deadline(self.cluster.last_wake_at()), TimerKind::Operation);
        earliest.add_evaluation(self.node_changes.next_deadline(&self.cluster), TimerKind::Operation);
        earliest.add_evaluation(self.verifier.map(|verifier| verifier.next_check_at), TimerKind::Operation);
        earliest.add_evaluation(self.outages.next_deadline(), TimerKind::Operation);
        earliest.add_evaluation(self.review_deadline(), TimerKind::Operation);
        earliest.add_evaluation(self.merger.next_deadline(), TimerKind::Operation);
        earliest.add_evaluation(shutdown_deadline(&self.cluster), TimerKind::Operation);
        earliest.add_evaluation(self.lease.self_reset().self_fence_deadline(&self.cluster), TimerKind::Operation);
        earliest.add_evaluation(self.cluster.disk_deadline(), TimerKind::Log);
        earliest.add_evaluation(self.dc.failure_deadline(&self.cluster), TimerKind::Operation);
        earliest.add_evaluation(self.resources.attributes().next_deadline(&self.cluster), TimerKind::Log);
        earliest.add_evaluation(self.resources.replication().next_deadline(), TimerKind::Log);
        earliest.add_evaluation(self.resources.node_check_deadline(&self.cluster), TimerKind::Operation);
        earliest.add_evaluation(self.resources.blocked_deadline(self.cluster.last_wake_at()), TimerKind::Operation);

        // While the replicated log has no work, it needs no deadline of its own, and is ticked along with the
        // heartbeats.
        let without_dc = !self.cluster.replica().has_dc() && !self.cluster.replica().is_learner();
        let is_electing = self.cluster.is_majority_mode() && self.agreement.without_dc_since().is_some();
        let is_log_busy = self.cluster.replica().has_undecided_entries() || without_dc || is_electing;
        earliest.add_evaluation(is_log_busy.then(|| self.agreement.next_tick_at()), TimerKind::Log);
        for channel in self.agreement.channels().values() {
            earliest.add_evaluation(channel.next_deadline(), TimerKind::Log);
        }

        self.next_deadline = earliest.next;
        self.idle.set_idle_until(liveness.map_or(earliest.idle_until, |at| at.min(earliest.idle_until)));
    }
}

/// Accumulates the earliest of several deadlines, and the earliest one that ends the idle mode.
struct EarliestDeadline {
    next: (Timestamp, TimerKind),
    idle_until: Timestamp,
}

impl EarliestDeadline {
    /// Adds a deadline for work that an idle node also does.
    fn add_routine(&mut self, at: Option<Timestamp>, kind: TimerKind) {
        if let Some(at) = at.filter(|at| *at < self.next.0) {
            self.next = (at, kind);
        }
    }

    /// Adds a deadline that requires a full evaluation, and therefore ends the idle mode.
    fn add_evaluation(&mut self, at: Option<Timestamp>, kind: TimerKind) {
        self.idle_until = at.map_or(self.idle_until, |at| at.min(self.idle_until));
        self.add_routine(at, kind);
    }
}
