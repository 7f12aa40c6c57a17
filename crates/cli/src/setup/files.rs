//! The files of a new cluster, from what its machines say of themselves.

use super::survey::{Interface, Machine, mask};
use crate::trouble::{Exit, Trouble};
use std::fmt::Write as _;
use std::net::Ipv4Addr;

/// What will be written, and what the administrator should know.
#[derive(Debug)]
pub(super) struct Files {
    pub(super) ha_cf: String,
    pub(super) haresources: String,
    pub(super) notes: Vec<String>,
}

/// `has_broadcast` tests the network of an interface of the first machine.
///
/// # Errors
/// The machines share no network, none of theirs holds the address, or the test fails.
pub(super) fn files(
    machines: &[Machine],
    address: &str,
    services: &[String],
    has_broadcast: &dyn Fn(&Interface) -> Result<bool, Trouble>,
) -> Result<Files, Trouble> {
    let names: Vec<&str> = machines.iter().map(|machine| machine.name.as_str()).collect();
    let networks = shared(machines);
    if networks.is_empty() {
        let trouble = Trouble::new(Exit::Error, format!("{} share no IPv4 network", names.join(" and ")));
        return Err(trouble.help("check with `ip addr` on each node; they need one common network, and two are better"));
    }
    let mut ha_cf = format!("node {}\n\n# Heartbeats on every network that all nodes share.\n", names.join(" "));
    let (address, mut notes) = (placed(&networks, address)?, Vec::new());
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
            // Each node takes the lines of its own interfaces that lead to another node.
            for (at, own) in network.iter().enumerate() {
                for (_, other) in network.iter().enumerate().filter(|(other, _)| *other != at) {
                    let _ = writeln!(ha_cf, "ucast {} {}", own.name, other.address);
                }
            }
        }
    }
    if networks.len() == 1 {
        notes.push("there is only one heartbeat path; a second network or a serial line is recommended".into());
    }
    if let Some(gateway) = machines[0].gateway.filter(|gateway| machines.iter().all(|it| it.gateway == Some(*gateway)))
    {
        let _ = write!(ha_cf, "\n# The router. The service runs on a node that can reach it.\nping {gateway}\n");
    }
    ha_cf.push_str("\n# The service does not move back when its preferred node returns.\nauto_failback off\n");
    let stateless: Vec<&str> = services.iter().map(String::as_str).filter(|name| is_web_service(name)).collect();
    if machines.len() > 2 && !stateless.is_empty() {
        let line = format!("stateless {}", stateless.join(" "));
        let _ = write!(ha_cf, "\n# Lets a service that writes no shared data fail over without fencing.\n#{line}\n");
        notes.push(format!(
            "without fencing, services do not fail over from a lost node: if they write no shared data, uncomment `{line}` in ha.cf"
        ));
    }
    notes.extend(unknown_names(machines));
    let haresources = format!("{} {address}{}\n", names[0], services_of(services));
    Ok(Files { ha_cf, haresources, notes })
}

/// Returns true for a web server or proxy, which is usually stateless. Only the operator can know, so it is merely suggested.
fn is_web_service(service: &str) -> bool {
    let name = service.strip_prefix("systemd:").unwrap_or(service);
    let name = name.strip_suffix(".service").unwrap_or(name);
    ["apache2", "caddy", "envoy", "haproxy", "httpd", "lighttpd", "nginx", "traefik", "varnish"].contains(&name)
}

fn services_of(services: &[String]) -> String {
    services.iter().map(|service| format!(" {service}")).collect()
}

/// The interfaces in each network that all machines are in, in the order of the machines.
fn shared(machines: &[Machine]) -> Vec<Vec<&Interface>> {
    let (first, others) = machines.split_first().expect("there are machines");
    let in_network = |machine: &'_ Machine, network| machine.interfaces.iter().position(|it| it.network() == network);
    let mut found: Vec<Vec<&Interface>> = Vec::new();
    for interface in &first.interfaces {
        let places: Option<Vec<usize>> = others.iter().map(|other| in_network(other, interface.network())).collect();
        let is_new = !found.iter().any(|known| known[0].network() == interface.network());
        if let (Some(places), true) = (places, is_new) {
            let theirs = others.iter().zip(places).map(|(other, at)| &other.interfaces[at]);
            found.push(std::iter::once(interface).chain(theirs).collect());
        }
    }
    found
}

