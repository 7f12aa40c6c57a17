//! May this node keep what it holds, and until when? `rules.rs` has the table, and here is what it is asked with.

pub(crate) mod batched;
mod boot_note;
pub(crate) mod disk_claim;
pub(crate) mod fence_slot;
pub(crate) mod gate;
pub(crate) mod heartbeat;
mod invariants;
pub(crate) mod judgement;
pub(crate) mod participation;
pub(crate) mod repeater;
pub(crate) mod reports;
pub(crate) mod rules;
pub(crate) mod self_reset;
pub(crate) mod watchdog;

pub(crate) use boot_note::BootNote;
pub(crate) use participation::Participation;

use crate::Severity;
use crate::cluster::Cluster;
use crate::effects::Effects;
use crate::lease::disk_claim::DiskClaim;
use crate::lease::fence_slot::FenceSlot;
use crate::lease::participation::hears_another_line;
use crate::lease::self_reset::SelfReset;
use crate::lease::watchdog::Watchdog;
use crate::resources::Resources;
use hearth_cib::{MemberState, Model, Record};
use hearth_config::WatchdogDevice;
use hearth_executor::{OpenFailure, StartedList, StartedResource};
use hearth_types::{ResourceId, ResourceSpec, Table, Timestamp};
use participation::Suspension;
use rules::{LeaseInputs, LeaseTerm};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// A pet that was ordered under the lease reaches the device at most so much later (R-TAKE-2).
pub(crate) const PETS_WITHIN: Duration = Duration::from_secs(1);

/// State of the right to keep.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Lease {
    /// Whether this run knows what is decided (R-LEASE-5).
    confirmed: bool,
    suspended: Option<Suspension>,
    /// When this run last lost its right or what it knew, or heard something new of who is there: an answer may change
    /// that soon.
    #[serde(default)]
    news_at: Timestamp,
    /// What the daemon before us left, and until when it may be ticked for.
    inherited: Vec<StartedResource>,
    inherited_until: Option<Timestamp>,
    term: LeaseTerm,
    isolated: bool,
    dark: BTreeSet<ResourceId>,
    next_tick_at: Timestamp,
    /// Addresses are being started, however many: the gate is ticked for all of them at the end of this turn.
    #[serde(skip)]
    opens: bool,
    next_renew_at: Timestamp,
    beat_at: Timestamp,
    /// When the peer was last heard two-way in our epoch.
    last_together: Option<Timestamp>,
    /// Until when addresses have been let answer, at most.
    served_until: Timestamp,
    /// Until when they have been while no other node was heard.
    #[serde(default)]
    served_unheard_until: Timestamp,
    /// The last moment at which anything was not confirmed stopped here.
    held_until: Timestamp,
    /// For how long nothing ran here when this run began, if the run before had stopped everything; none as soon as this one
    /// may serve.
    #[serde(default)]
    idle_before: Option<Duration>,
    /// A peer that cannot be read may have taken over while this node stood still.
    #[serde(default)]
    doubts: bool,
    /// The right is back without a word of the other node, and no address has been served by it yet.
    #[serde(default)]
    returns_alone: bool,
    /// Whether the right to keep anything has ended, and has not come back since.
    #[serde(default)]
    ended: bool,
    /// Whether anything was at the last look.
    holding: bool,
    /// When a voter last stated that no more is decided than is applied here.
    current_at: Timestamp,
    /// What runs by the executor's word, for the next daemon.
    #[serde(default)]
    started: StartedList,
    /// What waits for people, for the next daemon too.
    #[serde(default)]
    failures: BTreeMap<ResourceId, OpenFailure>,
    /// The newest note for it.
    #[serde(default)]
    noted: Option<BootNote>,
    /// What was named to the gate last follows from these.
    #[serde(skip)]
    guarded_by: Option<(Model, Table<ResourceId, ResourceSpec>)>,
    /// The virtual MACs that were last named to the gate.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    guarded_virtual_macs: Vec<ResourceSpec>,
    watchdog: Watchdog,
    self_reset: SelfReset,
    fence_slot: FenceSlot,
    disk_claim: DiskClaim,
    gate_trouble: Option<String>,
}

