//! `hearth import keepalived`: translates the keepalived.conf of all nodes into one set of files.

mod balance;
mod groups;
mod keywords;
mod lines;
mod resources;
mod scripts;
mod source;
mod weights;

use super::blocks::Item;
use super::{Files, OutputFile, Translation, Verdict};
use crate::trouble::{Exit, Trouble};
use groups::Group;
use lines::{Extras, Member};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::IpAddr;
use std::path::Path;

/// A node and its configuration.
pub(crate) struct Node {
    name: String,
    pub(crate) root: Item,
    /// It has no file of its own.
    is_assumed: bool,
    /// The check scripts that could be read, by path.
    script_texts: BTreeMap<String, String>,
}

impl Node {
    /// Reads the configuration of a node.
    pub(crate) fn read(name: &str, path: &Path, files: &mut dyn Files) -> Result<Node, Trouble> {
        let root = source::read(name, path, files).map_err(|reason| Trouble::new(Exit::Configuration, reason))?;
        hearth_runtime::secrets::collect(|secrets| root.collect_secrets(secrets));
        let commands = root.find("vrrp_script").flat_map(|script| script.find("script"));
        let paths = commands.filter_map(|it| it.word(1).split_whitespace().next()).filter(|path| path.starts_with('/'));
        let texts = paths.filter_map(|path| Some((path.to_owned(), files.read(Path::new(path)).ok()?)));
        let script_texts = texts.filter(|(_, text)| text.starts_with("#!")).collect();
        Ok(Node { name: name.to_owned(), root, is_assumed: false, script_texts })
    }

    /// Returns a node that is assumed to have the first node's file with a lower priority.
    pub(crate) fn assumed(name: &str) -> Node {
        Node { name: name.to_owned(), root: Item::default(), is_assumed: true, script_texts: BTreeMap::new() }
    }

    /// Returns the addresses of each instance, by its name.
    pub(crate) fn addresses(&self) -> BTreeMap<&str, Vec<IpAddr>> {
        let addresses = |instance: &Item| {
            let entries = instance.find("virtual_ipaddress").flat_map(|list| &list.children);
            entries.filter_map(|entry| entry.keyword().split('/').next()?.parse().ok()).collect()
        };
        self.root.find("vrrp_instance").map(|instance| (instance.word(1), addresses(instance))).collect()
    }

    fn globals(&self) -> impl Iterator<Item = &Item> {
        self.root.find("global_defs").map(Item::take)
    }

    fn script_user(&self) -> Option<&str> {
        self.globals().filter_map(|globals| globals.get("script_user")).last().map(|item| item.word(1))
    }
}

pub(crate) fn translate(nodes: &[Node]) -> Result<Translation, Trouble> {
    let names: BTreeSet<String> = nodes.iter().map(|node| node.name.to_lowercase()).collect();
    let is_name =
        |name: &String| !name.is_empty() && name.chars().all(|it| it.is_ascii_alphanumeric() || "-_.".contains(it));
    if names.len() < nodes.len() || !names.iter().all(is_name) || nodes.first().is_none_or(|first| first.is_assumed) {
        let trouble =
            Trouble::new(Exit::Usage, "expected different host names, and a file for at least the first node");
        return Err(trouble.help("write: hearth import keepalived lb1=lb1.conf lb2=lb2.conf"));
    }
    let mut translation = Translation::default();
    let read: Vec<Vec<Group<'_>>> = nodes.iter().map(groups::read).collect();
    let mut clusters: Vec<Vec<Member<'_>>> = Vec::new();
    for (node, own) in nodes.iter().zip(&read) {
        if node.is_assumed {
            let text = format!("{} is assumed to have the file of {}, with a lower priority", node.name, nodes[0].name);
            translation.add(Verdict::Warning, text);
        } else if own.is_empty() {
            translation
                .add(Verdict::Refused, format!("{} has no vrrp_instance, so it is not part of a cluster", node.name));
        }
        for group in if node.is_assumed { &read[0] } else { own } {
            let member = Member { node: &node.name, group, is_assumed: node.is_assumed };
            let is_same = |known: &&mut Vec<Member<'_>>| {
                known[0].group.key == group.key && known.iter().all(|it| it.node != node.name)
            };
            match clusters.iter_mut().find(is_same) {
                Some(known) => known.push(member),
                None => clusters.push(vec![member]),
            }
        }
    }
    clusters
        .iter_mut()
        .for_each(|members| members.sort_by_key(|it| (it.is_assumed, std::cmp::Reverse(it.group.priority))));
    let mut extras = Extras::default();
    let (haresources, balancers) = haresources(nodes, &clusters, &mut extras);
    let ha_cf = ha_cf(nodes, &clusters, &extras, &mut translation);
    translation.files =
        vec![OutputFile::new("ha.cf", ha_cf, 0o644), OutputFile::new("haresources", haresources, 0o644)];
    translation.files.extend(balancers.into_iter().chain(extras.scripts));
    translation.protect_secrets();
    for node in nodes {
        node.globals().for_each(drop);
        node.root.collect(&keywords::explain, &mut translation.findings);
    }
    Ok(translation)
}

