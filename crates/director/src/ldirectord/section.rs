//! One `virtual` with what is indented below it.

use super::check::{Asked, Ends, Look, port_of};
use super::real::{self, Real};
use super::{Entry, Section, Settings, ignored, memory, number, yes};
use crate::SCHEDULERS;
use crate::balance::{Check, Method, Pace, Question, RealServer, Service, VirtualServer};
use crate::fault::Fault;
use crate::place::Places;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr, SocketAddr};
use core::time::Duration;

/// From one check to the next where the file names no `checkinterval`; a program is started less often.
const EVERY: Duration = Duration::from_secs(1);
const EVERY_PROGRAM: Duration = Duration::from_secs(10);
/// How long a connection may take where the file names no time.
const CONNECT: Duration = Duration::from_secs(1);
/// How long an answer may take then.
const ANSWER: Duration = Duration::from_secs(10);
/// A connection that is waited for as long has lost more than one packet: no second try is needed.
const SURE: Duration = Duration::from_secs(2);

/// Flags that schedulers know, as bits of the kernel.
const FLAGS: &[(&str, u32)] = &[
    ("sh-fallback", 0x08),
    ("sh-port", 0x10),
    ("mh-fallback", 0x08),
    ("mh-port", 0x10),
    ("flag-1", 0x08),
    ("flag-2", 0x10),
    ("flag-3", 0x20),
];

/// Lines of a section, sorted.
#[derive(Default)]
struct Lines<'a> {
    asked: Asked<'a>,
    reals: Vec<Entry<'a>>,
    check_port: Option<u16>,
    scheduler: Option<Entry<'a>>,
    flags: u32,
    persistence: Option<u32>,
    netmask: Option<Entry<'a>>,
    one_packet: bool,
    own: Settings<'a>,
}

/// Reads a section. None: it cannot be one, and a complaint says why.
pub(super) fn read(section: &Section<'_>, all: &Settings<'_>, places: &mut Places<'_>) -> Option<VirtualServer> {
    let service = service(section, places);
    let lines = sorted(section, places);
    let service = service?;
    let scheduler = scheduler(lines.scheduler.as_ref(), places);
    let look = lines.asked.look(service, places);
    let own = &lines.own;
    let command = own.command.clone().or(all.command.clone());
    let mut server = VirtualServer {
        service,
        scheduler,
        scheduler_flags: lines.flags,
        one_packet: lines.one_packet && matches!(service, Service::Udp(_)),
        persistence: lines.persistence,
        client_prefix: prefix(lines.netmask.as_ref(), service, places),
        servers: Vec::new(),
        fallback: None,
        fallback_command: command,
        is_quiescent: own.is_quiescent.or(all.is_quiescent).unwrap_or(false),
    };
    let mut seen = BTreeSet::new();
    for entry in &lines.reals {
        let Some(real) = real::read(entry, service, places) else { continue };
        for server_of_line in servers(&real, &look, &lines, all, service) {
            if !seen.insert(server_of_line.address) {
                let title = format!("the real server {} is listed twice", server_of_line.address);
                let told = Fault::warning("real-twice", entry.value.span(), title).label("this line is ignored");
                places.faults.push(told.help("remove it, or raise the weight of the other one"));
                continue;
            }
            server.servers.push(server_of_line);
        }
    }
    if lines.reals.is_empty() {
        let told = Fault::warning("no-real", section.head.whole.clone(), format!("{service} has no real server"));
        places.faults.push(told.help("write below it, indented: real=192.0.2.11:80 gate"));
    }
    let fallback = match service.is_ipv6() {
        false => own.fallback.as_ref().or(all.fallback.as_ref()),
        true => own.fallback6.as_ref().or(own.fallback.as_ref()).or(all.fallback6.as_ref()),
    };
    server.fallback = fallback.and_then(|entry| real::fallback(entry, service, places)).map(last_resort);
    whole(section, &server, places);
    Some(server)
}

/// What can be said of the section as a whole only.
fn whole(section: &Section<'_>, server: &VirtualServer, places: &mut Places<'_>) {
    let is_address = server.service.address().is_some();
    if is_address && server.service.port() == 0 && server.persistence.is_none() {
        let title = "port 0 means all ports, and needs `persistent`";
        let wrong = Fault::error("port-0", section.head.value.span(), title).label("otherwise no packet is accepted");
        places.faults.push(wrong.help("write below it: persistent=300; or name the port"));
    }
    let says = |name: &str| section.lines.iter().any(|entry| entry.name == name);
    let is_blind = server.servers.iter().any(|real| real.check.question == Question::Nothing);
    if is_blind && !says("checktype") && !says("service") {
        let title = format!("no health check is configured for the real servers of {}", server.service);
        let told = Fault::warning("not-checked", section.head.whole.clone(), title);
        places.faults.push(
            told.label("a dead server will still get connections")
                .help("write below it: service=http, or checktype=ping"),
        );
    }
    let is_ftp = server.service.port() == 21 && server.servers.iter().any(|real| real.method.maps_ports());
    if is_ftp {
        let told = Fault::note("ftp", section.head.whole.clone(), "passive FTP through NAT needs the module ip_vs_ftp");
        places.faults.push(told.help("modprobe ip_vs_ftp, on both nodes"));
    }
}

