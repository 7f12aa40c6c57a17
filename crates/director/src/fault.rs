//! Complaints about a file of virtual servers, while they are collected.

use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::Range;
use hearth_config::{Level, nearest};

/// Complaints of one kind that are told one by one; the others are counted.
const SHOWN: usize = 20;

/// One complaint with its place and its fix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// How bad.
    pub level: Level,
    /// Stable short name.
    pub code: &'static str,
    /// Byte range in the file.
    pub span: Range<usize>,
    /// What is wrong, one line.
    pub title: String,
    /// What stands under the caret.
    pub label: String,
    /// The way out.
    pub help: String,
    /// Replacement of `span` that would mend it.
    pub fix: Option<String>,
}

impl Fault {
    pub(crate) fn new(level: Level, code: &'static str, span: Range<usize>, title: impl ToString) -> Fault {
        let (title, label, help) = (title.to_string(), String::new(), String::new());
        Fault { level, code, span, title, label, help, fix: None }
    }

    pub(crate) fn error(code: &'static str, span: Range<usize>, title: impl ToString) -> Fault {
        Fault::new(Level::Error, code, span, title)
    }

    pub(crate) fn warning(code: &'static str, span: Range<usize>, title: impl ToString) -> Fault {
        Fault::new(Level::Warning, code, span, title)
    }

    pub(crate) fn note(code: &'static str, span: Range<usize>, title: impl ToString) -> Fault {
        Fault::new(Level::Note, code, span, title)
    }

    pub(crate) fn label(mut self, text: impl ToString) -> Fault {
        self.label = text.to_string();
        self
    }

    pub(crate) fn help(mut self, text: impl ToString) -> Fault {
        self.help = text.to_string();
        self
    }

    pub(crate) fn fix(mut self, text: impl ToString) -> Fault {
        self.fix = Some(text.to_string());
        self
    }

    /// Offers the nearest of some names, else lists them all.
    pub(crate) fn one_of(self, wrong: &str, names: &[&str]) -> Fault {
        match nearest(wrong, names.iter().copied()) {
            Some(name) => self.help(alloc::format!("did you mean `{name}`?")).fix(name),
            None => self.help(alloc::format!("valid names: {}", names.join(", "))),
        }
    }
}

/// All complaints of one file.
#[derive(Default)]
pub(crate) struct Faults {
    all: Vec<Fault>,
    counts: BTreeMap<&'static str, usize>,
}

impl Faults {
    pub(crate) fn push(&mut self, fault: Fault) {
        let count = self.counts.entry(fault.code).or_default();
        *count += 1;
        if *count <= SHOWN {
            self.all.push(fault);
        } else if *count == SHOWN + 1 {
            let title = "there are more diagnostics like the previous ones";
            self.all.push(Fault { title: title.into(), fix: None, ..fault }.help("fix those, and check again"));
        }
    }

    /// Whether one of them is an error.
    pub(crate) fn has_errors(&self) -> bool {
        self.all.iter().any(|fault| fault.level == Level::Error)
    }

    /// All of them, in the order of the file.
    pub(crate) fn finish(mut self) -> Vec<Fault> {
        self.all.sort_by_key(|fault| fault.span.start);
        self.all
    }
}
