//! Cancels a fence command whose target has returned, and tracks the nodes that may still be switched off (R-PAIR-9).
//!
//! Cancelling ends the agent's retries. An order that has reached the device may take effect until the command's timeout.

use crate::cluster::Cluster;
use crate::context::Context;
use crate::fencing::results::FenceAttempt;
use crate::fencing::{FenceTarget, Fencing};
use crate::lease::PendingFences;
use crate::{Output, Severity};
use hearth_types::{FenceTask, NodeName, Timestamp};
use std::collections::BTreeMap;

impl Fencing {
    /// Returns the right to fence and the pending fences, as the boot note stores them.
    pub(crate) fn to_boot_note(&self, cluster: &Cluster) -> ((bool, Option<NodeName>), PendingFences) {
        let is_peer_unheard = || cluster.any_pair_peer().is_some_and(|peer| cluster.last_heard_at(&peer).is_none());
        let turns = self.fences.values().find_map(|target| target.fence.time_slots());
        let mut deadlines = self.cancelled_until.clone();
        deadlines.extend(self.running_deadlines());
        let turns = turns.or_else(|| self.inherited_turns.filter(|_| is_peer_unheard()));
        (self.fencing_right.to_boot_note(), PendingFences { turns, deadlines })
    }

    /// Returns the nodes that a running command is switching off, each with the time until which that command may act.
    pub(super) fn running_deadlines(&self) -> Vec<(NodeName, Timestamp)> {
        let running = self.fences.iter().filter(|(_, target)| target.fence.running_off_command().is_some());
        running.map(|(node, target)| (node.clone(), target.times_out_at)).collect()
    }

    /// Cancels the command that is switching `node` off. Returns false if there is none.
    pub(super) fn cancel_command(&mut self, cx: &mut Context<'_>, node: &NodeName, target: &FenceTarget) -> bool {
        let Some(id) = target.fence.running_off_command() else { return false };
        cx.fx.out.push(Output::CancelFence(id));
        self.cancelled_until.insert(node.clone(), target.times_out_at);
        let is_reboot = target.last_command.as_ref().is_some_and(|command| command.task == FenceTask::Reboot);
        self.interrupted_reboots
            .extend(target.fence.running_device().filter(|_| is_reboot).map(|device| (node.clone(), device)));

        let seconds = target.times_out_at.since(cx.now).as_secs();
        let text = format!(
            "{node} has returned, so its fence is cancelled. It gets no groups for {seconds} s, in which the device may still act."
        );
        cx.note(Severity::Warning, "fence-cancelled", node, text);
        true
    }

    /// Switches on a node that has fallen silent after its reboot was cancelled, unless it is being fenced again. The agent may have
    /// been killed between `off` and `on`.
    pub(super) fn complete_interrupted_reboots(&mut self, cx: &mut Context<'_>) {
        self.interrupted_reboots.retain(|node, _| self.cancelled_until.contains_key(node));
        let is_silent =
            |(node, _): &(NodeName, usize)| !cx.cluster.members().is_alive(node) && !self.nodes_to_fence.contains(node);
        let (silent, others): (BTreeMap<_, _>, _) =
            std::mem::take(&mut self.interrupted_reboots).into_iter().partition(is_silent);
        self.interrupted_reboots = others;
        for (node, index) in silent {
            let Some(device) = cx.cluster.fence_devices().get(index).filter(|it| it.can_report_power()) else {
                continue;
            };
            let (id, task, last_packet_at) = (self.next_id(), FenceTask::On, cx.cluster.last_heard_at(&node));
            let timeout = cx.cluster.config().cluster.fencing.timeout_for(device, task);
            cx.fx.out.push(Output::Fence { id, device: Box::new(device.clone()), node, task, timeout, last_packet_at });
        }
    }

    /// Returns true if a command to switch the node off is under way or may still take effect.
    pub(super) fn has_command_in_flight(&self, node: &NodeName) -> bool {
        let is_under_way =
            |target: &FenceTarget| target.fence.running_off_command().is_some() || target.fence.is_partly_confirmed();
        self.cancelled_until.contains_key(node) || self.fences.get(node).is_some_and(is_under_way)
    }

    /// Returns true if a command to switch the node off is in flight, or has succeeded since its last packet. Such a node is
    /// not admitted, because it would lose power while it starts resources.
    pub(crate) fn is_switching_off(&self, cluster: &Cluster, node: &NodeName) -> bool {
        let mut fenced_at =
            self.history.iter().filter(|attempt| attempt.node == *node).filter_map(FenceAttempt::fenced_at);
        self.has_command_in_flight(node)
            || fenced_at.any(|at| cluster.last_heard_at(node).is_some_and(|heard_at| heard_at <= at))
    }

    /// Updates the fence targets that this node's heartbeats report.
    pub(crate) fn publish_targets(&mut self, cluster: &mut Cluster, now: Timestamp) {
        self.cancelled_until.retain(|_, until| now < *until);
        let cancelled = self.cancelled_until.keys().filter(|node| !self.fences.contains_key(*node));
        let targets = self.fences.keys().chain(cancelled).filter(|node| self.has_command_in_flight(node));
        cluster.set_local_fence_targets(targets.cloned().collect());
    }
}
