//! The files that a migration writes on a node: its progress, Hearth's configuration, and systemd drop-ins.

use super::{Outcome, hearthd, old, system};
use crate::import::OutputFile;
use crate::migrate::protocol::{Group, Inspection, Manager, Progress, Step};
use hearth_config::{Config, Medium};
use hearth_runtime::files;
use hearth_types::GroupSpec;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

pub(super) const DIRECTORY: &str = crate::apply::DIRECTORY;
pub(super) const STATE: &str = "/var/lib/hearth";
const PROGRESS: &str = "/var/lib/hearth-migration.json";

/// The part of a drop-in that keeps a unit from starting. The root directory always exists.
pub(super) const NEVER_STARTS: &str = "# Written by `hearth migrate`.\n[Unit]\nConditionPathExists=!/\n";
/// The part with which systemd neither restarts a killed daemon nor stops what that has started.
pub(super) const ENDS_ALONE: &str = "[Service]\nRestart=no\nKillMode=process\nExecStop=\nExecStopPost=\n";

/// The line that keeps hearthd waiting for all nodes, and the prefix of the operator's own `initdead` meanwhile.
const WAIT_LINE: &str = "initdead 10000m # until `hearth migrate` has finished\n";
const SUSPENDED: &str = "# suspended by `hearth migrate`: ";

fn failed(path: &Path) -> impl Fn(io::Error) -> String {
    move |error| format!("{}: {error}", path.display())
}

/// Replaces a file durably.
pub(super) fn write(path: &Path, text: &str, mode: u32) -> Outcome {
    let write = || {
        path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        files::replace(path, text.as_bytes())?;
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode))
    };
    write().map_err(failed(path))
}

/// Ignores the error of a file that does not exist.
pub(super) fn if_present(path: &Path, result: io::Result<()>) -> Outcome {
    result.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(failed(path)(error)) })
}

pub(super) fn remove(path: &Path) -> Outcome {
    if_present(path, std::fs::remove_file(path))
}

/// Returns the path of the migration's drop-in for a unit.
pub(super) fn drop_in(unit: &str) -> PathBuf {
    PathBuf::from(format!("/etc/systemd/system/{unit}.d/hearth-migration.conf"))
}

/// Returns a name for something that is put aside.
pub(super) fn undone(path: &str) -> PathBuf {
    PathBuf::from(format!("{path}undone-{}", jiff::Timestamp::now().strftime("%Y%m%dT%H%M%S%3f")))
}

pub(super) fn progress() -> Outcome<Option<Progress>> {
    let text = files::read_text(Path::new(PROGRESS)).map_err(failed(Path::new(PROGRESS)))?;
    text.map(|text| serde_json::from_str(&text).map_err(|error| format!("{PROGRESS} is damaged: {error}"))).transpose()
}

fn save(progress: &Progress) -> Outcome {
    write(Path::new(PROGRESS), &serde_json::to_string(progress).map_err(|error| error.to_string())?, 0o600)
}

/// Records that this node has begun a step.
pub(super) fn advance(step: Step) -> Outcome {
    let progress = progress()?.ok_or("no migration has begun here")?;
    save(&Progress { step: step.max(progress.step), ..progress })
}

/// Parses the files in /etc/ha.d, with `new` in place of those of the same names. Also returns the warnings.
pub(super) fn parse(new: &[OutputFile]) -> Outcome<(Config, String)> {
    let mut sources = files::read(Path::new(DIRECTORY)).map_err(|error| error.to_string())?;
    for file in new {
        let text = Some(file.text.clone());
        match file.name.as_str() {
            "ha.cf" => sources.ha_cf = text,
            "haresources" => sources.haresources = text,
            "resources.crm" => sources.crm = text,
            "authkeys" => (sources.authkeys, sources.authkeys_mode) = (text, Some(file.mode)),
            _ => {}
        }
    }
    let mut parsed = hearth_config::parse(&sources, &files::System::new(Path::new(DIRECTORY)));
    // The generated scripts are not written yet.
    parsed.complaints.retain(|complaint| complaint.code != "no-program" || new.is_empty());
    let said =
        if parsed.complaints.is_empty() { String::new() } else { files::render(&sources, &parsed.complaints, false) };
    parsed.config.map(|config| (config, said.clone())).ok_or(format!("`hearth check` refuses the files:\n{said}"))
}

