//! Parses the directives `real` and `fallback`.

use super::Directive;
use crate::address::{AddressParser, QUOTES, Token};
use crate::balance::{ForwardingMethod, Service};
use alloc::format;
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};
use hearth_types::diagnostic::{error, warning};

const FORWARDING_METHODS: &[(&str, ForwardingMethod)] =
    &[("gate", ForwardingMethod::Direct), ("masq", ForwardingMethod::Nat), ("ipip", ForwardingMethod::Tunnel)];

/// A parsed `real` line, which defines one real server for each of its addresses.
pub(super) struct RealLine<'a> {
    pub(super) ips: Vec<IpAddr>,
    /// The destination port; 0 keeps the original port.
    pub(super) port: u16,
    /// The port that the line names, which is the one that is checked.
    pub(super) configured_port: Option<u16>,
    pub(super) method: ForwardingMethod,
    pub(super) weight: u16,
    pub(super) upper_threshold: u32,
    pub(super) lower_threshold: u32,
    /// The `"REQUEST", "RECEIVE"` pair of this line, if it has one.
    pub(super) request_override: Option<(&'a str, &'a str)>,
}

/// Splits a value at whitespace and commas outside quotes. Returns each token without its quotes, and whether it was
/// quoted.
fn tokenize<'a>(value: &Token<'a>) -> Vec<(Token<'a>, bool)> {
    let (mut tokens, mut begin, mut is_quoted) = (Vec::new(), None, false);
    for (at, character) in value.text.char_indices().chain([(value.text.len(), ' ')]) {
        let is_separator = character == ',' || character.is_whitespace();
        match begin {
            _ if is_quoted && QUOTES.contains(&character) => {
                tokens.push((value.slice(begin.unwrap_or(at)..at), true));
                (begin, is_quoted) = (None, false);
            }
            None if QUOTES.contains(&character) => (begin, is_quoted) = (Some(at + character.len_utf8()), true),
            _ if is_quoted => {}
            Some(from) if is_separator => {
                tokens.push((value.slice(from..at), false));
                begin = None;
            }
            None if !is_separator => begin = Some(at),
            _ => {}
        }
    }
    tokens
}

/// Parses a `real` line of the virtual server `service`. Returns `None` if the line is invalid.
pub(super) fn parse_line<'a>(
    entry: &Directive<'a>,
    service: Service,
    parser: &mut AddressParser<'_>,
) -> Option<RealLine<'a>> {
    let tokens = tokenize(&entry.value);
    let mut tokens = tokens.iter();
    let Some((address, _)) = tokens.next() else {
        let diagnostic = error("bad-real", entry.span.clone(), "there is no real server in this line");
        parser.diagnostics.push(diagnostic.help("write: real=192.0.2.11:80 gate"));
        return None;
    };

    let (ips, port) = parse_addresses(address, service.is_ipv6(), parser)?;
    let Some((token, _)) = tokens.next() else {
        let diagnostic =
            error("no-method", address.span(), format!("the forwarding method for {} is missing", address.text));
        parser.diagnostics.push(diagnostic.help("write gate (DR), masq (NAT) or ipip (tunnel) after the address"));
        return None;
    };

    let method = parse_method(token, parser)?;
    let configured_port = port.filter(|port| *port != 0);
    let port = destination_port(configured_port, method, service, address, parser);
    let mut real = RealLine {
        ips,
        port,
        configured_port,
        method,
        weight: 1,
        upper_threshold: 0,
        lower_threshold: 0,
        request_override: None,
    };

    let (mut texts, mut has_weight) = (Vec::new(), false);
    for (token, is_quoted) in tokens {
        let threshold = |prefix: &str| token.text.strip_prefix(prefix).map(str::parse::<u32>);
        match (threshold("l:"), threshold("u:")) {
            _ if *is_quoted => texts.push(token.text),
            // Accept `-w`, which is how the manual of ipvsadm introduces a weight.
            _ if token.text == "-w" => {}
            (Some(Ok(lower_threshold)), _) => real.lower_threshold = lower_threshold,
            (_, Some(Ok(upper_threshold))) => real.upper_threshold = upper_threshold,
            _ if has_weight => {
                let diagnostic = error("bad-weight", token.span(), format!("`{}` is a second weight", token.text));
                parser
                    .diagnostics
                    .push(diagnostic.help("write one number after the method; write connection limits as l:80 u:100"));
            }
            _ => (real.weight, has_weight) = (parse_weight(token, parser)?, true),
        }
    }

    if real.upper_threshold > 0 && real.lower_threshold >= real.upper_threshold {
        let title =
            format!("the lower bound {} is not below the upper one, {}", real.lower_threshold, real.upper_threshold);
        parser.diagnostics.push(error("bad-bounds", entry.value.span(), title).help("write: l:80 u:100"));
    }

    match texts[..] {
        [] => {}
        [request, receive] => real.request_override = Some((request, receive)),
        _ => {
            let diagnostic =
                error("bad-request", entry.value.span(), "a request must be followed by the expected response");
            parser.diagnostics.push(diagnostic.help("write both in quotes: \"/index.html\", \"Welcome\""));
        }
    }
    Some(real)
}

