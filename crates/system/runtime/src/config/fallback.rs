//! Lets a node boot although its files have errors, as after a change that was refused and then forgotten.
//!
//! The file `last-config` in the state directory holds the texts that the daemon has loaded last, encrypted. It omits the keys,
//! because an old key must never come back.

use super::files::{self, LocalEnvironment, REFUSAL_SUFFIX};
use super::host_names::Occasion;
use super::setup::{DaemonError, Directories, StartConfig, parse_sources, read_sources};
use crate::admin::versions::comments::read_with_known_comments;
use crate::admin::versions::edit::{config_files, with_files};
use crate::heartbeat::signers::removed_keys;
use crate::persistence::vault;
use hearth_api::ConfigFiles;
use hearth_api::UnusableFiles;
use hearth_config::{Environment, Level, Sources};

const FILE_NAME: &str = "last-config";

/// Returns the texts that the daemon has loaded last. Blocks.
pub(crate) fn read_saved_files(dirs: &Directories) -> Option<ConfigFiles> {
    serde_json::from_str(&vault::decrypt(&dirs.state, std::fs::read_to_string(dirs.state.join(FILE_NAME)).ok()?)?).ok()
}

/// Saves the texts that the daemon has loaded. Blocks.
pub(crate) fn save_loaded_files(dirs: &Directories, sources: &Sources) {
    let (loaded, path) = (config_files(sources), dirs.state.join(FILE_NAME));
    let write =
        || files::replace_atomically(&path, vault::encrypt(&dirs.state, &serde_json::to_string(&loaded)?)?.as_bytes());
    if read_saved_files(dirs).as_ref() != Some(&loaded) && write().is_err() {
        // An outdated copy could name heartbeat paths that do not reach the peers.
        let _ = std::fs::remove_file(path);
    }
}

/// Reads the files on disk without the texts that [`with_saved_files`] replaces, because one of those may be unreadable.
fn read_without_texts(dirs: &Directories) -> std::io::Result<Sources> {
    files::read_sources_except(&dirs.config, &["ha.cf", "haresources", "resources.crm"])
}

/// Returns `on_disk` with the texts that were loaded last. Returns `None` without ha.cf, because the node may have been retired.
fn with_saved_files(dirs: &Directories, on_disk: &Sources) -> Option<Sources> {
    on_disk.ha_cf.as_ref()?;
    Some(with_files(on_disk, &read_saved_files(dirs)?))
}

/// Reads the configuration with which the daemon will start. Unlike [`crate::load_config`], accepts any host name.
///
/// # Errors
/// The files have an error, and those that were loaded last are missing or unusable too.
pub fn load_start_config(dirs: &Directories, node: Option<&str>) -> Result<StartConfig, DaemonError> {
    let parse = |sources| {
        let mut environment = dirs.environment(Occasion::Start);
        // A refusal would protect nothing now, and would leave the services running while a peer starts them too.
        environment.ignores_permissions = crate::persistence::volatile::BootNoteFile::lists_resources(&dirs.run);
        parse_sources(sources, &environment)
    };
    read_sources(dirs, node).and_then(parse).or_else(|error| {
        // The saved texts may not fit scripts that are half installed.
        let on_disk = files::complete_replacement(&dirs.config).and_then(|()| read_without_texts(dirs)).ok();
        let on_disk = on_disk.map(|it| Sources { nodeinfo: node.map(str::to_owned).or(it.nodeinfo), ..it });
        let Some(Ok(loaded)) = on_disk.and_then(|it| with_saved_files(dirs, &it)).map(parse) else { return Err(error) };
        let errors = error.to_string();
        let errors = errors.trim_end().trim_end_matches(REFUSAL_SUFFIX);
        let notes = format!("{errors}\nhearthd: starting with the last working configuration instead\n");
        Ok(StartConfig { notes, ..loaded })
    })
}

/// Examines the files on disk whenever they have changed.
#[derive(Default)]
pub(crate) struct FileExaminer(Option<(Sources, Option<UnusableFiles>)>);

