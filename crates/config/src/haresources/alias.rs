//! `name::ALIAS`: a name for the group of a line.

use super::Reader;
use crate::lex::Word;
use crate::report::error;
use alloc::borrow::ToOwned;
use alloc::format;
use hearth_types::{GroupId, GroupSpec, NodeName};

const KEYWORD: &str = "name";
const LONGEST: usize = 63;
/// Words that commands accept in place of a group.
const RESERVED: [&str; 3] = ["all", "local", "foreign"];

impl Reader<'_> {
    /// Returns true if a word names its group. A site's own script called `name` is still a resource.
    pub(super) fn is_alias(&self, word: &Word<'_>) -> bool {
        word.text.split_once("::").is_some_and(|(agent, _)| agent == KEYWORD)
            && self.environment.script(KEYWORD).is_none()
    }

    /// Notes the alias that these words give to a group, or reports why they cannot.
    pub(super) fn add_alias(&mut self, group: &GroupId, words: &[Word<'_>]) {
        let Some((word, more)) = words.split_first() else { return };
        let name = &word.text[KEYWORD.len() + 2..];
        let is_valid = name.starts_with(|c: char| c.is_ascii_alphabetic())
            && name.len() <= LONGEST
            && name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.'));
        let is_taken = RESERVED.iter().any(|word| word.eq_ignore_ascii_case(name))
            || self.nodes.all.contains(&NodeName::new(name))
            || self.aliases.iter().any(|(_, other, _)| other.eq_ignore_ascii_case(name));
        let complaint = match more.first() {
            Some(second) => {
                error("bad-name", second.span.clone(), "this group already has a name").help("remove one of the two")
            }
            None if !is_valid => {
                error("bad-name", word.span.clone(), format!("`{name}` cannot be the name of a group"))
                    .help(format!("begin with a letter, and use at most {LONGEST} letters, digits, `-`, `_` and `.`"))
            }
            None if is_taken => taken(name, word.span.clone()),
            None => return self.aliases.push((group.clone(), name.to_owned(), word.span.clone())),
        };
        self.report.push(complaint);
    }

    /// Reports aliases that are also the id of a resource in another group.
    pub(super) fn check_aliases(&mut self, groups: &[GroupSpec]) {
        for (id, name, span) in &self.aliases {
            let is_resource = self.ids.contains_key(name);
            let is_own =
                || groups.iter().any(|it| it.id == *id && it.resources.iter().any(|it| it.id.as_str() == name));
            if is_resource && !is_own() {
                self.report.push(taken(name, span.clone()));
            }
        }
    }
}

fn taken(name: &str, span: core::ops::Range<usize>) -> crate::Complaint {
    error("bad-name", span, format!("the name `{name}` is already in use"))
        .help("choose one that no node, resource or other group has, and that is not all, local or foreign")
}
