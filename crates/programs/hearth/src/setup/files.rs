//! Generates the files of a new cluster from the survey of its nodes.

use super::survey::{Interface, SurveyedNode, netmask};
use crate::error::{CliError, Exit};
use std::fmt::Write as _;
use std::net::Ipv4Addr;

/// The files to write, and notes for the operator.
#[derive(Debug)]
pub(super) struct GeneratedFiles {
    pub(super) ha_cf: String,
    pub(super) haresources: String,
    pub(super) notes: Vec<String>,
}

/// Generates ha.cf and haresources. `has_broadcast` tests the network of an interface of the first node.
///
/// # Errors
/// Fails if the nodes share no network, no shared network contains the address, or the test fails.
pub(super) fn generate_files(
    nodes: &[SurveyedNode],
    address: &str,
    services: &[String],
    has_broadcast: &dyn Fn(&Interface) -> Result<bool, CliError>,
) -> Result<GeneratedFiles, CliError> {
    let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
    let networks = shared_networks(nodes);
    if networks.is_empty() {
        let error = CliError::new(Exit::Error, format!("{} share no IPv4 network", names.join(" and ")));
        return Err(error.help("check with `ip addr` on each node; they need one common network, and two are better"));
    }

    let mut ha_cf = format!("node {}\n\n# Heartbeats on every network that all nodes share.\n", names.join(" "));
    let (address, mut notes) = (qualify_address(&networks, address)?, Vec::new());
    for network in &networks {
        let first = &network[0].name;
        let has_one_name = network.iter().all(|interface| interface.name == *first);
        if has_one_name && has_broadcast(network[0])? {
            let _ = writeln!(ha_cf, "bcast {first}");
        } else if has_one_name {
            ha_cf.extend(network.iter().map(|interface| format!("ucast {first} {}\n", interface.address)));
            notes.push(format!(
                "a test broadcast on {first} did not arrive, so heartbeats use unicast there. In a cloud, ARP does not move \
                 an address either: see `assigned::` in hearth-addresses(7)"
            ));
        } else {
            // Each node uses the lines that name one of its own interfaces and the address of another node.
            for (index, local) in network.iter().enumerate() {
                for (_, other) in network.iter().enumerate().filter(|(other, _)| *other != index) {
                    let _ = writeln!(ha_cf, "ucast {} {}", local.name, other.address);
                }
            }
        }
    }

    if networks.len() == 1 {
        notes.push("there is only one heartbeat path; a second network or a serial line is recommended".into());
    }

    let common_gateway = nodes[0].gateway.filter(|gateway| nodes.iter().all(|node| node.gateway == Some(*gateway)));
    if let Some(gateway) = common_gateway {
        let _ = write!(ha_cf, "\n# The router. The service runs on a node that can reach it.\nping {gateway}\n");
    }
    ha_cf.push_str("\n# The service does not move back when its preferred node returns.\nauto_failback off\n");

    let stateless: Vec<&str> = services.iter().map(String::as_str).filter(|name| is_web_service(name)).collect();
    if nodes.len() > 2 && !stateless.is_empty() {
        let line = format!("stateless {}", stateless.join(" "));
        let _ = write!(ha_cf, "\n# Lets a service that writes no shared data fail over without fencing.\n#{line}\n");
        notes.push(format!(
            "without fencing, services do not fail over from a lost node: if they write no shared data, uncomment `{line}` in ha.cf"
        ));
    }

    notes.extend(name_resolution_notes(nodes));
    let haresources = format!("{} {address}{}\n", names[0], format_services(services));
    Ok(GeneratedFiles { ha_cf, haresources, notes })
}

/// Returns true for a web server or proxy, which is usually stateless. Only the operator can be sure, so `stateless` is
/// only suggested.
fn is_web_service(service: &str) -> bool {
    let name = service.strip_prefix("systemd:").unwrap_or(service);
    let name = name.strip_suffix(".service").unwrap_or(name);
    ["apache2", "caddy", "envoy", "haproxy", "httpd", "lighttpd", "nginx", "traefik", "varnish"].contains(&name)
}

fn format_services(services: &[String]) -> String {
    services.iter().map(|service| format!(" {service}")).collect()
}

/// Returns, for each network that all nodes share, the interfaces in that network in the order of the nodes.
fn shared_networks(nodes: &[SurveyedNode]) -> Vec<Vec<&Interface>> {
    let (first, others) = nodes.split_first().expect("there are machines");
    let in_network =
        |node: &'_ SurveyedNode, network| node.interfaces.iter().position(|interface| interface.network() == network);
    let mut networks: Vec<Vec<&Interface>> = Vec::new();
    for interface in &first.interfaces {
        let indices: Option<Vec<usize>> = others.iter().map(|other| in_network(other, interface.network())).collect();
        let is_new = !networks.iter().any(|network| network[0].network() == interface.network());
        if let (Some(indices), true) = (indices, is_new) {
            let peer_interfaces = others.iter().zip(indices).map(|(other, index)| &other.interfaces[index]);
            networks.push(std::iter::once(interface).chain(peer_interfaces).collect());
        }
    }
    networks
}

