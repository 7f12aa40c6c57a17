//! Explains common mistakes in ha.cf: lines that begin with no directive, and syntax from other file formats.

use super::directives::{DIRECTIVES, canonical_directive};
use super::reader::HaCfReader;
use crate::Diagnostic;
use crate::lex::Word;
use crate::report::error;
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::String;
use hearth_types::NodeName;

/// The comment markers of other file formats.
const OTHER_COMMENT_MARKERS: [&str; 4] = ["//", "--", ";", "/*"];
/// Files that are mistaken for ha.cf, each with the words that its lines begin with.
const OTHER_FILES: [(&str, &[&str]); 4] = [
    ("authkeys", &["auth", "1", "2", "3"]),
    ("corosync.conf", &["totem", "nodelist", "quorum", "logging"]),
    ("keepalived.conf", &["vrrp_instance", "global_defs", "vrrp_script", "virtual_server"]),
    ("ldirectord.cf", &["virtual", "checktimeout", "checkinterval", "quiescent"]),
];

/// Returns true if `word` typically begins another kind of file.
pub(super) fn begins_other_file(word: &str) -> bool {
    OTHER_FILES.iter().any(|(_, names)| names.contains(&word))
}

/// Returns an error if the line has the comment marker of another file format, or ends with `;`.
pub(super) fn check_stray_punctuation(words: &[Word<'_>]) -> Option<Diagnostic> {
    let is_comment = |word: &&Word<'_>| OTHER_COMMENT_MARKERS.contains(&word.text) || word.text.starts_with("//");
    if let Some(word) = words.iter().find(is_comment) {
        let diagnostic =
            error("comment-sign", word.span.clone(), format!("`{}` does not begin a comment in this file", word.text));
        return Some(diagnostic.help("write `#`"));
    }

    let name = canonical_directive(words[0].text)?;
    // Node names and interface names get their own diagnostics.
    let last = words.last().filter(|word| words.len() > 1 && word.text.ends_with(';'))?;
    if matches!(name, "node" | "witness" | "bcast" | "udp") {
        return None;
    }

    let trimmed = last.text.trim_end_matches(';');
    let diagnostic =
        error("trailing-sign", last.span.clone(), format!("lines in ha.cf must not end with `;`: `{}`", last.text));
    Some(diagnostic.help(format!("write: {trimmed}")).fix(trimmed))
}

impl HaCfReader<'_> {
    /// Returns an error if the line begins with a directive that is split in two, or with a node name.
    pub(super) fn explain_misplaced_word(&self, written: &Word<'_>, rest: &[Word<'_>]) -> Option<Diagnostic> {
        // Examples: `keep alive 2`, `auto failback on`.
        let next = rest.first()?;
        let joined = ["", "_"]
            .into_iter()
            .find_map(|separator| canonical_directive(&format!("{}{separator}{}", written.text, next.text)));
        if let Some(name) = joined {
            let title = format!("`{} {}` must be written as one word", written.text, next.text);
            let diagnostic = error("split-directive", written.span.start..next.span.end, title);
            return Some(diagnostic.help(format!("write: {name}")).fix(name));
        }

        if self
            .file
            .cluster
            .nodes
            .iter()
            .chain([&self.file.cluster.local])
            .any(|node| *node == NodeName::new(written.text))
        {
            let diagnostic =
                error("unknown-directive", written.span.clone(), format!("`{}` is a node name", written.text));
            return Some(diagnostic.label("not a directive").help("a node's resources belong in haresources"));
        }
        None
    }

    /// Splits a directive from the local node's name if the space is missing: `nodealpha beta`, `stonith_hostalpha
    /// ...`.
    pub(super) fn split_glued_node_name<'a>(&self, written: &'a str) -> Option<(&'static str, &'a str)> {
        let is_local = |value: &&str| !value.is_empty() && NodeName::new(value) == self.file.cluster.local;
        DIRECTIVES.iter().map(|directive| directive.name).find_map(|name| {
            let prefix = written.get(..name.len()).filter(|prefix| prefix.eq_ignore_ascii_case(name))?;
            written.get(prefix.len()..).filter(is_local).map(|value| (name, value))
        })
    }
}

/// Returns the single error for a file in which no line begins with a directive. `first_words` has the first word of
/// each line.
pub(super) fn other_file_error<'a>(first: &Word<'_>, first_words: impl Iterator<Item = &'a str> + Clone) -> Diagnostic {
    let has_any = |names: &[&str]| first_words.clone().any(|word| names.contains(&word));
    let other = OTHER_FILES.iter().find(|(_, names)| has_any(names)).map(|(file, _)| (*file).to_owned());
    let crm = || first_words.clone().all(hearth_crm::is_keyword).then(|| "resources.crm".to_owned());
    let guess = other.or_else(crm).map_or_else(String::new, |file| format!("it looks like {file}; "));
    let diagnostic = error("another-file", first.span.clone(), "no line of this file begins with a directive of ha.cf");
    diagnostic.help(format!("{guess}ha.cf needs at least `node NAME NAME` and a heartbeat path such as `bcast eth0`"))
}
