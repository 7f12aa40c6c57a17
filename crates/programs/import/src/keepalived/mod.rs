//! Translates the keepalived.conf of all nodes into one set of files.

mod checks;
mod glob;
mod groups;
mod interfaces;
mod keywords;
mod lines;
mod local_servers;
mod misc_check;
mod programs;
mod resources;
mod source;
mod stand_in;
mod virtual_servers;
mod words;

use super::blocks::Statement;
use super::{FileSource, ImportResult, ImportVerdict, OutputFile};
use groups::VrrpGroup;
use interfaces::SharedNames;
use lines::{GeneratedExtras, NodeGroup};
use programs::CommandFacts;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

/// Three times VRRP's longest interval between adverts, in seconds.
const MAX_DEAD_TIME: f64 = 765.0;

/// A node, with its parsed keepalived.conf.
pub struct KeepalivedNode {
    name: String,
    /// The top-level statements of the node's keepalived.conf.
    pub root: Statement,
    /// True if no keepalived.conf was given for the node, so that it is assumed to have the first node's file with a
    /// lower priority.
    is_assumed: bool,
    /// The known facts about the commands of the check scripts and notify scripts.
    commands: BTreeMap<String, CommandFacts>,
}

impl KeepalivedNode {
    /// Reads the configuration of a node.
    pub fn read(name: &str, path: &Path, files: &mut dyn FileSource) -> anyhow::Result<KeepalivedNode> {
        let root = source::read(name, path, files)?;
        hearth_runtime::secrets::collect(|secrets| root.collect_secrets(secrets));

        let (mut commands, mut pending) = (BTreeSet::new(), vec![&root]);
        while let Some(statement) = pending.pop() {
            commands.extend(keywords::names_program(statement.keyword()).then(|| statement.token(1)));
            pending.extend(&statement.children);
        }
        let commands = commands.into_iter().map(|text| (text.to_owned(), CommandFacts::gather(text, files))).collect();
        Ok(KeepalivedNode { name: name.to_owned(), root, is_assumed: false, commands })
    }

    /// Returns a node that is assumed to have the first node's file with a lower priority.
    pub fn with_assumed_config(name: &str) -> KeepalivedNode {
        KeepalivedNode {
            name: name.to_owned(),
            root: Statement::default(),
            is_assumed: true,
            commands: BTreeMap::new(),
        }
    }

    /// Returns the virtual IPs of each VRRP instance, by the name of the instance.
    pub fn addresses(&self) -> BTreeMap<&str, Vec<IpAddr>> {
        let addresses = |instance: &Statement| {
            let entries = instance.children_named("virtual_ipaddress").flat_map(|list| &list.children);
            entries.filter_map(|entry| entry.keyword().split('/').next()?.parse().ok()).collect()
        };
        self.root.children_named("vrrp_instance").map(|instance| (instance.token(1), addresses(instance))).collect()
    }

    /// Returns the shortest silence after which a backup takes over an instance.
    pub fn shortest_dead_time(&self) -> Duration {
        let dead_times = self.root.children_named("vrrp_instance").map(|instance| self.dead_time(instance));
        Duration::from_secs_f64(dead_times.fold(MAX_DEAD_TIME, f64::min))
    }

    /// Returns the silence after which a backup takes over a `vrrp_instance`, in seconds.
    fn dead_time(&self, instance: &Statement) -> f64 {
        let adverts = instance.consume_last("down_timer_adverts").or(self.global_setting("vrrp_down_timer_adverts"));
        let interval = instance.consume_last("advert_int").and_then(seconds).unwrap_or(1.0);
        interval * adverts.and_then(seconds).unwrap_or(3.0)
    }

    /// Returns what is known about the command of a statement that names a program.
    fn facts_about(&self, statement: &Statement) -> CommandFacts {
        self.commands.get(statement.token(1)).copied().unwrap_or_default()
    }

    fn global_defs(&self) -> impl Iterator<Item = &Statement> {
        self.root.children_named("global_defs").map(Statement::consume)
    }

    fn global_setting(&self, keyword: &str) -> Option<&Statement> {
        self.global_defs().filter_map(|globals| globals.consume_last(keyword)).last()
    }
}

/// Returns the value of a setting if it is a positive number, such as a time in seconds.
fn seconds(setting: &Statement) -> Option<f64> {
    words::leading_number(setting.token(1)).filter(|seconds| *seconds > 0.0)
}

