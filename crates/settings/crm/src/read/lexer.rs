//! The lexer for crm syntax: splits a text into definitions, and each definition into tokens with their positions.
//!
//! A backslash at the end of a line continues the definition. Pasted text may also have shell prompts, comments after the
//! backslash, blank lines and comments inside a definition, and a stray backslash before the next definition.

use super::keywords::{DEFINITION_KEYWORDS, SHELL_COMMANDS};
use super::pasted;
use crate::report::DiagnosticCollector;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;
use hearth_model::Name;

/// One definition of crm syntax.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Definition {
    /// The byte range of the definition's lines.
    pub lines: Range<usize>,
    /// The byte range of a shell prompt or of `crm configure` before the first token; usually empty.
    pub prompt: Range<usize>,
    /// The tokens without their quotes; never empty.
    pub tokens: Vec<String>,
    /// The byte range of each token, including its quotes.
    pub ranges: Vec<Range<usize>>,
    /// The index of the first token whose quotes are not closed.
    pub open_quote: Option<usize>,
}

impl Definition {
    /// Returns the tokens with their positions.
    pub fn located_tokens(&self) -> Vec<Name> {
        self.tokens
            .iter()
            .zip(&self.ranges)
            .map(|(text, range)| Name { text: text.clone(), range: range.clone() })
            .collect()
    }
}

/// Returns every definition of the text, and reports unclosed quotes and characters that pasting has altered.
pub(super) fn lex_definitions(text: &str, report: &mut DiagnosticCollector) -> Vec<Definition> {
    let mut lexer = Lexer {
        text,
        report,
        definitions: Vec::new(),
        indent: 0,
        is_continued: false,
        follows_blank_or_comment: false,
        open_token: None,
    };
    let mut start = 0;
    for line in text.split_inclusive('\n') {
        lexer.read_line(start..start + line.len());
        start += line.len();
    }

    if let Some((quote_char, token)) = lexer.open_token.take() {
        lexer.push_unclosed(quote_char, token);
    }
    lexer.definitions.retain(|definition| !definition.tokens.is_empty());
    lexer.definitions
}

/// Splits one line into tokens without their quotes. `#` and a final backslash have no special meaning here.
pub fn split_tokens(line: &str) -> Vec<String> {
    let scanned = scan_line(line, 0, None, false);
    scanned.tokens.into_iter().chain(scanned.open_token.map(|(_, token)| token)).map(|token| token.text).collect()
}

struct Lexer<'a> {
    text: &'a str,
    report: &'a mut DiagnosticCollector,
    definitions: Vec<Definition>,
    /// The indentation of the current definition's first line, in bytes.
    indent: usize,
    /// True if the last line with tokens ended with a backslash.
    is_continued: bool,
    /// True if a blank line or a comment has followed the last line with tokens.
    follows_blank_or_comment: bool,
    /// A token whose quotes are still open after a backslash, with the quote character.
    open_token: Option<(char, Name)>,
}

