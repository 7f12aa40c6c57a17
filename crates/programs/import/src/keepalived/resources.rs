//! Translates the addresses, routes, rules and virtual MAC of a VRRP instance into haresources tokens.

use super::KeepalivedNode;
use super::interfaces::{SharedNames, is_interface_option};
use crate::ImportVerdict;
use crate::blocks::Statement;
use anyhow::{Context, anyhow, bail};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// The options of a route or rule that only control keepalived's own tracking.
const TRACKING_OPTIONS: [&str; 3] = ["no_track", "track_group", "use_vmac"];

/// Returns true if a text can be used as one argument of a haresources token.
pub(super) fn is_plain_argument(text: &str) -> bool {
    !text.is_empty()
        && !text.contains("::")
        && text.chars().all(|ch| ch.is_ascii_alphanumeric() || "/._-=:,+@%".contains(ch))
}

/// Returns a key that identifies an address. The key of a link-local IPv6 address includes the interface, because such
/// an address is distinct on each interface.
pub(super) fn scoped_address(ip: IpAddr, device: &str) -> (IpAddr, Option<&str>) {
    (ip, matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local()).then_some(device))
}

/// The resources of one VRRP instance, in start order.
#[derive(Default)]
pub(super) struct InstanceResources {
    pub(super) tokens: Vec<String>,
    /// The virtual IPs, each with the name of its interface in Hearth's files.
    pub(super) addresses: Vec<(IpAddr, String)>,
}

/// The interface that `use_vmac` creates.
pub(super) struct VirtualMac {
    name: String,
    address: String,
}

fn address_entries(instance: &Statement) -> impl Iterator<Item = &Statement> {
    instance.consume_entries("virtual_ipaddress").chain(instance.consume_entries("virtual_ipaddress_excluded"))
}

/// Reads `use_vmac`. `used_names` holds the names of the node's earlier virtual MACs, and receives the new one.
pub(super) fn read_virtual_mac(
    node: &KeepalivedNode,
    instance: &Statement,
    router_id: u8,
    used_names: &mut BTreeSet<String>,
) -> Option<VirtualMac> {
    let statement = instance.consume_last("use_vmac")?;
    let is_ipv6 = address_entries(instance).next().is_some_and(|first| first.keyword().contains(':'));
    let is_mac = |word: &&String| word.contains(':');

    // If the default name is in use, keepalived inserts a number, and tries 6 first for IPv6.
    let prefix = node.global_setting("vmac_prefix").map_or("vrrp", |setting| setting.token(1));
    let numbers = is_ipv6.then_some(6).into_iter().chain(1..).map(|number: u32| number.to_string());
    let mut defaults = [String::new()].into_iter().chain(numbers).map(|number| format!("{prefix}{number}.{router_id}"));
    let given = statement.tokens.get(1).filter(|word| !is_mac(word)).cloned();
    let name = given.or_else(|| defaults.find(|name| !used_names.contains(name)))?;

    let default_address = || format!("00:00:5e:00:{:02x}:{router_id:02x}", 1 + u8::from(is_ipv6));
    let address = statement.tokens.iter().find(is_mac).cloned().unwrap_or_else(default_address);
    let is_valid = is_plain_argument(&name) && is_plain_argument(&address) && address.matches(':').count() == 5;
    if !used_names.insert(name.clone()) || !is_valid {
        statement
            .add_finding(ImportVerdict::Impossible, "it needs an unused interface name and a complete MAC address");
    }
    Some(VirtualMac { name, address })
}

/// Translates the resources of an instance whose local interface is `interface`.
pub(super) fn translate_resources(
    names: &SharedNames,
    instance: &Statement,
    interface: &str,
    vmac: Option<&VirtualMac>,
) -> InstanceResources {
    let mut resources = InstanceResources::default();
    let parent = names.rename(interface);
    resources
        .tokens
        .extend(vmac.map(|VirtualMac { name, address }| format!("VirtualMAC::{name}::{parent}::{address}")));

    for entry in address_entries(instance) {
        match parse_address(names, entry, vmac.map_or(interface, |vmac| &vmac.name)) {
            Ok((ip, device, _))
                if resources.addresses.iter().any(|(existing, existing_device)| {
                    scoped_address(*existing, existing_device) == scoped_address(ip, &device)
                }) =>
            {
                entry.add_finding(ImportVerdict::Same, "this address is listed twice");
            }
            Ok((ip, device, token)) => {
                resources.addresses.push((ip, device));
                resources.tokens.push(token);
            }
            Err(error) => entry.add_finding(ImportVerdict::Impossible, format!("{error:#}")),
        }
    }

    for (list, script) in [("virtual_routes", "IProute"), ("virtual_rules", "IPrule")] {
        resources
            .tokens
            .extend(instance.consume_entries(list).filter_map(|entry| translate_route_or_rule(names, entry, script)));
    }
    resources
}