/// Returns a name that is safe as a file name and in haresources.
fn safe_file_name(name: &str) -> String {
    name.chars().map(|ch| if ch.is_ascii_alphanumeric() || ch == '-' { ch } else { '_' }).take(50).collect()
}

/// The error for a list of nodes that has an invalid or duplicate name, or whose first node has no file.
#[derive(Debug, thiserror::Error)]
#[error("expected different host names, and a file for at least the first node")]
pub struct InvalidNodeList;

/// Translates the configurations of all nodes into one set of Hearth's files.
pub fn translate(nodes: &[KeepalivedNode]) -> Result<ImportResult, InvalidNodeList> {
    let names: BTreeSet<String> = nodes.iter().map(|node| node.name.to_lowercase()).collect();
    let is_name =
        |name: &String| !name.is_empty() && name.chars().all(|ch| ch.is_ascii_alphanumeric() || "-_.".contains(ch));
    let has_duplicates = names.len() < nodes.len();
    let lacks_first_file = nodes.first().is_none_or(|first| first.is_assumed);
    if has_duplicates || !names.iter().all(is_name) || lacks_first_file {
        return Err(InvalidNodeList);
    }

    let mut translation = ImportResult::default();
    let shared_names = SharedNames::assign(nodes);
    let groups_by_node: Vec<Vec<VrrpGroup<'_>>> =
        nodes.iter().zip(&shared_names).map(|(node, names)| groups::read_groups(nodes, node, names)).collect();
    let merged_groups = merge_groups(nodes, &groups_by_node, &mut translation);

    let node_names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
    let mut extras = GeneratedExtras::new(&node_names, &merged_groups);
    let (haresources, balancers) = build_haresources(nodes, &merged_groups, &mut extras);
    let mut ha_cf = build_ha_cf(nodes, &merged_groups, &extras, &mut translation);
    ha_cf.extend(shared_names.iter().zip(&node_names).flat_map(|(names, node)| names.ha_cf_lines(node)));
    ha_cf += &extras.ha_cf_text();
    translation.files =
        vec![OutputFile::new("ha.cf", ha_cf, 0o644), OutputFile::new("haresources", haresources, 0o644)];
    translation
        .files
        .extend(balancers.into_iter().chain(extras.has_stand_in.then(stand_in::files).into_iter().flatten()));
    translation.protect_secrets();

    for node in nodes {
        // Iterating over the `global_defs` blocks marks them as translated.
        node.global_defs().for_each(drop);
        node.root.collect_findings(&keywords::explain_unused, &mut translation.findings);
    }
    Ok(translation)
}

/// Returns the definitions of each group, one from every node that has the group, with the highest priority first.
fn merge_groups<'a>(
    nodes: &'a [KeepalivedNode],
    groups_by_node: &'a [Vec<VrrpGroup<'a>>],
    translation: &mut ImportResult,
) -> Vec<Vec<NodeGroup<'a>>> {
    let mut merged_groups: Vec<Vec<NodeGroup<'_>>> = Vec::new();
    for (node, local_groups) in nodes.iter().zip(groups_by_node) {
        if node.is_assumed {
            let text = format!(
                "{} is assumed to have the file of {}, with a priority that is 1 lower",
                node.name, nodes[0].name
            );
            translation.add_finding(ImportVerdict::Changed("assumed-node"), text);
        } else if local_groups.is_empty() {
            let text = format!("{} has no vrrp_instance, so it is not part of a cluster", node.name);
            translation.add_finding(ImportVerdict::Impossible, text);
        }

        for group in if node.is_assumed { &groups_by_node[0] } else { local_groups } {
            let priority = (group.priority() - u8::from(node.is_assumed)).max(1);
            let member = NodeGroup { node: &node.name, group, priority };
            // Instances on different networks may share a router id, so one with a common address is preferred.
            let candidates = merged_groups.iter_mut().filter(|members| {
                members[0].group.has_same_routers(group) && members.iter().all(|member| member.node != node.name)
            });
            let is_disjoint = |other: &VrrpGroup<'_>| {
                !other.resources.addresses.iter().any(|address| group.resources.addresses.contains(address))
            };
            match candidates.min_by_key(|members| is_disjoint(members[0].group)) {
                Some(members) => members.push(member),
                None => merged_groups.push(vec![member]),
            }
        }
    }

    // Between equal priorities, VRRP elects the higher address.
    for members in &mut merged_groups {
        members.sort_by_key(|member| Reverse((member.priority, member.group.instances[0].source)));
    }
    merged_groups
}

