//! Reads the VRRP instances and sync groups of one node.

use super::checks::{self, CheckKind, TrackedCheck};
use super::interfaces::SharedNames;
use super::programs::{self, Program};
use super::resources::{self, InstanceResources, is_plain_argument};
use super::{KeepalivedNode, local_servers};
use crate::ImportVerdict;
use crate::blocks::Statement;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// The VRRP priority of an address owner. An instance with this priority always preempts, and ignores weights.
const OWNER_PRIORITY: u8 = 255;
const DEFAULT_PRIORITY: u8 = 100;

/// A set of VRRP instances that fail over together: a sync group, or a single instance that is not in a sync group.
pub(super) struct VrrpGroup<'a> {
    pub(super) statement: &'a Statement,
    pub(super) preempts: bool,
    /// The `preempt_delay`, in seconds.
    pub(super) preempt_delay: f64,
    pub(super) resources: InstanceResources,
    pub(super) tracked_checks: Vec<TrackedCheck<'a>>,
    pub(super) notify_scripts: Vec<Program>,
    /// The instances, ordered by their router ids. There is at least one.
    pub(super) instances: Vec<VrrpInstance<'a>>,
    pub(super) sends_mail: bool,
}

/// The protocol settings of a `vrrp_instance`.
pub(super) struct VrrpInstance<'a> {
    pub(super) statement: &'a Statement,
    /// The virtual router id, with `true` for IPv6.
    pub(super) router_id: (u8, bool),
    pub(super) priority: u8,
    /// The name of the interface in Hearth's files.
    pub(super) interface: String,
    /// The silence after which a backup takes over, in seconds.
    pub(super) dead_time: f64,
    pub(super) source: Option<IpAddr>,
    pub(super) peers: Vec<IpAddr>,
}

impl VrrpGroup<'_> {
    /// Returns the priority before weights.
    pub(super) fn priority(&self) -> u8 {
        self.instances[0].priority
    }

    /// Returns true if a group of another node is the same group, because it has the same router ids.
    pub(super) fn has_same_routers(&self, other: &VrrpGroup<'_>) -> bool {
        self.instances.iter().map(|own| own.router_id).eq(other.instances.iter().map(|other| other.router_id))
    }

    pub(super) fn needs_stand_in(&self) -> bool {
        self.tracked_checks.iter().any(|check| check.needs_stand_in)
            || self.notify_scripts.iter().any(|script| script.needs_stand_in)
    }
}

/// Returns the groups of `node`, which is one of `nodes`.
pub(super) fn read_groups<'a>(
    nodes: &[KeepalivedNode],
    node: &'a KeepalivedNode,
    names: &SharedNames,
) -> Vec<VrrpGroup<'a>> {
    let (mut ungrouped, mut instance_names, mut virtual_macs) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    for statement in node.root.children_named("vrrp_instance") {
        if instance_names.insert(statement.token(1)) {
            ungrouped.extend(read_instance((node, names), statement.consume(), &mut virtual_macs));
        } else {
            statement
                .add_finding(ImportVerdict::Same, "an earlier instance has this name, so keepalived ignores it too");
        }
    }

    let mut groups = Vec::new();
    for statement in node.root.children_named("vrrp_sync_group").map(Statement::consume) {
        let mut members = Vec::new();
        for (entry, name) in
            statement.consume_entries("group").flat_map(|entry| entry.tokens.iter().map(move |name| (entry, name)))
        {
            match ungrouped.iter().position(|group| group.statement.token(1) == name) {
                Some(index) => members.push(ungrouped.remove(index)),
                None => entry.add_finding(ImportVerdict::Same, "there is no such instance, or it is in another group"),
            }
        }
        groups.extend(merge_sync_group((node, names), statement, members));
    }

    groups.append(&mut ungrouped);
    let servers =
        node.root.children_named("virtual_server").filter(|server| local_servers::is_local(nodes, node, server));
    for (address, check) in servers.filter_map(|server| local_servers::read_check(node, server)) {
        // Stopping keepalived gave up all groups, and the node did not take them back by itself.
        let has_address = |group: &VrrpGroup<'_>| group.resources.addresses.iter().any(|(ip, _)| *ip == address);
        if !groups.iter().any(has_address) {
            check.statement.add_finding(ImportVerdict::Impossible, "no instance has its address");
        }
        for group in &mut groups {
            group.tracked_checks.push(check.clone());
            group.preempts = false;
        }
    }
    for group in &mut groups {
        let dead_time = group.instances[0].dead_time;
        group.tracked_checks.iter_mut().for_each(|check| check.outlast(dead_time));
    }
    groups
}

