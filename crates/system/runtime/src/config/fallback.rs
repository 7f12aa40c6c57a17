//! Lets a node boot although its files have errors, as after a change that was refused and then forgotten.
//!
//! The file `last-config` in the state directory holds the texts that the daemon has loaded last, encrypted. It omits the keys,
//! because an old key must never come back.

use super::files::{self, LocalEnvironment};
use super::setup::Directories;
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
pub(crate) fn read_without_texts(dirs: &Directories) -> std::io::Result<Sources> {
    files::read_sources_except(&dirs.config, &["ha.cf", "haresources", "resources.crm"])
}

/// Returns `on_disk` with the texts that were loaded last. Returns `None` without ha.cf, because the node may have been retired.
pub(crate) fn with_saved_files(dirs: &Directories, on_disk: &Sources) -> Option<Sources> {
    on_disk.ha_cf.as_ref()?;
    Some(with_files(on_disk, &read_saved_files(dirs)?))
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
            let parsed = hearth_config::parse(sources, &LocalEnvironment::new(&dirs.config));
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

    #[test]
    fn stored_files_replace_everything_but_the_keys() {
        let state = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stored/history-4");
        let dirs = Directories { state: state.into(), config: Default::default(), run: Default::default() };
        let on_disk = Sources { ha_cf: Some("typo".into()), authkeys: Some("new".into()), ..Sources::default() };
        let saved = with_saved_files(&dirs, &on_disk).unwrap();
        assert!(saved.ha_cf.unwrap().starts_with("node h1 h2\n") && saved.crm.unwrap().starts_with("primitive vip"));
        assert_eq!(saved.authkeys, on_disk.authkeys);
    }
}
