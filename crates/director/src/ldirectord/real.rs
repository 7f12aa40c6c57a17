//! `real` and `fallback`: who is behind a virtual server.

use super::Entry;
use crate::balance::{Method, Service};
use crate::fault::Fault;
use crate::place::{Places, QUOTES, Word};
use alloc::format;
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};

const METHODS: &[(&str, Method)] = &[("gate", Method::Direct), ("masq", Method::Nat), ("ipip", Method::Tunnel)];

/// One line, understood: a server for each of its addresses.
pub(super) struct Real<'a> {
    pub(super) ips: Vec<IpAddr>,
    /// Where it gets its packets; 0: where they went.
    pub(super) port: u16,
    /// The port that the line names: that one is checked.
    pub(super) written: Option<u16>,
    pub(super) method: Method,
    pub(super) weight: u16,
    pub(super) upper: u32,
    pub(super) lower: u32,
    /// `"REQUEST", "RECEIVE"` of its own.
    pub(super) asked: Option<(&'a str, &'a str)>,
}

/// Words of a value, at blanks and commas outside of quotes; what stood in quotes is without them.
fn pieces<'a>(value: &Word<'a>) -> Vec<(Word<'a>, bool)> {
    let (mut all, mut begin, mut is_quoted) = (Vec::new(), None, false);
    for (at, letter) in value.text.char_indices().chain([(value.text.len(), ' ')]) {
        let is_blank = letter == ',' || letter.is_whitespace();
        match begin {
            _ if is_quoted && QUOTES.contains(&letter) => {
                all.push((value.part(begin.unwrap_or(at)..at), true));
                (begin, is_quoted) = (None, false);
            }
            None if QUOTES.contains(&letter) => (begin, is_quoted) = (Some(at + letter.len_utf8()), true),
            _ if is_quoted => {}
            Some(from) if is_blank => {
                all.push((value.part(from..at), false));
                begin = None;
            }
            None if !is_blank => begin = Some(at),
            _ => {}
        }
    }
    all
}

/// Reads the line of a real server of that service. None: refused.
pub(super) fn read<'a>(entry: &Entry<'a>, service: Service, places: &mut Places<'_>) -> Option<Real<'a>> {
    let words = pieces(&entry.value);
    let mut words = words.iter();
    let Some((place, _)) = words.next() else {
        let wrong = Fault::error("bad-real", entry.whole.clone(), "there is no real server in this line");
        places.faults.push(wrong.help("write: real=192.0.2.11:80 gate"));
        return None;
    };
    let (ips, port) = machines(place, service.is_ipv6(), places)?;
    let Some((word, _)) = words.next() else {
        let wrong =
            Fault::error("no-method", place.span(), format!("the forwarding method for {} is missing", place.text));
        places.faults.push(wrong.help("write gate (DR), masq (NAT) or ipip (tunnel) after the address"));
        return None;
    };
    let method = method(word, places)?;
    let written = port.filter(|port| *port != 0);
    let port = listens(written, method, service, place, places);
    let mut real = Real { ips, port, written, method, weight: 1, upper: 0, lower: 0, asked: None };
    let (mut texts, mut is_weighed) = (Vec::new(), false);
    for (word, is_quoted) in words {
        let bound = |mark: &str| word.text.strip_prefix(mark).map(str::parse::<u32>);
        match (bound("l:"), bound("u:")) {
            _ if *is_quoted => texts.push(word.text),
            // As the manual of ipvsadm writes a weight.
            _ if word.text == "-w" => {}
            (Some(Ok(lower)), _) => real.lower = lower,
            (_, Some(Ok(upper))) => real.upper = upper,
            _ if is_weighed => {
                let wrong = Fault::error("bad-weight", word.span(), format!("`{}` is a second weight", word.text));
                places
                    .faults
                    .push(wrong.help("write one number after the method; write connection limits as l:80 u:100"));
            }
            _ => (real.weight, is_weighed) = (weight(word, places)?, true),
        }
    }
    if real.upper > 0 && real.lower >= real.upper {
        let title = format!("the lower bound {} is not below the upper one, {}", real.lower, real.upper);
        places.faults.push(Fault::error("bad-bounds", entry.value.span(), title).help("write: l:80 u:100"));
    }
    match texts[..] {
        [] => {}
        [request, receive] => real.asked = Some((request, receive)),
        _ => {
            let wrong =
                Fault::error("bad-request", entry.value.span(), "a request must be followed by the expected response");
            places.faults.push(wrong.help("write both in quotes: \"/index.html\", \"Welcome\""));
        }
    }
    Some(real)
}

