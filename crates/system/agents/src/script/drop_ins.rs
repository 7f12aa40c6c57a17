//! Drop-ins for the units that the cluster manages. They are in `/run`, so they last until the next boot, and they are written at
//! the first probe, so that no takeover waits for `systemctl daemon-reload`.
//!
//! A drop-in turns off the unit's own `Restart=`, which would hide failures. It also keeps systemd from stopping the unit at
//! shutdown before hearthd has stopped the groups in their own order. Ordering the unit before `hearthd.service` would do that,
//! but closes a cycle with `After=multi-user.target`. The unit is therefore ordered before [`GUARD_UNIT`], whose stop waits for hearthd.
//! Nothing is ordered after the guard, so it cannot be part of a cycle. The [`ENGINE_UNITS`] wait for the guard in the same way.

use super::Scripts;
use super::bus::UnitJob;
use super::containers::ENGINE_UNITS;
use super::state::UnitState;
use super::systemd::SystemdClient;
use crate::cancel::Cancel;
use crate::process::Termination;
use crate::process::reason::reason_suffix;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fs, io};

/// The directory below `/run` with an entry for each unit that `hearth-generator` no longer holds back.
pub const RELEASED_UNITS: &str = "hearth/released";
/// The unit of this daemon.
pub(super) const DAEMON_UNIT: &str = "hearthd.service";

const GUARD_UNIT: &str = "hearth-shutdown.service";
/// The contents of the shutdown guard unit. The guard signals hearthd itself, because hearthd's own stop job may be
/// queued behind a unit that waits for the guard.
const GUARD_UNIT_TEXT: &str = r#"# Written by hearthd; lasts until the next boot.
[Unit]
Description=Keep cluster resources running until hearthd has stopped them
DefaultDependencies=no
Conflicts=shutdown.target

[Service]
Type=oneshot
RemainAfterExit=yes
TimeoutStopSec=infinity
ExecStop=/bin/sh -c 'systemctl list-jobs hearthd.service | grep -qw stop || exit 0; \
    pid=$$(systemctl show --property=MainPID --value hearthd.service); \
    [ "$$pid" -gt 0 ] && kill "$$pid" || exit 0; \
    while kill -0 "$$pid" 2>/dev/null; do sleep 0.1; done'
"#;
/// The name of the drop-in. It sorts after the `override.conf` of `systemctl edit`, because the last setting applies.
const DROP_IN_FILE: &str = "zz-hearth.conf";
/// Time that systemd has to reload its units.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(30);

/// Units with a drop-in, as paths in the unit directory.
struct DropInRegistry {
    /// The units whose drop-ins systemd has loaded.
    loaded: BTreeSet<PathBuf>,
    /// The units whose drop-ins are written, but not yet known to be loaded.
    pending: BTreeSet<PathBuf>,
    /// Whether a file was written since the last reload began.
    needs_reload: bool,
}

fn registry() -> MutexGuard<'static, DropInRegistry> {
    static REGISTRY: Mutex<DropInRegistry> =
        Mutex::new(DropInRegistry { loaded: BTreeSet::new(), pending: BTreeSet::new(), needs_reload: false });
    REGISTRY.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the names of all units whose drop-ins this daemon has installed.
pub(super) fn managed_units(control: &SystemdClient) -> Vec<String> {
    let registry = registry();
    let names = registry.loaded.iter().filter_map(|unit| unit.strip_prefix(&control.unit_dir).ok()?.to_str());
    names.filter(|name| *name != GUARD_UNIT).map(str::to_owned).collect()
}

/// Installs the drop-ins of a unit and its parts, unless the unit does not exist.
pub(super) async fn install_for_unit(control: &SystemdClient, unit: &UnitState) {
    if unit.load_state == "loaded" {
        install_or_warn(control, &[vec![unit.name.as_str()], unit.parts()].concat()).await;
    }
}

/// Keeps systemd from unmounting a file system of the cluster at shutdown, while the services that use it are still running.
pub(crate) async fn install_mount_drop_in(scripts: &Scripts, directory: &Path, cancel: &Cancel) {
    install_guard(scripts, &[&mount_unit(directory)], cancel).await;
}

/// Keeps systemd from stopping the engines and the named units at shutdown, until hearthd has stopped its resources.
pub(super) async fn install_guard(scripts: &Scripts, names: &[&str], cancel: &Cancel) {
    let Some(control) = SystemdClient::new(scripts, Duration::ZERO, cancel) else { return };
    // The guard cannot wait for a daemon that systemd did not start.
    if fs::read_to_string("/proc/self/cgroup").is_ok_and(|groups| groups.contains(DAEMON_UNIT)) {
        install_or_warn(&control, names).await;
    }
}

