//! Copies of the virtual IPs on the loopback interface, which accept the clients' packets while keepalived is starting.

use super::{files, system};
use hearth_config::Config;
use hearth_runtime::NetworkSnapshot;
use std::net::IpAddr;
use std::path::Path;
use std::time::{Duration, Instant};

const BATCH_PATH: &str = "/run/hearth-migration-addresses";
/// How long keepalived may take to add the addresses once it is running.
const RETURN_TIMEOUT: Duration = Duration::from_secs(2);

/// Keeps the copies while it runs `start`, in which keepalived removes the addresses of this node and adds them again.
/// `start` must return by `deadline`.
pub(super) fn bridge_addresses(
    config: &Config,
    deadline: Instant,
    start: impl FnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let network = system::network_snapshot()?;
    let mut copies = Vec::from_iter(config.resources.resources().filter_map(|(_, spec)| Some(spec.address()?.ip)));
    // A real server already has the address there, and keeps it.
    let is_on_loopback = |ip: IpAddr| network.find_address(ip).any(|(_, link)| link.is_loopback());
    copies.retain(|ip| system::holds_address(&network, *ip) && !is_on_loopback(*ip));

    // The copies expire, because they would answer for another owner's addresses if this process died.
    let lifetime = (deadline + RETURN_TIMEOUT).saturating_duration_since(Instant::now()).as_secs() + 1;
    change_copies(&copies, "add", &format!("valid_lft {lifetime} preferred_lft 0"));
    let started = start().inspect(|()| {
        let are_back = |network: NetworkSnapshot| copies.iter().all(|ip| system::holds_address(&network, *ip));
        system::wait_until(RETURN_TIMEOUT, || system::network_snapshot().is_ok_and(are_back));
    });
    change_copies(&copies, "delete", "");
    started.and(files::remove_if_exists(Path::new(BATCH_PATH)))
}

/// Changes all copies with one call of `ip`. Errors are ignored: a missing copy costs a few packets, but an undo that
/// stopped here would leave the addresses without a manager.
fn change_copies(copies: &[IpAddr], action: &str, options: &str) {
    let commands = String::from_iter(copies.iter().map(|ip| format!("address {action} {ip} dev lo {options}\n")));
    if std::fs::write(BATCH_PATH, commands).is_ok() {
        let _ = system::run_program(&["ip", "-force", "-batch", BATCH_PATH]);
    }
}