/// Returns the virtual IP with its prefix length, and with its interface if that has the same name on all nodes.
fn qualify_address(networks: &[Vec<&Interface>], address: &str) -> Result<String, CliError> {
    let (ip, prefix) = address.split_once('/').unwrap_or((address, ""));
    let usage = || {
        CliError::new(Exit::Usage, format!("`{}` is not an IPv4 address", hearth_display::sanitize(address)))
            .help("write: --address 10.0.0.50/24")
    };
    let parsed: Ipv4Addr = ip.parse().map_err(|_| usage())?;

    let contains_address = |network: &&Vec<&Interface>| {
        let (network_address, prefix) = network[0].network();
        u32::from(parsed) & netmask(prefix) == network_address
    };
    let Some(network) = networks.iter().find(contains_address) else {
        let error = CliError::new(Exit::Error, format!("{ip} is not in a network that all nodes share"));
        return Err(error.help("choose a free address in the network that the clients use"));
    };
    if let Some(owner) = network.iter().find(|interface| interface.address == parsed) {
        let error = CliError::new(Exit::Error, format!("{ip} is a node's own address ({})", owner.name));
        return Err(error.help("the virtual IP moves between the nodes: choose a free address"));
    }

    let prefix = if prefix.is_empty() { network[0].prefix } else { prefix.parse().map_err(|_| usage())? };
    let has_one_name = network.iter().all(|interface| interface.name == network[0].name);
    Ok(if has_one_name { format!("{ip}/{prefix}/{}", network[0].name) } else { format!("{ip}/{prefix}") })
}

/// Returns a note for each node whose name another node cannot resolve, or resolves to the wrong address.
fn name_resolution_notes(nodes: &[SurveyedNode]) -> Vec<String> {
    let mut notes = Vec::new();
    for node in nodes {
        for other in nodes.iter().filter(|other| other.name != node.name) {
            let resolved = node.resolved_names.iter().filter(|(name, _)| *name == other.name);
            let resolves_correctly = resolved
                .clone()
                .any(|(_, address)| other.interfaces.iter().any(|candidate| candidate.address == *address));
            if let (false, Some(interface)) = (resolves_correctly, other.interfaces.first()) {
                let problem = if resolved.count() == 0 { "cannot resolve" } else { "resolves the wrong address for" };
                notes.push(format!(
                    "{} {problem} {}. Hearth does not need name resolution; if your scripts do, add `{} {}` to /etc/hosts there",
                    node.name, other.name, interface.address, other.name
                ));
            }
        }
    }
    notes
}

#[cfg(test)]
mod tests {
    use super::super::survey::test_node;
    use super::*;

    #[test]
    fn suggests_stateless_for_a_web_server_but_not_for_a_database() {
        let nodes = [1, 2, 3].map(|n| test_node(&format!("web{n}"), &format!("address eth0 10.0.0.{n}/24\n")));
        let services = ["postgresql".into(), "systemd:nginx".into()];
        let ha_cf = |nodes| generate_files(nodes, "10.0.0.50", &services, &|_| Ok(true)).expect("files").ha_cf;
        assert!(ha_cf(&nodes).ends_with("\n#stateless systemd:nginx\n"));
        assert!(!ha_cf(&nodes[..2]).contains("stateless"));
    }

    #[test]
    fn generated_files_use_every_shared_network() {
        let nodes = [
            test_node(
                "web1",
                "address eth0 10.0.0.1/24\naddress eth1 10.1.0.1/24\naddress lan9 10.9.0.1/24\ngateway 10.0.0.254\n",
            ),
            test_node(
                "web2",
                "address eth0 10.0.0.2/24\naddress ens5 10.1.0.2/24\ngateway 10.0.0.254\nknown web1 10.0.0.1\n",
            ),
        ];

        let files = generate_files(&nodes, "10.0.0.50", &["apache2".into()], &|_| Ok(true)).expect("files");
        assert_eq!(files.haresources, "web1 10.0.0.50/24/eth0 apache2\n");
        let lines: Vec<&str> = files.ha_cf.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
        let expected =
            ["node web1 web2", "bcast eth0", "ucast eth1 10.1.0.2", "ucast ens5 10.1.0.1", "ping 10.0.0.254"];
        assert_eq!(lines[..5], expected);
        assert!(
            matches!(&files.notes[..], [note] if note.starts_with("web1 cannot resolve web2")),
            "{:?}",
            files.notes
        );

        for invalid in ["10.2.0.1", "10.0.0.2", "ten"] {
            assert!(super::generate_files(&nodes, invalid, &[], &|_| Ok(true)).is_err(), "{invalid}");
        }
    }
}
