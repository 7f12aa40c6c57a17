//! Generates the files of a new cluster from the survey of its nodes.

use super::SetupOptions;
use super::paths::SharedNetwork;
use super::services::{ServiceTests, container_command, is_web_service};
use super::survey::SurveyedNode;
use crate::check::forecast::Forecast;
use crate::error::{CliError, Exit};
use crate::hearthd_check::parse_config;
use hearth_config::FileKind;
use std::fmt::Write as _;
use std::net::Ipv4Addr;

/// The files to write, and notes for the operator.
#[derive(Debug)]
pub(super) struct GeneratedFiles {
    pub(super) ha_cf: String,
    pub(super) haresources: String,
    pub(super) notes: Vec<String>,
}

/// Generates ha.cf and haresources.
///
/// # Errors
/// Fails if the nodes have reached each other on no network, or no shared network contains the address.
pub(super) fn generate_files(
    nodes: &[SurveyedNode],
    options: &SetupOptions,
    tests: &ServiceTests,
    networks: &[SharedNetwork],
) -> Result<GeneratedFiles, CliError> {
    let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
    if !networks.iter().any(|network| network.has_unicast) {
        let text = format!("{} do not reach each other on any IPv4 network", names.join(" and "));
        return Err(CliError::new(Exit::Error, text)
            .help("check with `ip addr` on each node; they need one common network, and two are better")
            .help("allow UDP port 694 between them in every firewall; see hearth-install(7)"));
    }

    let SetupOptions { name, address, service: services, .. } = options;
    let (address, mut notes) = (qualify_address(networks, address)?, tests.notes.clone());
    let (servers, witnesses) = names.split_at(names.len() - usize::from(options.witness.is_some()));
    let witness = String::from_iter(witnesses.iter().map(|name| format!("witness {name}\n")));
    let mut ha_cf = format!("cluster {name}\nnode {}\n{witness}\n", servers.join(" "));
    ha_cf.push_str("# Heartbeats on every network on which all nodes have reached each other.\n");
    ha_cf.push_str(&heartbeat_lines(networks, &mut notes));

    let common_gateway = nodes[0].gateway.filter(|gateway| nodes.iter().all(|node| node.gateway == Some(*gateway)));
    if let Some(gateway) = common_gateway {
        let _ = write!(ha_cf, "\n# The router. The service runs on a node that can reach it.\nping {gateway}\n");
    }
    ha_cf.push_str("\n# The service does not move back when its preferred node returns.\nauto_failback off\n");
    ha_cf.push_str("\n# How often the service is checked, and when a node may try again after a failure.\n");
    ha_cf.push_str("monitor 2s\nfailure_timeout 600s\n");
    match tests.check.as_deref().and_then(|check| check.split([':', '/']).next()) {
        // Hearth makes such a request itself, so it costs no process.
        Some("http" | "https") => {
            ha_cf.push_str("\n# How often each check:: in haresources runs.\nmonitor 500ms check\n")
        }
        Some("pg_isready") => {
            ha_cf.push_str("\n# The check fails until a crash recovery has ended.\ntimeout start 60m check\n")
        }
        _ => {}
    }
    match &options.alert[..] {
        [] => notes.push("nobody is notified of a failure; add --alert MAIL-ADDRESS".into()),
        recipients => {
            _ = write!(ha_cf, "\n# Mail about failures and failovers.\nalert MailTo {}\n", recipients.join(" "))
        }
    }

    // A pair fails over without the line, which would only stop it from waiting while the owner's host still answers.
    let stateless: Vec<&str> = services.iter().map(String::as_str).filter(|name| is_web_service(name)).collect();
    if nodes.len() > 2 && !stateless.is_empty() {
        ha_cf.push_str("\n# These services fail over without fencing. Remove any that writes to shared storage.\n");
        let _ = writeln!(ha_cf, "stateless {}", stateless.join(" "));
    }

    notes.extend(name_resolution_notes(nodes));
    if tests.check.is_none() && services.iter().any(|service| container_command(service).is_some()) {
        notes
            .push("a container that hangs will be noticed only if it has a health check, or if you add --check".into());
    } else if tests.check.is_none() && !services.is_empty() {
        notes.push(
            "no check has passed, so a service that hangs will not be noticed. Start the service on one node first, \
             or add a request with --check, such as http://ADDRESS/health"
                .into(),
        );
    }

    let mut words = vec![names[0].to_owned(), format!("name::{name}")];
    words.extend(tests.database.iter().cloned().chain([address]));
    words.extend(services.iter().cloned());
    words.extend(tests.check.iter().map(|check| format!("check::{check}")));
    words.extend(tests.readiness.iter().map(|test| format!("ready::{test}")));
    words.extend(tests.shared_paths.iter().map(|path| format!("files::{path}")));
    let haresources = words.join(" ") + "\n";
    notes.extend(describe_missing_failover(&ha_cf, &haresources));
    Ok(GeneratedFiles { ha_cf, haresources, notes })
}

