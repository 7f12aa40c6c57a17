//! Tests whether this node has the interfaces and networks that resources need.

use super::{ReadinessContext, TEST_TIMEOUT};
use crate::check::run_command;
use hearth_types::{AddressSpec, Readiness, ReadinessError, ResourceSpec};
use std::net::IpAddr;

impl ReadinessContext<'_> {
    /// Returns true if `ip` is one of the cluster's virtual IPs.
    pub fn is_virtual_ip(&self, ip: IpAddr) -> bool {
        self.virtual_ips.iter().any(|address| address.ip == ip)
    }

    /// Returns true if `ip` is a virtual IP, or in a network that this node will join only by getting a virtual IP.
    pub(crate) fn depends_on_virtual_ip(&self, ip: IpAddr) -> bool {
        let is_joined = |address| self.network.addresses.iter().any(|local| adds_network_of(address, local.ip));
        self.is_virtual_ip(ip) || self.virtual_ips.iter().any(|it| adds_network_of(it, ip) && !is_joined(it))
    }

    /// Tests whether the gateway of an `IProute` is on a local network. Passes for any other resource.
    pub(super) async fn test_gateway(&self, spec: &ResourceSpec) -> Readiness {
        let needs_network = spec.agent == "IProute" && spec.args.iter().all(|word| word != "onlink");
        let gateway = spec.args.iter().skip_while(|word| *word != "via").nth(1).filter(|_| needs_network);
        let gateway = gateway.and_then(|word| word.trim_matches(['[', ']']).parse::<IpAddr>().ok());
        let Some(gateway) = gateway.filter(|ip| !self.virtual_ips.iter().any(|address| adds_network_of(address, *ip)))
        else {
            return Ok(());
        };

        let family = if gateway.is_ipv4() { "-4" } else { "-6" };
        let args = [family, "-o", "route", "show", "table", "all", "match", &gateway.to_string()].map(str::to_owned);
        match run_command(self.scripts, "ip", &args, TEST_TIMEOUT).await {
            Ok((routes, Ok(()))) if routes.output.lines().any(|route| !route.contains(" via ")) => Ok(()),
            Ok((_, Ok(()))) => {
                Err(self.missing_unless_created(format!("the gateway {gateway} is not on a local network")))
            }
            _ => Err(ReadinessError::NotTested("the routes cannot be listed".into())),
        }
    }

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

/// Returns true if the start of a virtual IP makes `ip` a neighbour.
fn adds_network_of(address: &AddressSpec, ip: IpAddr) -> bool {
    let common_bits = match (address.ip, ip) {
        (IpAddr::V4(own), IpAddr::V4(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros(),
        (IpAddr::V6(own), IpAddr::V6(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros(),
        _ => return false,
    };
    address.prefix.is_some_and(|prefix| common_bits >= prefix.into())
}
