//! Decides whether this node may keep its resources, and until when. `rules.rs` holds the lease rules; this file
//! collects their inputs.

mod boot_note;
pub(crate) mod disk_lock;
pub(crate) mod fence_slot;
pub(crate) mod gate;
pub(crate) mod heartbeat;
mod invariants;
pub(crate) mod isolation;
pub(crate) mod liveness;
pub(crate) mod participation;
pub(crate) mod peer_reset;
pub(crate) mod repeater;
pub(crate) mod reports;
pub(crate) mod rules;
pub(crate) mod self_reset;
pub(crate) mod watchdog;

pub(crate) use boot_note::{BootNote, PendingFences};
pub(crate) use participation::Participation;

use crate::cluster::Cluster;
use crate::context::ContextMut;
use crate::lease::disk_lock::DiskLock;
use crate::lease::fence_slot::FenceSlot;
use crate::lease::participation::sees_unresolved_epoch;
use crate::lease::self_reset::SelfReset;
use crate::lease::watchdog::Watchdog;
use crate::resources::Resources;
use hearth_cib::{ClusterState, IndexedModel, MemberState};
use hearth_config::WatchdogDevice;
use hearth_executor::{StartedResource, StartedResourceList, UnclearedFailure};
use hearth_types::{ResourceId, ResourceSpec, Table, Timestamp};
use participation::TakeoverDoubt;
use rules::{LeaseInputs, LeaseTerm};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The maximum time from issuing a watchdog ping under a valid lease until the ping reaches the device (R-TAKE-2).
pub(crate) const MAX_WATCHDOG_PING_DELAY: Duration = Duration::from_secs(1);

/// The last interruption of the lease, until its consequences have been drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Continuity {
    Unbroken,
    /// The lease has ended, and has not been restored since.
    Expired,
    /// The lease was restored without contact with the peer, and no address has been served under it yet.
    RestoredWithoutPeer,
}

/// This node's lease, and the mechanisms that enforce it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Lease {
    /// True once this daemon has established that its cluster state is current (R-LEASE-5).
    confirmed: bool,
    doubt: TakeoverDoubt,
    continuity: Continuity,
    /// The last time that this daemon lost its lease or its confirmation, or saw a change among the peers. For
    /// `deadtime` after that time, heartbeats may request an immediate response, because a response may restore the
    /// lease.
    last_change_at: Timestamp,
    /// The resources that the previous daemon left running.
    inherited_resources: Vec<StartedResource>,
    /// The virtual IPs in `inherited_resources` that this daemon has not withdrawn.
    inherited_addresses: BTreeSet<ResourceId>,
    /// The end of the previous daemon's lease. Until then, the address gate may stay open for the resources that it
    /// left running.
    inherited_lease_end: Option<Timestamp>,
    term: LeaseTerm,
    isolated: bool,
    /// True if an operator has confirmed all peers as off while this node was cut off, and it has been cut off ever since.
    is_isolation_overruled: bool,
    /// True while this node has reached no machine since its start, and still waits for one (R-MEM-12).
    awaits_network: bool,
    /// The last time at which this node was isolated, or had reached no machine yet.
    last_isolated_at: Option<Timestamp>,
    /// The interval and the peer addresses with which the driver probes for third machines.
    third_machine_probes: Option<(Duration, Vec<std::net::IpAddr>)>,
    /// True while no group that holds data may start, because a peer may have used the data since (R-MEM-12).
    blocks_data: bool,
    /// The addresses whose interface has had no carrier for the duration of a lease.
    carrierless_addresses: BTreeSet<ResourceId>,
    next_gate_tick_at: Timestamp,
    /// True if virtual IPs are being started. The address gate is then renewed once for all of them, at the end of the
    /// current input.
    #[serde(skip)]
    gate_tick_requested: bool,
    next_lifetime_renewal_at: Timestamp,
    last_heartbeat_at: Timestamp,
    /// The time at which the budget for extra heartbeats allows the next one.
    next_budgeted_heartbeat_at: Timestamp,
    /// The time of the last two-way contact with a peer in this node's epoch.
    last_contact_at: Option<Timestamp>,
    /// The latest time until which the address gate has been opened.
    gate_open_until: Timestamp,
    /// The latest time until which the address gate has been opened while no peer was alive.
    served_without_peers_until: Timestamp,
    /// The last time at which any local resource was not confirmed stopped.
    last_held_resources_at: Timestamp,
    /// The time for which nothing had run on this node when this daemon started, if the previous daemon stopped
    /// everything. `None` once this daemon is confirmed.
    idle_time_before_start: Option<Duration>,
    /// True if any local resource was not confirmed stopped at the last evaluation.
    holds_resources: bool,
    /// The last time that a voter confirmed that this node had applied every decided log entry.
    state_confirmed_at: Timestamp,
    /// The resources that the executor reports as running, recorded for the next daemon.
    started_resources: StartedResourceList,
    /// The failures that need an operator, recorded for the next daemon.
    failures: BTreeMap<ResourceId, UnclearedFailure>,
    /// The boot note that was last written for the next daemon.
    last_boot_note: Option<BootNote>,
    #[serde(skip)]
    boot_note_renderer: boot_note::BootNoteRenderer,
    /// The model and orphaned resources from which the address gate's current list was computed.
    #[serde(skip)]
    gate_list_source: Option<(IndexedModel, Table<ResourceId, ResourceSpec>)>,
    /// The virtual MACs that were last passed to the address gate.
    gated_virtual_macs: Vec<ResourceSpec>,
    watchdog: Watchdog,
    self_reset: SelfReset,
    fence_slot: FenceSlot,
    disk_lock: DiskLock,
    gate_error: Option<String>,
}

