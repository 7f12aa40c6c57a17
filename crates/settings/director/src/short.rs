//! The parser for the short format, `NAME.balance`, which has one line for each virtual server.
//!
//! `serve ADDRESS:PORT[/udp] METHOD SERVER[*WEIGHT]... [scheduler NAME] [persistent SECONDS] [fallback SERVER] [check ...]`

use crate::address::{AddressParser, QUOTES, Token};
use crate::balance::{
    CheckKind, CheckTiming, ForwardingMethod, GreetingProtocol, HttpCheck, LoadAgent, RealServer, ServerCheck, Service,
    VirtualServer, split_url,
};
use crate::diagnostic::Diagnostics;
use crate::{BalancerConfig, ParsedBalancer, SCHEDULERS};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};
use core::time::Duration;
use hearth_config::Environment;
use hearth_types::diagnostic::{error, warning};

/// The timing of every check: a server is down after two failures, and up again after two successes.
const DEFAULT_TIMING: CheckTiming = CheckTiming {
    interval: Duration::from_secs(1),
    connect_timeout: Duration::from_secs(1),
    response_timeout: Duration::from_secs(5),
    fall: 2,
    rise: 2,
};
const FORWARDING_METHODS: &[(&str, ForwardingMethod)] = &[
    ("dr", ForwardingMethod::Direct),
    ("nat", ForwardingMethod::Nat),
    ("fullnat", ForwardingMethod::FullNat),
    ("tunnel", ForwardingMethod::Tunnel),
];
const GREETING_PROTOCOLS: &[(&str, GreetingProtocol)] = &[
    ("smtp", GreetingProtocol::Smtp),
    ("ftp", GreetingProtocol::Ftp),
    ("pop", GreetingProtocol::Pop),
    ("imap", GreetingProtocol::Imap),
    ("nntp", GreetingProtocol::Nntp),
    ("ssh", GreetingProtocol::Ssh),
    ("mysql", GreetingProtocol::Mysql),
    ("postgresql", GreetingProtocol::Postgres),
    ("redis", GreetingProtocol::Redis),
    ("ldap", GreetingProtocol::Ldap),
];
const OPTION_NAMES: &[&str] = &["scheduler", "persistent", "fallback", "check", "agent"];
/// The factor by which weights are multiplied if the servers have an agent, so that percentages of them are still
/// integers.
const AGENT_WEIGHT_SCALE: u16 = 100;

/// Parses the text of a `NAME.balance` file.
pub fn parse(text: &str, environment: &dyn Environment) -> ParsedBalancer {
    let mut parser = AddressParser { environment, diagnostics: Diagnostics::default() };
    let (mut balancer, mut seen, mut start) = (BalancerConfig::default(), BTreeSet::new(), 0);

    for line in text.split_inclusive('\n') {
        let tokens = tokenize(line, start);
        start += line.len();
        let Some((first, rest)) = tokens.split_first() else { continue };
        if tokens.iter().any(|token| parser.diagnostics.report_invalid_utf8(token.text, token.span())) {
            continue;
        }
        if !first.eq_ignore_case("serve") {
            let diagnostic = error("unknown-directive", first.span(), format!("unknown directive `{}`", first.text));
            parser.diagnostics.push(diagnostic.help("write: serve 192.0.2.50:80 dr 192.0.2.11 192.0.2.12"));
            continue;
        }

        let Some(server) = parse_serve_line(first, rest, &mut parser) else { continue };
        if !seen.insert(server.service) {
            let title = format!("the virtual server {} is defined twice", server.service);
            parser
                .diagnostics
                .push(error("virtual-twice", first.span(), title).help("write its servers into one line"));
        }
        balancer.servers.push(server);
    }

    if balancer.servers.is_empty() && !parser.diagnostics.has_errors() {
        let diagnostic = error("no-virtual", 0..0, "there is no virtual server in this file");
        parser.diagnostics.push(diagnostic.help("write: serve 192.0.2.50:80 dr 192.0.2.11 192.0.2.12"));
    }

    let balancer = (!parser.diagnostics.has_errors()).then_some(balancer);
    ParsedBalancer { balancer, diagnostics: parser.diagnostics.into_sorted() }
}

