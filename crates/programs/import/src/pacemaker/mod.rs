//! Translates a Pacemaker cluster: corosync.conf becomes ha.cf, and the CIB becomes resources.crm.

mod cib;
mod sbd;

use super::blocks::{self, SourceLine, Statement};
use super::{FileSource, ImportResult, ImportVerdict, OutputFile};
use cib::CibTranslation;
use hearth_config::Diagnostic;
use std::fmt::Write as _;
use std::net::{IpAddr, ToSocketAddrs};
use std::path::Path;
use std::time::Duration;

/// Pacemaker's default for `stonith-timeout`.
const DEFAULT_FENCE_TIMEOUT: Duration = Duration::from_secs(60);
/// The default `token` timeout of Corosync 3, and the increment for each node beyond two, in milliseconds.
const DEFAULT_TOKEN_MS: (u64, u64) = (3000, 650);

/// The network lookups that are needed to translate the addresses in corosync.conf into heartbeat paths.
pub struct NetworkLookup<'a> {
    /// Returns the address of a host name or literal.
    pub resolve: &'a dyn Fn(&str) -> Option<IpAddr>,
    /// The addresses of every node, in a migration. An import knows only those of the machine on which it runs.
    pub nodes: &'a [NodeAddresses<'a>],
}

/// The addresses of one machine.
pub struct NodeAddresses<'a> {
    /// The host name. It is used only if there are several machines.
    pub name: &'a str,
    /// Each address with its prefix length and interface.
    pub addresses: &'a [(IpAddr, u8, String)],
}

impl NodeAddresses<'_> {
    /// Returns the interface of one Corosync link: the interface that has one of the link's addresses, or else the one
    /// with the smallest network that contains one.
    fn interface_of(&self, link: &[IpAddr]) -> Option<&str> {
        let is_near = |(local, prefix, _): &&(IpAddr, u8, String)| {
            link.iter().any(|address| common_prefix(*address, *local).is_some_and(|bits| bits >= (*prefix).into()))
        };
        let candidates = self.addresses.iter().filter(is_near);
        candidates.max_by_key(|(local, prefix, _)| (link.contains(local), *prefix)).map(|(.., name)| name.as_str())
    }
}

/// Returns the number of leading bits that two addresses share, or `None` if their families differ.
fn common_prefix(first: IpAddr, second: IpAddr) -> Option<u32> {
    match (first, second) {
        (IpAddr::V4(first), IpAddr::V4(second)) => Some((first.to_bits() ^ second.to_bits()).leading_zeros()),
        (IpAddr::V6(first), IpAddr::V6(second)) => Some((first.to_bits() ^ second.to_bits()).leading_zeros()),
        _ => None,
    }
}

/// Returns the first address of `host`, according to the local resolver.
pub fn resolve_host(host: &str) -> Option<IpAddr> {
    Some((host, 0).to_socket_addrs().ok()?.next()?.ip())
}

/// A parsed corosync.conf.
pub struct Corosync {
    root: Statement,
}

impl Corosync {
    /// Reads and parses the file at `path`.
    pub fn read(path: &Path, files: &mut dyn FileSource) -> anyhow::Result<Corosync> {
        let text = files.read(path)?;
        let file = std::rc::Rc::<str>::from(path.display().to_string());
        let line = |(index, text): (usize, &str)| SourceLine {
            file: file.clone(),
            number: index + 1,
            text: text.replacen(':', " ", 1),
        };
        let lines: Vec<SourceLine> = text.lines().enumerate().map(line).collect();
        Ok(Corosync { root: blocks::parse(&lines)? })
    }
}

/// Returns the diagnostics of `hearth check` for a resources.crm in a cluster of these nodes.
pub type CheckCrm = fn(&str, &[String]) -> Vec<Diagnostic>;

/// A CIB that the caller has converted to crm syntax.
pub struct Cib<'a> {
    /// The name by which findings refer to the CIB.
    pub name: &'a str,
    /// The configuration in crm syntax.
    pub crm_text: &'a str,
    /// The syntax errors and the parts that could not be converted, each with its line in the original file.
    pub problems: Vec<(usize, String)>,
    /// Returns the line in the original file for a byte offset in `crm_text`.
    pub line_of: &'a dyn Fn(usize) -> usize,
    /// The check that decides what hearthd refuses or ignores.
    pub check: CheckCrm,
}

