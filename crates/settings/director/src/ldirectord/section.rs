//! Translates one `virtual` section into a virtual server.

use super::check::{CheckDirectives, CheckEndpoints, CheckTemplate, default_port};
use super::real::{self, RealLine};
use super::{CommonSettings, Directive, VirtualSection, parse_number, parse_persistence, parse_yes_no, warn_ignored};
use crate::SCHEDULERS;
use crate::address::AddressParser;
use crate::balance::{CheckKind, CheckTiming, ForwardingMethod, RealServer, ServerCheck, Service, VirtualServer};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr, SocketAddr};
use core::time::Duration;
use hearth_types::diagnostic::{error, note, warning};

/// The time between two checks if the file has no `checkinterval`.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(1);
/// The default interval of an external check, which is longer because it starts a program.
const DEFAULT_PROGRAM_INTERVAL: Duration = Duration::from_secs(10);
/// The connect timeout if the file sets none.
const DEFAULT_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The response timeout if the file sets none.
const DEFAULT_RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The connect timeout from which a single failed check is conclusive. A connection that takes this long has lost more
/// than one packet.
const CONCLUSIVE_TIMEOUT: Duration = Duration::from_secs(2);

/// The names of scheduler options, with their kernel flags.
const SCHEDULER_FLAGS: &[(&str, u32)] = &[
    ("sh-fallback", 0x08),
    ("sh-port", 0x10),
    ("mh-fallback", 0x08),
    ("mh-port", 0x10),
    ("flag-1", 0x08),
    ("flag-2", 0x10),
    ("flag-3", 0x20),
];

/// The directives of a section, grouped by meaning.
#[derive(Default)]
struct SectionDirectives<'a> {
    check: CheckDirectives<'a>,
    reals: Vec<Directive<'a>>,
    check_port: Option<u16>,
    scheduler: Option<Directive<'a>>,
    flags: u32,
    persistence: Option<u32>,
    netmask: Option<Directive<'a>>,
    one_packet: bool,
    settings: CommonSettings<'a>,
}

/// Parses a section. Returns `None`, with a diagnostic, if its address is invalid.
pub(super) fn parse(
    section: &VirtualSection<'_>,
    globals: &CommonSettings<'_>,
    parser: &mut AddressParser<'_>,
) -> Option<VirtualServer> {
    let service = parse_service(section, parser);
    let directives = collect_directives(section, parser);
    let service = service?;

    let scheduler = parse_scheduler(directives.scheduler.as_ref(), parser);
    let template = directives.check.resolve(service, parser);
    let settings = &directives.settings;
    let command = settings.fallback_command.clone().or(globals.fallback_command.clone());
    let mut server = VirtualServer {
        service,
        scheduler,
        scheduler_flags: directives.flags,
        one_packet: directives.one_packet && matches!(service, Service::Udp(_)),
        persistence: directives.persistence,
        client_prefix: parse_netmask(directives.netmask.as_ref(), service, parser),
        servers: Vec::new(),
        fallback: None,
        fallback_command: command,
        is_quiescent: settings.is_quiescent.or(globals.is_quiescent).unwrap_or(false),
    };

    let mut seen = BTreeSet::new();
    for entry in &directives.reals {
        let Some(real) = real::parse_line(entry, service, parser) else { continue };
        for real_server in real_servers(&real, &template, &directives, globals, service) {
            if !seen.insert(real_server.address) {
                let title = format!("the real server {} is listed twice", real_server.address);
                let diagnostic = warning("real-twice", entry.value.span(), title).label("this line is ignored");
                parser.diagnostics.push(diagnostic.help("remove it, or raise the weight of the other one"));
                continue;
            }
            server.servers.push(real_server);
        }
    }

    if directives.reals.is_empty() {
        let diagnostic = warning("no-real", section.head.span.clone(), format!("{service} has no real server"));
        parser.diagnostics.push(diagnostic.help("write below it, indented: real=192.0.2.11:80 gate"));
    }

    let fallback = match service.is_ipv6() {
        false => settings.fallback.as_ref().or(globals.fallback.as_ref()),
        true => settings.fallback6.as_ref().or(settings.fallback.as_ref()).or(globals.fallback6.as_ref()),
    };
    server.fallback = fallback.and_then(|entry| real::parse_fallback(entry, service, parser)).map(fallback_server);

    validate_section(section, &server, parser);
    Some(server)
}