/// Splits a line into tokens, up to its comment. A quoted token may contain spaces.
fn tokenize(line: &str, start: usize) -> Vec<Token<'_>> {
    let line_token = Token { text: line, offset: start };
    let (mut tokens, mut begin, mut is_quoted) = (Vec::new(), None, false);
    for (at, character) in line.char_indices().chain([(line.len(), '\n')]) {
        match (character, begin) {
            (quote, Some(from)) if is_quoted && QUOTES.contains(&quote) => {
                tokens.push(line_token.slice(from..at));
                (begin, is_quoted) = (None, false);
            }
            (quote, None) if QUOTES.contains(&quote) => (begin, is_quoted) = (Some(at + quote.len_utf8()), true),
            (_, _) if is_quoted && character != '\n' => {}
            ('#', None) => break,
            (character, Some(from)) if character.is_whitespace() => {
                tokens.push(line_token.slice(from..at));
                (begin, is_quoted) = (None, false);
            }
            (character, None) if !character.is_whitespace() => begin = Some(at),
            _ => {}
        }
    }
    tokens
}

fn parse_serve_line(first: &Token<'_>, tokens: &[Token<'_>], parser: &mut AddressParser<'_>) -> Option<VirtualServer> {
    let [address_token, method_token, rest @ ..] = tokens else {
        let diagnostic = error("short-line", first.span(), "a virtual server needs an address, a method and servers");
        parser.diagnostics.push(diagnostic.help("write: serve 192.0.2.50:80 dr 192.0.2.11 192.0.2.12"));
        return None;
    };

    let service = parse_service(address_token, parser)?;
    let Some((_, method)) = FORWARDING_METHODS.iter().find(|(name, _)| method_token.eq_ignore_case(name)) else {
        let names: Vec<&str> = FORWARDING_METHODS.iter().map(|(name, _)| *name).collect();
        let title = format!("`{}` is not a forwarding method", method_token.text);
        parser
            .diagnostics
            .push(error("bad-method", method_token.span(), title).suggest_name(method_token.text, &names));
        return None;
    };

    let end = rest.iter().position(is_option).unwrap_or(rest.len());
    let (names, options) = rest.split_at(end);
    let mut server = VirtualServer {
        service,
        scheduler: "wlc".into(),
        scheduler_flags: 0,
        one_packet: false,
        persistence: None,
        client_prefix: if service.is_ipv6() { 128 } else { 32 },
        servers: Vec::new(),
        fallback: None,
        fallback_command: None,
        is_quiescent: false,
    };

    let is_udp = matches!(service, Service::Udp(_));
    let (check_kind, agent) = self::parse_options(options, &mut server, parser);
    let check_kind = check_kind.unwrap_or(if is_udp { CheckKind::Datagram } else { CheckKind::Connect });

    for name in names {
        let Some((address, weight)) = parse_real_server(name, service, *method, parser) else { continue };
        if server.servers.iter().any(|existing| existing.address == address) {
            let diagnostic = error("real-twice", name.span(), format!("the real server {address} is listed twice"));
            parser.diagnostics.push(diagnostic.help("write it once, with a higher weight: 192.0.2.11*2"));
        }
        let weight = if agent.is_some() { weight.saturating_mul(AGENT_WEIGHT_SCALE) } else { weight };
        server
            .servers
            .push(RealServer { agent: agent.clone(), ..real_server(address, *method, weight, check_kind.clone()) });
    }

    if names.is_empty() {
        let diagnostic = error("no-real", address_token.span(), format!("{service} has no real server"));
        parser.diagnostics.push(diagnostic.help("write the addresses of the real servers after the method"));
    }
    Some(server)
}

