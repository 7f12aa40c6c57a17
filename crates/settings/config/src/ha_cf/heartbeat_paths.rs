//! Parses the lines that configure a heartbeat path or a ping node.

use super::reader::{HaCf, HaCfReader, Line};
use crate::address::{explain_bad_ipv4, missing_interface_diagnostic, network_contains};
use crate::lex::{Word, span_of_words};
use crate::report::{error, warning};
use crate::{HeartbeatPath, PingTarget, serial_heartbeat_time};
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use core::ops::Range;
use core::time::Duration;
use hearth_types::NodeName;

/// The maximum number of heartbeat paths. A heartbeat identifies each path by one bit of a 64-bit number.
const MAX_HEARTBEAT_PATHS: usize = 64;
/// The maximum number of ping targets, which is the same as in Heartbeat.
const MAX_PING_TARGETS: usize = 100;

/// Returns the diagnostic for an interface that cannot broadcast, either permanently or until it has an IPv4 address.
fn no_broadcast_diagnostic(word: &Word<'_>, facts: &crate::InterfaceFacts) -> crate::Diagnostic {
    let (span, name) = (word.span.clone(), word.text);
    if facts.addresses.iter().any(|(ip, _)| ip.is_ipv4()) {
        let title = format!("`{name}` has no IPv4 broadcast address");
        return error("no-broadcast", span, title).help("use ucast, or give the interface an IPv4 address");
    }
    let diagnostic = warning("no-broadcast", span, format!("`{name}` has no IPv4 address"))
        .label("will be used as soon as it has one");
    diagnostic.help("for an IPv6-only interface, use ucast6 or mcast6")
}

