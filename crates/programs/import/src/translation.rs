//! The result of an import: Hearth's files, and a finding for every line of the original files.

use hearth_config::FileKind;
use hearth_config::spans::star_out_secrets;
use hearth_display::{sanitize, sanitize_lines};
use hearth_runtime::secrets;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt::Write as _;

/// The effect that the translation of a statement has on the running cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ImportVerdict {
    /// The same behaviour, with nothing to explain. Only a verbose report lists the statement.
    Translated,
    /// The same behaviour, with an explanation: Hearth does not need the statement, or it never had an effect.
    Same,
    /// The cluster will behave differently. The value names the kind of change for `hearth migrate --accept`. It is in
    /// kebab case, and must not change, because scripts contain it.
    Changed(&'static str),
    /// Hearth prefers safety at the cost of some seconds, which need not be accepted. The value names the difference.
    Safer(&'static str),
    /// Hearth cannot run this configuration.
    Impossible,
}

/// One entry of the import report: the verdict on a statement, with its explanation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ImportFinding {
    /// `FILE:LINE: KEYWORD`, or empty if the finding concerns the whole cluster.
    pub(crate) location: String,
    pub(crate) verdict: ImportVerdict,
    pub(crate) text: String,
}

impl ImportFinding {
    fn change(&self) -> Option<&'static str> {
        if let ImportVerdict::Changed(name) = self.verdict { Some(name) } else { None }
    }

    /// Returns the finding as a line of the report.
    fn render(&self) -> String {
        let name = match self.verdict {
            ImportVerdict::Changed(name) | ImportVerdict::Safer(name) => format!("[{name}] "),
            _ => String::new(),
        };
        let separator = if self.location.is_empty() || self.text.is_empty() { "" } else { ": " };
        let mut text = secrets::mask(&self.text);
        hearth_config::name_odd_character(&mut text, &self.location);
        format!("  {name}{}{separator}{}\n", sanitize(&self.location), sanitize(&text))
    }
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
    /// True if the old manager encrypts its messages, so that the new key must encrypt too.
    pub needs_encryption: bool,
    /// True if the old manager fails over without fencing among three or more nodes, which Hearth does not by default.
    pub is_unfenced_majority: bool,
    pub(crate) findings: Vec<ImportFinding>,
}

impl ImportResult {
    /// Adds a finding that concerns the whole cluster.
    pub(crate) fn add_finding(&mut self, verdict: ImportVerdict, text: impl Into<String>) {
        self.findings.push(ImportFinding { location: String::new(), verdict, text: text.into() });
    }

    /// Reports a change in behaviour of the whole cluster. `name` identifies it for `hearth migrate --accept`.
    pub fn add_change(&mut self, name: &'static str, text: String) {
        self.add_finding(ImportVerdict::Changed(name), text);
    }

    /// Refuses the whole import, unless that has happened already.
    pub fn refuse(&mut self, reason: String) {
        if !self.is_refused() {
            self.add_finding(ImportVerdict::Impossible, reason);
        }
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
        self.findings.iter().any(|finding| finding.verdict == ImportVerdict::Impossible)
    }

    /// Returns the names of the changes in behaviour.
    pub fn changes(&self) -> BTreeSet<&'static str> {
        self.findings.iter().filter_map(ImportFinding::change).collect()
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

    /// Renders the import report. The findings are grouped by verdict, with the most serious last, and the last line is
    /// the verdict on the whole cluster.
    pub fn report_text(&self, is_verbose: bool) -> String {
        let section = |heading: &str, belongs: fn(ImportVerdict) -> bool| {
            let findings = self.findings.iter().filter(|finding| belongs(finding.verdict));
            let lines: String = findings.map(ImportFinding::render).collect();
            if lines.is_empty() { lines } else { format!("{heading}:\n{lines}\n") }
        };

        let mut text = match self.findings.iter().filter(|finding| finding.verdict == ImportVerdict::Translated).count()
        {
            count if count > 0 && !is_verbose => {
                format!("{count} statements were translated; --verbose lists them.\n\n")
            }
            _ => section("Translated", |verdict| verdict == ImportVerdict::Translated),
        };
        text += &section("Same behaviour", |verdict| verdict == ImportVerdict::Same);
        text += &section("Safer, but slower", |verdict| matches!(verdict, ImportVerdict::Safer(_)));
        text += &section("Changed behaviour", |verdict| matches!(verdict, ImportVerdict::Changed(_)));
        text += &section("Refused as impossible", |verdict| verdict == ImportVerdict::Impossible);

        let changes = Vec::from_iter(self.changes());
        let _ = match (self.is_refused(), changes.is_empty()) {
            (true, _) => writeln!(text, "Verdict: impossible\n"),
            (false, false) => writeln!(text, "Verdict: changed behaviour ({})\n", changes.join(", ")),
            (false, true) => writeln!(text, "Verdict: same behaviour\n"),
        };
        text
    }
}
