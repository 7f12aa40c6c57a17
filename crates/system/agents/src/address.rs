//! Runs operations on virtual IPs and virtual MACs through the network crate.

use crate::operation::AddressFuture;
use hearth_net::AddressAgent;
use hearth_types::{AddressSpec, OpAction, OpOutcome, OpRequest, VirtualMac};
use std::sync::Arc;

/// Operations on addresses, implemented for [`hearth_net::AddressAgent`].
pub trait AddressOps: Send + Sync {
    /// Runs the requested operation on `address`, which is the address of the request's resource. The caller drops the
    /// future at the request's timeout, or immediately on cancellation.
    fn run<'a>(&'a self, request: &'a OpRequest, address: &'a AddressSpec) -> AddressFuture<'a>;
}

impl AddressOps for AddressAgent {
    fn run<'a>(&'a self, request: &'a OpRequest, address: &'a AddressSpec) -> AddressFuture<'a> {
        match request.action {
            OpAction::Stop => Box::pin(self.hand_over(request, address.ip)),
            _ => Box::pin(std::future::ready(AddressAgent::run(self, request))),
        }
    }
}

/// Runs one operation on a virtual MAC. It is never cancelled, so that no later operation can overtake it.
pub(crate) async fn run_virtual_mac(agent: Arc<AddressAgent>, action: OpAction, spec: VirtualMac) -> OpOutcome {
    // A start runs on the calling thread, so that the network watcher never sees the new interface before the interface
    // is up.
    if action != OpAction::Stop {
        return agent.run_virtual_mac(action, &spec);
    }
    let stop = tokio::task::spawn_blocking(move || agent.run_virtual_mac(action, &spec));
    stop.await.unwrap_or(OpOutcome::Cancelled)
}