/// Translates corosync.conf and the CIB.
pub fn translate(corosync: &Corosync, cib: &Cib<'_>, network: &NetworkLookup<'_>) -> ImportResult {
    let (root, empty, mut result) = (&corosync.root, Statement::default(), ImportResult::default());
    let (totem, quorum) = (root.consume_last("totem").unwrap_or(&empty), root.consume_last("quorum").unwrap_or(&empty));
    let lists = root.children_named("nodelist");
    let nodes: Vec<&Statement> =
        lists.flat_map(|list| list.consume().children_named("node")).map(Statement::consume).collect();
    if nodes.is_empty() {
        result.add_finding(ImportVerdict::Impossible, "corosync.conf has no nodelist");
    }

    let names: Vec<String> = nodes.iter().map(|node| node_name(node)).collect();
    let cib = CibTranslation::new(cib, &names, &mut result);

    let cluster = totem.consume_last("cluster_name").map(|statement| format!("cluster {}\n", statement.token(1)));
    let mut ha_cf = format!("{}node {}\n", cluster.unwrap_or_default(), names.join(" "));
    ha_cf += &heartbeat_paths(&nodes, network);

    let coefficient_ms: u64 = totem.consume_value("token_coefficient").unwrap_or(DEFAULT_TOKEN_MS.1);
    let extra_ms = coefficient_ms.saturating_mul(nodes.len().saturating_sub(2) as u64);
    let token_ms: u64 = totem.consume_value("token").unwrap_or(DEFAULT_TOKEN_MS.0);
    let _ = writeln!(ha_cf, "deadtime {}ms", token_ms.saturating_add(extra_ms));
    ha_cf += &takeover_settings(quorum, &nodes, &cib, &mut result);

    // `crypto_cipher` overrides the older `secauth`.
    let cipher = totem.consume_last("crypto_cipher").or_else(|| totem.consume_last("secauth"));
    result.needs_encryption = cipher.is_some_and(|statement| !["none", "off"].contains(&statement.token(1)));

    root.collect_findings(&|_, statement| explain_unused(statement), &mut result.findings);
    result.files = vec![
        OutputFile::new("ha.cf", ha_cf, 0o644),
        OutputFile::new("resources.crm", cib.crm_text(), 0o600),
        OutputFile::new("haresources", String::new(), 0o644),
    ];
    result
}

fn node_name(node: &Statement) -> String {
    let statement = node.consume_last("name").or_else(|| node.consume_last("ring0_addr"));
    let name = statement.map_or("", |statement| statement.token(1));
    if name.is_empty() || name.parse::<IpAddr>().is_ok() {
        node.add_finding(ImportVerdict::Impossible, "add `name:` with the host name of this node");
    }
    name.to_owned()
}

/// Returns the lines of ha.cf for Corosync's links.
fn heartbeat_paths(nodes: &[&Statement], network: &NetworkLookup<'_>) -> String {
    let mut text = String::new();
    for ring in 0..8 {
        let ends = nodes.iter().filter_map(|node| node.consume_last(&format!("ring{ring}_addr")));
        let ends: Vec<(&Statement, Option<IpAddr>)> = ends.map(|end| (end, (network.resolve)(end.token(1)))).collect();
        let link: Vec<IpAddr> = ends.iter().filter_map(|(_, address)| *address).collect();
        let names: Vec<(&str, &str)> =
            network.nodes.iter().filter_map(|node| Some((node.name, node.interface_of(&link)?))).collect();

        // A new name leaves the meaning of the interface names in resources.crm as it is.
        let (alias, mut interface) = (format!("ring{ring}"), names.first().map(|(_, name)| *name));
        if names.iter().any(|(_, name)| Some(*name) != interface) {
            let entries: Vec<String> = names.iter().map(|(node, name)| format!("{node}={name}")).collect();
            let _ = writeln!(text, "interface {alias} {}", entries.join(" "));
            interface = Some(&alias);
        }

        for (end, address) in ends {
            if interface.is_none() {
                let reason = "no interface of this machine is in its network, so eth0 is a guess; correct it in ha.cf";
                end.add_finding(ImportVerdict::Changed("heartbeat-interface"), reason);
            }
            let keyword = if address.is_some_and(|ip| ip.is_ipv6()) { "ucast6" } else { "ucast" };
            let _ = writeln!(text, "{keyword} {} {}", interface.unwrap_or("eth0"), end.token(1));
        }
    }
    text
}

