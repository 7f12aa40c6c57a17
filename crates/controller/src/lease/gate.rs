//! Limits how long addresses answer, through gate ticks and kernel lifetimes (R-LEASE-8, R-LEASE-11), and announces or
//! withdraws addresses.

use crate::cluster::Cluster;
use crate::effects::Effects;
use crate::lease::participation::may_resume_alone;
use crate::lease::rules::LeaseTerm;
use crate::lease::{Lease, Participation};
use crate::resources::Resources;
use crate::resources::adoption::may_adopt_address;
use crate::{Output, Severity};
use hearth_cib::IndexedModel;
use hearth_types::{ResourceId, ResourceSpec, Table, Timestamp};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The longest interval between two renewals of the kernel lifetime of addresses.
const MAX_RENEW_PERIOD: Duration = Duration::from_millis(250);

pub(super) fn renew_period(cluster: &Cluster) -> Duration {
    (cluster.config().cluster.timing.keepalive * 2).min(MAX_RENEW_PERIOD)
}

fn tick_period(cluster: &Cluster) -> Duration {
    cluster.config().cluster.timing.keepalive.min(cluster.lease() / 8)
}

impl Lease {
    /// Returns the held addresses that may answer: those whose interface has had a carrier within the duration of a
    /// lease.
    fn servable_addresses(&self, held: &Arc<BTreeSet<ResourceId>>) -> Arc<BTreeSet<ResourceId>> {
        match held.is_disjoint(&self.carrierless_addresses) {
            true => held.clone(),
            false => Arc::new(held.difference(&self.carrierless_addresses).cloned().collect()),
        }
    }

    /// Opens the address gate for `serving` until the lease ends, and records the lease for the next daemon.
    fn tick_gate(
        &mut self,
        now: Timestamp,
        term: LeaseTerm,
        serving: Arc<BTreeSet<ResourceId>>,
        lease: Duration,
        out: &mut Vec<Output>,
    ) {
        let hold = term.gate_duration(now, lease);
        if hold.is_zero() || (serving.is_empty() && !self.holding) {
            return;
        }

        if !serving.is_empty() {
            self.served_until = now + hold;
            out.push(Output::GateTick { resources: serving, decided_at: now, hold });
        }
        // A node without addresses needs the note too, or its next daemon would restart its services (R-TAKE-4).
        if self.confirmed {
            // The peer counts `deadtime` from a packet that left no earlier than now, so a lease that counts from now
            // ends first.
            let until = match term {
                LeaseTerm::Until(end) => end.min(now + lease),
                _ => now + lease,
            };
            out.push(Output::WriteLeaseEnd { until });
        }
    }

    /// Lets addresses that were just started answer at once, without waiting for the next tick.
    pub(crate) fn tick_now(&mut self) {
        self.next_tick_at = Timestamp::ZERO;
    }

    /// Returns true if this node may announce its addresses to the network.
    pub(crate) fn may_announce(&self, now: Timestamp) -> bool {
        self.participation() == Participation::Full && self.term.is_valid_at(now)
    }

    /// Announces the running addresses again after a split has healed or a link has come up (R-TAKE-7). The executor
    /// sends all other announcements.
    pub(crate) fn announce(&self, resources: &Resources, fx: &mut Effects, now: Timestamp) {
        if !std::mem::take(&mut fx.announce_burst) {
            return;
        }
        if !self.may_announce(now) {
            return;
        }
        let resources: Vec<ResourceId> = resources.executor().running_addresses().iter().cloned().collect();
        if !resources.is_empty() {
            fx.out.push(Output::Announce { resources, burst: true });
        }
    }