/// Read access for the other parts.
impl Lease {
    pub(crate) fn confirmed(&self) -> bool {
        self.confirmed
    }

    pub(crate) fn disk_claim(&self) -> &DiskClaim {
        &self.disk_claim
    }

    pub(crate) fn failures(&self) -> &BTreeMap<ResourceId, OpenFailure> {
        &self.failures
    }

    pub(crate) fn fence_slot(&self) -> &FenceSlot {
        &self.fence_slot
    }

    pub(crate) fn gate_trouble(&self) -> Option<&str> {
        self.gate_trouble.as_deref()
    }

    pub(crate) fn held_until(&self) -> Timestamp {
        self.held_until
    }

    pub(crate) fn idle_before(&self) -> Option<Duration> {
        self.idle_before
    }

    pub(crate) fn inherited(&self) -> &[StartedResource] {
        &self.inherited
    }

    pub(crate) fn last_together(&self) -> Option<Timestamp> {
        self.last_together
    }

    pub(crate) fn self_reset(&self) -> &SelfReset {
        &self.self_reset
    }

    pub(crate) fn served_unheard_until(&self) -> Timestamp {
        self.served_unheard_until
    }

    pub(crate) fn served_until(&self) -> Timestamp {
        self.served_until
    }

    pub(crate) fn term(&self) -> LeaseTerm {
        self.term
    }

    pub(crate) fn watchdog(&self) -> &Watchdog {
        &self.watchdog
    }
}

impl Lease {
    /// What follows from the note of the daemon before us, and from the end of its right.
    pub(crate) fn new(
        now: Timestamp,
        left: BootNote,
        device: Option<WatchdogDevice>,
        inherited_until: Option<Timestamp>,
        confirmed: bool,
    ) -> Lease {
        let inherited = left.started.iter().cloned().collect();
        Lease {
            confirmed,
            suspended: None,
            news_at: now,
            inherited,
            inherited_until,
            term: LeaseTerm::No,
            isolated: false,
            dark: BTreeSet::new(),
            next_tick_at: Timestamp::ZERO,
            opens: false,
            next_renew_at: Timestamp::ZERO,
            beat_at: Timestamp::ZERO,
            last_together: None,
            served_until: Timestamp::ZERO,
            served_unheard_until: Timestamp::ZERO,
            held_until: Timestamp::ZERO,
            idle_before: None,
            doubts: false,
            returns_alone: false,
            ended: false,
            holding: false,
            current_at: Timestamp::ZERO,
            started: StartedList::default(),
            failures: left.failures,
            noted: None,
            guarded_by: None,
            guarded_virtual_macs: Vec::new(),
            watchdog: Watchdog::new(device, left.watchdog, left.armed, left.lost),
            self_reset: SelfReset::new(left.self_fence, now),
            fence_slot: FenceSlot::default(),
            disk_claim: DiskClaim::default(),
            gate_trouble: None,
        }
    }

    /// Whether it can hear nobody for want of a carrier: then the silence of others says nothing of them (R-MEM-7).
    pub(crate) fn is_cut_off(&self, cluster: &Cluster) -> bool {
        self.isolated || !cluster.connectivity().links_have_carrier()
    }

    fn inherited_specs(&self) -> impl Iterator<Item = &ResourceSpec> {
        self.inherited.iter().map(|left| &left.spec)
    }

    /// Whether the daemon before us had started that address.
    pub(crate) fn has_left(&self, resource: &ResourceId) -> bool {
        self.inherited_specs().any(|spec| spec.id == *resource && spec.address().is_some())
    }

    pub(crate) fn is_isolated(&self) -> bool {
        self.isolated
    }

    /// Returns the end of the lease or the next tick of the gate. A suspended node does not tick, so its tick is in the past.
    pub(crate) fn next_deadline(&self, now: Timestamp) -> Option<Timestamp> {
        self.right_ends_at().into_iter().chain([self.next_tick_at]).filter(|at| *at > now).min()
    }

    /// When the right to keep ends, if nothing renews it.
    pub(crate) fn right_ends_at(&self) -> Option<Timestamp> {
        match self.term {
            LeaseTerm::Until(end) => Some(end),
            _ => None,
        }
    }