/// Reports the problems that involve more than one line of a section.
fn validate_section(section: &VirtualSection<'_>, server: &VirtualServer, parser: &mut AddressParser<'_>) {
    let is_address = server.service.address().is_some();
    if is_address && server.service.port() == 0 && server.persistence.is_none() {
        let title = "port 0 means all ports, and needs `persistent`";
        let diagnostic = error("port-0", section.head.value.span(), title).label("otherwise no packet is accepted");
        parser.diagnostics.push(diagnostic.help("write below it: persistent=300; or name the port"));
    }

    let has_directive = |name: &str| section.lines.iter().any(|entry| entry.name == name);
    let is_unchecked = server.servers.iter().any(|real| real.check.kind == CheckKind::AlwaysUp);
    if is_unchecked && !has_directive("checktype") && !has_directive("service") {
        let title = format!("no health check is configured for the real servers of {}", server.service);
        let diagnostic = warning("not-checked", section.head.span.clone(), title);
        parser.diagnostics.push(
            diagnostic
                .label("a dead server will still get connections")
                .help("write below it: service=http, or checktype=ping"),
        );
    }

    let is_ftp = server.service.port() == 21 && server.servers.iter().any(|real| real.method.maps_ports());
    if is_ftp {
        let diagnostic = note("ftp", section.head.span.clone(), "passive FTP through NAT needs the module ip_vs_ftp");
        parser.diagnostics.push(diagnostic.help("modprobe ip_vs_ftp, on both nodes"));
    }
}

fn parse_service(section: &VirtualSection<'_>, parser: &mut AddressParser<'_>) -> Option<Service> {
    let value = &section.head.value;
    let end = value.text.find(char::is_whitespace).unwrap_or(value.text.len());
    if end < value.text.len() {
        warn_ignored(&value.text[end..], value, &mut parser.diagnostics);
    }

    let address_token = &value.slice(0..end);
    let is_ipv6 = section.head.name == "virtual6" || address_token.text.starts_with('[');
    let protocol = section.lines.iter().rev().find(|entry| entry.name == "protocol");
    let protocol_name = protocol.map(|entry| entry.first_word(&mut parser.diagnostics).to_lowercase());

    if !address_token.text.is_empty() && address_token.text.bytes().all(|byte| byte.is_ascii_digit()) {
        let mark = address_token.text.parse().ok().filter(|mark| *mark > 0);
        if mark.is_none() {
            let diagnostic = error(
                "bad-mark",
                address_token.span(),
                format!("`{}` is not a valid firewall mark", address_token.text),
            );
            parser.diagnostics.push(diagnostic.help("marks are 1 to 4294967295"));
        }
        if let Some((entry, _)) =
            protocol.zip(protocol_name.as_deref()).filter(|(_, protocol_name)| *protocol_name != "fwm")
        {
            let diagnostic = error("bad-protocol", entry.value.span(), "a firewall mark has no protocol of its own");
            parser.diagnostics.push(diagnostic.help("write: protocol=fwm").fix("fwm"));
        }
        return mark.map(|mark| Service::Mark { mark, is_ipv6 });
    }

    let (host, port) = parser.split_host_port(address_token)?;
    let Some(port_token) = port else {
        let diagnostic = error("no-port", address_token.span(), format!("`{}` has no port", address_token.text));
        // Without brackets, the end of an IPv6 address is ambiguous.
        let host = if host.text.contains(':') { format!("[{}]", host.text) } else { host.text.into() };
        let help = format!("write: {}={host}:80", section.head.name);
        parser
            .diagnostics
            .push(diagnostic.label("ldirectord would read the first number as a firewall mark").help(help));
        return None;
    };

    let (ip, port) = (parser.parse_host(&host, is_ipv6), parser.parse_port(&port_token));
    let address = SocketAddr::new(ip?, port?);
    match protocol_name.as_deref() {
        Some("udp") => Some(Service::Udp(address)),
        Some("tcp") => Some(Service::Tcp(address)),
        None if address.port() == 53 => Some(Service::Udp(address)),
        None => Some(Service::Tcp(address)),
        Some(other) => {
            let span = protocol.map_or(address_token.span(), |entry| entry.value.span());
            let diagnostic =
                error("bad-protocol", span, format!("`{other}` is not a valid protocol for a virtual server"));
            parser.diagnostics.push(diagnostic.suggest_name(other, &["tcp", "udp"]));
            None
        }
    }
}