/// Getters for the other modules of the controller.
impl Lease {
    pub(crate) fn confirmed(&self) -> bool {
        self.confirmed
    }

    pub(crate) fn blocks_data(&self) -> bool {
        self.blocks_data
    }

    pub(crate) fn disk_lock(&self) -> &DiskLock {
        &self.disk_lock
    }

    pub(crate) fn failures(&self) -> &BTreeMap<ResourceId, UnclearedFailure> {
        &self.failures
    }

    pub(crate) fn fence_slot(&self) -> &FenceSlot {
        &self.fence_slot
    }

    pub(crate) fn gate_error(&self) -> Option<&str> {
        self.gate_error.as_deref()
    }

    pub(crate) fn last_held_resources_at(&self) -> Timestamp {
        self.last_held_resources_at
    }

    pub(crate) fn idle_time_before_start(&self) -> Option<Duration> {
        self.idle_time_before_start
    }

    pub(crate) fn inherited_resources(&self) -> &[StartedResource] {
        &self.inherited_resources
    }

    pub(crate) fn last_contact_at(&self) -> Option<Timestamp> {
        self.last_contact_at
    }

    pub(crate) fn self_reset(&self) -> &SelfReset {
        &self.self_reset
    }

    pub(crate) fn served_without_peers_until(&self) -> Timestamp {
        self.served_without_peers_until
    }

    pub(crate) fn gate_open_until(&self) -> Timestamp {
        self.gate_open_until
    }

    pub(crate) fn term(&self) -> LeaseTerm {
        self.term
    }

    pub(crate) fn watchdog(&self) -> &Watchdog {
        &self.watchdog
    }
}

