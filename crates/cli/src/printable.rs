//! Removes the characters that could control a terminal.

use std::borrow::Cow;

/// Without control characters: agents' output and peers' words must not steer a terminal.
pub(crate) fn clean(text: &str) -> Cow<'_, str> {
    let harmless =
        |c: char| c == '\t' || !(c.is_control() || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}'));
    if text.chars().all(harmless) {
        return Cow::Borrowed(text);
    }
    Cow::Owned(text.chars().map(|c| if harmless(c) { c } else { ' ' }).collect())
}

/// The same for text of several lines, which stay lines.
pub(crate) fn clean_lines(text: &str) -> String {
    text.trim_end().lines().map(clean).collect::<Vec<_>>().join("\n")
}
