//! What a director does to the kernel: its table, its sync daemons and its settings.

use super::client::{SYNC, daemon_of};
use super::place::{ListenerGuard, Place};
use hearth_config::{Config, Medium};
use hearth_director::balance::{Change, VirtualServer};
use hearth_director::{Role, Table};
use hearth_lvs::sync::{SyncSender, To};
use hearth_lvs::{Daemon, Ipvs, settings, translate};
use nix::ifaddrs::getifaddrs;
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;

/// Interface and number of the sync daemons: as the line of this file's group names them, else a heartbeat network and a
/// number of the cluster's own.
pub(super) fn sync_of(config: &Config, name: &str) -> Option<Daemon> {
    let group = config
        .resources
        .resources()
        .find(|(_, it)| super::file_of(it).as_deref() == Some(name))
        .map(|(group, _)| group);
    let written = group.and_then(|group| group.resources.iter().find(|resource| resource.agent == SYNC));
    if let Some(resource) = written {
        return Some(daemon_of(&resource.args, true));
    }
    let interface = config.cluster.media.iter().find_map(|medium| match medium {
        Medium::Ucast { interface, .. } | Medium::Bcast { interface, .. } | Medium::Mcast { interface, .. } => {
            Some(interface.clone())
        }
        _ => None,
    })?;
    // Clusters on one wire must not tell each other; 0 would hear all of them.
    let sum = config.cluster.name.bytes().fold(7u32, |sum, byte| sum.wrapping_mul(31).wrapping_add(byte.into()));
    Some(Daemon { is_master: true, interface, id: (sum % 255) as u8 + 1 })
}

/// The whole table, with real servers by their addresses.
pub(super) fn table(ipvs: &Ipvs) -> io::Result<Table> {
    let all = ipvs.table()?.into_iter();
    Ok(all.map(|one| (one.service, (one.held.clone(), one.shares()))).collect())
}

/// Sets what a director of these virtual servers needs; what cannot be set is returned, a sentence each.
pub(super) fn ready(servers: &[VirtualServer]) -> Vec<String> {
    let mut warnings = forwarding_warnings(servers);
    let mut needed = settings::NEEDED.to_vec();
    needed.extend(needs_forwarding(servers, false).then_some(settings::FORWARD));
    needed.extend(needs_forwarding(servers, true).then_some(settings::FORWARD6));
    warnings.extend(set(needed));
    warnings
}

/// Returns true if a real server or fallback of the given address family uses NAT.
fn needs_forwarding(servers: &[VirtualServer], is_ipv6: bool) -> bool {
    let mut all = servers.iter().filter(|server| server.service.is_ipv6() == is_ipv6);
    all.any(|server| server.servers.iter().chain(&server.fallback).any(|real| real.method.maps_ports()))
}

/// Returns a warning for each default route that this node will lose when it starts these virtual servers.
pub(super) fn forwarding_warnings(servers: &[VirtualServer]) -> Vec<String> {
    if !needs_forwarding(servers, true) {
        return Vec::new();
    }
    let unknown = |error| vec![format!("cannot determine whether IPv6 forwarding will drop a default route: {error}")];
    settings::ipv6_forwarding_warnings().unwrap_or_else(unknown)
}

/// The same for a machine that only hears of connections.
pub(super) fn ready_to_hear(servers: &[VirtualServer]) -> Vec<String> {
    let translates = !translate::pairs(servers).is_empty();
    set(translates.then_some(settings::TRACKING).into_iter().collect())
}

fn set(needed: Vec<(&str, &str, &str)>) -> Vec<String> {
    let set = |(name, value, why): (&str, &str, &str)| match settings::set(name, value) {
        Ok(true) => {
            tracing::info!("{} = {value}: {why}", name.replace('/', "."));
            None
        }
        Ok(false) => None,
        Err(error) => Some(format!("{error} (wanted: {why})")),
    };
    needed.into_iter().filter_map(set).collect()
}

/// Starts both sync daemons and returns a sender that also reaches this node's own backup daemon.
pub(super) fn loopback_sender(ipvs: &Ipvs, sync: &Daemon) -> io::Result<Option<SyncSender>> {
    ipvs.run_daemon(&Daemon { is_master: false, ..sync.clone() })?;
    ipvs.run_daemon(&Daemon { is_master: true, ..sync.clone() })?;
    sender(ipvs, sync, To::Everybody)
}

/// Runs the sync daemons that this machine needs: one that tells where it owns anything, one that listens where it watches.
pub(super) fn run_daemons(ipvs: &Ipvs, run: &Path, sync: &Daemon) -> io::Result<()> {
    let roles: Vec<Role> = Place::all(run).iter().filter_map(Place::role).collect();
    for (is_master, role) in [(true, Role::Own), (false, Role::Watch)] {
        match roles.contains(&role) || (!is_master && ListenerGuard::is_held(run)) {
            true => ipvs.run_daemon(&Daemon { is_master, ..sync.clone() })?,
            false => ipvs.end_daemon(is_master)?,
        }
    }
    Ok(())
}

/// Returns a sender for the sync interface, or `None` if that interface has no IPv4 address.
pub(super) fn sender(ipvs: &Ipvs, sync: &Daemon, to: To) -> io::Result<Option<SyncSender>> {
    let own = getifaddrs()?.filter(|one| one.interface_name == sync.interface);
    let four = own.filter_map(|one| Some(one.address?.as_sockaddr_in()?.ip()));
    let address: Option<Ipv4Addr> = four.into_iter().next();
    address.map(|address| SyncSender::open(address, sync.id, ipvs.table()?, to)).transpose()
}

/// Addresses of this machine.
pub(super) fn addresses() -> io::Result<BTreeSet<IpAddr>> {
    let all = getifaddrs()?.filter_map(|one| {
        let address = one.address?;
        let four = address.as_sockaddr_in().map(|four| IpAddr::V4(four.ip()));
        four.or_else(|| address.as_sockaddr_in6().map(|six| IpAddr::V6(six.ip())))
    });
    Ok(all.collect())
}

/// One phrase for a change that the kernel refused.
pub(super) fn refusal(change: &Change, error: &io::Error) -> String {
    let what = match change {
        Change::Add(_, held) | Change::Edit(_, held) if error.raw_os_error() == Some(libc::ENOENT) => {
            return format!("{}: this kernel has no scheduler {}", change.service(), held.scheduler);
        }
        Change::AddServer(_, address, _) | Change::EditServer(_, address, _) | Change::RemoveServer(_, address) => {
            format!("{address} of {}", change.service())
        }
        _ => change.service().to_string(),
    };
    format!("the kernel refuses {what}: {error}")
}
