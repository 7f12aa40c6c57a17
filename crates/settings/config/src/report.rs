//! Collects diagnostics, and suggests corrections for misspelt names.

use crate::{Diagnostic, FileKind, Level};
use alloc::collections::BTreeMap;
use alloc::string::ToString;
use alloc::vec::Vec;
use core::ops::Range;
use hearth_types::diagnostic::UNSUPPORTED_OPTION_CODE;
pub(crate) use hearth_types::diagnostic::{error, note, warning};
pub use hearth_types::spelling::closest_match;
use hearth_types::spelling::edit_distance;

/// The number of diagnostics with the same code that are shown individually. Further ones are only counted.
const MAX_SHOWN_PER_CODE: usize = 20;
/// The number of notes with the same code that are shown individually. This limit is higher than for errors and
/// warnings, because an old file may get one note for each directive.
const MAX_NOTES_SHOWN: usize = 100;

/// The codes for lines that do not belong in the file, each with a description of how such a line begins.
///
/// More than [`MAX_SHOWN_PER_CODE`] of them are merged into one diagnostic, which says that the file has unrelated content.
const UNRELATED_LINE_CODES: [(&str, &str); 4] = [
    ("unknown-directive", "an unknown directive"),
    ("unknown-node", "a name that is not a node in ha.cf"),
    ("node-missing", "a name that is not a node in ha.cf"),
    ("bad-key-number", "neither `auth` nor a key number"),
];

/// The label of a warning that blocks changes.
pub(crate) const BLOCKS_CHANGES: &str = "hearthd starts, but changes to this file are refused until this is fixed";

fn max_shown(level: Level) -> usize {
    if level == Level::Note { MAX_NOTES_SHOWN } else { MAX_SHOWN_PER_CODE }
}

/// The diagnostics for one file.
pub(crate) struct Report {
    pub(crate) file: FileKind,
    pub(crate) diagnostics: Vec<Diagnostic>,
    /// The number of diagnostics for each file and code, and the first one that is not shown.
    counts: BTreeMap<(FileKind, &'static str), (usize, Option<Diagnostic>)>,
}

impl Report {
    pub(crate) fn new(file: FileKind) -> Self {
        Report { file, diagnostics: Vec::new(), counts: BTreeMap::new() }
    }

    pub(crate) fn push(&mut self, diagnostic: Diagnostic) {
        self.push_for_file(self.file, diagnostic);
    }

    /// Adds a diagnostic about `file`, which may differ from this report's file.
    pub(crate) fn push_for_file(&mut self, file: FileKind, mut diagnostic: Diagnostic) {
        diagnostic.file = file;
        let (count, first_suppressed) = self.counts.entry((file, diagnostic.code)).or_default();
        *count += 1;
        if *count <= max_shown(diagnostic.level) {
            self.diagnostics.push(diagnostic);
        } else {
            first_suppressed.get_or_insert(diagnostic);
        }
    }

    /// Returns true, and counts one more occurrence, if further diagnostics with this code are suppressed. The caller
    /// can then skip the cost of building the message.
    pub(crate) fn count_if_suppressed(&mut self, code: &'static str) -> bool {
        match self.counts.get_mut(&(self.file, code)) {
            Some((count, Some(_))) => {
                *count += 1;
                true
            }
            _ => false,
        }
    }

    /// Returns true if there are diagnostics, all of them have this code, and none has a fix.
    pub(crate) fn has_only_unfixable(&self, code: &str) -> bool {
        let mut all = self.diagnostics.iter();
        !self.diagnostics.is_empty()
            && !self.has_unrelated_content()
            && all.all(|existing| existing.code == code && existing.fix.is_none())
    }

    /// Replaces all diagnostics with this code by a single one.
    pub(crate) fn replace_all_with_code(&mut self, code: &'static str, diagnostic: Diagnostic) {
        self.diagnostics.retain(|existing| existing.code != code);
        self.counts.remove(&(self.file, code));
        self.push(diagnostic);
    }

    /// Returns true if all or part of the file is unrelated content. Missing lines are then not worth reporting.
    pub(crate) fn has_unrelated_content(&self) -> bool {
        self.counts.contains_key(&(self.file, "another-file"))
            || UNRELATED_LINE_CODES
                .iter()
                .any(|(code, _)| matches!(self.counts.get(&(self.file, *code)), Some((_, Some(_)))))
    }

    /// Returns the diagnostics, with a summary for each code that exceeded its limit.
    pub(crate) fn finish(mut self) -> Vec<Diagnostic> {
        for ((file, code), (count, first_suppressed)) in self.counts {
            let Some(mut summary) = first_suppressed else { continue };
            if let Some((_, beginning)) = UNRELATED_LINE_CODES.iter().find(|(kind, _)| *kind == code) {
                let first =
                    self.diagnostics.iter().find(|existing| existing.file == file && existing.code == code).cloned();
                self.diagnostics.retain(|existing| existing.file != file || existing.code != code);
                summary = first.unwrap_or(summary);
                summary.code = "another-file";
                summary.title = alloc::format!("{count} lines from here on begin with {beginning}");
                summary.label = "the first of them".into();
                summary.help = Some("remove these lines if a log or another file was written into this one".into());
            } else {
                let limit = max_shown(summary.level);
                summary.title =
                    alloc::format!("{} more diagnostics like the previous {limit} (`{code}`)", count - limit);
                summary.label = "the next of them".into();
                summary.help = Some("fix those that are shown, and check again".into());
            }

            summary.fix = None;
            self.diagnostics.push(summary);
        }
        self.diagnostics
    }
}

/// Returns the warning for an unsupported setting in resources.crm. The daemon still starts with that setting, but
/// refuses changes to the file until it is fixed.
pub(crate) fn blocking_warning(span: Range<usize>, title: impl ToString) -> Diagnostic {
    warning(UNSUPPORTED_OPTION_CODE, span, title).label(BLOCKS_CHANGES)
}

/// Returns the first name that has the same length and first character as `misspelt`, and is at most two edits away.
pub(crate) fn similar_name<'a>(misspelt: &str, mut names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    names.find(|name| {
        name.len() == misspelt.len()
            && name.as_bytes()[0] == misspelt.as_bytes()[0]
            && edit_distance(misspelt, name) <= 2
    })
}