/// Returns haresources, and the files of the virtual servers.
fn haresources(nodes: &[Node], clusters: &[Vec<Member<'_>>], extras: &mut Extras) -> (String, Vec<OutputFile>) {
    let servers: Vec<Vec<balance::VirtualServer<'_>>> = nodes.iter().map(balance::read).collect();
    let used = servers.iter().find(|it| !it.is_empty()).map_or(&[][..], Vec::as_slice);
    for server in servers.iter().flatten().filter(|server| used.iter().all(|it| it.text != server.text)) {
        server.item.mark(Verdict::Refused, "it differs from the virtual servers of the first node; make them the same");
    }
    let owner = |server: &balance::VirtualServer<'_>| {
        let has = |members: &Vec<Member<'_>>| {
            members[0].group.resources.addresses.iter().any(|(ip, _)| Some(*ip) == server.address)
        };
        clusters.iter().position(has).unwrap_or_else(|| {
            server.item.mark(Verdict::Warning, "no instance has its address, so it runs with the first group");
            0
        })
    };
    let (mut text, mut files, mut taken) = (String::new(), Vec::new(), BTreeSet::new());
    taken.extend(
        nodes.iter().map(|node| node.name.to_lowercase()).chain(["all", "local", "foreign"].map(str::to_owned)),
    );
    let mut addresses = BTreeSet::new();
    for (index, members) in clusters.iter().enumerate() {
        let group = members[0].group;
        let sorted = |group: &Group<'_>| group.resources.words.iter().cloned().collect::<BTreeSet<String>>();
        for other in members.iter().filter(|other| sorted(other.group) != sorted(group)) {
            let reason = format!(
                "its addresses, interfaces or routes differ from those on {}; make them the same",
                members[0].node
            );
            other.group.item.mark(Verdict::Refused, reason);
        }
        if let Some((ip, _)) =
            group.resources.addresses.iter().find(|(ip, device)| !addresses.insert(resources::scoped(*ip, device)))
        {
            group.item.mark(
                Verdict::Refused,
                format!("{ip} also belongs to an instance with another virtual_router_id or sync group"),
            );
        }
        let mut name = scripts::file_name(group.item.word(1));
        name.truncate(50);
        while !name.starts_with(|it: char| it.is_ascii_alphabetic()) || !taken.insert(name.to_lowercase()) {
            name = format!("vrrp-{name}");
        }
        let mut words = vec![format!("name::{name}")];
        words.extend(group.resources.words.iter().cloned());
        let sections: Vec<&str> =
            used.iter().filter(|server| owner(server) == index).map(|it| it.text.as_str()).collect();
        if !sections.is_empty() {
            files.push(OutputFile::new(&format!("lvs-{name}.cf"), sections.join("\n"), 0o644));
            words.push(format!("ldirectord::lvs-{name}.cf"));
        }
        let has_resources = words.len() > 1;
        words.extend(lines::observers(members, extras));
        if !has_resources && !words.iter().any(|word| word.starts_with("notify::")) {
            members.iter().for_each(|it| {
                it.group.item.mark(Verdict::Warning, "it has no address and no notify script, and is left out")
            });
            continue;
        }
        let order: Vec<&str> =
            members.iter().map(|it| it.node).chain((members.len() < nodes.len()).then_some("nobody")).collect();
        let separator = if words.iter().map(String::len).sum::<usize>() > 100 { " \\\n\t" } else { " " };
        let _ = writeln!(text, "{} {}", order.join(","), words.join(separator));
    }
    (text, files)
}

