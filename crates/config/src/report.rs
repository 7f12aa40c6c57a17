//! Complaints while they are collected, and "did you mean".

use crate::{Complaint, FileKind, Level};
use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::Range;
use hearth_types::slip::edits;
pub use hearth_types::slip::nearest;

/// Complaints of one kind that are told one by one; of the others only the number is.
const SHOWN: usize = 20;
/// The same for notes: an old file may have one for each directive.
const NOTES_SHOWN: usize = 100;

/// Kinds that say that a line is none of this file, and how such lines begin. More than [`SHOWN`] of them are one complaint:
/// something else stands there.
const STRANGE: [(&str, &str); 4] = [
    ("unknown-directive", "an unknown directive"),
    ("unknown-node", "a name that is not a node in ha.cf"),
    ("node-missing", "a name that is not a node in ha.cf"),
    ("bad-key-number", "neither `auth` nor a key number"),
];

fn shown(level: Level) -> usize {
    if level == Level::Note { NOTES_SHOWN } else { SHOWN }
}

/// Complaints of one file.
pub(crate) struct Report {
    pub(crate) file: FileKind,
    pub(crate) complaints: Vec<Complaint>,
    /// How many of each kind there are, and the first that is not told.
    kinds: BTreeMap<(FileKind, &'static str), (usize, Option<Complaint>)>,
}

impl Report {
    pub(crate) fn new(file: FileKind) -> Self {
        Report { file, complaints: Vec::new(), kinds: BTreeMap::new() }
    }

    pub(crate) fn push(&mut self, complaint: Complaint) {
        self.push_of(self.file, complaint);
    }

    /// What turned out to be wrong with another file.
    pub(crate) fn push_of(&mut self, file: FileKind, mut complaint: Complaint) {
        complaint.file = file;
        let (count, more) = self.kinds.entry((file, complaint.code)).or_default();
        *count += 1;
        if *count <= shown(complaint.level) {
            self.complaints.push(complaint);
        } else {
            more.get_or_insert(complaint);
        }
    }

    /// Whether one more of that kind is only counted, which it is then: what it would cost to word it can be saved.
    pub(crate) fn counts(&mut self, code: &'static str) -> bool {
        match self.kinds.get_mut(&(self.file, code)) {
            Some((count, Some(_))) => {
                *count += 1;
                true
            }
            _ => false,
        }
    }

    /// Whether all complaints are of that kind, there are some, and none has a way out.
    pub(crate) fn is_all(&self, code: &str) -> bool {
        let mut all = self.complaints.iter();
        !self.complaints.is_empty()
            && !self.is_another_file()
            && all.all(|known| known.code == code && known.fix.is_none())
    }

    /// Says this in place of all of that kind.
    pub(crate) fn replace(&mut self, code: &'static str, complaint: Complaint) {
        self.complaints.retain(|known| known.code != code);
        self.kinds.remove(&(self.file, code));
        self.push(complaint);
    }

    /// Whether something else stands in this file, or in a part of it: what is missed is no news then.
    pub(crate) fn is_another_file(&self) -> bool {
        self.kinds.contains_key(&(self.file, "another-file"))
            || STRANGE.iter().any(|(code, _)| matches!(self.kinds.get(&(self.file, *code)), Some((_, Some(_)))))
    }

    /// Everything that there is to say.
    pub(crate) fn finish(mut self) -> Vec<Complaint> {
        for ((file, code), (count, more)) in self.kinds {
            let Some(mut last) = more else { continue };
            if let Some((_, how)) = STRANGE.iter().find(|(kind, _)| *kind == code) {
                let first = self.complaints.iter().find(|known| known.file == file && known.code == code).cloned();
                self.complaints.retain(|known| known.file != file || known.code != code);
                last = first.unwrap_or(last);
                last.code = "another-file";
                last.title = alloc::format!("{count} lines from here on begin with {how}");
                last.label = "the first of them".into();
                last.help = Some("remove these lines if a log or another file was written into this one".into());
            } else {
                let shown = shown(last.level);
                last.title = alloc::format!("{} more diagnostics like the previous {shown} (`{code}`)", count - shown);
                last.label = "the next of them".into();
                last.help = Some("fix those that are shown, and check again".into());
            }
            last.fix = None;
            self.complaints.push(last);
        }
        self.complaints
    }
}

fn complaint(level: Level, code: &'static str, span: Option<Range<usize>>, title: String) -> Complaint {
    Complaint { level, code, file: FileKind::HaCf, span, title, label: String::new(), help: None, fix: None }
}

pub(crate) fn error(code: &'static str, span: impl Into<Option<Range<usize>>>, title: impl ToString) -> Complaint {
    complaint(Level::Error, code, span.into(), title.to_string())
}

pub(crate) fn warning(code: &'static str, span: impl Into<Option<Range<usize>>>, title: impl ToString) -> Complaint {
    complaint(Level::Warning, code, span.into(), title.to_string())
}

pub(crate) fn note(code: &'static str, span: impl Into<Option<Range<usize>>>, title: impl ToString) -> Complaint {
    complaint(Level::Note, code, span.into(), title.to_string())
}

/// Returns the warning about something that is refused, but with which the daemon must still start.
pub(crate) fn refusal(span: Range<usize>, title: impl ToString) -> Complaint {
    let label = "hearthd starts, but changes to this file are refused until this is fixed";
    warning(hearth_crm::UNSUPPORTED_OPTION, span, title).label(label)
}

impl Complaint {
    /// Returns true if this warning lets the daemon start, but forbids a change of resources.crm that leaves its cause in place.
    pub fn blocks_changes(&self) -> bool {
        self.level == Level::Warning && hearth_crm::allows_start(self.code)
    }

    pub(crate) fn label(mut self, text: impl ToString) -> Self {
        self.label = text.to_string();
        self
    }

    pub(crate) fn help(mut self, text: impl ToString) -> Self {
        self.help = Some(text.to_string());
        self
    }

    pub(crate) fn fix(mut self, text: impl ToString) -> Self {
        self.fix = Some(text.to_string());
        self
    }

    /// Offers the nearest of `names` to `wrong` as the fix of the span, before the help that stands already.
    pub fn nearest<'a>(self, wrong: &str, names: impl Iterator<Item = &'a str>) -> Self {
        match nearest(wrong, names) {
            Some(name) => {
                let more = self.help.as_ref().map_or(String::new(), |help| alloc::format!(" ({help})"));
                self.help(alloc::format!("did you mean `{name}`?{more}")).fix(name)
            }
            None => self,
        }
    }
}

/// The name of the same length and first letter that two letters make of it.
pub(crate) fn similar<'a>(wrong: &str, mut names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    names.find(|name| name.len() == wrong.len() && name.as_bytes()[0] == wrong.as_bytes()[0] && edits(wrong, name) <= 2)
}
