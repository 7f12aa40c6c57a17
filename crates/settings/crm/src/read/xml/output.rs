//! Builds the text of a translation, and records the source of each token.

use super::input::XmlElement;
use crate::read::split_definitions;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;
use hearth_model::Name;

/// Creates a token whose source position is the whole XML element.
pub(super) fn token(text: impl Into<String>, source: XmlElement<'_>) -> Name {
    Name { text: text.into(), range: source.range() }
}

/// Returns the token with `suffix` appended.
pub(super) fn with_suffix(mut token: Name, suffix: &str) -> Name {
    token.text.push_str(suffix);
    token
}

#[derive(Default)]
pub(super) struct CrmTextBuilder {
    text: String,
    origins: Vec<(usize, Range<usize>)>,
}

impl CrmTextBuilder {
    /// Appends comment lines.
    pub(super) fn push_comment(&mut self, text: &str) {
        for line in text.lines().map(|line| line.trim().trim_start_matches('#').trim()).filter(|line| !line.is_empty())
        {
            self.text.push_str("# ");
            self.text.extend(line.chars().map(|character| if character.is_control() { ' ' } else { character }));
            self.text.push('\n');
        }
    }

    /// Appends a definition as one line. Returns the tokens that were omitted because the lexer would not read them
    /// back unchanged.
    pub(super) fn push_definition(&mut self, tokens: Vec<Name>) -> Vec<Name> {
        let (start, mut omitted) = (self.text.len(), Vec::new());
        for token in tokens {
            let Some(quoted) = quote_token(&token.text) else {
                omitted.push(token);
                continue;
            };
            if self.text.len() > start {
                self.text.push(' ');
            }
            self.origins.push((self.text.len(), token.range));
            self.text.push_str(&quoted);
        }
        self.text.push('\n');
        omitted
    }

    pub(super) fn into_parts(self) -> (String, Vec<(usize, Range<usize>)>) {
        (self.text, self.origins)
    }
}

/// Quotes a token so that the lexer reads it back unchanged. Returns `None` if crm syntax cannot express the token.
fn quote_token(token: &str) -> Option<String> {
    let is_plain = |text: &str| {
        let is_safe = |character: char| character.is_ascii_alphanumeric() || "-_./:,=@%+*#~()[]{}".contains(character);
        !text.is_empty() && text != "#" && text.chars().all(is_safe)
    };

    let (name, value) = match token.find('=') {
        Some(index) if is_plain(&token[..index]) => token.split_at(index + 1),
        _ => ("", token),
    };
    if is_plain(value) {
        return Some(token.into());
    }

    // Single quotes need no escapes, and mark unusual characters as intended.
    let is_literal = !value.contains('\'')
        && value.contains(|character: char| !character.is_ascii() || "\"\\&<".contains(character));
    let quoted = match is_literal {
        true => format!("{name}'{value}'"),
        false => format!("{name}\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\"")),
    };

    let read_back = split_definitions(&format!("property {quoted}"));
    let is_same = matches!(&read_back[..], [definition] if definition.tokens == ["property", token]);
    (is_same && !token.contains(crate::read::lexer::is_unreadable)).then_some(quoted)
}