    /// Returns the previous daemon's addresses that must be withdrawn when the gate is first configured.
    ///
    /// If that daemon's lease has ended and no peer confirms the cluster state, the addresses have been silent and
    /// another node may have them. They are started again only after an address probe (R-TAKE-6). A node without a
    /// cluster state may keep none of them, and reports to its peers that it runs nothing (R-LEASE-8).
    fn expired_inherited_addresses(&self, cluster: &Cluster, resources: &Resources) -> Vec<ResourceId> {
        let is_first_guard = resources.gated_addresses().is_empty();
        let leased = self.inherited_until.is_some_and(|end| cluster.last_wake_at() < end);
        let has_no_state = cluster.has_no_epoch();
        if !is_first_guard || !(has_no_state || (!leased && may_resume_alone(cluster))) {
            return Vec::new();
        }
        let inherited = self.inherited_specs().filter(|spec| spec.address().is_some());
        inherited.map(|spec| spec.id.clone()).collect()
    }

    /// Updates the list of addresses and virtual MACs that the address gate filters, and whose kernel events are
    /// watched (R-LEASE-8).
    pub(crate) fn update_guarded_addresses(&mut self, cluster: &Cluster, resources: &mut Resources, fx: &mut Effects) {
        if !resources.take_gate_change() {
            return;
        }

        let Some(state) = cluster.cluster_state().or(resources.shadow_state()) else { return };
        let is_unchanged = |(model, orphans): &(IndexedModel, Table<ResourceId, ResourceSpec>)| {
            model.ptr_eq(&state.model) && orphans.ptr_eq(&state.orphans)
        };
        if self.guard_source.as_ref().is_some_and(is_unchanged) {
            return;
        }
        self.guard_source = Some((state.model.clone(), state.orphans.clone()));

        let orphans = state.orphans.values();
        let specs = state
            .model
            .resources()
            .map(|(_, spec)| spec)
            .chain(orphans)
            .chain(self.inherited_specs())
            .filter(|spec| spec.address().is_some() || spec.virtual_mac().is_some());

        let mut seen_ids = BTreeSet::new();
        let (addresses, virtual_macs): (Vec<ResourceSpec>, Vec<ResourceSpec>) =
            specs.filter(|spec| seen_ids.insert(spec.id.clone())).cloned().partition(|spec| spec.address().is_some());

        if addresses != *resources.gated_addresses() || virtual_macs != self.guarded_virtual_macs {
            let expired = self.expired_inherited_addresses(cluster, resources);
            let before: BTreeSet<&ResourceId> = resources.gated_addresses().iter().map(|spec| &spec.id).collect();
            let added = addresses.iter().filter(|spec| !before.contains(&spec.id));
            let adoptable: Vec<ResourceSpec> =
                added.filter(|spec| may_adopt_address(cluster, spec, resources.probes_done())).cloned().collect();

            resources.set_gated_addresses(addresses.clone());
            fx.out.insert(0, Output::ConfigureGate { resources: [addresses, virtual_macs.clone()].concat() });
            self.guarded_virtual_macs = virtual_macs;
            if !expired.is_empty() {
                fx.out.insert(1, Output::CloseGate { resources: expired });
            }
            if !adoptable.is_empty() {
                fx.out.insert(0, Output::AdoptAddresses { resources: adoptable });
            }
        }
    }

    /// Withdraws the addresses whose interface has had no carrier for the duration of a lease (R-MEM-7), and returns
    /// them.
    pub(super) fn withdraw_carrierless(
        &mut self,
        cluster: &Cluster,
        fx: &mut Effects,
        now: Timestamp,
        held: &BTreeSet<ResourceId>,
    ) -> Vec<ResourceId> {
        let carrierless =
            cluster.connectivity().addresses_without_carrier(now, cluster.config().cluster.timing.lease());
        if carrierless.is_empty() && self.carrierless_addresses.is_empty() {
            return Vec::new();
        }

        let withdrawn: Vec<ResourceId> =
            carrierless.difference(&self.carrierless_addresses).filter(|id| held.contains(*id)).cloned().collect();
        self.carrierless_addresses = carrierless;
        if withdrawn.is_empty() {
            return Vec::new();
        }

        for resource in &withdrawn {
            let text = format!("Removed {resource}: its interface has no link.");
            fx.events.record_cause(now, Severity::Error, "address-withdrawn", resource, text);
        }
        fx.out.push(Output::CloseGate { resources: withdrawn.clone() });
        withdrawn
    }

