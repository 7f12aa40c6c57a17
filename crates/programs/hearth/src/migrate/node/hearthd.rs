//! Starts hearthd so that it adopts the running resources, and kills it so that they keep running.

use super::{files, system};
use crate::connection::{RESPONSE_TIMEOUT, query};
use crate::migrate::protocol::MigrationStep;
use anyhow::Context;
use hearth_api::{Reply, Request, Status};
use hearth_config::Config;
use hearth_runtime::Directories;
use hearth_runtime::director::director_processes;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub(super) const HEARTHD_UNIT: &str = "hearthd.service";
const RUN_DIR: &str = "/run/hearth";
/// The drop-in with `--adopt` lasts only for this boot. After a reboot there is nothing to adopt, and the hooks must be
/// called.
pub(super) const ADOPT_DROP_IN_PATH: &str = "/run/systemd/system/hearthd.service.d/hearth-adoption.conf";
const ADOPT_DROP_IN: &str = "[Service]\nEnvironment=HEARTHD_OPTIONS=--adopt\n";

pub(super) fn daemon_status(socket: &Path) -> anyhow::Result<Status> {
    Ok(crate::status::fetch_status(socket, RESPONSE_TIMEOUT)?)
}

fn send_command(socket: &Path, request: &Request) -> anyhow::Result<()> {
    match query(socket, request, Duration::from_secs(60))? {
        Reply::Done { .. } => Ok(()),
        other => Err(crate::connection::reply_error(&other).into()),
    }
}

/// Returns the path of the file that makes the status report an unfinished migration.
fn marker_path() -> PathBuf {
    Path::new(RUN_DIR).join(hearth_runtime::UNFINISHED_MIGRATION_FILE)
}

pub(super) fn directories() -> Directories {
    Directories { config: files::CONFIG_DIR.into(), state: files::STATE_DIR.into(), run: RUN_DIR.into() }
}

/// Runs every node check once, and returns those that fail.
pub(super) fn run_checks(config: &Config) -> anyhow::Result<BTreeMap<String, String>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let checks = config.model.graph.checks().values().flatten().collect();
    Ok(runtime.block_on(hearth_runtime::try_checks(checks, config, &directories())))
}

/// Lets hearthd start at boot, so that the service returns even if the migration is never finished.
///
/// This is safe while the old manager is still running elsewhere: hearthd waits until it is running on all nodes.
pub(super) fn enable_at_boot() -> anyhow::Result<()> {
    files::wait_for_all_nodes(true)?;
    let drop_in = format!("[Service]\nExecStartPre=-/bin/touch {}\n", marker_path().display());
    files::write_file(&files::drop_in_path(HEARTHD_UNIT), &drop_in, 0o644)?;
    system::run_program(&["systemctl", "enable", HEARTHD_UNIT]).map(drop)
}

/// Starts hearthd with `--adopt`.
pub(super) fn start_with_adopt() -> anyhow::Result<()> {
    files::write_file(Path::new(ADOPT_DROP_IN_PATH), ADOPT_DROP_IN, 0o644)?;
    system::run_program(&["systemctl", "daemon-reload"])?;
    system::run_program(&["systemctl", "start", HEARTHD_UNIT]).map(drop)
}

/// Removes the settings that applied only during the migration.
pub(super) fn finish_migration(socket: &Path) -> anyhow::Result<()> {
    files::wait_for_all_nodes(false)?;
    send_command(socket, &Request::Reload { force: false })?;
    files::remove_if_exists(Path::new(ADOPT_DROP_IN_PATH))?;
    files::remove_if_exists(&files::drop_in_path(HEARTHD_UNIT))?;
    system::run_program(&["systemctl", "daemon-reload"])?;
    files::remove_if_exists(&marker_path())?;
    files::advance_progress(MigrationStep::Done)
}

