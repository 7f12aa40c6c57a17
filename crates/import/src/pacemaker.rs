//! Translates a Pacemaker cluster: corosync.conf becomes ha.cf, and the CIB becomes resources.crm.

use super::blocks::{self, SourceLine, Statement};
use super::{FileSource, ImportResult, ImportVerdict, OutputFile};
use hearth_runtime::NetworkSnapshot;
use std::fmt::Write as _;
use std::net::{IpAddr, ToSocketAddrs};
use std::path::Path;

/// The default `token` timeout of Corosync 3, and the increment for each node beyond two, in milliseconds.
const DEFAULT_TOKEN_MS: (u64, u64) = (3000, 650);

/// Returns the interface whose network contains `address`.
pub fn interface_for(snapshot: &NetworkSnapshot, address: IpAddr) -> Option<String> {
    let spec = hearth_types::AddressSpec { ip: address, prefix: None, interface: None, label: None, broadcast: None };
    snapshot.placement(&spec).ok().map(|(link, _)| link.name.clone())
}

/// The network lookups that are needed to translate the addresses in corosync.conf into heartbeat paths.
pub struct NetworkLookup<'a> {
    /// Returns the address of a host name or literal.
    pub resolve: &'a dyn Fn(&str) -> Option<IpAddr>,
    /// Returns the interface whose network contains an address.
    pub interface: &'a dyn Fn(IpAddr) -> Option<String>,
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

/// A CIB that the caller has converted to crm syntax and checked.
pub struct Cib<'a> {
    /// The name by which findings refer to the CIB.
    pub name: &'a str,
    /// The configuration in crm syntax.
    pub crm_text: &'a str,
    /// The parts that hearthd cannot run, each with its line in the original file.
    pub problems: Vec<(usize, String)>,
}

/// Translates corosync.conf and the CIB.
pub fn translate(corosync: &Corosync, cib: &Cib<'_>, network: &NetworkLookup<'_>) -> ImportResult {
    let mut translation = ImportResult::default();
    let has_device = cib.crm_text.split_whitespace().any(|token| token.starts_with("stonith:"));
    let ha_cf = build_ha_cf(&corosync.root, network, has_device, &mut translation);
    corosync.root.collect_findings(&explain_unused, &mut translation.findings);

    for (line, text) in &cib.problems {
        translation.add_finding(ImportVerdict::Impossible, format!("{}:{line}: {text}", cib.name));
    }

    if uses_sbd(cib.crm_text) {
        let text = "sbd is not used. Remove it from the CIB, then prepare its disk with `hearth disk init` and add `stonith disk \
                    DEVICE` and `watchdog /dev/watchdog` to ha.cf; see hearth-shared-disk(7)";
        translation.add_finding(ImportVerdict::Impossible, text);
    }

    let crm = cib.crm_text.to_owned();
    translation.files = vec![OutputFile::new("ha.cf", ha_cf, 0o644), OutputFile::new("resources.crm", crm, 0o600)];
    translation.files.push(OutputFile::new("haresources", String::new(), 0o644));
    translation
}

/// Returns true if the configuration has an sbd device, or a watchdog timeout other than 0, which relies on sbd.
fn uses_sbd(crm_text: &str) -> bool {
    let refers_to_sbd = |token: String| match token.split_once('=') {
        Some(("stonith-watchdog-timeout", timeout)) => timeout.contains(|ch| matches!(ch, '1'..='9')),
        _ => token.contains("fence_sbd") || token.contains("external/sbd"),
    };
    hearth_crm::split_definitions(crm_text).into_iter().flat_map(|definition| definition.tokens).any(refers_to_sbd)
}