    /// Withdraws and returns the addresses that have been silent on this node and may have moved to another.
    ///
    /// They must not answer again until the other node is known to have stopped them (R-LEASE-11, R-TAKE-3). If the
    /// cluster state cannot show that, an address probe decides (R-TAKE-6).
    pub(crate) fn withdraw_contested(
        &mut self,
        cluster: &Cluster,
        fx: &mut Effects,
        now: Timestamp,
        held: &mut Arc<BTreeSet<ResourceId>>,
    ) -> Vec<ResourceId> {
        let restored_alone = std::mem::take(&mut self.restored_without_peer);
        let Some(state) = cluster.cluster_state().filter(|_| now > self.served_until) else {
            return Vec::new();
        };

        let may_be_elsewhere =
            |id: &&ResourceId| restored_alone || state.active_nodes(id).any(|node| *node != *cluster.local());
        let contested: Vec<ResourceId> = held.iter().filter(may_be_elsewhere).cloned().collect();
        if contested.is_empty() {
            return contested;
        }

        for resource in &contested {
            let text = format!("Removed {resource}: it was not reachable here, and another node may have it by now.");
            fx.events.record_cause(now, Severity::Warning, "address-withdrawn", resource, text);
            Arc::make_mut(held).remove(resource);
        }
        fx.out.push(Output::CloseGate { resources: contested.clone() });
        contested
    }

    /// Keeps the held addresses answering for as long as `term` allows, by ticking the gate and renewing their kernel
    /// lifetimes.
    pub(crate) fn renew_addresses(
        &mut self,
        cluster: &Cluster,
        fx: &mut Effects,
        now: Timestamp,
        term: LeaseTerm,
        held: &Arc<BTreeSet<ResourceId>>,
    ) {
        let timing = cluster.config().cluster.timing;
        let lease = cluster.lease();

        // Tick with every heartbeat, and on any wake-up within a quarter period of the next tick. This halves the
        // wake-ups, and never delays a tick.
        let heartbeat_due = now >= cluster.next_keepalive_at();
        if heartbeat_due || now + tick_period(cluster) / 4 >= self.next_tick_at {
            self.next_tick_at = now + tick_period(cluster);
            self.tick_gate(now, term, self.servable_addresses(held), lease, &mut fx.out);
            if cluster.members().peers().all(|(_, peer)| !peer.is_alive()) {
                self.served_without_peers_until = self.served_until;
            }
        }

        if now + timing.keepalive / 4 >= self.next_renew_at {
            self.next_renew_at = now + renew_period(cluster);
            let resources = self.servable_addresses(held);
            if !resources.is_empty() && self.confirmed {
                let lifetime = cluster.address_lifetime();
                let hold = term.gate_duration(now, lease);
                fx.out.push(Output::RenewLifetime { resources, lifetime, not_after: now + hold });
            }
        }
    }

    /// Handles the result of a check of the address gate's rules.
    pub(crate) fn handle_gate_status(
        &mut self,
        cluster: &Cluster,
        fx: &mut Effects,
        now: Timestamp,
        intact: bool,
        error: Option<String>,
    ) {
        let error = if intact { None } else { Some(error.unwrap_or_else(|| "its rules were changed".to_owned())) };
        if error != self.gate_error {
            match &error {
                Some(error) => {
                    let text = format!(
                        "The address gate (nftables) is damaged: {error}. If hearthd dies now, its addresses will \
                         keep answering until their kernel lifetime ends."
                    );
                    fx.events.note(now, Severity::Warning, "gate-broken", cluster.local().clone(), text);
                }
                None => {
                    let text = "The address gate (nftables) works again.".to_owned();
                    fx.events.note(now, Severity::Info, "gate-whole", cluster.local().clone(), text);
                }
            }
            self.gate_error = error;
        }
    }

    /// Requests a gate tick at the end of this input, because an address is being started.
    pub(crate) fn request_tick(&mut self) {
        self.tick_requested = true;
    }

    /// Returns true once after [`Lease::request_tick`].
    pub(crate) fn take_tick_request(&mut self) -> bool {
        std::mem::take(&mut self.tick_requested)
    }
}
