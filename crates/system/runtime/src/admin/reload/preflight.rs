//! Finds the parts of a new configuration that cannot work on this node, before it is loaded.

use super::addresses::find_unusable_addresses;
use crate::config::files::LocalEnvironment;
use crate::resources::readiness::drivers::{find_unready_resources, missing_agents};
use hearth_config::{Config, Diagnostic, Environment, HeartbeatPath, Sources};
use hearth_net::NetworkSnapshot;
use hearth_types::{ResourceId, ResourceKind, ResourceSpec};
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the resources that could not start here, because their agent or their interface is missing.
pub(super) fn unstartable_resources(config: &Config, system: &LocalEnvironment) -> BTreeSet<ResourceId> {
    let (mut unstartable, network) = (missing_agents(config, system), NetworkSnapshot::read().ok());
    let virtual_macs: Vec<_> = config.resources.resources().filter_map(|(_, spec)| spec.virtual_mac()).collect();

    for group in &config.resources.groups {
        // A script may create the interface of a later address.
        let before_scripts = group.resources.iter().take_while(|spec| spec.kind != ResourceKind::Script);
        for mut spec in before_scripts.cloned() {
            config.addressing.interface_names.localize(&mut spec);
            let Some((address, network)) = spec.address().zip(network.as_ref()) else { continue };
            let is_virtual = virtual_macs.iter().any(|mac| address.interface.as_deref() == Some(mac.name.as_str()));
            if !is_virtual && network.placement(address).is_err() {
                unstartable.insert(spec.id.clone());
            }
        }
    }
    unstartable
}

/// Returns the title and the advice of each diagnostic about a missing agent whose name resembles an installed one, unless the
/// `running` files have the same mistake.
pub(super) fn misspelled_agents(
    running: &Sources,
    diagnostics: &[Diagnostic],
    system: &LocalEnvironment,
) -> BTreeMap<String, String> {
    let known = LazyCell::new(|| hearth_config::parse(running, system).diagnostics);
    let typos = diagnostics.iter().filter(|diagnostic| diagnostic.code == "unknown-script" && diagnostic.fix.is_some());
    let new_typos = typos.filter(|typo| known.iter().all(|old| old.title != typo.title));
    new_typos.map(|typo| (typo.title.clone(), typo.advice().to_owned())).collect()
}

/// Tests the resources that `new` adds or changes, unless they name a file of `copies`, which is not installed yet. Returns the
/// reason for each that would not work.
pub(super) fn unready_resources(
    old: &Config,
    new: &Config,
    system: &LocalEnvironment,
    copies: &[&String],
) -> BTreeMap<ResourceId, String> {
    let [old_specs, new_specs] =
        [old, new].map(|config| BTreeMap::from_iter(config.resources.resources().map(|(_, spec)| (&spec.id, spec))));
    let awaits_copy = |spec: &ResourceSpec| {
        let mut names = copies.iter().filter_map(|path| path.rsplit('/').next());
        names.any(|name| spec.args.iter().chain([&spec.agent]).any(|word| word.ends_with(name)))
    };
    let is_changed = |spec: &ResourceSpec| old_specs.get(&spec.id) != new_specs.get(&spec.id);
    let mut unready = find_unready_resources(new, system, |spec| is_changed(spec) && !awaits_copy(spec));
    unready.extend(find_unusable_addresses(old, new, is_changed));
    unready
}

/// Returns an error message if the new configuration removes an existing heartbeat interface and also names one that
/// does not exist. That combination is probably a typing mistake.
pub(super) fn check_lost_path(old: &Config, new: &Config, system: &LocalEnvironment) -> Option<String> {
    let interfaces = |config: &Config| {
        config
            .cluster
            .heartbeat_paths
            .iter()
            .filter_map(heartbeat_interface)
            .map(str::to_owned)
            .collect::<BTreeSet<_>>()
    };

    let (old, new, existing) = (interfaces(old), interfaces(new), system.interfaces());
    let removed = old.difference(&new).find(|name| existing.contains(name))?;
    let missing = new.iter().find(|name| !existing.contains(name))?;
    Some(format!(
        "this change would remove the heartbeat path over {removed}, and this node has no interface {missing}; correct that name, or \
         remove its lines too"
    ))
}

fn heartbeat_interface(path: &HeartbeatPath) -> Option<&str> {
    match path {
        HeartbeatPath::Ucast { interface, .. }
        | HeartbeatPath::Bcast { interface, .. }
        | HeartbeatPath::Mcast { interface, .. }
        | HeartbeatPath::Mcast6 { interface, .. } => Some(interface),
        HeartbeatPath::Serial { .. } | HeartbeatPath::Disk { .. } => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: a reload replaces a working heartbeat path with one over a mistyped interface.
    #[test]
    fn a_mistyped_interface_is_refused_for_every_kind_of_path() {
        let system = LocalEnvironment::new(std::path::Path::new("/nonexistent"));
        let config = |path: &str| {
            let sources = hearth_config::Sources {
                ha_cf: Some(format!("{path}\nnode a b\nrealtime no\n")),
                haresources: Some(String::new()),
                authkeys: Some("auth 1\n1 sha256 hidden-from-everybody\n".into()),
                authkeys_mode: Some(0o600),
                nodeinfo: Some("a".into()),
                ..Default::default()
            };
            let parsed = hearth_config::parse(&sources, &system);
            parsed.config.unwrap_or_else(|| panic!("{:?}", parsed.diagnostics))
        };

        let old = config("ucast lo 203.0.113.7");
        for path in [
            "ucast typo0 203.0.113.7",
            "bcast typo0",
            "mcast typo0 239.0.0.1 694 1 0",
            "mcast6 typo0 ff02::694 694 1 0",
        ] {
            assert!(check_lost_path(&old, &config(path), &system).is_some(), "{path}");
        }
    }
}
