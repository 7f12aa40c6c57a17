//! Tracks which addresses this node serves, and handles their loss: to the kernel, to another program, or with the lease.

use crate::executor::{Executor, emit_event};
use crate::local::{LocalResource, REPAIR_PERIOD, ResourcePhase};
use crate::ownership::Ownership;
use crate::{AddressChange, ExecutorOutput, ResourceEventKind};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use hearth_cib::MemberState;
use hearth_types::{OpAction, ResourceId, Timestamp};

impl Executor {
    /// Records that the driver is adopting an address that was already configured on a node. The address resource is
    /// probed when the conflict ends.
    pub fn expect_adoption(&mut self, address: ResourceId) {
        self.addresses_being_adopted.insert(address);
    }

    /// Updates the cached set of served addresses. Only `ids` can have changed, unless the lease has changed or
    /// adoption is in progress.
    pub(crate) fn update_served_addresses(&mut self, had_lease: bool, ids: &[ResourceId]) {
        if had_lease != self.has_lease || !self.adoptable_resources.is_empty() {
            if !self.compute_served_addresses().eq(self.served_addresses.iter()) {
                self.served_addresses = Arc::new(self.compute_served_addresses().cloned().collect());
            }
            return;
        }

        for id in ids.iter().chain(&self.removed_ids) {
            let is_served = self.is_address_served(id)
                && !self.resources.get(id).is_some_and(|resource| self.is_unassigned_found_address(resource));
            if is_served != self.served_addresses.contains(id) {
                let running = Arc::make_mut(&mut self.served_addresses);
                if is_served {
                    running.insert(id.clone())
                } else {
                    running.remove(id)
                };
            }
        }
    }

    /// Handles a change that the kernel or another program has made to an address.
    pub(crate) fn on_address_changed(
        &mut self,
        now: Timestamp,
        id: &ResourceId,
        change: AddressChange,
        out: &mut Vec<ExecutorOutput>,
    ) {
        self.mark_dirty(id);
        let Some(resource) = self.resources.get_mut(id) else { return };
        if resource.is_running_action(OpAction::Start) {
            // A later, harmless change must not hide that the address has expired.
            if !resource.is_lost_while_starting() {
                resource.pending_change = Some(change);
            }
            return;
        }
        if !matches!(resource.state, ResourcePhase::Running | ResourcePhase::Missing)
            || resource.is_running_action(OpAction::Stop)
        {
            return;
        }

        let (kind, text) = match change {
            AddressChange::Removed => {
                (ResourceEventKind::AddressDisturbed, "another program removed the address; restoring it")
            }
            AddressChange::LifetimeChanged => (
                ResourceEventKind::AddressDisturbed,
                "another program changed the lifetime of the address; correcting it",
            ),
            AddressChange::InterfaceGone => (
                ResourceEventKind::AddressDisturbed,
                "its interface is gone; the address will be restored when the interface is back",
            ),
            AddressChange::Expired => (
                ResourceEventKind::AddressExpired,
                "the address expired in the kernel; it will be restored if no other machine uses it",
            ),
            AddressChange::Silenced => {
                (ResourceEventKind::AddressExpired, "the address was removed, because the address gate does not open")
            }
        };

        if change.ends_ownership() {
            resource.set_stopped();
            resource.ownership.contest();
        } else {
            resource.state = ResourcePhase::Missing;
            // Without an interface, delay the first attempt until one is reported or the repair period has passed.
            let first = if change == AddressChange::InterfaceGone { now + REPAIR_PERIOD } else { now };
            resource.retry_at = resource.repaired_at.map_or(first, |at| first.max(at + REPAIR_PERIOD));
        }
        emit_event(out, kind, Some(id), text);
    }

    pub(crate) fn on_interface_changed(&mut self, now: Timestamp, id: &ResourceId, present: bool) {
        self.mark_dirty(id);
        if let Some(resource) = self.resources.get_mut(id) {
            if present && resource.state == ResourcePhase::Missing {
                resource.retry_at = now;
            }
            resource.has_interface = present;
        }
    }

    /// Replaces the set of addresses that are already configured on a node.
    ///
    /// A conflict also ends if the node that has the address merely goes silent, so each affected address needs a
    /// conflict probe before its next start. If the driver has adopted the address, the local resource is probed as
    /// well.
    pub(crate) fn set_conflicting_addresses(&mut self, now: Timestamp, conflicting: BTreeMap<ResourceId, String>) {
        for id in core::mem::replace(&mut self.conflicting_addresses, conflicting).keys() {
            if let Some(resource) = self.resources.get_mut(id) {
                resource.ownership.contest();
                let is_adopted =
                    !self.conflicting_addresses.contains_key(id) && self.addresses_being_adopted.remove(id);
                if is_adopted && resource.state == ResourcePhase::Stopped {
                    resource.monitor_at = Some(now);
                }
            }
        }
        self.invalidate_index();
    }

