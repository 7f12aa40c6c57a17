//! The kernel's table as ipvsadm prints it, with what the directors of this machine know of each real server.

use hearth_control::{BalanceView, RealState, RealView};
use hearth_director::balance::{Method, Service};
use hearth_lvs::{Counted, Counters, Ipvs, Listed};
use std::fmt::Write;
use std::io;
use std::time::Duration;

/// Which numbers stand behind each server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Numbers {
    /// Weight and connections.
    Now,
    /// Connections, packets and bytes since the begin.
    Total,
    /// The same for each second.
    Rate,
}

/// The table, or none where this kernel has none.
///
/// # Errors
/// The kernel does not answer, or not to this user.
pub fn table() -> io::Result<Vec<Listed>> {
    Ipvs::open()?.table()
}

/// The table as text.
pub fn text(table: &[Listed], views: &[BalanceView], numbers: Numbers) -> String {
    let columns = match numbers {
        Numbers::Now => format!("{:<7} {:<6} {:<10} {:<9}", "Forward", "Weight", "ActiveConn", "InActConn"),
        Numbers::Total => five(["Conns", "InPkts", "OutPkts", "InBytes", "OutBytes"].map(String::from)),
        Numbers::Rate => five(["CPS", "InPPS", "OutPPS", "InBPS", "OutBPS"].map(String::from)),
    };
    let head =
        if numbers == Numbers::Now { "Prot LocalAddress:Port Scheduler Flags" } else { "Prot LocalAddress:Port" };
    let mut out = format!("{head}\n  -> {:<28} {columns}\n", "RemoteAddress:Port");
    for one in table {
        let line = match numbers {
            Numbers::Now => format!("{} {}{}", named(one.service), one.held.scheduler, flags(one, &SHOWN)),
            _ => format!("{:<33} {}", named(one.service), row(&one.counters, numbers)),
        };
        // A string takes whatever is written to it.
        let _ = writeln!(out, "{}", line.trim_end());
        for (address, counted) in &one.servers {
            let columns = match numbers {
                Numbers::Now => now(counted),
                _ => row(&counted.counters, numbers),
            };
            let known = known(views, one.service, &address.to_string()).map(said).unwrap_or_default();
            let _ = writeln!(out, "{}", format!("  -> {:<28} {columns} {known}", address.to_string()).trim_end());
        }
        // Who is out may have left the table.
        for view in views.iter().flat_map(|view| &view.virtual_servers) {
            let is_it = view.service == one.service.to_string();
            let missing = view
                .real_servers
                .iter()
                .filter(|real| is_it && !one.servers.iter().any(|(address, _)| address.to_string() == real.address));
            for real in missing {
                let _ = writeln!(out, "  -- {:<28} {}", real.address, said(real));
            }
        }
    }
    out
}

/// The table as `ipvsadm -R` reads it.
pub fn saved(table: &[Listed]) -> String {
    let mut out = String::new();
    for one in table {
        let name = match one.service {
            Service::Tcp(address) => format!("-t {address}"),
            Service::Udp(address) => format!("-u {address}"),
            Service::Mark { mark, is_ipv6 } => format!("-f {mark}{}", if is_ipv6 { " -6" } else { "" }),
        };
        let _ = writeln!(out, "-A {name} -s {}{}", one.held.scheduler, flags(one, &RULE));
        for (address, Counted { share, .. }) in &one.servers {
            let method = match share.method {
                Method::Direct => "-g",
                Method::Tunnel => "-i",
                Method::Nat | Method::FullNat => "-m",
            };
            let bounds = match (share.upper, share.lower) {
                (0, 0) => String::new(),
                (upper, lower) => format!(" -x {upper} -y {lower}"),
            };
            let _ = writeln!(out, "-a {name} -r {address} {method} -w {}{bounds}", share.weight);
        }
    }
    out
}

/// Connections that a real server still has, over all virtual servers.
pub fn connections(table: &[Listed], is_it: impl Fn(&std::net::SocketAddr) -> bool) -> u64 {
    let all = table.iter().flat_map(|one| &one.servers).filter(|(address, _)| is_it(address));
    all.map(|(_, counted)| u64::from(counted.active)).sum()
}

fn named(service: Service) -> String {
    match service {
        Service::Tcp(address) => format!("TCP  {address}"),
        Service::Udp(address) => format!("UDP  {address}"),
        Service::Mark { mark, is_ipv6 } => format!("FWM  {mark}{}", if is_ipv6 { " IPv6" } else { "" }),
    }
}

/// Words for persistence, its mask, single packets, and flags of the scheduler: in a list, and in a rule.
const SHOWN: [&str; 5] = [" persistent ", " mask ", " ops", " (", ")"];
const RULE: [&str; 5] = [" -p ", " -M ", " -o", " -b ", ""];

