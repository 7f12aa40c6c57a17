//! The files that a migration writes on a node: its progress, Hearth's configuration, and systemd drop-ins.

use super::system;
use crate::migrate::protocol::{MigrationProgress, MigrationStep};
use anyhow::Context;
use hearth_config::Config;
use hearth_import::OutputFile;
use hearth_runtime::files;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

pub(super) const CONFIG_DIR: &str = crate::apply::DEFAULT_CONFIG_DIR;
pub(super) const STATE_DIR: &str = "/var/lib/hearth";
pub(super) const PROGRESS_FILE: &str = "/var/lib/hearth-migration.json";

/// The part of a drop-in that prevents a unit from starting. Its condition always fails, because the root directory
/// exists.
pub(super) const NEVER_START_DROP_IN: &str = "# Written by `hearth migrate`.\n[Unit]\nConditionPathExists=!/\n";
/// The part of a systemd drop-in that keeps systemd from restarting a killed daemon, and from stopping the processes
/// that the daemon has started.
pub(super) const KEEP_CHILDREN_DROP_IN: &str = "[Service]\nRestart=no\nKillMode=process\nExecStop=\nExecStopPost=\n";

/// The ha.cf line that makes hearthd wait for all nodes during a migration, and the prefix that comments out the
/// operator's own `initdead` while that line is present.
const INITDEAD_OVERRIDE_LINE: &str = "initdead 10000m # until `hearth migrate` has finished\n";
const SUSPENDED_PREFIX: &str = "# suspended by `hearth migrate`: ";
const UNFENCED_TAKEOVER_LINE: &str = "unfenced_takeover yes # accepted in `hearth migrate`\n";

/// The new authkeys, for as long as Heartbeat may still start and needs its own.
pub(crate) const STAGED_KEYS: &str = "authkeys.hearth";
/// Heartbeat's authkeys, while the new one is in its place.
pub(super) const HEARTBEAT_KEYS: &str = "authkeys.heartbeat";

/// Moves the file `new` into the place of authkeys, and keeps the present one as `old`. Does nothing if `new` does not exist, so
/// an interrupted exchange can be repeated.
pub(super) fn exchange_keys(directory: &Path, new: &str, old: &str) -> anyhow::Result<()> {
    let [keys, new, old] = ["authkeys", new, old].map(|name| directory.join(name));
    if !new.exists() {
        return Ok(());
    }
    remove_if_exists(&old)?;
    let exchange = std::fs::hard_link(&keys, &old).and_then(|()| std::fs::rename(&new, &keys));
    exchange.and_then(|()| std::fs::File::open(directory)?.sync_all()).with_context(|| keys.display().to_string())
}

/// Replaces a file durably.
pub(super) fn write_file(path: &Path, text: &str, mode: u32) -> anyhow::Result<()> {
    let write = || {
        path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        files::replace_atomically(path, text.as_bytes())?;
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode))
    };
    write().with_context(|| path.display().to_string())
}

/// Ignores the error of a file that does not exist.
pub(super) fn ignore_missing(path: &Path, result: io::Result<()>) -> anyhow::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result.with_context(|| path.display().to_string()),
    }
}

pub(super) fn remove_if_exists(path: &Path) -> anyhow::Result<()> {
    ignore_missing(path, std::fs::remove_file(path))
}

/// Returns the path of the migration's drop-in for a unit.
pub(super) fn drop_in_path(unit: &str) -> PathBuf {
    PathBuf::from(format!("/etc/systemd/system/{unit}.d/hearth-migration.conf"))
}

/// Returns a timestamped name under which an undo preserves files. `path` is the prefix of the name.
pub(super) fn backup_path(path: &str) -> PathBuf {
    PathBuf::from(format!("{path}undone-{}", jiff::Timestamp::now().strftime("%Y%m%dT%H%M%S%3f")))
}

pub(super) fn read_progress() -> anyhow::Result<Option<MigrationProgress>> {
    let text = files::read_text(Path::new(PROGRESS_FILE)).context(PROGRESS_FILE)?;
    text.map(|text| serde_json::from_str(&text).with_context(|| format!("{PROGRESS_FILE} is damaged"))).transpose()
}

pub(super) fn save_progress(progress: &MigrationProgress) -> anyhow::Result<()> {
    write_file(Path::new(PROGRESS_FILE), &serde_json::to_string(progress)?, 0o600)
}

/// Records that this node has begun a step.
pub(super) fn advance_progress(step: MigrationStep) -> anyhow::Result<()> {
    let progress = read_progress()?.context("no migration has begun here")?;
    save_progress(&MigrationProgress { step: step.max(progress.step), ..progress })
}

