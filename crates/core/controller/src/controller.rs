//! The interface for drivers: a controller receives timestamped inputs and returns outputs. The other modules make the
//! decisions.

use crate::admin::reload::reload_refusals;
use crate::admin::review::{ConfigReview, PreflightFailures, review_config};
use crate::agreement::message::PeerMessage;
use crate::idle::is_cheap_input;
use crate::node::Node;
use crate::report::groups::all_groups_started;
use crate::report::view::ReportContext;
use crate::start::{Start, StartError, TimerKind, create_node};
use crate::{Input, Output};
use hearth_api::Status;
use hearth_cib::ClusterState;
use hearth_config::Config;
use hearth_types::{FenceTask, Timestamp};
use std::time::Duration;

/// The state machine of one node. It may be cloned only while [`Controller::can_be_cloned`] returns true.
#[derive(Clone)]
pub struct Controller {
    pub(crate) node: Box<Node>,
}

impl std::fmt::Debug for Controller {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Controller")
            .field("local", self.node.cluster.local())
            .field("ledger", &**self.node.cluster.replica())
            .finish()
    }
}

impl Controller {
    /// Creates a node. The first call to [`Controller::handle`] produces its first outputs.
    ///
    /// # Errors
    /// Fails if the state file cannot be parsed or belongs to another node. Nothing is changed in that case.
    pub fn new(start: Start) -> Result<Controller, StartError> {
        Ok(Controller { node: Box::new(create_node(start)?) })
    }

    /// Handles one input, and appends the resulting outputs to `out` in the order in which they must be carried out.
    pub fn handle(&mut self, now: Timestamp, input: Input, out: &mut Vec<Output>) {
        std::mem::swap(&mut self.node.fx.out, out);
        self.node.handle(now, input);
        std::mem::swap(&mut self.node.fx.out, out);
    }

    /// Returns true if handling `input` would take at most a few tenths of a millisecond, regardless of the number of
    /// resources.
    pub fn is_cheap_input(&self, now: Timestamp, input: &Input) -> bool {
        let node = &self.node;
        node.idle.is_idle_at(now) && is_cheap_input(&node.cluster, now, input, node.next_deadline.1)
    }

    /// Returns the reasons why applying the valid configuration `config` now ([`Input::Reconfigured`]) would harm
    /// running resources. Each reason is one line for the operator, and includes a remedy. An empty list means that the
    /// reload is safe.
    pub fn reload_refusal_reasons(&self, now: Timestamp, config: &Config) -> Vec<String> {
        reload_refusals(&self.node.lease, &self.node.cluster, now, config)
    }

    /// Compares `config` with the resources that the cluster runs.
    pub fn review_config(&self, config: &Config, failures: &PreflightFailures) -> ConfigReview {
        review_config(&self.node.cluster, &self.node.dc, config, failures)
    }

    /// Returns true if `bytes`, as received on a peer's channel, decode to a valid message.
    pub fn is_valid_peer_message(bytes: &[u8]) -> bool {
        PeerMessage::decode(bytes).is_some()
    }

    /// Leaves the idle mode, so that the next input causes a full evaluation. Tests use this to check that the idle
    /// mode changes neither the decisions nor their timing.
    pub fn end_idle(&mut self) {
        self.node.idle.end_idle();
    }

    /// Returns when the driver must send the next [`Input::Deadline`], and which kind of timer requires it.
    pub fn next_deadline(&self) -> Option<(Timestamp, TimerKind)> {
        Some(self.node.next_deadline)
    }

    /// Returns the cluster state as far as this node has applied the log, or `None` before the node's first epoch.
    pub fn cluster_state(&self) -> Option<&ClusterState> {
        self.node.cluster.cluster_state()
    }

    /// Returns the virtual IPs that this node serves. The cost grows with the number of resources, so a driver calls
    /// this method only after an output for which [`crate::AddressDuties::may_change_with`] returns true.
    pub fn address_duties(&self) -> crate::AddressDuties {
        self.node.resources.address_duties(&self.node.cluster)
    }

    /// Returns the current length of this node's lease. No [`Output::GateTick`] opens the address gate for longer than
    /// this duration.
    pub fn lease(&self) -> Duration {
        self.node.cluster.lease()
    }

    /// Returns true if a resource may be active on this node.
    pub fn holds_resources(&self) -> bool {
        self.node.resources.executor().may_have_active_resources()
    }

    /// Returns the labels of the groups that would be left without a node if this node shut down now.
    pub fn groups_without_other_node(&self) -> Vec<String> {
        self.node.view().groups_without_other_node().get().clone()
    }

