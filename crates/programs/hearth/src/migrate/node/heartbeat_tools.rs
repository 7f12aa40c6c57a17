//! Lets Heartbeat's commands and its systemd unit act on hearthd, so that the scripts of a site keep working.

use super::{files, hearthd, old_manager, stand_in, system};
use crate::compat::heartbeat::PID_FILE;
use crate::migrate::protocol::OldManager;
use anyhow::Context;
use std::path::{Path, PathBuf};
use std::time::Duration;

const UNIT: &str = OldManager::Heartbeat.units()[0];
/// The programs that `hearth` emulates when it is called by their names.
const PROGRAMS: [&str; 4] = ["cl_status", "hb_standby", "hb_takeover", "heartbeat"];
/// The directories in which distributions install those programs.
const DIRECTORIES: [&str; 5] =
    ["/usr/bin", "/usr/share/heartbeat", "/usr/libexec/heartbeat", "/usr/lib/heartbeat", "/usr/lib64/heartbeat"];
/// The suffix under which a replaced program is kept.
const ORIGINAL_SUFFIX: &str = ".before-hearth";
/// The drop-in by which a start of hearthd also starts the stand-in.
const HEARTHD_DROP_IN_PATH: &str = "/etc/systemd/system/hearthd.service.d/heartbeat-stand-in.conf";
const HEARTHD_DROP_IN: &str = "# Written by `hearth migrate`.\n[Unit]\nWants=heartbeat.service\n";

/// Returns each path at which a program may be, with the path at which its original is kept.
fn program_paths() -> impl Iterator<Item = (String, String)> {
    let paths = DIRECTORIES.into_iter().flat_map(|directory| PROGRAMS.map(|name| format!("{directory}/{name}")));
    paths.map(|path| (path.clone(), path + ORIGINAL_SUFFIX))
}

/// Adds or removes a diversion, by which an upgrade of Heartbeat's package replaces the original instead of the link.
/// Errors are ignored, because other package managers have no diversions.
fn divert(action: &str, path: &str, original: &str) {
    let owner = ["dpkg-divert", "--package", "hearth-old-names", "--no-rename"];
    let _ = system::run_program(&[&owner[..], &["--divert", original, action, path]].concat());
}

/// Replaces Heartbeat's programs with links to this one, and starts the stand-in in Heartbeat's unit.
pub(super) fn redirect_to_hearth() -> anyhow::Result<()> {
    let hearth = std::env::current_exe().context("the path of hearth is unknown")?;
    let is_program = |path: &str| Path::new(path).symlink_metadata().is_ok_and(|metadata| metadata.is_file());
    for (path, original) in program_paths().filter(|(path, _)| is_program(path)) {
        divert("--add", &path, &original);
        // The path exists at every moment, because a script may be calling it.
        let link = PathBuf::from(format!("{path}.new"));
        [Path::new(&original), &link].into_iter().try_for_each(files::remove_if_exists)?;
        std::fs::hard_link(&path, &original)
            .and_then(|()| std::os::unix::fs::symlink(&hearth, &link))
            .and_then(|()| std::fs::rename(&link, &path))
            .with_context(|| format!("{path} cannot be replaced"))?;
    }

    // The stand-in starts hearthd. If it were enabled, `systemctl disable hearthd` would have no effect.
    files::disable_old_unit()?;
    // Until systemd has noticed the death of Heartbeat, a start would do nothing.
    let has_ended = || stand_in::is_running(OldManager::Heartbeat) || !system::is_unit_active(UNIT);
    system::wait_until(Duration::from_secs(10), has_ended);

    let drop_in = format!(
        "# Written by `hearth migrate`. A start or stop of this unit starts or stops {}.\n{}Type=simple\n\
         RemainAfterExit=no\nPIDFile={PID_FILE}\nEnvironment={}\nExecStartPre=\nExecStartPost=\nExecStart=\n\
         ExecStart=@{} heartbeat -f\nExecReload=\nExecReload=/bin/kill -HUP $MAINPID\n",
        hearthd::HEARTHD_UNIT,
        files::KEEP_CHILDREN_DROP_IN,
        stand_in::MARKER_VARIABLE,
        hearth.display()
    );
    files::write_file(&files::drop_in_path(UNIT), &drop_in, 0o644)?;
    files::write_file(Path::new(HEARTHD_DROP_IN_PATH), HEARTHD_DROP_IN, 0o644)?;
    system::run_program(&["systemctl", "daemon-reload"])?;
    system::run_program(&["systemctl", "start", UNIT]).map(drop)
}

/// Ends the stand-in without stopping hearthd, and prevents its unit from starting. Leaves a real Heartbeat alone.
pub(super) fn end_stand_in() -> anyhow::Result<()> {
    files::remove_if_exists(Path::new(HEARTHD_DROP_IN_PATH))?;
    if old_manager::is_running(OldManager::Heartbeat) {
        return Ok(());
    }
    old_manager::inhibit_old_manager(OldManager::Heartbeat)?;
    system::signal_processes(system::main_process(UNIT)?.as_slice(), nix::sys::signal::SIGKILL);
    system::wait_until(Duration::from_secs(10), || !system::is_unit_active(UNIT));
    let _ = system::run_program(&["systemctl", "reset-failed", UNIT]);
    Ok(())
}

/// Puts Heartbeat's own programs back.
pub(super) fn restore_programs() -> anyhow::Result<()> {
    for (path, original) in program_paths().filter(|(_, original)| Path::new(original).exists()) {
        divert("--remove", &path, &original);
        std::fs::rename(&original, &path).with_context(|| format!("{path} cannot be restored"))?;
        // If the replacement was interrupted, both names are links to one file, and a rename does nothing.
        files::remove_if_exists(Path::new(&original))?;
    }
    Ok(())
}
