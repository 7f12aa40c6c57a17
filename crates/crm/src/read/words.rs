//! The lexer for crm syntax: splits a text into definitions, and each definition into words with their positions.
//!
//! A backslash at the end of a line continues the definition. Pasted text may also have shell prompts, comments after the
//! backslash, blank lines and comments inside a definition, and a stray backslash before the next definition.

use super::pasted;
use crate::report::Report;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;
use hearth_model::Name;

/// Words that begin a definition.
pub(super) const KEYWORDS: [&str; 24] = [
    "node",
    "primitive",
    "group",
    "clone",
    "ms",
    "master",
    "bundle",
    "location",
    "colocation",
    "collocation",
    "order",
    "rsc_template",
    "rsc_ticket",
    "rsc_defaults",
    "op_defaults",
    "property",
    "fencing_topology",
    "tag",
    "alert",
    "role",
    "user",
    "acl_target",
    "acl_group",
    "modgroup",
];
/// Commands of the crm shell that are pasted along and change nothing.
pub(super) const SHELL: [&str; 9] = ["commit", "quit", "exit", "end", "bye", "cd", "up", "verify", "show"];

/// Returns true if a definition can begin with this word, in any case.
pub fn is_keyword(word: &str) -> bool {
    KEYWORDS.iter().any(|keyword| keyword.eq_ignore_ascii_case(word))
}

/// One definition of crm syntax.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Definition {
    /// Its lines, as a byte range.
    pub lines: Range<usize>,
    /// The byte range of a shell prompt or of `crm configure` before the first word; usually empty.
    pub prompt: Range<usize>,
    /// Its words without quotes; never empty.
    pub words: Vec<String>,
    /// The byte range of each word, with its quotes.
    pub spans: Vec<Range<usize>>,
    /// The index of the first word whose quotes are not closed.
    pub open_quote: Option<usize>,
}

impl Definition {
    /// Returns the words with their positions.
    pub fn tokens(&self) -> Vec<Name> {
        self.words.iter().zip(&self.spans).map(|(text, at)| Name { text: text.clone(), at: at.clone() }).collect()
    }
}

/// Returns every definition of the text, and reports unclosed quotes and characters that pasting has altered.
pub(super) fn definitions(text: &str, report: &mut Report) -> Vec<Definition> {
    let mut lexer = Lexer { text, report, all: Vec::new(), indent: 0, continues: false, has_gap: false, open: None };
    let mut start = 0;
    for line in text.split_inclusive('\n') {
        lexer.line(start..start + line.len());
        start += line.len();
    }
    if let Some((mark, word)) = lexer.open.take() {
        lexer.push_unclosed(mark, word);
    }
    lexer.all.retain(|definition| !definition.words.is_empty());
    lexer.all
}

/// Splits one line into words without their quotes. `#` and a final backslash have no special meaning here.
pub fn split_words(line: &str) -> Vec<String> {
    let scanned = scan(line, 0, None, false);
    scanned.words.into_iter().chain(scanned.open.map(|(_, word)| word)).map(|word| word.text).collect()
}

struct Lexer<'a> {
    text: &'a str,
    report: &'a mut Report,
    all: Vec<Definition>,
    /// The indentation of the current definition's first line, in bytes.
    indent: usize,
    /// The last line with words ended with a backslash.
    continues: bool,
    /// A blank line or a comment has followed that line.
    has_gap: bool,
    /// A word whose quotes are still open after a backslash, with the quote character.
    open: Option<(char, Name)>,
}