/// Prevents hearthd from starting again, as the first step of an undo.
pub(super) fn inhibit_hearthd() -> anyhow::Result<()> {
    if files::read_progress()?.is_none() {
        return Ok(());
    }

    files::advance_progress(MigrationStep::Undoing)?;
    files::write_file(&marker_path(), "", 0o644)?;
    files::write_file(
        &files::drop_in_path(HEARTHD_UNIT),
        &[files::NEVER_START_DROP_IN, files::KEEP_CHILDREN_DROP_IN].concat(),
        0o644,
    )?;
    system::run_program(&["systemctl", "disable", HEARTHD_UNIT]).map(drop)
}

/// Puts the cluster into maintenance, so that it does not take over the resources of the node whose daemon is killed
/// first.
pub(super) fn begin_maintenance(socket: &Path) -> anyhow::Result<()> {
    // A daemon without a cluster state is still waiting for all nodes, and takes over nothing.
    if !system::is_unit_active(HEARTHD_UNIT) || daemon_status(socket)?.epoch.is_none() {
        return Ok(());
    }

    let since = jiff::Timestamp::now();
    let request = Request::Maintenance {
        on: true,
        name: None,
        since: since.to_string(),
        since_ms: since.as_millisecond() as u64,
    };
    // After an interrupted undo, maintenance has already begun, and the remaining nodes have no quorum to accept the
    // command.
    send_command(socket, &request).or_else(|reason| if daemon_status(socket)?.quorum { Err(reason) } else { Ok(()) })
}

/// Kills hearthd, and makes the addresses that it was serving permanent.
pub(super) fn kill_and_keep_resources(socket: &Path, config: &Config) -> anyhow::Result<()> {
    let daemon = system::main_process(HEARTHD_UNIT)?;
    let is_serving = daemon.is_some() && daemon_status(socket)?.nodes.iter().any(|node| node.local && node.online);
    system::signal_processes(daemon.as_slice(), nix::sys::signal::SIGKILL);
    // The directors outlive the daemon, and would keep changing the virtual servers.
    system::signal_processes(&director_processes(Path::new(RUN_DIR)), nix::sys::signal::SIGKILL);

    let network = system::network_snapshot()?;
    let addresses = config.resources.resources().filter_map(|(_, spec)| spec.address());
    for (address, link) in
        addresses.flat_map(|spec| network.find_address(spec)).filter(|(address, _)| address.valid_for.is_some())
    {
        // If hearthd was not serving, delete its leftover addresses instead of making them permanent. The address gate
        // has blocked them, and another node may have taken them over by now.
        let (action, lifetimes): (_, &[&str]) = if is_serving {
            ("change", &["valid_lft", "forever", "preferred_lft", "forever"])
        } else {
            ("delete", &[])
        };
        let cidr = format!("{}/{}", address.ip, address.prefix);
        system::run_program(&[&["ip", "address", action, &cidr, "dev", &link.name], lifetimes].concat())?;
    }

    // The kernel releases its ownership of the address gate only when the process has exited.
    let mut removed = Ok(());
    system::wait_until(Duration::from_secs(5), || {
        removed = hearth_runtime::Gate::remove_leftover().context("the address gate cannot be removed");
        removed.is_ok()
    });
    removed?;
    clean_up_state()
}

/// Moves the daemon's state to a backup, so that a later migration adopts the resources again. Also removes Hearth's
/// runtime drop-ins from other units.
fn clean_up_state() -> anyhow::Result<()> {
    if std::fs::read_dir(files::STATE_DIR).is_ok_and(|mut entries| entries.next().is_some()) {
        files::ignore_missing(
            Path::new(files::STATE_DIR),
            std::fs::rename(files::STATE_DIR, files::backup_path(&format!("{}.", files::STATE_DIR))),
        )?;
    }

    files::ignore_missing(Path::new(RUN_DIR), std::fs::remove_dir_all(RUN_DIR))?;
    let units = std::fs::read_dir("/run/systemd/system").into_iter().flatten().filter_map(Result::ok);
    for directory in units.map(|entry| entry.path()).filter(|path| path.is_dir()) {
        files::remove_if_exists(&directory.join("zz-hearth.conf"))?;
    }

    let _ = system::run_program(&["systemctl", "reset-failed", HEARTHD_UNIT]);
    files::wait_for_all_nodes(false)
}
