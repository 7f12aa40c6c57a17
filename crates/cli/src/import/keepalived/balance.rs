//! Translates `virtual_server` blocks into the format of ldirectord.cf, which keeps their times and check ports.

use super::Node;
use super::resources::is_plain;
use crate::import::Verdict;
use crate::import::blocks::Item;
use std::fmt::Write as _;
use std::net::{IpAddr, SocketAddr};

const CHECKS: [&str; 7] = ["TCP_CHECK", "HTTP_GET", "SSL_GET", "SMTP_CHECK", "DNS_CHECK", "PING_CHECK", "UDP_CHECK"];

/// One section of the file.
pub(super) struct VirtualServer<'a> {
    pub(super) item: &'a Item,
    /// `None` for a firewall mark.
    pub(super) address: Option<IpAddr>,
    pub(super) text: String,
}

/// Reads `ADDRESS PORT`, beginning with word `from`.
fn endpoint(item: &Item, from: usize) -> Option<SocketAddr> {
    let port = Some(item.word(from + 1)).filter(|port| !port.is_empty()).map_or(Some(0), |port| port.parse().ok());
    let endpoint = item.word(from).parse().ok().zip(port).map(|(ip, port)| SocketAddr::new(ip, port));
    if endpoint.is_none() {
        item.mark(Verdict::Refused, "expected one IP address and a port");
    }
    endpoint
}

pub(super) fn read(node: &Node) -> Vec<VirtualServer<'_>> {
    let mut servers = Vec::new();
    for item in node.root.find("virtual_server").map(Item::take) {
        let heads: Vec<(&Item, usize)> = match item.word(1) {
            "group" => {
                let groups = node.root.find("virtual_server_group").filter(|it| it.word(1) == item.word(2));
                groups.flat_map(|group| &group.take().children).map(|entry| (entry.take(), 0)).collect()
            }
            _ => vec![(item, 1)],
        };
        if heads.is_empty() {
            item.mark(Verdict::Warning, "its group is missing or empty, so keepalived ignores it too");
        }
        let body = body(item);
        for (head, from) in heads {
            let (address, service, protocol) = match (head.word(from), head.word(from + 1).parse::<u32>()) {
                ("fwmark", Ok(mark)) => (None, mark.to_string(), "fwm".to_owned()),
                _ => {
                    let Some(endpoint) = endpoint(head, from) else { continue };
                    let protocol = item.get("protocol").map_or("tcp", |it| it.word(1)).to_ascii_lowercase();
                    (Some(endpoint.ip()), endpoint.to_string(), protocol)
                }
            };
            if !["tcp", "udp", "fwm"].contains(&protocol.as_str()) {
                item.mark(Verdict::Refused, format!("the protocol `{protocol}` is not supported"));
            }
            servers.push(VirtualServer {
                item,
                address,
                text: format!("virtual={service}\n\tprotocol={protocol}\n{body}"),
            });
        }
    }
    servers
}

fn method(block: &Item) -> Option<&'static str> {
    let item = block.get("lb_kind").or_else(|| block.get("lvs_method"))?;
    let method = [("NAT", "masq"), ("DR", "gate"), ("TUN", "ipip")].into_iter().find(|(name, _)| *name == item.word(1));
    if method.is_none() || item.words.len() > 2 {
        item.mark(Verdict::Refused, "only NAT, DR and plain TUN are translated");
    }
    method.map(|(_, word)| word)
}