impl Lease {
    /// Creates the lease state from the previous daemon's boot note and the end of its lease.
    pub(crate) fn new(
        now: Timestamp,
        boot_note: BootNote,
        device: Option<WatchdogDevice>,
        inherited_lease_end: Option<Timestamp>,
        confirmed: bool,
    ) -> Lease {
        let inherited_resources = boot_note.started_resources.iter().cloned().collect();
        let addresses = boot_note.started_resources.iter().filter(|resource| resource.spec.address().is_some());
        Lease {
            inherited_addresses: addresses.map(|resource| resource.spec.id.clone()).collect(),
            confirmed,
            doubt: TakeoverDoubt::None,
            continuity: Continuity::Unbroken,
            last_change_at: now,
            inherited_resources,
            inherited_lease_end,
            term: LeaseTerm::No,
            isolated: false,
            is_isolation_overruled: false,
            awaits_network: false,
            last_isolated_at: None,
            third_machine_probes: None,
            blocks_data: boot_note.blocks_data,
            carrierless_addresses: BTreeSet::new(),
            next_gate_tick_at: Timestamp::ZERO,
            gate_tick_requested: false,
            next_lifetime_renewal_at: Timestamp::ZERO,
            last_heartbeat_at: Timestamp::ZERO,
            next_budgeted_heartbeat_at: Timestamp::ZERO,
            last_contact_at: None,
            gate_open_until: Timestamp::ZERO,
            served_without_peers_until: Timestamp::ZERO,
            last_held_resources_at: Timestamp::ZERO,
            idle_time_before_start: None,
            holds_resources: false,
            state_confirmed_at: Timestamp::ZERO,
            started_resources: StartedResourceList::default(),
            failures: boot_note.failures,
            last_boot_note: None,
            boot_note_renderer: Default::default(),
            gate_list_source: None,
            gated_virtual_macs: Vec::new(),
            watchdog: Watchdog::new(
                device,
                boot_note.watchdog,
                boot_note.watchdog_properties,
                boot_note.lost_resources,
            ),
            self_reset: SelfReset::new(boot_note.self_fence, now),
            fence_slot: FenceSlot::default(),
            disk_lock: DiskLock::default(),
            gate_error: None,
        }
    }

    fn inherited_specs(&self) -> impl Iterator<Item = &ResourceSpec> {
        self.inherited_resources.iter().map(|resource| &resource.spec)
    }

    /// Returns true if `resource` is an address that the previous daemon had started.
    pub(crate) fn has_inherited_address(&self, resource: &ResourceId) -> bool {
        self.inherited_specs().any(|spec| spec.id == *resource && spec.address().is_some())
    }

    /// Returns the time at which the lease ends or the address gate must be renewed, whichever is earlier. Past times
    /// are ignored, because a suspended node does not renew the gate.
    pub(crate) fn next_deadline(&self, now: Timestamp) -> Option<Timestamp> {
        self.expires_at().into_iter().chain([self.next_gate_tick_at]).filter(|at| *at > now).min()
    }

    /// Returns the time at which the lease ends unless it is renewed, or `None` if there is no lease or no time limit.
    pub(crate) fn expires_at(&self) -> Option<Timestamp> {
        match self.term {
            LeaseTerm::Until(end) => Some(end),
            _ => None,
        }
    }

    /// Returns true if this node can serve normally: its cluster state is confirmed, it is neither suspended after a
    /// pause nor isolated, and the interfaces of all its virtual IPs have a carrier.
    pub(crate) fn is_fully_serving(&self) -> bool {
        self.participation() == Participation::Full && !self.isolated && self.carrierless_addresses.is_empty()
    }

    /// Returns the addresses that are running on this node. Until the node is confirmed or its probes are complete,
    /// these include the addresses that the previous daemon left.
    pub(crate) fn held_addresses(&self, resources: &Resources) -> Arc<BTreeSet<ResourceId>> {
        let running = resources.executor().running_addresses();
        if resources.probes_done() || self.confirmed || self.inherited_addresses.is_empty() {
            return running.clone();
        }
        Arc::new(running.union(&self.inherited_addresses).cloned().collect())
    }

    /// Updates the list of virtual IPs that were on this node when its carrier returned. Addresses that have since
    /// moved to another node are removed from the list, because they are not expected back immediately.
    pub(crate) fn forget_moved_addresses(&self, cluster: &mut Cluster, resources: &Resources, now: Timestamp) {
        if cluster.connectivity().has_kept_addresses() {
            let local_resources = self.assigned_or_held_resources(cluster, resources);
            cluster.connectivity_mut().prune_kept_addresses(now, |resource| local_resources.contains(resource));
        }
    }

    /// Returns true if this node was paused or cut off, and has not yet ruled out that a peer took over meanwhile.
    pub(crate) fn may_have_been_replaced(&self) -> bool {
        !matches!(self.doubt, TakeoverDoubt::None)
    }

    /// Describes the sign of life of a peer that may have taken over while this node was paused or cut off (R-MEM-6).
    pub(crate) fn suspected_takeover(&self, cluster: &Cluster, now: Timestamp) -> Option<String> {
        self.may_have_been_replaced().then(|| cluster.describe_possible_successor(now))?
    }