    /// Whether this node knows where it stands and serves everything that it holds.
    pub(crate) fn rests(&self) -> bool {
        self.participation() == Participation::Full && !self.isolated && self.dark.is_empty()
    }

    /// Addresses that run here: our own, and until everything is probed those that the daemon before us left.
    pub(crate) fn held_addresses(&self, resources: &Resources) -> Arc<BTreeSet<ResourceId>> {
        let running = resources.executor().running_addresses();
        if resources.probes_done() || self.confirmed || self.inherited.is_empty() {
            return running.clone();
        }
        let left = self.inherited_specs().filter(|spec| spec.address().is_some());
        Arc::new(running.iter().chain(left.map(|spec| &spec.id)).cloned().collect())
    }

    /// What was here when its carrier came back, and has gone elsewhere, is not expected back at once.
    pub(crate) fn let_addresses_go(&self, cluster: &mut Cluster, resources: &Resources, now: Timestamp) {
        if cluster.connectivity().has_stayed() {
            let here = self.wanted_or_held(cluster, resources);
            cluster.connectivity_mut().let_go(now, |resource| here.contains(resource));
        }
    }

    /// Who may have taken over while this node stood still or was cut off, and cannot say so (R-MEM-6).
    pub(crate) fn doubted_for(&self, cluster: &Cluster, now: Timestamp) -> Option<String> {
        if !self.doubts && !self.is_suspended() {
            return None;
        }
        cluster.any_refused_words(now)
    }

    /// Addresses that run here, or that the record wants here.
    pub(crate) fn wanted_or_held(&self, cluster: &Cluster, resources: &Resources) -> BTreeSet<ResourceId> {
        let mut here = BTreeSet::clone(&self.held_addresses(resources));
        if let Some(record) = cluster.ledger().record() {
            let wanted = record.model.resources().map(|(_, spec)| &spec.id);
            here.extend(wanted.filter(|id| record.wants(id, cluster.local()).is_some()).cloned());
        }
        here
    }

    /// What the record on disk gives a daemon that has replaced another one and does not know yet whether that record is
    /// current, where nobody could have been given it by time or by a tiebreaker since.
    pub(crate) fn keep_undecided(&self, cluster: &Cluster, now: Timestamp) -> LeaseTerm {
        let counted_on = cluster.has_tiebreaker() || cluster.counted_on().is_some();
        let record = cluster.ledger().record().filter(|record| !record.has_leases());
        match record.filter(|_| self.is_undecided(cluster, now) && !counted_on) {
            Some(record) => rules::lease_term(&self.lease_inputs(cluster, now, false, Some(record))),
            None => LeaseTerm::No,
        }
    }

    /// Returns true if this sole voter would lose its lease, and stop its resources, by admitting a second voter now.
    ///
    /// After a pause or a restart the tiebreaker has not answered yet. Waiting for it ends after `deadtime`.
    pub(crate) fn would_lapse_in_pair(&self, cluster: &Cluster, now: Timestamp) -> bool {
        let timing = cluster.config().cluster.timing;
        let term = || {
            let alone = self.lease_inputs(cluster, now, false, cluster.ledger().record());
            rules::lease_term(&LeaseInputs { voters: Some(2), ..alone })
        };
        self.holding && now.since(self.news_at) < timing.deadtime && !term().holds(now + timing.lease() / 4)
    }

    /// What the table is asked with, by that record.
    fn lease_inputs(&self, cluster: &Cluster, now: Timestamp, isolated: bool, record: Option<&Record>) -> LeaseInputs {
        let leases = record.is_some_and(Record::has_leases);
        let peer = cluster.only_other();
        LeaseInputs {
            now,
            voters: record.map(|record| record.voters.len()),
            takes_part: cluster.ledger().takes_part(),
            isolated,
            tiebreaker: cluster.has_tiebreaker() || cluster.counted_on().is_some(),
            disk: cluster.config().cluster.tiebreaker_disk.is_some(),
            superseded: self.disk_claim.is_claimed_by_other(cluster),
            vouched_at: peer.as_ref().and_then(|peer| cluster.members().vouched_at(peer)),
            favoured_until: self.favoured_until(cluster),
            // The previous daemon's lease bridges the time until the first acknowledgement of this one's heartbeats.
            inherited_until: self.inherited_until.filter(|_| !self.confirmed || !cluster.ledger().is_sole()),
            leased_until: if leases { cluster.leased_until(now) } else { None },
            lost: record
                .and_then(|record| record.nodes.get(cluster.local()))
                .is_some_and(|node| node.member == MemberState::Lost),
            slot_until: self.slot_until(cluster, now),
            lease: cluster.lease(),
        }
    }

