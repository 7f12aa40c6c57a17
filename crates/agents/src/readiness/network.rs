//! Tests whether this node has the interfaces that resources need.

use super::ReadinessContext;
use hearth_types::{AddressSpec, Readiness, ReadinessError};

impl ReadinessContext<'_> {
    pub(super) fn test_interface(&self, name: &str) -> Readiness {
        self.network
            .link(name)
            .map(drop)
            .ok_or_else(|| self.missing_unless_created(format!("there is no interface {name}")))
    }

    pub(super) fn test_address(&self, address: &AddressSpec) -> Readiness {
        // The network watcher reports a missing interface at once, and also keeps the group away.
        let (link, _) =
            self.network.placement(address).map_err(|error| ReadinessError::NotTested(error.to_string()))?;
        let setting = || std::fs::read_to_string(format!("/proc/sys/net/ipv6/conf/{}/disable_ipv6", link.name));
        match address.ip.is_ipv4() || setting().is_ok_and(|value| value.trim() == "0") {
            true => Ok(()),
            false => Err(ReadinessError::Failed(format!("IPv6 is disabled on {}", link.name))),
        }
    }
}
