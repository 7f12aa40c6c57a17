//! Statements and `{ }` blocks, as keepalived.conf and corosync.conf have them. Each statement collects its own findings.

use super::translation::{Finding, Verdict};
use std::cell::RefCell;
use std::rc::Rc;

/// The deepest nesting of blocks.
const DEPTH_MAX: usize = 32;

/// A line after comments, includes and variables have been handled.
pub(crate) struct Line {
    pub(crate) file: Rc<str>,
    pub(crate) number: usize,
    pub(crate) text: String,
}

/// A statement, with the statements of its block.
#[derive(Debug, Default)]
pub(crate) struct Item {
    /// The keyword and its values, without quotes. Never empty.
    pub(crate) words: Vec<String>,
    pub(crate) children: Vec<Item>,
    pub(crate) has_block: bool,
    /// `FILE:LINE`.
    origin: String,
    findings: RefCell<Vec<(Verdict, String)>>,
}

impl Item {
    /// Creates a statement that is only reported.
    pub(crate) fn reported(line: &Line, keyword: &str, verdict: Verdict, text: &str) -> Item {
        let item = Item { words: vec![keyword.to_owned()], origin: origin(line), ..Item::default() };
        item.mark(verdict, text);
        item
    }

    pub(crate) fn keyword(&self) -> &str {
        self.word(0)
    }

    /// Returns a word, or an empty text if there are fewer.
    pub(crate) fn word(&self, index: usize) -> &str {
        self.words.get(index).map_or("", String::as_str)
    }

    /// Returns the word that follows `name` in this statement.
    pub(crate) fn after(&self, name: &str) -> Option<&str> {
        self.words.iter().skip(1).position(|word| word == name).map(|at| self.word(at + 2))
    }

    pub(crate) fn mark(&self, verdict: Verdict, text: impl Into<String>) {
        let (mut findings, finding) = (self.findings.borrow_mut(), (verdict, text.into()));
        if !findings.contains(&finding) {
            findings.push(finding);
        }
    }

    /// Marks this statement as translated, and returns it.
    pub(crate) fn take(&self) -> &Item {
        self.mark(Verdict::Translated, "");
        self
    }

    /// Returns the statements of the block with this keyword, without marking them.
    pub(crate) fn find<'a>(&'a self, keyword: &str) -> impl DoubleEndedIterator<Item = &'a Item> {
        self.children.iter().filter(move |child| child.keyword() == keyword)
    }

    /// Takes the last statement with this keyword, which overrides earlier ones.
    pub(crate) fn get(&self, keyword: &str) -> Option<&Item> {
        let mut all = self.find(keyword);
        let last = all.next_back()?.take();
        all.for_each(|earlier| earlier.mark(Verdict::Dropped, "a later line overrides it"));
        Some(last)
    }

    /// Takes the value of a statement. A value that cannot be read is refused.
    pub(crate) fn value<T: std::str::FromStr>(&self, keyword: &str) -> Option<T> {
        let item = self.get(keyword)?;
        let value = item.word(1).parse().ok();
        if value.is_none() {
            item.mark(Verdict::Refused, format!("`{}` is not a valid value", item.word(1)));
        }
        value
    }

    /// Takes the entries of all lists with this keyword.
    pub(crate) fn entries<'a>(&'a self, keyword: &str) -> impl Iterator<Item = &'a Item> {
        self.find(keyword).flat_map(|list| &list.take().children).map(Item::take)
    }

    /// Adds the passwords in the commands of this statement and of its block. A command may be one quoted word, or all words.
    pub(crate) fn collect_secrets(&self, secrets: &mut hearth_config::Secrets) {
        self.words.iter().chain([&self.words.join(" ")]).for_each(|command| secrets.add_command(command));
        self.children.iter().for_each(|child| child.collect_secrets(secrets));
    }

    /// Appends the findings of the block. `explain` gives the finding of a statement that nothing has marked, which then
    /// covers its whole block.
    pub(crate) fn collect(&self, explain: &dyn Fn(&Item) -> (Verdict, String), out: &mut Vec<Finding>) {
        for child in &self.children {
            let mut findings = child.findings.borrow().clone();
            let is_entered = findings.iter().any(|(verdict, _)| *verdict == Verdict::Translated);
            if findings.is_empty() {
                findings.push(explain(child));
            } else if findings.len() > 1 {
                findings.retain(|(verdict, _)| *verdict != Verdict::Translated);
            }
            let place = format!("{}: {}", child.origin, child.keyword());
            out.extend(findings.into_iter().map(|(verdict, text)| Finding { place: place.clone(), verdict, text }));
            if is_entered {
                child.collect(explain, out);
            }
        }
    }
}

fn origin(line: &Line) -> String {
    format!("{}:{}", line.file, line.number)
}

enum Token {
    Word(String),
    Open,
    Close,
}

/// Splits a line into words and braces. A character of `comments` ends the line unless it is inside a word or quotes.
fn tokens(text: &str, comments: &[char]) -> Vec<Token> {
    let (mut tokens, mut letters) = (Vec::new(), text.chars().peekable());
    while let Some(first) = letters.next() {
        match first {
            _ if first.is_whitespace() => {}
            _ if comments.contains(&first) => break,
            '{' => tokens.push(Token::Open),
            '}' => tokens.push(Token::Close),
            '"' | '\'' => {
                let mut word = String::new();
                while let Some(letter) = letters.next().filter(|letter| *letter != first) {
                    word.push(letters.next_if(|next| letter == '\\' && *next == first).unwrap_or(letter));
                }
                tokens.push(Token::Word(word));
            }
            _ => {
                let mut word = first.to_string();
                word.extend(std::iter::from_fn(|| {
                    letters.next_if(|it| !it.is_whitespace() && !['{', '}'].contains(it))
                }));
                tokens.push(Token::Word(word.trim_end_matches(';').to_owned()));
            }
        }
    }
    tokens
}

/// Builds the tree of a file.
///
/// # Errors
/// The braces do not match. The text names the line.
pub(crate) fn parse(lines: &[Line], comments: &[char]) -> Result<Item, String> {
    let (mut parents, mut block): (Vec<Item>, Item) = (Vec::new(), Item::default());
    for line in lines {
        let mut is_open = false;
        for token in tokens(&line.text, comments) {
            match token {
                Token::Word(word) => match block.children.last_mut().filter(|_| is_open) {
                    Some(item) => item.words.push(word),
                    None => {
                        block.children.push(Item { words: vec![word], origin: origin(line), ..Item::default() });
                        is_open = true;
                    }
                },
                Token::Open => {
                    let head = block.children.pop().filter(|head| !head.has_block && parents.len() < DEPTH_MAX);
                    let head = head.ok_or_else(|| format!("{}: unexpected `{{`", origin(line)))?;
                    parents.push(std::mem::replace(&mut block, Item { has_block: true, ..head }));
                    is_open = false;
                }
                Token::Close => {
                    let parent = parents.pop().ok_or_else(|| format!("{}: this `}}` closes nothing", origin(line)))?;
                    let closed = std::mem::replace(&mut block, parent);
                    block.children.push(closed);
                    is_open = false;
                }
            }
        }
    }
    match parents.is_empty() {
        true => Ok(block),
        false => Err(format!("{}: the block of `{}` is not closed", block.origin, block.keyword())),
    }
}