    /// Returns the addresses that are running on this node, and the resources that the cluster state assigns to it.
    pub(crate) fn assigned_or_held_resources(&self, cluster: &Cluster, resources: &Resources) -> BTreeSet<ResourceId> {
        let mut local_resources = BTreeSet::clone(&self.held_addresses(resources));
        if let Some(state) = cluster.cluster_state() {
            let configured = state.model.resources().map(|(_, spec)| &spec.id);
            local_resources
                .extend(configured.filter(|id| state.assignment_for(id, cluster.local()).is_some()).cloned());
        }
        local_resources
    }

    /// Returns the lease that a restarted daemon has according to its stored cluster state, before a peer has confirmed
    /// that state.
    ///
    /// The daemon has no such lease if another node could have taken over its resources in the meantime, through lease
    /// expiry or a tiebreaker.
    pub(crate) fn provisional_term(&self, cluster: &Cluster, now: Timestamp) -> LeaseTerm {
        let relies_on_tiebreaker = cluster.has_tiebreaker() || cluster.peer_only_tiebreaker().is_some();
        let state = cluster.cluster_state().filter(|state| !state.has_leases());
        let is_provisional = self.awaits_confirmation(cluster, now) && !relies_on_tiebreaker;
        match state.filter(|_| is_provisional) {
            Some(state) => rules::lease_term(&self.lease_inputs(cluster, now, false, Some(state))),
            None => LeaseTerm::No,
        }
    }

    /// Returns true if this node is the sole voter and would lose its lease, and stop its resources, by admitting a
    /// second voter now.
    ///
    /// In a pair the lease can depend on the tiebreaker, which has not answered yet just after a pause or a restart.
    /// The admission is delayed for at most `deadtime`.
    pub(crate) fn would_expire_in_pair(&self, cluster: &Cluster, now: Timestamp) -> bool {
        let timing = cluster.config().cluster.timing;
        let term = || {
            let inputs = self.lease_inputs(cluster, now, false, cluster.cluster_state());
            rules::lease_term(&LeaseInputs { voters: Some(2), ..inputs })
        };
        self.holds_resources
            && now.since(self.last_change_at) < timing.deadtime
            && !term().is_valid_at(now + timing.lease() / 4)
    }

    /// Collects the inputs of the lease rules for the given cluster state.
    fn lease_inputs(
        &self,
        cluster: &Cluster,
        now: Timestamp,
        isolated: bool,
        state: Option<&ClusterState>,
    ) -> LeaseInputs {
        let has_leases = state.is_some_and(ClusterState::has_leases);
        let peer = cluster.any_pair_peer();
        let local = state.and_then(|state| state.nodes.get(cluster.local()));
        LeaseInputs {
            now,
            voters: state.map(|state| state.voters.len()),
            is_member: cluster.replica().is_member(),
            isolated,
            has_tiebreaker: cluster.has_tiebreaker() || cluster.peer_only_tiebreaker().is_some(),
            has_disk_tiebreaker: cluster.config().cluster.tiebreaker_disk.is_some(),
            peer_took_disk_lock: self.disk_lock.is_taken_over_by_peer(cluster),
            acknowledged_at: peer.as_ref().and_then(|peer| cluster.members().acked_heartbeat_sent_at(peer)),
            tiebreaker_lease_end: self.tiebreaker_lease_end(cluster),
            // The previous daemon's lease covers the time until a peer first acknowledges a heartbeat of this daemon.
            inherited_lease_end: self.inherited_lease_end.filter(|_| !self.confirmed || !cluster.is_sole_voter()),
            majority_lease_end: if has_leases { cluster.majority_lease_end(now) } else { None },
            needs_no_majority: cluster.allows_minority()
                && local.is_some_and(|node| !cluster.is_revoked_by_any_voter(cluster.local(), node.generation)),
            is_declared_lost: local.is_some_and(|node| node.member == MemberState::Lost),
            slot_lease_end: self.slot_lease_end(cluster, now),
            lease_duration: cluster.lease(),
        }
    }

