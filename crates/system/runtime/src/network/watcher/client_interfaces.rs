//! Finds the interfaces that lead to clients on a node whose virtual IPs do not show them (R-MEM-7).

use hearth_net::NetworkSnapshot;
use hearth_net::link::is_link_local;
use std::fs::File;
use std::io::{BufRead, BufReader};

/// The number of lines of the routing table that are read. Default routes come first, and a router may have a million others.
const MAX_ROUTE_LINES: usize = 64;

/// Returns the interfaces of the IPv4 default routes. Without such a route, returns every interface that has a routable
/// address.
pub(super) fn client_interfaces(snapshot: &NetworkSnapshot) -> Vec<String> {
    let lines = File::open("/proc/net/route").into_iter().flat_map(|file| BufReader::new(file).lines());
    let routed = default_route_interfaces(lines.take(MAX_ROUTE_LINES).map_while(Result::ok));
    if !routed.is_empty() {
        return routed;
    }

    let addresses = snapshot.addresses.iter().filter(|address| !is_link_local(address.ip));
    let links = addresses.filter_map(|address| snapshot.links.get(&address.index));
    links.filter(|link| !link.is_loopback()).map(|link| link.name.clone()).collect()
}

/// Selects the interfaces of the default routes from the lines of `/proc/net/route`.
fn default_route_interfaces(lines: impl Iterator<Item = String>) -> Vec<String> {
    let interface = |line: String| match line.split_whitespace().collect::<Vec<_>>()[..] {
        // A blackhole or unreachable route has the interface `*`.
        [name, "00000000", _, _, _, _, _, "00000000", ..] if name != "*" => Some(name.to_owned()),
        _ => None,
    };
    lines.filter_map(interface).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: the bridge of a container engine counts as a service interface, so an unplugged owner keeps its disk.
    #[test]
    fn only_a_default_route_leads_to_clients() {
        let table = "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT\n\
                     tun0\t00000000\t0100080A\t0003\t0\t0\t0\t00000080\t0\t0\t0\n\
                     eth0\t00000000\t0100000A\t0003\t0\t0\t0\t00000000\t0\t0\t0\n\
                     *\t00000000\t00000000\t0201\t0\t0\t9\t00000000\t0\t0\t0\n\
                     docker0\t000011AC\t00000000\t0001\t0\t0\t0\t0000FFFF\t0\t0\t0";
        assert_eq!(default_route_interfaces(table.lines().map(str::to_owned)), ["eth0"]);
    }
}
