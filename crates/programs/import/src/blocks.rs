//! The statements and `{ }` blocks of keepalived.conf and corosync.conf, and the parser for the latter. Each statement
//! also collects the findings that the import reports about it.

use super::translation::{ImportFinding, ImportVerdict};
use anyhow::{Context, anyhow};
use std::cell::RefCell;
use std::rc::Rc;

/// The maximum nesting depth of blocks.
const MAX_BLOCK_DEPTH: usize = 32;

/// A line of a configuration file, after comments, includes and variables have been processed.
#[derive(Clone)]
pub(crate) struct SourceLine {
    pub(crate) file: Rc<str>,
    pub(crate) number: usize,
    pub(crate) text: String,
}

/// A configuration statement, with the child statements of its `{ }` block.
#[derive(Debug, Default)]
pub struct Statement {
    /// The keyword and its values, without quotes. Never empty.
    pub tokens: Vec<String>,
    /// The statements in the block.
    pub children: Vec<Statement>,
    /// True if a block follows the tokens, even an empty one.
    pub has_block: bool,
    /// The position of the statement, as `FILE:LINE`.
    origin: String,
    findings: RefCell<Vec<(ImportVerdict, String)>>,
}

impl Statement {
    /// Creates a statement without a block.
    pub(crate) fn new(line: &SourceLine, tokens: Vec<String>) -> Statement {
        Statement { tokens, origin: format_origin(line), ..Statement::default() }
    }

    /// Creates a statement that exists only to carry a finding into the report.
    pub(crate) fn with_finding(line: &SourceLine, keyword: &str, verdict: ImportVerdict, text: &str) -> Statement {
        let statement = Statement::new(line, vec![keyword.to_owned()]);
        statement.add_finding(verdict, text);
        statement
    }

    /// Returns the first token, or an empty string for the top-level block.
    pub fn keyword(&self) -> &str {
        self.token(0)
    }

    /// Returns the token at `index`, or an empty string if there is none.
    pub fn token(&self, index: usize) -> &str {
        self.tokens.get(index).map_or("", String::as_str)
    }

    /// Returns the token that follows `name` in this statement.
    pub(crate) fn token_after(&self, name: &str) -> Option<&str> {
        self.tokens.iter().skip(1).position(|token| token == name).map(|index| self.token(index + 2))
    }

    /// Adds a finding to this statement, unless it already has the same one.
    pub(crate) fn add_finding(&self, verdict: ImportVerdict, text: impl Into<String>) {
        let (mut findings, finding) = (self.findings.borrow_mut(), (verdict, text.into()));
        if !findings.contains(&finding) {
            findings.push(finding);
        }
    }

    /// Marks this statement as translated, and returns it.
    pub(crate) fn consume(&self) -> &Statement {
        self.add_finding(ImportVerdict::Translated, "");
        self
    }

    /// Returns the child statements that have this keyword, without marking them as translated.
    pub(crate) fn children_named<'a>(&'a self, keyword: &str) -> impl DoubleEndedIterator<Item = &'a Statement> {
        self.children.iter().filter(move |child| child.keyword() == keyword)
    }

    /// Returns the last child statement with this keyword, and marks it as translated. Earlier ones are marked as
    /// overridden.
    pub(crate) fn consume_last(&self, keyword: &str) -> Option<&Statement> {
        let mut matching = self.children_named(keyword);
        let last = matching.next_back()?.consume();
        matching.for_each(|earlier| earlier.add_finding(ImportVerdict::Same, "a later line overrides it"));
        Some(last)
    }

    /// Consumes the last statement with this keyword, and parses its value. An invalid value is marked as refused.
    pub(crate) fn consume_value<T: std::str::FromStr>(&self, keyword: &str) -> Option<T> {
        let statement = self.consume_last(keyword)?;
        let value = statement.token(1).parse().ok();
        if value.is_none() {
            statement.add_finding(ImportVerdict::Impossible, format!("`{}` is not a valid value", statement.token(1)));
        }
        value
    }

    /// Consumes and returns the entries of all lists with this keyword.
    pub(crate) fn consume_entries<'a>(&'a self, keyword: &str) -> impl Iterator<Item = &'a Statement> {
        self.children_named(keyword).flat_map(|list| &list.consume().children).map(Statement::consume)
    }

    /// Collects the passwords in the commands of this statement and its block. A command may be one quoted token, or
    /// all tokens together.
    pub(crate) fn collect_secrets(&self, secrets: &mut hearth_config::Secrets) {
        self.tokens.iter().chain([&self.tokens.join(" ")]).for_each(|command| secrets.add_command(command));
        self.children.iter().for_each(|child| child.collect_secrets(secrets));
    }

    /// Appends the findings of the block to `out`. `explain` receives a block and an unmarked statement in it. Its
    /// finding covers the statement's whole block.
    pub(crate) fn collect_findings(
        &self,
        explain: &dyn Fn(&Statement, &Statement) -> (ImportVerdict, String),
        out: &mut Vec<ImportFinding>,
    ) {
        for child in &self.children {
            let mut findings = child.findings.borrow().clone();
            let is_translated = findings.iter().any(|(verdict, _)| *verdict == ImportVerdict::Translated);
            if findings.is_empty() {
                findings.push(explain(self, child));
            } else if child.tokens.iter().any(|token| token.contains(char::REPLACEMENT_CHARACTER)) {
                findings =
                    vec![(ImportVerdict::Impossible, "this line is not valid UTF-8; save the file as UTF-8".into())];
            } else if findings.len() > 1 {
                findings.retain(|(verdict, _)| *verdict != ImportVerdict::Translated);
            }

            let location = format!("{}: {}", child.origin, child.keyword());
            out.extend(findings.into_iter().map(|(verdict, text)| ImportFinding {
                location: location.clone(),
                verdict,
                text,
            }));
            if is_translated {
                child.collect_findings(explain, out);
            }
        }
    }
}