impl HaCfReader<'_> {
    pub(super) fn parse_path_or_ping(&mut self, line: &Line<'_>) {
        let (name, list, port) = (&line.name, line.list, self.file.port);
        match name.text {
            "bcast" | "udp" => {
                for word in list {
                    let facts = self.look_up_interface(word);
                    if let Some(facts) = facts.filter(|facts| !facts.has_broadcast) {
                        self.report.push(no_broadcast_diagnostic(word, &facts));
                    }
                    self.add_path(word, HeartbeatPath::Bcast { interface: word.text.to_owned(), port });
                }
            }
            "ucast" | "ucast6" => self.parse_ucast(name, list),
            "mcast" | "mcast6" => self.parse_mcast(name, list),
            "serial" => {
                for word in list {
                    if !self.environment.is_character_device(word.text) {
                        let (span, title) = (word.span.clone(), format!("`{}` is not a character device", word.text));
                        let diagnostic = match word.text.starts_with('/') {
                            true => {
                                warning("no-device", span, title).label("will be used as soon as the device exists")
                            }
                            false => error("no-device", span, title),
                        };
                        self.report.push(diagnostic.help("write the full path, such as /dev/ttyS0"));
                    }
                    self.add_path(word, HeartbeatPath::Serial { device: word.text.to_owned(), baud: self.file.baud });
                }
            }
            "disk" => {
                for word in list {
                    if !word.text.starts_with('/') {
                        return self
                            .report_bad_value(word, "write the path of the shared disk: disk /dev/disk/by-id/...");
                    }
                    self.add_path(word, HeartbeatPath::Disk { device: word.text.to_owned() });
                }
            }
            "ping_group" => self.parse_ping_group(list),
            _ => {
                for word in list {
                    let addresses = self.resolve_ping_node(name.text, word);
                    self.add_ping(word, addresses);
                }
            }
        }
    }

    /// Adds a heartbeat path, unless it is a duplicate. Two sockets on one path would take each other's packets.
    fn add_path(&mut self, word: &Word<'_>, path: HeartbeatPath) {
        let paths = &mut self.file.cluster.heartbeat_paths;
        if paths.len() == MAX_HEARTBEAT_PATHS {
            let diagnostic =
                error("too-many-media", word.span.clone(), format!("more than {MAX_HEARTBEAT_PATHS} heartbeat paths"));
            return self.report.push(diagnostic.help("two or three independent paths are enough: remove the others"));
        }

        let is_duplicate = paths.iter().any(|existing| match (existing, &path) {
            (HeartbeatPath::Serial { device, .. }, HeartbeatPath::Serial { device: other, .. }) => device == other,
            (existing, path) => existing == path && !path.is_unresolved(),
        });
        if is_duplicate {
            let diagnostic =
                error("duplicate-medium", word.span.clone(), "this heartbeat path is already configured above");
            return self.report.push(diagnostic.label("again").help("remove one of the two"));
        }

        if matches!(path, HeartbeatPath::Serial { .. }) {
            self.file.serial_spans.push(word.span.clone());
        }
        paths.push(path);
    }

    /// Adds a ping target, unless it is a duplicate, which would count twice.
    fn add_ping(&mut self, word: &Word<'_>, addresses: Vec<IpAddr>) {
        let (targets, name) = (&mut self.file.cluster.ping_targets, word.text.to_lowercase());
        if targets.iter().any(|target| target.name == name) {
            let title = format!("the ping node `{name}` is already configured above");
            let diagnostic = error("duplicate-ping", word.span.clone(), title);
            return self.report.push(diagnostic.label("again").help("remove one of the two"));
        }
        if targets.len() == MAX_PING_TARGETS {
            let diagnostic =
                error("too-many-pings", word.span.clone(), format!("more than {MAX_PING_TARGETS} ping nodes"));
            return self.report.push(diagnostic.help("one or two routers are enough: remove the others"));
        }

        targets.push(PingTarget { name, addresses });
        self.file.ping_spans.push(word.span.clone());
    }

    fn parse_ping_group(&mut self, list: &[Word<'_>]) {
        let addresses: Vec<IpAddr> = list[1..].iter().flat_map(|word| self.resolve_host(word)).collect();
        if list.len() < 2 {
            let title = format!("the ping group `{}` has no hosts", list[0].text);
            let diagnostic = error("empty-value", list[0].span.clone(), title);
            self.report.push(diagnostic.help("write: ping_group NAME HOST..."));
        }
        self.add_ping(&list[0], addresses);
    }

    /// Resolves a host to its addresses in the family of the directive (`ping` or `ping6`).
    fn resolve_ping_node(&mut self, directive: &str, word: &Word<'_>) -> Vec<IpAddr> {
        let addresses = self.resolve_host(word);
        let is_ipv6 = directive == "ping6";
        let matching: Vec<IpAddr> = addresses.iter().copied().filter(|ip| ip.is_ipv6() == is_ipv6).collect();
        if matching.is_empty()
            && let Some(other) = addresses.first()
        {
            let (wanted, other_directive) = if is_ipv6 { ("IPv6", "ping") } else { ("IPv4", "ping6") };
            let title = if word.text.parse::<IpAddr>().is_ok() {
                format!("`{}` is not an {wanted} address", word.text)
            } else {
                format!("`{}` has no {wanted} address, only {other}", word.text)
            };
            let diagnostic = error("wrong-family", word.span.clone(), title);
            self.report.push(diagnostic.help(format!("write: {other_directive} {}", word.text)));
        }
        matching
    }

    fn look_up_interface(&mut self, word: &Word<'_>) -> Option<crate::InterfaceFacts> {
        let facts = self.environment.interface(word.text);
        if facts.is_none() && !self.report.count_if_suppressed("unknown-interface") {
            self.report.push(missing_interface_diagnostic(word.span.clone(), word.text, self.environment));
        }
        facts
    }

    fn resolve_host(&mut self, word: &Word<'_>) -> Vec<IpAddr> {
        // Stop resolving after many failures, because each lookup may take seconds if no name server answers.
        if self.report.count_if_suppressed("unresolvable") {
            return Vec::new();
        }

        if let Some(help) = explain_bad_ipv4(word.text) {
            let title = format!("`{}` is not a valid address", word.text);
            self.report.push(error("bad-address", word.span.clone(), title).help(help));
            return Vec::new();
        }

        if self.environment.interface(word.text).is_some() {
            let title = format!("`{}` is an interface, but an address is expected here", word.text);
            self.report.push(
                error("bad-address", word.span.clone(), title).help("write: ping ADDRESS, or ucast INTERFACE ADDRESS"),
            );
            return Vec::new();
        }

        let address = word.text.split(['/', ':']).next().unwrap_or("");
        if address.len() < word.text.len() && address.parse::<Ipv4Addr>().is_ok() {
            let title = format!("`{}`: only an address is expected here", word.text);
            let diagnostic = error("bad-address", word.span.clone(), title);
            self.report.push(
                diagnostic.help(format!("write: {address}; to set a port, use `udpport` above this line")).fix(address),
            );
            return Vec::new();
        }

        let (reason, addresses) = match self.environment.resolve(word.text) {
            Ok(addresses) if !addresses.is_empty() => return addresses,
            Ok(addresses) => (String::from("no address"), addresses),
            Err(reason) => (reason, Vec::new()),
        };
        let diagnostic =
            error("unresolvable", word.span.clone(), format!("`{}` cannot be resolved: {reason}", word.text));
        self.report.push(diagnostic.help("correct the name, or use an IP address"));
        addresses
    }

    fn parse_ucast(&mut self, name: &Word<'_>, list: &[Word<'_>]) {
        if let Some(extra) = list.get(2) {
            let diagnostic = error("extra-word", extra.span.clone(), format!("`{}` takes two values", name.text));
            self.report.push(diagnostic.label("one too many").help("one line per peer: ucast eth0 192.168.0.2"));
            return;
        }
        let [interface, host] = list else {
            self.report.push(
                error("bad-ucast", span_of_words(list, name), format!("`{}` needs an interface and a peer", name.text))
                    .help("write: ucast eth0 192.168.0.2"),
            );
            return;
        };

        if interface.text.parse::<IpAddr>().is_ok() && self.environment.interface(host.text).is_some() {
            let fix = format!("{} {}", host.text, interface.text);
            let diagnostic =
                error("bad-ucast", span_of_words(list, name), "the interface must come before the address");
            return self.report.push(diagnostic.help(format!("write: {} {fix}", name.text)).fix(fix));
        }

        let facts = self.look_up_interface(interface);
        if let Some((_, scope)) = host.text.split_once('%').filter(|(_, scope)| *scope != interface.text) {
            let title = format!("the peer's address is on `{scope}`, but this line is for `{}`", interface.text);
            let diagnostic = error("wrong-scope", host.span.clone(), title);
            self.report
                .push(diagnostic.help("name the same interface in both places, or remove the %INTERFACE suffix"));
        }

        let unscoped = Word { text: host.text.split('%').next().unwrap_or(""), span: host.span.clone() };
        let addresses = self.resolve_host(&unscoped);
        let Some(peer) =
            addresses.iter().find(|ip| ip.is_ipv6() == (name.text == "ucast6")).or(addresses.first()).copied()
        else {
            return;
        };

        let is_local =
            NodeName::new(unscoped.text) == self.file.cluster.local || self.environment.is_local_address(peer);
        if peer.is_loopback() && NodeName::new(unscoped.text) != self.file.cluster.local {
            let diagnostic = error(
                "peer-is-loopback",
                host.span.clone(),
                match unscoped.text.parse::<IpAddr>() {
                    Ok(_) => format!("{peer} is this node's own address"),
                    Err(_) => format!("`{}` resolves to {peer}, which is this node's own address", host.text),
                },
            );
            self.report.push(diagnostic.help("write the peer's address, or correct /etc/hosts"));
        } else if peer.is_loopback() {
            let diagnostic =
                warning("own-name-loopback", host.span.clone(), format!("this node's name resolves to {peer}"));
            self.report.push(
                diagnostic
                    .label("this line carries no heartbeats on this node")
                    .help("correct /etc/hosts: the name should resolve to the address of the interface"),
            );
        } else if let Some(facts) = facts.filter(|facts| {
            !is_local && !peer.is_unspecified() && !facts.addresses.iter().any(|net| network_contains(*net, peer))
        }) {
            let networks =
                facts.addresses.iter().map(|(ip, length)| format!("{ip}/{length}")).collect::<Vec<_>>().join(", ");
            let diagnostic = warning(
                "peer-elsewhere",
                host.span.clone(),
                format!("{peer} is not in any network of `{}`", interface.text),
            );
            self.report.push(diagnostic.help(format!("`{}` has: {networks}", interface.text)));
        }

        let path = HeartbeatPath::Ucast { interface: interface.text.to_owned(), peer, port: self.file.port };
        self.add_path(host, path);
    }

    fn parse_mcast(&mut self, name: &Word<'_>, list: &[Word<'_>]) {
        let example =
            if name.text == "mcast" { "mcast eth0 239.0.0.1 694 1 0" } else { "mcast6 eth0 ff05::694 694 1 0" };
        let [interface, group, port, ttl, loop_flag] = list else {
            self.report.push(
                error("bad-mcast", span_of_words(list, name), format!("`{}` takes five values", name.text))
                    .help(format!("write: {} INTERFACE GROUP PORT TTL LOOP, such as {example}", name.text)),
            );
            return;
        };

        self.look_up_interface(interface);
        let Some(port_number) = port.text.parse::<u16>().ok().filter(|port| *port > 0) else {
            return self.report_bad_value(port, "a port must be between 1 and 65535");
        };

        let hops = match ttl.text.parse::<u8>() {
            Ok(hops @ 0..=4) => hops,
            // As in Heartbeat, -1 selects the system default, which is one hop for multicast.
            Err(_) if ttl.text == "-1" && name.text == "mcast6" => 1,
            _ => return self.report_bad_value(ttl, "the TTL must be between 0 and 4"),
        };
        if hops == 0 {
            let diagnostic = warning("never-leaves", ttl.span.clone(), "packets with a TTL of 0 never leave this node");
            self.report
                .push(diagnostic.label("no other node receives them").help("write 1 for the local network").fix("1"));
        }

        let loopback = match loop_flag.text {
            "0" => false,
            "1" => true,
            _ => return self.report_bad_value(loop_flag, "multicast loopback must be 0 or 1"),
        };

        let (word, interface, port) = (group, interface.text.to_owned(), port_number);
        let path = match (name.text, group.text.parse::<Ipv4Addr>(), group.text.parse::<Ipv6Addr>()) {
            ("mcast", Ok(group), _) if group.is_multicast() => {
                HeartbeatPath::Mcast { interface, group, port, ttl: hops, loopback }
            }
            ("mcast6", _, Ok(group)) if group.is_multicast() => {
                HeartbeatPath::Mcast6 { interface, group, port, hops, loopback }
            }
            _ => {
                return self.report_bad_value(
                    group,
                    "a multicast group is 224.0.0.0 to 239.255.255.255, or ff00::/8 for mcast6",
                );
            }
        };
        self.add_path(word, path);
    }
}

/// Returns the baud rate and the source span of the slowest serial line.
pub(crate) fn slowest_serial_line(file: &HaCf) -> Option<(u32, Range<usize>)> {
    let speeds = file.cluster.heartbeat_paths.iter().filter_map(|path| match path {
        HeartbeatPath::Serial { baud, .. } => Some(*baud),
        _ => None,
    });
    speeds.zip(file.serial_spans.iter().cloned()).min_by_key(|(baud, _)| *baud)
}

/// Returns the keepalive that the slowest serial line needs, rounded up to 10 ms.
pub(crate) fn min_serial_keepalive(file: &HaCf) -> Option<Duration> {
    let needed = serial_heartbeat_time(slowest_serial_line(file)?.0) * 2;
    Some(Duration::from_millis(10 * u64::try_from(needed.as_millis().div_ceil(10)).unwrap_or(u64::MAX / 10)))
}
