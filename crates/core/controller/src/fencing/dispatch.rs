//! Issues commands to the fence devices, subject to the rate limit and to the alternating fencing time slots of a pair
//! (R-PAIR-2, R-PAIR-3).

use crate::cluster::Cluster;
use crate::context::Context;
use crate::fencing::Fencing;
use crate::fencing::confirmation::{is_confirmation_uncontradicted, is_same_incarnation};
use crate::fencing::results::{FenceAttempt, FenceCommand, device_name, warn_if_left_off};
use crate::fencing::right::FencingRight;
use crate::fencing::turns::end_of_skipped_turns;
use crate::lease::Lease;
use crate::resources::Resources;
use crate::{Output, Severity};
use hearth_config::FenceKind;
use hearth_types::{FenceTask, Index, NodeName, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// The limit that prevents fence loops (R-PAIR-3). After this many fences of one node within [`FENCE_LIMIT_WINDOW`],
/// the node is fenced again only on an operator's command, or if it blocks the failover of a resource.
const MAX_FENCES_PER_WINDOW: usize = 3;
const FENCE_LIMIT_WINDOW: Duration = Duration::from_secs(600);

/// Returns true if a resource may be active on `node`. That resource stays down until the node is off.
fn blocks_failover(cluster: &Cluster, node: &NodeName) -> bool {
    cluster.cluster_state().is_some_and(|state| state.resources_active_on(node).next().is_some())
}

impl Fencing {
    /// Returns the time until which the rate limit forbids another fence of `node`.
    fn rate_limited_until(&self, now: Timestamp, node: &NodeName) -> Option<Timestamp> {
        let fenced = self.history.iter().filter(|attempt| attempt.node == *node).filter_map(FenceAttempt::fenced_at);
        let recent: Vec<Timestamp> = fenced.filter(|at| now.since(*at) < FENCE_LIMIT_WINDOW).collect();
        let nth = recent.len().checked_sub(MAX_FENCES_PER_WINDOW)?;
        recent.get(nth).map(|at| *at + FENCE_LIMIT_WINDOW)
    }

    /// Issues the fence device commands that are due. Runs last for each input, so that the commands are held back
    /// until the input's state changes are durable (R-LEDGER-3).
    pub(crate) fn issue_fence_commands(&mut self, cx: &mut Context<'_>, resources: &Resources, lease: &mut Lease) {
        let (cluster, now) = (cx.cluster, cx.now);
        self.query_unseen_nodes(cluster, lease, now, &mut cx.fx.out);
        self.complete_interrupted_reboots(cx);
        let no_targets = self.manual_requests.is_empty() && self.nodes_to_fence.is_empty() && self.fences.is_empty();
        if no_targets && self.operator_confirmations.is_empty() {
            return self.start_due_checks(cluster, now, &mut cx.fx.out);
        }

        for node in self.manual_requests.keys().cloned().collect::<Vec<_>>() {
            let running = self.fences.get(&node).is_some_and(|target| target.fence.is_running());
            if cluster.members().is_alive(&node) && !running && !self.is_idle_drill(cluster, &node) {
                self.finished_requests.push((node, Err("a heartbeat from it has arrived".to_owned())));
            } else {
                self.nodes_to_fence.insert(node);
            }
        }

        let required = std::mem::take(&mut self.nodes_to_fence);
        self.operator_confirmations.retain(|node, _| !cluster.is_reachable(node));
        let (previous, fences) = (std::mem::take(&mut self.fences), &mut BTreeMap::new());
        for (node, target) in previous {
            let is_pending = required.contains(&node) && target.fence.confirmed().is_none();
            let switches_on = !required.contains(&node) && target.fence.due_power_on().is_some();
            // A poison pill cannot be taken back, and a fence after a failed stop is aimed at a node that is alive.
            let is_pill =
                |index: usize| cluster.fence_devices().get(index).is_some_and(|it| it.kind == FenceKind::Disk);
            let has_returned =
                !required.contains(&node) && target.incarnation.is_none() && cluster.members().is_alive(&node);
            if has_returned
                && !target.fence.running_device().is_some_and(is_pill)
                && self.cancel_command(cx, &node, &target)
            {
                warn_if_left_off(cx, &node, &target.fence);
                continue;
            }
            if target.fence.is_running()
                || is_pending
                || switches_on
                || is_confirmation_uncontradicted(cluster, &node, &target)
            {
                fences.insert(node, target);
                continue;
            }

            if target.incarnation.is_some()
                && target.fence.confirmed().is_some()
                && is_same_incarnation(cluster, &node, &target)
            {
                let text = format!(
                    "{node} still sends heartbeats although its fence device reported it off. Check which machine the device controls."
                );
                cx.note(Severity::Error, "fence-denied", &node, text);
            }
            warn_if_left_off(cx, &node, &target.fence);
        }
        self.fences = std::mem::take(fences);

        for node in &required {
            self.issue_fence_command(cx, resources, lease, node);
        }
        self.nodes_to_fence = required;
        self.issue_power_on_commands(cx);
        self.start_due_checks(cluster, now, &mut cx.fx.out);
    }

    /// Issues the next command to fence `node`, if one is due and this node has the right to fence.
    fn issue_fence_command(&mut self, cx: &mut Context<'_>, resources: &Resources, lease: &mut Lease, node: &NodeName) {
        let (cluster, now) = (cx.cluster, cx.now);
        let is_manual = self.manual_requests.contains_key(node);
        if self.fence_refusal(cluster, node).is_some() {
            return;
        }

        let is_needed = is_manual || blocks_failover(cluster, node);
        let limited = self.rate_limited_until(now, node).filter(|_| !is_needed);
        let takes_turns = !is_manual && !cluster.has_majority_leases();
        let yields_until = takes_turns.then(|| end_of_skipped_turns(cluster, resources, lease, node)).flatten();
        if let (Some(until), Some(target)) = (limited.max(yields_until), self.fences.get_mut(node)) {
            target.fence.postpone_until(until);
        }
        self.query_lost_peer(cluster, now, node, &mut cx.fx.out);

        let Some(target) = self.fences.get(node) else { return };
        let Some(due) = target.fence.due_device(now) else { return };
        if let Some(reply) = cluster.failed_disk_refusal() {
            for (token, _) in self.manual_requests.remove(node).unwrap_or_default() {
                cx.fx.reply(token, reply.clone(), false);
            }
            return;
        }

        let level: Vec<String> =
            target.fence.current_level_devices().iter().map(|index| device_name(cluster, *index)).collect();
        let Some(device) = cluster.config().cluster.fencing.devices.get(due.device).cloned() else { return };
        let id = self.next_id();
        let applied = cluster.cluster_state().map_or(Index(0), |state| state.applied);
        let incarnation = cluster.members().peer(node).filter(|view| view.is_alive()).and_then(|view| view.incarnation);
        let last_packet_at = cluster.last_heard_at(node);

        // With several devices, `reboot` would switch one power supply on again before the next one is off.
        let task = if device.stays_off || !due.is_whole_level { FenceTask::Off } else { FenceTask::Reboot };
        let timeout = cluster.config().cluster.fencing.timeout_for(&device, task);
        let requirement =
            if due.is_whole_level { String::new() } else { format!("; {} must each succeed", level.join(" and ")) };
        let text = format!("Fencing {node} with the fence device {} (action: {task}{requirement}).", device.name);
        if let Some(target) = self.fences.get_mut(node) {
            // A node that was alive when the first device of a fencing level was used is silent by the time of the last
            // device. The incarnation that was recorded for the first command is therefore kept.
            let continues_level = target.fence.is_partly_confirmed();
            target.fence.on_command_issued(now, id);
            target.applied_at_command = applied;
            // The margin allows for the start of the program, as in a turn.
            target.times_out_at = now + timeout + cluster.config().cluster.timing.deadtime;
            target.incarnation = incarnation.or(target.incarnation.filter(|_| continues_level));
            target.last_command = Some(FenceCommand { task, device: device.name.clone(), level });
        }

        if !cluster.has_majority_leases() {
            self.fencing_right = FencingRight::UsedOn(node.clone());
        }
        // The boot note must record the command, and the use of the right to fence, before the command runs.
        cx.fx.boot_note_dirty = true;
        lease.write_boot_note(cluster, resources, cx.fx, self.to_boot_note(cluster));

        cx.fx.events.record_cause(now, Severity::Warning, "fence-ordered", node, text);
        cx.fx.out.push(Output::Fence {
            id,
            device: Box::new(device),
            node: node.clone(),
            task,
            timeout,
            last_packet_at,
        });
    }
}