/// Returns a note with the operator's choices if the group would not fail over by itself.
fn describe_missing_failover(ha_cf: &str, haresources: &str) -> Option<String> {
    let files = [(FileKind::HaCf, ha_cf), (FileKind::Haresources, haresources)];
    let config = parse_config(|kind| Some(files.iter().find(|file| file.0 == kind)?.1.to_owned()))?;
    let forecast = Forecast::new(&config);
    Some(format!(
        "{} will NOT fail over by itself, and the health will be `degraded` until you edit ha.cf and run `hearth apply`.\n  {}",
        forecast.unprotected_groups()?,
        forecast.protection_summary()
    ))
}

/// Returns the lines for the heartbeat paths, and adds notes about the networks.
fn heartbeat_lines(networks: &[SharedNetwork], notes: &mut Vec<String>) -> String {
    let (mut lines, mut used_interfaces) = (String::new(), Vec::new());
    for SharedNetwork { interfaces, has_unicast, has_broadcast } in networks {
        let first = &interfaces[0].name;
        let has_one_name = interfaces.iter().all(|interface| interface.name == *first);
        if used_interfaces.contains(&first) {
            // A second network on the same interface is no second path.
            continue;
        } else if !has_unicast {
            notes.push(format!(
                "test packets on {first} did not arrive, so it carries no heartbeats. If it connects the nodes, allow UDP port 694 there"
            ));
            continue;
        } else if has_one_name && *has_broadcast {
            let _ = writeln!(lines, "bcast {first}");
        } else if has_one_name {
            lines.extend(interfaces.iter().map(|interface| format!("ucast {first} {}\n", interface.address)));
            notes.push(format!(
                "a test broadcast on {first} did not arrive, so heartbeats use unicast there. In a cloud, ARP does not move \
                 an address either: see `assigned::` in hearth-addresses(7)"
            ));
        } else {
            // Each node uses the lines that name one of its own interfaces and the address of another node.
            for local in interfaces {
                let peers = interfaces.iter().filter(|peer| *peer != local);
                lines.extend(peers.map(|peer| format!("ucast {} {}\n", local.name, peer.address)));
            }
        }
        used_interfaces.push(first);
    }

    if used_interfaces.len() == 1 {
        notes.push("there is only one heartbeat path; a second network or a serial line is recommended".into());
    }
    lines
}

fn address_error(address: &str) -> CliError {
    CliError::new(Exit::Usage, format!("`{}` is not an IPv4 address", hearth_display::sanitize(address)))
        .help("write: --address 10.0.0.50/24")
}

/// Returns the virtual IP without its prefix length.
pub(super) fn parse_ip(address: &str) -> Result<Ipv4Addr, CliError> {
    address.split('/').next().and_then(|ip| ip.parse().ok()).ok_or_else(|| address_error(address))
}

