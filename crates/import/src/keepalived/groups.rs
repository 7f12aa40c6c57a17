//! Reads the VRRP instances and sync groups of one node.

use super::KeepalivedNode;
use super::resources::{self, InstanceResources, is_plain_argument};
use super::scripts::{self, TrackedCheck};
use crate::ImportVerdict;
use crate::blocks::Statement;
use std::net::IpAddr;

/// The VRRP priority of an address owner. An instance with this priority always preempts, and ignores weights.
const OWNER_PRIORITY: u8 = 255;

/// A set of VRRP instances that fail over together: a sync group, or a single instance that is not in a sync group.
pub(super) struct VrrpGroup<'a> {
    pub(super) statement: &'a Statement,
    /// The virtual router ids, each with `true` for IPv6. They identify the same group on the other nodes.
    pub(super) router_ids: Vec<(u8, bool)>,
    pub(super) priority: u8,
    pub(super) preempts: bool,
    /// The `preempt_delay`, in seconds.
    pub(super) preempt_delay: f64,
    pub(super) resources: InstanceResources,
    pub(super) tracked_checks: Vec<TrackedCheck<'a>>,
    /// The shell lines that the group's notify hook runs.
    pub(super) notify_script: String,
    pub(super) instances: Vec<VrrpInstance<'a>>,
    pub(super) sends_mail: bool,
}

/// The protocol settings of a `vrrp_instance`.
pub(super) struct VrrpInstance<'a> {
    pub(super) statement: &'a Statement,
    pub(super) interface: String,
    /// The `advert_int`, in seconds.
    pub(super) advert_interval: f64,
    pub(super) source: Option<IpAddr>,
    pub(super) peers: Vec<IpAddr>,
}

pub(super) fn read_groups(node: &KeepalivedNode) -> Vec<VrrpGroup<'_>> {
    let mut ungrouped: Vec<VrrpGroup<'_>> = node
        .root
        .children_named("vrrp_instance")
        .filter_map(|statement| read_instance(node, statement.consume()))
        .collect();

    let mut groups = Vec::new();
    for statement in node.root.children_named("vrrp_sync_group").map(Statement::consume) {
        let mut members = Vec::new();
        for (entry, name) in
            statement.consume_entries("group").flat_map(|entry| entry.tokens.iter().map(move |name| (entry, name)))
        {
            match ungrouped.iter().position(|group| group.statement.token(1) == name) {
                Some(index) => members.push(ungrouped.remove(index)),
                None => entry.add_finding(
                    ImportVerdict::Changed("instances"),
                    "there is no such instance, or it is in another group",
                ),
            }
        }
        groups.extend(merge_sync_group(node, statement, members));
    }

    groups.append(&mut ungrouped);
    groups
}

fn merge_sync_group<'a>(
    node: &'a KeepalivedNode,
    statement: &'a Statement,
    members: Vec<VrrpGroup<'a>>,
) -> Option<VrrpGroup<'a>> {
    let has_weights = statement
        .consume_last("sync_group_tracking_weight")
        .or_else(|| statement.consume_last("global_tracking"))
        .is_some();
    let mut members = members.into_iter();
    let mut group = VrrpGroup { statement, ..members.next()? };

    for mut member in members {
        group.router_ids.append(&mut member.router_ids);
        group.preempts &= member.preempts;
        group.preempt_delay = group.preempt_delay.max(member.preempt_delay);
        group.resources.tokens.append(&mut member.resources.tokens);
        group.resources.addresses.append(&mut member.resources.addresses);
        group.tracked_checks.append(&mut member.tracked_checks);
        group.notify_script.push_str(&member.notify_script);
        group.instances.append(&mut member.instances);
        group.sends_mail |= member.sends_mail;
    }

    group.router_ids.sort_unstable();
    for track in group.tracked_checks.extract_if(.., |track| track.weight != 0 && !has_weights) {
        track.statement.add_finding(
            ImportVerdict::Changed("instances"),
            "keepalived ignores a weight in an instance of a sync group, so it is left out",
        );
    }

    let watched: Vec<&str> = group.resources.addresses.iter().map(|(_, device)| device.as_str()).collect();
    group.tracked_checks.extend(scripts::read_tracked_checks(node, statement, &watched));
    group.notify_script.push_str(&scripts::notify_lines(node, statement, "GROUP"));
    group.sends_mail |= sends_mail(statement);
    Some(group)
}

