//! Diagnostics about a configuration file of virtual servers.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::Range;
pub use hearth_types::diagnostic::Diagnostic;
use hearth_types::diagnostic::{Level, error};

/// The maximum number of diagnostics with the same code that are listed. One further entry summarises all the others.
const MAX_PER_CODE: usize = 20;

/// The diagnostics of one file.
#[derive(Default)]
pub(crate) struct Diagnostics {
    entries: Vec<Diagnostic>,
    counts: BTreeMap<&'static str, usize>,
}

impl Diagnostics {
    pub(crate) fn push(&mut self, diagnostic: Diagnostic) {
        let count = self.counts.entry(diagnostic.code).or_default();
        *count += 1;
        if *count <= MAX_PER_CODE {
            self.entries.push(diagnostic);
        } else if *count == MAX_PER_CODE + 1 {
            let title = "there are more diagnostics like the previous ones";
            self.entries
                .push(Diagnostic { title: title.into(), fix: None, ..diagnostic }.help("fix those, and check again"));
        }
    }

    /// Reports an error, and returns true, if bytes of `value` were not UTF-8. A check would otherwise expect other text than the
    /// file contains.
    pub(crate) fn report_invalid_utf8(&mut self, value: &str, span: Range<usize>) -> bool {
        let is_invalid = value.contains(char::REPLACEMENT_CHARACTER);
        if is_invalid {
            let diagnostic = error("not-utf8", span, "this value is not valid UTF-8");
            self.push(diagnostic.help("save the file as UTF-8; other encodings are allowed only in comments"));
        }
        is_invalid
    }

    /// Returns true if any diagnostic is an error.
    pub(crate) fn has_errors(&self) -> bool {
        self.entries.iter().any(|diagnostic| diagnostic.level == Level::Error)
    }

    /// Returns the diagnostics in the order of the file.
    pub(crate) fn into_sorted(mut self) -> Vec<Diagnostic> {
        self.entries.iter_mut().for_each(|diagnostic| hearth_config::name_odd_character(&mut diagnostic.title, ""));
        self.entries.sort_by_key(|diagnostic| diagnostic.range().start);
        self.entries
    }
}
