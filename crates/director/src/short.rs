//! The short form, `NAME.balance`: one line for each virtual server.
//!
//! `serve ADDRESS:PORT[/udp] METHOD SERVER[*WEIGHT]... [scheduler NAME] [persistent SECONDS] [fallback SERVER] [check ...]`

use crate::balance::{
    Agent, Check, Http, Method, Pace, Protocol, Question, RealServer, Service, VirtualServer, split_url,
};
use crate::fault::{Fault, Faults};
use crate::place::{Places, QUOTES, Word};
use crate::{Balancer, Parsed, SCHEDULERS};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};
use core::time::Duration;
use hearth_config::Environment;

/// Out after two failures, back after two good answers.
const PACE: Pace = Pace {
    every: Duration::from_secs(1),
    connect: Duration::from_secs(1),
    answer: Duration::from_secs(5),
    fall: 2,
    rise: 2,
};
const METHODS: &[(&str, Method)] =
    &[("dr", Method::Direct), ("nat", Method::Nat), ("fullnat", Method::FullNat), ("tunnel", Method::Tunnel)];
const GREETINGS: &[(&str, Protocol)] = &[
    ("smtp", Protocol::Smtp),
    ("ftp", Protocol::Ftp),
    ("pop", Protocol::Pop),
    ("imap", Protocol::Imap),
    ("nntp", Protocol::Nntp),
    ("ssh", Protocol::Ssh),
    ("mysql", Protocol::Mysql),
    ("postgresql", Protocol::Postgres),
    ("redis", Protocol::Redis),
    ("ldap", Protocol::Ldap),
];
const OPTIONS: &[&str] = &["scheduler", "persistent", "fallback", "check", "agent"];
/// What a share of 1 becomes where agents name percents.
const WHOLE: u16 = 100;

/// Reads the text of a file.
pub fn parse(text: &str, machine: &dyn Environment) -> Parsed {
    let mut places = Places { machine, faults: Faults::default() };
    let (mut balancer, mut seen, mut start) = (Balancer::default(), BTreeSet::new(), 0);
    for line in text.split_inclusive('\n') {
        let words = words(line, start);
        start += line.len();
        let Some((first, rest)) = words.split_first() else { continue };
        if !first.is("serve") {
            let wrong = Fault::error("unknown-directive", first.span(), format!("unknown directive `{}`", first.text));
            places.faults.push(wrong.help("write: serve 192.0.2.50:80 dr 192.0.2.11 192.0.2.12"));
            continue;
        }
        let Some(server) = serve(first, rest, &mut places) else { continue };
        if !seen.insert(server.service) {
            let title = format!("the virtual server {} is defined twice", server.service);
            places
                .faults
                .push(Fault::error("virtual-twice", first.span(), title).help("write its servers into one line"));
        }
        balancer.servers.push(server);
    }
    if balancer.servers.is_empty() && !places.faults.has_errors() {
        let wrong = Fault::error("no-virtual", 0..0, "there is no virtual server in this file");
        places.faults.push(wrong.help("write: serve 192.0.2.50:80 dr 192.0.2.11 192.0.2.12"));
    }
    let balancer = (!places.faults.has_errors()).then_some(balancer);
    Parsed { balancer, faults: places.faults.finish() }
}

/// Words up to the comment; quotes hold blanks.
fn words(line: &str, start: usize) -> Vec<Word<'_>> {
    let whole = Word { text: line, at: start };
    let (mut all, mut begin, mut is_quoted) = (Vec::new(), None, false);
    for (at, letter) in line.char_indices().chain([(line.len(), '\n')]) {
        match (letter, begin) {
            (mark, Some(from)) if is_quoted && QUOTES.contains(&mark) => {
                all.push(whole.part(from..at));
                (begin, is_quoted) = (None, false);
            }
            (mark, None) if QUOTES.contains(&mark) => (begin, is_quoted) = (Some(at + mark.len_utf8()), true),
            (_, _) if is_quoted && letter != '\n' => {}
            ('#', None) => break,
            (letter, Some(from)) if letter.is_whitespace() => {
                all.push(whole.part(from..at));
                (begin, is_quoted) = (None, false);
            }
            (letter, None) if !letter.is_whitespace() => begin = Some(at),
            _ => {}
        }
    }
    all
}

