//! Letters that nobody sees, or that did not survive: they come with what is copied from a page or a document.

use crate::lex::Word;
use crate::report::{Report, error};
use alloc::format;
use alloc::string::String;

/// Whether nothing is seen where that letter stands, not even a blank.
fn is_invisible(letter: char) -> bool {
    letter.is_control()
        || matches!(letter,
            '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{115f}' | '\u{1160}' | '\u{17b4}' | '\u{17b5}' | '\u{180b}'..='\u{180f}'
            | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{2800}' | '\u{3164}'
            | '\u{fe00}'..='\u{fe0f}' | '\u{feff}' | '\u{ffa0}' | '\u{fff9}'..='\u{fffb}' | '\u{e0000}'..='\u{e0fff}')
}

/// The first letter that nobody sees.
pub fn invisible(text: &str) -> Option<char> {
    text.chars().find(|letter| !letter.is_whitespace() && is_invisible(*letter))
}

/// Cyrillic and Greek letters that look like Latin ones, and these.
const TWINS: [(&str, &str); 2] =
    [("аеорсухіјѕһԁАВЕКМНОРСТУХІЈЅ", "aeopcyxijshdABEKMHOPCTYXIJS"), ("οανικΑΒΕΖΗΙΚΜΝΟΡΤΥΧ", "oavikABEZHIKMNOPTYX")];

/// The word with plain letters in place of those that look like them. A word of another script is one.
pub(crate) fn plain(word: &str) -> String {
    let is_latin = word.contains(|letter: char| letter.is_ascii_alphabetic());
    let twin = |letter: char| {
        let find = |(other, latin): &(&str, &str)| latin.chars().nth(other.chars().position(|it| it == letter)?);
        TWINS.iter().find_map(find).filter(|_| is_latin && !letter.is_ascii())
    };
    word.chars().map(|letter| twin(letter).unwrap_or_else(|| plain_letter(letter))).collect()
}

/// The plain letter that a wide one of an Asian keyboard looks like.
fn plain_letter(letter: char) -> char {
    match letter {
        '\u{ff01}'..='\u{ff5e}' => char::from_u32(u32::from(letter) - 0xfee0).unwrap_or(letter),
        '\u{3002}' | '\u{ff61}' => '.',
        '\u{3001}' | '\u{ff64}' => ',',
        '\u{2010}'..='\u{2015}' | '\u{2212}' => '-',
        other => other,
    }
}

/// Complains about letters that only look like those of names and numbers; true if there are any.
pub(crate) fn lookalike(words: &[Word<'_>], report: &mut Report) -> bool {
    let plain = |word: &Word<'_>| Some(plain(word.text)).filter(|plain| plain != word.text);
    let Some((word, meant)) = words.iter().find_map(|word| Some((word, plain(word)?))) else { return false };
    let title = format!("`{}` contains characters that only look like ASCII", word.text);
    let wrong = error("lookalike", word.span.clone(), title).label("from another keyboard layout or a word processor");
    report.push(wrong.help(format!("write: {meant}")).fix(meant));
    true
}

/// Complains about words that cannot be what is seen of them; true if there is one. The word itself is not repeated: it may
/// be a secret.
pub(crate) fn unreadable(words: &[Word<'_>], report: &mut Report) -> bool {
    let mut found = false;
    for word in words.iter().filter(|word| !word.text.bytes().all(|byte| byte.is_ascii_graphic())) {
        let wrong = if word.text.contains(char::REPLACEMENT_CHARACTER) {
            let wrong = error("not-utf8", word.span.clone(), "this word is not valid UTF-8");
            wrong.help("retype it; other encodings are allowed only in comments")
        } else if let Some(letter) = invisible(word.text) {
            let title = format!("this word contains an invisible character, U+{:04X}", u32::from(letter));
            let help = "delete the word and retype it: text copied from a web page or a document often contains \
                such characters";
            error("invisible-character", word.span.clone(), title).help(help)
        } else {
            continue;
        };
        found = true;
        report.push(wrong);
    }
    found
}