fn ha_cf(nodes: &[Node], clusters: &[Vec<Member<'_>>], extras: &Extras, translation: &mut Translation) -> String {
    let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
    let mut text = format!("node {}\n{}", names.join(" "), paths(&names, clusters, translation));
    let groups = || clusters.iter().flatten().map(|member| member.group);
    let advert = groups().flat_map(|group| &group.instances).map(|it| it.advert_interval).fold(255.0, f64::min);
    let _ = writeln!(text, "deadtime {}ms", (advert * 3000.0).round().max(200.0));
    let returning: Vec<&Vec<Member<'_>>> = clusters.iter().filter(|members| lines::fails_back(members)).collect();
    let delay = returning.iter().map(|members| members[0].group.preempt_delay).fold(0.0, f64::max);
    if clusters.iter().any(|members| members.len() > 1 && !lines::fails_back(members)) || returning.is_empty() {
        text.push_str("auto_failback off\n");
        let reason =
            "auto_failback is one setting for all groups. It is off, so this group returns only with `hearth failback`";
        returning.iter().for_each(|members| members[0].group.item.mark(Verdict::Warning, reason));
    } else {
        let _ = writeln!(text, "auto_failback on{}", if delay > 0.0 { format!(" {delay}") } else { String::new() });
        for group in returning.iter().map(|members| members[0].group).filter(|group| group.preempt_delay < delay) {
            group.item.mark(Verdict::Warning, format!("all groups share the longest preempt_delay, {delay} s"));
        }
    }
    for (word, settings) in &extras.settings {
        text.extend(settings.iter().map(|setting| format!("{setting} {word}\n")));
    }
    let globals = || nodes.iter().flat_map(Node::globals);
    if globals().filter(|it| groups::sends_mail(it)).count() > 0 || groups().any(|group| group.sends_mail) {
        let recipients: BTreeSet<&str> =
            globals().flat_map(|it| it.entries("notification_email")).map(Item::keyword).collect();
        let recipients: Vec<&str> = recipients.into_iter().filter(|it| resources::is_plain(it)).collect();
        text.extend((!recipients.is_empty()).then(|| format!("alert MailTo {}\n", recipients.join(" "))));
    }
    if nodes.len() > 2 {
        let reason = format!(
            "{} of the {} nodes must be online. With keepalived the last node still served",
            nodes.len().min(7) / 2 + 1,
            nodes.len()
        );
        translation.add(Verdict::Warning, reason);
    }
    text
}

/// Returns the heartbeat paths: one for each interface that VRRP uses.
fn paths(names: &[&str], clusters: &[Vec<Member<'_>>], translation: &mut Translation) -> String {
    let mut interfaces: BTreeMap<&str, (BTreeSet<IpAddr>, &Item)> = BTreeMap::new();
    for instance in clusters.iter().flatten().flat_map(|member| &member.group.instances) {
        let (known, _) = interfaces.entry(&instance.interface).or_insert((BTreeSet::new(), instance.item));
        let is_other_family =
            known.first().zip(instance.peers.first()).is_some_and(|(a, b)| a.is_ipv4() != b.is_ipv4());
        if !instance.peers.is_empty() && !is_other_family {
            known.extend(instance.peers.iter().copied().chain(instance.source));
        }
    }
    let mut text = String::new();
    for (interface, (addresses, item)) in interfaces {
        if addresses.len() > names.len() {
            let reason = format!(
                "{} machines use VRRP on {interface}, but {} nodes were given; list all of them",
                addresses.len(),
                names.len()
            );
            item.mark(Verdict::Refused, reason);
        }
        let keyword = if addresses.first().is_some_and(IpAddr::is_ipv6) { "ucast6" } else { "ucast" };
        text.extend(addresses.iter().map(|address| format!("{keyword} {interface} {address}\n")));
        if addresses.is_empty() {
            let _ = writeln!(text, "bcast {interface}");
        } else if addresses.len() < names.len() {
            let _ = writeln!(text, "{keyword} {interface} {}", names[0]);
            let reason = format!(
                "the address of {0} on {interface} is in no file, so the name {0} must resolve to it",
                names[0]
            );
            translation.add(Verdict::Warning, reason);
        }
    }
    text
}