fn serve(first: &Word<'_>, words: &[Word<'_>], places: &mut Places<'_>) -> Option<VirtualServer> {
    let [place, method_word, rest @ ..] = words else {
        let wrong = Fault::error("short-line", first.span(), "a virtual server needs an address, a method and servers");
        places.faults.push(wrong.help("write: serve 192.0.2.50:80 dr 192.0.2.11 192.0.2.12"));
        return None;
    };
    let service = service(place, places)?;
    let Some((_, method)) = METHODS.iter().find(|(name, _)| method_word.is(name)) else {
        let names: Vec<&str> = METHODS.iter().map(|(name, _)| *name).collect();
        let title = format!("`{}` is not a forwarding method", method_word.text);
        places.faults.push(Fault::error("bad-method", method_word.span(), title).one_of(method_word.text, &names));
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
    let (question, agent) = self::options(options, &mut server, places);
    let question = question.unwrap_or(if is_udp { Question::Datagram } else { Question::Connect });
    for name in names {
        let Some((address, weight)) = real(name, service, *method, places) else { continue };
        if server.servers.iter().any(|known| known.address == address) {
            let wrong = Fault::error("real-twice", name.span(), format!("the real server {address} is listed twice"));
            places.faults.push(wrong.help("write it once, with a higher weight: 192.0.2.11*2"));
        }
        let weight = if agent.is_some() { weight.saturating_mul(WHOLE) } else { weight };
        server.servers.push(RealServer { agent: agent.clone(), ..behind(address, *method, weight, question.clone()) });
    }
    if names.is_empty() {
        let wrong = Fault::error("no-real", place.span(), format!("{service} has no real server"));
        places.faults.push(wrong.help("write the addresses of the real servers after the method"));
    }
    Some(server)
}

fn behind(address: SocketAddr, method: Method, weight: u16, question: Question) -> RealServer {
    let check = Check { ip: address.ip(), port: address.port(), question, pace: PACE };
    RealServer { address, method, weight, upper: 0, lower: 0, check, agent: None }
}

fn service(word: &Word<'_>, places: &mut Places<'_>) -> Option<Service> {
    let (name, is_udp) = match word.text.rsplit_once('/') {
        Some((name, kind)) if kind.eq_ignore_ascii_case("udp") => (word.part(0..name.len()), true),
        Some((name, kind)) if kind.eq_ignore_ascii_case("tcp") => (word.part(0..name.len()), false),
        _ => (word.clone(), false),
    };
    let (host, port) = places.split(&name)?;
    let Some(port) = port else {
        let wrong = Fault::error("no-port", word.span(), format!("`{}` has no port", word.text));
        places.faults.push(wrong.help(format!("write: {}:80", word.text)));
        return None;
    };
    let ip = places.host(&host, host.text.parse::<IpAddr>().is_ok_and(|ip| ip.is_ipv6()));
    let address = SocketAddr::new(ip?, places.port(&port).filter(|port| *port > 0)?);
    Some(if is_udp { Service::Udp(address) } else { Service::Tcp(address) })
}

/// `HOST`, `HOST:PORT`, with `*WEIGHT` behind it.
fn real(word: &Word<'_>, service: Service, method: Method, places: &mut Places<'_>) -> Option<(SocketAddr, u16)> {
    let (place, weight) = match word.text.split_once('*') {
        Some((place, weight)) => {
            let Ok(weight) = weight.parse() else {
                let wrong = Fault::error("bad-weight", word.span(), format!("`{weight}` is not a valid weight"));
                places.faults.push(wrong.help("weights are 0 to 65535"));
                return None;
            };
            (word.part(0..place.len()), weight)
        }
        None => (word.clone(), 1),
    };
    let (host, port) = places.split(&place)?;
    let ip = places.host(&host, service.is_ipv6())?;
    let port = port.map_or(Some(service.port()), |port| places.port(&port))?;
    if !method.maps_ports() && port != service.port() {
        let wrong = Fault::error("port-ignored", word.span(), format!("`{method}` cannot change ports"));
        places.faults.push(wrong.help(format!("make the server listen on port {}, or write nat", service.port())));
        return None;
    }
    Some((SocketAddr::new(ip, port), weight))
}

