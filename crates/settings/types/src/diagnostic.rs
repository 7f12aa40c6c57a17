//! The errors, warnings and notes that the parsers of all configuration files report.

use crate::spelling::closest_match;
use alloc::format;
use alloc::string::{String, ToString};
use core::ops::Range;

/// The diagnostic code for an unsupported option or token. Such a diagnostic blocks configuration changes, but the
/// daemon ignores the option and still starts.
pub const UNSUPPORTED_OPTION_CODE: &str = "unsupported-option";
/// The code of a diagnostic about a character that pasting has probably altered.
pub const PASTED_CHARACTER_CODE: &str = "pasted-character";

/// Returns true if a refusal with this code only blocks configuration changes. A node must still start with a file that its
/// cluster is already running, or an upgrade would take the node down.
pub fn allows_start(code: &str) -> bool {
    matches!(code, UNSUPPORTED_OPTION_CODE | PASTED_CHARACTER_CODE)
}

/// The severity of a diagnostic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Information only, for example that a setting is applied in a different way.
    Note,
    /// The configuration works, but should be changed.
    Warning,
    /// Pacemaker accepts the setting, but Hearth does not. For a node's own file, this becomes a warning or an error.
    Unsupported,
    /// The text is invalid, and the daemon does not start with it.
    Error,
}

impl Level {
    /// Returns the lower-case name of the level, as messages show it.
    pub fn name(self) -> &'static str {
        match self {
            Level::Note => "note",
            Level::Warning => "warning",
            Level::Unsupported => "unsupported",
            Level::Error => "error",
        }
    }
}

/// A problem in a configuration file, with its location and remedy. A parser of several files names the file by a `File`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagnostic<File = ()> {
    /// The severity of the problem.
    pub level: Level,
    /// A stable short name, such as `unknown-directive` or `local-node-missing`.
    pub code: &'static str,
    /// The file that has the problem.
    pub file: File,
    /// The byte range in the file. `None` means the file as a whole.
    pub span: Option<Range<usize>>,
    /// A one-line description of the problem.
    pub title: String,
    /// The text shown under the caret.
    pub label: String,
    /// Advice on how to fix the problem.
    pub help: Option<String>,
    /// A replacement for `span` that would fix the problem.
    pub fix: Option<String>,
}

/// Returns an error without a remedy.
pub fn error<F: Default>(
    code: &'static str,
    span: impl Into<Option<Range<usize>>>,
    title: impl ToString,
) -> Diagnostic<F> {
    Diagnostic::new(Level::Error, code, span.into(), title.to_string())
}

/// Returns a warning without a remedy.
pub fn warning<F: Default>(
    code: &'static str,
    span: impl Into<Option<Range<usize>>>,
    title: impl ToString,
) -> Diagnostic<F> {
    Diagnostic::new(Level::Warning, code, span.into(), title.to_string())
}

/// Returns a note.
pub fn note<F: Default>(
    code: &'static str,
    span: impl Into<Option<Range<usize>>>,
    title: impl ToString,
) -> Diagnostic<F> {
    Diagnostic::new(Level::Note, code, span.into(), title.to_string())
}

impl<File: Default> Diagnostic<File> {
    /// Returns a diagnostic without a label or a remedy.
    pub fn new(level: Level, code: &'static str, span: Option<Range<usize>>, title: String) -> Self {
        Diagnostic { level, code, file: File::default(), span, title, label: String::new(), help: None, fix: None }
    }

    /// Sets the text under the caret.
    pub fn label(self, text: impl ToString) -> Self {
        Diagnostic { label: text.to_string(), ..self }
    }

    /// Sets the advice. An empty text means that there is none.
    pub fn help(self, text: impl ToString) -> Self {
        Diagnostic { help: Some(text.to_string()).filter(|text| !text.is_empty()), ..self }
    }

    /// Sets the replacement for the marked text.
    pub fn fix(self, text: impl ToString) -> Self {
        Diagnostic { fix: Some(text.to_string()), ..self }
    }

    /// Suggests the entry of `names` that is closest to `misspelt` as the fix, and puts the suggestion before any
    /// existing help.
    pub fn suggest_closest<'a>(self, misspelt: &str, names: impl Iterator<Item = &'a str>) -> Self {
        let Some(name) = closest_match(misspelt, names) else { return self };
        let old_help = self.help.as_ref().map_or(String::new(), |help| format!(" ({help})"));
        self.help(format!("did you mean `{name}`?{old_help}")).fix(name)
    }

    /// Suggests the name that is closest to `unknown`, or lists all valid names if none is close.
    pub fn suggest_name(self, unknown: &str, names: &[&str]) -> Self {
        match closest_match(unknown, names.iter().copied()) {
            Some(name) => self.help(format!("did you mean `{name}`?")).fix(name),
            None => self.help(format!("valid names: {}", names.join(", "))),
        }
    }

    /// Returns the same diagnostic for `file`.
    pub fn in_file<Other>(self, file: Other) -> Diagnostic<Other> {
        let Diagnostic { level, code, file: _, span, title, label, help, fix } = self;
        Diagnostic { level, code, file, span, title, label, help, fix }
    }

    /// Returns the marked bytes, which are `0..0` for the file as a whole.
    pub fn range(&self) -> Range<usize> {
        self.span.clone().unwrap_or_default()
    }

    /// Returns the advice, or an empty text.
    pub fn advice(&self) -> &str {
        self.help.as_deref().unwrap_or_default()
    }

    /// Returns true if this is a warning that allows the daemon to start, but blocks changes to resources.crm until its
    /// cause has been fixed.
    pub fn blocks_changes(&self) -> bool {
        self.level == Level::Warning && allows_start(self.code)
    }
}
