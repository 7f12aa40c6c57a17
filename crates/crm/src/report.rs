//! What there is to say about a file, each with its place.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::Range;
pub(crate) use hearth_types::slip::nearest;

/// Complaints of one kind that are told one by one; of the others only the number is.
const SHOWN: usize = 20;

/// The code of a diagnostic about an option or word that Hearth refuses, but can ignore in order to start.
pub const UNSUPPORTED_OPTION: &str = "unsupported-option";
/// The code of a diagnostic about a character that pasting has probably altered.
pub(crate) const PASTED_CHARACTER: &str = "pasted-character";

/// Returns true if a refusal with this code only blocks configuration changes. A node must still start with a file that its
/// cluster is already running, or an upgrade would take the node down.
pub fn allows_start(code: &str) -> bool {
    matches!(code, UNSUPPORTED_OPTION | PASTED_CHARACTER)
}

/// How bad.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Taken; Hearth does it in another way, or something should be known.
    Note,
    /// Accepted, but the cluster behaves differently than under Pacemaker.
    Warning,
    /// Pacemaker takes it and Hearth does not.
    Unsupported,
    /// Wrong for both: what is complained about is left out.
    Error,
}

impl Level {
    /// The word for it.
    pub fn name(self) -> &'static str {
        match self {
            Level::Note => "note",
            Level::Warning => "warning",
            Level::Unsupported => "unsupported",
            Level::Error => "error",
        }
    }
}

/// One complaint with its place and the way out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Complaint {
    /// How bad.
    pub level: Level,
    /// Stable short name.
    pub code: &'static str,
    /// Byte range in the file.
    pub at: Range<usize>,
    /// What is wrong, one line.
    pub title: String,
    /// The way out; empty for a note that needs none.
    pub help: String,
}

/// Complaints while they are collected.
#[derive(Default)]
pub(crate) struct Report {
    all: Vec<Complaint>,
    kinds: BTreeMap<&'static str, (usize, Option<Complaint>)>,
    /// The subjects of the notes about options that have no effect.
    pub(crate) noted: BTreeSet<(&'static str, &'static str)>,
}

impl Report {
    pub(crate) fn push(
        &mut self,
        level: Level,
        code: &'static str,
        at: &Range<usize>,
        title: impl ToString,
        help: &str,
    ) {
        let (count, more) = self.kinds.entry(code).or_default();
        *count += 1;
        if *count <= SHOWN || more.is_none() {
            let (title, help) = (title.to_string(), help.to_string());
            let complaint = Complaint { level, code, at: at.clone(), title, help };
            if *count <= SHOWN { self.all.push(complaint) } else { *more = Some(complaint) }
        }
    }

    pub(crate) fn error(&mut self, code: &'static str, at: &Range<usize>, title: impl ToString, help: &str) {
        self.push(Level::Error, code, at, title, help);
    }

    pub(crate) fn unsupported(&mut self, code: &'static str, at: &Range<usize>, title: impl ToString, help: &str) {
        self.push(Level::Unsupported, code, at, title, help);
    }

    pub(crate) fn note(&mut self, code: &'static str, at: &Range<usize>, title: impl ToString, help: &str) {
        self.push(Level::Note, code, at, title, help);
    }

    /// Reports that an option has no effect, once for each `subject`: the option's name and its note. The table limits
    /// the number of these notes, so all of them are shown.
    pub(crate) fn no_effect(
        &mut self,
        level: Level,
        subject: (&'static str, &'static str),
        at: &Range<usize>,
        title: String,
    ) {
        if self.noted.insert(subject) {
            self.all.push(Complaint { level, code: "no-effect", at: at.clone(), title, help: String::new() });
        }
    }

    /// Whether one more of that kind is only counted, so that wording it can be saved.
    pub(crate) fn counts(&mut self, code: &'static str) -> bool {
        match self.kinds.get_mut(code) {
            Some((count, Some(_))) => {
                *count += 1;
                true
            }
            _ => false,
        }
    }

    /// Everything in file order, the worst first where two stand at one place.
    pub(crate) fn finish(mut self) -> Vec<Complaint> {
        for (code, (count, more)) in self.kinds {
            let Some(mut last) = more else { continue };
            last.title = format!("{} more diagnostics like the previous ones (`{code}`)", count - SHOWN);
            last.help = "fix those that are shown, and try again".to_string();
            self.all.push(last);
        }
        self.all.sort_by_key(|complaint| (complaint.at.start, core::cmp::Reverse(complaint.level)));
        self.all
    }
}

/// Finds lines and columns of offsets in one text, each in little time.
pub struct Places<'a> {
    text: &'a str,
    lines: Vec<usize>,
}

impl<'a> Places<'a> {
    /// For that text.
    pub fn new(text: &'a str) -> Self {
        let ends = text.bytes().enumerate().filter(|(_, byte)| *byte == b'\n').map(|(at, _)| at + 1);
        Places { text, lines: core::iter::once(0).chain(ends).collect() }
    }

    /// Line and column, both from 1.
    pub fn of(&self, offset: usize) -> (usize, usize) {
        let line = self.lines.partition_point(|start| *start <= offset).max(1);
        let before = self.text.get(self.lines[line - 1]..offset).unwrap_or("");
        (line, before.chars().count() + 1)
    }
}
