//! Reads the instances and sync groups of one node.

use super::Node;
use super::resources::{self, Resources, is_plain};
use super::scripts::{self, Track};
use crate::import::Verdict;
use crate::import::blocks::Item;
use std::net::IpAddr;

/// The priority of an address owner, which always preempts and ignores weights.
const OWNER: u8 = 255;

/// A unit of failover: a sync group, or an instance that is in none.
pub(super) struct Group<'a> {
    pub(super) item: &'a Item,
    /// The router ids, with `true` for IPv6. They identify the group on the other nodes.
    pub(super) key: Vec<(u8, bool)>,
    pub(super) priority: u8,
    pub(super) preempts: bool,
    /// In seconds.
    pub(super) preempt_delay: f64,
    pub(super) resources: Resources,
    pub(super) tracks: Vec<Track<'a>>,
    /// The body of its hook.
    pub(super) notifications: String,
    pub(super) instances: Vec<Instance<'a>>,
    pub(super) sends_mail: bool,
}

/// The protocol settings of a `vrrp_instance`.
pub(super) struct Instance<'a> {
    pub(super) item: &'a Item,
    pub(super) interface: String,
    /// In seconds.
    pub(super) advert_interval: f64,
    pub(super) source: Option<IpAddr>,
    pub(super) peers: Vec<IpAddr>,
}

pub(super) fn read(node: &Node) -> Vec<Group<'_>> {
    let mut single: Vec<Group<'_>> =
        node.root.find("vrrp_instance").filter_map(|it| instance(node, it.take())).collect();
    let mut groups = Vec::new();
    for item in node.root.find("vrrp_sync_group").map(Item::take) {
        let mut members = Vec::new();
        for (entry, name) in item.entries("group").flat_map(|entry| entry.words.iter().map(move |name| (entry, name))) {
            match single.iter().position(|group| group.item.word(1) == name) {
                Some(at) => members.push(single.remove(at)),
                None => entry.mark(Verdict::Warning, "there is no such instance, or it is in another group"),
            }
        }
        groups.extend(sync_group(node, item, members));
    }
    groups.append(&mut single);
    groups
}

fn sync_group<'a>(node: &'a Node, item: &'a Item, members: Vec<Group<'a>>) -> Option<Group<'a>> {
    let has_weights = item.get("sync_group_tracking_weight").or_else(|| item.get("global_tracking")).is_some();
    let mut members = members.into_iter();
    let mut group = Group { item, ..members.next()? };
    for mut member in members {
        group.key.append(&mut member.key);
        group.preempts &= member.preempts;
        group.preempt_delay = group.preempt_delay.max(member.preempt_delay);
        group.resources.words.append(&mut member.resources.words);
        group.resources.addresses.append(&mut member.resources.addresses);
        group.tracks.append(&mut member.tracks);
        group.notifications.push_str(&member.notifications);
        group.instances.append(&mut member.instances);
        group.sends_mail |= member.sends_mail;
    }
    group.key.sort_unstable();
    for track in group.tracks.extract_if(.., |track| track.weight != 0 && !has_weights) {
        track
            .item
            .mark(Verdict::Warning, "keepalived ignores a weight in an instance of a sync group, so it is left out");
    }
    let watched: Vec<&str> = group.resources.addresses.iter().map(|(_, device)| device.as_str()).collect();
    group.tracks.extend(scripts::tracks(node, item, &watched));
    group.notifications.push_str(&scripts::notifications(node, item, "GROUP"));
    group.sends_mail |= sends_mail(item);
    Some(group)
}

pub(super) fn sends_mail(block: &Item) -> bool {
    block.get("smtp_alert").is_some_and(|item| !["false", "off", "no"].contains(&item.word(1)))
}

fn instance<'a>(node: &'a Node, item: &'a Item) -> Option<Group<'a>> {
    let device = item.get("interface");
    let (Some(device), Some(router_id)) = (device.filter(|it| is_plain(it.word(1))), item.value("virtual_router_id"))
    else {
        item.mark(Verdict::Refused, "it needs an interface and a virtual_router_id");
        return None;
    };
    let interface = device.word(1).to_owned();
    let priority = item.value("priority").unwrap_or(100_u8);
    let is_master = item.get("state").is_some_and(|it| it.word(1).eq_ignore_ascii_case("MASTER")) || priority == OWNER;
    // keepalived clears both settings for an instance that starts as master.
    let unless_master = |setting: &&Item| {
        if is_master {
            setting.mark(Verdict::Warning, "keepalived ignores it with `state MASTER`, so it is left out");
        }
        !is_master
    };
    let preempts = item.get("nopreempt").filter(unless_master).is_none();
    let preempt_delay = item.get("preempt_delay").filter(unless_master).and_then(|_| item.value("preempt_delay"));
    let resources = resources::translate(item, &interface, router_id);
    let mut watched: Vec<&str> = resources.addresses.iter().map(|(_, device)| device.as_str()).collect();
    let is_watched = watched.contains(&interface.as_str()) || item.find("use_vmac").next().is_some();
    watched.push(&interface);
    let mut tracks = scripts::tracks(node, item, &watched);
    match item.get("dont_track_primary") {
        Some(setting) if is_watched => {
            setting.mark(Verdict::Warning, "ignored: the group moves if its interface loses its link")
        }
        None if !is_watched => tracks.push(scripts::carrier(device, &interface, 0)),
        _ => {}
    }
    for track in tracks.extract_if(.., |track| track.weight != 0 && priority == OWNER) {
        track.item.mark(
            Verdict::Warning,
            "keepalived ignores a weight at priority 255, so it is left out. To use it, add needs::",
        );
    }
    let peer = |entry: &Item| {
        let address = entry.keyword().parse().ok();
        if address.is_none() {
            entry.mark(Verdict::Refused, "this is not an IP address");
        }
        address
    };
    let protocol = Instance {
        item,
        interface,
        advert_interval: item.value("advert_int").filter(|it| *it > 0.0).unwrap_or(1.0),
        source: item.value("unicast_src_ip"),
        peers: item.entries("unicast_peer").filter_map(peer).collect(),
    };
    Some(Group {
        item,
        key: vec![(router_id, resources.addresses.first().is_some_and(|(ip, _)| ip.is_ipv6()))],
        priority,
        preempts,
        preempt_delay: preempt_delay.unwrap_or(0.0),
        resources,
        tracks,
        notifications: scripts::notifications(node, item, "INSTANCE"),
        instances: vec![protocol],
        sends_mail: sends_mail(item),
    })
}
