//! Determines the carrier of an interface from the lowest physical port below it (R-MEM-7).

use super::link::{Link, NetworkSnapshot};
use std::collections::BTreeSet;

/// The state of an interface's physical link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Carrier {
    /// The link has a carrier.
    Up,
    /// The link has no carrier, or the interface is missing or administratively down.
    Down,
    /// There is no physical port below the interface, so nothing is known.
    Unknown,
}

/// The maximum depth of stacked interfaces. No real configuration reaches it; it only guards against cycles in the
/// kernel's list.
const MAX_STACK_DEPTH: u32 = 8;

impl NetworkSnapshot {
    /// Returns the carrier of the named interface, or `Down` if it does not exist.
    pub fn carrier(&self, name: &str) -> Carrier {
        self.link(name).map_or(Carrier::Down, |link| self.carrier_of(link, MAX_STACK_DEPTH))
    }

    /// Adds the indexes of `link` and of all interfaces below it to `indexes`.
    pub(crate) fn collect_stack(&self, link: &Link, indexes: &mut BTreeSet<u32>) {
        if indexes.insert(link.index) {
            self.interfaces_below(link).for_each(|lower| self.collect_stack(lower, indexes));
        }
    }

    /// Returns the physical port that gives `link` its carrier, or `None` if the carrier is not `Up`.
    pub(crate) fn carrier_source<'a>(&'a self, link: &'a Link) -> Option<&'a Link> {
        let has_carrier = |link: &&Link| self.carrier_of(link, MAX_STACK_DEPTH) == Carrier::Up;
        let next = |link: &&'a Link| {
            let active = link.active_port.and_then(|port| self.links.get(&port));
            active.into_iter().chain(self.interfaces_below(link)).find(has_carrier)
        };
        std::iter::successors(Some(link).filter(has_carrier), next).take(MAX_STACK_DEPTH as usize).last()
    }

    /// Returns the ports of a bridge or bond, or the parent of an interface such as a VLAN.
    fn interfaces_below<'a>(&'a self, link: &'a Link) -> impl Iterator<Item = &'a Link> {
        let has_ports = matches!(link.kind.as_deref(), Some("bridge" | "team" | "bond"));
        let ports = self.links.values().take_while(move |_| has_ports).filter(|port| port.master == Some(link.index));
        let has_parent = !link.is_lower_in_other_netns && link.kind.as_deref() != Some("veth");
        ports.chain(link.lower.filter(|_| has_parent).and_then(|lower| self.links.get(&lower)))
    }

    fn carrier_of(&self, link: &Link, depth: u32) -> Carrier {
        if !link.is_up() {
            return Carrier::Down;
        }
        if link.is_loopback() || depth == 0 {
            return Carrier::Unknown;
        }

        let reported = if link.has_lower_up() { Carrier::Up } else { Carrier::Down };
        match link.kind.as_deref() {
            // Physical devices, including those whose driver reports a kind: InfiniBand, ports of a switch chip, and
            // modems.
            None | Some("veth" | "ipoib" | "dsa" | "wwan") => reported,
            Some("bridge" | "team") => self.carrier_of_ports(link, depth),
            // The active port has no carrier until the bond has switched to another one, so check all ports.
            Some("bond") if link.monitors_ports => self.carrier_of_ports(link, depth),
            Some("bond") => match link.active_port.and_then(|port| self.links.get(&port)) {
                Some(port) => self.carrier_of(port, depth - 1),
                None => self.carrier_of_ports(link, depth),
            },
            Some("vlan" | "macvlan" | "macvtap" | "ipvlan" | "ipvtap" | "macsec") if link.is_lower_in_other_netns => {
                reported
            }
            Some("vlan" | "macvlan" | "macvtap" | "ipvlan" | "ipvtap" | "macsec") => {
                match link.lower.and_then(|lower| self.links.get(&lower)) {
                    Some(lower) => self.carrier_of(lower, depth - 1),
                    None => reported,
                }
            }
            Some(_) => Carrier::Unknown,
        }
    }

    /// Returns `Up` if any port of `link` is up. Ports without a physical port below them, such as a guest's tap, are
    /// ignored.
    fn carrier_of_ports(&self, link: &Link, depth: u32) -> Carrier {
        let ports = self.links.values().filter(|port| port.master == Some(link.index));
        let carriers: Vec<Carrier> = ports.map(|port| self.carrier_of(port, depth - 1)).collect();
        if carriers.contains(&Carrier::Up) {
            Carrier::Up
        } else if carriers.contains(&Carrier::Down) {
            Carrier::Down
        } else {
            Carrier::Unknown
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::link::tests::link;
    use crate::netlink::{MessageBuilder, split_messages};

    fn snapshot(links: Vec<Link>) -> NetworkSnapshot {
        NetworkSnapshot { links: links.into_iter().map(|link| (link.index, link)).collect(), addresses: Vec::new() }
    }

    fn unplugged(link: Link) -> Link {
        Link { flags: libc::IFF_UP as u32, ..link }
    }

    #[test]
    fn carrier_is_that_of_the_lowest_physical_port() {
        // The carrier of a stacked interface is that of its physical ports (R-MEM-7).
        let port = |link: Link| Link { master: Some(9), ..link };
        let bridge = || link(9, "br0", Some("bridge"));
        let tap = || port(link(3, "tap0", Some("tun")));
        let bridge_carrier = |links: Vec<Link>| snapshot(links).carrier("br0");
        assert_eq!(bridge_carrier(vec![bridge()]), Carrier::Unknown);
        assert_eq!(bridge_carrier(vec![bridge(), tap()]), Carrier::Unknown);
        assert_eq!(bridge_carrier(vec![bridge(), tap(), port(unplugged(link(2, "eth0", None)))]), Carrier::Down);
        assert_eq!(bridge_carrier(vec![bridge(), tap(), port(link(2, "eth0", None))]), Carrier::Up);

        let vlan = Link { lower: Some(9), ..link(10, "br0.5", Some("vlan")) };
        let stack = snapshot(vec![vlan, bridge(), port(unplugged(link(2, "eth0", None)))]);
        assert_eq!(stack.carrier("br0.5"), Carrier::Down);
        assert_eq!(stack.carrier_source(&stack.links[&10]), None);
        let mut plugged = stack;
        plugged.links.insert(4, port(link(4, "eth1", None)));
        assert_eq!(plugged.carrier_source(&plugged.links[&10]), plugged.link("eth1"));

        let bond = Link { active_port: Some(2), ..link(9, "bond0", Some("bond")) };
        let ports = vec![bond, port(unplugged(link(2, "eth0", None))), port(link(3, "eth1", None))];
        assert_eq!(
            snapshot(ports.clone()).carrier("bond0"),
            Carrier::Down,
            "an unmonitored bond never leaves its active port"
        );
        // Harm: a service was stopped and started because one of two cables was pulled.
        let with_monitoring = |ports: &[Link]| {
            let ports = ports.iter().map(|port| Link { monitors_ports: port.index == 9, ..port.clone() });
            snapshot(ports.collect()).carrier("bond0")
        };
        assert_eq!(with_monitoring(&ports), Carrier::Up);
        assert_eq!(with_monitoring(&ports[..2]), Carrier::Down);
        assert_eq!(snapshot(Vec::new()).carrier("eth0"), Carrier::Down);
        assert_eq!(snapshot(vec![link(2, "dummy0", Some("dummy"))]).carrier("dummy0"), Carrier::Unknown);
    }

    /// Harm: the cable of an InfiniBand card is pulled, and its addresses do not fail over.
    #[test]
    fn an_infiniband_interface_without_carrier_is_down() {
        let carrier_with_flags = |flags: i32| {
            let mut header = [0; super::super::link::LINK_HEADER_LEN];
            header[2..4].copy_from_slice(&libc::ARPHRD_INFINIBAND.to_ne_bytes());
            header[4..8].copy_from_slice(&7u32.to_ne_bytes());
            header[8..12].copy_from_slice(&flags.to_ne_bytes());
            let mut message = MessageBuilder::default();
            message.message(libc::RTM_NEWLINK, 0, 1, &header, |message| {
                message.text(libc::IFLA_IFNAME, "ib0");
                message.attribute(libc::IFLA_ADDRESS, &[0x80; 20]);
                message.nest(libc::IFLA_LINKINFO, |info| info.text(libc::IFLA_INFO_KIND, "ipoib"));
            });
            let link = Link::parse(&split_messages(message.bytes())[0]).expect("an interface");
            assert!(!link.is_ethernet && link.mac().is_none());
            snapshot(vec![link]).carrier("ib0")
        };
        assert_eq!(carrier_with_flags(libc::IFF_UP), Carrier::Down); // An interface without a carrier counts as down (R-MEM-7).
        assert_eq!(carrier_with_flags(libc::IFF_UP | libc::IFF_LOWER_UP), Carrier::Up);
    }

    #[test]
    fn a_cycle_of_interfaces_does_not_recurse_forever() {
        let vlan = |index, lower| Link { lower: Some(lower), ..link(index, "loop", Some("vlan")) };
        assert_eq!(snapshot(vec![vlan(2, 3), vlan(3, 2)]).carrier("loop"), Carrier::Unknown);
    }
}
