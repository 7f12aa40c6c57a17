//! What the executor, the gate and the DC have been told about the local resources, and what they must be told again.

use super::Resources;
use hearth_cib::Record;
use hearth_executor::Rights;
use hearth_types::{Admission, EpochName, NodeName, ResourceId, ResourceSpec, Timestamp};

impl Resources {
    /// Records the rights that the executor is given.
    pub(crate) fn note_rights(&mut self, rights: Rights) {
        self.told_rights = Some(rights);
    }

    /// Records the result of an address check that the executor is given.
    pub(crate) fn note_address_check(&mut self, resource: &ResourceId, result: (bool, Option<String>)) {
        self.told_wire.insert(resource.clone(), result);
    }

    /// Records that every resource has been probed.
    pub(crate) fn finish_probes(&mut self) {
        self.probes_done = true;
    }

    /// Sets the cluster state by which a node without an epoch probes and stops its resources.
    pub(crate) fn set_shadow(&mut self, shadow: Option<Record>) {
        self.shadow = shadow;
    }

    /// Records whether a node without an epoch knows the state of all its resources.
    pub(crate) fn set_shadow_probed(&mut self, is_probed: bool) {
        self.shadow_probed = is_probed;
    }

    /// Records that the set of gated addresses may have changed.
    pub(crate) fn invalidate_guard(&mut self) {
        self.guard_dirty = true;
    }

    /// Returns true once after [`Resources::invalidate_guard`].
    pub(crate) fn take_guard_change(&mut self) -> bool {
        std::mem::take(&mut self.guard_dirty)
    }

    /// Records the addresses that the gate filters.
    pub(crate) fn set_guarded(&mut self, addresses: Vec<ResourceSpec>) {
        self.guarded = addresses;
    }

    /// Sets when the reports that the cluster state does not show are sent again.
    pub(crate) fn schedule_resend(&mut self, at: Timestamp) {
        self.resend_at = at;
    }

    /// Records the current DC. A new one is sent all open reports at once.
    pub(crate) fn follow_dc(&mut self, now: Timestamp, dc: Option<NodeName>) {
        if dc != self.last_dc {
            (self.resend_at, self.last_dc) = (now, dc);
        }
    }

    /// Records the epoch for which this node has reported that it obeys leases.
    pub(crate) fn note_lease_report(&mut self, epoch: Option<EpochName>) {
        self.leased_said = epoch;
    }

    /// Records the epoch, admission and timeout in milliseconds for which this node has reported its watchdog.
    pub(crate) fn note_watchdog_report(&mut self, report: Option<(EpochName, Admission, Option<u32>)>) {
        self.watched_said = report;
    }
}