fn real_server(address: SocketAddr, method: ForwardingMethod, weight: u16, check_kind: CheckKind) -> RealServer {
    let check = ServerCheck { ip: address.ip(), port: address.port(), kind: check_kind, timing: DEFAULT_TIMING };
    RealServer { address, method, weight, upper_threshold: 0, lower_threshold: 0, check, agent: None }
}

fn parse_service(token: &Token<'_>, parser: &mut AddressParser<'_>) -> Option<Service> {
    let (name, is_udp) = match token.text.rsplit_once('/') {
        Some((name, kind)) if kind.eq_ignore_ascii_case("udp") => (token.slice(0..name.len()), true),
        Some((name, kind)) if kind.eq_ignore_ascii_case("tcp") => (token.slice(0..name.len()), false),
        _ => (token.clone(), false),
    };

    let (host, port) = parser.split_host_port(&name)?;
    let Some(port) = port else {
        let diagnostic = error("no-port", token.span(), format!("`{}` has no port", token.text));
        parser.diagnostics.push(diagnostic.help(format!("write: {}:80", token.text)));
        return None;
    };

    let ip = parser.parse_host(&host, host.text.parse::<IpAddr>().is_ok_and(|ip| ip.is_ipv6()));
    let address = SocketAddr::new(ip?, parse_nonzero_port(&port, "this virtual server", parser)?);
    Some(if is_udp { Service::Udp(address) } else { Service::Tcp(address) })
}

/// Parses the port of `subject`. Returns `None` with a warning for port 0.
fn parse_nonzero_port(token: &Token<'_>, subject: &str, parser: &mut AddressParser<'_>) -> Option<u16> {
    let port = parser.parse_port(token)?;
    if port == 0 {
        let title = format!("{subject} is ignored, because its port is 0");
        let diagnostic = warning("bad-port", token.span(), title);
        parser.diagnostics.push(diagnostic.help("write a port from 1 to 65535"));
        return None;
    }
    Some(port)
}

/// Parses `HOST` or `HOST:PORT`, optionally followed by `*WEIGHT`.
fn parse_real_server(
    token: &Token<'_>,
    service: Service,
    method: ForwardingMethod,
    parser: &mut AddressParser<'_>,
) -> Option<(SocketAddr, u16)> {
    let (endpoint, weight) = match token.text.split_once('*') {
        Some((endpoint, weight)) => {
            let Ok(weight) = weight.parse() else {
                let diagnostic = error("bad-weight", token.span(), format!("`{weight}` is not a valid weight"));
                parser.diagnostics.push(diagnostic.help("weights are 0 to 65535"));
                return None;
            };
            (token.slice(0..endpoint.len()), weight)
        }
        None => (token.clone(), 1),
    };

    let (host, port) = parser.split_host_port(&endpoint)?;
    let ip = parser.parse_host(&host, service.is_ipv6())?;
    let port = port.map_or(Some(service.port()), |port| parser.parse_port(&port))?;

    if !method.maps_ports() && port != service.port() {
        let diagnostic = error("port-ignored", token.span(), format!("`{method}` cannot change ports"));
        parser
            .diagnostics
            .push(diagnostic.help(format!("make the server listen on port {}, or write nat", service.port())));
        return None;
    }
    Some((SocketAddr::new(ip, port), weight))
}

fn is_option(token: &Token<'_>) -> bool {
    OPTION_NAMES.iter().any(|name| token.eq_ignore_case(name))
}

