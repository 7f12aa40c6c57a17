//! The interface through which operations reach virtual servers.

use crate::operation::AddressFuture;
use hearth_types::{OpRequest, ResourceKind, ResourceSpec};
use std::sync::OnceLock;

/// Operations on virtual server resources, implemented by the component that manages the virtual servers.
pub trait BalanceOps: Send + Sync {
    /// Returns true if the resource is a virtual server.
    fn handles(&self, resource: &ResourceSpec) -> bool;

    /// Runs the requested operation. The caller drops the future at the request's timeout, or immediately on
    /// cancellation.
    fn run<'a>(&'a self, request: &'a OpRequest) -> AddressFuture<'a>;
}

static BACKEND: OnceLock<Box<dyn BalanceOps>> = OnceLock::new();

/// Registers the component that manages the virtual servers on this node. Call it once, before the first operation.
/// Without a backend, the runner searches for a script with the agent's name.
pub fn set_backend(backend: Box<dyn BalanceOps>) {
    // A second registration is ignored.
    let _ = BACKEND.set(backend);
}

/// Returns the backend that manages the resource, if the resource is a virtual server.
pub(crate) fn backend_for(resource: &ResourceSpec) -> Option<&'static dyn BalanceOps> {
    BACKEND
        .get()
        .map(|backend| &**backend)
        .filter(|backend| resource.kind == ResourceKind::Script && backend.handles(resource))
}
