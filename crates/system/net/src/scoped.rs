//! The identity of an address on this node.

use hearth_types::AddressSpec;
use std::fmt;
use std::net::IpAddr;
use std::ops::RangeInclusive;

/// An interface name as the kernel stores it, padded with zeros.
pub(crate) type PaddedName = [u8; libc::IFNAMSIZ];

/// An IP address and, for an IPv6 link-local address, its interface. `fe80::1` on two interfaces is two addresses (RFC 4007).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ScopedIp {
    /// The IPv4 or IPv6 address.
    pub ip: IpAddr,
    /// The interface of a link-local address; `None` matches the address on any interface.
    pub(crate) zone: Option<PaddedName>,
}

impl ScopedIp {
    /// Returns the identity that `ip` has on `interface`.
    pub fn on(ip: IpAddr, interface: &str) -> ScopedIp {
        let is_link_local = matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
        ScopedIp { ip, zone: is_link_local.then(|| pad_interface_name(interface)) }
    }

    /// Returns the range of `ip` on all interfaces, for searching an ordered collection.
    pub(crate) fn range_on_all_interfaces(ip: IpAddr) -> RangeInclusive<ScopedIp> {
        ip.into()..=ScopedIp { ip, zone: Some([u8::MAX; libc::IFNAMSIZ]) }
    }

    /// Returns true if the same IP address on `interface` is this address.
    pub(crate) fn applies_to_interface(&self, interface: &str) -> bool {
        self.zone.is_none_or(|zone| zone == pad_interface_name(interface))
    }
}

impl From<IpAddr> for ScopedIp {
    fn from(ip: IpAddr) -> ScopedIp {
        ScopedIp { ip, zone: None }
    }
}

/// A link-local address without an interface matches nothing.
impl From<&AddressSpec> for ScopedIp {
    fn from(spec: &AddressSpec) -> ScopedIp {
        ScopedIp::on(spec.ip, spec.interface.as_deref().unwrap_or_default())
    }
}

impl fmt::Display for ScopedIp {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.zone {
            Some(zone) => write!(formatter, "{}%{}", self.ip, crate::netlink::parse_string_attribute(&zone)),
            None => self.ip.fmt(formatter),
        }
    }
}

/// Pads a name, and truncates one that is too long for the kernel.
pub(crate) fn pad_interface_name(name: &str) -> PaddedName {
    let mut bytes = PaddedName::default();
    let length = name.len().min(bytes.len() - 1);
    bytes[..length].copy_from_slice(&name.as_bytes()[..length]);
    bytes
}
