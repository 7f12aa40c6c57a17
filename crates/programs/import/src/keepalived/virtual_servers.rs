//! Translates `virtual_server` blocks into the format of ldirectord.cf, which can express their check timing and check
//! ports.

use super::keywords::CHECK_KEYWORDS;
use super::resources::is_plain_argument;
use super::source::endpoint_at;
use super::{KeepalivedNode, local_servers, misc_check};
use crate::blocks::Statement;
use crate::{ImportVerdict, OutputFile};
use std::fmt::Write as _;
use std::net::{IpAddr, SocketAddr};

const SCHEDULERS: &str = "rr wrr lc wlc lblc lblcr sh mh dh fo ovf sed nq twos";

/// One `virtual=` section of an ldirectord file.
pub(super) struct VirtualServer<'a> {
    pub(super) statement: &'a Statement,
    /// The virtual IP, or `None` for a firewall mark.
    pub(super) address: Option<IpAddr>,
    pub(super) text: String,
    /// The program of its `MISC_CHECK`s.
    pub(super) script: Option<OutputFile>,
}

/// Parses an endpoint as [`endpoint_at`] does, and reports an invalid one.
fn parse_endpoint(statement: &Statement, index: usize) -> Option<SocketAddr> {
    let endpoint = endpoint_at(statement, index);
    if endpoint.is_none() {
        statement.add_finding(ImportVerdict::Impossible, "expected one IP address and a port");
    }
    endpoint
}

/// Returns the virtual servers of `node`, which is one of `nodes`, apart from those that only test the node itself.
pub(super) fn read_virtual_servers<'a>(nodes: &[KeepalivedNode], node: &'a KeepalivedNode) -> Vec<VirtualServer<'a>> {
    let mut servers = Vec::new();
    let statements =
        node.root.children_named("virtual_server").filter(|server| !local_servers::is_local(nodes, node, server));
    for statement in statements.map(Statement::consume) {
        let services: Vec<(&Statement, usize)> = match statement.token(1) {
            "group" => {
                let groups = node
                    .root
                    .children_named("virtual_server_group")
                    .filter(|group| group.token(1) == statement.token(2));
                groups.flat_map(|group| &group.consume().children).map(|entry| (entry.consume(), 0)).collect()
            }
            _ => vec![(statement, 1)],
        };

        if services.is_empty() {
            statement.add_finding(
                ImportVerdict::Changed("virtual-servers"),
                "its group is missing or empty, so keepalived ignores it too",
            );
        }

        let (body, script) = (section_body(statement), misc_check::render_script(node, statement));
        for (service_statement, index) in services {
            let (address, service, protocol) =
                match (service_statement.token(index), service_statement.token(index + 1).parse::<u32>()) {
                    ("fwmark", Ok(mark)) => (None, mark.to_string(), "fwm".to_owned()),
                    _ => {
                        let Some(endpoint) = parse_endpoint(service_statement, index) else { continue };
                        let protocol = statement
                            .consume_last("protocol")
                            .map_or("tcp", |setting| setting.token(1))
                            .to_ascii_lowercase();
                        (Some(endpoint.ip()), endpoint.to_string(), protocol)
                    }
                };

            if !["tcp", "udp", "fwm"].contains(&protocol.as_str()) {
                statement.add_finding(ImportVerdict::Impossible, format!("the protocol `{protocol}` is not supported"));
            }
            servers.push(VirtualServer {
                statement,
                address,
                text: format!("virtual={service}\n\tprotocol={protocol}\n{body}"),
                script: script.clone(),
            });
        }
    }
    servers
}

fn forwarding_method(block: &Statement) -> Option<&'static str> {
    let statement = block.consume_last("lb_kind").or_else(|| block.consume_last("lvs_method"))?;
    let method =
        [("NAT", "masq"), ("DR", "gate"), ("TUN", "ipip")].into_iter().find(|(name, _)| *name == statement.token(1));
    if method.is_none() || statement.tokens.len() > 2 {
        statement.add_finding(ImportVerdict::Impossible, "only NAT, DR and plain TUN are translated");
    }
    method.map(|(_, ldirectord_name)| ldirectord_name)
}