/// Returns the lines of ha.cf that decide when nodes continue without the others, and reports the differences.
fn takeover_settings(
    quorum: &Statement,
    nodes: &[&Statement],
    cib: &CibTranslation<'_>,
    result: &mut ImportResult,
) -> String {
    for votes in nodes.iter().filter_map(|node| node.consume_last("quorum_votes")).filter(|votes| votes.token(1) != "1")
    {
        votes.add_finding(ImportVerdict::Impossible, "every node has one vote");
    }

    let flag = |name: &str| quorum.consume_last(name).map(|statement| statement.token(1) != "0");
    let (is_pair, is_fenced) = (nodes.len() == 2, cib.fence_devices().next().is_some());
    let has_two_node = flag("two_node") == Some(true) && is_pair;
    let needs_quorum = !cib.property(&["no-quorum-policy"]).is_some_and(|policy| policy.eq_ignore_ascii_case("ignore"));
    let waits_for_all = flag("wait_for_all").unwrap_or(has_two_node) && needs_quorum;

    let has_tiebreaker = quorum.children_named("device").next().is_some();
    if is_pair && needs_quorum && !has_two_node && !has_tiebreaker {
        let text = "without `two_node: 1`, Pacemaker stops the resources when a node is lost. Hearth will fail over";
        result.add_finding(ImportVerdict::Changed("two-node"), text);
    }
    if waits_for_all && !(is_pair && is_fenced) {
        let text = "Corosync waits for all nodes when the cluster boots. Hearth will continue without the missing nodes \
                    after `initdead`";
        result.add_finding(ImportVerdict::Changed("wait-for-all"), text);
    }
    if is_pair && is_fenced {
        let text = "the nodes take turns to fence, so that one survives a split. If a node hangs and its host is silent, its fence may \
                    wait for one turn, which is as long as the timeout of its device; see hearth-fencing(7)";
        let verdict = if cib.longest_fence_timeout() > DEFAULT_FENCE_TIMEOUT {
            ImportVerdict::Changed
        } else {
            ImportVerdict::Safer
        };
        result.add_finding(verdict("fence-turn"), text);
    }
    if cib.is_fencing_enabled() && !is_fenced {
        let text =
            "fencing is enabled but there is no fence device, so Pacemaker starts no resource. Hearth will start them";
        result.add_finding(ImportVerdict::Changed("no-fence-device"), text);
    }

    result.is_unfenced_majority = nodes.len() > 2 && !cib.is_fencing_enabled();
    let starts_alone = is_pair && is_fenced && !waits_for_all && (has_two_node || !needs_quorum);
    if starts_alone { "wait_for_all no\n".to_owned() } else { String::new() }
}

fn explain_unused(statement: &Statement) -> (ImportVerdict, String) {
    let (verdict, reason) = match (statement.keyword(), statement.token(1)) {
        ("device", _) => (
            ImportVerdict::Changed("qdevice"),
            "qdevice is not used. Install Hearth on that machine, and add `witness NAME` to ha.cf",
        ),
        ("auto_tie_breaker", "1") => (
            ImportVerdict::Changed("auto-tie-breaker"),
            "Hearth has its own rules for a split into equal halves; see hearth-data-safety(7)",
        ),
        ("last_man_standing" | "allow_downscale", "1") => (
            ImportVerdict::Changed("last-man-standing"),
            "the majority will not shrink when nodes leave one after another; see hearth-data-safety(7)",
        ),
        ("logging", _) => (ImportVerdict::Same, "Hearth logs to the journal"),
        _ => (ImportVerdict::Same, "it only concerns Corosync"),
    };
    (verdict, reason.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: the heartbeats to a node's own address, or to a routed peer, leave on the wrong interface.
    #[test]
    fn a_link_uses_the_interface_that_has_its_address() {
        let ip = |text: &str| text.parse::<IpAddr>().unwrap();
        let local_addresses = [("10.0.0.1", 8, "wide"), ("10.1.0.1", 32, "routed"), ("10.1.0.7", 24, "narrow")]
            .map(|(address, prefix, name)| (ip(address), prefix, name.to_owned()));
        let node = NodeAddresses { name: "a", addresses: &local_addresses };

        assert_eq!(node.interface_of(&[ip("10.1.0.2"), ip("10.1.0.1")]), Some("routed"));
        assert_eq!(node.interface_of(&[ip("10.1.0.2"), ip("10.1.0.3")]), Some("narrow"));
        assert_eq!(node.interface_of(&[ip("192.0.2.1"), ip("2001:db8::1")]), None);
    }

    #[test]
    fn a_link_gets_a_common_name_if_its_interfaces_differ() {
        let (first, second) =
            ([([10, 0, 0, 1].into(), 24, "eth1".into())], [([10, 0, 0, 2].into(), 24, "ens4".into())]);
        let nodes = [NodeAddresses { name: "a", addresses: &first }, NodeAddresses { name: "b", addresses: &second }];
        let line = SourceLine { file: "corosync.conf".into(), number: 1, text: "ring0_addr 10.0.0.2".into() };
        let node = blocks::parse(&[line]).unwrap();

        let paths = heartbeat_paths(&[&node], &NetworkLookup { resolve: &|host| host.parse().ok(), nodes: &nodes });
        assert_eq!(paths, "interface ring0 a=eth1 b=ens4\nucast ring0 10.0.0.2\n");
    }
}
