//! What a director does to the kernel: its table, its sync daemons and its settings.

use super::client::{SYNC, daemon_of};
use super::place::Place;
use hearth_config::{Config, Medium};
use hearth_director::balance::{Change, Method, VirtualServer};
use hearth_director::{Role, Table};
use hearth_lvs::sync::{self, To};
use hearth_lvs::{Daemon, Ipvs, settings, translate};
use nix::ifaddrs::getifaddrs;
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;

/// Interface and number of the sync daemons: as the line of this file's group names them, else a heartbeat network and a
/// number of the cluster's own.
pub(super) fn sync_of(config: &Config, name: &str) -> Option<Daemon> {
    let group = super::directors(config).find(|(_, file)| file == name).map(|(group, _)| group);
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
    let translates = |is_ipv6: bool| {
        let mut all = servers.iter().filter(|server| server.service.is_ipv6() == is_ipv6);
        all.any(|server| server.servers.iter().any(|real| matches!(real.method, Method::Nat | Method::FullNat)))
    };
    let mut needed = settings::NEEDED.to_vec();
    needed.extend(translates(false).then_some(settings::FORWARD));
    needed.extend(translates(true).then_some(settings::FORWARD6));
    set(needed)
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

/// Ties the connections that came from another machine to the virtual servers that have entered the table since: else nobody
/// counts them, and nobody ends them when their server dies. Both daemons run afterwards: the one that listens needs a moment.
pub(super) fn tie(ipvs: &Ipvs, sync: &Daemon) -> io::Result<usize> {
    ipvs.run_daemon(&Daemon { is_master: false, ..sync.clone() })?;
    ipvs.run_daemon(&Daemon { is_master: true, ..sync.clone() })?;
    tell_all(ipvs, sync, To::Everybody)
}

/// Runs the sync daemons that this machine needs: one that tells where it owns anything, one that listens where it watches.
pub(super) fn run_daemons(ipvs: &Ipvs, run: &Path, sync: &Daemon) -> io::Result<()> {
    let roles: Vec<Role> = Place::all(run).iter().filter_map(Place::role).collect();
    for (is_master, role) in [(true, Role::Own), (false, Role::Watch)] {
        match roles.contains(&role) {
            true => ipvs.run_daemon(&Daemon { is_master, ..sync.clone() })?,
            false => ipvs.end_daemon(is_master)?,
        }
    }
    Ok(())
}

/// Tells every connection of this machine: what was idle, or began while the other ones were away.
pub(super) fn tell_all(ipvs: &Ipvs, sync: &Daemon, to: To) -> io::Result<usize> {
    let own = getifaddrs()?.filter(|one| one.interface_name == sync.interface);
    let four = own.filter_map(|one| Some(one.address?.as_sockaddr_in()?.ip()));
    let address: Option<Ipv4Addr> = four.into_iter().next();
    let Some(address) = address else { return Ok(0) };
    sync::tell_all(address, sync.id, &ipvs.table()?, to)
}

/// Addresses of this machine.
pub(super) fn addresses() -> BTreeSet<IpAddr> {
    let all = getifaddrs().into_iter().flatten();
    all.filter_map(|one| {
        let address = one.address?;
        let four = address.as_sockaddr_in().map(|four| IpAddr::V4(four.ip()));
        four.or_else(|| address.as_sockaddr_in6().map(|six| IpAddr::V6(six.ip())))
    })
    .collect()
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