fn collect_directives<'a>(section: &VirtualSection<'a>, parser: &mut AddressParser<'_>) -> SectionDirectives<'a> {
    let mut directives = SectionDirectives::default();
    for entry in &section.lines {
        let diagnostics = &mut parser.diagnostics;
        if directives.settings.apply_directive(entry, diagnostics) {
            continue;
        }
        match entry.name.as_str() {
            "real" | "real6" => directives.reals.push(entry.clone()),
            "checktype" => directives.check.kind = Some(entry.clone()),
            "service" => directives.check.service = Some(entry.clone()),
            "checkcommand" => directives.check.command = Some(entry.clone()),
            "request" => directives.check.request = Some(entry.text()),
            "receive" => directives.check.receive = Some(entry.text()),
            "virtualhost" => directives.check.host = Some(entry.text()),
            "login" => directives.check.login = Some(entry.clone()),
            "httpmethod" => match entry.text().to_ascii_uppercase().as_str() {
                "GET" => directives.check.is_head = false,
                "HEAD" => directives.check.is_head = true,
                other => {
                    let diagnostic = error(
                        "bad-value",
                        entry.value.span(),
                        format!("`{other}` is not a valid HTTP method for a check"),
                    );
                    diagnostics.push(diagnostic.help("write GET or HEAD"));
                }
            },
            "checkport" => directives.check_port = parse_number(entry, diagnostics, 1..=65535).map(|port| port as u16),
            "scheduler" => directives.scheduler = Some(entry.clone()),
            "schedflags" => directives.flags = parse_flags(entry, parser),
            "persistent" => directives.persistence = parse_persistence(entry, diagnostics),
            "netmask" => directives.netmask = Some(entry.clone()),
            "ops" => directives.one_packet = parse_yes_no(entry, diagnostics) == Some(true),
            // `protocol` was parsed with the address. Names, credentials and log files have no effect on the kernel.
            _ => {}
        }
    }
    directives
}

fn parse_scheduler(entry: Option<&Directive<'_>>, parser: &mut AddressParser<'_>) -> String {
    let Some(entry) = entry else { return "wrr".into() };
    let name = entry.first_word(&mut parser.diagnostics).to_lowercase();
    if !SCHEDULERS.contains(&name.as_str()) {
        let diagnostic =
            error("unknown-scheduler", entry.value.span(), format!("the kernel has no scheduler `{name}`"));
        let suggestion = match name.replace(['-', '_', ' '], "").as_str() {
            "roundrobin" => Some("rr"),
            "weightedroundrobin" => Some("wrr"),
            "leastconn" | "leastconnection" | "leastconnections" => Some("lc"),
            "weightedleastconnection" | "weightedleastconnections" => Some("wlc"),
            "sourcehash" | "source" => Some("sh"),
            _ => None,
        };
        parser.diagnostics.push(match suggestion {
            Some(suggestion) => diagnostic.help(format!("write: {suggestion}")).fix(suggestion),
            None => diagnostic.suggest_name(&name, SCHEDULERS),
        });
    }
    name
}

fn parse_flags(entry: &Directive<'_>, parser: &mut AddressParser<'_>) -> u32 {
    let mut flags = 0;
    for word in entry.text().split([',', ' ']).filter(|word| !word.is_empty()) {
        match SCHEDULER_FLAGS.iter().find(|(name, _)| *name == word) {
            Some((_, bit)) => flags |= bit,
            None => {
                let names: Vec<&str> = SCHEDULER_FLAGS.iter().map(|(name, _)| *name).collect();
                let diagnostic = error("unknown-flag", entry.value.span(), format!("unknown scheduler flag `{word}`"));
                parser.diagnostics.push(diagnostic.suggest_name(word, &names));
            }
        }
    }
    flags
}