/// The address with its network's length, and with its interface where that is called the same everywhere.
fn placed(networks: &[Vec<&Interface>], address: &str) -> Result<String, Trouble> {
    let (bare, prefix) = address.split_once('/').unwrap_or((address, ""));
    let usage = || {
        Trouble::new(Exit::Usage, format!("`{}` is not an IPv4 address", crate::page::clean(address)))
            .help("write: --address 10.0.0.50/24")
    };
    let parsed: Ipv4Addr = bare.parse().map_err(|_| usage())?;
    let holds = |network: &&Vec<&Interface>| {
        let (begin, prefix) = network[0].network();
        u32::from(parsed) & mask(prefix) == begin
    };
    let Some(network) = networks.iter().find(holds) else {
        let trouble = Trouble::new(Exit::Error, format!("{bare} is not in a network that all nodes share"));
        return Err(trouble.help("choose a free address in the network that the clients use"));
    };
    if let Some(owner) = network.iter().find(|interface| interface.address == parsed) {
        let trouble = Trouble::new(Exit::Error, format!("{bare} is a node's own address ({})", owner.name));
        return Err(trouble.help("the virtual IP moves between the nodes: choose a free address"));
    }
    let prefix = if prefix.is_empty() { network[0].prefix } else { prefix.parse().map_err(|_| usage())? };
    let same = network.iter().all(|interface| interface.name == network[0].name);
    Ok(if same { format!("{bare}/{prefix}/{}", network[0].name) } else { format!("{bare}/{prefix}") })
}

/// Nodes that another one does not know by name, or takes for a third.
fn unknown_names(machines: &[Machine]) -> Vec<String> {
    let mut notes = Vec::new();
    for machine in machines {
        for other in machines.iter().filter(|other| other.name != machine.name) {
            let known = machine.knows.iter().filter(|(name, _)| *name == other.name);
            let right = known.clone().any(|(_, address)| other.interfaces.iter().any(|it| it.address == *address));
            if let (false, Some(interface)) = (right, other.interfaces.first()) {
                let what = if known.count() == 0 { "cannot resolve" } else { "resolves the wrong address for" };
                notes.push(format!(
                    "{} {what} {}. Hearth does not need name resolution; if your scripts do, add `{} {}` to /etc/hosts there",
                    machine.name, other.name, interface.address, other.name
                ));
            }
        }
    }
    notes
}

#[cfg(test)]
mod tests {
    use super::super::survey::told;
    use super::*;

    #[test]
    fn three_machines_are_offered_a_stateless_web_server_but_no_stateless_database() {
        let machines = [1, 2, 3].map(|n| told(&format!("web{n}"), &format!("address eth0 10.0.0.{n}/24\n")));
        let services = ["postgresql".into(), "systemd:nginx".into()];
        let ha_cf = |machines| files(machines, "10.0.0.50", &services, &|_| Ok(true)).expect("files").ha_cf;
        assert!(ha_cf(&machines).ends_with("\n#stateless systemd:nginx\n"));
        assert!(!ha_cf(&machines[..2]).contains("stateless"));
    }

    #[test]
    fn two_machines_become_files_that_name_every_shared_network() {
        let machines = [
            told(
                "web1",
                "address eth0 10.0.0.1/24\naddress eth1 10.1.0.1/24\naddress lan9 10.9.0.1/24\ngateway 10.0.0.254\n",
            ),
            told(
                "web2",
                "address eth0 10.0.0.2/24\naddress ens5 10.1.0.2/24\ngateway 10.0.0.254\nknown web1 10.0.0.1\n",
            ),
        ];
        let files = files(&machines, "10.0.0.50", &["apache2".into()], &|_| Ok(true)).expect("files");
        assert_eq!(files.haresources, "web1 10.0.0.50/24/eth0 apache2\n");
        let lines: Vec<&str> = files.ha_cf.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
        let wanted = ["node web1 web2", "bcast eth0", "ucast eth1 10.1.0.2", "ucast ens5 10.1.0.1", "ping 10.0.0.254"];
        assert_eq!(lines[..5], wanted);
        assert!(
            matches!(&files.notes[..], [note] if note.starts_with("web1 cannot resolve web2")),
            "{:?}",
            files.notes
        );
        for wrong in ["10.2.0.1", "10.0.0.2", "ten"] {
            assert!(super::files(&machines, wrong, &[], &|_| Ok(true)).is_err(), "{wrong}");
        }
    }
}
