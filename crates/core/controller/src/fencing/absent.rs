//! Queries the power status of nodes that have not been seen since startup, and of the lost peer of a pair.
//!
//! A node that is off is not booting, so the cluster need not wait `initdead` for it (R-MEM-8). A response of "off"
//! only ends the waiting period, and the node is then handled like any other lost node. With `wait_for_all no`, the
//! response also lets a node of a pair fence its peer (R-PAIR-6). A lost peer that is off cannot fence back, so it is
//! fenced without waiting for a turn (R-PAIR-2). A node that ran alone before its boot asks whether its peer may be running
//! by now (R-MEM-12).

use crate::cluster::Cluster;
use crate::context::ContextMut;
use crate::fencing::right::FencingRight;
use crate::fencing::{FenceTarget, Fencing};
use crate::lease::Lease;
use crate::lease::participation::may_resume_alone;
use crate::{Output, Severity};
use hearth_config::FenceKind;
use hearth_membership::{Liveness, PeerView};
use hearth_types::{FenceId, FenceTask, NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The interval after which a response of "off" is checked again. Somebody may switch the node on before a majority has
/// formed.
const REQUERY_INTERVAL: Duration = Duration::from_secs(5);
/// The time before this node's turn in which no query begins, because many devices accept only one session at a time.
const QUERY_MARGIN: Duration = Duration::from_secs(2);

/// A power status query to the fence devices of one node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct StatusQuery {
    /// The unfinished commands, with the index of each device.
    pending_commands: Vec<(FenceId, usize)>,
    /// The time of the next query. `None` if a device has reported anything other than "off", so that the cluster keeps
    /// waiting for the node.
    retry_at: Option<Timestamp>,
    /// The time of the last response from a device.
    last_response_at: Timestamp,
    issued_at: Timestamp,
    /// True if a device has reported the node as on, in this query or an earlier one.
    was_on: bool,
}

impl Fencing {
    /// Queries the power status of each node that has not been seen since startup.
    pub(super) fn query_unseen_nodes(
        &mut self,
        cluster: &Cluster,
        lease: &Lease,
        now: Timestamp,
        out: &mut Vec<Output>,
    ) {
        let (members, deadtime) = (cluster.members(), cluster.config().cluster.timing.deadtime);
        let is_resuming = may_resume_alone(cluster) && lease.blocks_data();
        if cluster.config().cluster.timing.is_initdead_explicit && now < members.boot_deadline() && !is_resuming {
            // After a power failure, a node that is still off may be about to switch on.
            return;
        }

        // A node that has booted alone cannot start until the peer is reported off. It keeps querying, because the
        // fence device may boot later than this node.
        let is_issued = |target: &FenceTarget| target.fence.is_running() || target.fence.confirmed().is_some();
        let needs_response =
            (is_resuming || self.is_waiting_to_start_alone(cluster, lease)) && !self.fences.values().any(is_issued);
        let may_end_initdead = now < members.boot_deadline() && self.fences.is_empty();
        if !(needs_response || may_end_initdead) || now.since(members.started_at()) < deadtime {
            return;
        }

        let never_seen = members.peers().filter(|(_, peer)| peer.liveness == Liveness::NeverSeen);
        let retry_at = |query: &StatusQuery| {
            query.retry_at.or(needs_response.then_some(query.last_response_at + REQUERY_INTERVAL))
        };
        let due_at = |node| self.status_queries.get(node).map_or(Some(Timestamp::ZERO), retry_at);
        let mut due: Vec<_> =
            never_seen.filter_map(|(node, _)| Some((due_at(node).filter(|at| *at <= now)?, node))).collect();
        due.sort_by_key(|(at, _)| *at);

        for (_, node) in due {
            self.query_power_status(cluster, now, node, out);
        }
    }

    /// Queries the power status of a lost peer whose fence is waiting for this node's turn, and ends the wait if the peer is off.
    pub(super) fn query_lost_peer(
        &mut self,
        cluster: &Cluster,
        now: Timestamp,
        node: &NodeName,
        out: &mut Vec<Output>,
    ) {
        let Some((target, peer)) = self.fences.get_mut(node).zip(cluster.members().peer(node)) else { return };
        // After a heartbeat, the peer may have the right to fence again.
        let query = self.status_queries.get(node).filter(|query| query.issued_at > peer.last_received_at);
        let finished = query.filter(|query| query.pending_commands.is_empty());
        target.fence.set_target_off(finished.is_some_and(|query| query.retry_at.is_some()));

        let is_due = query.is_none() || finished.is_some_and(|query| now >= query.last_response_at + REQUERY_INTERVAL);
        if is_due && !peer.is_alive() && target.fence.wait_for_time_slot(now) > QUERY_MARGIN {
            self.query_power_status(cluster, now, node, out);
        }
    }

    /// Queries the first level of a node's devices, unless one of them is busy or is not a fence agent. All of them must report
    /// "off", because the node may have two power supplies.
    fn query_power_status(&mut self, cluster: &Cluster, now: Timestamp, node: &NodeName, out: &mut Vec<Output>) {
        let level = cluster.fence_levels(node).into_iter().next().unwrap_or_default();
        let devices: Vec<_> =
            level.iter().filter_map(|index| Some((*index, cluster.fence_devices().get(*index)?))).collect();
        if !devices.iter().all(|(index, device)| device.kind == FenceKind::Agent && self.is_device_free(*index)) {
            return;
        }

        let mut pending_commands = Vec::new();
        for (index, device) in devices {
            let (id, task) = (self.next_id(), FenceTask::Status);
            let timeout = cluster.config().cluster.fencing.timeout_for(device, task);
            let device = Box::new(device.clone());
            let last_packet_at = cluster.last_heard_at(node);
            out.push(Output::Fence { id, device, node: node.clone(), task, timeout, last_packet_at });
            pending_commands.push((id, index));
        }

        let retry_at = (!pending_commands.is_empty()).then_some(now + REQUERY_INTERVAL);
        let was_on = self.status_queries.get(node).is_some_and(|query| query.was_on);
        let query = StatusQuery { pending_commands, retry_at, last_response_at: now, issued_at: now, was_on };
        self.status_queries.insert(node.clone(), query);
    }

