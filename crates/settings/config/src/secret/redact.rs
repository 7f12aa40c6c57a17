//! Copies of the configuration files that may leave the node.

use super::files;
use super::spans::{crm_comments, find_in_definition, mask};
use crate::ha_cf::canonical_directive;
use crate::lex::{Word, lines, words};
use crate::{FileKind, quotes};
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;
use hearth_crm::{is_keyword, split_definitions};

/// Returns a copy of a file that has only recognized statements, with their secrets masked. Line numbers are preserved.
///
/// Comments and unrecognized lines are masked entirely, because no rule can tell which of their words is a password.
pub fn redacted_copy(kind: FileKind, text: &str) -> String {
    let mut spans = files::find_secrets(kind, text);
    spans.extend(super::arguments::find_in_file(kind, text));
    let comments = find_comments(kind, text).into_iter();
    spans.extend(comments.map(|span| span.end - text[span.clone()].trim_start_matches(['#', ' ']).len()..span.end));
    match kind {
        FileKind::HaCf => spans.extend(
            lines(text).flat_map(|(start, line)| find_unknown_directive(&quotes::split_quoted_words(line, start))),
        ),
        FileKind::Crm => spans.extend([files::find_in_crm(text, true), find_crm_redactions(text)].concat()),
        FileKind::Haresources | FileKind::Authkeys => {}
    }

    // A quoted value may continue on the next line.
    let by_line = |span: Range<usize>| {
        lines(&text[span.clone()]).map(move |(at, line)| span.start + at..span.start + at + line.len())
    };
    mask(text, spans.into_iter().flat_map(by_line).collect())
}

/// Finds the comments of a file, each from its `#` to the end of its line.
pub(super) fn find_comments(kind: FileKind, text: &str) -> Vec<Range<usize>> {
    if kind == FileKind::Crm {
        return crm_comments(text, &split_definitions(text));
    }
    let comment = |(start, line): (usize, &str)| {
        let from = match kind {
            FileKind::HaCf => quotes::split_quoted_words(line, 0).last().map_or(0, |word| word.span.end),
            FileKind::Authkeys => words(line, 0, false).iter().find(|word| word.text.starts_with('#'))?.span.start,
            _ => 0,
        };
        Some(start + from + line[from..].find('#')?..start + line.len())
    };
    lines(text).filter_map(comment).collect()
}

/// Returns the span of a line of ha.cf if its directive is unknown.
pub(super) fn find_unknown_directive(words: &[Word<'_>]) -> Option<Range<usize>> {
    let (first, last) = (words.first()?, words.last()?);
    canonical_directive(first.text).is_none().then_some(first.span.start..last.span.end)
}

fn find_crm_redactions(text: &str) -> Vec<Range<usize>> {
    let mut found = Vec::new();
    for definition in split_definitions(text) {
        // Outside of a rule, `#word` is a comment that lacks its space.
        let mut is_unknown = !is_keyword(&definition.tokens[0]);
        let mut in_rule = false;
        for ((word, span), secrets) in
            definition.tokens.iter().zip(definition.ranges).zip(find_in_definition(&definition.tokens))
        {
            in_rule |= word == "rule";
            is_unknown |= word.starts_with('#') && !in_rule;
            if is_unknown {
                found.push(span);
            } else if !secrets.is_empty() {
                let name = text[span.clone()].split_once('=').map_or("", |(name, _)| name);
                let kept = if super::is_identifier(name) { name.len() + 1 } else { 0 };
                found.push(span.start + kept..span.end);
            }
        }
    }
    found
}