fn format_origin(line: &SourceLine) -> String {
    format!("{}:{}", line.file, line.number)
}

enum BlockToken {
    Text(String),
    Open,
    Close,
}

/// Splits a line into tokens. A `#` ends the line, unless it is inside a token or quotes.
fn tokenize(text: &str) -> Vec<BlockToken> {
    let (mut tokens, mut chars) = (Vec::new(), text.chars().peekable());
    while let Some(first) = chars.next() {
        match first {
            _ if first.is_whitespace() => {}
            '#' => break,
            '{' => tokens.push(BlockToken::Open),
            '}' => tokens.push(BlockToken::Close),
            '"' | '\'' => {
                let mut token_text = String::new();
                while let Some(ch) = chars.next().filter(|ch| *ch != first) {
                    let escaped_quote = chars.next_if(|next| ch == '\\' && *next == first);
                    token_text.push(escaped_quote.unwrap_or(ch));
                }
                tokens.push(BlockToken::Text(token_text));
            }
            _ => {
                let mut token_text = first.to_string();
                token_text
                    .extend(std::iter::from_fn(|| chars.next_if(|ch| !ch.is_whitespace() && !['{', '}'].contains(ch))));
                tokens.push(BlockToken::Text(token_text.trim_end_matches(';').to_owned()));
            }
        }
    }
    tokens
}

/// Parses the lines of corosync.conf into a tree of statements.
///
/// # Errors
/// Fails if the braces do not match. The message names the line.
pub(crate) fn parse(lines: &[SourceLine]) -> anyhow::Result<Statement> {
    let (mut parents, mut block): (Vec<Statement>, Statement) = (Vec::new(), Statement::default());
    for line in lines {
        let mut is_in_statement = false;
        for token in tokenize(&line.text) {
            match token {
                BlockToken::Text(token_text) => match block.children.last_mut().filter(|_| is_in_statement) {
                    Some(statement) => statement.tokens.push(token_text),
                    None => {
                        block.children.push(Statement::new(line, vec![token_text]));
                        is_in_statement = true;
                    }
                },
                BlockToken::Open => {
                    let head = block.children.pop().filter(|head| !head.has_block && parents.len() < MAX_BLOCK_DEPTH);
                    let head = head.with_context(|| format!("{}: unexpected `{{`", format_origin(line)))?;
                    parents.push(std::mem::replace(&mut block, Statement { has_block: true, ..head }));
                    is_in_statement = false;
                }
                BlockToken::Close => {
                    let parent =
                        parents.pop().with_context(|| format!("{}: this `}}` closes nothing", format_origin(line)))?;
                    let closed = std::mem::replace(&mut block, parent);
                    block.children.push(closed);
                    is_in_statement = false;
                }
            }
        }
    }

    match parents.is_empty() {
        true => Ok(block),
        false => Err(anyhow!("{}: the block of `{}` is not closed", block.origin, block.keyword())),
    }
}