impl Lexer<'_> {
    fn line(&mut self, whole: Range<usize>) {
        let line = self.text[whole.clone()].trim_end_matches(['\n', '\r']);
        let end = whole.start + line.len();
        let mut rest = line;
        if self.open.is_none() {
            rest = line.trim_start_matches('\u{feff}').trim_start();
            if self.continues {
                // The continuation prompt of crmsh and of the shell.
                rest = rest.strip_prefix("> ").map_or(rest, str::trim_start);
            }
            if rest.is_empty() || rest.starts_with('#') {
                pasted::check_comment(rest, end - rest.len(), self.report);
                self.has_gap = true;
                return;
            }
            let (indent, command) = (line.len() - rest.len(), pasted::without_prompt(rest));
            if !self.continues || self.begins_definition(command, indent) {
                let prompt = end - rest.len()..end - command.len();
                let (words, spans) = (Vec::new(), Vec::new());
                self.all.push(Definition { lines: whole.clone(), prompt, words, spans, open_quote: None });
                (self.indent, rest) = (indent, command);
            }
        }
        let scanned = scan(rest, end - rest.len(), self.open.take(), true);
        (self.continues, self.has_gap) = (scanned.continues, false);
        if let Some(definition) = self.all.last_mut() {
            definition.lines.end = whole.end;
        }
        // A lone backslash remains where a web page has joined the lines, or doubled the backslash.
        let text = self.text;
        scanned.words.into_iter().filter(|word| &text[word.at.clone()] != "\\").for_each(|word| self.push(word));
        match scanned.open {
            Some((mark, word)) if !self.continues => self.push_unclosed(mark, word),
            open => self.open = open,
        }
    }

    /// Returns true if a line begins a new definition although a backslash precedes it.
    ///
    /// A resource may be called `master` or `user`, so a keyword alone does not decide it.
    fn begins_definition(&self, line: &str, indent: usize) -> bool {
        let mut words = line.split_whitespace();
        let (first, has_more) = (words.next().unwrap_or("commit"), words.next().is_some_and(|word| word != "\\"));
        if first.eq_ignore_ascii_case("primitive") {
            let current = self.all.last().and_then(|definition| definition.words.first());
            return indent <= self.indent || current.is_none_or(|keyword| keyword != "bundle");
        }
        let is_command = KEYWORDS.contains(&first) || SHELL.contains(&first) || matches!(first, "delete" | "rename");
        is_command && (indent <= self.indent || (self.has_gap && has_more))
    }

    fn push(&mut self, word: Name) {
        pasted::check_word(&self.text[word.at.clone()], &word.at, self.report);
        if let Some(definition) = self.all.last_mut() {
            definition.words.push(word.text);
            definition.spans.push(word.at);
        }
    }

    fn push_unclosed(&mut self, mark: char, word: Name) {
        let title = alloc::format!("this quote is not closed: {mark}");
        self.report.error("open-quotes", &word.at, title, "close it on the same line");
        if let Some(definition) = self.all.last_mut() {
            definition.open_quote.get_or_insert(definition.words.len());
        }
        self.push(word);
    }
}

/// The words of one line.
struct Scanned {
    words: Vec<Name>,
    /// The last word if its quotes are open, with the quote character.
    open: Option<(char, Name)>,
    /// The line ends with a backslash.
    continues: bool,
}

/// Splits a line that begins at offset `start`, continuing the word `open`. Comments and a final backslash are recognized only
/// if `is_syntax` is true.
fn scan(line: &str, start: usize, open: Option<(char, Name)>, is_syntax: bool) -> Scanned {
    let (mut words, mut continues) = (Vec::new(), false);
    let (mut quote, mut word) = open.unzip();
    let mut letters = line.char_indices().peekable();
    while let Some((at, letter)) = letters.next() {
        let behind = &line[at + letter.len_utf8()..];
        if quote.is_none() && letter.is_whitespace() {
            words.extend(word.take());
            continue;
        }
        if is_syntax && letter == '\\' && is_end(behind) && (quote.is_none() || behind.trim().is_empty()) {
            continues = true;
            break;
        }
        let is_comment = letter == '#' && (behind.is_empty() || behind.starts_with(char::is_whitespace));
        if is_syntax && is_comment && word.is_none() {
            break;
        }
        let place = start + at..start + at + letter.len_utf8();
        let begun = word.get_or_insert_with(|| Name { text: String::new(), at: place.clone() });
        begun.at.end = place.end;
        match (quote, letter) {
            (None, '"' | '\'') => quote = Some(letter),
            (Some(mark), _) if mark == letter => quote = None,
            (Some('"'), '\\') if letters.peek().is_some_and(|(_, next)| matches!(next, '"' | '\\')) => {
                if let Some((at, next)) = letters.next() {
                    begun.text.push(next);
                    begun.at.end = start + at + next.len_utf8();
                }
            }
            _ => begun.text.push(letter),
        }
    }
    if quote.is_none() {
        words.extend(word.take());
    }
    Scanned { words, open: quote.zip(word), continues }
}

/// Whether a line ends behind that backslash, but for a comment.
fn is_end(behind: &str) -> bool {
    let rest = behind.trim_start();
    rest.is_empty() || (rest.len() < behind.len() && rest.starts_with('#'))
}

/// Letters that nobody sees, or that did not survive another encoding.
pub(super) fn is_unreadable(letter: char) -> bool {
    letter == char::REPLACEMENT_CHARACTER
        || (letter.is_control() && letter != '\t')
        || matches!(letter, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}')
}
