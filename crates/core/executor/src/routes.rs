//! Restores routes and routing rules in place (R-TAKE-7). The kernel and network managers remove them together with addresses, and
//! a restart of the group would only lengthen the interruption.

use crate::executor::emit_event;
use crate::local::{LocalResource, REPAIR_PERIOD, ResourcePhase};
use crate::{Executor, ExecutorOutput, ResourceEventKind};
use alloc::vec::Vec;
use core::time::Duration;
use hearth_types::{ResourceId, Timestamp};

/// How long a network manager may need to finish its changes, which includes a DHCP exchange.
const SETTLING_TIME: Duration = Duration::from_secs(10);
/// The number of repairs after which a missing route is a failure. One `netplan apply` can remove a route twice.
const MAX_REPAIRS: u32 = 8;
/// The time without a repair after which the count starts again.
const REPAIR_MEMORY: Duration = Duration::from_secs(600);

impl LocalResource {
    /// Returns true if the resource consists only of routes or rules, so that a start without a stop restores it.
    pub(crate) fn is_route(&self) -> bool {
        matches!(
            self.spec.agent.as_str(),
            "IProute" | "IPrule" | "IPsrcaddr" | "ocf:heartbeat:Route" | "ocf:heartbeat:IPsrcaddr"
        )
    }

    /// Schedules the repair of a route that a monitor has not found. Returns false if that must count as a failure instead.
    pub(crate) fn schedule_route_repair(&mut self, now: Timestamp, out: &mut Vec<ExecutorOutput>) -> bool {
        if self.repaired_at.is_some_and(|at| now.since(at) >= REPAIR_MEMORY) {
            self.repair_count = 0;
        }
        if self.repair_count >= MAX_REPAIRS {
            return false;
        }

        self.repair_count += 1;
        (self.state, self.retry_at, self.settles_at) = (ResourcePhase::Missing, now, now + SETTLING_TIME);
        emit_event(out, ResourceEventKind::AddressDisturbed, Some(&self.spec.id), "it was removed; restoring it");
        true
    }

    /// Brings the next monitor of a route forward while the network is settling, because the route may yet be removed.
    pub(crate) fn hasten_route_monitor(&mut self, now: Timestamp) {
        if now < self.settles_at && self.state == ResourcePhase::Running {
            self.monitor_at = Some(now + REPAIR_PERIOD);
        }
    }
}

impl Executor {
    /// Monitors all routes at once after an address has been restored. A route of any group may have depended on it.
    pub(crate) fn recheck_routes(&mut self, now: Timestamp) {
        let is_affected = |route: &&mut LocalResource| route.is_route() && route.state == ResourcePhase::Running;
        let mut ids: Vec<ResourceId> = Vec::new();
        for route in self.resources.values_mut().filter(is_affected) {
            (route.monitor_at, route.settles_at) = (Some(now), now + SETTLING_TIME);
            ids.push(route.spec.id.clone());
        }
        ids.iter().for_each(|id| self.mark_dirty(id));
    }
}