/// Returns the lines of a section that do not depend on its address.
fn body(item: &Item) -> String {
    let (mut text, usual) = (String::new(), method(item).unwrap_or("masq"));
    let mut checks = Vec::new();
    for real in item.find("real_server").map(Item::take) {
        let Some(endpoint) = endpoint(real, 1) else { continue };
        let weight = real.value::<u16>("weight").unwrap_or(1);
        let _ = writeln!(text, "\treal={endpoint} {} {weight}", method(real).unwrap_or(usual));
        checks.push((real, check(real, endpoint.port())));
    }
    if let Some(endpoint) = item.get("sorry_server").and_then(|it| endpoint(it, 1)) {
        let _ = writeln!(text, "\tfallback={endpoint} {usual}");
    }
    let scheduler = item.get("lb_algo").or_else(|| item.get("lvs_sched")).map_or("wlc", |it| it.word(1));
    let _ = writeln!(text, "\tscheduler={}", super::scripts::file_name(scheduler));
    if let Some(setting) = item.get("persistence_timeout") {
        let seconds = if setting.word(1).is_empty() { Some(360) } else { item.value::<u32>("persistence_timeout") };
        text.extend(seconds.filter(|it| *it > 0).map(|seconds| format!("\tpersistent={seconds}\n")));
    }
    text.extend(item.value::<IpAddr>("persistence_granularity").map(|mask| format!("\tnetmask={mask}\n")));
    text.extend(
        item.get("virtualhost").filter(|it| is_plain(it.word(1))).map(|it| format!("\tvirtualhost={}\n", it.word(1))),
    );
    text.extend(item.get("ops").map(|_| "\tops=yes\n"));
    let blocks = || std::iter::once(item).chain(item.find("real_server"));
    let is_quiescent = blocks().filter_map(|block| block.get("inhibit_on_failure")).count() > 0;
    let interval = item.value::<f64>("delay_loop").unwrap_or(60.0).ceil().max(1.0);
    let _ = writeln!(text, "\tquiescent={}\n\tcheckinterval={interval}", if is_quiescent { "yes" } else { "no" });
    if let Some((_, first)) = checks.first() {
        for (real, _) in checks.iter().filter(|(_, check)| check != first) {
            real.mark(Verdict::Warning, "its check differs from that of the first real server, which is used for all");
        }
        text.push_str(first);
    }
    text
}

/// Returns the lines for the check of a real server.
fn check(real: &Item, port: u16) -> String {
    let mut all = real.children.iter().filter(|it| CHECKS.contains(&it.keyword()));
    let Some(item) = all.next().map(Item::take) else { return "\tchecktype=on\n".to_owned() };
    all.for_each(|other| other.mark(Verdict::Warning, "only the first check of a real server is used"));
    let mut text = match item.keyword() {
        "TCP_CHECK" | "UDP_CHECK" => "\tchecktype=connect\n".to_owned(),
        "PING_CHECK" => "\tchecktype=ping\n".to_owned(),
        "SMTP_CHECK" => "\tchecktype=negotiate\n\tservice=smtp\n".to_owned(),
        "DNS_CHECK" => {
            let name = item.get("name").map(|it| it.word(1)).filter(|name| is_plain(name));
            format!(
                "\tchecktype=negotiate\n\tservice=dns\n{}",
                name.map(|it| format!("\trequest=\"{it}\"\n")).unwrap_or_default()
            )
        }
        keyword => format!(
            "\tchecktype=negotiate\n\tservice={}\n{}",
            if keyword == "SSL_GET" { "https" } else { "http" },
            url(item)
        ),
    };
    text.extend(item.value::<u16>("connect_port").filter(|it| *it != port).map(|it| format!("\tcheckport={it}\n")));
    let timeout = item.value::<f64>("connect_timeout").unwrap_or(5.0).ceil().max(1.0);
    let retries = item.value::<u8>("retry").or_else(|| item.value("nb_get_retry")).unwrap_or(1);
    let _ = writeln!(
        text,
        "\tchecktimeout={timeout}\n\tnegotiatetimeout={timeout}\n\tfailurecount={}",
        u16::from(retries) + 1
    );
    text
}

fn url(check: &Item) -> String {
    let mut all = check.find("url");
    let Some(url) = all.next().map(Item::take) else { return String::new() };
    all.for_each(|other| other.mark(Verdict::Warning, "only the first URL is checked"));
    if let Some(code) = url.get("status_code") {
        match code.word(1).starts_with(['2', '3']) {
            true => code.mark(Verdict::Dropped, "every status from 200 to 399 passes"),
            false => code.mark(Verdict::Refused, "only a status from 200 to 399 can pass"),
        }
    }
    let setting = |keyword: &str, name: &str| {
        let item = url.get(keyword)?;
        if item.word(1).contains(['"', '#']) {
            item.mark(Verdict::Refused, "`\"` and `#` are not supported here");
        }
        Some(format!("\t{name}=\"{}\"\n", item.word(1)))
    };
    [setting("path", "request"), setting("regex", "receive")].into_iter().flatten().collect()
}
