//! Detects when a node is idle, so that a keepalive tick can skip evaluations whose results cannot have changed.
//!
//! A node is idle if all nodes are healthy members, no work is in progress, and nothing has changed since the last full
//! evaluation. Every full evaluation determines this again. The result is not kept across a restart, because a full
//! evaluation is always the safe default.

use crate::agreement::election::is_led_by_witness;
use crate::cluster::Cluster;
use crate::cluster::heartbeat::has_same_content;
use crate::fencing::failed_stop::{blocking_resource, dc_needs_fencing};
use crate::report::view::ReportContext;
use crate::{Input, TimerKind};
use hearth_cib::{ClusterState, MAX_VOTERS, MemberState};
use hearth_types::{NodeName, Timestamp};
use hearth_wire::{Heartbeat, Message};

/// The most groups, and the most resources in total, that can be planned within a few tenths of a millisecond.
const SMALL_CLUSTER_GROUPS: usize = 8;
const SMALL_CLUSTER_RESOURCES: usize = 32;
/// The largest packet, in bytes, that can be assumed to hold only the ballot messages that idle voters exchange.
const BALLOT_PACKET_MAX: u32 = 400;

/// The idle state of this node.
#[derive(Clone, Debug, Default)]
pub(crate) struct IdleState {
    /// True if the last full evaluation found the node idle.
    is_idle: bool,
    /// The time until which timers cause only heartbeats and renewals of the address gate.
    idle_until: Timestamp,
}

impl IdleState {
    pub(crate) fn is_idle(&self) -> bool {
        self.is_idle
    }
}

impl IdleState {
    /// Leaves the idle mode, so that the next iteration performs a full evaluation.
    pub(crate) fn end_idle(&mut self) {
        self.is_idle = false;
    }

    /// Returns true if a full evaluation at `now` would have the same result as the last one, provided that only time
    /// has passed.
    pub(crate) fn is_idle_at(&self, now: Timestamp) -> bool {
        self.is_idle && now < self.idle_until
    }

    /// Leaves the idle mode if a peer's heartbeat differs from its previous one in a field that only a full evaluation
    /// reads.
    pub(crate) fn end_if_peer_changed(&mut self, previous: Option<&Heartbeat>, heartbeat: &Heartbeat) {
        let is_unchanged = previous.is_some_and(|previous| {
            previous.unlisted_nodes == heartbeat.unlisted_nodes
                && previous.watchdog == heartbeat.watchdog
                && previous.identity == heartbeat.identity
                && previous.write_counter.map(|counter| counter.at_start)
                    == heartbeat.write_counter.map(|counter| counter.at_start)
        });
        if !is_unchanged {
            self.end_idle();
        }
    }

    /// Records whether a full evaluation has found the node idle.
    pub(crate) fn set_idle(&mut self, is_idle: bool) {
        self.is_idle = is_idle;
    }

    /// Sets when time alone requires the next full evaluation.
    pub(crate) fn set_idle_until(&mut self, until: Timestamp) {
        self.idle_until = until;
    }
}

/// Returns true if an idle node can handle `input` with little work. `next_timer` is the kind of the next deadline.
pub(crate) fn is_cheap_input(cluster: &Cluster, now: Timestamp, input: &Input, next_timer: TimerKind) -> bool {
    let was_paused = now.since(cluster.next_keepalive_at()) > cluster.config().cluster.timing.keepalive / 2;
    let has_few_resources = |state: &ClusterState| {
        state.model.groups.len() <= SMALL_CLUSTER_GROUPS
            && state.model.resources().nth(SMALL_CLUSTER_RESOURCES).is_none()
    };
    let is_small = || cluster.cluster_state().is_some_and(has_few_resources);

    match input {
        _ if was_paused => false,
        Input::Packet { message: Message::Heartbeat(heartbeat), .. } => {
            let previous = cluster.members().peer(&heartbeat.from).and_then(|peer| peer.last_heartbeat.as_ref());
            heartbeat.from == *cluster.local() || previous.is_some_and(|previous| has_same_content(previous, heartbeat))
        }
        Input::Deadline | Input::AlignHeartbeat { .. } => next_timer == TimerKind::Keepalive || is_small(),
        // These inputs also arrive in every keepalive interval. They may report a change, which causes all groups to be
        // evaluated.
        Input::Packet { size, .. } => *size <= BALLOT_PACKET_MAX && is_small(),
        Input::ThirdMachinesProbed(_) => true,
        Input::PingAnswered { .. } | Input::SlotRead(_) | Input::TiebreakerRead(_) => is_small(),
        _ => false,
    }
}

/// Returns true if every node in the cluster state is a healthy member, the list of voters is full, and no address
/// needs a probe.
fn are_all_members_healthy(cluster: &Cluster, state: &ClusterState) -> bool {
    let has_all_voters = state.voters.len() == state.node_order.len().min(MAX_VOTERS);
    has_all_voters
        && state.needs_address_probe.is_empty()
        && state.node_order.iter().all(|name| is_healthy_member(cluster, state, name))
}