fn service(section: &Section<'_>, places: &mut Places<'_>) -> Option<Service> {
    let value = &section.head.value;
    let end = value.text.find(char::is_whitespace).unwrap_or(value.text.len());
    if end < value.text.len() {
        ignored(&value.text[end..], value, &mut places.faults);
    }
    let place = &value.part(0..end);
    let is_ipv6 = section.head.name == "virtual6" || place.text.starts_with('[');
    let protocol = section.lines.iter().rev().find(|entry| entry.name == "protocol");
    let said = protocol.map(|entry| entry.word(&mut places.faults).to_lowercase());
    if !place.text.is_empty() && place.text.bytes().all(|byte| byte.is_ascii_digit()) {
        let mark = place.text.parse().ok().filter(|mark| *mark > 0);
        if mark.is_none() {
            let wrong =
                Fault::error("bad-mark", place.span(), format!("`{}` is not a valid firewall mark", place.text));
            places.faults.push(wrong.help("marks are 1 to 4294967295"));
        }
        if let Some((entry, _)) = protocol.zip(said.as_deref()).filter(|(_, said)| *said != "fwm") {
            let wrong = Fault::error("bad-protocol", entry.value.span(), "a firewall mark has no protocol of its own");
            places.faults.push(wrong.help("write: protocol=fwm").fix("fwm"));
        }
        return mark.map(|mark| Service::Mark { mark, is_ipv6 });
    }
    let (host, port) = places.split(place)?;
    let Some(port_word) = port else {
        let wrong = Fault::error("no-port", place.span(), format!("`{}` has no port", place.text));
        // Without brackets nobody knows where an IPv6 address ends.
        let host = if host.text.contains(':') { format!("[{}]", host.text) } else { host.text.into() };
        let help = format!("write: {}={host}:80", section.head.name);
        places.faults.push(wrong.label("ldirectord would read the first number as a firewall mark").help(help));
        return None;
    };
    let (ip, port) = (places.host(&host, is_ipv6), places.port(&port_word));
    let address = SocketAddr::new(ip?, port?);
    match said.as_deref() {
        Some("udp") => Some(Service::Udp(address)),
        Some("tcp") => Some(Service::Tcp(address)),
        None if address.port() == 53 => Some(Service::Udp(address)),
        None => Some(Service::Tcp(address)),
        Some(other) => {
            let span = protocol.map_or(place.span(), |entry| entry.value.span());
            let wrong =
                Fault::error("bad-protocol", span, format!("`{other}` is not a valid protocol for a virtual server"));
            places.faults.push(wrong.one_of(other, &["tcp", "udp"]));
            None
        }
    }
}

fn sorted<'a>(section: &Section<'a>, places: &mut Places<'_>) -> Lines<'a> {
    let mut lines = Lines::default();
    for entry in &section.lines {
        let faults = &mut places.faults;
        if lines.own.take(entry, faults) {
            continue;
        }
        match entry.name.as_str() {
            "real" | "real6" => lines.reals.push(entry.clone()),
            "checktype" => lines.asked.kind = Some(entry.clone()),
            "service" => lines.asked.service = Some(entry.clone()),
            "checkcommand" => lines.asked.command = Some(entry.clone()),
            "request" => lines.asked.request = Some(entry.text()),
            "receive" => lines.asked.receive = Some(entry.text()),
            "virtualhost" => lines.asked.host = Some(entry.text()),
            "login" => lines.asked.login = Some(entry.clone()),
            "httpmethod" => match entry.text().to_ascii_uppercase().as_str() {
                "GET" => lines.asked.is_head = false,
                "HEAD" => lines.asked.is_head = true,
                other => {
                    let wrong = Fault::error(
                        "bad-value",
                        entry.value.span(),
                        format!("`{other}` is not a valid HTTP method for a check"),
                    );
                    faults.push(wrong.help("write GET or HEAD"));
                }
            },
            "checkport" => lines.check_port = number(entry, faults, 1..=65535).map(|port| port as u16),
            "scheduler" => lines.scheduler = Some(entry.clone()),
            "schedflags" => lines.flags = flags(entry, places),
            "persistent" => lines.persistence = memory(entry, faults),
            "netmask" => lines.netmask = Some(entry.clone()),
            "ops" => lines.one_packet = yes(entry, faults) == Some(true),
            // The protocol was read with the address; names, logins and logs change nothing in the kernel.
            _ => {}
        }
    }
    lines
}

