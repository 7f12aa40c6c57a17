//! keepalived's rules for comments, braces, words and numbers within one line.

use std::iter::Peekable;
use std::str::Chars;

/// Removes the comment, which begins at any `#` or `!` that is neither escaped nor in double quotes. A backslash at the
/// end of the line is kept, because it continues a variable.
pub(super) fn strip_comment(line: &str) -> String {
    let (mut text, mut chars, mut is_quoted) = (String::new(), line.chars(), false);
    while let Some(ch) = chars.next() {
        match ch {
            '#' | '!' if !is_quoted => {
                text.extend(line.ends_with('\\').then_some('\\'));
                break;
            }
            '\\' => {
                let next = chars.next();
                text.extend((is_quoted || !matches!(next, Some('#' | '!'))).then_some('\\'));
                text.extend(next);
            }
            _ => {
                is_quoted ^= ch == '"';
                text.push(ch);
            }
        }
    }
    text.trim_ascii().to_owned()
}

/// Splits a line so that each brace outside of double quotes is a line of its own.
pub(super) fn split_at_braces(line: &str) -> Vec<&str> {
    let (mut parts, mut start, mut is_quoted) = (Vec::new(), 0, false);
    for (index, ch) in line.char_indices() {
        is_quoted ^= ch == '"';
        if !is_quoted && matches!(ch, '{' | '}') {
            parts.extend([&line[start..index], &line[index..=index]]);
            start = index + 1;
        }
    }
    parts.push(&line[start..]);
    parts.into_iter().map(str::trim_ascii).filter(|part| !part.is_empty()).collect()
}

/// Splits an ordinary statement into words. Only double quotes are special, and an unmatched one ends the statement.
pub(super) fn split_words(line: &str) -> Vec<String> {
    let parts: Vec<&str> = line.split('"').collect();
    let mut words = Vec::new();
    for (index, part) in parts.iter().enumerate() {
        if index % 2 == 0 {
            words.extend(part.split_ascii_whitespace().map(str::to_owned));
        } else if index + 1 < parts.len() {
            words.push((*part).to_owned());
        }
    }
    words
}

/// Splits a statement that names a program, or the command within it. Both kinds of quotes group words, and a backslash
/// escapes within either. Nothing else is special. Returns `None` for an unmatched quote or a final backslash.
pub(super) fn split_command(line: &str) -> Option<Vec<String>> {
    let (mut words, mut chars) = (Vec::new(), line.chars().peekable());
    let (mut word, mut quote): (Option<String>, Option<char>) = (None, None);
    while let Some(ch) = chars.next() {
        match ch {
            '\\' => word.get_or_insert_default().push(read_escape(&mut chars)?),
            _ if quote == Some(ch) => quote = None,
            '"' | '\'' if quote.is_none() => {
                quote = Some(ch);
                word.get_or_insert_default();
            }
            _ if quote.is_none() && ch.is_ascii_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(ch),
        }
    }
    words.extend(word);
    quote.is_none().then_some(words)
}

/// Reads the characters after a backslash, and returns the one that they stand for.
fn read_escape(chars: &mut Peekable<Chars<'_>>) -> Option<char> {
    let read_code = |chars: &mut Peekable<Chars<'_>>, first: u32, radix: u32, max_digits: usize| {
        let digits = std::iter::from_fn(|| chars.next_if(|ch| ch.is_digit(radix))?.to_digit(radix)).take(max_digits);
        char::from_u32(digits.fold(first, |code, digit| (code * radix + digit) & 0xff))
    };
    match chars.next()? {
        'x' if chars.peek().is_some_and(char::is_ascii_hexdigit) => read_code(chars, 0, 16, usize::MAX),
        digit @ '0'..='7' => read_code(chars, digit.to_digit(8)?, 8, 2),
        'c' if chars.peek().is_some() => char::from_u32(u32::from(chars.next()?) & 0x1f),
        other => {
            let controls = "abEfnrtv".chars().zip("\x07\x08\x1b\x0c\n\r\t\x0b".chars());
            Some(controls.into_iter().find(|(name, _)| *name == other).map_or(other, |(_, control)| control))
        }
    }
}

/// Parses the number at the start of a word. For the settings of a check, keepalived ignores what follows, as in `2s`.
pub(super) fn leading_number<T: std::str::FromStr>(word: &str) -> Option<T> {
    let length = word.find(|ch: char| !ch.is_ascii_digit() && !"+-.".contains(ch)).unwrap_or(word.len());
    word[..length].parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comment_begins_anywhere_outside_of_double_quotes() {
        assert_eq!(strip_comment("  priority 90# backup\r"), "priority 90");
        assert_eq!(strip_comment(r#"script "test ! -e #1" ! off"#), r#"script "test ! -e #1""#);
        assert_eq!(strip_comment("script 'test ! -e x'"), "script 'test");
        assert_eq!(strip_comment(r"auth_pass a\#b"), "auth_pass a#b");
    }

    #[test]
    fn braces_and_double_quotes_separate_words() {
        assert_eq!(split_at_braces(r#"group{ "a{" b}}"#), ["group", "{", r#""a{" b"#, "}", "}"]);
        assert_eq!(split_words(r#"a"b c"'d e' f; "open"#), ["a", "b c", "'d", "e'", "f;"]);
    }

    #[test]
    fn a_command_has_quotes_and_escapes_but_no_shell_syntax() {
        let words = split_command(r#"/bin/x a'b c'd "" $HOME|& \x41\101\t '\''"#).unwrap();
        assert_eq!(words, ["/bin/x", "ab cd", "", "$HOME|&", "AA\t", "'"]);
        assert_eq!(split_command("echo 'open"), None);
    }
}