/// Returns true if `name` is a clean member in its admitted incarnation. A peer must also be alive and active, have
/// this node's epoch and configuration, and report no lost node, revocation or change of voters.
fn is_healthy_member(cluster: &Cluster, state: &ClusterState, name: &NodeName) -> bool {
    let Some(node) = state.nodes.get(name) else { return false };
    let is_clean = node.has_probed && node.unclean.is_none() && blocking_resource(cluster, state, name).is_none();
    let is_clean_member = node.member == MemberState::Admitted && is_clean;
    if *name == *cluster.local() {
        return is_clean_member
            && node.incarnation == cluster.incarnation()
            && node.identity == Some(cluster.replica().identity());
    }

    let Some(peer) = cluster.members().peer(name).filter(|peer| peer.is_alive() && !peer.is_duplicated()) else {
        return false;
    };
    let Some(heartbeat) = peer.last_heartbeat.as_deref().filter(|_| is_clean_member) else { return false };

    let has_pending_statement = |heartbeat: &Heartbeat| {
        heartbeat.quorum_report.as_ref().is_some_and(|statement| {
            !(statement.never_seen.is_empty() && statement.next_voters.is_empty() && statement.revoked.is_empty())
        })
    };

    node.incarnation == heartbeat.incarnation
        && node.identity == Some(heartbeat.identity)
        && heartbeat.epoch.as_ref() == Some(&state.epoch)
        && cluster.has_same_files(heartbeat)
        && heartbeat.unlisted_nodes.is_none()
        && heartbeat.status == hearth_wire::NodeStatus::Active
        && !has_pending_statement(heartbeat)
        && !cluster.is_incompatible(name)
        && cluster.rolled_back_counter(heartbeat).is_none()
}

/// Returns true if the permissions to keep and to start resources are those that the executor was last given. The end
/// of the lease is not compared, because it advances with every renewal.
pub(crate) fn has_unchanged_permissions(view: &ReportContext<'_>, now: Timestamp) -> bool {
    let permissions = view.epoch.executor_permissions(view.cluster, view.lease, now);
    view.resources
        .executor_permissions()
        .is_some_and(|last| (last.may_keep, last.may_start) == (permissions.may_keep, permissions.may_start))
}

/// Returns true if all nodes are healthy members and no work is pending.
pub(crate) fn is_node_idle(view: &ReportContext<'_>) -> bool {
    let Some(state) = view.cluster.cluster_state() else { return false };
    is_locally_healthy(view, state)
        && is_log_idle(view)
        && has_no_pending_work(view)
        && are_all_members_healthy(view.cluster, state)
}

/// Returns true if this node is healthy, may keep and start resources, and has the same configuration as the cluster
/// state.
fn is_locally_healthy(view: &ReportContext<'_>, state: &ClusterState) -> bool {
    view.lease.is_fully_serving()
        && !view.cluster.connectivity().has_kept_addresses()
        && !view.cluster.is_listening()
        && !view.cluster.cannot_write()
        && view.cluster.shutdown().is_none()
        && view.cluster.local_incompatibility().is_none()
        && view.resources.probes_done()
        && view
            .resources
            .executor_permissions()
            .is_some_and(|permissions| permissions.may_keep && permissions.may_start)
        && state.node_order == view.cluster.config().cluster.nodes
        && state.digest == view.cluster.digest().1
}

fn is_log_idle(view: &ReportContext<'_>) -> bool {
    view.cluster.replica().is_member()
        && view.cluster.known_dc().is_some()
        && !view.cluster.replica().has_output()
        && !view.cluster.replica().has_undecided_entries()
        && !view.cluster.replica().is_stuck()
        && view.cluster.replica().pending_voters().is_empty()
        && view.agreement.without_dc_since().is_none()
        && !is_led_by_witness(view.cluster)
        && !dc_needs_fencing(view.cluster, view.requests, view.lease)
}

/// Returns true if no command, fence, alert or probe is in progress.
fn has_no_pending_work(view: &ReportContext<'_>) -> bool {
    !view.fx.heartbeat_now
        && !view.fx.announce_burst
        && !view.fx.state_changed
        && view.requests.is_idle(view.fx.events.newest_event_id())
        && view.fencing.is_idle()
        && view.fx.alerts.is_idle()
        && view.resources.attributes().is_idle(view.cluster)
        && view.resources.notices().is_idle()
        && view.epoch.is_settled()
        && view.node_changes.is_idle()
        && (view.dc.planning().is_complete() || !view.cluster.is_dc())
        && view.cluster.unlisted().is_idle(view.cluster.last_wake_at(), view.cluster.config().cluster.timing.deadtime)
        && view.cluster.leaving().is_empty()
        && view.dc.quarantined_nodes(view.cluster).is_empty()
        && view.cluster.blocked_failbacks().is_empty()
        && view.cluster.data_owners().is_empty()
        && view.cluster.fence_targets().is_empty()
        && view.resources.addresses_to_probe().is_empty()
        && view.epoch.probed_addresses().is_empty()
        && view.epoch.probed_peers().is_empty()
        && view.resources.executor().unconfirmed_reports().next().is_none()
        && view.lease.leased_entry(view.cluster).is_none()
        && view.lease.watchdog_entry(view.cluster).is_none()
}
