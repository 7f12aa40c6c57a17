//! Fencing: decides which nodes must be switched off, sends the commands to the fence devices, evaluates their results,
//! and checks that the devices work (protocol section 5, R-PAIR-1 to R-PAIR-4, R-TAKE-1).

mod absent;
mod checks;
pub(crate) mod commands;
mod confirmation;
mod disk_keys;
mod dispatch;
pub(crate) mod failed_stop;
mod in_flight;
pub(crate) mod losses;
mod never_seen;
mod results;
pub(crate) mod right;
pub(crate) mod turns;

use crate::cluster::Cluster;
use crate::fencing::checks::DeviceCheck;
use crate::fencing::results::{FenceAttempt, FenceCommand};
use crate::fencing::right::FencingRight;
use crate::fencing::turns::fencing_time_slots;
use crate::lease::{Lease, PendingFences};
use crate::requests::Requests;
use hearth_api::{FenceDeviceView, FencingView};
use hearth_config::FenceDevice;
use hearth_fencer::{Fence, FenceTimeSlots};
use hearth_types::{FenceId, Incarnation, Index, MembershipGeneration, NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// A node that must be switched off.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct FenceTarget {
    pub fence: Fence,
    /// The membership generation in which the cluster state marks the node as lost. `None` in a pair, which cannot
    /// record the loss until the peer has been fenced.
    generation: Option<MembershipGeneration>,
    /// The applied log index at the time of the newest fence command. The device's confirmation does not cover
    /// resources that were assigned to the node after that index (R-TAKE-1).
    applied_at_command: Index,
    /// The node's incarnation, if it was alive at the time of the newest command. That is the case when it is fenced
    /// after a failed stop (R-TAKE-8).
    pub incarnation: Option<Incarnation>,
    /// The newest command that was sent to a fence device for this node.
    pub last_command: Option<FenceCommand>,
    /// The time until which the newest command to switch the node off may take effect.
    times_out_at: Timestamp,
    /// The time of the node's last packet when the turns were computed.
    heard_at: Option<Timestamp>,
}

/// A `hearth fence test` request that is waiting for device checks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct DeviceTest {
    pub request_token: u64,
    pub node: NodeName,
    pub requested_at: Timestamp,
    pub pending_devices: BTreeSet<usize>,
}

/// The state of all fencing operations and device checks on this node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Fencing {
    last_id: u64,
    fences: BTreeMap<NodeName, FenceTarget>,
    /// The nodes that must be fenced according to the evaluation of the current input.
    nodes_to_fence: BTreeSet<NodeName>,
    fencing_right: FencingRight,
    /// The nodes that an operator has confirmed as off, with a description of each confirmation.
    operator_confirmations: BTreeMap<NodeName, String>,
    /// The nodes that an operator has asked to fence, with the token and start time of each waiting request.
    manual_requests: BTreeMap<NodeName, Vec<(u64, Timestamp)>>,
    /// The nodes with a manual fence request that are healthy and idle, and are fenced only to test their devices
    /// (R-PAIR-5).
    drill_targets: BTreeSet<NodeName>,
    device_checks: BTreeMap<usize, DeviceCheck>,
    device_tests: Vec<DeviceTest>,
    history: VecDeque<FenceAttempt>,
    /// The `hearth node confirm-off` requests that are waiting for this node to continue without the peer.
    confirmation_requests: Vec<(NodeName, u64, Timestamp)>,
    /// The results of manual fence requests that have not been sent to the client yet.
    finished_requests: Vec<(NodeName, Result<String, String>)>,
    disk_keys: disk_keys::KeyRegistration,
    /// The newest power status query for each node.
    status_queries: BTreeMap<NodeName, absent::StatusQuery>,
    /// The time until which a cancelled command may still switch each node off.
    cancelled_until: BTreeMap<NodeName, Timestamp>,
    /// The device of each cancelled command that would have switched its node on again.
    interrupted_reboots: BTreeMap<NodeName, usize>,
    probes: turns::HostProbes,
    /// The turns that the previous daemon had computed. The peer still counts by them until it has contact with this daemon.
    inherited_turns: Option<FenceTimeSlots>,
}

/// Getters for the other modules of the controller.
impl Fencing {
    pub(crate) fn fences(&self) -> &BTreeMap<NodeName, FenceTarget> {
        &self.fences
    }

    pub(crate) fn manual_requests(&self) -> &BTreeMap<NodeName, Vec<(u64, Timestamp)>> {
        &self.manual_requests
    }

    pub(crate) fn fencing_right(&self) -> &FencingRight {
        &self.fencing_right
    }
}

