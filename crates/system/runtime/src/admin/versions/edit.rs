//! Substitutes a configuration version or rotated keys for the file contents that a reload has read. Writes the new
//! contents to disk once the reload has accepted them.

use super::comments::{keep_comments, with_comments_of};
use super::referenced;
use super::store::VersionStore;
use crate::config::files::{FileReplacement, read_for_edit, replace_together, restrict_if_secret, restricted_mode};
use crate::config::setup::Directories;
use anyhow::bail;
use hearth_api::{ConfigFiles, KeyStep};
use hearth_config::{FileKind, KeyMethod, Keys, Sources};
use std::fmt::Write as _;
use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// Returns the files that belong to a version, with the permissions that they have on disk now.
pub fn config_files(sources: &Sources) -> ConfigFiles {
    let Sources { ha_cf, haresources, crm, .. } = sources.clone();
    let mut files = ConfigFiles { ha_cf, haresources, crm, ..ConfigFiles::default() };
    let mode = |name: &str| Some((name.to_owned(), mode_of(&Path::new(&sources.directory).join(name))?));
    files.modes = files.texts().into_iter().filter_map(|(name, _)| mode(name)).collect();
    files
}

/// Returns `sources` with the texts of `files`, and collects their secrets.
pub fn with_files(sources: &Sources, files: &ConfigFiles) -> Sources {
    let ConfigFiles { ha_cf, haresources, crm, .. } = files.clone();
    let sources = Sources { ha_cf, haresources, crm, ..sources.clone() };
    crate::secrets::collect_sources(&sources);
    sources
}

fn mode_of(path: &Path) -> Option<u32> {
    Some(std::fs::metadata(path).ok()?.permissions().mode() & 0o777)
}

/// Takes the permissions that `mode` lacks from the group and the other users of a file, if that exists.
fn restrict_mode(path: &Path, mode: u32) -> io::Result<()> {
    mode_of(path)
        .map_or(Ok(()), |existing| std::fs::set_permissions(path, Permissions::from_mode(existing & (mode | 0o700))))
}

/// Returns true if the files on disk have been edited locally. That is the case if they match neither the running
/// configuration nor an installed version that is waiting for a restart.
pub(crate) fn has_edits(directories: &Directories, on_disk: &ConfigFiles, running: &Sources) -> bool {
    *on_disk != config_files(running)
        && VersionStore::new(&directories.state).installed_files().as_ref() != Some(on_disk)
}

/// Returns true if a file has been edited on disk, and `new` has another text for it.
pub(crate) fn loses_edits(on_disk: &ConfigFiles, running: &Sources, new: &ConfigFiles) -> bool {
    let [on_disk, running] = [on_disk.clone(), config_files(running)].map(|files| with_comments_of(files, new));
    let mut texts = on_disk.texts().into_iter().zip(running.texts()).zip(new.texts());
    texts.any(|((on_disk, running), new)| on_disk != running && on_disk != new)
}

/// Writes the files that differ from those on disk, and removes those that `files` does not contain. Either all changes
/// are made or none.
pub(crate) fn install_files(directories: &Directories, on_disk: &ConfigFiles, files: &ConfigFiles) -> io::Result<()> {
    let mut contents = [None, None, None];
    for (((name, old), (_, new)), bytes) in on_disk.texts().into_iter().zip(files.texts()).zip(&mut contents) {
        let replaced = old.filter(|_| old != new).map(|_| read_for_edit(&directories.config.join(name))).transpose()?;
        replaced.as_ref().map_or(Ok(()), |old| VersionStore::new(&directories.state).back_up_replaced(name, old))?;
        *bytes = new.map(|text| keep_comments(text, &replaced.unwrap_or_default()));
    }

    // The scripts come first, so that the configuration never refers to a script that is still missing.
    let mut copies = Vec::new();
    for (path, old) in referenced::compare_with_local(directories, files).files_to_write {
        if let Some(old) = old.as_ref().and_then(referenced::decode_contents) {
            VersionStore::new(&directories.state).back_up_replaced(&path, &old)?;
        }
        let new = &files.referenced[&path];
        let bytes = referenced::decode_contents(new)
            .ok_or_else(|| io::Error::other(format!("the copy of {path} is damaged")))?;
        restrict_mode(&directories.config.join(&path), new.mode)?;
        copies.push((path, new, bytes));
    }
    let mut replacements: Vec<_> =
        copies.iter().map(|(name, file, bytes)| referenced::replacement_for(name, file, bytes)).collect();

    let kinds = [FileKind::HaCf, FileKind::Haresources, FileKind::Crm];
    let old_and_new = on_disk.texts().into_iter().zip(files.texts());
    for ((kind, bytes), ((name, old), (_, new))) in kinds.into_iter().zip(&contents).zip(old_and_new) {
        let path = directories.config.join(name);
        new.map_or(Ok(()), |text| restrict_if_secret(&path, kind, text))?;
        if old == new {
            continue;
        }

        // Permissions are only ever restricted, and that happens before the file contains a new password.
        let mode =
            files.modes.get(name).zip(new).map_or(0o600, |(mode, text)| restricted_mode(mode & 0o666, kind, text));
        new.map_or(Ok(()), |_| restrict_mode(&path, mode))?;
        replacements.push(FileReplacement { name, bytes: bytes.as_deref(), mode, owner: None });
    }
    replace_together(&directories.config, &replacements)
}

/// Returns the text of authkeys after one step of a key rotation.
///
/// # Errors
/// Fails if the step is inconsistent with `keys`, which means that another rotation has interfered.
pub(crate) fn apply_key_step(keys: &Keys, step: &KeyStep) -> anyhow::Result<String> {
    let mut keys = keys.clone();
    match step {
        KeyStep::Add { number, .. } if keys.keys.contains_key(number) => bail!("key {number} is in use"),
        KeyStep::Add { secret, .. } if secret.is_empty() || !secret.bytes().all(|byte| byte.is_ascii_hexdigit()) => {
            bail!("the new key is not hexadecimal");
        }
        KeyStep::Add { number, encrypts, secret } => {
            let method = if *encrypts { KeyMethod::AesSiv } else { KeyMethod::Sha256 };
            keys.keys.insert(*number, hearth_config::Key { method, text: secret.as_str().into() });
        }
        KeyStep::Sign(number) => keys.signing = *number,
        KeyStep::RemoveOthers(number) if keys.signing != *number => {
            bail!("key {number} is not the signing key");
        }
        KeyStep::RemoveOthers(number) => keys.keys.retain(|key_number, _| key_number == number),
    }

    let mut text = format!("auth {}\n", keys.signing);
    for (number, key) in &keys.keys {
        let method = match key.method {
            KeyMethod::Crc => "crc",
            KeyMethod::Md5 => "md5",
            KeyMethod::Sha1 => "sha1",
            KeyMethod::Sha256 => "sha256",
            KeyMethod::AesSiv => "aes-siv",
        };
        let _ = writeln!(text, "{}", format!("{number} {method} {}", String::from_utf8_lossy(&key.text)).trim_end());
    }
    Ok(text)
}