fn scheduler(entry: Option<&Entry<'_>>, places: &mut Places<'_>) -> String {
    let Some(entry) = entry else { return "wrr".into() };
    let name = entry.word(&mut places.faults).to_lowercase();
    if !SCHEDULERS.contains(&name.as_str()) {
        let wrong =
            Fault::error("unknown-scheduler", entry.value.span(), format!("the kernel has no scheduler `{name}`"));
        let meant = match name.replace(['-', '_', ' '], "").as_str() {
            "roundrobin" => Some("rr"),
            "weightedroundrobin" => Some("wrr"),
            "leastconn" | "leastconnection" | "leastconnections" => Some("lc"),
            "weightedleastconnection" | "weightedleastconnections" => Some("wlc"),
            "sourcehash" | "source" => Some("sh"),
            _ => None,
        };
        places.faults.push(match meant {
            Some(meant) => wrong.help(format!("write: {meant}")).fix(meant),
            None => wrong.one_of(&name, SCHEDULERS),
        });
    }
    name
}

fn flags(entry: &Entry<'_>, places: &mut Places<'_>) -> u32 {
    let mut flags = 0;
    for word in entry.text().split([',', ' ']).filter(|word| !word.is_empty()) {
        match FLAGS.iter().find(|(name, _)| *name == word) {
            Some((_, bit)) => flags |= bit,
            None => {
                let names: Vec<&str> = FLAGS.iter().map(|(name, _)| *name).collect();
                let wrong =
                    Fault::error("unknown-flag", entry.value.span(), format!("unknown scheduler flag `{word}`"));
                places.faults.push(wrong.one_of(word, &names));
            }
        }
    }
    flags
}

fn prefix(entry: Option<&Entry<'_>>, service: Service, places: &mut Places<'_>) -> u8 {
    let most = if service.is_ipv6() { 128 } else { 32 };
    let Some(entry) = entry else { return most };
    let text = entry.text();
    let dotted = text.parse::<Ipv4Addr>().ok().filter(|_| !service.is_ipv6()).map(u32::from);
    let dotted = dotted.filter(|mask| mask.count_ones() == mask.leading_ones()).map(|mask| mask.count_ones() as u8);
    let found = dotted.or_else(|| text.parse().ok()).filter(|length| (1..=most).contains(length));
    if found.is_none() {
        let wrong = Fault::error("bad-netmask", entry.value.span(), format!("`{text}` is not a valid netmask"));
        let help = if service.is_ipv6() { "write a prefix length: 64" } else { "write: 255.255.255.0" };
        places.faults.push(wrong.help(help));
    }
    found.unwrap_or(most)
}

/// How often, and when it counts: what is written counts as the original counts it.
fn pace(lines: &Lines<'_>, all: &Settings<'_>, look: &Look<'_>, question: &Question) -> Pace {
    let own = &lines.own;
    let connect = own.connect.or(own.answer).or(all.connect).or(all.answer);
    let answer = own.answer.or(own.connect).or(all.answer).or(all.connect);
    let every = if matches!(question, Question::Command { .. }) { EVERY_PROGRAM } else { EVERY };
    let connect = connect.unwrap_or(CONNECT);
    let fall = own.failures.or(all.failures).unwrap_or(if connect >= SURE { 1 } else { 2 });
    let connect = answer.filter(|_| look.negotiates()).map_or(connect, |answer| answer.max(connect));
    let answer = answer.unwrap_or(ANSWER);
    Pace { every: own.every.or(all.every).unwrap_or(every), connect, answer, fall, rise: 1 }
}

fn servers(
    real: &Real<'_>,
    look: &Look<'_>,
    lines: &Lines<'_>,
    all: &Settings<'_>,
    service: Service,
) -> Vec<RealServer> {
    let from = match service {
        Service::Mark { mark, .. } => (mark.to_string(), 0),
        Service::Tcp(address) | Service::Udp(address) => (bracketed(address.ip()), address.port()),
    };
    // Where packets arrive, unless the file says more.
    let asked = real.written.unwrap_or(real.port);
    let port = lines.check_port.or(Some(asked).filter(|port| *port != 0)).or(port_of(look.service)).unwrap_or(0);
    let one = |ip| {
        let question = look.question(service, real.asked, Ends { from: from.clone(), to: (bracketed(ip), asked) });
        let pace = pace(lines, all, look, &question);
        RealServer {
            address: SocketAddr::new(ip, real.port),
            method: real.method,
            weight: real.weight,
            upper: real.upper,
            lower: real.lower,
            check: Check { ip, port, question, pace },
            agent: None,
        }
    };
    real.ips.iter().map(|ip| one(*ip)).collect()
}

/// An address as the programs of `checkcommand` are told it.
fn bracketed(ip: IpAddr) -> String {
    if ip.is_ipv6() { format!("[{ip}]") } else { ip.to_string() }
}

/// A fallback is not checked: nothing could take its place.
fn last_resort((address, method): (SocketAddr, Method)) -> RealServer {
    let pace = Pace { every: EVERY, connect: CONNECT, answer: ANSWER, fall: 1, rise: 1 };
    let check = Check { ip: address.ip(), port: address.port(), question: Question::Nothing, pace };
    RealServer { address, method, weight: 1, upper: 0, lower: 0, check, agent: None }
}