impl Fencing {
    /// Creates the state that the previous daemon of this boot left.
    pub(crate) fn inherit(fencing_right: FencingRight, PendingFences { turns, deadlines }: PendingFences) -> Fencing {
        Fencing { fencing_right, inherited_turns: turns, cancelled_until: deadlines, ..Fencing::default() }
    }

    /// Clears the set of nodes that must be fenced. It is rebuilt for every input.
    pub(crate) fn clear_nodes_to_fence(&mut self) {
        self.nodes_to_fence.clear();
    }

    /// Drops the state that refers to devices by index, because the configured devices have changed from `before`.
    ///
    /// A confirmed fence stays if its devices do. Under its old indices, the confirmation of a disk could count as that
    /// of a power switch, and the takeover would not wait for the reset.
    pub(crate) fn handle_device_change(&mut self, cluster: &mut Cluster, before: &[FenceDevice]) {
        let new_index = |index: usize| {
            let old = before.get(index)?;
            cluster.fence_devices().iter().position(|device| device.name == old.name && device.kind == old.kind)
        };
        self.cancelled_until.extend(self.running_deadlines());
        self.fences.retain(|_, target| target.fence.renumber_devices(new_index));
        self.interrupted_reboots.clear();
        self.device_checks.clear();
        self.clear_status_queries(cluster);
        self.device_tests.clear();
        self.disk_keys = disk_keys::KeyRegistration::default();
    }

    pub(crate) fn next_deadline(&self, now: Timestamp) -> Option<Timestamp> {
        let fences = self.fences.values().filter_map(|target| target.fence.next_deadline(now));
        let checks =
            self.device_checks.values().filter(|check| check.running_command.is_none()).map(|check| check.due_at);
        fences.chain(checks).chain(self.disk_keys.next_deadline()).filter(|at| *at > now).min()
    }

    /// Returns true if no node has to be fenced, and no request is pending.
    pub(crate) fn is_idle(&self) -> bool {
        self.fences.is_empty()
            && self.cancelled_until.is_empty()
            && self.nodes_to_fence.is_empty()
            && self.manual_requests.is_empty()
            && self.operator_confirmations.is_empty()
            && self.device_tests.is_empty()
            && self.confirmation_requests.is_empty()
            && self.finished_requests.is_empty()
    }

    pub(crate) fn next_id(&mut self) -> FenceId {
        self.last_id += 1;
        FenceId(self.last_id)
    }
}

impl Fencing {
    pub(crate) fn describe_progress(&self, cluster: &Cluster, now: Timestamp, node: &NodeName) -> String {
        let name =
            |device: usize| cluster.fence_devices().get(device).map_or("a device", |device| device.name.as_str());
        self.fences.get(node).map(|target| target.fence.describe_progress(now, name)).unwrap_or_default()
    }

    /// Marks `node` as needing a fence, which starts no earlier than after `delay`. Returns true if this creates a new
    /// fence.
    pub(crate) fn require_fence(
        &mut self,
        cluster: &Cluster,
        now: Timestamp,
        node: &NodeName,
        delay: Duration,
        generation: Option<MembershipGeneration>,
    ) -> bool {
        self.nodes_to_fence.insert(node.clone());
        let existing = self.fences.get(node);
        // A confirmation for an earlier loss of the node proves nothing about this one.
        let is_new = existing.is_none_or(|existing| existing.generation != generation && !existing.fence.is_running());

        if is_new {
            let left_off = existing.map(|existing| existing.fence.devices_left_off().clone());
            let mut fence = Fence::new(now, node.clone(), cluster.fence_levels(node), delay);
            fence.inherit_devices_left_off(left_off.unwrap_or_default());
            let target = FenceTarget {
                fence,
                generation,
                applied_at_command: Index(0),
                incarnation: None,
                last_command: None,
                times_out_at: now,
                heard_at: None,
            };
            self.fences.insert(node.clone(), target);
        }
        is_new
    }

    /// Fences `node` on an operator's command, without waiting for this node's fencing time slot or for a retry delay.
    pub(crate) fn fence_immediately(
        &mut self,
        cluster: &Cluster,
        now: Timestamp,
        node: &NodeName,
        generation: Option<MembershipGeneration>,
    ) {
        self.require_fence(cluster, now, node, Duration::ZERO, generation);
        let levels = cluster.fence_levels(node);
        if let Some(target) = self.fences.get_mut(node) {
            target.fence.make_due_now(now, levels);
        }
    }