/// Returns the lines of an ldirectord `virtual=` section that do not depend on the virtual server's address.
fn section_body(statement: &Statement) -> String {
    let (mut text, default_method) = (String::new(), forwarding_method(statement).unwrap_or("masq"));
    let mut checks = Vec::new();
    for real_server in statement.children_named("real_server").map(Statement::consume) {
        let Some(endpoint) = parse_endpoint(real_server, 1) else { continue };
        let weight = real_server.consume_value::<u16>("weight").unwrap_or(1);
        let _ =
            writeln!(text, "\treal={endpoint} {} {weight}", forwarding_method(real_server).unwrap_or(default_method));
        checks.push((real_server, health_check_lines(statement, real_server, endpoint.port())));
    }

    if let Some(endpoint) = statement.consume_last("sorry_server").and_then(|setting| parse_endpoint(setting, 1)) {
        let _ = writeln!(text, "\tfallback={endpoint} {default_method}");
    }

    let mut scheduler = statement.consume_last("lb_algo").or_else(|| statement.consume_last("lvs_sched"));
    if let Some(unknown) = scheduler.take_if(|setting| !SCHEDULERS.split(' ').any(|name| name == setting.token(1))) {
        unknown.add_finding(ImportVerdict::Same, "keepalived does not know this scheduler, and uses wlc");
    }
    let _ = writeln!(text, "\tscheduler={}", scheduler.map_or("wlc", |setting| setting.token(1)));

    if let Some(setting) = statement.consume_last("persistence_timeout") {
        let seconds =
            if setting.token(1).is_empty() { Some(360) } else { statement.consume_value::<u32>("persistence_timeout") };
        text.extend(seconds.filter(|seconds| *seconds > 0).map(|seconds| format!("\tpersistent={seconds}\n")));
    }
    text.extend(statement.consume_value::<IpAddr>("persistence_granularity").map(|mask| format!("\tnetmask={mask}\n")));
    text.extend(
        statement
            .consume_last("virtualhost")
            .filter(|setting| is_plain_argument(setting.token(1)))
            .map(|setting| format!("\tvirtualhost={}\n", setting.token(1))),
    );
    text.extend(statement.consume_last("ops").map(|_| "\tops=yes\n"));

    let blocks = || std::iter::once(statement).chain(statement.children_named("real_server"));
    let is_quiescent = blocks().filter_map(|block| block.consume_last("inhibit_on_failure")).count() > 0;
    let interval = statement.consume_value::<f64>("delay_loop").unwrap_or(60.0).ceil().max(1.0);
    let _ = writeln!(text, "\tquiescent={}\n\tcheckinterval={interval}", if is_quiescent { "yes" } else { "no" });

    if let Some((_, first)) = checks.first() {
        for (real_server, _) in checks.iter().filter(|(_, check)| check != first) {
            real_server.add_finding(
                ImportVerdict::Changed("virtual-servers"),
                "its check differs from that of the first real server, which is used for all",
            );
        }
        text.push_str(first);
    }
    text
}

/// Returns the lines for the check of a real server.
fn health_check_lines(virtual_server: &Statement, real_server: &Statement, port: u16) -> String {
    let mut checks = real_server.children.iter().filter(|child| CHECK_KEYWORDS.contains(&child.keyword()));
    let Some(statement) = checks.next().map(Statement::consume) else { return "\tchecktype=on\n".to_owned() };
    checks.for_each(|other| {
        other.add_finding(ImportVerdict::Changed("virtual-servers"), "only the first check of a real server is used")
    });

    let mut text = match statement.keyword() {
        "MISC_CHECK" => return misc_check::check_lines(virtual_server, statement),
        "TCP_CHECK" | "UDP_CHECK" => "\tchecktype=connect\n".to_owned(),
        "PING_CHECK" => "\tchecktype=ping\n".to_owned(),
        "SMTP_CHECK" => "\tchecktype=negotiate\n\tservice=smtp\n".to_owned(),
        "DNS_CHECK" => {
            let name =
                statement.consume_last("name").map(|setting| setting.token(1)).filter(|name| is_plain_argument(name));
            format!(
                "\tchecktype=negotiate\n\tservice=dns\n{}",
                name.map(|name| format!("\trequest=\"{name}\"\n")).unwrap_or_default()
            )
        }
        keyword => format!(
            "\tchecktype=negotiate\n\tservice={}\n{}",
            if keyword == "SSL_GET" { "https" } else { "http" },
            url_lines(statement)
        ),
    };

    text.extend(
        statement
            .consume_value::<u16>("connect_port")
            .filter(|check_port| *check_port != port)
            .map(|check_port| format!("\tcheckport={check_port}\n")),
    );
    let timeout = statement.consume_value::<f64>("connect_timeout").unwrap_or(5.0).ceil().max(1.0);
    let old_spelling = || statement.keyword().ends_with("_GET").then(|| statement.consume_value("nb_get_retry"))?;
    let retries = statement.consume_value::<u8>("retry").or_else(old_spelling).unwrap_or(1);
    let _ = writeln!(
        text,
        "\tchecktimeout={timeout}\n\tnegotiatetimeout={timeout}\n\tfailurecount={}",
        u16::from(retries) + 1
    );
    text
}

fn url_lines(check: &Statement) -> String {
    let mut urls = check.children_named("url");
    let Some(url) = urls.next().map(Statement::consume) else { return String::new() };
    urls.for_each(|other| {
        other.add_finding(ImportVerdict::Changed("virtual-servers"), "only the first URL is checked")
    });

    if let Some(code) = url.consume_last("status_code") {
        match code.token(1).starts_with(['2', '3']) {
            true => code.add_finding(ImportVerdict::Same, "every status from 200 to 399 passes"),
            false => code.add_finding(ImportVerdict::Impossible, "only a status from 200 to 399 can pass"),
        }
    }

    let setting = |keyword: &str, name: &str| {
        let statement = url.consume_last(keyword)?;
        if statement.token(1).contains(['"', '#']) {
            statement.add_finding(ImportVerdict::Impossible, "`\"` and `#` are not supported here");
        }
        Some(format!("\t{name}=\"{}\"\n", statement.token(1)))
    };
    [setting("path", "request"), setting("regex", "receive")].into_iter().flatten().collect()
}
