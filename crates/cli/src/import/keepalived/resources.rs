//! Translates the addresses, routes, rules and virtual MAC of an instance into words of haresources.

use crate::import::Verdict;
use crate::import::blocks::Item;
use std::net::IpAddr;

/// The words of a route or rule that only tell keepalived what to watch.
const TRACKING: [&str; 3] = ["no_track", "track_group", "use_vmac"];

/// Returns true if a text can be one part of a word of haresources.
pub(super) fn is_plain(text: &str) -> bool {
    !text.is_empty()
        && !text.contains("::")
        && text.chars().all(|it| it.is_ascii_alphanumeric() || "/._-=:,+@%".contains(it))
}

/// Returns the identity of an address: a link-local address is a different one on each interface.
pub(super) fn scoped(ip: IpAddr, device: &str) -> (IpAddr, Option<&str>) {
    (ip, matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local()).then_some(device))
}

/// The resources of one instance, in start order.
#[derive(Default)]
pub(super) struct Resources {
    pub(super) words: Vec<String>,
    /// The virtual IPs, each with its interface.
    pub(super) addresses: Vec<(IpAddr, String)>,
}

pub(super) fn translate(instance: &Item, interface: &str, router_id: u8) -> Resources {
    let entries = || instance.entries("virtual_ipaddress").chain(instance.entries("virtual_ipaddress_excluded"));
    let mut resources = Resources::default();
    let vmac = instance.get("use_vmac").map(|item| {
        let name = if item.word(1).is_empty() { format!("vrrp.{router_id}") } else { item.word(1).to_owned() };
        let family = if entries().next().is_some_and(|first| first.keyword().contains(':')) { 2 } else { 1 };
        let mac = Some(item.word(2)).filter(|mac| mac.matches(':').count() == 5).map(str::to_owned);
        let mac = mac.unwrap_or_else(|| format!("00:00:5e:00:{family:02x}:{router_id:02x}"));
        if !is_plain(&name) || !is_plain(&mac) {
            item.mark(Verdict::Refused, "this is not a valid interface name or MAC address");
        }
        resources.words.push(format!("VirtualMAC::{name}::{interface}::{mac}"));
        name
    });
    for entry in entries() {
        match address(entry, vmac.as_deref().unwrap_or(interface)) {
            Ok((ip, device, _))
                if resources.addresses.iter().any(|(known, on)| scoped(*known, on) == scoped(ip, &device)) =>
            {
                entry.mark(Verdict::Dropped, "this address is listed twice");
            }
            Ok((ip, device, word)) => {
                resources.addresses.push((ip, device));
                resources.words.push(word);
            }
            Err(reason) => entry.mark(Verdict::Refused, reason),
        }
    }
    for (list, script) in [("virtual_routes", "IProute"), ("virtual_rules", "IPrule")] {
        resources.words.extend(instance.entries(list).filter_map(|entry| ip_object(entry, script)));
    }
    resources
}

/// Returns an address with its interface and its haresources form.
fn address(entry: &Item, default_device: &str) -> Result<(IpAddr, String, String), String> {
    let (ip, prefix) =
        entry.keyword().split_once('/').map_or((entry.keyword(), None), |(ip, prefix)| (ip, Some(prefix)));
    let ip: IpAddr = ip.parse().map_err(|_| "this is not an IP address".to_owned())?;
    let longest = if ip.is_ipv4() { 32 } else { 128 };
    let prefix = prefix.map_or(Some(longest), |text| text.parse::<u8>().ok().filter(|length| *length <= longest));
    let prefix = prefix.ok_or("its prefix length is not valid")?;
    let (mut device, mut label, mut broadcast) = (default_device, None, None);
    let mut words = entry.words.iter().skip(1).map(String::as_str);
    while let Some(option) = words.next() {
        match option {
            "dev" => device = words.next().unwrap_or(""),
            "label" => label = words.next(),
            "brd" | "broadcast" => broadcast = words.next().filter(|it| it.parse::<IpAddr>().is_ok()),
            "scope" | "preferred_lft" => {
                words.next();
                entry.mark(Verdict::Warning, format!("`{option}` is left out"));
            }
            "no_track" => {
                entry.mark(Verdict::Warning, "`no_track` is left out: the group moves if this interface loses its link")
            }
            "nodad" | "-nodad" | "home" | "noprefixroute" | "mngtmpaddr" | "track_group" => {
                entry.mark(Verdict::Warning, format!("`{option}` is left out"));
            }
            _ => return Err(format!("`{option}` is not supported")),
        }
    }
    if !is_plain(device) || device.contains(['/', ':']) {
        return Err(format!("`{device}` is not a valid interface name"));
    }
    if ip.is_ipv6() {
        return Ok((ip, device.to_owned(), format!("IPv6addr::{ip}/{prefix}/{device}")));
    }
    let suffix = label.and_then(|label| label.strip_prefix(device)).filter(|it| it.starts_with(':') && is_plain(it));
    if suffix.is_none() && label.is_some_and(|label| label != device) {
        entry.mark(Verdict::Warning, format!("its label is left out, because it does not begin with `{device}:`"));
    }
    let broadcast = broadcast.map(|address| format!("/{address}")).unwrap_or_default();
    Ok((ip, device.to_owned(), format!("{ip}/{prefix}/{device}{}{broadcast}", suffix.unwrap_or(""))))
}

/// Returns the word for a route or rule. keepalived's syntax is that of `ip`, apart from the position of a route's destination.
fn ip_object(entry: &Item, script: &str) -> Option<String> {
    let mut words: Vec<&str> = entry.words.iter().map(String::as_str).filter(|word| !TRACKING.contains(word)).collect();
    if script == "IProute" {
        if words.first() == Some(&"src") && words.len() > 2 {
            words.rotate_left(2);
        }
        words.retain(|word| *word != "to");
        words.iter_mut().filter(|word| **word == "gw").for_each(|word| *word = "via");
    }
    let is_ipv6 = |word: &str| word.split('/').next().is_some_and(|ip| ip.parse::<std::net::Ipv6Addr>().is_ok());
    if let Some(word) =
        words.iter().find(|word| !(is_plain(word) || is_ipv6(word)) || ["or", "proto", "protocol"].contains(word))
    {
        entry.mark(Verdict::Refused, format!("`{word}` is not supported"));
        return None;
    }
    let bracketed = |word: &&str| match word.split_once('/') {
        _ if !is_ipv6(word) => (*word).to_owned(),
        Some((ip, prefix)) => format!("[{ip}]/{prefix}"),
        None => format!("[{word}]"),
    };
    Some(format!("{script}::{}", words.iter().map(bracketed).collect::<Vec<_>>().join("::")))
}