    /// Returns the interval between heartbeats.
    pub fn keepalive(&self) -> Duration {
        self.node.cluster.config().cluster.timing.keepalive
    }

    /// Returns when the next regular heartbeat is due.
    pub fn next_heartbeat_at(&self) -> Timestamp {
        self.node.cluster.next_keepalive_at()
    }

    /// Returns true if the status shows every group as started.
    pub fn groups_started(&self) -> bool {
        all_groups_started(&self.node.resources, &self.node.cluster)
    }

    /// Returns the status for display. Wall times are zero, and the driver fills them in.
    pub fn status(&self, now: Timestamp) -> Status {
        self.node.view().status(now)
    }

    /// Returns the names of the resources and node checks in the cluster state, which may contain passwords. They can differ from
    /// those in this node's files.
    pub fn resource_names(&self) -> impl Iterator<Item = &str> {
        let state = self.node.cluster.cluster_state();
        let resources = state.into_iter().flat_map(|state| state.model.resources()).map(|(_, spec)| &spec.id);
        let orphans = state.into_iter().flat_map(|state| state.orphaned_resources.keys());
        let checks = self.node.cluster.graph().checks().values().flatten().map(|check| check.attribute.as_str());
        resources.chain(orphans).map(|id| id.as_str()).chain(checks)
    }

    /// Returns the configuration in this node's files.
    pub fn config(&self) -> &Config {
        self.node.cluster.config()
    }

    /// Returns the digests of the resources in this node's files and in the cluster state. While both are unchanged, so
    /// is the result of [`Controller::resource_names`].
    pub fn resource_digests(&self) -> (u64, Option<u64>) {
        (self.node.cluster.digest().1, self.node.cluster.cluster_state().map(|state| state.digest))
    }

    /// Returns how many groups the planner and the executor have evaluated since the start. This measures the cost of
    /// decisions.
    pub fn evaluation_count(&self) -> u64 {
        self.node.resources.executor().evaluation_count() + self.node.dc.planning().groups_evaluated
    }

    /// Makes the next input evaluate every group. Tests use this to check that incremental evaluation changes neither
    /// the decisions nor their timing.
    pub fn force_full_evaluation(&mut self) {
        self.node.dc.reset_plans();
        self.node.resources.executor_mut().invalidate_index();
    }

    /// Returns true if an output that waited for a write to become durable may still be carried out (R-LEDGER-3).
    ///
    /// The driver calls this after [`crate::Input::Persisted`], and before it carries out the output. An output that a
    /// slow disk has delayed is based on outdated information.
    pub fn is_still_valid(&self, output: &Output) -> bool {
        !self.node.cluster.was_last_write_slow() || would_still_issue(&self.node.view(), output)
    }

    /// Returns true if a checkpoint can be taken now. This requires that no write, message or plan is pending, and that
    /// all messages of the current epoch are still retained. The result also holds for a clone, which another thread
    /// may serialize.
    pub fn can_checkpoint(&self) -> bool {
        self.node.cluster.replica().is_idle() && self.node.dc.can_restore_from_checkpoint(&self.node.cluster)
    }

    /// Returns true if the node can be cloned. A clone behaves exactly like the original, and shares no state with it.
    ///
    /// Cloning is possible between any two inputs, unless the current epoch has had more messages than are retained.
    /// `clone` panics if this returns false.
    pub fn can_be_cloned(&self) -> bool {
        self.node.cluster.replica().can_be_cloned()
    }
}

/// Returns true if an output that was delayed for a long time would still be issued now.
///
/// Returns false for the start of a virtual IP that needs an address probe, because the probe's result is outdated
/// (R-TAKE-6). That start is cancelled, and issued again after a new probe.
fn would_still_issue(view: &ReportContext<'_>, output: &Output) -> bool {
    match output {
        Output::StartOp(request) => {
            let needs_address_probe = request.resource.address().is_some() && request.resource.probe_before_add;
            let permissions = view.epoch.executor_permissions(view.cluster, view.lease, view.cluster.last_wake_at());
            !needs_address_probe && permissions.may_start && !permissions.restart_only
        }
        Output::Fence { node, task: FenceTask::Off | FenceTask::Reboot, .. } => {
            // A node that is being fenced because of a failed stop keeps sending heartbeats.
            let is_wanted_despite_heartbeats =
                view.fencing.fences().get(node).is_some_and(|fence| fence.incarnation.is_some());
            is_wanted_despite_heartbeats
                || view.fencing.manual_requests().contains_key(node)
                || !view.cluster.members().is_alive(node)
        }
        _ => true,
    }
}