pub(super) fn sends_mail(block: &Statement) -> bool {
    block.consume_last("smtp_alert").is_some_and(|statement| !["false", "off", "no"].contains(&statement.token(1)))
}

fn read_instance<'a>(node: &'a KeepalivedNode, statement: &'a Statement) -> Option<VrrpGroup<'a>> {
    let device = statement.consume_last("interface");
    let (Some(device), Some(router_id)) =
        (device.filter(|setting| is_plain_argument(setting.token(1))), statement.consume_value("virtual_router_id"))
    else {
        statement.add_finding(ImportVerdict::Impossible, "it needs an interface and a virtual_router_id");
        return None;
    };

    let interface = device.token(1).to_owned();
    let priority = statement.consume_value("priority").unwrap_or(100_u8);
    let is_master =
        statement.consume_last("state").is_some_and(|setting| setting.token(1).eq_ignore_ascii_case("MASTER"))
            || priority == OWNER_PRIORITY;

    // keepalived clears both settings for an instance that starts as master.
    let unless_master = |setting: &&Statement| {
        if is_master {
            setting.add_finding(
                ImportVerdict::Changed("instances"),
                "keepalived ignores it with `state MASTER`, so it is left out",
            );
        }
        !is_master
    };
    let preempts = statement.consume_last("nopreempt").filter(unless_master).is_none();
    let preempt_delay = statement
        .consume_last("preempt_delay")
        .filter(unless_master)
        .and_then(|_| statement.consume_value("preempt_delay"));

    let resources = resources::translate_resources(statement, &interface, router_id);
    let mut watched: Vec<&str> = resources.addresses.iter().map(|(_, device)| device.as_str()).collect();
    let is_watched = watched.contains(&interface.as_str()) || statement.children_named("use_vmac").next().is_some();
    watched.push(&interface);
    let mut tracked_checks = scripts::read_tracked_checks(node, statement, &watched);

    match statement.consume_last("dont_track_primary") {
        Some(setting) if is_watched => setting.add_finding(
            ImportVerdict::Changed("instances"),
            "ignored: the group moves if its interface loses its link",
        ),
        None if !is_watched => tracked_checks.push(scripts::carrier_check(device, &interface, 0)),
        _ => {}
    }

    for track in tracked_checks.extract_if(.., |track| track.weight != 0 && priority == OWNER_PRIORITY) {
        track.statement.add_finding(
            ImportVerdict::Changed("instances"),
            "keepalived ignores a weight at priority 255, so it is left out. To use it, add needs::",
        );
    }

    let peer = |entry: &Statement| {
        let address = entry.keyword().parse().ok();
        if address.is_none() {
            entry.add_finding(ImportVerdict::Impossible, "this is not an IP address");
        }
        address
    };

    let vrrp = VrrpInstance {
        statement,
        interface,
        advert_interval: statement.consume_value("advert_int").filter(|seconds| *seconds > 0.0).unwrap_or(1.0),
        source: statement.consume_value("unicast_src_ip"),
        peers: statement.consume_entries("unicast_peer").filter_map(peer).collect(),
    };
    Some(VrrpGroup {
        statement,
        router_ids: vec![(router_id, resources.addresses.first().is_some_and(|(ip, _)| ip.is_ipv6()))],
        priority,
        preempts,
        preempt_delay: preempt_delay.unwrap_or(0.0),
        resources,
        tracked_checks,
        notify_script: scripts::notify_lines(node, statement, "INSTANCE"),
        instances: vec![vrrp],
        sends_mail: sends_mail(statement),
    })
}
