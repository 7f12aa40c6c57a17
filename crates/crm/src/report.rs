//! Collects the diagnostics of a file, and converts their byte offsets to lines and columns.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::Range;
pub(crate) use hearth_types::spelling::closest_match;

/// The maximum number of diagnostics with the same code that are shown individually. Further ones are only counted.
const MAX_SHOWN_PER_CODE: usize = 20;

/// The diagnostic code for an unsupported option or token. Such a diagnostic blocks configuration changes, but the
/// daemon ignores the option and still starts.
pub const UNSUPPORTED_OPTION_CODE: &str = "unsupported-option";
/// The code of a diagnostic about a character that pasting has probably altered.
pub(crate) const PASTED_CHARACTER_CODE: &str = "pasted-character";

/// Returns true if a refusal with this code only blocks configuration changes. A node must still start with a file that its
/// cluster is already running, or an upgrade would take the node down.
pub fn allows_start(code: &str) -> bool {
    matches!(code, UNSUPPORTED_OPTION_CODE | PASTED_CHARACTER_CODE)
}

/// The severity of a diagnostic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CrmLevel {
    /// The setting is accepted, but Hearth implements it differently or has a remark about it.
    Note,
    /// The setting is accepted, but the cluster behaves differently than under Pacemaker.
    Warning,
    /// Pacemaker accepts the setting, but Hearth does not.
    Unsupported,
    /// The text is invalid for both Pacemaker and Hearth, and is omitted from the model.
    Error,
}

impl CrmLevel {
    /// Returns the lower-case name of the level, as messages show it.
    pub fn name(self) -> &'static str {
        match self {
            CrmLevel::Note => "note",
            CrmLevel::Warning => "warning",
            CrmLevel::Unsupported => "unsupported",
            CrmLevel::Error => "error",
        }
    }
}

/// A finding of the parser, with its position and a suggested remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CrmDiagnostic {
    /// The severity of the diagnostic.
    pub level: CrmLevel,
    /// A short, stable identifier of this kind of diagnostic.
    pub code: &'static str,
    /// The byte range in the file.
    pub range: Range<usize>,
    /// A one-line description of the problem.
    pub title: String,
    /// The suggested remedy. Empty for a note that needs none.
    pub help: String,
}

/// The collector for the diagnostics of one file.
#[derive(Default)]
pub(crate) struct DiagnosticCollector {
    diagnostics: Vec<CrmDiagnostic>,
    /// For each code, the number of diagnostics and the first one that exceeded the limit.
    counts_by_code: BTreeMap<&'static str, (usize, Option<CrmDiagnostic>)>,
    /// The options that have already been reported as having no effect, each as its name and the text of its note.
    pub(crate) noted_options: BTreeSet<(&'static str, &'static str)>,
    /// The options that Pacemaker ignores where they are written, and that a diagnostic objects to.
    pub(crate) ignored_words: Vec<Range<usize>>,
}

impl DiagnosticCollector {
    pub(crate) fn push(
        &mut self,
        level: CrmLevel,
        code: &'static str,
        range: &Range<usize>,
        title: impl ToString,
        help: &str,
    ) {
        let (count, first_suppressed) = self.counts_by_code.entry(code).or_default();
        *count += 1;
        if *count <= MAX_SHOWN_PER_CODE || first_suppressed.is_none() {
            let (title, help) = (title.to_string(), help.to_string());
            let diagnostic = CrmDiagnostic { level, code, range: range.clone(), title, help };
            if *count <= MAX_SHOWN_PER_CODE {
                self.diagnostics.push(diagnostic)
            } else {
                *first_suppressed = Some(diagnostic)
            }
        }
    }

    pub(crate) fn error(&mut self, code: &'static str, range: &Range<usize>, title: impl ToString, help: &str) {
        self.push(CrmLevel::Error, code, range, title, help);
    }

    pub(crate) fn unsupported(&mut self, code: &'static str, range: &Range<usize>, title: impl ToString, help: &str) {
        self.push(CrmLevel::Unsupported, code, range, title, help);
    }

    pub(crate) fn note(&mut self, code: &'static str, range: &Range<usize>, title: impl ToString, help: &str) {
        self.push(CrmLevel::Note, code, range, title, help);
    }

    /// Reports that an option has no effect. `subject` is the option's name and the text of its note, and each subject
    /// is reported only once. The option table bounds the number of subjects, so these diagnostics are never
    /// suppressed.
    pub(crate) fn report_no_effect(
        &mut self,
        level: CrmLevel,
        subject: (&'static str, &'static str),
        range: &Range<usize>,
        title: String,
    ) {
        if self.noted_options.insert(subject) {
            self.diagnostics.push(CrmDiagnostic {
                level,
                code: "no-effect",
                range: range.clone(),
                title,
                help: String::new(),
            });
        }
    }

    /// Counts a diagnostic and returns true if its code has already exceeded the limit. The caller can then skip
    /// formatting the message.
    pub(crate) fn count_if_suppressed(&mut self, code: &'static str) -> bool {
        match self.counts_by_code.get_mut(code) {
            Some((count, Some(_))) => {
                *count += 1;
                true
            }
            _ => false,
        }
    }

    /// Returns all diagnostics in file order, with the most severe first at equal positions. Adds one summary for each
    /// code that exceeded the limit.
    pub(crate) fn into_diagnostics(mut self) -> Vec<CrmDiagnostic> {
        for (code, (count, first_suppressed)) in self.counts_by_code {
            let Some(mut summary) = first_suppressed else { continue };
            summary.title =
                format!("{} more diagnostics like the previous ones (`{code}`)", count - MAX_SHOWN_PER_CODE);
            summary.help = "fix those that are shown, and try again".to_string();
            self.diagnostics.push(summary);
        }

        self.diagnostics.sort_by_key(|diagnostic| (diagnostic.range.start, core::cmp::Reverse(diagnostic.level)));
        self.diagnostics
    }
}

/// An index of line starts that converts byte offsets in a text to lines and columns without rescanning the text.
pub struct LineIndex<'a> {
    text: &'a str,
    line_starts: Vec<usize>,
}

impl<'a> LineIndex<'a> {
    /// Indexes the lines of `text`.
    pub fn new(text: &'a str) -> Self {
        let later_starts = text.bytes().enumerate().filter(|(_, byte)| *byte == b'\n').map(|(offset, _)| offset + 1);
        LineIndex { text, line_starts: core::iter::once(0).chain(later_starts).collect() }
    }

    /// Returns the line and column of a byte offset, both counted from 1. Columns count characters.
    pub fn line_and_column(&self, offset: usize) -> (usize, usize) {
        let line = self.line_starts.partition_point(|start| *start <= offset).max(1);
        let before = self.text.get(self.line_starts[line - 1]..offset).unwrap_or("");
        (line, before.chars().count() + 1)
    }
}