    /// Forgets a request whose client has disconnected. The fence itself continues.
    pub(crate) fn forget_fence_request(&mut self, token: u64) {
        for waiting in self.manual_requests.values_mut() {
            waiting.retain(|(waiting_token, _)| *waiting_token != token);
        }
        self.confirmation_requests.retain(|(_, waiting_token, _)| *waiting_token != token);
        self.device_tests.retain(|test| test.request_token != token);
    }

    /// Returns the fencing section of the status, or `None` if no device is configured.
    pub(crate) fn status_view(&self, cluster: &Cluster, now: Timestamp) -> Option<FencingView> {
        if !cluster.config().cluster.fencing.is_configured() {
            return None;
        }

        let age = |at: Timestamp| now.since(at).as_millis() as u64;
        let device = |(index, device): (usize, &FenceDevice)| {
            let check = self.device_checks.get(&index);
            let last = check.and_then(|check| check.last_result.as_ref());
            FenceDeviceView {
                name: device.name.clone(),
                nodes: device.targets.keys().map(ToString::to_string).collect(),
                usable: device.is_usable_by(cluster.local()),
                works: last.map(|(_, result)| result.is_ok()),
                last_response: last.map(|(_, result)| result.clone().unwrap_or_else(|error| error)),
                checked_ms: last.map(|(at, _)| age(*at)),
                good_ms: check.and_then(|check| check.last_success_at).map(age),
            }
        };

        let in_progress = self.fences.keys().map(|node| self.describe_progress(cluster, now, node)).collect();
        Some(FencingView {
            devices: cluster.fence_devices().iter().enumerate().map(device).collect(),
            may_fence: cluster.has_majority_leases() || self.fencing_right == FencingRight::Held,
            in_progress,
            history: self.history.iter().rev().map(|attempt| attempt.status_view(cluster, now)).collect(),
        })
    }

    /// Returns true if `peer` will be fenced only when the maintenance ends.
    pub(crate) fn is_deferred_by_maintenance(&self, cluster: &Cluster, requests: &Requests, peer: &NodeName) -> bool {
        requests.is_fencing_suspended(cluster)
            && !self.manual_requests.contains_key(peer)
            && self.fencing_confirmation(cluster, peer).is_none()
    }

    /// Begins to fence the peer of a pair, so that this node may continue without it. Returns a description of what the
    /// node is waiting for.
    pub(crate) fn start_fencing(
        &mut self,
        cluster: &Cluster,
        requests: &Requests,
        lease: &Lease,
        now: Timestamp,
        peer: &NodeName,
    ) -> String {
        if self.is_deferred_by_maintenance(cluster, requests, peer) {
            let remedy = match cluster.has_maintenance_mode() {
                true => "remove maintenance-mode=true from resources.crm, then run `hearth reload`",
                false => "`hearth maintenance off`",
            };
            return format!("{peer} is unreachable, and will be fenced when maintenance ends: {remedy}");
        }

        self.require_fence(cluster, now, peer, Duration::ZERO, None);
        // The nodes of a pair normally fence in alternating time slots, so that they cannot switch each other off. No
        // slot is needed for an operator's command, or if this node has booted alone and fences only a peer that is
        // already off.
        let takes_turns = !self.manual_requests.contains_key(peer) && !self.is_waiting_to_start_alone(cluster, lease);
        if let Some(target) = self.fences.get_mut(peer).filter(|_| takes_turns) {
            if std::mem::replace(&mut target.heard_at, cluster.last_heard_at(peer)) != target.heard_at {
                target.fence.clear_time_slots();
            }
            let inherited = self.inherited_turns.filter(|_| target.heard_at.is_none());
            target
                .fence
                .set_time_slots(|| inherited.or_else(|| fencing_time_slots(cluster, lease, &self.probes, now, peer)));
        }

        let hint = format!("if it is off, run `hearth node confirm-off {peer}`");
        if cluster.fence_levels(peer).is_empty() {
            return format!("{peer} is unreachable, and this node has no fence device for it; {hint}");
        }
        if let Some(reason) = self.fence_refusal(cluster, peer) {
            let suffix = match self.is_waiting_to_start_alone(cluster, lease) {
                true => ", and no fence device reports it as off",
                false => "",
            };
            return format!(
                "{peer} is unreachable and must be fenced first, but {reason}{suffix}; start {peer}, or {hint}"
            );
        }
        let awaits_turn = self.fences.get(peer).is_some_and(|target| !target.fence.wait_for_time_slot(now).is_zero());
        let shortcut = if awaits_turn { format!("`hearth fence {peer}` tries now, or ") } else { String::new() };
        format!("{}; {shortcut}{hint}", self.describe_progress(cluster, now, peer))
    }
}