/// Returns the text of haresources, and the ldirectord files of the virtual servers.
fn build_haresources(
    nodes: &[KeepalivedNode],
    merged_groups: &[Vec<NodeGroup<'_>>],
    extras: &mut GeneratedExtras<'_>,
) -> (String, Vec<OutputFile>) {
    let servers: Vec<Vec<virtual_servers::VirtualServer<'_>>> =
        nodes.iter().map(|node| virtual_servers::read_virtual_servers(nodes, node)).collect();
    let reference_servers = servers.iter().find(|node_servers| !node_servers.is_empty()).map_or(&[][..], Vec::as_slice);
    for server in servers.iter().flatten().filter(|server| {
        reference_servers.iter().all(|reference| (&reference.text, &reference.script) != (&server.text, &server.script))
    }) {
        server.statement.add_finding(
            ImportVerdict::Impossible,
            "it differs from the virtual servers of the first node, but all nodes of Hearth share one list",
        );
    }

    let owner = |server: &virtual_servers::VirtualServer<'_>| {
        let has_address = |members: &Vec<NodeGroup<'_>>| {
            members[0].group.resources.addresses.iter().any(|(ip, _)| Some(*ip) == server.address)
        };
        merged_groups.iter().position(has_address).unwrap_or_else(|| {
            server.statement.add_finding(
                ImportVerdict::Changed("virtual-servers"),
                "no instance has its address, so it runs with the first group",
            );
            0
        })
    };

    let (mut text, mut files, mut used_names) = (String::new(), Vec::new(), BTreeSet::new());
    used_names.extend(
        nodes.iter().map(|node| node.name.to_lowercase()).chain(["all", "local", "foreign"].map(str::to_owned)),
    );
    let mut addresses = BTreeSet::new();
    for script in reference_servers.iter().filter_map(|server| server.script.as_ref()) {
        files.extend((!files.contains(script)).then(|| script.clone()));
    }

    for (index, members) in merged_groups.iter().enumerate() {
        let group = members[0].group;
        let resource_set = |group: &VrrpGroup<'_>| group.resources.tokens.iter().cloned().collect::<BTreeSet<String>>();
        for other in members.iter().filter(|other| resource_set(other.group) != resource_set(group)) {
            let reason = format!(
                "its addresses, interfaces or routes differ from those on {}; make them the same",
                members[0].node
            );
            other.group.statement.add_finding(ImportVerdict::Impossible, reason);
        }

        if let Some((ip, _)) = group
            .resources
            .addresses
            .iter()
            .find(|(ip, device)| !addresses.insert(resources::scoped_address(*ip, device)))
        {
            group.statement.add_finding(
                ImportVerdict::Impossible,
                format!("{ip} also belongs to an instance with another virtual_router_id or sync group"),
            );
        }

        let mut name = safe_file_name(group.statement.token(1));
        while !name.starts_with(|ch: char| ch.is_ascii_alphabetic()) || !used_names.insert(name.to_lowercase()) {
            name = format!("vrrp-{name}");
        }

        let mut tokens = vec![format!("name::{name}")];
        tokens.extend(group.resources.tokens.iter().cloned());
        let sections: Vec<&str> = reference_servers
            .iter()
            .filter(|server| owner(server) == index)
            .map(|server| server.text.as_str())
            .collect();
        if !sections.is_empty() {
            files.push(OutputFile::new(&format!("lvs-{name}.cf"), sections.join("\n"), 0o644));
            tokens.push(format!("ldirectord::lvs-{name}.cf"));
        }

        if tokens.len() == 1 && members.iter().all(|member| member.group.notify_scripts.is_empty()) {
            let text = "it has no address and no notify script, and is left out with its checks";
            group.statement.add_finding(ImportVerdict::Changed("empty-instance"), text);
            continue;
        }
        tokens.extend(extras.tokens(members));

        let terminator = (members.len() < nodes.len()).then_some("nobody");
        let order: Vec<&str> = members.iter().map(|member| member.node).chain(terminator).collect();
        let is_long = tokens.iter().map(String::len).sum::<usize>() > 100;
        let separator = if is_long { " \\\n\t" } else { " " };
        let _ = writeln!(text, "{} {}", order.join(","), tokens.join(separator));
    }
    (text, files)
}

