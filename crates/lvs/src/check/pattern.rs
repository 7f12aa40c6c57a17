//! What an answer must have: regular expressions as Perl reads them, because ldirectord is written in it.

use super::Verdict;
use hearth_agents::http::Excerpt;
use regex_lite::{Error, Regex};

/// The end, or the line end before it.
const END: &str = r"(?:\n?\z)";

/// Why `pattern` is no regular expression, if it is none.
pub fn pattern_fault(pattern: &str) -> Option<String> {
    regex(pattern).err().map(|error| error.to_string())
}

/// A compiled pattern.
pub(super) struct Pattern {
    source: String,
    /// `None` for plain text, which a substring search finds much faster.
    regex: Option<Regex>,
}

impl Pattern {
    pub(super) fn new(source: &str) -> Result<Pattern, String> {
        let is_plain = !source.contains(|character| r"\.+*?()|[]{}^$".contains(character));
        let regex = (!is_plain).then(|| regex(source)).transpose().map_err(|error| error.to_string())?;
        Ok(Pattern { source: source.to_owned(), regex })
    }

    /// Returns the reason that is reported when a response does not match `source`.
    pub(super) fn mismatch(source: &str) -> String {
        format!("the response does not match `{source}`")
    }

    /// Fails unless the complete response matches.
    pub(super) fn check(&self, response: &[u8]) -> Verdict {
        if self.is_in(response) { Ok(()) } else { Err(Pattern::mismatch(&self.source)) }
    }

    /// Returns true if the complete response matches.
    pub(super) fn is_in(&self, response: &[u8]) -> bool {
        self.is_match_at(&String::from_utf8_lossy(response), 0)
    }

    /// Returns true if part of a response matches. `^` and `$` do not match where the response was merely cut.
    pub(super) fn is_in_excerpt(&self, excerpt: &Excerpt) -> bool {
        let text = String::from_utf8_lossy(&excerpt.bytes);
        let start = if excerpt.is_start { 0 } else { text.chars().next().map_or(0, char::len_utf8) };
        self.is_match_at(&text, start) && (excerpt.is_end || self.is_match_at(&format!("{text}_"), start))
    }

    fn is_match_at(&self, text: &str, start: usize) -> bool {
        self.regex.as_ref().map_or_else(|| text.contains(&self.source), |regex| regex.is_match_at(text, start))
    }
}

/// Writes out what Perl takes for more, or for less, than the crate does.
fn regex(pattern: &str) -> Result<Regex, Error> {
    let end = if is_by_line(pattern) { "$" } else { END };
    let (mut text, mut rest, mut in_class) = (String::new(), pattern, false);
    while let Some(letter) = rest.chars().next() {
        let after = &rest[letter.len_utf8()..];
        let (taken, meant) = match letter {
            '\\' => escaped(rest),
            '[' if in_class => match after.find(":]").filter(|_| after.starts_with(':')) {
                Some(end) => (end + 3, &rest[..end + 3]),
                None => (1, r"\["),
            },
            '[' => {
                // A `]` that comes first is one of its letters.
                let first = 1 + usize::from(after.starts_with('^'));
                let first = first + usize::from(rest[first..].starts_with(']'));
                (first, &rest[..first])
            }
            '&' => (1, r"\&"),
            '~' => (1, r"\~"),
            '$' if !in_class => (1, end),
            '{' if !in_class && !counts(after) => (1, r"\{"),
            _ => (letter.len_utf8(), &rest[..letter.len_utf8()]),
        };
        in_class = if in_class { letter != ']' } else { letter == '[' };
        text += meant;
        rest = &rest[taken..];
    }
    Regex::new(&text)
}

/// What begins with a `\`: how much of the text it is, and what is meant.
fn escaped(rest: &str) -> (usize, &str) {
    let Some(letter) = rest[1..].chars().next() else { return (1, rest) };
    match letter {
        // To the crate these are ends of words.
        '<' => (2, "<"),
        '>' => (2, ">"),
        'Z' => (2, END),
        _ => {
            let braced = rest[2..].starts_with('{') && matches!(letter, 'x' | 'b');
            let end = rest.find('}').filter(|_| braced).map_or(1 + letter.len_utf8(), |end| end + 1);
            (end, &rest[..end])
        }
    }
}

/// Whether it says how often, as `3}`, `3,}` and `3,5}` do: else a `{` stands for itself.
fn counts(after: &str) -> bool {
    let Some((inside, _)) = after.split_once('}') else { return false };
    let (least, most) = inside.split_once(',').unwrap_or((inside, ""));
    !least.is_empty() && (least.to_owned() + most).bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether `^` and `$` are the ends of each line: `(?m)`.
fn is_by_line(pattern: &str) -> bool {
    let flags = |part: &str| part.split([')', ':', '-', '<', '=', '!']).next().is_some_and(|flags| flags.contains('m'));
    pattern.split("(?").skip(1).any(flags)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matches(response: &[u8], pattern: &str) -> Verdict {
        Pattern::new(pattern)?.check(response)
    }

    #[test]
    fn anchors_do_not_match_where_a_page_was_cut() {
        let is_in = |pattern, is_start, is_end| {
            Pattern::new(pattern).unwrap().is_in_excerpt(&Excerpt { bytes: b"up or down".into(), is_start, is_end })
        };
        assert!(is_in("^up", true, false) && !is_in("^up", false, true));
        assert!(is_in("down$", false, true) && !is_in("down$", true, false));
        assert!(is_in("o.*n", false, false) && !is_in("down.", true, false));
    }

    /// Harm: a page that is good to ldirectord put every real server out.
    #[test]
    fn a_pattern_finds_what_perl_finds() {
        for (pattern, answer) in [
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
            assert_eq!(matches(answer.as_bytes(), pattern), Ok(()), "{pattern}");
        }
        for (pattern, answer) in [("OK$", "OK\nnot"), ("^OK$", "OK\n\n"), ("a{2}", "a{2}"), ("x", "y")] {
            assert!(matches(answer.as_bytes(), pattern).is_err(), "{pattern}");
        }
        assert!(super::pattern_fault("(?!bad)").is_some());
    }
}
