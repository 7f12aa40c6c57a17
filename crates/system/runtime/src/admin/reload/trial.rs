//! Tries the edited scripts of a change before they replace the present ones, which may be the last good copies.
//!
//! A script may use its own name, or read the files beside it. It therefore runs in a copy of the configuration directory, in
//! which all other files are links.

use crate::admin::versions::discovery::is_distributable;
use crate::admin::versions::referenced::decode_contents;
use crate::config::setup::{Directories, script_settings};
use hearth_agents::node_check::run_check_once;
use hearth_agents::script::{Scripts, find_syntax_error, query_status};
use hearth_api::{ConfigFiles, FileCheck};
use hearth_config::Config;
use hearth_types::ResourceSpec;
use nix::unistd::{AccessFlags, access};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The time limit of one call.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The time after which the remaining scripts count as working. A peer waits 45 s for the whole validation.
const TRIAL_TIMEOUT: Duration = Duration::from_secs(20);

/// Tries the programs of `files` that were edited or that this node would write, and records the results in `check`.
pub(super) async fn try_scripts(dirs: &Directories, config: &Config, files: &ConfigFiles, check: &mut FileCheck) {
    let changed = files.referenced.iter().filter(|(path, file)| file.is_edited || check.copies.contains_key(*path));
    let programs = changed.filter(|(path, file)| file.mode & 0o111 != 0 && is_distributable(path));
    let programs: BTreeMap<PathBuf, Vec<u8>> =
        programs.filter_map(|(path, file)| Some((path.into(), decode_contents(file)?))).collect();
    if programs.is_empty() {
        return;
    }

    let staged = Directories { config: dirs.state.join("versions/trial"), ..dirs.clone() };
    let (from, to, paths) = (dirs.config.clone(), staged.config.clone(), Vec::from_iter(programs.keys().cloned()));
    let stage = move || {
        let _ = std::fs::remove_dir_all(&to);
        mirror_directory(&from, &to, Path::new(""), &programs)
    };
    match tokio::task::spawn_blocking(stage).await.unwrap_or_else(|error| Err(error.into())) {
        Ok(()) => {
            let trial = Trial { config, old: script_settings(config, dirs), new: script_settings(config, &staged) };
            let failure = tokio::time::timeout(TRIAL_TIMEOUT, trial.find_failure(&paths)).await.ok().flatten();
            let failure =
                failure.map(|text| text.replace(&*staged.config.to_string_lossy(), &dirs.config.to_string_lossy()));
            check.broken_script = failure.as_deref().map(crate::secrets::mask_external);
        }
        Err(error) => check
            .warnings
            .push(format!("warning: the edited scripts cannot be tried in {}: {error}", staged.config.display())),
    }
    let _ = tokio::task::spawn_blocking(move || std::fs::remove_dir_all(staged.config)).await;
}

/// Fills `to`/`below` with `programs`, and with links to everything else in `from`/`below`.
fn mirror_directory(from: &Path, to: &Path, below: &Path, programs: &BTreeMap<PathBuf, Vec<u8>>) -> io::Result<()> {
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(to.join(below))?;
    let present =
        std::fs::read_dir(from.join(below)).into_iter().flatten().flatten().map(|entry| below.join(entry.file_name()));
    let ancestors = programs.keys().flat_map(|path| path.ancestors()).filter(|path| path.parent() == Some(below));
    let changed: BTreeSet<PathBuf> = ancestors.map(Path::to_owned).collect();

    for path in present.filter(|path| !changed.contains(path)) {
        symlink(std::path::absolute(from.join(&path))?, to.join(&path))?;
    }
    changed.iter().try_for_each(|path| {
        let Some(bytes) = programs.get(path) else { return mirror_directory(from, to, path, programs) };
        std::fs::File::options().write(true).create_new(true).mode(0o700).open(to.join(path))?.write_all(bytes)?;
        // The state directory may be mounted with `noexec`.
        Ok(access(&to.join(path), AccessFlags::X_OK)?)
    })
}

struct Trial<'a> {
    config: &'a Config,
    old: Scripts,
    new: Scripts,
}

impl Trial<'_> {
    /// Returns the first way in which one of the new programs is worse than the present one.
    async fn find_failure(&self, programs: &[PathBuf]) -> Option<String> {
        for path in programs {
            let (old, new) = (self.old.ha_dir.join(path), self.new.ha_dir.join(path));
            if let Some(error) = find_syntax_error(&self.new, &new).await {
                return Some(error);
            }
            if let Some(error) = self.compare_checks(&old.to_string_lossy(), &new.to_string_lossy()).await {
                return Some(error);
            }
            for (_, spec) in
                self.config.resources.resources().filter(|(_, spec)| Path::new("resource.d").join(&spec.agent) == *path)
            {
                if let Some(error) = self.compare_status(spec).await {
                    return Some(error);
                }
            }
        }
        None
    }

    /// Runs the checks that name the program `old` with `new` instead. Returns the error of one that passes only with `old`.
    async fn compare_checks(&self, old: &str, new: &str) -> Option<String> {
        let config = self.config;
        let anycast = config.addressing.anycast.iter().flat_map(|line| &line.checks);
        let node_checks =
            config.model.graph.checks().values().flatten().chain(anycast).map(|check| check.attribute.clone());
        let members = config.resources.resources().filter(|(_, spec)| spec.is_check());
        let tokens: BTreeSet<String> =
            node_checks.chain(members.map(|(_, spec)| format!("check::{}", spec.args.join("::")))).collect();

        for token in tokens.iter().filter(|token| token.split("::").any(|word| word == old)) {
            let staged = Vec::from_iter(token.split("::").map(|word| if word == old { new } else { word })).join("::");
            if let Err(error) = run_check_once(&self.new, &staged, CALL_TIMEOUT).await
                && run_check_once(&self.old, token, CALL_TIMEOUT).await.is_ok()
            {
                return Some(format!("{token} passes now, and would fail ({error:#})"));
            }
        }
        None
    }

    /// Returns an error if the new script contradicts the present one about the state of a resource.
    async fn compare_status(&self, spec: &ResourceSpec) -> Option<String> {
        let describe = |is_running| if is_running { "running" } else { "stopped" };
        let old = query_status(&self.old, spec, CALL_TIMEOUT).await?.ok()?;
        let new = query_status(&self.new, spec, CALL_TIMEOUT).await.filter(|new| *new != Ok(old))?;
        // The resource may have started or stopped in between.
        query_status(&self.old, spec, CALL_TIMEOUT).await.filter(|again| *again == Ok(old))?.ok()?;
        let new = new.map_or_else(|output| output, |is_running| describe(is_running).to_owned());
        Some(format!("{} is {}, but its status would report {new}", spec.id, describe(old)))
    }
}
