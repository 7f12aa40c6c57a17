//! Passes what belongs to a virtual IP between keepalived and hearthd: routes, rules, virtual MACs and the state of the
//! hooks.
//!
//! Virtual servers need no step. Both programs leave existing entries of the kernel's table in place when they start.

use super::{files, hearthd, system};
use hearth_config::{Config, Environment};
use hearth_runtime::NetworkSnapshot;
use hearth_runtime::files::LocalEnvironment;
use hearth_types::{GroupSpec, ResourceSpec};
use std::path::Path;

/// The directory in which `IProute` and `IPrule` record which resources need an object.
const CLAIMS_DIR: &str = "/run/resource-agents/hearth-claims";

/// The marks by which a cluster manager recognises its own kernel objects.
#[derive(Clone, Copy)]
struct ObjectMarks {
    /// The protocol number of routes and rules.
    protocol: &'static str,
    macvlan_mode: &'static str,
}

const KEEPALIVED_MARKS: ObjectMarks = ObjectMarks { protocol: "18", macvlan_mode: "private" };
const HEARTH_MARKS: ObjectMarks = ObjectMarks { protocol: "106", macvlan_mode: "vepa" };

/// Returns true if hearthd can take this resource over from keepalived without interrupting it.
pub(super) fn is_adoptable(resource: &ResourceSpec) -> bool {
    resource.address().is_some()
        || resource.virtual_mac().is_some()
        || RoutingObject::parse(resource).is_some()
        || hearth_runtime::director::director_file_name(resource).is_some()
}

/// Prepares the objects of the dead keepalived for hearthd.
///
/// hearthd assumes that the hooks know the state that it finds. `are_hooks_current` is false after an interruption, in
/// which this node may have lost a group without a call of its hooks.
pub(super) fn pass_to_hearth(config: &Config, are_hooks_current: bool) -> anyhow::Result<()> {
    // keepalived's own packet filter would outlive it. The tables exist only for some configurations.
    for family in ["ip", "ip6"] {
        let _ = system::run_program(&["nft", "delete", "table", family, "keepalived"]);
    }

    let absent_groups = pass_objects(config, KEEPALIVED_MARKS, HEARTH_MARKS)?;
    let held_groups = config.resources.groups.iter().filter(|group| !absent_groups.contains(group));
    held_groups.flat_map(|group| &group.resources).for_each(claim_object);
    // The owner of a group without an address is unknown, so all nodes begin as BACKUP.
    let is_stale =
        |group: &&GroupSpec| !are_hooks_current || group.resources.iter().all(|spec| spec.address().is_none());
    absent_groups.into_iter().filter(is_stale).for_each(|group| notify_backup(config, group));
    Ok(())
}

/// Prepares the objects of the dead hearthd for keepalived.
pub(super) fn pass_to_keepalived(config: &Config) -> anyhow::Result<()> {
    pass_objects(config, HEARTH_MARKS, KEEPALIVED_MARKS)?;
    files::ignore_missing(Path::new(CLAIMS_DIR), std::fs::remove_dir_all(CLAIMS_DIR))
}

/// Records that a running `IProute` or `IPrule` resource needs its object. Otherwise hearthd would find the object for
/// another group that has it too, and remove it.
fn claim_object(resource: &ResourceSpec) {
    let environment = LocalEnvironment::new(Path::new(files::CONFIG_DIR));
    let Some((_, script)) = RoutingObject::parse(resource).and_then(|_| environment.script(&resource.agent)) else {
        return;
    };
    let variable = format!("HEARTH_RESOURCE={}", resource.id);
    let arguments = resource.args.iter().map(String::as_str);
    let argv: Vec<&str> = ["env", &variable, &script].into_iter().chain(arguments).chain(["start"]).collect();
    // If the object cannot be added, hearthd finds the resource stopped, and reports the error of its own start.
    let _ = system::run_program(&argv);
}

/// Removes the rest of a group whose addresses this node has just released, and reports the new state to its hooks.
pub(super) fn release_group(config: &Config, group: &GroupSpec) {
    remove_objects(group, &[]);
    notify_backup(config, group);
}

/// Returns true if this node has an address of the group.
pub(super) fn is_held(group: &GroupSpec, network: &NetworkSnapshot) -> bool {
    let mut addresses = group.resources.iter().filter_map(ResourceSpec::address);
    addresses.any(|spec| system::holds_address(network, spec))
}

