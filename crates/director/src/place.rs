//! Addresses, host names and ports as people write them.

use crate::fault::{Fault, Faults};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr};
use core::ops::Range;
use hearth_config::Environment;

/// Double quotes, also those of word processors.
pub(crate) const QUOTES: [char; 4] = ['"', '\u{201c}', '\u{201d}', '\u{201e}'];
/// Most real servers that a range may stand for.
const RANGE_MAX: u32 = 1024;

/// Ports that have a name everywhere.
const PORTS: &[(&str, u16)] = &[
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

/// A word and where it stands.
#[derive(Clone, Debug)]
pub(crate) struct Word<'a> {
    pub(crate) text: &'a str,
    pub(crate) at: usize,
}

impl<'a> Word<'a> {
    pub(crate) fn span(&self) -> Range<usize> {
        self.at..self.at + self.text.len()
    }

    /// Whether it is that word, in any case.
    pub(crate) fn is(&self, name: &str) -> bool {
        self.text.eq_ignore_ascii_case(name)
    }

    /// A part of it, which must be one of its slices' ranges.
    pub(crate) fn part(&self, range: Range<usize>) -> Word<'a> {
        Word { text: self.text.get(range.clone()).unwrap_or(""), at: self.at + range.start }
    }

    /// Without blanks around it.
    pub(crate) fn trimmed(&self) -> Word<'a> {
        let begin = self.text.len() - self.text.trim_start().len();
        Word { text: self.text.trim(), at: self.at + begin }
    }
}

/// Reads places, and complains.
pub(crate) struct Places<'a> {
    pub(crate) machine: &'a dyn Environment,
    pub(crate) faults: Faults,
}

