//! Lines of ha.cf that begin with no directive, or hold a sign of another kind of file: what was meant.

use super::names::DIRECTIVES;
use super::{Reader, canonical};
use crate::Complaint;
use crate::lex::Word;
use crate::report::error;
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::String;
use hearth_types::NodeName;

/// What begins a comment elsewhere.
const COMMENTS: [&str; 4] = ["//", "--", ";", "/*"];
/// Files that are taken for ha.cf, and how their lines begin.
const OTHERS: [(&str, &[&str]); 4] = [
    ("authkeys", &["auth", "1", "2", "3"]),
    ("corosync.conf", &["totem", "nodelist", "quorum", "logging"]),
    ("keepalived.conf", &["vrrp_instance", "global_defs", "vrrp_script", "virtual_server"]),
    ("ldirectord.cf", &["virtual", "checktimeout", "checkinterval", "quiescent"]),
];

/// Whether another file begins so.
pub(super) fn begins_another(word: &str) -> bool {
    OTHERS.iter().any(|(_, names)| names.contains(&word))
}

/// The complaint about a sign that begins a comment elsewhere, or ends a value; none: there is none.
pub(super) fn sign(words: &[Word<'_>]) -> Option<Complaint> {
    let is_comment = |word: &&Word<'_>| COMMENTS.contains(&word.text) || word.text.starts_with("//");
    if let Some(word) = words.iter().find(is_comment) {
        let wrong =
            error("comment-sign", word.span.clone(), format!("`{}` does not begin a comment in this file", word.text));
        return Some(wrong.help("write `#`"));
    }
    let name = canonical(words[0].text)?;
    // Of names of machines and interfaces each is complained about by itself.
    let last = words.last().filter(|word| words.len() > 1 && word.text.ends_with(';'))?;
    if matches!(name, "node" | "witness" | "bcast" | "udp") {
        return None;
    }
    let bare = last.text.trim_end_matches(';');
    let wrong =
        error("trailing-sign", last.span.clone(), format!("lines in ha.cf must not end with `;`: `{}`", last.text));
    Some(wrong.help(format!("write: {bare}")).fix(bare))
}

impl Reader<'_> {
    /// The complaint about a line that begins with no directive, but with what somebody made of one; none: it is another
    /// word.
    pub(super) fn torn(&self, written: &Word<'_>, rest: &[Word<'_>]) -> Option<Complaint> {
        // `keep alive 2`, `auto failback on`.
        let next = rest.first()?;
        let joined = ["", "_"].into_iter().find_map(|sign| canonical(&format!("{}{sign}{}", written.text, next.text)));
        if let Some(name) = joined {
            let title = format!("`{} {}` must be written as one word", written.text, next.text);
            let wrong = error("split-directive", written.span.start..next.span.end, title);
            return Some(wrong.help(format!("write: {name}")).fix(name));
        }
        if self.file.cluster.nodes.iter().chain([&self.file.cluster.local]).any(|it| *it == NodeName::new(written.text))
        {
            let wrong = error("unknown-directive", written.span.clone(), format!("`{}` is a node name", written.text));
            return Some(wrong.label("not a directive").help("a node's resources belong in haresources"));
        }
        None
    }

    /// `nodealpha beta`, `stonith_hostalpha ...`.
    pub(super) fn glued_to_node<'a>(&self, written: &'a str) -> Option<(&'static str, &'a str)> {
        let is_local = |value: &&str| !value.is_empty() && NodeName::new(value) == self.file.cluster.local;
        DIRECTIVES.iter().find_map(|name| {
            let begin = written.get(..name.len()).filter(|begin| begin.eq_ignore_ascii_case(name))?;
            written.get(begin.len()..).filter(is_local).map(|value| (*name, value))
        })
    }
}

/// What is said in place of all else where not one line begins with a directive, but with these words.
pub(super) fn another_file<'a>(first: &Word<'_>, begins: impl Iterator<Item = &'a str> + Clone) -> Complaint {
    let is_of = |names: &[&str]| begins.clone().any(|word| names.contains(&word));
    let other = OTHERS.iter().find(|(_, names)| is_of(names)).map(|(file, _)| (*file).to_owned());
    let crm = || begins.clone().all(hearth_crm::is_keyword).then(|| "resources.crm".to_owned());
    let looks = other.or_else(crm).map_or_else(String::new, |file| format!("it looks like {file}; "));
    let wrong = error("another-file", first.span.clone(), "no line of this file begins with a directive of ha.cf");
    wrong.help(format!("{looks}ha.cf needs at least `node NAME NAME` and a heartbeat path such as `bcast eth0`"))
}