/// Returns the virtual IP with its prefix length, and with its interface if that has the same name on all nodes.
fn qualify_address(networks: &[SharedNetwork], address: &str) -> Result<String, CliError> {
    let (ip, prefix) = address.split_once('/').unwrap_or((address, ""));
    let parsed = parse_ip(address)?;
    let Some(network) = networks.iter().map(|network| &network.interfaces).find(|network| network[0].contains(parsed))
    else {
        let error = CliError::new(Exit::Error, format!("{ip} is not in a network that all nodes share"));
        return Err(error.help("choose a free address in the network that the clients use"));
    };
    if let Some(owner) = network.iter().find(|interface| interface.address == parsed) {
        let error = CliError::new(Exit::Error, format!("{ip} is a node's own address ({})", owner.name));
        return Err(error.help("the virtual IP moves between the nodes: choose a free address"));
    }

    let prefix =
        if prefix.is_empty() { network[0].prefix } else { prefix.parse().map_err(|_| address_error(address))? };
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
    use clap::Parser;

    fn generate(nodes: &[SurveyedNode], arguments: &str, tests: &ServiceTests) -> Result<GeneratedFiles, CliError> {
        #[derive(Parser)]
        struct Arguments {
            #[command(flatten)]
            options: SetupOptions,
        }
        let options = Arguments::parse_from(format!("setup a b {arguments}").split(' ')).options;
        let mut networks = super::super::paths::shared_networks(nodes);
        for network in &mut networks {
            (network.has_unicast, network.has_broadcast) = (true, true);
        }
        generate_files(nodes, &options, tests, &networks)
    }

    /// Harm: the operator believes that a new cluster will fail over, or a database is allowed to run twice.
    #[test]
    fn a_new_cluster_fails_over_or_says_that_it_will_not() {
        let nodes = [1, 2, 3].map(|n| test_node(&format!("web{n}"), &format!("address eth0 10.0.0.{n}/24\n")));
        let disk = "Filesystem::/dev/sdb1::/srv::ext4";
        for (count, services, stateless, waits) in [
            (3, "systemd:nginx varnish", Some("stateless systemd:nginx varnish"), false),
            (3, "postgresql haproxy.service", Some("stateless haproxy.service"), true),
            (3, disk, None, true),
            (2, "postgresql nginx", None, false),
            (2, disk, None, true),
        ] {
            let arguments = format!("--address 10.0.0.50 --service {}", services.replace(' ', " --service "));
            let files = generate(&nodes[..count], &arguments, &ServiceTests::default()).expect("files");
            assert_eq!(files.ha_cf.lines().find(|line| line.starts_with("stateless")), stateless, "{services}");
            assert!(!files.ha_cf.contains("unfenced_takeover"), "{services}");

            let note = files.notes.iter().find(|note| note.starts_with("main will NOT fail over"));
            let offers_stateless = note.map(|note| note.contains("`stateless"));
            assert_eq!(offers_stateless, waits.then_some(services != disk), "{count} nodes, {services}");
        }
    }

    /// Harm: a database is stopped in its crash recovery, or a program is started twice a second.
    #[test]
    fn each_kind_of_check_gets_its_own_timers() {
        let nodes = [1, 2].map(|n| test_node(&format!("web{n}"), &format!("address eth0 10.0.0.{n}/24\n")));
        for (check, expected) in [
            ("http://10.0.0.50/", Some("monitor 500ms check")),
            ("pg_isready::-p::5432", Some("timeout start 60m check")),
            ("redis-cli::ping", None),
        ] {
            let tests = ServiceTests { check: Some(check.into()), ..ServiceTests::default() };
            let files = generate(&nodes, "--address 10.0.0.50 --service shop", &tests).expect("files");
            assert_eq!(files.ha_cf.lines().find(|line| line.ends_with(" check")), expected);
            let duration = expected.and_then(|line| line.rsplit(' ').nth(1));
            assert!(duration.is_none_or(|text| hearth_config::parse_duration(text).is_some()), "{expected:?}");
        }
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

        let tests = ServiceTests {
            check: Some("10.0.0.50:80".into()),
            readiness: vec!["nginx::-t".into()],
            ..ServiceTests::default()
        };
        let arguments = "--address 10.0.0.50 --service nginx --name shop --alert ops@example.org";
        let files = generate(&nodes, arguments, &tests).expect("files");
        assert_eq!(files.haresources, "web1 name::shop 10.0.0.50/24/eth0 nginx check::10.0.0.50:80 ready::nginx::-t\n");
        let lines: Vec<&str> = files.ha_cf.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
        let expected = [
            "cluster shop",
            "node web1 web2",
            "bcast eth0",
            "ucast eth1 10.1.0.2",
            "ucast ens5 10.1.0.1",
            "ping 10.0.0.254",
        ];
        assert_eq!(lines[..6], expected);
        assert_eq!(lines.last(), Some(&"alert MailTo ops@example.org"));
        assert!(
            matches!(&files.notes[..], [note] if note.starts_with("web1 cannot resolve web2")),
            "{:?}",
            files.notes
        );

        for invalid in ["10.2.0.1", "10.0.0.2", "ten"] {
            assert!(generate(&nodes, &format!("--address {invalid}"), &tests).is_err(), "{invalid}");
        }
    }
}