    /// Withdraws all addresses at once when the lease has ended or the cluster has declared this node lost (R-LEASE-5,
    /// R-MEM-6).
    pub(crate) fn enforce_lease(&mut self, out: &mut Vec<ExecutorOutput>) {
        let local_node = self.cluster_state.as_ref().and_then(|state| state.nodes.get(&self.local));
        // An adopting node that joins late counts as lost until its first admission.
        let is_lost = local_node.is_some_and(|node| node.member == MemberState::Lost) && !self.context.is_adopting;
        let has_lease = self.permissions.may_keep && !is_lost;

        let had_lease = core::mem::replace(&mut self.has_lease, has_lease);
        if has_lease && !had_lease {
            self.restore_withdrawn_addresses(out);
        }
        if !had_lease || has_lease {
            return;
        }

        self.resources
            .values_mut()
            .for_each(|resource| (resource.stop_retry_at, resource.notification) = (Timestamp::ZERO, None));
        let may_be_installed = |resource: &&LocalResource| {
            resource.is_address()
                && (resource.state != ResourcePhase::Stopped || resource.is_running_action(OpAction::Start))
        };
        let withdrawn: Vec<ResourceId> =
            self.resources.values().filter(may_be_installed).map(|resource| resource.spec.id.clone()).collect();
        if !withdrawn.is_empty() {
            let reason = if is_lost {
                "The cluster has declared this node down"
            } else {
                "No other node acknowledges this node's heartbeats"
            };
            let text = format!("{reason}: removing all addresses immediately");
            let is_seen = |id| {
                self.adoptable_resources.contains_key(id)
                    || self.resources.get(id).is_some_and(LocalResource::is_known_active)
            };
            let seen = withdrawn.iter().any(is_seen);
            out.push(ExecutorOutput::WithdrawAddresses(withdrawn));
            // After a boot, addresses that have not been probed yet are also withdrawn, but without an event.
            if seen {
                emit_event(out, ResourceEventKind::RightsEnded, None, &text);
            }
        }

        let is_installed = |resource: &&mut LocalResource| {
            resource.is_address()
                && matches!(resource.state, ResourcePhase::Running | ResourcePhase::Missing)
                && !resource.is_running_action(OpAction::Start)
        };
        self.resources.values_mut().filter(is_installed).for_each(|resource| resource.ownership = Ownership::Withdrawn);
    }

    /// Schedules a new start for the withdrawn addresses that are still assigned here, after the lease has been
    /// regained. A conflict probe must come first, because another node may have taken them over.
    ///
    /// Addresses that are no longer assigned here, or that could not be removed, are left to their stop operation.
    fn restore_withdrawn_addresses(&mut self, out: &mut Vec<ExecutorOutput>) {
        let is_withdrawn = |resource: &LocalResource| {
            resource.ownership == Ownership::Withdrawn
                && !resource.is_running_action(OpAction::Stop)
                && !matches!(resource.state, ResourcePhase::Dirty(_))
        };
        let withdrawn = self.resources.iter().filter(|(_, resource)| is_withdrawn(resource));
        let ids: Vec<ResourceId> = withdrawn.map(|(id, _)| id.clone()).filter(|id| self.is_assigned_here(id)).collect();
        for id in &ids {
            let Some(resource) = self.resources.get_mut(id) else { continue };
            resource.set_stopped();
            let text = "the lease lapsed briefly; the address will be restored if no other machine uses it";
            emit_event(out, ResourceEventKind::AddressExpired, Some(id), text);
        }
    }

    /// Returns the addresses that are running or starting on this node, which the address gate should let through.
    pub fn running_addresses(&self) -> &Arc<BTreeSet<ResourceId>> {
        &self.served_addresses
    }

    pub(crate) fn compute_served_addresses(&self) -> impl Iterator<Item = &ResourceId> {
        let is_served = |(_, resource): &(&ResourceId, &LocalResource)| {
            is_serving(resource) && !self.is_unassigned_found_address(resource)
        };
        let served = self.resources.iter().filter(is_served).map(|(id, _)| id);
        // The previous daemon's addresses stay open until they have been probed (R-LEASE-8).
        let unprobed =
            self.adoptable_resources.values().map(|resource| &resource.spec).filter(|spec| spec.address().is_some());
        served.chain(unprobed.map(|spec| &spec.id)).filter(|_| self.has_lease)
    }

    /// Returns true if an address is running or starting on this node, so that the address gate should let it through.
    pub(crate) fn is_address_served(&self, id: &ResourceId) -> bool {
        let is_active = self.resources.get(id).is_some_and(is_serving);
        // The previous daemon's addresses stay open until they have been probed (R-LEASE-8).
        let is_unprobed =
            || self.adoptable_resources.get(id).is_some_and(|adoptable| adoptable.spec.address().is_some());
        self.has_lease && (is_active || is_unprobed())
    }
}

/// Returns true if the resource is an address that is being added, or that is installed and is not being removed.
fn is_serving(resource: &LocalResource) -> bool {
    let stays_installed = matches!(resource.state, ResourcePhase::Running | ResourcePhase::Missing)
        && !resource.is_running_action(OpAction::Stop);
    resource.is_address() && (stays_installed || resource.is_running_action(OpAction::Start))
}
