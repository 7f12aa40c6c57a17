//! The driver of the simulated database. It follows the duties of its daemon, and ends with that daemon.

use crate::agent::{PlannedOutcome, RunningOp};
use crate::check::Observation;
use crate::kernel::ActiveResource;
use crate::layout::{Layout, ms};
use crate::{Mutant, Simulator};
use hearth_controller::{Input, Output};
use hearth_types::replication::{
    PrimaryDuty, ReplicaDuty, ReplicaProgress, ReplicationDuty, ReplicationReport, ServerState,
};
use hearth_types::{NodeName, OpAction, OpOutcome, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// The time for which a start waits for the duty of the primary. As in the real driver, this is five deadtimes.
const DUTY_TIMEOUT: Duration = ms(2500);

/// The memory of a driver.
#[derive(Clone, Default)]
pub(crate) struct Driver {
    pub(crate) duty: Option<ReplicationDuty>,
    next_step_at: Timestamp,
    last_report: Option<ReplicationReport>,
    /// The report that is on its way to the daemon, which may change the duty meanwhile.
    report_in_transit: Option<ReplicationReport>,
    /// The revision whose wait list the server has loaded, and the length of the log at that time.
    catch_up_target: Option<(u64, usize)>,
    /// For each replica, the length of the log that it should reach, and the time at which that was set.
    progress: BTreeMap<usize, (usize, Timestamp)>,
}

impl Driver {
    /// Returns the primary if the driver has reported that its data cannot follow that node.
    pub(crate) fn rebuild_source(&self, layout: &Layout) -> Option<usize> {
        let Some(ReplicationDuty::Follow(duty)) = &self.duty else { return None };
        self.last_report.as_ref().filter(|report| report.state == ServerState::NeedsRebuild)?;
        layout.node(duty.primary.as_str())
    }
}

impl Simulator {
    /// Executes an output that concerns the driver, and ignores any other.
    pub(crate) fn command_database_driver(&mut self, node: usize, output: &Output) {
        let Some(server) = self.site.servers.get_mut(node) else { return };
        match (output, &server.driver.duty) {
            (Output::Replicate { duty, .. }, _) => {
                (server.driver.duty, server.driver.last_report) = (Some((**duty).clone()), None);
            }
            (
                Output::Halt { .. },
                Some(ReplicationDuty::Follow(_) | ReplicationDuty::Stop | ReplicationDuty::Release),
            ) => server.upstream = None,
            _ => {}
        }
    }

    /// Returns true if an operation cannot end yet, because its host is frozen, or because a start lacks its duty.
    pub(crate) fn is_database_op_waiting(&self, node: usize, op: &RunningOp) -> bool {
        let host = &self.site.hosts[node];
        let has_duty = || matches!(self.site.servers[node].driver.duty, Some(ReplicationDuty::Lead(_)));
        let is_live_start = op.action == OpAction::Start && !op.cancelled && op.incarnation == host.incarnation;
        op.spec.is_replicated()
            && (host.frozen || (is_live_start && !has_duty() && self.site.now.since(op.began_at) < DUTY_TIMEOUT))
    }

    /// Applies the effect of an operation, and returns its result. A cancelled operation still has its effect.
    pub(crate) fn finish_database_op(&mut self, node: usize, op: &RunningOp) -> OpOutcome {
        let failed = |message: &str| OpOutcome::Failed { code: None, message: message.into() };
        let outcome = match op.action {
            OpAction::Start if op.planned == PlannedOutcome::Late => failed("the right to start has ended"),
            OpAction::Start => self.promote_server(node, op).map_or_else(failed, |()| OpOutcome::Ok),
            OpAction::Stop => {
                self.site.hosts[node].kernel.remove(self.site.now, &op.spec.id);
                OpOutcome::Ok
            }
            OpAction::Notify => OpOutcome::Ok,
            _ if self.site.is_primary(node) => OpOutcome::Ok,
            _ => OpOutcome::NotRunning,
        };
        if op.cancelled { OpOutcome::Cancelled } else { outcome }
    }

    fn promote_server(&mut self, node: usize, op: &RunningOp) -> Result<(), &'static str> {
        let (host, duty) = (&self.site.hosts[node], self.site.servers[node].driver.duty.clone());
        let has_daemon = host.controller.is_some() && op.incarnation == host.incarnation;
        let Some(ReplicationDuty::Lead(duty)) = duty.filter(|_| has_daemon) else {
            return Err("this node is not known to have every acknowledged write");
        };
        if self.site.servers[node].stamp.is_none_or(|stamp| stamp.lineage != duty.stamp.lineage) && !duty.is_forced {
            return Err("its directory does not hold the data of this cluster");
        }
        if self.site.is_primary(node) {
            return Ok(());
        }

        let wait_list = self.node_indices(&duty.synchronous);
        let server = &mut self.site.servers[node];
        (server.stamp, server.was_primary, server.upstream) = (Some(duty.stamp), true, None);
        (server.wait_list, server.next_wait_list, server.first_waiting) = (wait_list, None, server.log.len());
        (server.flushed, server.driver.progress, server.driver.catch_up_target) = Default::default();
        let active = ActiveResource { spec: op.spec.clone(), expires: None };
        self.site.hosts[node].kernel.running.insert(op.spec.id.clone(), active);
        self.add_to_timeline(format!("{} is promoted at revision {}", self.site.name(node), duty.stamp.revision));
        self.observe(&Observation::Promoted { node, stamp: duty.stamp });
        Ok(())
    }

    fn node_indices(&self, names: &[NodeName]) -> Vec<usize> {
        names.iter().filter_map(|name| self.site.layout.node(name.as_str())).collect()
    }

    /// Delivers the last report, and takes a step if one is due and no start or stop is changing the server.
    pub(super) fn run_database_driver(&mut self, node: usize) {
        if !self.site.hosts[node].is_responsive() {
            return;
        }
        if let Some(report) = self.site.servers[node].driver.report_in_transit.take() {
            self.feed_input(node, Input::Replication { resource: super::DATABASE.into(), report: Box::new(report) });
        }

        // A start that is waiting for its duty must not hold back the stamp, because that duty depends on it (R-SYNC-4).
        let may_report =
            |op: &RunningOp| self.is_database_op_waiting(node, op) && self.site.mutant != Some(Mutant::WithholdsStamp);
        let is_change =
            |op: &&RunningOp| op.spec.is_replicated() && matches!(op.action, OpAction::Start | OpAction::Stop);
        let is_busy = !self.site.hosts[node].ops.values().filter(is_change).all(may_report);
        let (now, server) = (self.site.now, &mut self.site.servers[node]);
        if now < server.driver.next_step_at || is_busy {
            return;
        }
        let Some(duty) = server.driver.duty.clone() else { return };
        server.driver.next_step_at = now + server.rng.duration(ms(0), ms(60));

        let mut report = ReplicationReport { stamp: server.stamp, ..ReplicationReport::default() };
        report.state = match (self.site.servers[node].upstream, &duty) {
            (_, ReplicationDuty::Follow(duty)) => self.follow_primary(node, duty),
            _ if self.site.is_primary(node) => ServerState::Primary,
            (None, _) | (_, ReplicationDuty::Stop | ReplicationDuty::Release) => {
                self.site.stop_standby(node);
                ServerState::Stopped
            }
            (Some(_), _) => ServerState::Connecting,
        };
        match &duty {
            ReplicationDuty::Lead(duty) if report.state == ServerState::Primary => self.lead(node, duty, &mut report),
            _ => self.site.servers[node].driver.progress.clear(),
        }

        let driver = &mut self.site.servers[node].driver;
        if driver.last_report.as_ref() != Some(&report) {
            (driver.last_report, driver.report_in_transit) = (Some(report.clone()), Some(report));
        }
    }

    /// Stores the stamp and the wait list, and adds the progress of the replicas to `report`.
    fn lead(&mut self, node: usize, duty: &PrimaryDuty, report: &mut ReplicationReport) {
        let (now, mutant) = (self.site.now, self.site.mutant);
        let mut wanted = self.node_indices(&duty.synchronous);
        for replica in self.node_indices(&duty.replicas) {
            let is_connected = self.site.is_streaming(replica, node);
            let server = &mut self.site.servers[node];
            let (target, set_at) = server.driver.progress.entry(replica).or_insert((server.log.len(), now));
            let waited = now.since(*set_at);
            let progress = if is_connected && server.flushed.get(&replica) >= Some(target) {
                (*target, *set_at) = (server.log.len(), now);
                if waited < duty.stall_timeout / 2 { ReplicaProgress::Current } else { ReplicaProgress::Behind }
            } else if waited >= duty.stall_timeout && !is_connected {
                ReplicaProgress::Stalled
            } else {
                ReplicaProgress::Behind
            };
            if mutant == Some(Mutant::StopsWaitingEarly) && progress == ReplicaProgress::Stalled {
                wanted.retain(|other| *other != replica);
            }
            report.replicas.insert(self.site.layout.names[replica].clone(), (progress, is_connected.then_some(0)));
        }

        let (server, revision) = (&mut self.site.servers[node], duty.stamp.revision);
        server.stamp = Some(duty.stamp);
        if *server.next_wait_list.as_ref().map_or(&server.wait_list, |(list, _)| list) != wanted {
            let longest = *server.rng.pick(&[ms(20), ms(20), ms(400)]);
            server.next_wait_list = Some((wanted.clone(), now + server.rng.duration(ms(0), longest)));
        }
        server.driver.catch_up_target.take_if(|(other, _)| *other != revision);
        if server.next_wait_list.is_none() {
            let (_, target) = *server.driver.catch_up_target.get_or_insert((revision, server.log.len()));
            let has_caught_up = wanted.iter().all(|replica| server.flushed.get(replica) >= Some(&target));
            report.confirmed_revision = has_caught_up.then_some(revision);
        }
        if mutant == Some(Mutant::ConfirmsEarly) {
            report.confirmed_revision = Some(revision);
        }
    }

    /// Takes the next step towards streaming from the primary, and returns the state.
    fn follow_primary(&mut self, node: usize, duty: &ReplicaDuty) -> ServerState {
        let site = &mut self.site;
        let primary = site.layout.node(duty.primary.as_str()).expect("the primary is a node of the layout");
        if site.is_primary(node) {
            site.hosts[node].kernel.remove(site.now, &super::DATABASE.into());
        }
        let Some(stamp) = site.servers[node].stamp.filter(|stamp| stamp.lineage == duty.lineage) else {
            site.stop_standby(node);
            return ServerState::NeedsRebuild;
        };

        let (server, source) = (&site.servers[node], &site.servers[primary]);
        let is_newer =
            source.stamp.is_some_and(|other| other.lineage == stamp.lineage && other.revision > stamp.revision);
        if duty.may_rewind && is_newer && site.reaches_primary(node, primary) {
            if server.is_prefix_of(source) {
                site.servers[node].was_primary = false;
            } else {
                site.copy_data(primary, node);
                site.timeline.push((site.now, format!("{} rewinds its data", site.name(node))));
            }
        }
        let server = &mut site.servers[node];
        server.upstream = (!server.was_primary).then_some(primary);
        if site.is_streaming(node, primary) { ServerState::Streaming } else { ServerState::Connecting }
    }
}
