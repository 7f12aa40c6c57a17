//! Recognises a virtual server whose only real server is the node itself. It balances nothing. Pairs of MySQL masters use it to run
//! a `notify_down` that stops keepalived, which has the purpose of a `needs::` check.

use super::KeepalivedNode;
use super::checks::{CheckKind, Schedule, TrackedCheck};
use super::keywords::CHECK_KEYWORDS;
use super::programs::{quote, read_program};
use super::resources::is_plain_argument;
use super::source::endpoint_at;
use crate::ImportVerdict;
use crate::blocks::Statement;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// Returns the virtual server's endpoint, and its real server with that one's endpoint, if it has exactly one.
fn sole_real_server(statement: &Statement) -> Option<(SocketAddr, &Statement, SocketAddr)> {
    let [real_server] = statement.children_named("real_server").collect::<Vec<_>>()[..] else { return None };
    Some((endpoint_at(statement, 1)?, real_server, endpoint_at(real_server, 1)?))
}

/// Returns true if a script of the real server stops keepalived, or may do so.
fn gives_up_address(node: &KeepalivedNode, real_server: &Statement) -> bool {
    let notify_down = real_server.children_named("notify_down").map(|script| node.facts_about(script));
    let checks = real_server.children_named("MISC_CHECK").flat_map(|check| check.children_named("misc_path"));
    notify_down.into_iter().any(|facts| facts.needs_stand_in || facts.is_missing)
        || checks.into_iter().any(|script| node.facts_about(script).needs_stand_in)
}

/// Returns true if the only real server of a virtual server of `node` is that node. No file states a node's address, but then each
/// node names a different real server.
pub(super) fn is_local(nodes: &[KeepalivedNode], node: &KeepalivedNode, statement: &Statement) -> bool {
    let Some((service, real_server, real)) = sole_real_server(statement) else { return false };
    let others = nodes.iter().filter(|other| !std::ptr::eq(*other, node));
    let others = others.flat_map(|other| other.root.children_named("virtual_server")).filter_map(sole_real_server);
    let others: Vec<SocketAddr> = others.filter(|(other, ..)| *other == service).map(|(.., other)| other).collect();

    let is_own_address = real.ip().is_loopback() || real.ip() == service.ip();
    let moves = gives_up_address(node, real_server);
    real.port() == service.port()
        && if is_own_address { moves } else { !others.contains(&real) && (moves || !others.is_empty()) }
}

/// Translates a virtual server for which [`is_local`] is true. Returns its address and the check that the owner must pass.
pub(super) fn read_check<'a>(node: &KeepalivedNode, statement: &'a Statement) -> Option<(IpAddr, TrackedCheck<'a>)> {
    let (service, real_server, _) = sole_real_server(statement)?;
    let check = real_server.children.iter().find(|child| CHECK_KEYWORDS.contains(&child.keyword()));
    let Some(check) = check.filter(|_| gives_up_address(node, real_server)) else {
        let text = "its only real server seems to be the node itself, so it is left out with its check and scripts";
        statement.add_finding(ImportVerdict::Changed("virtual-servers"), text);
        return None;
    };

    let setting = |keyword: &str| {
        [check, real_server, statement].into_iter().find_map(|block| block.children_named(keyword).next_back())
    };
    let number = |keyword: &str| setting(keyword).and_then(|setting| setting.token(1).parse::<f64>().ok());
    let is_script = check.keyword() == "MISC_CHECK";
    let retries = number("retry").unwrap_or(f64::from(!is_script));
    let period = number("delay_loop").filter(|seconds| *seconds > 0.0).unwrap_or(60.0);
    let interval = if retries > 0.0 { period.min(number("delay_before_retry").unwrap_or(1.0)) } else { period };
    let timeout =
        if is_script { number("misc_timeout").unwrap_or(period) } else { number("connect_timeout").unwrap_or(5.0) };

    // The service accepts connections to the virtual IP and to the node's own address, so it listens on all addresses.
    let loopback = if service.is_ipv4() { IpAddr::from(Ipv4Addr::LOCALHOST) } else { Ipv6Addr::LOCALHOST.into() };
    let target = SocketAddr::new(loopback, number("connect_port").map_or(service.port(), |port| port as u16));
    let path =
        check.children_named("url").flat_map(|url| url.children_named("path")).next().map_or("/", |path| path.token(1));

    let (builtin_check, definition, needs_stand_in) = match check.keyword() {
        "TCP_CHECK" => {
            let command = quote(&format!(": </dev/tcp/{loopback}/{}", target.port()));
            (Some(target.to_string()), format!("bash -c {command}"), false)
        }
        "HTTP_GET" | "SSL_GET" => {
            let url = format!("{}://{target}{path}", if check.keyword() == "SSL_GET" { "https" } else { "http" });
            (is_plain_argument(path).then(|| url.clone()), format!("curl -fgsSk -o /dev/null {}", quote(&url)), false)
        }
        "MISC_CHECK" if setting("misc_path").is_some() => {
            let account = check.children_named("user").next_back().map_or(&[][..], |user| &user.tokens[1..]);
            let program = read_program(node, statement, setting("misc_path")?, account)?;
            (None, program.definition, program.needs_stand_in)
        }
        _ => {
            let text =
                "it only tests the node itself, with a check that has no equivalent; use a `track_script` instead";
            statement.add_finding(ImportVerdict::Impossible, text);
            return None;
        }
    };

    let text = "its only real server is the node itself, so its check becomes `needs::`, and `notify_down` is not called. \
                A node whose service has recovered is a backup node again at once, but does not take the address back";
    statement.add_finding(ImportVerdict::Changed("local-real-server"), text);
    let schedule = Schedule::new(interval, retries + 1.0, timeout);
    let name = format!("port-{}", service.port());
    let kind = CheckKind::Script;
    Some((
        service.ip(),
        TrackedCheck { statement, kind, name, builtin_check, definition, needs_stand_in, weight: 0, schedule },
    ))
}
