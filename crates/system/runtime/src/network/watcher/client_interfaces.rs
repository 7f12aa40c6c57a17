//! Finds the interfaces that lead to clients on a node whose virtual IPs do not show them (R-MEM-7).

use hearth_net::NetworkSnapshot;
use hearth_net::link::is_link_local;

/// Returns the interfaces of the IPv4 default routes. Without such a route, returns every interface that has a routable
/// address.
pub(super) fn client_interfaces(snapshot: &NetworkSnapshot) -> std::io::Result<Vec<String>> {
    let mut indexes = Vec::from_iter(hearth_net::tables::default_routes(libc::AF_INET)?.iter().map(|route| route.0));
    if indexes.is_empty() {
        indexes.extend(snapshot.addresses.iter().filter(|local| !is_link_local(local.ip)).map(|local| local.index));
    }
    let links = indexes.iter().filter_map(|index| snapshot.links.get(index));
    Ok(links.filter(|link| !link.is_loopback()).map(|link| link.name.clone()).collect())
}
