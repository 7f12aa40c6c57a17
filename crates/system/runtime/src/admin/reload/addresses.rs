//! Finds the mistyped virtual IPs of a new configuration, before the old ones are released for them.

use crate::admin::objections::virtual_ips;
use hearth_config::Config;
use hearth_net::{AddressProber, NetworkSnapshot, ProbeEvent, ProbeTarget};
use hearth_types::{AddressSpec, ResourceId, ResourceSpec};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

/// The time for which new addresses are probed. The probe before their start finds a slower host.
const PROBE_DURATION: Duration = Duration::from_millis(200);

/// Returns the changed virtual IPs that name the wrong interface or belong to another machine, each with the reason. Blocks for
/// [`PROBE_DURATION`] if there is a new address.
pub(super) fn find_unusable_addresses(
    old: &Config,
    new: &Config,
    is_changed: impl Fn(&ResourceSpec) -> bool,
) -> BTreeMap<ResourceId, String> {
    let (mut unusable, mut targets, known) = (BTreeMap::new(), Vec::new(), virtual_ips(old));
    let Ok(network) = NetworkSnapshot::read().map(|snapshot| snapshot.reduce_to_networks()) else { return unusable };

    for mut spec in new.resources.resources().map(|(_, spec)| spec).filter(|spec| is_changed(spec)).cloned() {
        new.addressing.interface_names.localize(&mut spec);
        let Some(address) = spec.address() else { continue };
        if let Some(reason) = describe_wrong_interface(address, &network) {
            unusable.insert(spec.id.clone(), reason);
        } else if spec.probe_before_add && !known.contains(&address.ip) {
            targets.extend(ProbeTarget::for_virtual_ip(spec.id.clone(), address, &network));
        }
    }

    let Some(Ok((prober, mut events))) = (!targets.is_empty()).then(AddressProber::start) else { return unusable };
    prober.set_virtual_ips(&known | &virtual_ips(new));
    prober.set_targets(targets);
    std::thread::sleep(PROBE_DURATION);
    drop(prober);
    while let Ok(event) = events.try_recv() {
        if let ProbeEvent::Responded { key, mac, .. } = event {
            unusable.entry(key).or_insert_with(|| format!("another machine ({mac}) is using the address"));
        }
    }
    unusable
}

/// Returns the new virtual IPs that this node already has. A real server has its virtual IP on loopback, which is no conflict.
pub(super) fn find_own_addresses(old: &Config, new: &Config) -> BTreeSet<ResourceId> {
    let added = &virtual_ips(new) - &virtual_ips(old);
    let Some(Ok(network)) = (!added.is_empty()).then(NetworkSnapshot::read) else { return BTreeSet::new() };
    let local =
        network.addresses.iter().filter(|it| network.links.get(&it.index).is_some_and(|link| !link.is_loopback()));
    let own: BTreeSet<IpAddr> = local.map(|address| address.ip).filter(|ip| added.contains(ip)).collect();
    let specs = new.resources.resources().map(|(_, spec)| spec);
    specs.filter(|spec| spec.address().is_some_and(|it| own.contains(&it.ip))).map(|spec| spec.id.clone()).collect()
}

/// Returns a reason if an address is in the network of one interface, but names an interface that is only in other networks.
fn describe_wrong_interface(address: &AddressSpec, network: &NetworkSnapshot) -> Option<String> {
    let named = network.link(address.interface.as_ref()?).filter(|link| !link.is_loopback())?;
    let is_in_network = network.placement(&AddressSpec { prefix: None, ..address.clone() }).is_ok();
    let has_network = network.addresses.iter().any(|local| local.index == named.index && local.ip.is_ipv4());
    let (home, _) = network.placement(&AddressSpec { interface: None, ..address.clone() }).ok()?;
    (has_network && !is_in_network).then(|| format!("its network is on {}, not on {}", home.name, named.name))
}