impl FileExaminer {
    /// Returns `None` if the daemon could rejoin the cluster with the files on disk. Blocks.
    pub(crate) fn examine(&mut self, dirs: &Directories, running: &Sources) -> Option<UnusableFiles> {
        let Ok(on_disk) = read_with_known_comments(dirs).or_else(|_| read_without_texts(dirs)) else {
            return Some(UnusableFiles::Fatal);
        };
        if !LocalEnvironment::new(&dirs.config).permission_errors().is_empty() {
            return Some(UnusableFiles::Fatal);
        }
        let on_disk = Sources { nodeinfo: running.nodeinfo.clone(), ..on_disk };
        if on_disk == *running {
            return None;
        }

        let load = |sources: &Sources| {
            let parsed = hearth_config::parse(sources, &dirs.environment(Occasion::Start));
            parsed.config.filter(|_| parsed.diagnostics.iter().all(|diagnostic| diagnostic.level < Level::Error))
        };
        self.0.take_if(|(examined, _)| *examined != on_disk);
        let examine = || {
            let edited = load(&on_disk);
            let effect = edited.is_none().then_some(UnusableFiles::Fallback);
            let Some(next) = edited.or_else(|| load(&with_saved_files(dirs, &on_disk)?)) else {
                return Some(UnusableFiles::Fatal);
            };
            let current = Some(running).filter(|running| running.authkeys != on_disk.authkeys).and_then(load);
            let lacks_key = current.is_some_and(|it| removed_keys(&it.keys, &next.keys).contains(&it.keys.signing));
            lacks_key.then_some(UnusableFiles::MissingKey).or(effect)
        };
        self.0.get_or_insert_with(|| (on_disk.clone(), examine())).1
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn stored_files_replace_everything_but_the_keys() {
        let state = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stored/history-4");
        let dirs = Directories { state: state.into(), config: Default::default(), run: Default::default() };
        let on_disk = Sources { ha_cf: Some("typo".into()), authkeys: Some("new".into()), ..Sources::default() };
        let saved = with_saved_files(&dirs, &on_disk).unwrap();
        assert!(saved.ha_cf.unwrap().starts_with("node h1 h2\n") && saved.crm.unwrap().starts_with("primitive vip"));
        assert_eq!(saved.authkeys, on_disk.authkeys);
    }

    /// Harm: a node stays down after a reboot, because an editor or a power cut has left NUL bytes in a file.
    #[test]
    fn a_file_that_is_not_text_is_replaced_by_the_saved_one_unless_it_holds_the_keys() {
        let root = tempfile::tempdir().unwrap();
        let dirs = Directories { config: root.path().into(), state: root.path().into(), run: root.path().into() };
        let write = |name: &str, text: &str| {
            std::fs::write(root.path().join(name), text).unwrap();
            std::fs::set_permissions(root.path().join(name), std::fs::Permissions::from_mode(0o600)).unwrap();
        };
        write("ha.cf", "node a b\nucast lo 192.0.2.2\n");
        write("haresources", "# Nothing yet.\n");
        write("authkeys", "auth 1\n1 sha256 7c1e9b04d6f2a83559e0b7a1c4d8f3267e5a90bc\n");
        let running = read_sources(&dirs, Some("a")).unwrap();
        save_loaded_files(&dirs, &running);

        for name in ["haresources", "ha.cf"] {
            write(name, "a\0 \0");
            let Ok(loaded) = load_start_config(&dirs, Some("a")) else { panic!("{name}: no fallback") };
            assert!(loaded.sources == running && loaded.notes.contains("NUL bytes"), "{name}: {}", loaded.notes);
            assert_eq!(FileExaminer::default().examine(&dirs, &running), Some(UnusableFiles::Fallback));
        }

        write("authkeys", "a\0u\0");
        assert!(load_start_config(&dirs, Some("a")).is_err());
        assert_eq!(FileExaminer::default().examine(&dirs, &running), Some(UnusableFiles::Fatal));
    }
}
