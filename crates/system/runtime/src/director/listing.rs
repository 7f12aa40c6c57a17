//! Formats the IPVS table like ipvsadm, and adds the state of each real server as this node's directors report it.

use hearth_api::{BalanceView, RealServerState, RealServerView};
use hearth_director::balance::{ForwardingMethod, Service};
use hearth_lvs::{Ipvs, RealServerEntry, ServiceEntry, TrafficCounters};
use std::fmt::Write;
use std::io;
use std::time::Duration;

/// The set of columns that is shown for each server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListingColumns {
    /// Weight and connections.
    Current,
    /// Connections, packets and bytes since the counters started.
    Total,
    /// Connections, packets and bytes per second.
    Rate,
}

/// Reads the kernel's IPVS table.
///
/// # Errors
/// Fails if IPVS is unavailable or this user may not query it.
pub fn read_table() -> io::Result<Vec<ServiceEntry>> {
    Ipvs::open()?.read_table()
}

/// Formats the table as a listing in the style of ipvsadm.
pub fn format_table(table: &[ServiceEntry], views: &[BalanceView], shown: ListingColumns) -> String {
    let columns = match shown {
        ListingColumns::Current => format!("{:<7} {:<6} {:<10} {:<9}", "Forward", "Weight", "ActiveConn", "InActConn"),
        ListingColumns::Total => {
            format_columns(["Conns", "InPkts", "OutPkts", "InBytes", "OutBytes"].map(String::from))
        }
        ListingColumns::Rate => format_columns(["CPS", "InPPS", "OutPPS", "InBPS", "OutBPS"].map(String::from)),
    };
    let header = if shown == ListingColumns::Current {
        "Prot LocalAddress:Port Scheduler Flags"
    } else {
        "Prot LocalAddress:Port"
    };
    let mut out = format!("{header}\n  -> {:<28} {columns}\n", "RemoteAddress:Port");

    for entry in table {
        let line = match shown {
            ListingColumns::Current => format!(
                "{} {}{}",
                format_service(entry.service),
                entry.settings.scheduler,
                format_flags(entry, &LISTING_LABELS)
            ),
            _ => format!("{:<33} {}", format_service(entry.service), format_counters(&entry.counters, shown)),
        };
        // Writing to a string cannot fail.
        let _ = writeln!(out, "{}", line.trim_end());

        for (address, server) in &entry.servers {
            let columns = match shown {
                ListingColumns::Current => format_current_columns(server),
                _ => format_counters(&server.counters, shown),
            };
            let state = find_view(views, entry.service, &address.to_string()).map(describe_state).unwrap_or_default();
            let _ = writeln!(out, "{}", format!("  -> {:<28} {columns} {state}", address.to_string()).trim_end());
        }

        // A real server that is down may have been removed from the kernel's table.
        for view in views.iter().flat_map(|view| &view.virtual_servers) {
            let is_same_service = view.service == entry.service.to_string();
            let missing = view.real_servers.iter().filter(|real| {
                is_same_service && !entry.servers.iter().any(|(address, _)| address.to_string() == real.address)
            });
            for real in missing {
                let _ = writeln!(out, "  -- {:<28} {}", real.address, describe_state(real));
            }
        }
    }
    out
}

/// Formats the table as the rules that `ipvsadm -R` reads.
pub fn format_rules(table: &[ServiceEntry]) -> String {
    let mut out = String::new();
    for entry in table {
        let name = match entry.service {
            Service::Tcp(address) => format!("-t {address}"),
            Service::Udp(address) => format!("-u {address}"),
            Service::Mark { mark, is_ipv6 } => format!("-f {mark}{}", if is_ipv6 { " -6" } else { "" }),
        };
        let _ = writeln!(out, "-A {name} -s {}{}", entry.settings.scheduler, format_flags(entry, &RULE_LABELS));

        for (address, RealServerEntry { destination, .. }) in &entry.servers {
            let method = match destination.method {
                ForwardingMethod::Direct => "-g",
                ForwardingMethod::Tunnel => "-i",
                ForwardingMethod::Nat | ForwardingMethod::FullNat => "-m",
            };
            let bounds = match (destination.upper_threshold, destination.lower_threshold) {
                (0, 0) => String::new(),
                (upper, lower) => format!(" -x {upper} -y {lower}"),
            };
            let _ = writeln!(out, "-a {name} -r {address} {method} -w {}{bounds}", destination.weight);
        }
    }
    out
}

/// Returns the number of active connections to the selected real servers, summed over all virtual servers.
pub(super) fn active_connections(table: &[ServiceEntry], is_selected: impl Fn(&std::net::SocketAddr) -> bool) -> u64 {
    let servers = table.iter().flat_map(|entry| &entry.servers).filter(|(address, _)| is_selected(address));
    servers.map(|(_, server)| u64::from(server.active_connections)).sum()
}

fn format_service(service: Service) -> String {
    match service {
        Service::Tcp(address) => format!("TCP  {address}"),
        Service::Udp(address) => format!("UDP  {address}"),
        Service::Mark { mark, is_ipv6 } => format!("FWM  {mark}{}", if is_ipv6 { " IPv6" } else { "" }),
    }
}

/// The labels for persistence, its mask, one-packet scheduling, and the start and end of the scheduler flags: first for
/// a listing, then for a rule.
const LISTING_LABELS: [&str; 5] = [" persistent ", " mask ", " ops", " (", ")"];
const RULE_LABELS: [&str; 5] = [" -p ", " -M ", " -o", " -b ", ""];