impl Lexer<'_> {
    fn read_line(&mut self, line_range: Range<usize>) {
        let line = self.text[line_range.clone()].trim_end_matches(['\n', '\r']);
        let end = line_range.start + line.len();
        let mut remaining = line;

        if self.open_token.is_none() {
            remaining = line.trim_start();
            if self.is_continued {
                // The continuation prompt of crmsh and of the shell.
                remaining = remaining.strip_prefix("> ").map_or(remaining, str::trim_start);
            }
            if remaining.is_empty() || remaining.starts_with('#') {
                pasted::check_comment(remaining, end - remaining.len(), self.report);
                self.follows_blank_or_comment = true;
                return;
            }

            let (indent, command) = (line.len() - remaining.len(), pasted::strip_prompt(remaining));
            if !self.is_continued || self.begins_definition(command, indent) {
                let prompt = end - remaining.len()..end - command.len();
                let (tokens, ranges) = (Vec::new(), Vec::new());
                self.definitions.push(Definition {
                    lines: line_range.clone(),
                    prompt,
                    tokens,
                    ranges,
                    open_quote: None,
                });
                (self.indent, remaining) = (indent, command);
            }
        }

        let scanned = scan_line(remaining, end - remaining.len(), self.open_token.take(), true);
        (self.is_continued, self.follows_blank_or_comment) = (scanned.is_continued, false);
        if let Some(definition) = self.definitions.last_mut() {
            definition.lines.end = line_range.end;
        }

        // Drop tokens that are a lone backslash. They remain when a web page has joined continued lines or doubled the
        // backslash.
        let text = self.text;
        for token in scanned.tokens.into_iter().filter(|token| &text[token.range.clone()] != "\\") {
            self.push(token);
        }
        match scanned.open_token {
            Some((quote_char, token)) if !self.is_continued => self.push_unclosed(quote_char, token),
            open => self.open_token = open,
        }
    }

    /// Returns true if a line begins a new definition although a backslash precedes it.
    ///
    /// A keyword alone is not conclusive, because a resource may be named `master` or `user`. The indentation is
    /// therefore checked too.
    fn begins_definition(&self, line: &str, indent: usize) -> bool {
        let mut tokens = line.split_whitespace();
        let first = tokens.next().unwrap_or("commit");
        let has_more = tokens.next().is_some_and(|token| token != "\\");
        if first.eq_ignore_ascii_case("primitive") {
            let current = self.definitions.last().and_then(|definition| definition.tokens.first());
            return indent <= self.indent || current.is_none_or(|keyword| keyword != "bundle");
        }

        let is_command = DEFINITION_KEYWORDS.contains(&first)
            || SHELL_COMMANDS.contains(&first)
            || matches!(first, "delete" | "rename");
        is_command && (indent <= self.indent || (self.follows_blank_or_comment && has_more))
    }

    fn push(&mut self, token: Name) {
        pasted::check_token(&self.text[token.range.clone()], &token.range, self.report);
        if let Some(definition) = self.definitions.last_mut() {
            definition.tokens.push(token.text);
            definition.ranges.push(token.range);
        }
    }

    fn push_unclosed(&mut self, quote_char: char, token: Name) {
        let title = alloc::format!("this quote is not closed: {quote_char}");
        self.report.error("open-quotes", &token.range, title, "close it on the same line");
        if let Some(definition) = self.definitions.last_mut() {
            definition.open_quote.get_or_insert(definition.tokens.len());
        }
        self.push(token);
    }
}

/// The tokens of one line.
struct ScannedLine {
    tokens: Vec<Name>,
    /// The last token if its quotes are open, with the quote character.
    open_token: Option<(char, Name)>,
    /// True if the line ends with a backslash.
    is_continued: bool,
}

/// Splits a line that begins at offset `start`, continuing the token `open`. Comments and a final backslash are
/// recognized only if `is_syntax` is true.
fn scan_line(line: &str, start: usize, open: Option<(char, Name)>, is_syntax: bool) -> ScannedLine {
    let (mut tokens, mut is_continued) = (Vec::new(), false);
    let (mut quote, mut token) = open.unzip();
    let mut chars = line.char_indices().peekable();
    while let Some((offset, ch)) = chars.next() {
        let after = &line[offset + ch.len_utf8()..];
        if quote.is_none() && ch.is_whitespace() {
            tokens.extend(token.take());
            continue;
        }

        if is_syntax && ch == '\\' && is_line_end(after) && (quote.is_none() || after.trim().is_empty()) {
            is_continued = true;
            break;
        }
        let is_comment = ch == '#' && (after.is_empty() || after.starts_with(char::is_whitespace));
        if is_syntax && is_comment && token.is_none() {
            break;
        }

        let char_range = start + offset..start + offset + ch.len_utf8();
        let current = token.get_or_insert_with(|| Name { text: String::new(), range: char_range.clone() });
        current.range.end = char_range.end;
        match (quote, ch) {
            (None, '"' | '\'') => quote = Some(ch),
            (Some(quote_char), _) if quote_char == ch => quote = None,
            (Some('"'), '\\') if chars.peek().is_some_and(|(_, next)| matches!(next, '"' | '\\')) => {
                if let Some((offset, next)) = chars.next() {
                    current.text.push(next);
                    current.range.end = start + offset + next.len_utf8();
                }
            }
            _ => current.text.push(ch),
        }
    }

    if quote.is_none() {
        tokens.extend(token.take());
    }
    ScannedLine { tokens, open_token: quote.zip(token), is_continued }
}

/// Returns true if the text after a backslash is only whitespace or a comment.
fn is_line_end(after: &str) -> bool {
    let remaining = after.trim_start();
    remaining.is_empty() || (remaining.len() < after.len() && remaining.starts_with('#'))
}

/// Returns true for an invisible character, and for the replacement character that marks invalid UTF-8.
pub(super) fn is_unreadable(ch: char) -> bool {
    ch == char::REPLACEMENT_CHARACTER
        || (ch.is_control() && ch != '\t')
        || matches!(ch, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}')
}
