//! Diagnostics about a configuration file of virtual servers.

use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::Range;
use hearth_config::{Level, closest_match};

/// The maximum number of diagnostics with the same code that are listed. One further entry summarises all the others.
const MAX_PER_CODE: usize = 20;

/// An error, warning or note, with its location and remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BalancerDiagnostic {
    /// The severity of the diagnostic.
    pub level: Level,
    /// A short, stable identifier of the kind of problem.
    pub code: &'static str,
    /// The byte range of the problem in the file.
    pub span: Range<usize>,
    /// A one-line description of the problem.
    pub title: String,
    /// The text that is shown under the caret.
    pub label: String,
    /// The advice on how to fix the problem.
    pub help: String,
    /// A replacement for `span` that would fix the problem.
    pub fix: Option<String>,
}

impl BalancerDiagnostic {
    pub(crate) fn new(
        level: Level,
        code: &'static str,
        span: Range<usize>,
        title: impl ToString,
    ) -> BalancerDiagnostic {
        let (title, label, help) = (title.to_string(), String::new(), String::new());
        BalancerDiagnostic { level, code, span, title, label, help, fix: None }
    }

    pub(crate) fn error(code: &'static str, span: Range<usize>, title: impl ToString) -> BalancerDiagnostic {
        BalancerDiagnostic::new(Level::Error, code, span, title)
    }

    pub(crate) fn warning(code: &'static str, span: Range<usize>, title: impl ToString) -> BalancerDiagnostic {
        BalancerDiagnostic::new(Level::Warning, code, span, title)
    }

    pub(crate) fn note(code: &'static str, span: Range<usize>, title: impl ToString) -> BalancerDiagnostic {
        BalancerDiagnostic::new(Level::Note, code, span, title)
    }

    pub(crate) fn label(mut self, text: impl ToString) -> BalancerDiagnostic {
        self.label = text.to_string();
        self
    }

    pub(crate) fn help(mut self, text: impl ToString) -> BalancerDiagnostic {
        self.help = text.to_string();
        self
    }

    pub(crate) fn fix(mut self, text: impl ToString) -> BalancerDiagnostic {
        self.fix = Some(text.to_string());
        self
    }

    /// Suggests the name that is closest to `unknown`, or lists all valid names if none is close.
    pub(crate) fn suggest_name(self, unknown: &str, names: &[&str]) -> BalancerDiagnostic {
        match closest_match(unknown, names.iter().copied()) {
            Some(name) => self.help(alloc::format!("did you mean `{name}`?")).fix(name),
            None => self.help(alloc::format!("valid names: {}", names.join(", "))),
        }
    }
}

/// The diagnostics of one file.
#[derive(Default)]
pub(crate) struct Diagnostics {
    entries: Vec<BalancerDiagnostic>,
    counts: BTreeMap<&'static str, usize>,
}

impl Diagnostics {
    pub(crate) fn push(&mut self, diagnostic: BalancerDiagnostic) {
        let count = self.counts.entry(diagnostic.code).or_default();
        *count += 1;
        if *count <= MAX_PER_CODE {
            self.entries.push(diagnostic);
        } else if *count == MAX_PER_CODE + 1 {
            let title = "there are more diagnostics like the previous ones";
            self.entries.push(
                BalancerDiagnostic { title: title.into(), fix: None, ..diagnostic }.help("fix those, and check again"),
            );
        }
    }

    /// Reports an error, and returns true, if bytes of `value` were not UTF-8. A check would otherwise expect other text than the
    /// file contains.
    pub(crate) fn report_invalid_utf8(&mut self, value: &str, span: Range<usize>) -> bool {
        let is_invalid = value.contains(char::REPLACEMENT_CHARACTER);
        if is_invalid {
            let diagnostic = BalancerDiagnostic::error("not-utf8", span, "this value is not valid UTF-8");
            self.push(diagnostic.help("save the file as UTF-8; other encodings are allowed only in comments"));
        }
        is_invalid
    }

    /// Returns true if any diagnostic is an error.
    pub(crate) fn has_errors(&self) -> bool {
        self.entries.iter().any(|diagnostic| diagnostic.level == Level::Error)
    }

    /// Returns the diagnostics in the order of the file.
    pub(crate) fn into_sorted(mut self) -> Vec<BalancerDiagnostic> {
        self.entries.iter_mut().for_each(|diagnostic| hearth_config::name_odd_character(&mut diagnostic.title, ""));
        self.entries.sort_by_key(|diagnostic| diagnostic.span.start);
        self.entries
    }
}