impl Places<'_> {
    /// `HOST`, `HOST:PORT`, `[IPV6]:PORT`, taken apart; the port is none where there is no colon.
    pub(crate) fn split<'a>(&mut self, word: &Word<'a>) -> Option<(Word<'a>, Option<Word<'a>>)> {
        let text = word.text;
        if let Some(inner) = text.strip_prefix('[') {
            let Some(end) = inner.find(']') else {
                let wrong = Fault::error("bad-address", word.span(), format!("`{text}` has no closing `]`"));
                self.faults.push(wrong.help("write: [2001:db8::10]:80"));
                return None;
            };
            let port = inner[end + 1..].starts_with(':').then(|| word.part(end + 3..text.len()));
            return Some((word.part(1..end + 1), port));
        }
        match text.match_indices(':').count() {
            0 => Some((word.clone(), None)),
            1 => {
                let at = text.find(':').unwrap_or(0);
                Some((word.part(0..at), Some(word.part(at + 1..text.len()))))
            }
            _ if text.parse::<IpAddr>().is_ok() => Some((word.clone(), None)),
            _ => {
                let wrong =
                    Fault::error("bad-address", word.span(), format!("`{text}` is not a valid address and port"));
                let single = text.replacen("::", ":", 1);
                self.faults.push(match single.matches(':').count() {
                    1 => wrong.label("two colons").help(format!("write: {single}")).fix(single),
                    _ => wrong.help("write an IPv6 address in brackets: [2001:db8::10]:80"),
                });
                None
            }
        }
    }

    /// The address of a host, of one family.
    pub(crate) fn host(&mut self, word: &Word<'_>, is_ipv6: bool) -> Option<IpAddr> {
        let (text, span) = (word.text, word.span());
        let family = if is_ipv6 { "IPv6" } else { "IPv4" };
        if let Ok(ip) = text.parse::<IpAddr>() {
            if ip.is_ipv6() == is_ipv6 {
                return Some(ip);
            }
            let wrong = Fault::error("mixed-families", span, format!("`{text}` is not an {family} address"));
            let label = "the virtual server uses the other address family";
            self.faults.push(wrong.label(label).help("write a virtual server for each family"));
            return None;
        }
        if text.starts_with(|first: char| first.is_ascii_digit()) && text.matches('.').count() == 3 {
            let (shorter, is_sure) = without_zeros(text);
            let wrong = Fault::error("bad-address", span, format!("`{text}` is not a valid address"));
            match shorter.parse::<Ipv4Addr>() {
                Ok(ip) if is_sure && !is_ipv6 => return Some(ip.into()),
                Ok(_) => {
                    let label = "some programs read a number with a leading zero as octal";
                    self.faults.push(wrong.label(label).help(format!("write: {shorter}")).fix(shorter));
                }
                Err(_) => {
                    self.faults.push(wrong.label("each of the four numbers is 0 to 255").help("write: 192.0.2.10"));
                }
            }
            return None;
        }
        let found = if text.is_empty() { Err(String::from("no name")) } else { self.machine.resolve(text) };
        match found.as_ref().map(|all| all.iter().find(|ip| ip.is_ipv6() == is_ipv6)) {
            Ok(Some(ip)) => Some(*ip),
            other => {
                let why = other.err().map_or(format!("it has no {family} address"), Clone::clone);
                let wrong = Fault::error("unresolvable", span, format!("`{text}` cannot be resolved: {why}"));
                self.faults.push(wrong.help("write its address; a director must not need a name server to start"));
                None
            }
        }
    }

    /// A port by its number or its name.
    pub(crate) fn port(&mut self, word: &Word<'_>) -> Option<u16> {
        let (text, span) = (word.text, word.span());
        if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
            let port = text.parse().ok();
            if port.is_none() {
                let wrong = Fault::error("bad-port", span, format!("`{text}` is not a valid port"));
                self.faults.push(wrong.help("ports are 0 to 65535"));
            }
            return port;
        }
        let known = PORTS.iter().find(|(name, _)| name.eq_ignore_ascii_case(text)).map(|(_, port)| *port);
        let found = known.or_else(|| by_name(&self.machine.text("/etc/services").ok()?, text));
        if found.is_none() {
            let names: Vec<&str> = PORTS.iter().map(|(name, _)| *name).collect();
            let wrong =
                Fault::error("bad-port", span, format!("`{text}` is neither a port number nor a known service name"));
            self.faults.push(wrong.one_of(text, &names).help("write its number"));
        }
        found
    }

    /// `A->B`: every address from one to the other.
    pub(crate) fn range(&mut self, span: Range<usize>, from: IpAddr, to: IpAddr) -> Vec<IpAddr> {
        let (IpAddr::V4(from), IpAddr::V4(to)) = (from, to) else {
            let wrong = Fault::error("bad-range", span, "ranges are supported only for IPv4 addresses");
            self.faults.push(wrong.help("write a line for each real server"));
            return Vec::new();
        };
        let (from, to) = (u32::from(from), u32::from(to));
        if from > to || to - from >= RANGE_MAX {
            let title = if from > to { "this range ends before it begins" } else { "this range is too long" };
            let wrong = Fault::error("bad-range", span, title);
            self.faults.push(wrong.help(format!("write the lower address first; at most {RANGE_MAX} servers")));
            return Vec::new();
        }
        (from..=to).map(|number| IpAddr::V4(Ipv4Addr::from(number))).collect()
    }
}

/// An address without zeros before its numbers, and whether it is the same one to those who take such numbers for octal.
fn without_zeros(text: &str) -> (String, bool) {
    let numbers = text.split('.').map(|number| match number.trim_start_matches('0') {
        "" => ("0", true),
        short => (short, short.len() == number.len() || matches!(short.as_bytes(), [b'1'..=b'7'])),
    });
    let numbers: Vec<(&str, bool)> = numbers.collect();
    let words: Vec<&str> = numbers.iter().map(|(short, _)| *short).collect();
    (words.join("."), numbers.iter().all(|(_, is_sure)| *is_sure))
}

/// The port that /etc/services gives a name.
fn by_name(services: &str, wanted: &str) -> Option<u16> {
    services.lines().find_map(|line| {
        let mut words = line.split('#').next().unwrap_or("").split_whitespace();
        let name = words.next()?;
        let port = words.next()?.split('/').next()?;
        (name == wanted || words.any(|alias| alias == wanted)).then(|| port.parse().ok())?
    })
}
