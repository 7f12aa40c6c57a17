//! Collects the diagnostics of a file, and converts their byte offsets to lines and columns.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::Range;
use hearth_types::diagnostic::{Diagnostic, Level};
pub(crate) use hearth_types::diagnostic::{PASTED_CHARACTER_CODE, UNSUPPORTED_OPTION_CODE};
pub(crate) use hearth_types::spelling::closest_match;

/// The maximum number of diagnostics with the same code that are shown individually. Further ones are only counted.
const MAX_SHOWN_PER_CODE: usize = 20;

/// The collector for the diagnostics of one file.
#[derive(Default)]
pub(crate) struct DiagnosticCollector {
    diagnostics: Vec<Diagnostic>,
    /// For each code, the number of diagnostics and the first one that exceeded the limit.
    counts_by_code: BTreeMap<&'static str, (usize, Option<Diagnostic>)>,
    /// The options that have already been reported as having no effect, each as its name and the text of its note.
    pub(crate) noted_options: BTreeSet<(&'static str, &'static str)>,
    /// The options that Pacemaker ignores where they are written, and that a diagnostic objects to.
    pub(crate) ignored_words: Vec<Range<usize>>,
}

impl DiagnosticCollector {
    pub(crate) fn push(
        &mut self,
        level: Level,
        code: &'static str,
        range: &Range<usize>,
        title: impl ToString,
        help: &str,
    ) {
        let (count, first_suppressed) = self.counts_by_code.entry(code).or_default();
        *count += 1;
        if *count <= MAX_SHOWN_PER_CODE || first_suppressed.is_none() {
            let diagnostic = Diagnostic::new(level, code, Some(range.clone()), title.to_string()).help(help);
            if *count <= MAX_SHOWN_PER_CODE {
                self.diagnostics.push(diagnostic)
            } else {
                *first_suppressed = Some(diagnostic)
            }
        }
    }

    pub(crate) fn error(&mut self, code: &'static str, range: &Range<usize>, title: impl ToString, help: &str) {
        self.push(Level::Error, code, range, title, help);
    }

    pub(crate) fn unsupported(&mut self, code: &'static str, range: &Range<usize>, title: impl ToString, help: &str) {
        self.push(Level::Unsupported, code, range, title, help);
    }

    pub(crate) fn note(&mut self, code: &'static str, range: &Range<usize>, title: impl ToString, help: &str) {
        self.push(Level::Note, code, range, title, help);
    }

    /// Reports that an option has no effect. `subject` is the option's name and the text of its note, and each subject
    /// is reported only once. The option table bounds the number of subjects, so these diagnostics are never
    /// suppressed.
    pub(crate) fn report_no_effect(
        &mut self,
        level: Level,
        subject: (&'static str, &'static str),
        range: &Range<usize>,
        title: String,
    ) {
        if self.noted_options.insert(subject) {
            self.diagnostics.push(Diagnostic::new(level, "no-effect", Some(range.clone()), title));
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
    pub(crate) fn into_diagnostics(mut self) -> Vec<Diagnostic> {
        for (code, (count, first_suppressed)) in self.counts_by_code {
            let Some(mut summary) = first_suppressed else { continue };
            summary.title =
                format!("{} more diagnostics like the previous ones (`{code}`)", count - MAX_SHOWN_PER_CODE);
            self.diagnostics.push(summary.help("fix those that are shown, and try again"));
        }

        self.diagnostics.sort_by_key(|diagnostic| (diagnostic.range().start, core::cmp::Reverse(diagnostic.level)));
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