/// Lets the old manager's unit start at boot, and records that for an undo unless it was enabled before.
pub(super) fn enable_old_unit() -> anyhow::Result<()> {
    let progress = read_progress()?.context("no migration has begun here")?;
    let unit = progress.from.units()[0];
    if system::run_program(&["systemctl", "is-enabled", "--quiet", unit]).is_ok() {
        return Ok(());
    }
    save_progress(&MigrationProgress { has_enabled_unit: true, ..progress })?;
    system::run_program(&["systemctl", "enable", unit]).map(drop)
}

/// Keeps the old manager's unit from starting at boot, and records that for an undo unless it was disabled before.
pub(super) fn disable_old_unit() -> anyhow::Result<()> {
    let progress = read_progress()?.context("no migration has begun here")?;
    let unit = progress.from.units()[0];
    if system::run_program(&["systemctl", "is-enabled", "--quiet", unit]).is_err() {
        return Ok(());
    }
    save_progress(&MigrationProgress { has_disabled_unit: true, ..progress })?;
    system::run_program(&["systemctl", "disable", unit]).map(drop)
}

/// Parses the files in /etc/ha.d, with `new_files` replacing the files of the same names. Also returns the rendered
/// warnings.
pub(super) fn parse_config(new_files: &[OutputFile]) -> anyhow::Result<(Config, String)> {
    let mut sources = files::read_sources(Path::new(CONFIG_DIR))?;
    if let Some(staged) = files::read_text(&Path::new(CONFIG_DIR).join(STAGED_KEYS))? {
        sources.authkeys = Some(staged);
    }
    for file in new_files {
        let text = Some(file.text.clone());
        match file.name.as_str() {
            "ha.cf" => sources.ha_cf = text,
            "haresources" => sources.haresources = text,
            "resources.crm" => sources.crm = text,
            "authkeys" | STAGED_KEYS => (sources.authkeys, sources.authkeys_mode) = (text, Some(file.mode)),
            _ => {}
        }
    }

    let mut parsed = hearth_config::parse(&sources, &files::LocalEnvironment::new(Path::new(CONFIG_DIR)));
    // Ignore the diagnostics about missing programs while checking new files, because the generated scripts have not
    // been written yet.
    parsed.diagnostics.retain(|diagnostic| diagnostic.code != "no-program" || new_files.is_empty());

    let rendered = if parsed.diagnostics.is_empty() {
        String::new()
    } else {
        files::render_diagnostics(&sources, &parsed.diagnostics, false)
    };
    let config = parsed.config.with_context(|| format!("`hearth check` refuses the files:\n{rendered}"))?;
    Ok((config, rendered))
}

/// Parses the files in /etc/ha.d, and gives the resources the interface names of this node.
pub(super) fn read_local_config() -> anyhow::Result<Config> {
    let (mut config, _) = parse_config(&[])?;
    for resource in config.resources.groups.iter_mut().flat_map(|group| &mut group.resources) {
        config.addressing.interface_names.localize(resource);
    }
    Ok(config)
}

/// Returns the contents of ha.cf with the `initdead` override added if `waits` is true, or removed otherwise. The
/// override makes hearthd wait for all nodes. Removing it restores the original file exactly.
fn with_initdead_override(bytes: &[u8], waits: bool) -> Vec<u8> {
    let lines = bytes.split_inclusive(|byte| *byte == b'\n').filter(|line| *line != INITDEAD_OVERRIDE_LINE.as_bytes());
    let lines = lines.map(|line| line.strip_prefix(SUSPENDED_PREFIX.as_bytes()).unwrap_or(line));

    let prefix = |line: &[u8]| if waits && has_keyword(line, "initdead") { SUSPENDED_PREFIX.as_bytes() } else { b"" };
    let first = if waits { INITDEAD_OVERRIDE_LINE.as_bytes() } else { b"" };
    std::iter::once(first).chain(lines.flat_map(|line| [prefix(line), line])).flatten().copied().collect()
}

fn has_keyword(line: &[u8], keyword: &str) -> bool {
    line.trim_ascii_start().get(..keyword.len()).is_some_and(|start| start.eq_ignore_ascii_case(keyword.as_bytes()))
}

/// Returns the contents of ha.cf without `unfenced_takeover`, with which Heartbeat would refuse to start.
pub(super) fn without_unfenced_takeover(bytes: &[u8]) -> Vec<u8> {
    let lines = bytes.split_inclusive(|byte| *byte == b'\n');
    lines.filter(|line| !has_keyword(line, "unfenced_takeover")).flatten().copied().collect()
}