pub(super) fn inspect(new: &[OutputFile]) -> Outcome<Inspection> {
    let (config, warnings) = parse(new)?;
    let group = |group: &GroupSpec| {
        let checks = config.model.graph.checks().get(&group.id).into_iter().flatten();
        Group {
            name: config.names.get(&group.id).cloned().unwrap_or_else(|| group.id.to_string()),
            preferred: group.preferred.first().map(ToString::to_string),
            addresses: group.resources.iter().filter_map(|it| Some(it.address()?.ip)).collect(),
            others: group.resources.iter().filter(|it| it.address().is_none()).map(|it| it.id.to_string()).collect(),
            needs: checks.filter(|check| check.is_required).map(|check| check.attribute.clone()).collect(),
        }
    };
    let path = |medium: &Medium| match medium {
        Medium::Ucast { interface, port, .. } | Medium::Bcast { interface, port } => Some((interface.clone(), *port)),
        _ => None,
    };
    Ok(Inspection {
        nodes: config.cluster.nodes.iter().map(ToString::to_string).collect(),
        deadtime: config.cluster.timing.deadtime,
        has_watchdog: config.cluster.watchdog.is_some(),
        groups: config.resources.groups.iter().map(group).collect(),
        paths: config.cluster.media.iter().filter_map(path).collect(),
        warnings,
    })
}

/// Writes the translated files. The progress file names them first, so that they can be removed after a crash.
pub(super) fn prepare(from: Manager, new: &[OutputFile]) -> Outcome {
    let mut names = progress()?.map(|earlier| earlier.files).unwrap_or_default();
    for file in new {
        if !names.contains(&file.name) && Path::new(DIRECTORY).join(&file.name).exists() {
            return Err(format!("{DIRECTORY}/{} exists already; move it away", file.name));
        }
    }
    names.retain(|name| new.iter().all(|file| file.name != *name));
    names.extend(new.iter().map(|file| file.name.clone()));
    save(&Progress { from, step: Step::Prepared, files: names, keepalived_conf: old::keepalived_conf()? })?;
    new.iter().try_for_each(|file| write(&Path::new(DIRECTORY).join(&file.name), &file.text, file.mode))
}

/// Returns the bytes of ha.cf with or without the line that makes hearthd wait for all nodes. Removing it restores the file.
fn with_waiting(bytes: &[u8], waits: bool) -> Vec<u8> {
    let lines = bytes.split_inclusive(|byte| *byte == b'\n').filter(|line| *line != WAIT_LINE.as_bytes());
    let lines = lines.map(|line| line.strip_prefix(SUSPENDED.as_bytes()).unwrap_or(line));
    let is_initdead =
        |line: &[u8]| line.trim_ascii_start().get(..8).is_some_and(|word| word.eq_ignore_ascii_case(b"initdead"));
    let prefix = |line: &[u8]| if waits && is_initdead(line) { SUSPENDED.as_bytes() } else { b"" };
    let first = if waits { WAIT_LINE.as_bytes() } else { b"" };
    std::iter::once(first).chain(lines.flat_map(|line| [prefix(line), line])).flatten().copied().collect()
}

/// Edits ha.cf so that a new cluster waits for all nodes, or restores it.
pub(super) fn wait_for_all_nodes(waits: bool) -> Outcome {
    let path = Path::new(DIRECTORY).join("ha.cf");
    let edit = || {
        let bytes = std::fs::read(&path)?;
        let edited = with_waiting(&bytes, waits);
        if edited == bytes { Ok(()) } else { files::replace(&path, &edited) }
    };
    if_present(&path, edit())
}

/// Removes all that the migration has added. The files that it wrote are moved into a directory, since they may have been edited.
pub(super) fn restore() -> Outcome {
    let Some(progress) = progress()? else { return Ok(()) };
    wait_for_all_nodes(false)?;
    progress.from.units().iter().chain([&hearthd::UNIT]).try_for_each(|unit| remove(&drop_in(unit)))?;
    system::run(&["systemctl", "daemon-reload"])?;
    let aside = undone(&format!("{DIRECTORY}/"));
    for name in &progress.files {
        let (path, kept) = (Path::new(DIRECTORY).join(name), aside.join(name));
        let keep =
            || kept.parent().map_or(Ok(()), std::fs::create_dir_all).and_then(|()| std::fs::rename(&path, &kept));
        if_present(&path, if progress.step == Step::Prepared { std::fs::remove_file(&path) } else { keep() })?;
    }
    remove(Path::new(PROGRESS))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: Heartbeat's ha.cf does not come back as it was.
    #[test]
    fn the_edit_of_ha_cf_can_be_repeated_and_taken_back() {
        let original = b"node a b\r\n  INITDEAD 120 # boot\r\n# caf\xe9\nbcast eth0";
        let edited = with_waiting(original, true);
        assert_eq!(with_waiting(&edited, true), edited);
        let active = String::from_utf8_lossy(&edited).to_lowercase();
        assert_eq!(active.lines().filter(|line| line.trim().starts_with("initdead")).count(), 1, "{active}");
        assert_eq!(with_waiting(&edited, false), original);
    }

    /// Harm: a later release cannot undo a migration.
    #[test]
    fn a_stored_progress_file_opens() {
        let progress: Progress =
            serde_json::from_str(include_str!("../../../../../tests/cargo/stored/migration.json")).unwrap();
        assert_eq!((progress.from, progress.step), (Manager::Keepalived, Step::Done));
        assert!(progress.files.contains(&"ha.cf".to_owned()));
    }
}
