//! Splits text into lines and words, with their byte spans.

use alloc::vec::Vec;
use core::ops::Range;

/// A word and its byte span in the file.
#[derive(Clone, Debug)]
pub(crate) struct Word<'a> {
    pub(crate) text: &'a str,
    pub(crate) span: Range<usize>,
}

impl<'a> Word<'a> {
    /// Returns this word in the spelling of the keyword that it matches case-insensitively, or unchanged if there is
    /// none.
    pub(crate) fn with_canonical_case(&self, keywords: &[&'a str]) -> Word<'a> {
        let text = keywords.iter().find(|word| word.eq_ignore_ascii_case(self.text)).copied().unwrap_or(self.text);
        Word { text, span: self.span.clone() }
    }
}

/// Parses a boolean in any spelling that Heartbeat or Pacemaker accepts, ignoring case.
pub fn parse_boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "on" | "yes" | "y" | "1" => Some(true),
        "false" | "off" | "no" | "n" | "0" => Some(false),
        _ => None,
    }
}

/// Returns each line with its byte offset, without the line ending (LF or CRLF).
pub(crate) fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut start = 0;
    text.split_inclusive('\n').map(move |line| {
        let at = start;
        start += line.len();
        (at, line.trim_end_matches(['\n', '\r']))
    })
}

/// Returns the line without its comment.
pub(crate) fn strip_comment(line: &str) -> &str {
    line.split('#').next().unwrap_or("")
}

/// Splits a line that begins at offset `start` into words, at whitespace and optionally at commas.
pub(crate) fn words(line: &str, start: usize, split_at_commas: bool) -> Vec<Word<'_>> {
    let mut offset = 0;
    line.split_inclusive(|c: char| c.is_whitespace() || (split_at_commas && c == ','))
        .filter_map(|piece| {
            let at = start + offset;
            offset += piece.len();
            let text = piece.trim_end_matches(|c: char| c.is_whitespace() || (split_at_commas && c == ','));
            (!text.is_empty()).then(|| Word { text, span: at..at + text.len() })
        })
        .collect()
}

/// Returns the span from the first word to the last, or the span of `fallback` if there are no words.
pub(crate) fn span_of_words(words: &[Word<'_>], fallback: &Word<'_>) -> Range<usize> {
    match (words.first(), words.last()) {
        (Some(first), Some(last)) => first.span.start..last.span.end,
        _ => fallback.span.clone(),
    }
}

/// Returns the 1-based line and column of a byte offset.
pub(crate) fn line_and_column(text: &str, offset: usize) -> (usize, usize) {
    let before = text.get(..offset).unwrap_or("");
    let line = before.matches('\n').count() + 1;
    (line, before.rsplit('\n').next().unwrap_or("").chars().count() + 1)
}

/// The punctuation that operators mistakenly put around and between words.
pub(crate) const STRAY_PUNCTUATION: [char; 4] = ['"', '\'', ',', ';'];
