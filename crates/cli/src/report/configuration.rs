//! Adds the configuration to a report, and collects the secrets that no file of the report may contain.

use super::archive::{Archive, Content};
use hearth_config::{FileKind, redacted};
use hearth_runtime::files::{FILE_MAX, letters, read_text};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// The facts about the configuration that the rest of a report needs.
#[derive(Default)]
pub(super) struct Configuration {
    /// The files of `logfile` and `debugfile`, each with its directive.
    pub(super) logs: Vec<(String, PathBuf)>,
    /// Files whose secrets are unknown because they cannot be read.
    pub(super) unreadable: Vec<PathBuf>,
}

impl Configuration {
    pub(super) fn collect(directory: &Path, archive: &mut Archive) -> Configuration {
        let (mut this, mut files) = (Configuration::default(), Vec::new());
        let mut parameter_files = director_files(directory);
        for kind in [FileKind::HaCf, FileKind::Haresources, FileKind::Authkeys, FileKind::Crm] {
            let path = directory.join(kind.name());
            match read_text(&path) {
                Ok(Some(text)) => {
                    archive.add(&format!("ha.d/{}", kind.name()), Content::Text(redacted(kind, &text).into()))
                }
                Ok(None) if kind == FileKind::Crm => {}
                Ok(None) => archive.omit(kind.name(), &format!("{} does not exist", path.display())),
                Err(error) => archive.omit(kind.name(), &error.to_string()),
            }
            files.extend(this.read(&path).map(|text| (kind, text)));
        }
        let ha_cf = files.iter().filter(|(kind, _)| *kind == FileKind::HaCf).flat_map(|(_, text)| text.lines());
        for line in ha_cf {
            let words: Vec<&str> = line.split('#').next().unwrap_or_default().split_whitespace().collect();
            match (words.first().map(|word| word.to_ascii_lowercase()).as_deref(), &words[..]) {
                (Some(directive @ ("logfile" | "debugfile")), [_, file]) => {
                    this.logs.push((directive.into(), file.into()))
                }
                (Some("stonith"), [_, kind, file]) if !kind.eq_ignore_ascii_case("disk") => {
                    parameter_files.push(directory.join(file.trim_matches(['"', '\''])));
                }
                _ => {}
            }
        }
        archive.secrets.add_files(files.iter().map(|(kind, text)| (*kind, text.as_str())));
        files.iter().for_each(|(kind, text)| archive.secrets.add_comments(*kind, text));
        for text in parameter_files.iter().filter_map(|path| this.read(path)) {
            archive.secrets.add_parameter_file(&text);
        }
        this
    }

    /// Reads a file for its secrets, even a damaged one that hearthd refuses. Returns none if it is not a regular file.
    fn read(&mut self, path: &Path) -> Option<String> {
        let mut bytes = Vec::new();
        let read = path.metadata().and_then(|metadata| match metadata.is_file() {
            true => std::fs::File::open(path)?.take(16 * FILE_MAX).read_to_end(&mut bytes),
            false => Err(io::ErrorKind::NotFound.into()),
        });
        if let Err(error) = read {
            self.unreadable.extend((error.kind() != io::ErrorKind::NotFound).then(|| path.to_owned()));
            return None;
        }
        Some(letters(&bytes).unwrap_or_else(|_| String::from_utf8_lossy(&bytes).replace('\0', "").replace('\r', "\n")))
    }
}

/// Lists the files of virtual servers, whose health checks may have passwords.
fn director_files(directory: &Path) -> Vec<PathBuf> {
    let entries = [directory.to_owned(), directory.join("conf")].into_iter().flat_map(std::fs::read_dir).flatten();
    let paths = entries.flatten().map(|entry| entry.path()).filter(|path| !path.ends_with("ha.cf"));
    paths.filter(|path| path.extension().is_some_and(|ending| ending == "cf" || ending == "balance")).collect()
}