fn is_option(word: &Word<'_>) -> bool {
    OPTIONS.iter().any(|name| word.is(name))
}

/// Reads what stands behind the servers; the question of its check and the agent, if there are any.
fn options(
    words: &[Word<'_>],
    server: &mut VirtualServer,
    places: &mut Places<'_>,
) -> (Option<Question>, Option<Agent>) {
    let (mut at, mut question, mut agent) = (0, None, None);
    while let Some(name) = words.get(at) {
        let end = words[at + 1..].iter().position(is_option);
        let end = end.map_or(words.len(), |end| at + 1 + end);
        let values = &words[at + 1..end];
        at = end;
        let known = |value: &Word<'_>| SCHEDULERS.iter().find(|name| value.is(name));
        match (name.text.to_ascii_lowercase().as_str(), values) {
            ("scheduler", [value]) if known(value).is_some() => server.scheduler = value.text.to_ascii_lowercase(),
            ("scheduler", [value]) => {
                let title = format!("the kernel has no scheduler `{}`", value.text);
                let wrong = Fault::error("unknown-scheduler", value.span(), title);
                places.faults.push(wrong.one_of(value.text, SCHEDULERS));
            }
            ("persistent", [value]) if value.text.parse::<u32>().is_ok_and(|span| span > 0) => {
                server.persistence = value.text.parse().ok();
            }
            ("fallback", [value]) => {
                let last = real(value, server.service, Method::Direct, places);
                server.fallback = last.map(|(address, _)| behind(address, Method::Direct, 1, Question::Nothing));
            }
            ("agent", [value]) if value.text.starts_with('/') => agent = Some(Agent::Program(value.text.into())),
            ("agent", [value]) => agent = places.port(value).filter(|port| *port > 0).map(Agent::Port),
            ("check", [kind, values @ ..]) => question = check(kind, values, server.service, places),
            _ => {
                let wrong = Fault::error(
                    "bad-value",
                    name.span(),
                    format!("`{}` is not a valid option, or has the wrong number of values", name.text),
                );
                let help = "write: scheduler rr, persistent 300, fallback 127.0.0.1, check http /health \"ok\"";
                places.faults.push(wrong.help(help));
            }
        }
    }
    (question, agent)
}

fn check(kind: &Word<'_>, values: &[Word<'_>], service: Service, places: &mut Places<'_>) -> Option<Question> {
    let text = |at: usize| values.get(at).map(|word| String::from(word.text));
    let greeting = GREETINGS.iter().find(|(name, _)| kind.is(name)).map(|(_, protocol)| *protocol);
    let question = match kind.text.to_ascii_lowercase().as_str() {
        "connect" if matches!(service, Service::Udp(_)) => Question::Datagram,
        "connect" => Question::Connect,
        "ping" => Question::Ping,
        "tls" => Question::Tls,
        scheme @ ("http" | "https") => {
            let path = text(0).unwrap_or_default();
            let path = if path.starts_with('/') || split_url(&path).is_some() { path } else { format!("/{path}") };
            Question::Http(Http { over_tls: scheme == "https", path, pattern: text(1), ..Http::default() })
        }
        "dns" => {
            let over_tcp = !matches!(service, Service::Udp(_));
            Question::Dns { name: text(0).unwrap_or_default(), expect: text(1), over_tcp }
        }
        "program" if !values.is_empty() => {
            let arguments = values[1..].iter().map(|word| word.text.to_string()).collect();
            Question::Command { program: text(0).unwrap_or_default(), arguments }
        }
        _ if greeting.is_some() => Question::Greeting(greeting?),
        other => {
            let plain = ["connect", "ping", "tls", "http", "https", "dns", "program"];
            let names: Vec<&str> = plain.into_iter().chain(GREETINGS.iter().map(|(name, _)| *name)).collect();
            let wrong = Fault::error("unknown-check", kind.span(), format!("unknown check type `{other}`"));
            places.faults.push(wrong.one_of(other, &names));
            return None;
        }
    };
    Some(question)
}
