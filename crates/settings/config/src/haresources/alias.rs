//! `name::ALIAS`: a name for the group of a line.

use super::ResourceReader;
use crate::lex::Word;
use crate::report::error;
use alloc::borrow::ToOwned;
use alloc::format;
use hearth_types::{GroupId, GroupSpec, NodeName};

const ALIAS_KEYWORD: &str = "name";
const MAX_ALIAS_LEN: usize = 63;
/// Words that commands accept in place of a group.
const RESERVED_ALIASES: [&str; 3] = ["all", "local", "foreign"];

impl ResourceReader<'_> {
    /// Returns true if a word names its group. A site's own script called `name` is still a resource.
    pub(super) fn is_alias(&self, word: &Word<'_>) -> bool {
        word.text.split_once("::").is_some_and(|(agent, _)| agent == ALIAS_KEYWORD)
            && self.script(ALIAS_KEYWORD).is_none()
    }

    /// Records the alias that these words give to a group, or reports why it is invalid.
    pub(super) fn add_alias(&mut self, group: &GroupId, words: &[Word<'_>]) {
        let Some((word, extra)) = words.split_first() else { return };
        let name = &word.text[ALIAS_KEYWORD.len() + 2..];
        let is_valid = name.starts_with(|c: char| c.is_ascii_alphabetic())
            && name.len() <= MAX_ALIAS_LEN
            && name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.'));
        let is_taken = RESERVED_ALIASES.iter().any(|word| word.eq_ignore_ascii_case(name))
            || self.nodes.all.contains(&NodeName::new(name))
            || self.aliases.iter().any(|(_, other, _)| other.eq_ignore_ascii_case(name));

        let diagnostic = match extra.first() {
            Some(second) => {
                error("bad-name", second.span.clone(), "this group already has a name").help("remove one of the two")
            }
            None if !is_valid => {
                error("bad-name", word.span.clone(), format!("`{name}` cannot be the name of a group")).help(format!(
                    "begin with a letter, and use at most {MAX_ALIAS_LEN} letters, digits, `-`, `_` and `.`"
                ))
            }
            None if is_taken => name_in_use_error(name, word.span.clone()),
            None => return self.aliases.push((group.clone(), name.to_owned(), word.span.clone())),
        };
        self.report.push(diagnostic);
    }

    /// Reports aliases that are also the id of a resource in another group.
    pub(super) fn check_aliases(&mut self, groups: &[GroupSpec]) {
        for (id, name, span) in &self.aliases {
            let is_resource = self.id_counts.contains_key(name);
            let is_in_same_group = || {
                groups
                    .iter()
                    .any(|group| group.id == *id && group.resources.iter().any(|spec| spec.id.as_str() == name))
            };
            if is_resource && !is_in_same_group() {
                self.report.push(name_in_use_error(name, span.clone()));
            }
        }
    }
}

fn name_in_use_error(name: &str, span: core::ops::Range<usize>) -> crate::Diagnostic {
    error("bad-name", span, format!("the name `{name}` is already in use"))
        .help("choose one that no node, resource or other group has, and that is not all, local or foreign")
}
