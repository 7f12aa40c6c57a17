//! Validates node names, and recognises stray punctuation around them.

use crate::lex::Word;
use crate::report::error;
use crate::{Diagnostic, quotes};
use alloc::format;
use core::ops::Range;

/// Returns true if a node name cannot contain `c`: punctuation from other file formats, and full-width characters that
/// look like ASCII.
fn is_invalid_char(c: char) -> bool {
    let is_full_width = ('\u{ff01}'..='\u{ff5e}').contains(&c);
    is_full_width || !(c.is_alphanumeric() || ".-_:@+%~".contains(c))
}

/// Returns true if `word` is a valid node name.
pub(crate) fn is_node_name(word: &str) -> bool {
    trim_punctuation(word) == word && !word.contains(is_invalid_char)
}

/// Returns the name without the punctuation around it.
pub(crate) fn trim_punctuation(word: &str) -> &str {
    word.trim_matches(is_invalid_char).trim_end_matches([':', '.'])
}

/// Returns an error if `word` is not a valid node name.
pub(crate) fn check_node_name(word: &Word<'_>) -> Option<Diagnostic> {
    if is_node_name(word.text) {
        return None;
    }

    let trimmed = trim_punctuation(word.text);
    let invalid = word.text.chars().find(|c| is_invalid_char(*c)).or(word.text.chars().last()).unwrap_or(' ');
    let is_quoted = quotes::strip_quotes(word.text).is_some();
    let title = match trimmed.is_empty() {
        true => format!("`{}` is not a valid node name", word.text),
        false => format!("`{}`: a node name cannot contain `{invalid}`", word.text),
    };

    let diagnostic = error("bad-name", word.span.clone(), title);
    Some(match trimmed {
        "" => diagnostic.help("separate node names with spaces: node alpha beta"),
        _ if trimmed.contains(is_invalid_char) => {
            diagnostic.help("write the name as `uname -n` prints it on that node")
        }
        _ if is_quoted => diagnostic.help("write it without quotes").fix(trimmed),
        _ => diagnostic.help("write only the name, as `uname -n` prints it on that node").fix(trimmed),
    })
}

/// Returns the error for `=` or `:` between a directive and its value, which other file formats use.
pub(crate) fn separator_error(directive: &str, span: Range<usize>) -> Diagnostic {
    let title = format!("`{directive}` must be followed by a space, not by `=` or `:`");
    error("equals-sign", span, title).help(format!("write: {directive} VALUE"))
}
