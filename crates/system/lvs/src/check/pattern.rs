//! The patterns that a response must match. They are regular expressions in Perl's syntax, because ldirectord is
//! written in Perl.

use anyhow::{Result, anyhow};
use hearth_agents::http::BodyExcerpt;
use regex_lite::{Error, Regex};

/// The equivalent of Perl's `$`: the end of the text, or a newline just before it.
const END_ANCHOR: &str = r"(?:\n?\z)";

/// Returns the reason why `pattern` is not a valid regular expression, or `None` if it is valid.
pub fn pattern_error(pattern: &str) -> Option<String> {
    compile_perl_regex(pattern).err().map(|error| error.to_string())
}

/// A compiled pattern.
pub(super) struct ResponsePattern {
    source: String,
    /// `None` for plain text, which a substring search finds much faster.
    regex: Option<Regex>,
}

impl ResponsePattern {
    pub(super) fn new(source: &str) -> Result<ResponsePattern> {
        let is_plain = !source.contains(|character| r"\.+*?()|[]{}^$".contains(character));
        let regex = (!is_plain).then(|| compile_perl_regex(source)).transpose()?;
        Ok(ResponsePattern { source: source.to_owned(), regex })
    }

    /// Returns the reason that is reported when a response does not match `source`.
    pub(super) fn mismatch_message(source: &str) -> anyhow::Error {
        anyhow!("the response does not match `{source}`")
    }

    /// Fails unless the complete response matches.
    pub(super) fn require_match(&self, response: &[u8]) -> Result<()> {
        if self.matches_response(response) { Ok(()) } else { Err(ResponsePattern::mismatch_message(&self.source)) }
    }

    /// Returns true if the complete response matches.
    pub(super) fn matches_response(&self, response: &[u8]) -> bool {
        self.is_match_at(&String::from_utf8_lossy(response), 0)
    }

    /// Returns true if part of a response matches. `^` and `$` do not match where the response was merely cut.
    pub(super) fn matches_excerpt(&self, excerpt: &BodyExcerpt) -> bool {
        let text = String::from_utf8_lossy(&excerpt.bytes);
        let start = if excerpt.is_start { 0 } else { text.chars().next().map_or(0, char::len_utf8) };
        self.is_match_at(&text, start) && (excerpt.is_end || self.is_match_at(&format!("{text}_"), start))
    }

    fn is_match_at(&self, text: &str, start: usize) -> bool {
        self.regex.as_ref().map_or_else(|| text.contains(&self.source), |regex| regex.is_match_at(text, start))
    }
}

/// Compiles a pattern, after rewriting the constructs that Perl and `regex_lite` interpret differently.
fn compile_perl_regex(pattern: &str) -> Result<Regex, Error> {
    let end = if is_multiline(pattern) { "$" } else { END_ANCHOR };
    let (mut text, mut remaining, mut in_class) = (String::new(), pattern, false);
    while let Some(character) = remaining.chars().next() {
        let after = &remaining[character.len_utf8()..];
        let (consumed, replacement) = match character {
            '\\' => translate_escape(remaining),
            '[' if in_class => match after.find(":]").filter(|_| after.starts_with(':')) {
                Some(end) => (end + 3, &remaining[..end + 3]),
                None => (1, r"\["),
            },
            '[' => {
                // A `]` at the start of a class is a literal character.
                let prefix_len = 1 + usize::from(after.starts_with('^'));
                let prefix_len = prefix_len + usize::from(remaining[prefix_len..].starts_with(']'));
                (prefix_len, &remaining[..prefix_len])
            }
            '&' => (1, r"\&"),
            '~' => (1, r"\~"),
            '$' if !in_class => (1, end),
            '{' if !in_class && !is_repetition(after) => (1, r"\{"),
            _ => (character.len_utf8(), &remaining[..character.len_utf8()]),
        };
        in_class = if in_class { character != ']' } else { character == '[' };
        text += replacement;
        remaining = &remaining[consumed..];
    }
    Regex::new(&text)
}

/// Translates the escape sequence at the start of `remaining`. Returns its length and its replacement.
fn translate_escape(remaining: &str) -> (usize, &str) {
    let Some(character) = remaining[1..].chars().next() else { return (1, remaining) };
    match character {
        // `regex_lite` would read these as word boundaries.
        '<' => (2, "<"),
        '>' => (2, ">"),
        'Z' => (2, END_ANCHOR),
        _ => {
            let braced = remaining[2..].starts_with('{') && matches!(character, 'x' | 'b');
            let end = remaining.find('}').filter(|_| braced).map_or(1 + character.len_utf8(), |end| end + 1);
            (end, &remaining[..end])
        }
    }
}

/// Returns true if the text after a `{` is a repetition count, such as `3}`, `3,}` or `3,5}`. Otherwise the `{` is a
/// literal.
fn is_repetition(after: &str) -> bool {
    let Some((inside, _)) = after.split_once('}') else { return false };
    let (min, max) = inside.split_once(',').unwrap_or((inside, ""));
    !min.is_empty() && (min.to_owned() + max).bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns true if the pattern has the flag `(?m)`, with which `^` and `$` match at every line.
fn is_multiline(pattern: &str) -> bool {
    let has_multiline_flag =
        |part: &str| part.split([')', ':', '-', '<', '=', '!']).next().is_some_and(|names| names.contains('m'));
    pattern.split("(?").skip(1).any(has_multiline_flag)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matches(response: &[u8], pattern: &str) -> Result<()> {
        ResponsePattern::new(pattern)?.require_match(response)
    }

    #[test]
    fn anchors_do_not_match_where_a_page_was_cut() {
        let is_in = |pattern, is_start, is_end| {
            ResponsePattern::new(pattern).unwrap().matches_excerpt(&BodyExcerpt {
                bytes: b"up or down".into(),
                is_start,
                is_end,
            })
        };
        assert!(is_in("^up", true, false) && !is_in("^up", false, true));
        assert!(is_in("down$", false, true) && !is_in("down$", true, false));
        assert!(is_in("o.*n", false, false) && !is_in("down.", true, false));
    }

    /// Harm: a page that passes ldirectord's check takes every real server out of service.
    #[test]
    fn patterns_match_as_they_do_in_perl() {
        for (pattern, response) in [
            ("OK$", "OK\n"),
            ("^OK$", "OK"),
            ("^OK\\Z", "OK\n"),
            ("(?im)^ok$", "first\nOK\nlast"),
            ("{\"status\":\"UP\"}", "{\"status\":\"UP\"}\n"),
            ("\\{ok\\}", "{ok}"),
            ("\\<title\\>Shop", "<title>Shop</title>"),
            ("o{2}k{1,}[{$&&]", "ook&"),
            ("[]x[]y[^]]", "[yz"),
            ("[[:digit:]$]{2}\\x{41}", "7$A"),
            ("Mü[ü~~]ler", "Müüler"),
        ] {
            matches(response.as_bytes(), pattern).expect(pattern);
        }
        for (pattern, response) in [("OK$", "OK\nnot"), ("^OK$", "OK\n\n"), ("a{2}", "a{2}"), ("x", "y")] {
            assert!(matches(response.as_bytes(), pattern).is_err(), "{pattern}");
        }
        assert!(super::pattern_error("(?!bad)").is_some());
    }
}
