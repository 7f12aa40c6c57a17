//! Resource patterns of location constraints: POSIX extended regular expressions, as in Pacemaker.

use alloc::format;
use alloc::string::String;
use core::iter::Peekable;
use core::str::Chars;
use regex_automata::nfa::thompson;
use regex_automata::nfa::thompson::pikevm::{Cache, PikeVM};
use regex_automata::util::syntax;

/// The maximum length of a pattern, in bytes.
const MAX_PATTERN_BYTES: usize = 1000;
/// The memory limit for a compiled pattern, in bytes. Nested repetitions such as `(a{99}){99}` multiply its size.
const MAX_COMPILED_BYTES: usize = 256 << 10;

/// A compiled pattern. Matching takes time linear in the length of the text.
pub(super) struct ResourcePattern {
    engine: PikeVM,
    cache: Cache,
    is_negated: bool,
}

impl ResourcePattern {
    /// Compiles a pattern; a leading `!` negates it. Returns `None` if it is invalid or too large.
    pub(super) fn new(text: &str) -> Option<ResourcePattern> {
        if text.len() > MAX_PATTERN_BYTES {
            return None;
        }

        let (is_negated, text) = text.strip_prefix('!').map_or((false, text), |pattern| (true, pattern));
        let engine = PikeVM::builder()
            .syntax(syntax::Config::new().utf8(false))
            .thompson(
                thompson::Config::new()
                    .utf8(false)
                    .which_captures(thompson::WhichCaptures::Implicit)
                    .nfa_size_limit(Some(MAX_COMPILED_BYTES)),
            )
            .build(&translate_posix_pattern(text)?)
            .ok()?;
        Some(ResourcePattern { cache: engine.create_cache(), engine, is_negated })
    }

    /// Returns true if the pattern matches any part of the text.
    pub(super) fn matches(&mut self, text: &str) -> bool {
        self.engine.is_match(&mut self.cache, text) != self.is_negated
    }
}

/// Translates a POSIX pattern into the syntax of `regex-automata`, rewriting the escapes that glibc interprets
/// differently. In glibc, for example, `\d` matches the letter d.
fn translate_posix_pattern(pattern: &str) -> Option<String> {
    let (mut translated, mut chars) = (String::new(), pattern.chars().peekable());
    while let Some(character) = chars.next() {
        match character {
            '\\' => match chars.next()? {
                class @ ('w' | 'W' | 's' | 'S' | 'b' | 'B' | '<' | '>') => translated += &format!("(?-u:\\{class})"),
                // Back-references cannot be matched in linear time.
                '1'..='9' => return None,
                other => translated += &escape_literal(other),
            },
            '[' => translated += &translate_brackets(&mut chars)?,
            other => translated.push(other),
        }
    }
    Some(translated)
}

/// Translates what follows a `[`. Inside POSIX brackets a backslash is an ordinary character, and so is a leading `]`.
fn translate_brackets(chars: &mut Peekable<Chars>) -> Option<String> {
    let negation = if chars.next_if_eq(&'^').is_some() { "^" } else { "" };
    let mut members = String::new();
    loop {
        match (chars.next()?, *chars.peek().unwrap_or(&']')) {
            (']', _) if !members.is_empty() => return Some(format!("[{negation}{members}]")),
            ('[', '.' | '=') => return None,
            ('[', ':') => {
                // A character class such as `[:digit:]` is copied unchanged.
                members.push('[');
                members.extend(chars.take_while(|next| *next != ']'));
                members.push(']');
            }
            ('-', next) if !members.is_empty() && next != ']' => members.push('-'),
            (other, _) => members += &escape_literal(other),
        }
    }
}

fn escape_literal(character: char) -> String {
    format!("\\x{{{:x}}}", u32::from(character))
}
