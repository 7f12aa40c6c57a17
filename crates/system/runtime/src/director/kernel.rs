//! The director's access to the kernel: the IPVS table, the sync daemons and the sysctl settings.

use super::client::{SYNC_AGENT, parse_sync_daemon};
use super::run_files::{BackupDaemonGuard, RunFiles};
use hearth_config::{Config, HeartbeatPath};
use hearth_director::balance::{TableChange, VirtualServer};
use hearth_director::{DirectorRole, Table};
use hearth_lvs::sync::{SyncScope, SyncSender};
use hearth_lvs::{Ipvs, SyncDaemon, settings, translate};
use nix::ifaddrs::getifaddrs;
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;

/// Returns the interface and id of the sync daemons for the file `name`. They come from the `LVSSyncDaemonSwap`
/// resource in the file's group. Without one, they are the interface of the first network heartbeat path and an id
/// derived from the cluster name.
pub(super) fn sync_daemon_for(config: &Config, name: &str) -> Option<SyncDaemon> {
    let group = config
        .resources
        .resources()
        .find(|(_, resource)| super::director_file_name(resource).as_deref() == Some(name))
        .map(|(group, _)| group);
    let configured = group.and_then(|group| group.resources.iter().find(|resource| resource.agent == SYNC_AGENT));
    if let Some(resource) = configured {
        return Some(parse_sync_daemon(&resource.args, true));
    }

    let interface = config.cluster.heartbeat_paths.iter().find_map(|path| match path {
        HeartbeatPath::Ucast { interface, .. }
        | HeartbeatPath::Bcast { interface, .. }
        | HeartbeatPath::Mcast { interface, .. } => Some(interface.clone()),
        _ => None,
    })?;

    // Clusters on the same network must not receive each other's connections. A daemon with id 0 would receive those of
    // all clusters.
    let hash = config.cluster.name.bytes().fold(7u32, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
    Some(SyncDaemon { is_master: true, interface, id: (hash % 255) as u8 + 1 })
}

/// Reads the whole IPVS table, with real servers keyed by address.
pub(super) fn read_table(ipvs: &Ipvs) -> io::Result<Table> {
    let services = ipvs.read_table()?.into_iter();
    Ok(services.map(|entry| (entry.service, (entry.settings.clone(), entry.destinations()))).collect())
}

/// Applies the sysctl settings that the owner of these virtual servers needs. Returns warnings, including one for each
/// setting that failed.
pub(super) fn prepare_owner(servers: &[VirtualServer]) -> Vec<String> {
    let mut warnings = forwarding_warnings(servers);
    let mut needed = settings::REQUIRED_SETTINGS.to_vec();
    needed.extend(needs_forwarding(servers, false).then_some(settings::IPV4_FORWARDING));
    needed.extend(needs_forwarding(servers, true).then_some(settings::IPV6_FORWARDING));
    warnings.extend(apply_settings(needed));
    warnings
}

/// Returns true if a real server or fallback of the given address family uses NAT.
fn needs_forwarding(servers: &[VirtualServer], is_ipv6: bool) -> bool {
    let mut in_family = servers.iter().filter(|server| server.service.is_ipv6() == is_ipv6);
    in_family.any(|server| server.servers.iter().chain(&server.fallback).any(|real| real.method.maps_ports()))
}

/// Returns a warning for each default route that this node will lose when it starts these virtual servers.
pub(super) fn forwarding_warnings(servers: &[VirtualServer]) -> Vec<String> {
    if !needs_forwarding(servers, true) {
        return Vec::new();
    }
    let warn_unknown =
        |error| vec![format!("cannot determine whether IPv6 forwarding will drop a default route: {error}")];
    settings::ipv6_forwarding_warnings().unwrap_or_else(warn_unknown)
}

/// Applies the sysctl settings for a node that only receives synchronised connections. Returns a warning for each
/// setting that failed.
pub(super) fn prepare_standby(servers: &[VirtualServer]) -> Vec<String> {
    let translates = !translate::fullnat_pairs(servers).is_empty();
    apply_settings(translates.then_some(settings::CONNTRACK_SETTING).into_iter().collect())
}

fn apply_settings(needed: Vec<(&str, &str, &str)>) -> Vec<String> {
    let apply = |(name, value, reason): (&str, &str, &str)| match settings::set_sysctl(name, value) {
        Ok(true) => {
            tracing::info!("{} = {value}: {reason}", name.replace('/', "."));
            None
        }
        Ok(false) => None,
        Err(error) => Some(format!("{error} (wanted: {reason})")),
    };
    needed.into_iter().filter_map(apply).collect()
}

/// Starts both sync daemons and returns a sender that also reaches this node's own backup daemon.
pub(super) fn loopback_sender(ipvs: &Ipvs, sync: &SyncDaemon) -> io::Result<Option<SyncSender>> {
    ipvs.ensure_daemon(&SyncDaemon { is_master: false, ..sync.clone() })?;
    ipvs.ensure_daemon(&SyncDaemon { is_master: true, ..sync.clone() })?;
    open_sync_sender(ipvs, sync, SyncScope::AllNodes)
}

/// Runs exactly the sync daemons that this node needs: the master if any director is an owner, and the backup if any
/// director is a standby or holds a [`BackupDaemonGuard`].
pub(super) fn reconcile_sync_daemons(ipvs: &Ipvs, run: &Path, sync: &SyncDaemon) -> io::Result<()> {
    let roles: Vec<DirectorRole> = RunFiles::list_all(run).iter().filter_map(RunFiles::role).collect();
    for (is_master, role) in [(true, DirectorRole::Active), (false, DirectorRole::Standby)] {
        let is_needed = roles.contains(&role) || (!is_master && BackupDaemonGuard::is_held(run));
        if is_needed {
            ipvs.ensure_daemon(&SyncDaemon { is_master, ..sync.clone() })?;
        } else {
            ipvs.stop_daemon(is_master)?;
        }
    }
    Ok(())
}

/// Returns a sender for the sync interface, or `None` if that interface has no IPv4 address.
pub(super) fn open_sync_sender(ipvs: &Ipvs, sync: &SyncDaemon, scope: SyncScope) -> io::Result<Option<SyncSender>> {
    let on_interface = getifaddrs()?.filter(|entry| entry.interface_name == sync.interface);
    let ipv4 = on_interface.filter_map(|entry| Some(entry.address?.as_sockaddr_in()?.ip()));
    let address: Option<Ipv4Addr> = ipv4.into_iter().next();
    address.map(|address| SyncSender::open(address, sync.id, ipvs.read_table()?, scope)).transpose()
}

/// Returns all IP addresses of this node.
pub(super) fn local_addresses() -> io::Result<BTreeSet<IpAddr>> {
    Ok(hearth_net::Address::read_all()?.into_iter().map(|address| address.ip).collect())
}

/// Returns the message for a change that the kernel has rejected.
pub(super) fn describe_rejection(change: &TableChange, error: &io::Error) -> String {
    let subject = match change {
        TableChange::Add(_, settings) | TableChange::Edit(_, settings)
            if error.raw_os_error() == Some(libc::ENOENT) =>
        {
            return format!("{}: this kernel has no scheduler {}", change.service(), settings.scheduler);
        }
        TableChange::AddServer(_, address, _)
        | TableChange::EditServer(_, address, _)
        | TableChange::RemoveServer(_, address) => {
            format!("{address} of {}", change.service())
        }
        _ => change.service().to_string(),
    };
    format!("the kernel refuses {subject}: {error}")
}
