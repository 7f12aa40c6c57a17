//! The files on disk, the machine as the parser asks about it, and complaints as text for people.

mod agents;
mod boot;
mod catalog;
mod environment;
mod render;
mod replacement;
mod survey;
mod text;
mod units;

pub use agents::can_reload;
pub use boot::hold_back;
pub use catalog::{Agent, AgentInfo, AgentParameter, Catalog};
pub use environment::System;
pub(crate) use render::{NOT_STARTED, render_one};
pub use render::{place, render};
pub use replacement::replace;
pub(crate) use replacement::{Replacement, complete_replacement, replace_together};
pub use survey::survey;
pub use text::{FILE_MAX, LINES_MAX, WORD_MAX, letters};
pub(crate) use text::{editable, text as decoded};

use hearth_config::{FileKind, Sources, file_holds_secret};
use std::fs::{Metadata, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{FileTypeExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

/// Reads ha.cf, haresources, resources.crm, authkeys and nodeinfo of `directory`. A file that does not exist is none. In
/// whatever encoding and with whatever line ends they were saved, the parser gets the same text. Their secrets are masked in all
/// later output of this process.
///
/// # Errors
/// What cannot be read, or is no file that a person wrote: each with its path and its reason, a line each.
pub fn read(directory: &Path) -> io::Result<Sources> {
    let mut wrong: Vec<io::Error> = Vec::new();
    let mut get = |name: &str| -> Option<String> {
        let path = directory.join(name);
        read_text(&path).map_err(|error| named(&path, &error)).unwrap_or_else(|error| {
            wrong.push(error);
            None
        })
    };
    let nodeinfo = get("nodeinfo");
    let mut sources = Sources {
        directory: directory.display().to_string(),
        ha_cf: get("ha.cf"),
        haresources: get("haresources"),
        crm: get("resources.crm"),
        authkeys: get("authkeys"),
        authkeys_mode: None,
        nodeinfo: nodeinfo.and_then(|text| {
            let mut lines = text.lines().map(str::trim);
            lines.find(|line| !line.is_empty() && !line.starts_with('#')).map(str::to_owned)
        }),
    };
    if let Some(first) = wrong.first() {
        let text = wrong.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n");
        return Err(io::Error::new(first.kind(), text));
    }
    if sources.authkeys.is_some() {
        let keys = directory.join("authkeys");
        let facts = std::fs::metadata(&keys).map_err(|error| named(&keys, &error))?;
        sources.authkeys_mode = Some(facts.permissions().mode() & 0o7777);
    }
    crate::secrets::collect_sources(&sources);
    Ok(sources)
}

/// The text of a file that people write; none: there is no such file.
///
/// # Errors
/// It cannot be read, or is none; one phrase, without the path.
pub fn read_text(path: &Path) -> io::Result<Option<String>> {
    let Some(bytes) = text::bytes(path)? else { return Ok(None) };
    text::text(&bytes).map(Some).map_err(|why| io::Error::other(format!("this is {why}")))
}

/// What stands where a file should, in two words.
fn kind_of(facts: &Metadata) -> &'static str {
    let kind = facts.file_type();
    match () {
        () if kind.is_dir() => "this is a directory",
        () if kind.is_fifo() => "this is a named pipe",
        () if kind.is_socket() => "this is a socket",
        () => "this is a device",
    }
}

/// Replaces a file atomically by one that only its owner can read. Does not wait for the disk.
pub(crate) fn write_private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let new = path.with_extension("new");
    // A leftover would keep its mode.
    let _ = std::fs::remove_file(&new);
    std::fs::File::options().write(true).create_new(true).mode(0o600).open(&new)?.write_all(bytes)?;
    std::fs::rename(&new, path)
}

/// Restricts a configuration file to its owner if every user can read it and `text`, its next content, contains a secret.
pub(crate) fn protect(path: &Path, kind: FileKind, text: &str) -> io::Result<()> {
    match std::fs::metadata(path).map(|facts| facts.permissions().mode()) {
        Ok(mode) if mode_for(mode, kind, text) != mode => {
            tracing::info!("{} contains a password, so only its owner can read it from now on", path.display());
            std::fs::set_permissions(path, Permissions::from_mode(mode & 0o700)).map_err(|error| named(path, &error))
        }
        _ => Ok(()),
    }
}

/// Returns `mode`, restricted to the owner if it would let every user read a secret in `text`.
pub(crate) fn mode_for(mode: u32, kind: FileKind, text: &str) -> u32 {
    if mode & 0o004 != 0 && file_holds_secret(kind, text) { mode & 0o700 } else { mode }
}

/// The bytes of a file that is to be changed.
///
/// # Errors
/// It is not there, or cannot be read; the message names it.
pub(crate) fn to_edit(path: &Path) -> io::Result<Vec<u8>> {
    let missing = || io::Error::from(nix::errno::Errno::ENOENT);
    text::bytes(path).and_then(|bytes| bytes.ok_or_else(missing)).map_err(|error| named(path, &error))
}

fn named(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::sys::stat::Mode;

    /// Harm: `hearth check` and every later reload hang on a pipe, or take all memory.
    #[test]
    fn what_is_no_file_is_refused_at_once_and_with_all_others() {
        let folder = tempfile::tempdir().unwrap();
        let at = |name: &str| folder.path().join(name);
        nix::unistd::mkfifo(&at("haresources"), Mode::S_IRWXU).unwrap();
        std::os::unix::fs::symlink("/dev/zero", at("ha.cf")).unwrap();
        std::fs::create_dir(at("authkeys")).unwrap();
        // Of these bytes none is on the disk.
        std::fs::File::create(at("resources.crm")).unwrap().set_len(200 << 20).unwrap();
        std::fs::write(at("nodeinfo"), [0; 64]).unwrap();
        let error = read(folder.path()).map(drop).unwrap_err().to_string();
        let lines: Vec<&str> = error.lines().collect();
        let expected = [
            ("nodeinfo", "NUL bytes"),
            ("ha.cf", "a device, and not a file"),
            ("haresources", "a named pipe, and not a file"),
            ("resources.crm", "longer than 1 MB"),
            ("authkeys", "a directory, and not a file"),
        ];
        assert_eq!(lines.len(), expected.len(), "{error}");
        for (line, (name, why)) in lines.iter().zip(expected) {
            assert!(line.contains(&format!("/{name}: ")) && line.contains(why), "{line}");
        }
    }

    /// Harm: a link whose disk is not mounted counts as no file, and a reload stops every service.
    #[test]
    fn a_link_to_nowhere_is_not_taken_for_no_file() {
        let folder = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink("/nowhere/haresources", folder.path().join("haresources")).unwrap();
        let error = read(folder.path()).map(drop).unwrap_err().to_string();
        assert!(error.ends_with("this is a link to /nowhere/haresources, which does not exist"), "{error}");
    }

    #[test]
    fn nodeinfo_may_begin_with_a_comment() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("nodeinfo"), "\u{feff}# this machine\r\n\r\n h1 \r\n").unwrap();
        assert_eq!(read(folder.path()).unwrap().nodeinfo.as_deref(), Some("h1"));
    }
}