/// Lets a unit and its parts start although `hearth-generator` is still holding them back.
pub(super) fn release_boot_hold(control: &SystemdClient, unit: &UnitState) {
    for name in unit.parts().into_iter().chain([unit.name.as_str()]) {
        if let Err(error) = fs::create_dir_all(control.runtime_dir.join(RELEASED_UNITS).join(name)) {
            tracing::warn!("systemd may skip the start of {name} until the boot has finished: {error}");
        }
    }
}

/// Installs the drop-ins of the named units. A failure is only logged, because the units also run without drop-ins. The
/// next call tries again.
async fn install_or_warn(control: &SystemdClient, names: &[&str]) {
    if let Err(error) = install_drop_ins(control, names).await {
        let names = if names.is_empty() { "a container engine".to_owned() } else { names.join(", ") };
        tracing::warn!("systemd may restart {names} by itself, or stop it too early at shutdown: {error}");
    }
}

async fn install_drop_ins(control: &SystemdClient, names: &[&str]) -> io::Result<()> {
    static RELOADING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let paths = || names.iter().chain([&GUARD_UNIT]).map(|name| control.unit_dir.join(name));
    let is_held = || paths().all(|path| registry().loaded.contains(&path));
    if is_held() {
        return Ok(());
    }

    write_if_changed(&control.unit_dir.join(GUARD_UNIT), &format!("{GUARD_UNIT_TEXT}[Unit]\nAfter={ENGINE_UNITS}\n"))?;
    for name in names {
        write_if_changed(&control.unit_dir.join(format!("{name}.d")).join(DROP_IN_FILE), &drop_in_text(name))?;
    }
    registry().pending.extend(paths());

    // One reload covers all drop-ins that were written before it.
    let _reloading = RELOADING.lock().await;
    if is_held() {
        return Ok(());
    }

    let (covered, needs_reload): (Vec<PathBuf>, bool) = {
        let mut registry = registry();
        let covered = registry.pending.iter().filter(|path| path.starts_with(&control.unit_dir)).cloned().collect();
        (covered, std::mem::take(&mut registry.needs_reload))
    };
    if needs_reload && let Err(error) = control.systemctl(&["daemon-reload"], RELOAD_TIMEOUT).await {
        registry().needs_reload = true;
        return Err(error);
    }

    let finished = control.run_job(UnitJob::StartNow, &[GUARD_UNIT], RELOAD_TIMEOUT).await?;
    if finished.termination != Termination::Exited(0) {
        return Err(io::Error::other(format!("{GUARD_UNIT} did not start{}", reason_suffix(&finished))));
    }

    let mut registry = registry();
    registry.pending.retain(|path| !covered.contains(path));
    registry.loaded.extend(covered);
    Ok(())
}

fn drop_in_text(unit: &str) -> String {
    let service = if unit.ends_with(".service") { "[Service]\nRestart=no\n" } else { "" };
    format!(
        "# Written by hearthd, until the next boot: the cluster starts, monitors and stops this unit.\n\
        [Unit]\nWants={GUARD_UNIT}\nBefore={GUARD_UNIT}\nStartLimitIntervalSec=0\n{service}"
    )
}

/// Writes a file unless it already has that text.
fn write_if_changed(path: &Path, text: &str) -> io::Result<()> {
    if !fs::read_to_string(path).is_ok_and(|old| old == text) {
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        fs::write(path, text)?;
        registry().needs_reload = true;
    }
    Ok(())
}

/// Returns the name of the unit that systemd creates for a mount point, as `systemd-escape --path` does.
pub fn mount_unit(directory: &Path) -> String {
    // Only the parent is resolved: looking up the mount point itself can hang on a dead NFS server.
    let parent = directory.parent().and_then(|parent| parent.canonicalize().ok());
    let path =
        parent.zip(directory.file_name()).map_or_else(|| directory.to_owned(), |(parent, name)| parent.join(name));
    let path = path.to_string_lossy();
    let escaped = path.trim_matches('/').bytes().enumerate().map(|(index, byte)| match byte {
        b'/' => "-".to_owned(),
        b'.' if index > 0 => ".".to_owned(),
        _ if byte.is_ascii_alphanumeric() || b":_".contains(&byte) => char::from(byte).to_string(),
        _ => format!("\\x{byte:02x}"),
    });
    format!("{}.mount", escaped.collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mount_point_has_the_unit_name_that_systemd_gives_it() {
        assert_eq!(mount_unit(Path::new("/no-such/my data/v1.2/")), "no\\x2dsuch-my\\x20data-v1.2.mount");
        assert_eq!(mount_unit(Path::new("/.hidden")), "\\x2ehidden.mount");
    }
}