fn parse_netmask(entry: Option<&Directive<'_>>, service: Service, parser: &mut AddressParser<'_>) -> u8 {
    let max_length = if service.is_ipv6() { 128 } else { 32 };
    let Some(entry) = entry else { return max_length };
    let text = entry.text();
    let dotted = text.parse::<Ipv4Addr>().ok().filter(|_| !service.is_ipv6()).map(u32::from);
    let dotted = dotted.filter(|mask| mask.count_ones() == mask.leading_ones()).map(|mask| mask.count_ones() as u8);
    let found = dotted.or_else(|| text.parse().ok()).filter(|length| (1..=max_length).contains(length));

    if found.is_none() {
        let diagnostic = error("bad-netmask", entry.value.span(), format!("`{text}` is not a valid netmask"));
        let help = if service.is_ipv6() { "write a prefix length: 64" } else { "write: 255.255.255.0" };
        parser.diagnostics.push(diagnostic.help(help));
    }
    found.unwrap_or(max_length)
}

/// Returns the timing of a check. Configured values have the same meaning and precedence as in ldirectord.
fn check_timing(
    directives: &SectionDirectives<'_>,
    globals: &CommonSettings<'_>,
    template: &CheckTemplate<'_>,
    kind: &CheckKind,
) -> CheckTiming {
    let settings = &directives.settings;
    let connect =
        settings.connect_timeout.or(settings.response_timeout).or(globals.connect_timeout).or(globals.response_timeout);
    let response =
        settings.response_timeout.or(settings.connect_timeout).or(globals.response_timeout).or(globals.connect_timeout);
    let interval = if matches!(kind, CheckKind::Command { .. }) { DEFAULT_PROGRAM_INTERVAL } else { DEFAULT_INTERVAL };
    let connect = connect.unwrap_or(DEFAULT_CONNECT_TIMEOUT);
    let fall =
        settings.failure_count.or(globals.failure_count).unwrap_or(if connect >= CONCLUSIVE_TIMEOUT { 1 } else { 2 });
    let connect_timeout =
        response.filter(|_| template.is_negotiating()).map_or(connect, |response| response.max(connect));
    let response_timeout = response.unwrap_or(DEFAULT_RESPONSE_TIMEOUT);
    CheckTiming {
        interval: settings.interval.or(globals.interval).unwrap_or(interval),
        connect_timeout,
        response_timeout,
        fall,
        rise: 1,
    }
}

fn real_servers(
    real: &RealLine<'_>,
    template: &CheckTemplate<'_>,
    directives: &SectionDirectives<'_>,
    globals: &CommonSettings<'_>,
    service: Service,
) -> Vec<RealServer> {
    let from = match service {
        Service::Mark { mark, .. } => (mark.to_string(), 0),
        Service::Tcp(address) | Service::Udp(address) => (format_check_argument(address.ip()), address.port()),
    };

    // Check the port that receives the packets, unless the file names another one.
    let target_port = real.configured_port.unwrap_or(real.port);
    let port = directives
        .check_port
        .or(Some(target_port).filter(|port| *port != 0))
        .or(default_port(template.service))
        .unwrap_or(0);

    let build = |ip| {
        let kind = template.check_kind(
            service,
            real.request_override,
            CheckEndpoints { virtual_server: from.clone(), real_server: (format_check_argument(ip), target_port) },
        );
        let timing = check_timing(directives, globals, template, &kind);
        RealServer {
            address: SocketAddr::new(ip, real.port),
            method: real.method,
            weight: real.weight,
            upper_threshold: real.upper_threshold,
            lower_threshold: real.lower_threshold,
            check: ServerCheck { ip, port, kind, timing },
            agent: None,
        }
    };
    real.ips.iter().map(|ip| build(*ip)).collect()
}

/// Formats an address as an argument for `checkcommand`.
fn format_check_argument(ip: IpAddr) -> String {
    if ip.is_ipv6() { format!("[{ip}]") } else { ip.to_string() }
}

/// Returns the real server for a fallback. It is not checked, because nothing could replace it.
fn fallback_server((address, method): (SocketAddr, ForwardingMethod)) -> RealServer {
    let timing = CheckTiming {
        interval: DEFAULT_INTERVAL,
        connect_timeout: DEFAULT_CONNECT_TIMEOUT,
        response_timeout: DEFAULT_RESPONSE_TIMEOUT,
        fall: 1,
        rise: 1,
    };
    let check = ServerCheck { ip: address.ip(), port: address.port(), kind: CheckKind::AlwaysUp, timing };
    RealServer { address, method, weight: 1, upper_threshold: 0, lower_threshold: 0, check, agent: None }
}