/// Changes the marks in the groups that this node holds. Returns the other groups, whose objects are removed:
/// keepalived has a virtual MAC on its backups too, which hearthd would take for a second owner.
fn pass_objects(config: &Config, from: ObjectMarks, to: ObjectMarks) -> anyhow::Result<Vec<&GroupSpec>> {
    let network = system::network_snapshot()?;
    let (held, absent): (Vec<&GroupSpec>, _) =
        config.resources.groups.iter().partition(|group| is_held(group, &network));

    let mut objects = Vec::new();
    for resource in held.iter().flat_map(|group| &group.resources) {
        if let Some(object) = RoutingObject::parse(resource).filter(|object| !objects.contains(object)) {
            object.change_protocol(from.protocol, to.protocol)?;
            objects.push(object);
        } else if let Some(mac) = resource.virtual_mac().filter(|mac| network.link(&mac.name).is_some()) {
            system::run_program(&["ip", "link", "set", "dev", &mac.name, "type", "macvlan", "mode", to.macvlan_mode])?;
        }
    }
    absent.iter().for_each(|group| remove_objects(group, &objects));
    Ok(absent)
}

/// Removes the routes, rules and virtual MACs of a group, except those that other groups have `kept`. Errors are
/// ignored, because most of the objects do not exist.
fn remove_objects(group: &GroupSpec, kept: &[RoutingObject]) {
    for object in group.resources.iter().filter_map(RoutingObject::parse).filter(|object| !kept.contains(object)) {
        for marks in [KEEPALIVED_MARKS, HEARTH_MARKS] {
            let _ = object.run("delete", marks.protocol);
        }
    }

    let Ok(network) = system::network_snapshot() else { return };
    for mac in group.resources.iter().filter_map(ResourceSpec::virtual_mac) {
        if network.link(&mac.name).is_some_and(|link| link.mac() == Some(mac.mac)) {
            let _ = system::run_program(&["ip", "link", "delete", "dev", &mac.name, "type", "macvlan"]);
        }
    }
}

/// Calls the hooks of a group with `BACKUP`, or this node would still act as MASTER beside the next owner.
fn notify_backup(config: &Config, group: &GroupSpec) {
    if let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() {
        runtime.block_on(hearth_runtime::notify_backup(config, &hearthd::directories(), &group.id));
    }
}

/// The route or rule of an `IProute` or `IPrule` resource.
#[derive(Debug, PartialEq)]
struct RoutingObject {
    /// `route` or `rule`.
    kind: &'static str,
    is_ipv6: bool,
    /// The arguments for `ip`.
    words: Vec<String>,
}

impl RoutingObject {
    fn parse(resource: &ResourceSpec) -> Option<RoutingObject> {
        let (_, kind) =
            [("IProute", "route"), ("IPrule", "rule")].into_iter().find(|(agent, _)| resource.agent == *agent)?;
        Some(RoutingObject::from_arguments(kind, &resource.args))
    }

    fn from_arguments(kind: &'static str, arguments: &[String]) -> RoutingObject {
        let mut words: Vec<String> = Vec::new();
        for argument in arguments {
            // haresources splits an IPv6 address in brackets at its `::`.
            match words.last_mut().filter(|word| word.contains('[') && !word.contains(']')) {
                Some(word) => word.extend(["::", argument]),
                None => words.push(argument.clone()),
            }
        }
        let is_ipv6 = words.iter().any(|word| word.contains('['));
        RoutingObject { kind, is_ipv6, words: words.iter().map(|word| word.replace(['[', ']'], "")).collect() }
    }

    fn run(&self, action: &str, protocol: &str) -> anyhow::Result<()> {
        let mut argv = vec!["ip", if self.is_ipv6 { "-6" } else { "-4" }, self.kind, action];
        argv.extend(self.words.iter().map(String::as_str).chain(["protocol", protocol]));
        system::run_program(&argv).map(drop)
    }

    /// Replaces the object with one that has another protocol number. Changes nothing if the old one does not exist.
    fn change_protocol(&self, old: &str, new: &str) -> anyhow::Result<()> {
        // The new object comes first, so that no packet is lost. Only for an IPv6 route does the kernel refuse that.
        let add = || self.run(if self.kind == "route" && !self.is_ipv6 { "prepend" } else { "add" }, new);
        match (add(), self.run("delete", old)) {
            (Err(_), Ok(())) => add(),
            (Ok(()), Err(_)) => self.run("delete", new),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipv6_addresses_are_joined_again() {
        let arguments = ["[2001:db8:5", "]/64", "via", "[fe80", "1]", "table", "5"].map(String::from);
        let object = RoutingObject::from_arguments("route", &arguments);
        assert!(object.is_ipv6);
        assert_eq!(object.words, ["2001:db8:5::/64", "via", "fe80::1", "table", "5"]);
    }
}