/// Adds `unfenced_takeover yes` to ha.cf, unless no data would wait without it.
pub(super) fn allow_unfenced_takeover() -> anyhow::Result<()> {
    let data_wait = crate::check::differences::describe_data_wait(&parse_config(&[])?.0);
    data_wait.map_or(Ok(()), |_| edit_ha_cf(|bytes| [UNFENCED_TAKEOVER_LINE.as_bytes(), bytes].concat()))
}

/// Edits ha.cf so that a new cluster waits for all nodes, or restores it.
pub(super) fn wait_for_all_nodes(waits: bool) -> anyhow::Result<()> {
    edit_ha_cf(|bytes| with_initdead_override(bytes, waits))
}

/// Replaces the contents of ha.cf with the result of `change`. Does nothing if the file does not exist.
pub(super) fn edit_ha_cf(change: impl Fn(&[u8]) -> Vec<u8>) -> anyhow::Result<()> {
    let path = Path::new(CONFIG_DIR).join("ha.cf");
    let edit = || {
        let bytes = std::fs::read(&path)?;
        let edited = change(&bytes);
        if edited == bytes { Ok(()) } else { files::replace_atomically(&path, &edited) }
    };
    ignore_missing(&path, edit())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::migrate::protocol::OldManager;

    /// Guards against Heartbeat's ha.cf not being restored byte for byte after a migration.
    #[test]
    fn the_edit_of_ha_cf_is_idempotent_and_reversible() {
        let original = b"node a b\r\n  INITDEAD 120 # boot\r\n# caf\xe9\nbcast eth0";
        let edited = with_initdead_override(original, true);
        assert_eq!(with_initdead_override(&edited, true), edited);
        let active = String::from_utf8_lossy(&edited).to_lowercase();
        assert_eq!(active.lines().filter(|line| line.trim().starts_with("initdead")).count(), 1, "{active}");
        assert_eq!(with_initdead_override(&edited, false), original);
    }

    /// Guards against a repeated step overwriting Heartbeat's key, or the new one.
    #[test]
    fn the_exchange_of_keys_is_idempotent_and_reversible() {
        let directory = tempfile::tempdir().unwrap();
        let read = |name| std::fs::read_to_string(directory.path().join(name)).unwrap();
        std::fs::write(directory.path().join("authkeys"), "old").unwrap();
        std::fs::write(directory.path().join(STAGED_KEYS), "new").unwrap();
        for (from, to, expected) in
            [(STAGED_KEYS, HEARTBEAT_KEYS, ["new", "old"]), (HEARTBEAT_KEYS, STAGED_KEYS, ["old", "new"])]
        {
            (0..2).for_each(|_| exchange_keys(directory.path(), from, to).unwrap());
            assert_eq!([read("authkeys"), read(to)], expected);
        }
    }

    /// Guards against Heartbeat refusing to start after an undo, because of a line that only Hearth knows.
    #[test]
    fn an_undo_removes_unfenced_takeover_whoever_wrote_it() {
        let original = b"node a b\r\n# unfenced_takeover is unknown here\nbcast eth0";
        for line in [UNFENCED_TAKEOVER_LINE, " Unfenced_Takeover no\r\n"] {
            let edited = with_initdead_override(&[line.as_bytes(), original].concat(), true);
            assert_eq!(without_unfenced_takeover(&with_initdead_override(&edited, false)), original);
        }
    }

    /// Guards against a later release being unable to read the progress file, and therefore unable to undo a migration.
    #[test]
    fn a_stored_progress_file_can_be_read() {
        let progress: MigrationProgress =
            serde_json::from_str(include_str!("../../../tests/stored/migration.json")).unwrap();
        assert_eq!((progress.from, progress.step), (OldManager::Keepalived, MigrationStep::Done));
        assert!(progress.files.contains(&"ha.cf".to_owned()) && !progress.has_enabled_unit);

        let progress: MigrationProgress =
            serde_json::from_str(include_str!("../../../tests/stored/migration-2.json")).unwrap();
        assert_eq!((progress.step, progress.has_enabled_unit), (MigrationStep::Retiring, true));

        let progress: MigrationProgress =
            serde_json::from_str(include_str!("../../../tests/stored/migration-3.json")).unwrap();
        assert_eq!((progress.from, progress.has_disabled_unit), (OldManager::Heartbeat, true));
    }
}