fn build_ha_cf(
    nodes: &[KeepalivedNode],
    merged_groups: &[Vec<NodeGroup<'_>>],
    extras: &GeneratedExtras<'_>,
    translation: &mut ImportResult,
) -> String {
    let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
    let mut text = format!("node {}\n{}", names.join(" "), heartbeat_paths(&names, merged_groups, translation));

    let groups = || merged_groups.iter().flatten().map(|member| member.group);
    let instances = || groups().flat_map(|group| &group.instances);
    let dead_time = instances().map(|instance| instance.dead_time).fold(MAX_DEAD_TIME, f64::min).max(0.2);
    let _ = writeln!(text, "deadtime {}ms", (dead_time * 1000.0).round());

    let global_times = |keyword| nodes.iter().filter_map(move |node| node.global_setting(keyword)).filter_map(seconds);
    let startup_delay = global_times("vrrp_startup_delay").reduce(f64::max);
    // A keepalived that starts alone waits no longer than one that loses its peer.
    let _ = match startup_delay {
        Some(delay) => writeln!(text, "initdead {}", (delay + dead_time).ceil()),
        None => writeln!(text, "initdead {}ms", (dead_time * 1000.0).round()),
    };
    let refreshes = instances().filter_map(|instance| instance.statement.consume_last("garp_master_refresh"));
    let refresh = refreshes.filter_map(seconds).chain(global_times("vrrp_garp_master_refresh")).reduce(f64::min);
    text.extend(refresh.map(|interval| format!("garp_refresh {}\n", interval.ceil().min(3600.0))));

    let preempting = merged_groups.iter().flat_map(|members| lines::preempting_members(members));
    let delay = preempting.map(|member| member.group.preempt_delay).fold(0.0, f64::max);
    merged_groups.iter().for_each(|members| lines::report_election_changes(members, delay));
    let _ = match extras.has_failback {
        true if delay > 0.0 => writeln!(text, "auto_failback on {delay}"),
        true => writeln!(text, "auto_failback on"),
        false => writeln!(text, "auto_failback off"),
    };

    let globals = || nodes.iter().flat_map(KeepalivedNode::global_defs);
    if globals().filter(|block| groups::sends_mail(block)).count() > 0 || groups().any(|group| group.sends_mail) {
        let recipients: BTreeSet<&str> =
            globals().flat_map(|block| block.consume_entries("notification_email")).map(Statement::keyword).collect();
        let recipients: Vec<&str> =
            recipients.into_iter().filter(|recipient| resources::is_plain_argument(recipient)).collect();
        text.extend((!recipients.is_empty()).then(|| format!("alert MailTo {}\n", recipients.join(" "))));
    }

    if nodes.len() > 2 {
        text.push_str("quorum no\n");
        let reason =
            "`quorum no` lets the last node serve, as with keepalived. In a split, every side may serve the addresses";
        translation.add_finding(ImportVerdict::Same, reason);
    }
    text
}

/// Returns the lines of ha.cf that define the heartbeat paths: one path for each interface that VRRP uses.
fn heartbeat_paths(names: &[&str], merged_groups: &[Vec<NodeGroup<'_>>], translation: &mut ImportResult) -> String {
    let mut interfaces: BTreeMap<&str, (BTreeSet<IpAddr>, &Statement)> = BTreeMap::new();
    for instance in merged_groups.iter().flatten().flat_map(|member| &member.group.instances) {
        let (addresses, _) = interfaces.entry(&instance.interface).or_insert((BTreeSet::new(), instance.statement));
        let is_other_family =
            addresses.first().zip(instance.peers.first()).is_some_and(|(a, b)| a.is_ipv4() != b.is_ipv4());
        if !instance.peers.is_empty() && !is_other_family {
            addresses.extend(instance.peers.iter().copied().chain(instance.source));
        }
    }

    let mut text = String::new();
    for (interface, (addresses, statement)) in interfaces {
        if addresses.len() > names.len() {
            let reason = format!(
                "{} machines use VRRP on {interface}, but {} nodes were given; list all of them",
                addresses.len(),
                names.len()
            );
            statement.add_finding(ImportVerdict::Impossible, reason);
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
            translation.add_finding(ImportVerdict::Changed("unknown-address"), reason);
        }
    }
    text
}
