//! The labels such as `eth0:0` that Heartbeat's `IPaddr` gives to its addresses. hearthd adds only configured labels.

use super::{files, system};
use hearth_config::Config;
use hearth_runtime::NetworkSnapshot;
use hearth_types::AddressSpec;
use std::collections::BTreeSet;
use std::path::PathBuf;

/// The prefix of the files by which `IPaddr` knows that a label is in use.
const RESERVATION_PREFIX: &str = "/run/resource-agents/IPaddr-";

/// Returns the addresses that Heartbeat manages with `IPaddr`.
fn ipaddr_addresses(config: &Config) -> impl Iterator<Item = &AddressSpec> {
    let resources = config.resources.resources().filter(|(_, spec)| spec.agent == "IPaddr");
    resources.filter_map(|(_, spec)| spec.address()).filter(|address| address.ip.is_ipv4())
}

/// Returns the interfaces on which Heartbeat labels an address that hearthd would add without a label.
pub(super) fn interfaces_losing_labels(config: &Config, network: &NetworkSnapshot) -> BTreeSet<String> {
    let unlabelled = ipaddr_addresses(config).filter(|address| address.label.is_none());
    unlabelled.filter_map(|address| Some(network.placement(address).ok()?.0.name.clone())).collect()
}

/// Returns the labels that stay after a migration: those in the configuration, and those of the node's own addresses.
pub(super) fn lasting_labels(config: &Config, network: &NetworkSnapshot) -> BTreeSet<String> {
    let specs: Vec<&AddressSpec> = config.resources.resources().filter_map(|(_, spec)| spec.address()).collect();
    let configured = specs
        .iter()
        .filter_map(|spec| Some(format!("{}:{}", network.placement(spec).ok()?.0.name, spec.label.as_ref()?)));
    let own = network.addresses.iter().filter(|address| specs.iter().all(|spec| spec.ip != address.ip));
    own.filter_map(|address| address.label.clone()).chain(configured).collect()
}

/// Labels the addresses that hearthd has left on this node. `IPaddr` does not find an address without a label, so
/// Heartbeat would never release it, and both nodes would have it after the next move.
pub(super) fn label_for_heartbeat(config: &Config) -> anyhow::Result<()> {
    for spec in ipaddr_addresses(config) {
        let network = system::network_snapshot()?;
        let Some((address, link)) = network.find_address(spec).find(|(_, link)| !link.is_loopback()) else { continue };
        let is_used = |label: &String| network.addresses.iter().any(|other| other.label.as_ref() == Some(label));
        let existing = address.label.clone().filter(|label| label.contains(':'));
        let free = (0..).map(|number| format!("{}:{number}", link.name)).find(|label| !is_used(label));
        let Some(label) = existing.clone().or(free).filter(|label| label.len() < nix::libc::IFNAMSIZ) else { continue };
        files::write_file(&PathBuf::from(format!("{RESERVATION_PREFIX}{label}")), "", 0o644)?;
        if existing.is_some() {
            continue;
        }

        // A label cannot be changed, so the address is added again. A copy with another prefix keeps it reachable.
        let copy_prefix = if address.prefix == 32 { 31 } else { 32 };
        let [real, copy] = [address.prefix, copy_prefix].map(|prefix| format!("{}/{prefix}", address.ip));
        let broadcast = spec.broadcast.map_or("+".to_owned(), |address| address.to_string());
        let run = |action, cidr, options: &[&str]| {
            system::run_program(&[&["ip", "address", action, cidr, "dev", &link.name], options].concat()).map(drop)
        };
        run("replace", &copy, &["noprefixroute"])?;
        run("delete", &real, &[])?;
        run("add", &real, &["broadcast", &broadcast, "label", &label])?;
        run("delete", &copy, &[])?;
    }
    Ok(())
}
