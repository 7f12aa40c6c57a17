//! Parses addresses, host names and ports in configuration files.

use crate::diagnostic::Diagnostics;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr};
use core::ops::Range;
use hearth_config::Environment;
use hearth_types::diagnostic::error;

/// Double quotes, including the typographic ones of word processors.
pub(crate) const QUOTES: [char; 4] = ['"', '\u{201c}', '\u{201d}', '\u{201e}'];
/// The maximum number of real servers in an address range.
const MAX_RANGE_LEN: u32 = 1024;

/// The service names that are known without /etc/services.
const WELL_KNOWN_PORTS: &[(&str, u16)] = &[
    ("ftp", 21),
    ("ssh", 22),
    ("telnet", 23),
    ("smtp", 25),
    ("domain", 53),
    ("http", 80),
    ("www", 80),
    ("pop3", 110),
    ("nntp", 119),
    ("ntp", 123),
    ("imap", 143),
    ("imap2", 143),
    ("ldap", 389),
    ("https", 443),
    ("submission", 587),
    ("ldaps", 636),
    ("imaps", 993),
    ("pop3s", 995),
    ("radius", 1812),
    ("mysql", 3306),
    ("postgresql", 5432),
    ("sip", 5060),
    ("http-alt", 8080),
];

/// A piece of a file's text, with its byte offset in the file.
#[derive(Clone, Debug)]
pub(crate) struct Token<'a> {
    pub(crate) text: &'a str,
    pub(crate) offset: usize,
}

impl<'a> Token<'a> {
    pub(crate) fn span(&self) -> Range<usize> {
        self.offset..self.offset + self.text.len()
    }

    /// Returns true if the token equals `name`, ignoring ASCII case.
    pub(crate) fn eq_ignore_case(&self, name: &str) -> bool {
        self.text.eq_ignore_ascii_case(name)
    }

    /// Returns the part of the token in a byte range, which must lie on character boundaries.
    pub(crate) fn slice(&self, range: Range<usize>) -> Token<'a> {
        Token { text: self.text.get(range.clone()).unwrap_or(""), offset: self.offset + range.start }
    }

    /// Returns the token without surrounding whitespace.
    pub(crate) fn trimmed(&self) -> Token<'a> {
        let begin = self.text.len() - self.text.trim_start().len();
        Token { text: self.text.trim(), offset: self.offset + begin }
    }
}

/// Parses addresses and ports, and collects the diagnostics of a file.
pub(crate) struct AddressParser<'a> {
    pub(crate) environment: &'a dyn Environment,
    pub(crate) diagnostics: Diagnostics,
}

