//! Copies of the virtual IPs on the loopback interface, which accept the clients' packets while keepalived is starting.

use super::{files, system};
use hearth_config::Config;
use hearth_runtime::NetworkSnapshot;
use std::net::IpAddr;
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

const BATCH_PATH: &str = "/run/hearth-migration-addresses";
/// The copies expire, because they would answer for another owner's addresses if this process died.
const LIFETIMES: &str = "valid_lft 10 preferred_lft 0";
const RENEWAL_INTERVAL: Duration = Duration::from_secs(2);
/// How long keepalived may take to add the addresses once it is running.
const RETURN_TIMEOUT: Duration = Duration::from_secs(2);

/// Keeps the copies while it runs `start`, in which keepalived removes the addresses of this node and adds them again.
pub(super) fn bridge_addresses(config: &Config, start: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<()> {
    let network = system::network_snapshot()?;
    let mut copies = Vec::from_iter(config.resources.resources().filter_map(|(_, spec)| Some(spec.address()?.ip)));
    // A real server already has the address there, and keeps it.
    let is_on_loopback = |ip: IpAddr| network.find_address(ip).any(|(_, link)| link.is_loopback());
    copies.retain(|ip| system::holds_address(&network, *ip) && !is_on_loopback(*ip));
    let renew = || change_copies(&copies, "replace", LIFETIMES);

    renew();
    let started = std::thread::scope(|scope| {
        let (_in_progress, ended) = mpsc::channel::<()>();
        scope.spawn(move || {
            while ended.recv_timeout(RENEWAL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                renew();
            }
        });
        start().inspect(|()| {
            let are_back = |network: NetworkSnapshot| copies.iter().all(|ip| system::holds_address(&network, *ip));
            system::wait_until(RETURN_TIMEOUT, || system::network_snapshot().is_ok_and(are_back));
        })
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