/// What stands behind the scheduler, in the words of ipvsadm.
fn flags(one: &Listed, words: &[&str; 5]) -> String {
    let [persistent, mask_word, single, begin, end] = words;
    let mut out = String::new();
    if let Some(seconds) = one.held.persistence {
        out += &format!("{persistent}{seconds}");
        let length = one.held.client_prefix;
        if one.service.is_ipv6() && length != 128 {
            out += &format!("{mask_word}{length}");
        } else if !one.service.is_ipv6() && length != 32 {
            let mask = u32::MAX.checked_shl(32 - u32::from(length)).unwrap_or(0);
            out += &format!("{mask_word}{}", std::net::Ipv4Addr::from(mask));
        }
    }
    if one.held.flags & 0x04 != 0 {
        out += single;
    }
    let known = [(0x08, "flag-1"), (0x10, "flag-2"), (0x20, "flag-3")];
    let known: Vec<&str> = known.iter().filter(|(bit, _)| one.held.flags & bit != 0).map(|(_, name)| *name).collect();
    if !known.is_empty() {
        out += &format!("{begin}{}{end}", known.join(","));
    }
    out
}

fn now(counted: &Counted) -> String {
    let method = match counted.share.method {
        Method::Direct => "Route",
        Method::Tunnel => "Tunnel",
        Method::Nat | Method::FullNat => "Masq",
    };
    format!("{method:<7} {:<6} {:<10} {:<9}", counted.share.weight, counted.active, counted.inactive)
}

fn row(counters: &Counters, numbers: Numbers) -> String {
    let Counters { connections, packets, bytes, rates } = *counters;
    let total = [connections, packets.0, packets.1, bytes.0, bytes.1];
    let shown = if numbers == Numbers::Rate { rates } else { total };
    five(shown.map(|number| number.to_string()))
}

fn five(words: [String; 5]) -> String {
    words.map(|word| format!("{word:>9}")).join("")
}

fn known<'a>(views: &'a [BalanceView], service: Service, address: &str) -> Option<&'a RealView> {
    let name = service.to_string();
    let mut all = views.iter().flat_map(|view| &view.virtual_servers).filter(|view| view.service == name);
    all.find_map(|view| view.real_servers.iter().find(|real| real.address == address))
}

/// State and reason of a real server, in a few words.
pub fn said(real: &RealView) -> String {
    let since = match Duration::from_millis(real.since_ms).as_secs() {
        seconds @ 0..=119 => format!("{seconds} s"),
        seconds @ 120..=7199 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3600),
    };
    let reason = real.reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
    match real.state {
        RealState::Up => format!("up for {since}"),
        RealState::Unchecked => "not checked yet".into(),
        RealState::Down => format!("OUT for {since}{reason}"),
        RealState::Held => format!("held out for {since} because it failed too often{reason}"),
        RealState::Drained => "drained".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hearth_director::balance::{Held, Share};

    #[test]
    fn it_looks_as_ipvsadm_prints_it_and_is_saved_as_it_reads_it() {
        let share = Share { method: Method::Direct, weight: 3, upper: 0, lower: 0 };
        let counted = Counted { share, active: 2, inactive: 1, persistent: 0, counters: Counters::default() };
        let held = Held { scheduler: "wrr".into(), flags: 0x10, persistence: Some(300), client_prefix: 24 };
        let service = Service::Tcp(([10, 0, 0, 50], 80).into());
        let servers = vec![(([10, 0, 0, 11], 80).into(), counted)];
        let table = [Listed { service, held, servers, counters: Counters::default() }];
        let real = RealView {
            address: "10.0.0.12:80".into(),
            method: "dr".into(),
            weight: 1,
            state: RealState::Down,
            since_ms: 12_000,
            reason: Some("connection refused".into()),
            check: String::new(),
            answers: false,
        };
        let one = hearth_control::VirtualView {
            service: "10.0.0.50:80".into(),
            scheduler: "wrr".into(),
            real_servers: vec![real],
            fallback: None,
        };
        let views = [BalanceView { virtual_servers: vec![one], ..BalanceView::default() }];
        let wanted = "\
Prot LocalAddress:Port Scheduler Flags
  -> RemoteAddress:Port           Forward Weight ActiveConn InActConn
TCP  10.0.0.50:80 wrr persistent 300 mask 255.255.255.0 (flag-2)
  -> 10.0.0.11:80                 Route   3      2          1
  -- 10.0.0.12:80                 OUT for 12 s: connection refused
";
        let text = text(&table, &views, Numbers::Now);
        assert_eq!(text.lines().map(str::trim_end).collect::<Vec<_>>(), wanted.lines().collect::<Vec<_>>());
        let saved = saved(&table);
        assert_eq!(
            saved,
            "-A -t 10.0.0.50:80 -s wrr -p 300 -M 255.255.255.0 -b flag-2\n-a -t 10.0.0.50:80 -r 10.0.0.11:80 -g -w 3\n"
        );
    }
}
