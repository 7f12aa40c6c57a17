//! Limits how long virtual IPs answer, and announces or withdraws them. Two timers impose the limit: the address gate,
//! whose periodic renewal is called a tick, and the kernel lifetime of each address (R-LEASE-8, R-LEASE-11).

use crate::cluster::Cluster;
use crate::context::Context;
use crate::effects::Effects;
use crate::lease::participation::may_resume_alone;
use crate::lease::{Continuity, Lease, Participation};
use crate::resources::Resources;
use crate::resources::adoption::may_adopt_address;
use crate::{Output, Severity};
use hearth_cib::IndexedModel;
use hearth_types::{ResourceId, ResourceSpec, Table, Timestamp};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The longest interval between two renewals of the kernel lifetime of addresses.
const MAX_LIFETIME_RENEWAL_PERIOD: Duration = Duration::from_millis(250);

pub(super) fn lifetime_renewal_period(cluster: &Cluster) -> Duration {
    (cluster.config().cluster.timing.keepalive * 2).min(MAX_LIFETIME_RENEWAL_PERIOD)
}

fn gate_tick_period(cluster: &Cluster) -> Duration {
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
        serving: Arc<BTreeSet<ResourceId>>,
        lease: Duration,
        may_prolong: bool,
        out: &mut Vec<Output>,
    ) {
        let hold = self.term.gate_duration(now, lease);
        if hold.is_zero() || (serving.is_empty() && !self.holds_resources) {
            return;
        }

        if !serving.is_empty() {
            self.gate_open_until = now + hold;
            out.push(Output::GateTick { resources: serving, decided_at: now, hold });
        }
        // The lease end is stored even if this node has no addresses. Otherwise the next daemon would restart the
        // services (R-TAKE-4).
        if may_prolong {
            // The peer counts `deadtime` from the next heartbeat, which is sent no earlier than now. A lease that
            // counts from now therefore ends before the peer takes over.
            out.push(Output::WriteLeaseEnd { until: now + hold });
        }
    }

    /// Makes the renewal of the address gate due immediately, so that virtual IPs that were just started answer at
    /// once.
    pub(crate) fn schedule_gate_tick_now(&mut self) {
        self.next_gate_tick_at = Timestamp::ZERO;
    }

    /// Returns true if this node may announce its addresses to the network.
    pub(crate) fn may_announce_addresses(&self, now: Timestamp) -> bool {
        self.participation() == Participation::Full && self.term.is_valid_at(now)
    }

    /// Announces the running addresses again after a split has healed or a link has come up (R-TAKE-7). The executor
    /// sends all other announcements.
    pub(crate) fn announce_addresses(&self, resources: &Resources, fx: &mut Effects, now: Timestamp) {
        if !std::mem::take(&mut fx.announce_burst) {
            return;
        }
        if !self.may_announce_addresses(now) {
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
        let is_first_configuration = resources.gated_addresses().is_empty();
        let leased = self.inherited_lease_end.is_some_and(|end| cluster.last_wake_at() < end);
        let has_no_state = cluster.has_no_epoch();
        if !is_first_configuration || !(has_no_state || (!leased && may_resume_alone(cluster))) {
            return Vec::new();
        }
        let inherited = self.inherited_specs().filter(|spec| spec.address().is_some());
        inherited.map(|spec| spec.id.clone()).collect()
    }

    /// Updates the list of addresses and virtual MACs that the address gate filters, and whose kernel events are
    /// watched (R-LEASE-8).
    pub(crate) fn update_gated_addresses(&mut self, cluster: &Cluster, resources: &mut Resources, fx: &mut Effects) {
        if !resources.take_gate_change() {
            return;
        }

        let Some(state) = cluster.cluster_state().or(resources.shadow_state()) else { return };
        let is_unchanged = |(model, orphans): &(IndexedModel, Table<ResourceId, ResourceSpec>)| {
            model.ptr_eq(&state.model) && orphans.ptr_eq(&state.orphaned_resources)
        };
        if self.gate_list_source.as_ref().is_some_and(is_unchanged) {
            return;
        }
        self.gate_list_source = Some((state.model.clone(), state.orphaned_resources.clone()));

        let orphans = state.orphaned_resources.values();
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

        if addresses != *resources.gated_addresses() || virtual_macs != self.gated_virtual_macs {
            let expired = self.expired_inherited_addresses(cluster, resources);
            let before: BTreeSet<&ResourceId> = resources.gated_addresses().iter().map(|spec| &spec.id).collect();
            let added = addresses.iter().filter(|spec| !before.contains(&spec.id));
            let adoptable: Vec<ResourceSpec> =
                added.filter(|spec| may_adopt_address(cluster, spec, resources.probes_done())).cloned().collect();

            resources.set_gated_addresses(addresses.clone());
            fx.out.insert(0, Output::ConfigureGate { resources: [addresses, virtual_macs.clone()].concat() });
            self.gated_virtual_macs = virtual_macs;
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
    pub(super) fn withdraw_carrierless_addresses(
        &mut self,
        cx: &mut Context<'_>,
        held: &BTreeSet<ResourceId>,
    ) -> Vec<ResourceId> {
        let carrierless =
            cx.cluster.connectivity().addresses_without_carrier(cx.now, cx.cluster.config().cluster.timing.lease());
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
            cx.fx.events.record_cause(cx.now, Severity::Error, "address-withdrawn", resource, text);
        }
        cx.fx.out.push(Output::CloseGate { resources: withdrawn.clone() });
        withdrawn
    }

    /// Withdraws and returns the virtual IPs for which the address gate has been closed, and which may have moved to
    /// another node in the meantime.
    ///
    /// These addresses must not answer again until the other node is known to have stopped them (R-LEASE-11, R-TAKE-3).
    /// If the cluster state cannot show that, an address probe decides (R-TAKE-6).
    pub(crate) fn withdraw_contested_addresses(
        &mut self,
        cx: &mut Context<'_>,
        held: &mut Arc<BTreeSet<ResourceId>>,
    ) -> Vec<ResourceId> {
        let restored_alone =
            std::mem::replace(&mut self.continuity, Continuity::Unbroken) == Continuity::RestoredWithoutPeer;
        // The saved state of a learner may be older than a move to it. The previous daemon has kept the gate open until the
        // end of its lease.
        let is_outdated = !self.confirmed && cx.cluster.replica().is_learner();
        let open_until = self.inherited_lease_end.filter(|_| is_outdated).unwrap_or_default().max(self.gate_open_until);
        let Some(state) = cx.cluster.cluster_state().filter(|_| cx.now > open_until) else {
            return Vec::new();
        };

        let may_be_elsewhere =
            |id: &&ResourceId| restored_alone || state.active_nodes(id).any(|node| *node != *cx.cluster.local());
        let contested: Vec<ResourceId> = held.iter().filter(may_be_elsewhere).cloned().collect();
        if contested.is_empty() {
            return contested;
        }

        for resource in &contested {
            let text = format!("Removed {resource}: it was not reachable here, and another node may have it by now.");
            cx.fx.events.record_cause(cx.now, Severity::Warning, "address-withdrawn", resource, text);
            Arc::make_mut(held).remove(resource);
            self.inherited_addresses.remove(resource);
        }
        cx.fx.out.push(Output::CloseGate { resources: contested.clone() });
        contested
    }

    /// Keeps this node's virtual IPs answering for as long as the lease allows, by renewing the address gate. Their kernel
    /// lifetimes and the stored lease end are renewed only with `may_prolong`.
    pub(crate) fn renew_addresses(
        &mut self,
        cx: &mut Context<'_>,
        held: &Arc<BTreeSet<ResourceId>>,
        may_prolong: bool,
    ) {
        let (cluster, now) = (cx.cluster, cx.now);
        let timing = cluster.config().cluster.timing;
        let lease = cluster.lease();

        // Renew the address gate with every heartbeat, and on any wake-up within a quarter period before the renewal is
        // due. This halves the number of wake-ups, and never delays a renewal.
        let heartbeat_due = now >= cluster.next_keepalive_at();
        if heartbeat_due || now + gate_tick_period(cluster) / 4 >= self.next_gate_tick_at {
            self.next_gate_tick_at = now + gate_tick_period(cluster);
            self.tick_gate(now, self.servable_addresses(held), lease, may_prolong, &mut cx.fx.out);
            if cluster.members().peers().all(|(_, peer)| !peer.is_alive()) {
                self.served_without_peers_until = self.gate_open_until;
            }
        }

        if now + timing.keepalive / 4 >= self.next_lifetime_renewal_at {
            self.next_lifetime_renewal_at = now + lifetime_renewal_period(cluster);
            let resources = self.servable_addresses(held);
            if !resources.is_empty() && may_prolong {
                let lifetime = cluster.address_lifetime();
                let hold = self.term.gate_duration(now, lease);
                cx.fx.out.push(Output::RenewLifetime { resources, lifetime, not_after: now + hold });
            }
        }
    }

    /// Handles the result of a check of the address gate's rules.
    pub(crate) fn handle_gate_status(&mut self, cx: &mut Context<'_>, intact: bool, error: Option<String>) {
        let error = if intact { None } else { Some(error.unwrap_or_else(|| "its rules were changed".to_owned())) };
        if error != self.gate_error {
            match &error {
                Some(error) => {
                    let text = format!(
                        "The address gate (nftables) is damaged: {error}. If hearthd dies now, its addresses will \
                         keep answering until their kernel lifetime ends."
                    );
                    cx.note(Severity::Warning, "gate-broken", cx.cluster.local().clone(), text);
                }
                None => {
                    let text = "The address gate (nftables) works again.".to_owned();
                    cx.note(Severity::Info, "gate-whole", cx.cluster.local().clone(), text);
                }
            }
            self.gate_error = error;
        }
    }

    /// Requests a renewal of the address gate at the end of the current input, because a virtual IP is being started.
    pub(crate) fn request_gate_tick(&mut self) {
        self.gate_tick_requested = true;
    }

    /// Returns true if a renewal of the address gate has been requested, and clears the request.
    pub(crate) fn take_gate_tick_request(&mut self) -> bool {
        std::mem::take(&mut self.gate_tick_requested)
    }
}
