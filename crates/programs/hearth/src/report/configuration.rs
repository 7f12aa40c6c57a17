//! Adds the configuration to a report, and collects the secrets that no file of the report may contain.

use super::archive::{ReportArchive, ReportContent};
use hearth_config::{FileKind, redacted_copy};
use hearth_runtime::files::{MAX_FILE_BYTES, decode_lines, device_files, director_files, read_text};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// The facts about the configuration that the rest of a report needs.
#[derive(Default)]
pub(super) struct ConfigFacts {
    /// The files of `logfile` and `debugfile`, each with its directive.
    pub(super) log_files: Vec<(String, PathBuf)>,
    /// Files whose secrets are unknown because they cannot be read.
    pub(super) unreadable_files: Vec<PathBuf>,
}

impl ConfigFacts {
    pub(super) fn collect(directory: &Path, archive: &mut ReportArchive) -> ConfigFacts {
        let (mut configuration, mut files) = (ConfigFacts::default(), Vec::new());
        for kind in [FileKind::HaCf, FileKind::Haresources, FileKind::Authkeys, FileKind::Crm] {
            let path = directory.join(kind.name());
            match read_text(&path) {
                Ok(Some(text)) => archive
                    .add_file(&format!("ha.d/{}", kind.name()), ReportContent::Text(redacted_copy(kind, &text).into())),
                Ok(None) if kind == FileKind::Crm => {}
                Ok(None) => archive.note_omission(kind.name(), &format!("{} does not exist", path.display())),
                Err(error) => archive.note_omission(kind.name(), &error.to_string()),
            }
            files.extend(configuration.read_for_secrets(&path).map(|text| (kind, text)));
        }

        let ha_cf = files.iter().find(|(kind, _)| *kind == FileKind::HaCf).map_or("", |(_, text)| text);
        let parameter_files = [director_files(directory), device_files(directory, ha_cf)].concat();
        for line in ha_cf.lines() {
            let words: Vec<&str> = line.split('#').next().unwrap_or_default().split_whitespace().collect();
            if let [directive, file] = words[..]
                && ["logfile", "debugfile"].contains(&directive.to_ascii_lowercase().as_str())
            {
                configuration.log_files.push((directive.to_ascii_lowercase(), file.into()));
            }
        }

        archive.secrets.add_files(files.iter().map(|(kind, text)| (*kind, text.as_str())));
        for (kind, text) in &files {
            archive.secrets.add_comments(*kind, text);
            archive.secrets.add_unknown_arguments(Some(*kind), text);
        }
        for text in parameter_files.iter().filter_map(|path| configuration.read_for_secrets(path)) {
            archive.secrets.add_parameter_file(&text);
        }
        configuration
    }

    /// Reads a file in order to collect its secrets, even a damaged file that hearthd refuses. Returns `None` if it is
    /// not a regular file, or cannot be read; an unreadable file is remembered.
    fn read_for_secrets(&mut self, path: &Path) -> Option<String> {
        let mut bytes = Vec::new();
        let result = path.metadata().and_then(|metadata| match metadata.is_file() {
            true => std::fs::File::open(path)?.take(16 * MAX_FILE_BYTES).read_to_end(&mut bytes),
            false => Err(io::ErrorKind::NotFound.into()),
        });
        if let Err(error) = result {
            self.unreadable_files.extend((error.kind() != io::ErrorKind::NotFound).then(|| path.to_owned()));
            return None;
        }

        Some(decode_lines(&bytes).replace('\0', ""))
    }
}