/// Applies the options that follow the real servers. Returns the kind of check and the agent, if they are given.
fn parse_options(
    tokens: &[Token<'_>],
    server: &mut VirtualServer,
    parser: &mut AddressParser<'_>,
) -> (Option<CheckKind>, Option<LoadAgent>) {
    let (mut at, mut check_kind, mut agent) = (0, None, None);
    while let Some(name) = tokens.get(at) {
        let end = tokens[at + 1..].iter().position(is_option);
        let end = end.map_or(tokens.len(), |end| at + 1 + end);
        let values = &tokens[at + 1..end];
        at = end;

        let find_scheduler = |value: &Token<'_>| SCHEDULERS.iter().find(|name| value.eq_ignore_case(name));
        match (name.text.to_ascii_lowercase().as_str(), values) {
            ("scheduler", [value]) if find_scheduler(value).is_some() => {
                server.scheduler = value.text.to_ascii_lowercase()
            }
            ("scheduler", [value]) => {
                let title = format!("the kernel has no scheduler `{}`", value.text);
                let diagnostic = error("unknown-scheduler", value.span(), title);
                parser.diagnostics.push(diagnostic.suggest_name(value.text, SCHEDULERS));
            }
            ("persistent", [value]) if value.text.parse::<u32>().is_ok_and(|seconds| seconds > 0) => {
                server.persistence = value.text.parse().ok();
            }
            ("fallback", [value]) => {
                let fallback = parse_real_server(value, server.service, ForwardingMethod::Direct, parser);
                server.fallback =
                    fallback.map(|(address, _)| real_server(address, ForwardingMethod::Direct, 1, CheckKind::AlwaysUp));
            }
            ("agent", [value]) if value.text.starts_with('/') => agent = Some(LoadAgent::Program(value.text.into())),
            ("agent", [value]) => agent = parse_nonzero_port(value, "this agent", parser).map(LoadAgent::Port),
            ("check", [kind, values @ ..]) => check_kind = parse_check(kind, values, server.service, parser),
            _ => {
                let diagnostic = error(
                    "bad-value",
                    name.span(),
                    format!("`{}` is not a valid option, or has the wrong number of values", name.text),
                );
                let help = "write: scheduler rr, persistent 300, fallback 127.0.0.1, check http /health \"ok\"";
                parser.diagnostics.push(diagnostic.help(help));
            }
        }
    }
    (check_kind, agent)
}

fn parse_check(
    kind: &Token<'_>,
    values: &[Token<'_>],
    service: Service,
    parser: &mut AddressParser<'_>,
) -> Option<CheckKind> {
    let text = |at: usize| values.get(at).map(|token| String::from(token.text));
    let greeting = GREETING_PROTOCOLS.iter().find(|(name, _)| kind.eq_ignore_case(name)).map(|(_, protocol)| *protocol);
    let check_kind = match kind.text.to_ascii_lowercase().as_str() {
        "connect" if matches!(service, Service::Udp(_)) => CheckKind::Datagram,
        "connect" => CheckKind::Connect,
        "ping" => CheckKind::Ping,
        "tls" => CheckKind::Tls,
        scheme @ ("http" | "https") => {
            let path = text(0).unwrap_or_default();
            let path = if path.starts_with('/') || split_url(&path).is_some() { path } else { format!("/{path}") };
            CheckKind::Http(HttpCheck { over_tls: scheme == "https", path, pattern: text(1), ..HttpCheck::default() })
        }
        "dns" => {
            let over_tcp = !matches!(service, Service::Udp(_));
            CheckKind::Dns { name: text(0).unwrap_or_default(), expect: text(1), over_tcp }
        }
        "program" if !values.is_empty() => {
            let arguments = values[1..].iter().map(|token| token.text.to_string()).collect();
            CheckKind::Command { program: text(0).unwrap_or_default(), arguments }
        }
        _ if greeting.is_some() => CheckKind::Greeting(greeting?),
        other => {
            let plain = ["connect", "ping", "tls", "http", "https", "dns", "program"];
            let names: Vec<&str> = plain.into_iter().chain(GREETING_PROTOCOLS.iter().map(|(name, _)| *name)).collect();
            let diagnostic = error("unknown-check", kind.span(), format!("unknown check type `{other}`"));
            parser.diagnostics.push(diagnostic.suggest_name(other, &names));
            return None;
        }
    };
    Some(check_kind)
}
