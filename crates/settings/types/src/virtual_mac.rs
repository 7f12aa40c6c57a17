//! The resource `VirtualMAC::NAME::PARENT::MAC`.
//!
//! The cluster state stores it as a script with arguments, which daemons of every release can read.

use crate::{ResourceKind, ResourceSpec};
use alloc::string::String;
use alloc::vec::Vec;

/// An interface with its own MAC address, which moves with the virtual IPs on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VirtualMac {
    /// The name of the interface.
    pub name: String,
    /// The parent interface, which connects the virtual interface to the network.
    pub parent: String,
    /// The MAC address.
    pub mac: [u8; 6],
}

/// An invalid argument of a [`VirtualMac`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the message of each variant describes it")]
pub enum VirtualMacError {
    #[error("{agent} takes 3 arguments, not {0}", agent = VirtualMac::AGENT)]
    ArgumentCount(usize),
    #[error("`{0}` is not an interface name of 1 to 15 characters")]
    InterfaceName(String),
    #[error("{0} cannot be its own parent")]
    OwnParent(String),
    #[error("`{0}` is not a MAC address")]
    Mac(String),
    #[error("{0} is not a unicast MAC address")]
    NotUnicast(String),
}

impl VirtualMac {
    /// The name of the agent.
    pub const AGENT: &str = "VirtualMAC";

    /// Parses the arguments of the resource.
    ///
    /// # Errors
    /// The first invalid argument.
    pub fn parse<'a>(args: impl IntoIterator<Item = &'a String>) -> Result<VirtualMac, VirtualMacError> {
        let args: Vec<&String> = args.into_iter().collect();
        let [name, parent, mac] = args[..] else {
            return Err(VirtualMacError::ArgumentCount(args.len()));
        };

        if let Some(invalid) = [name, parent].into_iter().find(|name| !is_interface_name(name)) {
            return Err(VirtualMacError::InterfaceName(invalid.clone()));
        }
        if name == parent {
            return Err(VirtualMacError::OwnParent(name.clone()));
        }

        let bytes = parse_mac(mac).ok_or_else(|| VirtualMacError::Mac(mac.clone()))?;
        if bytes[0] & 1 != 0 || bytes == [0; 6] {
            return Err(VirtualMacError::NotUnicast(mac.clone()));
        }
        Ok(VirtualMac { name: name.clone(), parent: parent.clone(), mac: bytes })
    }
}

impl ResourceSpec {
    /// Returns the interface that this resource creates, if it is a `VirtualMAC` with valid arguments.
    pub fn virtual_mac(&self) -> Option<VirtualMac> {
        let is_virtual_mac = self.kind == ResourceKind::Script && self.agent == VirtualMac::AGENT;
        is_virtual_mac.then(|| VirtualMac::parse(self.configured_args()).ok()).flatten()
    }
}

fn is_interface_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_graphic() && !b"/:%\"".contains(&byte);
    (1..=15).contains(&name.len()) && name.bytes().all(is_allowed) && !matches!(name, "." | ".." | "all" | "default")
}

fn parse_mac(text: &str) -> Option<[u8; 6]> {
    let byte = |part: &str| {
        let is_hex = part.len() <= 2 && part.bytes().all(|digit| digit.is_ascii_hexdigit());
        u8::from_str_radix(part, 16).ok().filter(|_| is_hex)
    };
    text.split(':').map(byte).collect::<Option<Vec<u8>>>()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    fn parse(text: &str) -> Result<VirtualMac, VirtualMacError> {
        VirtualMac::parse(&text.split(' ').map(String::from).collect::<Vec<_>>())
    }

    #[test]
    fn arguments_that_the_kernel_would_refuse_are_errors() {
        assert_eq!(parse("vrrp.7 bond0.12 00:00:5E:00:01:7").unwrap().mac, [0, 0, 0x5e, 0, 1, 7]);
        for (text, error) in [
            ("gw eth0", "takes 3 arguments"),
            ("a-name-of-16-chr eth0 02:00:00:00:00:01", "not an interface name"),
            ("gw ../all 02:00:00:00:00:01", "not an interface name"),
            ("eth0 eth0 02:00:00:00:00:01", "its own parent"),
            ("gw eth0 02:00:00:00:01", "not a MAC address"),
            ("gw eth0 02:00:00:00:00:+1", "not a MAC address"),
            ("gw eth0 01:00:5e:00:00:12", "not a unicast"),
            ("gw eth0 00:00:00:00:00:00", "not a unicast"),
        ] {
            assert!(parse(text).unwrap_err().to_string().contains(error), "{text}");
        }
    }
}
