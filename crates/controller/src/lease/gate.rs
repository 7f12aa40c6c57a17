//! Until when addresses answer: gate ticks and kernel lifetimes (R-LEASE-8, R-LEASE-11), and what is announced or withdrawn.

use crate::cluster::Cluster;
use crate::effects::Effects;
use crate::lease::participation::may_resume_alone;
use crate::lease::rules::LeaseTerm;
use crate::lease::{Lease, Participation};
use crate::resources::Resources;
use crate::resources::adoption::may_adopt_address;
use crate::{Output, Severity};
use hearth_cib::Model;
use hearth_types::{ResourceId, ResourceSpec, Table, Timestamp};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Longest span between two renewals of it.
const RENEW_MAX: Duration = Duration::from_millis(250);

pub(super) fn renew_period(cluster: &Cluster) -> Duration {
    (cluster.config().cluster.timing.keepalive * 2).min(RENEW_MAX)
}

fn tick_period(cluster: &Cluster) -> Duration {
    cluster.config().cluster.timing.keepalive.min(cluster.lease() / 8)
}

impl Lease {
    /// Of what is held, what may answer: its interface has had carrier within a lease.
    fn serving(&self, held: &Arc<BTreeSet<ResourceId>>) -> Arc<BTreeSet<ResourceId>> {
        match held.is_disjoint(&self.dark) {
            true => held.clone(),
            false => Arc::new(held.difference(&self.dark).cloned().collect()),
        }
    }

    fn tick_gate(
        &mut self,
        now: Timestamp,
        keep: LeaseTerm,
        serving: Arc<BTreeSet<ResourceId>>,
        lease: Duration,
        out: &mut Vec<Output>,
    ) {
        let hold = keep.hold(now, lease);
        if hold.is_zero() || (serving.is_empty() && !self.holding) {
            return;
        }
        if !serving.is_empty() {
            self.served_until = now + hold;
            out.push(Output::GateTick { resources: serving, decided_at: now, hold });
        }
        // A node without addresses needs the note too, or its next daemon would restart its services (R-TAKE-4).
        if self.confirmed {
            // The peer counts deadtime from a packet that left no earlier than this: a lease from here is before it.
            let until = match keep {
                LeaseTerm::Until(end) => end.min(now + lease),
                _ => now + lease,
            };
            out.push(Output::VolatileLease { until });
        }
    }

    /// Lets addresses that were just started answer at once, without waiting for the next tick.
    pub(crate) fn tick_now(&mut self) {
        self.next_tick_at = Timestamp::ZERO;
    }

    /// Whether this node may tell the network that an address is here.
    pub(crate) fn may_announce(&self, now: Timestamp) -> bool {
        self.participation() == Participation::Full && self.term.holds(now)
    }

    /// Announces what is held anew after a heal or a link coming up (R-TAKE-7); the executor does the rest.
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

    /// Addresses that the daemon before us left behind after the end of its lease, where nobody but us confirms what we
    /// know: they have been silent, another may have them by now, so they are taken again by the wire check (R-TAKE-6).
    /// Without a record there is no right to any of them, and what others hear is that nothing runs here (R-LEASE-8).
    fn lapsed(&self, cluster: &Cluster, resources: &Resources) -> Vec<ResourceId> {
        let first = resources.guarded().is_empty();
        let leased = self.inherited_until.is_some_and(|end| cluster.last_wake_at() < end);
        let forgot = cluster.ledger().has_no_epoch();
        if !first || !(forgot || (!leased && may_resume_alone(cluster))) {
            return Vec::new();
        }
        let left = self.inherited_specs().filter(|spec| spec.address().is_some());
        left.map(|spec| spec.id.clone()).collect()
    }

    /// Names the addresses and virtual MACs that the gate must hold and whose kernel events matter (R-LEASE-8).
    pub(crate) fn guard(&mut self, cluster: &Cluster, resources: &mut Resources, fx: &mut Effects) {
        if !resources.take_guard_change() {
            return;
        }
        let Some(record) = cluster.ledger().record().or(resources.shadow()) else { return };
        let same = |(model, orphans): &(Model, Table<ResourceId, ResourceSpec>)| {
            model.is_copy(&record.model) && orphans.is_copy(&record.orphans)
        };
        if self.guarded_by.as_ref().is_some_and(same) {
            return;
        }
        self.guarded_by = Some((record.model.clone(), record.orphans.clone()));
        let orphans = record.orphans.values();
        let specs = record
            .model
            .resources()
            .map(|(_, spec)| spec)
            .chain(orphans)
            .chain(self.inherited_specs())
            .filter(|spec| spec.address().is_some() || spec.virtual_mac().is_some());
        let mut known = BTreeSet::new();
        let (unique, virtual_macs): (Vec<ResourceSpec>, Vec<ResourceSpec>) =
            specs.filter(|spec| known.insert(spec.id.clone())).cloned().partition(|spec| spec.address().is_some());
        if unique != *resources.guarded() || virtual_macs != self.guarded_virtual_macs {
            let given_up = self.lapsed(cluster, resources);
            let before: BTreeSet<&ResourceId> = resources.guarded().iter().map(|spec| &spec.id).collect();
            let new = unique.iter().filter(|spec| !before.contains(&spec.id));
            let adoptable: Vec<ResourceSpec> =
                new.filter(|spec| may_adopt_address(cluster, spec, resources.probes_done())).cloned().collect();
            resources.set_guarded(unique.clone());
            fx.out.insert(0, Output::Guard { resources: [unique, virtual_macs.clone()].concat() });
            self.guarded_virtual_macs = virtual_macs;
            if !given_up.is_empty() {
                fx.out.insert(1, Output::GateShut { resources: given_up });
            }
            if !adoptable.is_empty() {
                fx.out.insert(0, Output::AdoptAddresses { resources: adoptable });
            }
        }
    }