fn parse_weight(token: &Token<'_>, parser: &mut AddressParser<'_>) -> Option<u16> {
    let found = token.text.parse().ok();
    if found.is_none() {
        let is_number = token.text.bytes().all(|byte| byte.is_ascii_digit());
        let problem = if is_number { "too large for a weight" } else { "not a valid weight" };
        let diagnostic = error("bad-weight", token.span(), format!("`{}` is {problem}", token.text));
        parser.diagnostics.push(diagnostic.help("weights are 0 to 65535"));
    }
    found
}

fn parse_method(token: &Token<'_>, parser: &mut AddressParser<'_>) -> Option<ForwardingMethod> {
    let found =
        FORWARDING_METHODS.iter().find(|(name, _)| name.eq_ignore_ascii_case(token.text)).map(|(_, method)| *method);
    if found.is_none() {
        let names: Vec<&str> = FORWARDING_METHODS.iter().map(|(name, _)| *name).collect();
        let diagnostic = error("bad-method", token.span(), format!("`{}` is not a forwarding method", token.text));
        parser.diagnostics.push(diagnostic.suggest_name(token.text, &names));
    }
    found
}

/// Parses `IP`, `IP:PORT` or `IP->IP:PORT`.
fn parse_addresses(
    token: &Token<'_>,
    is_ipv6: bool,
    parser: &mut AddressParser<'_>,
) -> Option<(Vec<IpAddr>, Option<u16>)> {
    let Some(arrow) = token.text.find("->") else {
        let (host, port) = parser.split_host_port(token)?;
        let ip = parser.parse_host(&host, is_ipv6);
        let port = port.map(|port| parser.parse_port(&port));
        return Some((alloc::vec![ip?], port.map_or(Some(None), |port| port.map(Some))?));
    };

    let first = parser.parse_host(&token.slice(0..arrow), is_ipv6);
    let (last, port) = parser.split_host_port(&token.slice(arrow + 2..token.text.len()))?;
    let last = parser.parse_host(&last, is_ipv6);
    let port = port.map(|port| parser.parse_port(&port));
    let ips = parser.parse_range(token.span(), first?, last?);
    (!ips.is_empty()).then_some(())?;
    Some((ips, port.map_or(Some(None), |port| port.map(Some))?))
}

/// Returns the port on which a real server will receive packets. Only NAT can change it.
fn destination_port(
    port: Option<u16>,
    method: ForwardingMethod,
    service: Service,
    address: &Token<'_>,
    parser: &mut AddressParser<'_>,
) -> u16 {
    if matches!(service, Service::Mark { .. }) {
        // Without NAT, packets keep their port.
        return port.filter(|_| method.maps_ports()).unwrap_or(0);
    }
    let port = port.unwrap_or(service.port());
    if !method.maps_ports() && port != service.port() {
        let title = format!("{} will receive packets on port {}, not {port}", address.text, service.port());
        let diagnostic = warning("port-ignored", address.span(), title);
        let label =
            format!("`{}` cannot change ports", if method == ForwardingMethod::Direct { "gate" } else { "ipip" });
        let help = format!(
            "make the server listen on that port, or write masq; port {port} is used only for the check, unless \
             `checkport` is set"
        );
        parser.diagnostics.push(diagnostic.label(label).help(help));
        return service.port();
    }
    port
}

/// Parses `fallback` into an address and a forwarding method.
pub(super) fn parse_fallback(
    entry: &Directive<'_>,
    service: Service,
    parser: &mut AddressParser<'_>,
) -> Option<(SocketAddr, ForwardingMethod)> {
    let tokens = tokenize(&entry.value);
    let (address, _) = tokens.first()?;
    let (host, port) = parser.split_host_port(address)?;
    let ip = parser.parse_host(&host, service.is_ipv6())?;
    let method = tokens.get(1).map_or(Some(ForwardingMethod::Direct), |(token, _)| parse_method(token, parser))?;
    let port = port.map_or(Some(service.port()), |port| parser.parse_port(&port))?;
    let port = if method.maps_ports() && port != 0 { port } else { service.port() };
    Some((SocketAddr::new(ip, port), method))
}
