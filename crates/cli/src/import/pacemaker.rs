//! `hearth import pacemaker`: corosync.conf becomes ha.cf, and the CIB becomes resources.crm.

use super::blocks::{self, Item, Line};
use super::{Files, OutputFile, Translation, Verdict};
use crate::trouble::{Exit, Trouble};
use hearth_runtime::Snapshot;
use std::fmt::Write as _;
use std::net::{IpAddr, ToSocketAddrs};
use std::path::Path;

/// The default `token` of Corosync 3, and what each node beyond two adds to it, in milliseconds.
const TOKEN_MS: (u64, u64) = (3000, 650);

/// Returns the interface whose network contains `address`.
pub(crate) fn interface_for(snapshot: &Snapshot, address: IpAddr) -> Option<String> {
    let spec = hearth_types::AddressSpec { ip: address, prefix: None, interface: None, label: None, broadcast: None };
    snapshot.home(&spec).ok().map(|(link, _)| link.name.clone())
}

/// The lookups that the addresses in corosync.conf need.
pub(crate) struct Network<'a> {
    /// Returns the address of a host name or literal.
    pub(crate) resolve: &'a dyn Fn(&str) -> Option<IpAddr>,
    /// Returns the interface whose network contains an address.
    pub(crate) interface: &'a dyn Fn(IpAddr) -> Option<String>,
}

/// Returns the first address of `host`, according to this machine's resolver.
pub(crate) fn resolve(host: &str) -> Option<IpAddr> {
    Some((host, 0).to_socket_addrs().ok()?.next()?.ip())
}

/// Translates both files. `cib` is a name and a text.
pub(crate) fn translate(
    corosync: &Path,
    files: &mut dyn Files,
    (name, cib): (&str, &str),
    network: &Network<'_>,
) -> Result<Translation, Trouble> {
    let invalid = |reason: String| Trouble::new(Exit::Configuration, reason);
    let (text, file) =
        (files.read(corosync).map_err(invalid)?, std::rc::Rc::<str>::from(corosync.display().to_string()));
    let line =
        |(index, text): (usize, &str)| Line { file: file.clone(), number: index + 1, text: text.replacen(':', " ", 1) };
    let root = blocks::parse(&text.lines().enumerate().map(line).collect::<Vec<_>>(), &['#']).map_err(invalid)?;
    let mut translation = Translation::default();
    let resources = crate::crm_file::of_text(name.to_owned(), cib)?;
    let has_device = resources.crm_text().split_whitespace().any(|word| word.starts_with("stonith:"));
    let ha_cf = ha_cf(&root, network, has_device, &mut translation);
    root.collect(&explain, &mut translation.findings);
    for (line, text) in resources.problems() {
        translation.add(Verdict::Refused, format!("{name}:{line}: {text}"));
    }
    if ["fence_sbd", "external/sbd", "stonith-watchdog-timeout"].iter().any(|word| resources.crm_text().contains(word))
    {
        let text = "sbd is not used. Remove it from the CIB, then prepare its disk with `hearth disk init` and add `stonith disk \
                    DEVICE` and `watchdog /dev/watchdog` to ha.cf; see hearth-shared-disk(7)";
        translation.add(Verdict::Refused, text);
    }
    let crm = resources.crm_text().to_owned();
    translation.files = vec![OutputFile::new("ha.cf", ha_cf, 0o644), OutputFile::new("resources.crm", crm, 0o600)];
    translation.files.push(OutputFile::new("haresources", String::new(), 0o644));
    Ok(translation)
}

fn ha_cf(root: &Item, network: &Network<'_>, has_device: bool, translation: &mut Translation) -> String {
    let blank = Item::default();
    let (totem, quorum) = (root.get("totem").unwrap_or(&blank), root.get("quorum").unwrap_or(&blank));
    let nodes: Vec<&Item> = root.find("nodelist").flat_map(|list| list.take().find("node")).map(Item::take).collect();
    if nodes.is_empty() {
        translation.add(Verdict::Refused, "corosync.conf has no nodelist");
    }
    let name = |node: &&Item| {
        let name = node.get("name").or_else(|| node.get("ring0_addr")).map_or("", |item| item.word(1));
        if name.is_empty() || name.parse::<IpAddr>().is_ok() {
            node.mark(Verdict::Refused, "add `name:` with the host name of this node");
        }
        name.to_owned()
    };
    let mut text: String = totem.get("cluster_name").map(|it| format!("cluster {}\n", it.word(1))).unwrap_or_default();
    let _ = writeln!(text, "node {}", nodes.iter().map(name).collect::<Vec<_>>().join(" "));
    for link in (0..8).flat_map(|ring| nodes.iter().filter_map(move |node| node.get(&format!("ring{ring}_addr")))) {
        let address = (network.resolve)(link.word(1));
        let keyword = if address.is_some_and(|it| it.is_ipv6()) { "ucast6" } else { "ucast" };
        let device = address.and_then(network.interface).unwrap_or_else(|| {
            link.mark(
                Verdict::Warning,
                "no interface of this machine is in its network, so eth0 is a guess; correct it in ha.cf",
            );
            "eth0".to_owned()
        });
        let _ = writeln!(text, "{keyword} {device} {}", link.word(1));
    }
    let more =
        totem.value("token_coefficient").unwrap_or(TOKEN_MS.1).saturating_mul(nodes.len().saturating_sub(2) as u64);
    let _ = writeln!(text, "deadtime {}ms", totem.value("token").unwrap_or(TOKEN_MS.0).saturating_add(more));
    if let Some(setting) = quorum.get("wait_for_all") {
        match setting.word(1) == "0" && nodes.len() == 2 && has_device {
            true => text.push_str("wait_for_all no\n"),
            false => setting.mark(Verdict::Dropped, "only a fenced pair waits for all nodes, and does so by default"),
        }
    }
    for votes in nodes.iter().filter_map(|node| node.get("quorum_votes")).filter(|votes| votes.word(1) != "1") {
        votes.mark(Verdict::Refused, "every node has one vote");
    }
    text
}

fn explain(item: &Item) -> (Verdict, String) {
    let (verdict, reason) = match item.keyword() {
        "device" => {
            (Verdict::Warning, "qdevice is not used. Install Hearth on that machine, and add `witness NAME` to ha.cf")
        }
        "crypto_cipher" | "secauth" if !["none", "off"].contains(&item.word(1)) => (
            Verdict::Warning,
            "the new key only authenticates. To encrypt heartbeats, write `aes-siv` for `sha256` in authkeys",
        ),
        "auto_tie_breaker" | "last_man_standing" if item.word(1) != "0" => {
            (Verdict::Warning, "ignored; see hearth-split-brain(7)")
        }
        "two_node" => (Verdict::Dropped, "two nodes always follow the rules of a pair"),
        "logging" => (Verdict::Dropped, "Hearth logs to the journal"),
        _ => (Verdict::Dropped, "it only concerns Corosync"),
    };
    (verdict, reason.to_owned())
}
