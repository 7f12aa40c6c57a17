//! Detects invisible, corrupted and look-alike characters, which come from text copied from a web page or a document.

use crate::lex::Word;
use crate::report::{Report, error};
use alloc::format;
use alloc::string::String;

/// Returns true if `c` is not displayed at all, not even as a space.
fn is_invisible(c: char) -> bool {
    c.is_control()
        || matches!(c,
            '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{115f}' | '\u{1160}' | '\u{17b4}' | '\u{17b5}' | '\u{180b}'..='\u{180f}'
            | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{2800}' | '\u{3164}'
            | '\u{fe00}'..='\u{fe0f}' | '\u{feff}' | '\u{ffa0}' | '\u{fff9}'..='\u{fffb}' | '\u{e0000}'..='\u{e0fff}')
}

/// Returns the first invisible character in `text`, ignoring whitespace.
pub fn find_invisible(text: &str) -> Option<char> {
    text.chars().find(|c| !c.is_whitespace() && is_invisible(*c))
}

/// Cyrillic and Greek letters that look like Latin ones, each list with its Latin equivalents.
const HOMOGLYPHS: [(&str, &str); 2] =
    [("аеорсухіјѕһԁАВЕКМНОРСТУХІЈЅ", "aeopcyxijshdABEKMHOPCTYXIJS"), ("οανικΑΒΕΖΗΙΚΜΝΟΡΤΥΧ", "oavikABEZHIKMNOPTYX")];

/// Replaces look-alike characters with their ASCII equivalents. Cyrillic and Greek letters are kept in a word that has
/// no Latin letter.
pub(crate) fn to_ascii_lookalikes(word: &str) -> String {
    let is_latin = word.contains(|c: char| c.is_ascii_alphabetic());
    let homoglyph = |c: char| {
        let find =
            |(other, latin): &(&str, &str)| latin.chars().nth(other.chars().position(|candidate| candidate == c)?);
        HOMOGLYPHS.iter().find_map(find).filter(|_| is_latin && !c.is_ascii())
    };
    word.chars().map(|c| homoglyph(c).unwrap_or_else(|| ascii_equivalent(c))).collect()
}

/// Returns the ASCII equivalent of a full-width character, East Asian punctuation or a typographic dash.
fn ascii_equivalent(c: char) -> char {
    match c {
        '\u{ff01}'..='\u{ff5e}' => char::from_u32(u32::from(c) - 0xfee0).unwrap_or(c),
        '\u{3002}' | '\u{ff61}' => '.',
        '\u{3001}' | '\u{ff64}' => ',',
        '\u{2010}'..='\u{2015}' | '\u{2212}' => '-',
        other => other,
    }
}

/// Returns the ASCII character for which a typographic quote, space or sign is easily mistaken.
fn typographic_equivalent(c: char) -> Option<char> {
    match c {
        '\u{2018}'..='\u{201b}' | '\u{b4}' | '\u{2032}' => Some('\''),
        '\u{201c}'..='\u{201f}' | '\u{2033}' => Some('"'),
        '\u{2044}' | '\u{2215}' => Some('/'),
        '\u{2236}' | '\u{a789}' => Some(':'),
        '\u{2024}' => Some('.'),
        _ => (c.is_whitespace() && !c.is_ascii()).then_some(' '),
    }
}

/// Extends a message by the name of the first look-alike or invisible character in it, or else in `subject`, which is the text
/// that the message is about. Without that, a message such as "`–50` is not a weight" seems to be wrong.
pub fn name_odd_character(message: &mut String, subject: &str) {
    let describe = |word: &str| {
        // The prefix makes letters count as look-alikes, which they are only if the whole word then is ASCII.
        let plain = to_ascii_lookalikes(&format!("x{word}"));
        let is_disguised = |c: char| plain.is_ascii() || !c.is_alphabetic();
        word.chars().zip(plain.chars().skip(1)).find_map(|(c, plain)| {
            let code = u32::from(c);
            match typographic_equivalent(c).or((plain != c && is_disguised(c)).then_some(plain)) {
                Some(' ') => Some(format!("it contains U+{code:04X}, which only looks like a space")),
                Some(plain) => Some(format!("`{c}` is U+{code:04X}, which only looks like `{plain}`")),
                None if c == char::REPLACEMENT_CHARACTER => Some("it is not valid UTF-8".into()),
                None => (is_invisible(c) && !c.is_whitespace())
                    .then(|| format!("it contains the invisible character U+{code:04X}")),
            }
        })
    };

    let is_named = ["U+", "UTF-8"].iter().any(|part| message.contains(part));
    let words = message.split([' ', '`']).chain(subject.split(' '));
    if let Some(note) =
        words.filter(|word| !is_named && !word.bytes().all(|byte| byte.is_ascii_graphic())).find_map(describe)
    {
        *message = format!("{message} ({note})");
    }
}

/// Reports the first word with characters that only look like ASCII. Returns true if there is one.
pub(crate) fn report_lookalikes(words: &[Word<'_>], report: &mut Report) -> bool {
    let plain = |word: &Word<'_>| Some(to_ascii_lookalikes(word.text)).filter(|plain| plain != word.text);
    let Some((word, suggestion)) = words.iter().find_map(|word| Some((word, plain(word)?))) else { return false };
    let title = format!("`{}` contains characters that only look like ASCII", word.text);
    let diagnostic =
        error("lookalike", word.span.clone(), title).label("from another keyboard layout or a word processor");
    report.push(diagnostic.help(format!("write: {suggestion}")).fix(suggestion));
    true
}

/// Reports words with invalid UTF-8 or invisible characters, and returns true if there are any. The message does not
/// quote the word, which may be a secret.
pub(crate) fn report_unreadable(words: &[Word<'_>], report: &mut Report) -> bool {
    let mut found = false;
    for word in words.iter().filter(|word| !word.text.bytes().all(|byte| byte.is_ascii_graphic())) {
        let diagnostic = if word.text.contains(char::REPLACEMENT_CHARACTER) {
            let diagnostic = error("not-utf8", word.span.clone(), "this word is not valid UTF-8");
            diagnostic.help("retype it; other encodings are allowed only in comments")
        } else if let Some(c) = find_invisible(word.text) {
            let title = format!("this word contains an invisible character, U+{:04X}", u32::from(c));
            let help = "delete the word and retype it: text copied from a web page or a document often contains \
                such characters";
            error("invisible-character", word.span.clone(), title).help(help)
        } else {
            continue;
        };
        found = true;
        report.push(diagnostic);
    }
    found
}