/// Formats the options that follow the scheduler name, in the syntax of ipvsadm.
fn format_flags(entry: &ServiceEntry, labels: &[&str; 5]) -> String {
    let [persistent, mask_label, one_packet, begin, end] = labels;
    let mut out = String::new();
    if let Some(seconds) = entry.settings.persistence {
        out += &format!("{persistent}{seconds}");
        let length = entry.settings.client_prefix;
        if entry.service.is_ipv6() && length != 128 {
            out += &format!("{mask_label}{length}");
        } else if !entry.service.is_ipv6() && length != 32 {
            let mask = u32::MAX.checked_shl(32 - u32::from(length)).unwrap_or(0);
            out += &format!("{mask_label}{}", std::net::Ipv4Addr::from(mask));
        }
    }

    if entry.settings.flags & 0x04 != 0 {
        out += one_packet;
    }

    let flag_names = [(0x08, "flag-1"), (0x10, "flag-2"), (0x20, "flag-3")];
    let set_flags: Vec<&str> =
        flag_names.iter().filter(|(bit, _)| entry.settings.flags & bit != 0).map(|(_, name)| *name).collect();
    if !set_flags.is_empty() {
        out += &format!("{begin}{}{end}", set_flags.join(","));
    }
    out
}

fn format_current_columns(server: &RealServerEntry) -> String {
    let method = match server.destination.method {
        ForwardingMethod::Direct => "Route",
        ForwardingMethod::Tunnel => "Tunnel",
        ForwardingMethod::Nat | ForwardingMethod::FullNat => "Masq",
    };
    format!(
        "{method:<7} {:<6} {:<10} {:<9}",
        server.destination.weight, server.active_connections, server.inactive_connections
    )
}

fn format_counters(counters: &TrafficCounters, shown: ListingColumns) -> String {
    let TrafficCounters { connections, packets, bytes, rates } = *counters;
    let total = [connections, packets.0, packets.1, bytes.0, bytes.1];
    let values = if shown == ListingColumns::Rate { rates } else { total };
    format_columns(values.map(|number| number.to_string()))
}

fn format_columns(cells: [String; 5]) -> String {
    cells.map(|cell| format!("{cell:>9}")).join("")
}

fn find_view<'a>(views: &'a [BalanceView], service: Service, address: &str) -> Option<&'a RealServerView> {
    let name = service.to_string();
    let mut matching = views.iter().flat_map(|view| &view.virtual_servers).filter(|view| view.service == name);
    matching.find_map(|view| view.real_servers.iter().find(|real| real.address == address))
}

/// Returns a short description of a real server's state and the reason for it.
pub fn describe_state(real: &RealServerView) -> String {
    let since = match Duration::from_millis(real.since_ms).as_secs() {
        seconds @ 0..=119 => format!("{seconds} s"),
        seconds @ 120..=7199 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3600),
    };
    let reason = real.reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
    match real.state {
        RealServerState::Up => format!("up for {since}"),
        RealServerState::Unchecked => "not checked yet".into(),
        RealServerState::Down => format!("OUT for {since}{reason}"),
        RealServerState::Held => format!("held out for {since} because it failed too often{reason}"),
        RealServerState::Drained => "drained".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hearth_director::balance::{Destination, ServiceSettings};

    #[test]
    fn listing_and_rules_match_the_formats_of_ipvsadm() {
        let destination =
            Destination { method: ForwardingMethod::Direct, weight: 3, upper_threshold: 0, lower_threshold: 0 };
        let server = RealServerEntry {
            destination,
            active_connections: 2,
            inactive_connections: 1,
            persistent_clients: 0,
            counters: TrafficCounters::default(),
        };
        let settings =
            ServiceSettings { scheduler: "wrr".into(), flags: 0x10, persistence: Some(300), client_prefix: 24 };
        let service = Service::Tcp(([10, 0, 0, 50], 80).into());
        let servers = vec![(([10, 0, 0, 11], 80).into(), server)];
        let table = [ServiceEntry { service, settings, servers, counters: TrafficCounters::default() }];
        let real = RealServerView {
            address: "10.0.0.12:80".into(),
            method: "dr".into(),
            weight: 1,
            state: RealServerState::Down,
            since_ms: 12_000,
            reason: Some("connection refused".into()),
            check: String::new(),
            is_healthy: false,
        };
        let view = hearth_api::VirtualServerView {
            service: "10.0.0.50:80".into(),
            scheduler: "wrr".into(),
            real_servers: vec![real],
            fallback: None,
        };
        let views = [BalanceView { virtual_servers: vec![view], ..BalanceView::default() }];

        let expected = "\
Prot LocalAddress:Port Scheduler Flags
  -> RemoteAddress:Port           Forward Weight ActiveConn InActConn
TCP  10.0.0.50:80 wrr persistent 300 mask 255.255.255.0 (flag-2)
  -> 10.0.0.11:80                 Route   3      2          1
  -- 10.0.0.12:80                 OUT for 12 s: connection refused
";
        let text = format_table(&table, &views, ListingColumns::Current);
        assert_eq!(text.lines().map(str::trim_end).collect::<Vec<_>>(), expected.lines().collect::<Vec<_>>());
        let rules = format_rules(&table);
        assert_eq!(
            rules,
            "-A -t 10.0.0.50:80 -s wrr -p 300 -M 255.255.255.0 -b flag-2\n-a -t 10.0.0.50:80 -r 10.0.0.11:80 -g -w 3\n"
        );
    }
}