impl AddressParser<'_> {
    /// Splits `HOST`, `HOST:PORT` or `[IPV6]:PORT` into the host and the optional port.
    pub(crate) fn split_host_port<'a>(&mut self, token: &Token<'a>) -> Option<(Token<'a>, Option<Token<'a>>)> {
        let text = token.text;
        if let Some(inner) = text.strip_prefix('[') {
            let Some(end) = inner.find(']') else {
                let diagnostic = error("bad-address", token.span(), format!("`{text}` has no closing `]`"));
                self.diagnostics.push(diagnostic.help("write: [2001:db8::10]:80"));
                return None;
            };
            let port = inner[end + 1..].starts_with(':').then(|| token.slice(end + 3..text.len()));
            return Some((token.slice(1..end + 1), port));
        }

        match text.match_indices(':').count() {
            0 => Some((token.clone(), None)),
            1 => {
                let colon = text.find(':').unwrap_or(0);
                Some((token.slice(0..colon), Some(token.slice(colon + 1..text.len()))))
            }
            _ if text.parse::<IpAddr>().is_ok() => Some((token.clone(), None)),
            _ => {
                let diagnostic =
                    error("bad-address", token.span(), format!("`{text}` is not a valid address and port"));
                let single = text.replacen("::", ":", 1);
                self.diagnostics.push(match single.matches(':').count() {
                    1 => diagnostic.label("two colons").help(format!("write: {single}")).fix(single),
                    _ => diagnostic.help("write an IPv6 address in brackets: [2001:db8::10]:80"),
                });
                None
            }
        }
    }

    /// Parses an address, or resolves a host name, in the given address family.
    pub(crate) fn parse_host(&mut self, token: &Token<'_>, is_ipv6: bool) -> Option<IpAddr> {
        let (text, span) = (token.text, token.span());
        let family = if is_ipv6 { "IPv6" } else { "IPv4" };
        if let Ok(ip) = text.parse::<IpAddr>() {
            if ip.is_ipv6() == is_ipv6 {
                return Some(ip);
            }
            let diagnostic = error("mixed-families", span, format!("`{text}` is not an {family} address"));
            let label = "the virtual server uses the other address family";
            self.diagnostics.push(diagnostic.label(label).help("write a virtual server for each family"));
            return None;
        }

        if text.starts_with(|first: char| first.is_ascii_digit()) && text.matches('.').count() == 3 {
            let (stripped, is_unambiguous) = strip_leading_zeros(text);
            let diagnostic = error("bad-address", span, format!("`{text}` is not a valid address"));
            match stripped.parse::<Ipv4Addr>() {
                Ok(ip) if is_unambiguous && !is_ipv6 => return Some(ip.into()),
                Ok(_) => {
                    let label = "some programs read a number with a leading zero as octal";
                    self.diagnostics.push(diagnostic.label(label).help(format!("write: {stripped}")).fix(stripped));
                }
                Err(_) => {
                    self.diagnostics
                        .push(diagnostic.label("each of the four numbers is 0 to 255").help("write: 192.0.2.10"));
                }
            }
            return None;
        }

        let found = if text.is_empty() { Err(String::from("no name")) } else { self.environment.resolve(text) };
        match found.as_ref().map(|addresses| addresses.iter().find(|ip| ip.is_ipv6() == is_ipv6)) {
            Ok(Some(ip)) => Some(*ip),
            other => {
                let reason = other.err().map_or(format!("it has no {family} address"), Clone::clone);
                let diagnostic = error("unresolvable", span, format!("`{text}` cannot be resolved: {reason}"));
                self.diagnostics
                    .push(diagnostic.help("write its address; a director must not need a name server to start"));
                None
            }
        }
    }

    /// Parses a port number or a service name.
    pub(crate) fn parse_port(&mut self, token: &Token<'_>) -> Option<u16> {
        let (text, span) = (token.text, token.span());
        if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
            let port = text.parse().ok();
            if port.is_none() {
                let diagnostic = error("bad-port", span, format!("`{text}` is not a valid port"));
                self.diagnostics.push(diagnostic.help("ports are 0 to 65535"));
            }
            return port;
        }

        let well_known =
            WELL_KNOWN_PORTS.iter().find(|(name, _)| name.eq_ignore_ascii_case(text)).map(|(_, port)| *port);
        let found = well_known.or_else(|| lookup_service(&self.environment.read_file("/etc/services").ok()?, text));
        if found.is_none() {
            let names: Vec<&str> = WELL_KNOWN_PORTS.iter().map(|(name, _)| *name).collect();
            let diagnostic =
                error("bad-port", span, format!("`{text}` is neither a port number nor a known service name"));
            self.diagnostics.push(diagnostic.suggest_name(text, &names).help("write its number"));
        }
        found
    }

    /// Expands the range `A->B` into all of its addresses, including both ends.
    pub(crate) fn parse_range(&mut self, span: Range<usize>, from: IpAddr, to: IpAddr) -> Vec<IpAddr> {
        let (IpAddr::V4(from), IpAddr::V4(to)) = (from, to) else {
            let diagnostic = error("bad-range", span, "ranges are supported only for IPv4 addresses");
            self.diagnostics.push(diagnostic.help("write a line for each real server"));
            return Vec::new();
        };

        let (from, to) = (u32::from(from), u32::from(to));
        if from > to || to - from >= MAX_RANGE_LEN {
            let title = if from > to { "this range ends before it begins" } else { "this range is too long" };
            let diagnostic = error("bad-range", span, title);
            self.diagnostics
                .push(diagnostic.help(format!("write the lower address first; at most {MAX_RANGE_LEN} servers")));
            return Vec::new();
        }
        (from..=to).map(|number| IpAddr::V4(Ipv4Addr::from(number))).collect()
    }
}

/// Removes the leading zeros from the numbers of an IPv4 address. Also returns true if reading those numbers as octal
/// would give the same address.
fn strip_leading_zeros(text: &str) -> (String, bool) {
    let numbers = text.split('.').map(|number| match number.trim_start_matches('0') {
        "" => ("0", true),
        digits => (digits, digits.len() == number.len() || matches!(digits.as_bytes(), [b'1'..=b'7'])),
    });
    let numbers: Vec<(&str, bool)> = numbers.collect();
    let parts: Vec<&str> = numbers.iter().map(|(digits, _)| *digits).collect();
    (parts.join("."), numbers.iter().all(|(_, is_unambiguous)| *is_unambiguous))
}

/// Looks up the port of a service name or alias in the text of /etc/services.
fn lookup_service(services: &str, service_name: &str) -> Option<u16> {
    services.lines().find_map(|line| {
        let mut fields = line.split('#').next().unwrap_or("").split_whitespace();
        let name = fields.next()?;
        let port = fields.next()?.split('/').next()?;
        (name == service_name || fields.any(|alias| alias == service_name)).then(|| port.parse().ok())?
    })
}