    /// Judges the right to keep. Gives the addresses that are here, and those of them that end because their interface has no
    /// carrier.
    pub(crate) fn judge_right(
        &mut self,
        cluster: &mut Cluster,
        resources: &Resources,
        fx: &mut Effects,
        now: Timestamp,
    ) -> (Arc<BTreeSet<ResourceId>>, Vec<ResourceId>) {
        let timing = cluster.config().cluster.timing;
        let lease = timing.lease();
        let listened = self.suspended.is_some_and(|suspension| {
            // The peer may have taken over and then frozen, with a lease that is longer than the local one (R-LEASE-14).
            let deadtime = cluster.only_other().map_or(timing.deadtime, |peer| cluster.longest_deadtime(&peer));
            now.since(suspension.since) >= deadtime
        });
        if listened && !hears_another_line(cluster) {
            self.doubts = cluster.any_refused_words(now).is_some();
            // The peer may have raised its deadtime meanwhile, so the addresses are probed before they answer again.
            self.returns_alone |= cluster.only_other().is_some();
            self.resume(cluster, fx, now, "no heartbeat arrived from another node within deadtime");
        }
        self.doubts = self.doubts && cluster.any_refused_words(now).is_some();
        let holding = resources.executor().holds_anything();
        if holding || self.holding {
            self.held_until = now;
        }
        self.holding = holding;
        if self.confirmed {
            self.idle_before = None;
        }
        let held = self.held_addresses(resources);
        // Over a line or a disk, which go on: a peer counts as alive for longer than the lease after which all is to stop.
        let heard = cluster.members().peers().any(|(_, peer)| peer.is_alive() && now.since(peer.last_heard_at) < lease);
        let isolated = !heard && cluster.connectivity().is_isolated(now, &held, lease);
        if isolated != self.isolated {
            self.isolated = isolated;
            if isolated {
                let text = "No interface of this node has a link, so the node is stopping its groups.".to_owned();
                fx.events.record_cause(now, Severity::Error, "isolated", cluster.local().clone(), text);
            } else {
                let text = "An interface of this node has a link again.".to_owned();
                fx.events.record_cause(now, Severity::Info, "isolated-ended", cluster.local().clone(), text);
                // It has stopped what it held: by now another may have it (R-LEASE-5, silence).
                self.suspend(cluster, fx, now);
            }
        }
        let record = cluster.ledger().record().filter(|_| self.confirmed);
        let held_right = self.term != LeaseTerm::No;
        let inputs = self.lease_inputs(cluster, now, isolated, record);
        self.term = rules::lease_term(&inputs);
        if held_right && self.term == LeaseTerm::No {
            self.news_at = now;
            self.ended = true;
        } else if self.term != LeaseTerm::No && std::mem::take(&mut self.ended) && rules::is_by_pings(&inputs) {
            // The other one may have gone on by the same ping nodes meanwhile (R-LEASE-5).
            self.suspend(cluster, fx, now);
        }
        if !held_right && self.term != LeaseTerm::No {
            let unheard = cluster.members().peers().all(|(_, peer)| !peer.is_alive());
            let lapsed = !held.is_empty() && self.inherited_until.is_none_or(|end| end <= now);
            self.returns_alone = lapsed && unheard && cluster.ledger().is_sole();
        }
        let dark = self.withdraw_dark(cluster, fx, now, &held);
        (held, dark)
    }

    /// Whether anything runs here that could write to a disk, or may, by what the daemon before has left.
    pub(crate) fn may_write(&self, resources: &Resources) -> bool {
        let left = self.inherited.iter().filter(|_| !resources.probes_done());
        self.started.iter().chain(left).any(|started| started.spec.address().is_none())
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

    pub(crate) fn disk_claim_mut(&mut self) -> &mut DiskClaim {
        &mut self.disk_claim
    }
}