/// Applies keepalived's rules for weights in the instances of a sync group.
fn adjust_member_weights(statement: &Statement, members: &mut [VrrpGroup<'_>]) {
    let keywords = ["sync_group_tracking_weight", "global_tracking"];
    if keywords.into_iter().filter_map(|keyword| statement.consume_last(keyword)).count() == 0 {
        for checks in members.iter_mut().map(|member| &mut member.tracked_checks) {
            checks.iter_mut().filter(|check| check.kind == CheckKind::Interface).for_each(|check| check.weight = 0);
            for check in checks.extract_if(.., |check| check.kind == CheckKind::Script && check.weight != 0) {
                let text = "keepalived does not run a script that has a weight in an instance of a sync group";
                check.statement.add_finding(ImportVerdict::Same, text);
            }
        }
    }

    let weights = |member: &VrrpGroup<'_>| {
        let weighted = member.tracked_checks.iter().filter(|check| check.weight != 0);
        weighted.map(|check| (check.name.clone(), check.weight)).collect::<BTreeSet<_>>()
    };
    if members.windows(2).any(|pair| weights(&pair[0]) != weights(&pair[1])) {
        let text = "its instances have different weights, and Hearth applies each weight to the whole group";
        statement.add_finding(ImportVerdict::Changed("sync-group-priorities"), text);
    }
}

fn merge_sync_group<'a>(
    (node, names): (&'a KeepalivedNode, &SharedNames),
    statement: &'a Statement,
    mut members: Vec<VrrpGroup<'a>>,
) -> Option<VrrpGroup<'a>> {
    adjust_member_weights(statement, &mut members);
    let mut members = members.into_iter();
    let mut group = VrrpGroup { statement, ..members.next()? };
    for mut member in members {
        group.preempts &= member.preempts;
        group.preempt_delay = group.preempt_delay.max(member.preempt_delay);
        group.resources.tokens.append(&mut member.resources.tokens);
        group.resources.addresses.append(&mut member.resources.addresses);
        group.tracked_checks.append(&mut member.tracked_checks);
        group.notify_scripts.append(&mut member.notify_scripts);
        group.instances.append(&mut member.instances);
        group.sends_mail |= member.sends_mail;
    }
    group.instances.sort_by_key(|instance| instance.router_id);

    // With an address owner among the instances, keepalived requires the group's own checks to pass.
    let has_owner = group.instances.iter().any(|instance| instance.priority == OWNER_PRIORITY);
    let own_checks = checks::read_tracked_checks((node, names), statement, &[]).into_iter();
    group
        .tracked_checks
        .extend(own_checks.map(|check| if has_owner { TrackedCheck { weight: 0, ..check } } else { check }));
    group.notify_scripts.extend(programs::read_notify_scripts(node, statement, "GROUP"));
    group.sends_mail |= sends_mail(statement);
    Some(group)
}

fn is_enabled(setting: &Statement) -> bool {
    !["false", "off", "no"].contains(&setting.token(1))
}

pub(super) fn sends_mail(block: &Statement) -> bool {
    block.consume_last("smtp_alert").is_some_and(is_enabled)
}

