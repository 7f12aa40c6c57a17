//! Starts hearthd so that it adopts the running resources, and ends it so that they keep running.

use super::{Outcome, files, old, system};
use crate::connection::{PATIENCE, ask};
use crate::migrate::protocol::{Manager, Step};
use hearth_config::Config;
use hearth_control::{Reply, Request, Status};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

pub(super) const UNIT: &str = "hearthd.service";
const ADOPT: &str = "[Service]\nEnvironment=HEARTHD_OPTIONS=--adopt\n";

pub(super) fn status(socket: &Path) -> Outcome<Status> {
    crate::status::fetch(socket, PATIENCE).map_err(|trouble| trouble.text)
}

fn command(socket: &Path, request: &Request) -> Outcome {
    match ask(socket, request, Duration::from_secs(60)).map_err(|trouble| trouble.text)? {
        Reply::Done { .. } => Ok(()),
        other => Err(crate::connection::misplaced(&other).text),
    }
}

/// Runs every required check once, and returns those that fail.
pub(super) fn try_checks(config: &Config) -> Outcome<BTreeMap<String, String>> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(|error| error.to_string())?;
    let folders = hearth_runtime::Folders {
        config: files::DIRECTORY.into(),
        state: files::STATE.into(),
        run: "/run/hearth".into(),
    };
    Ok(runtime.block_on(hearth_runtime::try_new_checks(&hearth_config::Graph::default(), &[], config, &folders)))
}

pub(super) fn adopt(from: Manager) -> Outcome {
    // A killed daemon leaves its unit failed.
    let _ = system::run(&[&["systemctl", "reset-failed"], from.units()].concat());
    if system::is_active(UNIT) {
        return Ok(());
    }
    files::wait_for_all_nodes(true)?;
    files::write(&files::drop_in(UNIT), ADOPT, 0o644)?;
    system::run(&["systemctl", "daemon-reload"])?;
    system::run(&["systemctl", "start", UNIT]).map(drop)
}

pub(super) fn finish(socket: &Path) -> Outcome {
    files::remove(&files::drop_in(UNIT))?;
    system::run(&["systemctl", "enable", UNIT])?;
    files::wait_for_all_nodes(false)?;
    command(socket, &Request::Reload { force: false })?;
    files::advance(Step::Done)
}

pub(super) fn inhibit() -> Outcome {
    if files::progress()?.is_none() {
        return Ok(());
    }
    files::advance(Step::Undoing)?;
    files::write(&files::drop_in(UNIT), &[files::NEVER_STARTS, files::ENDS_ALONE].concat(), 0o644)?;
    system::run(&["systemctl", "disable", UNIT]).map(drop)
}

/// Keeps the cluster from taking over the resources of a node whose daemon ends first.
pub(super) fn begin_maintenance(socket: &Path) -> Outcome {
    // A daemon without a cluster state is still waiting for all nodes, and takes nothing over.
    if !system::is_active(UNIT) || status(socket)?.epoch.is_none() {
        return Ok(());
    }
    let since = jiff::Timestamp::now();
    let request = Request::Maintenance {
        on: true,
        name: None,
        since: since.to_string(),
        since_ms: since.as_millisecond() as u64,
    };
    // After an interrupted undo, the maintenance has begun, and the rest of the cluster cannot decide anything.
    command(socket, &request).or_else(|reason| if status(socket)?.quorum { Err(reason) } else { Ok(()) })
}

/// Kills hearthd, and makes the addresses that it was serving permanent.
pub(super) fn leave(socket: &Path, config: &Config) -> Outcome {
    let daemon = system::main_process(UNIT)?;
    let is_serving = daemon.is_some() && status(socket)?.nodes.iter().any(|node| node.local && node.online);
    old::signal(daemon.as_slice(), nix::sys::signal::SIGKILL);
    let network = system::snapshot()?;
    let addresses = config.resources.resources().filter_map(|(_, spec)| spec.address());
    for (address, link) in
        addresses.flat_map(|spec| network.holders(spec)).filter(|(address, _)| address.valid.is_some())
    {
        // What a dead daemon has left behind is silent, and another node may have it by now.
        let (action, lifetimes): (_, &[&str]) = if is_serving {
            ("change", &["valid_lft", "forever", "preferred_lft", "forever"])
        } else {
            ("delete", &[])
        };
        let word = format!("{}/{}", address.ip, address.prefix);
        system::run(&[&["ip", "address", action, &word, "dev", &link.name], lifetimes].concat())?;
    }
    // The kernel lets go of the gate when the process has ended.
    let mut removed = Ok(());
    system::wait_until(Duration::from_secs(5), || {
        removed =
            hearth_runtime::Gate::remove_left().map_err(|error| format!("the address gate cannot be removed: {error}"));
        removed.is_ok()
    });
    removed?;
    remove_traces()
}

/// Puts the daemon's state aside, so that a later migration adopts again, and gives the units their own settings back.
fn remove_traces() -> Outcome {
    if std::fs::read_dir(files::STATE).is_ok_and(|mut entries| entries.next().is_some()) {
        files::if_present(
            Path::new(files::STATE),
            std::fs::rename(files::STATE, files::undone(&format!("{}.", files::STATE))),
        )?;
    }
    files::if_present(Path::new("/run/hearth"), std::fs::remove_dir_all("/run/hearth"))?;
    let units = std::fs::read_dir("/run/systemd/system").into_iter().flatten().filter_map(Result::ok);
    units
        .filter(|entry| entry.path().is_dir())
        .try_for_each(|entry| files::remove(&entry.path().join("50-hearth.conf")))?;
    let _ = system::run(&["systemctl", "reset-failed", UNIT]);
    files::wait_for_all_nodes(false)
}