/// Parses an entry of `virtual_ipaddress`, and returns the address, its interface and its haresources token.
fn parse_address(
    names: &SharedNames,
    entry: &Statement,
    default_device: &str,
) -> anyhow::Result<(IpAddr, String, String)> {
    let (ip, prefix) =
        entry.keyword().split_once('/').map_or((entry.keyword(), None), |(ip, prefix)| (ip, Some(prefix)));
    let ip: IpAddr = ip.parse().map_err(|_| anyhow!("this is not an IP address"))?;
    let max_prefix = if ip.is_ipv4() { 32 } else { 128 };
    let prefix = prefix.map_or(Some(max_prefix), |text| text.parse::<u8>().ok().filter(|length| *length <= max_prefix));
    let prefix = prefix.context("its prefix length is not valid")?;

    let (mut device, mut label, mut broadcast) = (default_device, None, None);
    let mut tokens = entry.tokens.iter().skip(1).map(String::as_str);
    while let Some(option) = tokens.next() {
        match option {
            "dev" => device = tokens.next().unwrap_or(""),
            "label" => label = tokens.next(),
            "brd" | "broadcast" => broadcast = tokens.next().filter(|text| text.parse::<IpAddr>().is_ok()),
            "scope" | "preferred_lft" => {
                if matches!(tokens.next(), Some("global" | "universe" | "forever")) {
                    continue;
                }
                entry.add_finding(ImportVerdict::Changed("address-options"), format!("`{option}` is left out"));
            }
            "no_track" => entry.add_finding(
                ImportVerdict::Changed("link-tracking"),
                "`no_track` is left out: the group moves if this interface loses its link",
            ),
            "nodad" | "-nodad" | "home" | "noprefixroute" | "mngtmpaddr" | "track_group" => {
                entry.add_finding(ImportVerdict::Changed("address-options"), format!("`{option}` is left out"));
            }
            _ => bail!("`{option}` is not supported"),
        }
    }

    if !is_plain_argument(device) || device.contains(['/', ':']) {
        bail!("`{device}` is not a valid interface name");
    }
    let shared = names.rename(device);
    if ip.is_ipv6() {
        return Ok((ip, shared.to_owned(), format!("IPv6addr::{ip}/{prefix}/{shared}")));
    }

    let suffix = label
        .and_then(|label| label.strip_prefix(device))
        .filter(|suffix| suffix.starts_with(':') && is_plain_argument(suffix));
    if suffix.is_none() && label.is_some_and(|label| label != device) {
        entry.add_finding(
            ImportVerdict::Changed("address-options"),
            format!("its label is left out, because it does not begin with `{device}:`"),
        );
    }
    let broadcast = broadcast.map(|address| format!("/{address}")).unwrap_or_default();
    Ok((ip, shared.to_owned(), format!("{ip}/{prefix}/{shared}{}{broadcast}", suffix.unwrap_or(""))))
}

/// Returns the haresources token for a route or rule. keepalived's syntax is that of `ip`, apart from the position of a
/// route's destination.
fn translate_route_or_rule(names: &SharedNames, entry: &Statement, script: &str) -> Option<String> {
    let mut tokens: Vec<&str> =
        entry.tokens.iter().map(String::as_str).filter(|token| !TRACKING_OPTIONS.contains(token)).collect();
    for index in 1..tokens.len() {
        if is_interface_option(tokens[index - 1]) {
            tokens[index] = names.rename(tokens[index]);
        }
    }
    if script == "IProute" {
        if tokens.first() == Some(&"src") && tokens.len() > 2 {
            tokens.rotate_left(2);
        }
        tokens.retain(|token| *token != "to");
        tokens.iter_mut().filter(|token| **token == "gw").for_each(|token| *token = "via");
    }

    let is_ipv6 = |token: &str| token.split('/').next().is_some_and(|ip| ip.parse::<std::net::Ipv6Addr>().is_ok());
    let is_unsupported =
        |token: &str| !(is_plain_argument(token) || is_ipv6(token)) || ["or", "proto", "protocol"].contains(&token);
    if let Some(token) = tokens.iter().find(|token| is_unsupported(token)) {
        entry.add_finding(ImportVerdict::Impossible, format!("`{token}` is not supported"));
        return None;
    }

    let bracketed = |token: &&str| match token.split_once('/') {
        _ if !is_ipv6(token) => (*token).to_owned(),
        Some((ip, prefix)) => format!("[{ip}]/{prefix}"),
        None => format!("[{token}]"),
    };
    Some(format!("{script}::{}", tokens.iter().map(bracketed).collect::<Vec<_>>().join("::")))
}
