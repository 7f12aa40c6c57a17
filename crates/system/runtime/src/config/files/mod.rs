//! Reads the configuration files, answers the parser's queries about this node, and renders diagnostics.

mod agents;
mod autostart;
mod boot;
mod catalog;
mod environment;
mod fstab;
mod permissions;
mod render;
mod replacement;
mod survey;
mod text;
mod units;

pub use agents::can_reload;
pub use autostart::is_disabled_at_boot;
pub use boot::hold_back_units;
pub use catalog::{Agent, AgentCatalog, AgentInfo, AgentParameter};
pub use environment::LocalEnvironment;
pub use permissions::{device_files, director_files};
pub(crate) use permissions::{restrict_if_secret, restrict_loaded_files, restricted_mode};
pub(crate) use render::{REFUSAL_SUFFIX, render_file};
pub use render::{line_and_column, render_diagnostics};
pub use replacement::replace_atomically;
pub(crate) use replacement::{FileReplacement, complete_replacement, replace_together};
pub use survey::find_host_conflicts;
pub(crate) use text::decode_config as decoded;
pub use text::{MAX_FILE_BYTES, MAX_LINES, MAX_WORD_BYTES, TextError, check_limits, decode_lines, decode_text};

use hearth_config::Sources;
use std::fs::Metadata;
use std::io::{self, Write};
use std::os::unix::fs::{FileTypeExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

/// Reads ha.cf, haresources, resources.crm, authkeys and nodeinfo from `directory`. A missing file yields `None`. The
/// parser gets the same text regardless of a file's encoding and line endings. The secrets in the files are masked in
/// all later output of this process.
///
/// # Errors
/// Fails if any file cannot be read or is not a plausible text file. The message has one line with the path and reason
/// for each such file.
pub fn read_sources(directory: &Path) -> io::Result<Sources> {
    read_sources_except(directory, &[])
}

/// Like [`read_sources`], but the files with these names count as empty if they exist.
pub(crate) fn read_sources_except(directory: &Path, skipped: &[&str]) -> io::Result<Sources> {
    let mut errors: Vec<io::Error> = Vec::new();
    let mut read_file = |name: &str| -> Option<String> {
        let path = directory.join(name);
        if skipped.contains(&name) {
            return path.exists().then(String::new);
        }
        read_text(&path).map_err(|error| with_path(&path, &error)).unwrap_or_else(|error| {
            errors.push(error);
            None
        })
    };

    let nodeinfo = read_file("nodeinfo");
    let mut sources = Sources {
        directory: directory.display().to_string(),
        ha_cf: read_file("ha.cf"),
        haresources: read_file("haresources"),
        crm: read_file("resources.crm"),
        authkeys: read_file("authkeys"),
        authkeys_mode: None,
        nodeinfo: nodeinfo.and_then(|text| {
            let mut lines = text.lines().map(str::trim);
            lines.find(|line| !line.is_empty() && !line.starts_with('#')).map(str::to_owned)
        }),
    };

    if let Some(first) = errors.first() {
        let text = errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n");
        return Err(io::Error::new(first.kind(), text));
    }

    if sources.authkeys.is_some() {
        let keys = directory.join("authkeys");
        let metadata = std::fs::metadata(&keys).map_err(|error| with_path(&keys, &error))?;
        sources.authkeys_mode = Some(metadata.permissions().mode() & 0o7777);
    }
    crate::secrets::collect_sources(&sources);
    Ok(sources)
}

/// Reads a text file that an operator has written. Returns `None` if the file does not exist.
///
/// # Errors
/// Fails if the file cannot be read or is not a plausible text file. The message does not include the path.
pub fn read_text(path: &Path) -> io::Result<Option<String>> {
    let Some(bytes) = text::read_bytes(path)? else { return Ok(None) };
    text::decode_config(&bytes).map(Some).map_err(|reason| io::Error::other(format!("this is {reason}")))
}

/// Describes the type of a directory entry that is not a regular file.
fn describe_file_type(metadata: &Metadata) -> &'static str {
    let kind = metadata.file_type();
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
    // A leftover temporary file would keep its old mode.
    let _ = std::fs::remove_file(&new);
    std::fs::File::options().write(true).create_new(true).mode(0o600).open(&new)?.write_all(bytes)?;
    std::fs::rename(&new, path)
}

/// Reads the raw bytes of a file that will be edited.
///
/// # Errors
/// Fails if the file is missing or cannot be read. The message includes the path.
pub(crate) fn read_for_edit(path: &Path) -> io::Result<Vec<u8>> {
    let missing = || io::Error::from(nix::errno::Errno::ENOENT);
    text::read_bytes(path).and_then(|bytes| bytes.ok_or_else(missing)).map_err(|error| with_path(path, &error))
}

fn with_path(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::sys::stat::Mode;

    /// Harm: `hearth check` and every later reload hang on a pipe, or use up all memory.
    #[test]
    fn special_and_oversized_files_are_rejected_at_once_and_reported_together() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        nix::unistd::mkfifo(&at("haresources"), Mode::S_IRWXU).unwrap();
        std::os::unix::fs::symlink("/dev/zero", at("ha.cf")).unwrap();
        std::fs::create_dir(at("authkeys")).unwrap();
        // This file is sparse, so it takes no disk space.
        std::fs::File::create(at("resources.crm")).unwrap().set_len(200 << 20).unwrap();
        std::fs::write(at("nodeinfo"), [0; 64]).unwrap();

        let error = read_sources(directory.path()).map(drop).unwrap_err().to_string();
        let lines: Vec<&str> = error.lines().collect();
        let expected = [
            ("nodeinfo", "NUL bytes"),
            ("ha.cf", "a device, and not a file"),
            ("haresources", "a named pipe, and not a file"),
            ("resources.crm", "longer than 1 MB"),
            ("authkeys", "a directory, and not a file"),
        ];
        assert_eq!(lines.len(), expected.len(), "{error}");
        for (line, (name, reason)) in lines.iter().zip(expected) {
            assert!(line.contains(&format!("/{name}: ")) && line.contains(reason), "{line}");
        }
    }

    /// Harm: a link to an unmounted disk counts as a missing file, and a reload stops every service.
    #[test]
    fn a_dangling_link_is_not_treated_as_a_missing_file() {
        let directory = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink("/nowhere/haresources", directory.path().join("haresources")).unwrap();
        let error = read_sources(directory.path()).map(drop).unwrap_err().to_string();
        assert!(error.ends_with("this is a link to /nowhere/haresources, which does not exist"), "{error}");
    }

    #[test]
    fn nodeinfo_may_begin_with_a_comment() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("nodeinfo"), "\u{feff}# this machine\r\n\r\n h1 \r\n").unwrap();
        assert_eq!(read_sources(directory.path()).unwrap().nodeinfo.as_deref(), Some("h1"));
    }
}
