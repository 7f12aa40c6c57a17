//! The interface through which operations reach virtual servers.

use crate::operation::AddressFuture;
use hearth_types::{OpRequest, ResourceSpec};
use std::sync::OnceLock;

/// Operations on resources that are virtual servers, as the process that keeps them does them.
pub trait BalanceOps: Send + Sync {
    /// Whether that resource is one of these.
    fn is_one(&self, resource: &ResourceSpec) -> bool;

    /// Does what `request` says. The caller ends it at the request's timeout, and at once on cancellation, by dropping the
    /// future.
    fn run<'a>(&'a self, request: &'a OpRequest) -> AddressFuture<'a>;
}

static KEEPER: OnceLock<Box<dyn BalanceOps>> = OnceLock::new();

/// Names who keeps virtual servers on this machine; to be called once, before the first operation. Without it a script of the
/// agent's name is looked for.
pub fn keep_by(keeper: Box<dyn BalanceOps>) {
    // A second one changes nothing.
    let _ = KEEPER.set(keeper);
}

pub(crate) fn keeper() -> Option<&'static dyn BalanceOps> {
    KEEPER.get().map(|keeper| &**keeper)
}