    /// Evaluates the lease. Returns the addresses that this node holds, and those of them that were just withdrawn
    /// because their interface has no carrier.
    pub(crate) fn evaluate_lease(
        &mut self,
        cx: &mut ContextMut<'_>,
        resources: &Resources,
    ) -> (Arc<BTreeSet<ResourceId>>, Vec<ResourceId>) {
        let now = cx.now;
        let timing = cx.cluster.config().cluster.timing;
        let listened_long_enough = self.suspension().is_some_and(|suspension| {
            // The peer may have taken over and then frozen, with a lease that is longer than the local one (R-LEASE-14).
            let deadtime =
                cx.cluster.any_pair_peer().map_or(timing.deadtime, |peer| cx.cluster.longest_deadtime(&peer));
            now.since(suspension.since) >= deadtime
        });
        if listened_long_enough && !sees_unresolved_epoch(cx.cluster) {
            // The peer may have raised its deadtime meanwhile, so the addresses are probed before they answer again.
            let may_have_peer = cx.cluster.any_pair_peer().is_some() || cx.cluster.allows_minority();
            if may_have_peer && self.continuity == Continuity::Unbroken {
                self.continuity = Continuity::RestoredWithoutPeer;
            }
            let reason = "no heartbeat arrived from another node within deadtime";
            self.end_suspension(&mut cx.shared(), TakeoverDoubt::SuspectsTakeover, reason);
        }
        if matches!(self.doubt, TakeoverDoubt::SuspectsTakeover)
            && cx.cluster.describe_possible_successor(now).is_none()
        {
            self.doubt = TakeoverDoubt::None;
        }

        let holding = resources.executor().may_have_active_resources();
        if holding || self.holds_resources {
            self.last_held_resources_at = now;
        }
        self.holds_resources = holding;
        if self.confirmed {
            self.idle_time_before_start = None;
        }

        let held = self.held_addresses(resources);
        self.evaluate_isolation(cx, resources, &held);

        let state = cx.cluster.cluster_state().filter(|_| self.confirmed);
        let had_lease = self.term != LeaseTerm::No;
        let inputs = self.lease_inputs(cx.cluster, now, self.isolated, state);
        self.term = rules::lease_term(&inputs);
        if had_lease && self.term == LeaseTerm::No {
            self.last_change_at = now;
            self.continuity = Continuity::Expired;
        } else if !had_lease && self.term != LeaseTerm::No {
            if self.continuity == Continuity::Expired && rules::depends_on_ping_nodes(&inputs) {
                // The same ping nodes may have allowed the peer to take over while this node had no lease (R-LEASE-5).
                self.begin_suspension(cx);
            }
            let no_peer_alive = cx.cluster.members().peers().all(|(_, peer)| !peer.is_alive());
            let had_expired = !held.is_empty() && self.inherited_lease_end.is_none_or(|end| end <= now);
            let is_alone = had_expired && no_peer_alive && cx.cluster.is_sole_voter();
            self.continuity = if is_alone { Continuity::RestoredWithoutPeer } else { Continuity::Unbroken };
        }

        let withdrawn = self.withdraw_carrierless_addresses(&mut cx.shared(), &held);
        (held, withdrawn)
    }

    /// Returns true if a resource that could write to a disk is running on this node, or may be according to the
    /// previous daemon's boot note.
    pub(crate) fn may_run_disk_writers(&self, resources: &Resources) -> bool {
        let inherited = self.inherited_resources.iter().filter(|_| !resources.probes_done());
        self.started_resources.iter().chain(inherited).any(|started| started.spec.address().is_none())
    }

    /// Returns the resources that are running on this node. Until it is confirmed, those that the previous daemon left count.
    pub(crate) fn running_specs(&self) -> impl Iterator<Item = &ResourceSpec> {
        let started = self.started_resources.iter().map(|started| &started.spec);
        started.chain(self.inherited_specs().filter(|_| !self.confirmed))
    }

    pub(crate) fn set_blocks_data(&mut self, blocks_data: bool) {
        self.blocks_data = blocks_data;
    }

    pub(crate) fn watchdog_mut(&mut self) -> &mut Watchdog {
        &mut self.watchdog
    }

    pub(crate) fn self_reset_mut(&mut self) -> &mut SelfReset {
        &mut self.self_reset
    }

    pub(crate) fn fence_slot_mut(&mut self) -> &mut FenceSlot {
        &mut self.fence_slot
    }

    pub(crate) fn disk_lock_mut(&mut self) -> &mut DiskLock {
        &mut self.disk_lock
    }
}
