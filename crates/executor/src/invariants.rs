//! The invariants of the executor. They hold between any two inputs.

use crate::Executor;
use crate::local::{Local, State};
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

        // The address gate opens for exactly this set (R-LEASE-8).
        let served = self.running_addresses();
        invariant!(self.kept || served.is_empty(), "addresses are served without a lease");
        if !self.is_behind() {
            invariant!(self.addresses().all(|id| served.contains(id)), "a running address is not served");
            invariant!(served.iter().all(|id| self.answers(id)), "a stopped address is served");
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
            let flag = self.record.as_ref().and_then(|record| record.flag(id, &self.local));
            invariant!(flag.is_some(), "{id} is started without an assignment");
            invariant!(self.kept, "{id} is started without a lease");
        }
        Ok(())
    }

    fn check_resource(&self, id: &ResourceId, local: &Local) -> Result<(), Violation> {
        invariant!(local.spec.id == *id, "{id} has the definition of {}", local.spec.id);
        invariant!(self.is_indexed(id, local), "the index is outdated for {id}");
        invariant!(local.state != State::Gone || local.is_address(), "{id} is not an address, but is to be put back");

        let Some(operation) = &local.op else { return Ok(()) };
        invariant!(operation.id.0 <= self.last_op, "the operation of {id} has an unused number");
        let is_blind = local.state == State::Unknown && operation.action == OpAction::Start;
        invariant!(!is_blind, "{id} is starting, but has not been probed");
        Ok(())
    }
}
