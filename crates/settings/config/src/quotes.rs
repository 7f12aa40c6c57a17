//! Handles quoted words and values.

use crate::lex::Word;
use alloc::string::String;
use alloc::vec::Vec;

/// The quotation marks that operators and word processors use.
const QUOTE_CHARS: [char; 14] = ['"', '\'', '`', '´', '“', '”', '„', '‟', '‘', '’', '‚', '‛', '«', '»'];

/// Returns the word without its surrounding quotes, or `None` if it does not begin with a quote.
pub(crate) fn strip_quotes(word: &str) -> Option<&str> {
    word.starts_with(QUOTE_CHARS).then(|| word.trim_matches(QUOTE_CHARS))
}

/// Returns the content of a value that may be quoted.
///
/// Returns `None` if the quote is not closed, if text follows the closing quote, or if the quotes are typographic.
pub(crate) fn parse_quoted_value(value: &str) -> Option<String> {
    let quote = match value.chars().next() {
        Some(quote @ ('"' | '\'')) => quote,
        Some(quote) if QUOTE_CHARS.contains(&quote) => return None,
        _ => return Some(value.into()),
    };

    let (mut text, mut chars) = (String::new(), value[1..].chars().peekable());
    while let Some(c) = chars.next() {
        match c {
            '\\' if quote == '"' && chars.peek().is_some_and(|next| matches!(next, '"' | '\\')) => {
                text.extend(chars.next());
            }
            _ if c == quote => return chars.peek().is_none().then_some(text),
            _ => text.push(c),
        }
    }
    None
}

/// Returns the length of the quoted string at the start of `text`, or `None` if there is none or it is not closed.
fn end_of_quotes(text: &str) -> Option<usize> {
    let quote = text.chars().next().filter(|quote| matches!(quote, '"' | '\''))?;
    let mut escaped = false;
    for (at, c) in text.char_indices().skip(1) {
        if c == quote && !escaped {
            return Some(at + 1);
        }
        escaped = c == '\\' && quote == '"' && !escaped;
    }
    None
}

/// Splits a line that begins at offset `start` into words, up to its comment.
///
/// A quote at the start of a word or after `=` may enclose spaces and `#`. Anywhere else it is an ordinary character,
/// for example in a password.
pub(crate) fn split_quoted_words(line: &str, start: usize) -> Vec<Word<'_>> {
    let (mut words, mut at) = (Vec::new(), 0);
    while let Some(c) = line[at..].chars().next() {
        if c.is_whitespace() {
            at += c.len_utf8();
            continue;
        }
        if c == '#' {
            break;
        }
        let end = at + end_of_word(&line[at..]);
        words.push(Word { text: &line[at..end], span: start + at..start + end });
        at = end;
    }
    words
}

fn end_of_word(text: &str) -> usize {
    let (mut at, mut may_open) = (0, true);
    while let Some(c) = text[at..].chars().next() {
        if c.is_whitespace() || c == '#' {
            break;
        }
        match end_of_quotes(&text[at..]).filter(|_| may_open) {
            Some(length) => at += length,
            None => at += c.len_utf8(),
        }
        may_open = c == '=';
    }
    at
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_value_is_the_text_between_the_quotes() {
        let cases = [
            ("geheim", Some("geheim")),
            ("\"geheim\"", Some("geheim")),
            ("'a \"b\" #c'", Some("a \"b\" #c")),
            (r#""a\"b\\c\d""#, Some(r#"a"b\c\d"#)),
            ("it's", Some("it's")),
            ("\"open", None),
            ("\"a\"b", None),
            ("“word”", None),
            ("", Some("")),
        ];
        for (value, expected) in cases {
            assert_eq!(parse_quoted_value(value).as_deref(), expected, "{value}");
        }
    }

    #[test]
    fn quotes_protect_spaces_and_hashes_only_at_the_start_of_a_value() {
        let line = "x a=\"b c#d\" it's e=f'g h=\"i j # k";
        let found: Vec<&str> = split_quoted_words(line, 0).iter().map(|word| word.text).collect();
        assert_eq!(found, ["x", "a=\"b c#d\"", "it's", "e=f'g", "h=\"i", "j"]);
        assert!(
            split_quoted_words(line, 7).iter().all(|word| &line[word.span.start - 7..word.span.end - 7] == word.text)
        );
    }
}
