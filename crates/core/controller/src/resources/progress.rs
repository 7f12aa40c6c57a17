//! Records what was last sent to the executor, the address gate and the DC about the local resources, and what must be
//! sent again.

use super::Resources;
use hearth_cib::ClusterState;
use hearth_executor::Permissions;
use hearth_types::{EpochName, MembershipGeneration, NodeName, ResourceId, ResourceSpec, Timestamp};

impl Resources {
    /// Records the permissions that the executor is given.
    pub(crate) fn note_permissions(&mut self, permissions: Permissions) {
        self.executor_permissions = Some(permissions);
    }

    /// Records the result of an address probe that the executor is given.
    pub(crate) fn note_probe_result(&mut self, resource: &ResourceId, result: (bool, Option<String>)) {
        self.probe_results.insert(resource.clone(), result);
    }

    /// Records that every resource has been probed.
    pub(crate) fn finish_probes(&mut self) {
        self.probes_done = true;
    }

    /// Sets the cluster state by which a node without an epoch probes and stops its resources.
    pub(crate) fn set_shadow_state(&mut self, shadow: Option<ClusterState>) {
        self.shadow_state = shadow;
    }

    /// Records whether a node without an epoch knows the state of all its resources.
    pub(crate) fn set_shadow_probed(&mut self, is_probed: bool) {
        self.shadow_probed = is_probed;
    }

    /// Records that the set of gated addresses may have changed.
    pub(crate) fn invalidate_gate(&mut self) {
        self.gate_dirty = true;
    }

    /// Returns true if the set of gated addresses may have changed since the last call, and clears that flag.
    pub(crate) fn take_gate_change(&mut self) -> bool {
        std::mem::take(&mut self.gate_dirty)
    }

    /// Records the addresses that the gate filters.
    pub(crate) fn set_gated_addresses(&mut self, addresses: Vec<ResourceSpec>) {
        self.gated_addresses = addresses;
    }

    /// Sets when the reports that the cluster state does not show are sent again.
    pub(crate) fn schedule_resend(&mut self, at: Timestamp) {
        self.resend_at = at;
    }

    /// Records the current DC. If the DC has changed, all unconfirmed reports are sent again at once.
    pub(crate) fn update_last_dc(&mut self, now: Timestamp, dc: Option<NodeName>) {
        if dc != self.last_dc {
            (self.resend_at, self.last_dc) = (now, dc);
        }
    }

    /// Records the epoch for which this node has reported that it obeys leases.
    pub(crate) fn note_lease_report(&mut self, epoch: Option<EpochName>) {
        self.lease_reported_for = epoch;
    }

    /// Records the epoch, membership generation and timeout in milliseconds for which this node has reported its
    /// watchdog.
    pub(crate) fn note_watchdog_report(&mut self, report: Option<(EpochName, MembershipGeneration, Option<u32>)>) {
        self.watchdog_report = report;
    }
}
