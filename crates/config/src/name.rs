//! What can be a machine's name, and what only stands beside it.

use crate::lex::Word;
use crate::report::error;
use crate::{Complaint, quotes};
use alloc::format;
use core::ops::Range;

/// Whether no machine has such a letter in its name: punctuation of other kinds of files, and the wide letters of Asian
/// keyboards, which look like the plain ones.
fn is_strange(letter: char) -> bool {
    let wide = ('\u{ff01}'..='\u{ff5e}').contains(&letter);
    wide || !(letter.is_alphanumeric() || ".-_:@+%~".contains(letter))
}

/// Whether a machine can have that name.
pub(crate) fn is_name(word: &str) -> bool {
    core(word) == word && !word.contains(is_strange)
}

/// The name without what stands around it.
pub(crate) fn core(word: &str) -> &str {
    word.trim_matches(is_strange).trim_end_matches([':', '.'])
}

/// The complaint about a word that stands where a machine's name belongs; none: it can be one.
pub(crate) fn no_name(word: &Word<'_>) -> Option<Complaint> {
    if is_name(word.text) {
        return None;
    }
    let meant = core(word.text);
    let strange = word.text.chars().find(|letter| is_strange(*letter)).or(word.text.chars().last()).unwrap_or(' ');
    let quoted = quotes::bare(word.text).is_some();
    let title = match meant.is_empty() {
        true => format!("`{}` is not a valid node name", word.text),
        false => format!("`{}`: a node name cannot contain `{strange}`", word.text),
    };
    let wrong = error("bad-name", word.span.clone(), title);
    Some(match meant {
        "" => wrong.help("separate node names with spaces: node alpha beta"),
        _ if meant.contains(is_strange) => wrong.help("write the name as `uname -n` prints it on that node"),
        _ if quoted => wrong.help("write it without quotes").fix(meant),
        _ => wrong.help("write only the name, as `uname -n` prints it on that node").fix(meant),
    })
}

/// The complaint about `=` or `:` between a directive and its value, as other kinds of files have it.
pub(crate) fn no_sign(directive: &str, span: Range<usize>) -> Complaint {
    let title = format!("`{directive}` must be followed by a space, not by `=` or `:`");
    error("equals-sign", span, title).help(format!("write: {directive} VALUE"))
}
