//! Removes the characters that could control a terminal.

use std::borrow::Cow;

/// Replaces control characters (except tabs) and bidirectional overrides with spaces, so that text from agents and
/// peers cannot control a terminal.
pub fn sanitize(text: &str) -> Cow<'_, str> {
    let is_harmless =
        |c: char| c == '\t' || !(c.is_control() || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}'));
    if text.chars().all(is_harmless) {
        return Cow::Borrowed(text);
    }
    Cow::Owned(text.chars().map(|c| if is_harmless(c) { c } else { ' ' }).collect())
}

/// Sanitizes text of several lines. Keeps the line breaks, and removes trailing whitespace.
pub fn sanitize_lines(text: &str) -> String {
    text.trim_end().lines().map(sanitize).collect::<Vec<_>>().join("\n")
}