fn build_ha_cf(
    root: &Statement,
    network: &NetworkLookup<'_>,
    has_device: bool,
    translation: &mut ImportResult,
) -> String {
    let empty = Statement::default();
    let (totem, quorum) = (root.consume_last("totem").unwrap_or(&empty), root.consume_last("quorum").unwrap_or(&empty));
    let nodes: Vec<&Statement> = root
        .children_named("nodelist")
        .flat_map(|list| list.consume().children_named("node"))
        .map(Statement::consume)
        .collect();
    if nodes.is_empty() {
        translation.add_finding(ImportVerdict::Impossible, "corosync.conf has no nodelist");
    }

    let name = |node: &&Statement| {
        let name = node
            .consume_last("name")
            .or_else(|| node.consume_last("ring0_addr"))
            .map_or("", |statement| statement.token(1));
        if name.is_empty() || name.parse::<IpAddr>().is_ok() {
            node.add_finding(ImportVerdict::Impossible, "add `name:` with the host name of this node");
        }
        name.to_owned()
    };
    let mut text: String = totem
        .consume_last("cluster_name")
        .map(|statement| format!("cluster {}\n", statement.token(1)))
        .unwrap_or_default();
    let _ = writeln!(text, "node {}", nodes.iter().map(name).collect::<Vec<_>>().join(" "));

    for link in
        (0..8).flat_map(|ring| nodes.iter().filter_map(move |node| node.consume_last(&format!("ring{ring}_addr"))))
    {
        let address = (network.resolve)(link.token(1));
        let keyword = if address.is_some_and(|ip| ip.is_ipv6()) { "ucast6" } else { "ucast" };
        let device = address.and_then(network.interface).unwrap_or_else(|| {
            link.add_finding(
                ImportVerdict::Changed("corosync"),
                "no interface of this machine is in its network, so eth0 is a guess; correct it in ha.cf",
            );
            "eth0".to_owned()
        });
        let _ = writeln!(text, "{keyword} {device} {}", link.token(1));
    }

    let coefficient_ms: u64 = totem.consume_value("token_coefficient").unwrap_or(DEFAULT_TOKEN_MS.1);
    let extra_ms = coefficient_ms.saturating_mul(nodes.len().saturating_sub(2) as u64);
    let token_ms: u64 = totem.consume_value("token").unwrap_or(DEFAULT_TOKEN_MS.0);
    let _ = writeln!(text, "deadtime {}ms", token_ms.saturating_add(extra_ms));

    if let Some(setting) = quorum.consume_last("wait_for_all") {
        match setting.token(1) == "0" && nodes.len() == 2 && has_device {
            true => text.push_str("wait_for_all no\n"),
            false => setting
                .add_finding(ImportVerdict::Same, "only a fenced pair waits for all nodes, and does so by default"),
        }
    }

    for votes in nodes.iter().filter_map(|node| node.consume_last("quorum_votes")).filter(|votes| votes.token(1) != "1")
    {
        votes.add_finding(ImportVerdict::Impossible, "every node has one vote");
    }
    text
}

fn explain_unused(statement: &Statement) -> (ImportVerdict, String) {
    let (verdict, reason) = match statement.keyword() {
        "device" => (
            ImportVerdict::Changed("corosync"),
            "qdevice is not used. Install Hearth on that machine, and add `witness NAME` to ha.cf",
        ),
        "crypto_cipher" | "secauth" if !["none", "off"].contains(&statement.token(1)) => (
            ImportVerdict::Changed("corosync"),
            "the new key only authenticates. To encrypt heartbeats, write `aes-siv` for `sha256` in authkeys",
        ),
        "auto_tie_breaker" | "last_man_standing" if statement.token(1) != "0" => {
            (ImportVerdict::Changed("corosync"), "ignored; see hearth-split-brain(7)")
        }
        "two_node" => (ImportVerdict::Same, "two nodes always follow the rules of a pair"),
        "logging" => (ImportVerdict::Same, "Hearth logs to the journal"),
        _ => (ImportVerdict::Same, "it only concerns Corosync"),
    };
    (verdict, reason.to_owned())
}
