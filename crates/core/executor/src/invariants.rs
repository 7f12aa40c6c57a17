//! The invariants of the executor. They hold between any two inputs.

use crate::Executor;
use crate::local::{LocalResource, ResourcePhase};
use hearth_types::invariant::Violation;
use hearth_types::{OpAction, OpRequest, ResourceId, invariant};

impl Executor {
    /// Checks the invariants, in time proportional to the number of resources.
    ///
    /// # Errors
    /// The first invariant that is broken.
    pub fn check_invariants(&self) -> Result<(), Violation> {
        for (id, local) in &self.resources {
            self.check_resource(id, local)?;
        }

        // The address gate opens for exactly the served addresses, so that set must be accurate (R-LEASE-8).
        let served = self.running_addresses();
        invariant!(self.has_lease || served.is_empty(), "addresses are served without a lease");
        if !self.has_backlog() {
            invariant!(
                self.compute_served_addresses().all(|id| served.contains(id)),
                "a running address is not served"
            );
            invariant!(served.iter().all(|id| self.is_address_served(id)), "a stopped address is served");
        }
        Ok(())
    }

    /// Checks an operation that the latest input has issued.
    ///
    /// # Errors
    /// The invariant that the operation breaks.
    pub fn check_operation(&self, request: &OpRequest) -> Result<(), Violation> {
        // A notification runs beside the resource's own operation.
        if request.action == OpAction::Notify {
            return Ok(());
        }

        let id = &request.resource.id;
        let operation = self.resources.get(id).and_then(|local| local.op.as_ref());
        invariant!(operation.is_some_and(|op| op.id == request.id), "{id} has two operations at once");

        if request.action == OpAction::Start && operation.is_some_and(|op| !op.cancelled) {
            let flag = self.cluster_state.as_ref().and_then(|state| state.active_flag(id, &self.local));
            invariant!(flag.is_some(), "{id} is started without an assignment");
            invariant!(self.has_lease, "{id} is started without a lease");
        }
        Ok(())
    }

    fn check_resource(&self, id: &ResourceId, local: &LocalResource) -> Result<(), Violation> {
        invariant!(local.spec.id == *id, "{id} has the definition of {}", local.spec.id);
        invariant!(self.is_indexed(id, local), "the index is outdated for {id}");
        invariant!(
            local.state != ResourcePhase::Missing || local.is_address() || local.is_route(),
            "{id} is neither an address nor a route, but is to be put back"
        );

        let Some(operation) = &local.op else { return Ok(()) };
        invariant!(operation.id.0 <= self.last_op_id, "the operation of {id} has an unused number");
        let is_unprobed_start = local.state == ResourcePhase::Unknown && operation.action == OpAction::Start;
        invariant!(!is_unprobed_start, "{id} is starting, but has not been probed");
        Ok(())
    }
}