/// Returns the priority of an instance, whether it preempts, and its `preempt_delay` in seconds.
fn read_election_settings(node: &KeepalivedNode, statement: &Statement) -> (u8, bool, f64) {
    let state = statement.consume_last("state");
    let wants_master = state.is_some_and(|setting| setting.token(1) == "MASTER");
    if let Some(setting) = state.filter(|setting| !["MASTER", "BACKUP"].contains(&setting.token(1))) {
        setting.add_finding(ImportVerdict::Same, "keepalived reads this as BACKUP");
    }

    let priority = match statement.consume_last("priority") {
        Some(setting) => setting.token(1).parse().ok().filter(|priority| *priority > 0).unwrap_or_else(|| {
            setting.add_finding(ImportVerdict::Same, "this is not a number from 1 to 255, so keepalived uses 100");
            DEFAULT_PRIORITY
        }),
        None if wants_master => OWNER_PRIORITY,
        None => DEFAULT_PRIORITY,
    };

    // keepalived clears both settings for an instance that starts as master. In strict mode, only an owner does that.
    let mut global_strict = node.global_defs().flat_map(|globals| globals.children_named("vrrp_strict"));
    let is_strict =
        statement.children_named("strict_mode").next_back().or(global_strict.next()).is_some_and(is_enabled);
    let is_master = priority == OWNER_PRIORITY || (wants_master && !is_strict);
    let unless_master = |setting: &&Statement| {
        if is_master {
            setting.add_finding(ImportVerdict::Same, "keepalived ignores it with `state MASTER` or priority 255");
        }
        !is_master
    };
    let last_choice =
        statement.children.iter().map(Statement::keyword).rfind(|word| ["preempt", "nopreempt"].contains(word));
    let preempts =
        statement.consume_last("nopreempt").filter(unless_master).is_none() || last_choice == Some("preempt");
    let delay = statement.consume_last("preempt_delay").filter(unless_master).filter(|_| preempts && !is_strict);
    (priority, preempts, delay.and_then(super::seconds).unwrap_or(0.0))
}

/// Parses an address of `unicast_peer` or `unicast_src_ip`. keepalived ignores a prefix length.
fn parse_host(statement: &Statement, index: usize) -> Option<IpAddr> {
    let address = statement.token(index).split('/').next().and_then(|text| text.parse().ok());
    if address.is_none() {
        statement.add_finding(ImportVerdict::Impossible, "this is not an IP address");
    }
    address
}

fn read_instance<'a>(
    (node, names): (&'a KeepalivedNode, &SharedNames),
    statement: &'a Statement,
    virtual_macs: &mut BTreeSet<String>,
) -> Option<VrrpGroup<'a>> {
    let device = statement.consume_last("interface").filter(|setting| is_plain_argument(setting.token(1)));
    let (Some(device), Some(router_id)) = (device, statement.consume_value("virtual_router_id")) else {
        statement.add_finding(ImportVerdict::Impossible, "it needs an interface and a virtual_router_id");
        return None;
    };

    let interface = device.token(1);
    let (priority, preempts, preempt_delay) = read_election_settings(node, statement);
    let vmac = resources::read_virtual_mac(node, statement, router_id, virtual_macs);
    let resources = resources::translate_resources(names, statement, interface, vmac.as_ref());
    let has_address = resources.addresses.iter().any(|(_, device)| device == names.rename(interface));
    let mut tracked_checks = checks::read_tracked_checks((node, names), statement, &[interface]);

    match (statement.consume_last("dont_track_primary"), has_address || vmac.is_some()) {
        (Some(setting), true) => setting.add_finding(
            ImportVerdict::Changed("link-tracking"),
            "ignored: a node whose interface loses its link gives up the addresses, where keepalived kept them",
        ),
        (None, false) => tracked_checks.push(checks::carrier_check(names, device, interface)),
        _ => {}
    }
    for check in tracked_checks.extract_if(.., |check| check.weight != 0 && priority == OWNER_PRIORITY) {
        let text = "at priority 255, keepalived does not run a check that has a weight";
        check.statement.add_finding(ImportVerdict::Same, text);
    }

    let source = statement.consume_last("unicast_src_ip").or(statement.consume_last("mcast_src_ip"));
    let vrrp = VrrpInstance {
        statement,
        router_id: (router_id, resources.addresses.first().is_some_and(|(ip, _)| ip.is_ipv6())),
        priority,
        interface: names.rename(interface).to_owned(),
        dead_time: node.dead_time(statement),
        source: source.and_then(|setting| parse_host(setting, 1)),
        peers: statement.consume_entries("unicast_peer").filter_map(|entry| parse_host(entry, 0)).collect(),
    };
    Some(VrrpGroup {
        statement,
        preempts,
        preempt_delay,
        resources,
        tracked_checks,
        notify_scripts: programs::read_notify_scripts(node, statement, "INSTANCE"),
        instances: vec![vrrp],
        sends_mail: sends_mail(statement),
    })
}
