//! Runs operations on virtual IPs through the network crate.

use crate::runner::{AddressFuture, AddressOps};
use hearth_net::AddressAgent;
use hearth_types::{AddressSpec, OpAction, OpRequest};

impl AddressOps for AddressAgent {
    fn run<'a>(&'a self, request: &'a OpRequest, address: &'a AddressSpec) -> AddressFuture<'a> {
        match request.action {
            OpAction::Stop => Box::pin(self.hand_over(request, address.ip)),
            _ => Box::pin(std::future::ready(AddressAgent::run(self, request))),
        }
    }
}
