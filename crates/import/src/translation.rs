//! The result of an import: Hearth's files, and a finding for every line of the original files.

use hearth_config::FileKind;
use hearth_config::spans::star_out_secrets;
use hearth_display::{sanitize, sanitize_lines};
use hearth_runtime::secrets;
use serde::{Deserialize, Serialize};
use std::fmt::Write as _;

/// The result of translating a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ImportVerdict {
    Translated,
    /// Hearth does not need the line.
    Dropped,
    /// Hearth will behave differently, or the line never had its apparent effect.
    Warning,
    /// The line cannot be translated.
    Refused,
}

/// One entry of the import report: the verdict on a statement, with its explanation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ImportFinding {
    /// `FILE:LINE: KEYWORD`, or empty if the finding concerns the whole cluster.
    pub(crate) location: String,
    pub(crate) verdict: ImportVerdict,
    pub(crate) text: String,
}

/// A generated configuration file or script that belongs in /etc/ha.d.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutputFile {
    /// The path relative to /etc/ha.d.
    pub name: String,
    /// The contents, including any secrets.
    pub text: String,
    /// The permission bits.
    pub mode: u32,
}

impl OutputFile {
    /// Creates a file with the permission bits `mode`.
    pub fn new(name: &str, text: String, mode: u32) -> OutputFile {
        OutputFile { name: name.to_owned(), text, mode }
    }

    fn masked_text(&self) -> String {
        // For a fence device, even parameters that are not known to be passwords are masked.
        let is_crm = self.name == FileKind::Crm.name();
        secrets::mask(&if is_crm { star_out_secrets(&self.text) } else { self.text.clone() })
    }
}

/// The generated files, and the findings for the report.
#[derive(Debug, Default)]
pub struct ImportResult {
    /// The files for /etc/ha.d, apart from `authkeys`.
    pub files: Vec<OutputFile>,
    pub(crate) findings: Vec<ImportFinding>,
}

impl ImportResult {
    /// Adds a finding that concerns the whole cluster.
    pub(crate) fn add_finding(&mut self, verdict: ImportVerdict, text: impl Into<String>) {
        self.findings.push(ImportFinding { location: String::new(), verdict, text: text.into() });
    }

    /// Registers the secrets in the generated files for masking. A file that contains a secret is made accessible only
    /// to its owner.
    pub(crate) fn protect_secrets(&mut self) {
        let file_of_kind =
            |kind: FileKind| Some((kind, self.files.iter().find(|file| file.name == kind.name())?.text.as_str()));
        secrets::collect(|secrets| {
            secrets.add_files([FileKind::HaCf, FileKind::Haresources].into_iter().filter_map(file_of_kind))
        });
        for file in self.files.iter_mut().filter(|file| file.masked_text() != file.text) {
            file.mode &= 0o700;
        }
    }

    /// Returns true if a line could not be translated. The files must not be used then.
    pub fn is_refused(&self) -> bool {
        self.findings.iter().any(|finding| finding.verdict == ImportVerdict::Refused)
    }

    /// Returns the preview of all files.
    pub fn files_text(&self) -> String {
        let file = |file: &OutputFile| {
            format!("==> /etc/ha.d/{} <==\n{}\n\n", file.name, sanitize_lines(file.masked_text().trim_end()))
        };
        let has_masks = self.files.iter().any(|file| file.masked_text() != file.text);
        let note = has_masks
            .then(|| "Passwords are masked in this preview, but not in the files that are written.\n\n".to_owned());
        self.files.iter().map(file).chain(note).collect()
    }

    /// Renders the import report. The findings are grouped by verdict, with the most serious last.
    pub fn report_text(&self, is_verbose: bool) -> String {
        let mut text = String::new();
        let sections = [
            (ImportVerdict::Translated, "Translated"),
            (ImportVerdict::Dropped, "Not needed"),
            (ImportVerdict::Warning, "Warnings"),
            (ImportVerdict::Refused, "Refused"),
        ];

        for (verdict, heading) in sections {
            let findings: Vec<&ImportFinding> =
                self.findings.iter().filter(|finding| finding.verdict == verdict).collect();
            if findings.is_empty() {
                continue;
            }
            if verdict == ImportVerdict::Translated && !is_verbose {
                let _ = writeln!(text, "{} statements were translated; --verbose lists them.\n", findings.len());
                continue;
            }

            let _ = writeln!(text, "{heading}:");
            for ImportFinding { location, text: reason, .. } in findings {
                let separator = if location.is_empty() || reason.is_empty() { "" } else { ": " };
                let _ = writeln!(text, "  {}{separator}{}", sanitize(location), sanitize(reason));
            }
            text.push('\n');
        }
        text
    }
}