fn weight(word: &Word<'_>, places: &mut Places<'_>) -> Option<u16> {
    let found = word.text.parse().ok();
    if found.is_none() {
        let is_number = word.text.bytes().all(|byte| byte.is_ascii_digit());
        let what = if is_number { "too large for a weight" } else { "not a valid weight" };
        let wrong = Fault::error("bad-weight", word.span(), format!("`{}` is {what}", word.text));
        places.faults.push(wrong.help("weights are 0 to 65535"));
    }
    found
}

fn method(word: &Word<'_>, places: &mut Places<'_>) -> Option<Method> {
    let found = METHODS.iter().find(|(name, _)| name.eq_ignore_ascii_case(word.text)).map(|(_, method)| *method);
    if found.is_none() {
        let names: Vec<&str> = METHODS.iter().map(|(name, _)| *name).collect();
        let wrong = Fault::error("bad-method", word.span(), format!("`{}` is not a forwarding method", word.text));
        places.faults.push(wrong.one_of(word.text, &names));
    }
    found
}

/// `IP`, `IP:PORT`, `IP->IP:PORT`.
fn machines(word: &Word<'_>, is_ipv6: bool, places: &mut Places<'_>) -> Option<(Vec<IpAddr>, Option<u16>)> {
    let Some(arrow) = word.text.find("->") else {
        let (host, port) = places.split(word)?;
        let ip = places.host(&host, is_ipv6);
        let port = port.map(|port| places.port(&port));
        return Some((alloc::vec![ip?], port.map_or(Some(None), |port| port.map(Some))?));
    };
    let first = places.host(&word.part(0..arrow), is_ipv6);
    let (last, port) = places.split(&word.part(arrow + 2..word.text.len()))?;
    let last = places.host(&last, is_ipv6);
    let port = port.map(|port| places.port(&port));
    let ips = places.range(word.span(), first?, last?);
    (!ips.is_empty()).then_some(())?;
    Some((ips, port.map_or(Some(None), |port| port.map(Some))?))
}

/// The port at which a real server gets its packets: only NAT can change it.
fn listens(port: Option<u16>, method: Method, service: Service, place: &Word<'_>, places: &mut Places<'_>) -> u16 {
    if matches!(service, Service::Mark { .. }) {
        // Without NAT packets keep theirs.
        return port.filter(|_| method.maps_ports()).unwrap_or(0);
    }
    let port = port.unwrap_or(service.port());
    if !method.maps_ports() && port != service.port() {
        let title = format!("{} will receive packets on port {}, not {port}", place.text, service.port());
        let told = Fault::warning("port-ignored", place.span(), title);
        let label = format!("`{}` cannot change ports", if method == Method::Direct { "gate" } else { "ipip" });
        let help = format!(
            "make the server listen on that port, or write masq; port {port} is used only for the check, unless \
             `checkport` is set"
        );
        places.faults.push(told.label(label).help(help));
        return service.port();
    }
    port
}

/// Reads `fallback`: where it listens, and how packets reach it.
pub(super) fn fallback(entry: &Entry<'_>, service: Service, places: &mut Places<'_>) -> Option<(SocketAddr, Method)> {
    let words = pieces(&entry.value);
    let (place, _) = words.first()?;
    let (host, port) = places.split(place)?;
    let ip = places.host(&host, service.is_ipv6())?;
    let method = words.get(1).map_or(Some(Method::Direct), |(word, _)| method(word, places))?;
    let port = port.map_or(Some(service.port()), |port| places.port(&port))?;
    let port = if method.maps_ports() && port != 0 { port } else { service.port() };
    Some((SocketAddr::new(ip, port), method))
}