    /// Addresses whose interface has had no carrier for a lease are withdrawn (R-MEM-7).
    pub(super) fn withdraw_dark(
        &mut self,
        cluster: &Cluster,
        fx: &mut Effects,
        now: Timestamp,
        held: &BTreeSet<ResourceId>,
    ) -> Vec<ResourceId> {
        let dark = cluster.connectivity().dark_addresses(now, cluster.config().cluster.timing.lease());
        if dark.is_empty() && self.dark.is_empty() {
            return Vec::new();
        }
        let newly: Vec<ResourceId> = dark.difference(&self.dark).filter(|id| held.contains(*id)).cloned().collect();
        self.dark = dark;
        if newly.is_empty() {
            return Vec::new();
        }
        for resource in &newly {
            let text = format!("Removed {resource}: its interface has no link.");
            fx.events.record_cause(now, Severity::Error, "address-withdrawn", resource, text);
        }
        fx.out.push(Output::GateShut { resources: newly.clone() });
        newly
    }

    /// Addresses that have been silent here for a while, and that another machine may have taken meanwhile: they do not
    /// answer again before that one is known to have stopped (R-LEASE-11, R-TAKE-3). Where no record can know, the wire is
    /// asked (R-TAKE-6).
    pub(crate) fn withdraw_contested(
        &mut self,
        cluster: &Cluster,
        fx: &mut Effects,
        now: Timestamp,
        held: &mut Arc<BTreeSet<ResourceId>>,
    ) -> Vec<ResourceId> {
        let alone = std::mem::take(&mut self.returns_alone);
        let Some(record) = cluster.ledger().record().filter(|_| now > self.served_until) else {
            return Vec::new();
        };
        let elsewhere = |id: &&ResourceId| alone || record.active_nodes(id).any(|node| *node != *cluster.local());
        let contested: Vec<ResourceId> = held.iter().filter(elsewhere).cloned().collect();
        if contested.is_empty() {
            return contested;
        }
        for resource in &contested {
            let text = format!("Removed {resource}: it was not reachable here, and another node may have it by now.");
            fx.events.record_cause(now, Severity::Warning, "address-withdrawn", resource, text);
            Arc::make_mut(held).remove(resource);
        }
        fx.out.push(Output::GateShut { resources: contested.clone() });
        contested
    }

    /// Lets what is held answer for as long as `term` says: the gate, and the kernel lifetimes of addresses.
    pub(crate) fn serve(
        &mut self,
        cluster: &Cluster,
        fx: &mut Effects,
        now: Timestamp,
        term: LeaseTerm,
        held: &Arc<BTreeSet<ResourceId>>,
    ) {
        let timing = cluster.config().cluster.timing;
        let lease = cluster.lease();
        // Done along with a beat, and with what wakes us within a quarter of its period: half the wake-ups, no later tick.
        let beats = now >= cluster.next_keepalive_at();
        if beats || now + tick_period(cluster) / 4 >= self.next_tick_at {
            self.next_tick_at = now + tick_period(cluster);
            self.tick_gate(now, term, self.serving(held), lease, &mut fx.out);
            if cluster.members().peers().all(|(_, peer)| !peer.is_alive()) {
                self.served_unheard_until = self.served_until;
            }
        }
        if now + timing.keepalive / 4 >= self.next_renew_at {
            self.next_renew_at = now + renew_period(cluster);
            let resources = self.serving(held);
            if !resources.is_empty() && self.confirmed {
                let lifetime = cluster.lifetime();
                let hold = term.hold(now, lease);
                fx.out.push(Output::RenewLifetime { resources, lifetime, not_after: now + hold });
            }
        }
    }

    pub(crate) fn take_gate(
        &mut self,
        cluster: &Cluster,
        fx: &mut Effects,
        now: Timestamp,
        whole: bool,
        trouble: Option<String>,
    ) {
        let trouble = if whole { None } else { Some(trouble.unwrap_or_else(|| "its rules were changed".to_owned())) };
        if trouble != self.gate_trouble {
            match &trouble {
                Some(trouble) => {
                    let text = format!(
                        "The address gate (nftables) is damaged: {trouble}. If hearthd dies now, its addresses will \
                         keep answering until their kernel lifetime ends."
                    );
                    fx.events.note(now, Severity::Warning, "gate-broken", cluster.local().clone(), text);
                }
                None => {
                    let text = "The address gate (nftables) works again.".to_owned();
                    fx.events.note(now, Severity::Info, "gate-whole", cluster.local().clone(), text);
                }
            }
            self.gate_trouble = trouble;
        }
    }

    /// Requests a gate tick at the end of this input, because an address is being started.
    pub(crate) fn request_tick(&mut self) {
        self.opens = true;
    }

    /// Returns true once after [`Lease::request_tick`].
    pub(crate) fn take_tick_request(&mut self) -> bool {
        std::mem::take(&mut self.opens)
    }
}