    /// Returns true if this node has booted alone, and will continue as soon as the peer is reported off.
    pub(super) fn is_waiting_to_start_alone(&self, cluster: &Cluster, lease: &Lease) -> bool {
        let is_alone = || cluster.members().peers().all(|(_, peer)| peer.liveness == Liveness::NeverSeen);
        cluster.may_start_alone() && !lease.confirmed() && self.fencing_right == FencingRight::Missing && is_alone()
    }

    /// Returns true if `node` may have started alone because its fence devices reported this node as off (R-PAIR-6).
    /// Such a start is impossible while this node may fence. That permission shows that this node has not been off since
    /// its last contact with the peer, or since fencing the peer.
    pub(crate) fn may_have_started_alone(&self, cluster: &Cluster, node: &NodeName) -> bool {
        let is_off = self.is_peer_reported_off(cluster, node) || self.fencing_confirmation(cluster, node).is_some();
        cluster.may_start_alone() && self.fencing_right == FencingRight::Missing && !is_off
    }

    /// Returns true if this node has booted, and its fence agents give reason to think that the unseen `node` is on. Agents that
    /// fail give no such reason if other machines answer: the controller of a dead node may have no power either.
    pub(crate) fn may_be_powered_on(&self, cluster: &Cluster, node: &NodeName) -> bool {
        let level = cluster.fence_levels(node).into_iter().next().unwrap_or_default();
        let is_agent =
            |index: &usize| cluster.fence_devices().get(*index).is_some_and(|it| it.kind == FenceKind::Agent);
        let has_network = !cluster.connectivity().third_machines.had_reached_nobody(cluster.last_wake_at());
        let is_harmless = |query: &StatusQuery| {
            query.pending_commands.is_empty() && (query.retry_at.is_some() || (has_network && !query.was_on))
        };
        self.fencing_right == FencingRight::Missing
            && !level.is_empty()
            && level.iter().all(is_agent)
            && !self.status_queries.get(node).is_some_and(is_harmless)
    }

    /// Returns true if the fence devices report `node` as off, which allows this node of a pair to fence it (R-PAIR-6).
    /// The nodes cannot fence each other this way: this node was on when it received the response, so the peer cannot
    /// receive "off" for this node.
    pub(super) fn is_peer_reported_off(&self, cluster: &Cluster, node: &NodeName) -> bool {
        let is_off = |peer: &PeerView| peer.is_reported_off && peer.liveness == Liveness::NeverSeen;
        let is_complete = self.status_queries.get(node).is_some_and(|query| query.pending_commands.is_empty());
        cluster.may_start_alone() && is_complete && cluster.members().peer(node).is_some_and(is_off)
    }

    /// Forgets all power status responses, because the devices have changed.
    pub(super) fn clear_status_queries(&mut self, cluster: &mut Cluster) {
        for node in std::mem::take(&mut self.status_queries).keys() {
            cluster.members_mut().set_reported_off(node, false);
        }
    }

    /// Returns true if no check or query is using the device. Many devices accept only one session at a time.
    fn is_device_free(&self, device: usize) -> bool {
        let is_being_checked = self.device_checks.get(&device).is_none_or(|check| check.running_command.is_some());
        !is_being_checked
            && !self
                .status_queries
                .values()
                .flat_map(|query| &query.pending_commands)
                .any(|(_, index)| *index == device)
    }

    /// Handles the result of a device command. Returns true if the command was a power status query.
    pub(crate) fn handle_status_result(
        &mut self,
        cx: &mut ContextMut<'_>,
        id: FenceId,
        result: &Result<String, String>,
    ) -> bool {
        let (now, is_off) = (cx.now, result.is_ok());
        let found = self
            .status_queries
            .iter_mut()
            .find(|(_, query)| query.pending_commands.iter().any(|(command, _)| *command == id));
        let Some((node, query)) = found else { return false };
        query.pending_commands.retain(|(command, _)| *command != id);

        // The retry interval counts from the response. Otherwise a slow device would be queried constantly, and would
        // never be free for a fence command.
        query.retry_at = query.retry_at.filter(|_| is_off).map(|_| now + REQUERY_INTERVAL);
        query.last_response_at = now;
        query.was_on |= result.as_ref().is_err_and(|error| error.ends_with(hearth_types::fence::NODE_IS_ON));
        let is_off = query.retry_at.is_some();
        if cx.cluster.members().peer(node).is_some_and(|peer| peer.liveness != Liveness::NeverSeen) {
            return true;
        }

        let is_reported_off = |cluster: &Cluster| cluster.members().peer(node).is_some_and(|peer| peer.is_reported_off);
        let was_reported_off = is_reported_off(cx.cluster);
        if query.pending_commands.is_empty() || !is_off {
            cx.cluster.members_mut().set_reported_off(node, is_off || self.operator_confirmations.contains_key(node));
        }

        if is_reported_off(cx.cluster)
            && !was_reported_off
            && (now < cx.cluster.members().boot_deadline() || cx.cluster.may_start_alone())
        {
            let text = format!("{node} has sent no heartbeat, and its fence device reports that it is off.");
            cx.note(Severity::Info, "node-is-off", node, text);
        }
        true
    }
}
