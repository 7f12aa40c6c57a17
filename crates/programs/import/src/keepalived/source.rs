//! Reads keepalived.conf with its includes, `$NAME=` variables and `@host` conditions, and builds the tree of statements.

use super::{glob, keywords, words};
use crate::blocks::{SourceLine, Statement};
use crate::{FileSource, ImportVerdict};
use anyhow::{Context, bail};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::rc::Rc;

/// Limits on the expanded configuration. They also stop includes and variables that refer to themselves.
const MAX_INCLUDED_FILES: usize = 1000;
const MAX_EXPANDED_BYTES: usize = 8 << 20;
const MAX_NESTING: usize = 32;

struct ConfReader<'a> {
    host: &'a str,
    files: &'a mut dyn FileSource,
    /// The variables. Each line of a value that has several ends with a line feed.
    variables: BTreeMap<String, String>,
    /// The variable whose definition continues on the next line.
    continued_variable: Option<String>,
    /// The statements and braces, one in each line.
    lines: Vec<SourceLine>,
    /// The includes, variables and conditions that this reader has handled, kept for the report.
    handled_directives: Vec<Statement>,
    file_count: usize,
    bytes: usize,
}

/// Returns the statements that keepalived would read on `node`.
pub(super) fn read(node: &str, path: &Path, files: &mut dyn FileSource) -> anyhow::Result<Statement> {
    let host = node.split('.').next().unwrap_or(node);
    let variables = [("_INSTANCE", host), ("_HASH", "#"), ("_BANG", "!")];
    let mut reader = ConfReader {
        host,
        variables: variables.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        continued_variable: None,
        lines: Vec::new(),
        handled_directives: Vec::new(),
        file_count: 0,
        bytes: 0,
        files,
    };
    let text = reader.files.read(path)?;
    reader.read_file(path, &text, 0)?;

    let mut root = Statement::default();
    read_block(&mut reader.lines.iter(), &mut root);
    root.children.append(&mut reader.handled_directives);
    Ok(root)
}

/// Reads statements into `block` until it ends. The keyword decides whether a statement opens a block, so an opening
/// brace has no effect. keepalived also tolerates surplus closing braces, and missing ones at the end of the file.
fn read_block(lines: &mut std::slice::Iter<'_, SourceLine>, block: &mut Statement) {
    while let Some(line) = lines.next() {
        let mut tokens = words::split_words(&line.text);
        match tokens.first().map(String::as_str) {
            Some("}") if block.has_block => return,
            None | Some("{" | "}") => continue,
            // keepalived ignores a statement that it cannot split.
            Some(keyword) if keywords::names_program(keyword) => {
                tokens = words::split_command(&line.text).unwrap_or_else(|| vec![keyword.to_owned()]);
            }
            Some(_) => {}
        }

        let mut statement = Statement::new(line, tokens);
        if keywords::opens_block(block.keyword(), statement.keyword()) {
            statement.has_block = true;
            read_block(lines, &mut statement);
        }
        block.children.push(statement);
    }
}

fn is_name_character(ch: char) -> bool {
    ch.is_ascii_alphanumeric() || ch == '_'
}

impl ConfReader<'_> {
    fn read_file(&mut self, path: &Path, text: &str, depth: usize) -> anyhow::Result<()> {
        self.file_count += 1;
        if self.file_count > MAX_INCLUDED_FILES {
            bail!("{}: too many files are included; does one include itself?", path.display());
        }

        let file: Rc<str> = path.display().to_string().into();
        let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        for (index, written) in text.lines().enumerate() {
            let text = words::strip_comment(written);
            match self.continued_variable.take_if(|_| written.is_empty() || !text.is_empty()) {
                Some(name) => self.extend_variable(name, &text),
                None => self.read_line(SourceLine { file: file.clone(), number: index + 1, text }, directory, depth)?,
            }
        }
        Ok(())
    }

    fn extend_variable(&mut self, name: String, text: &str) {
        let value = self.variables.entry(name.clone()).or_default();
        let continued = text.strip_suffix('\\');
        value.push_str(continued.unwrap_or(text).trim_ascii());
        value.extend(continued.map(|_| '\n'));
        self.continued_variable = continued.map(|_| name);
    }

    fn report(&mut self, line: &SourceLine, keyword: &str, verdict: ImportVerdict, text: &str) {
        self.handled_directives.push(Statement::with_finding(line, keyword, verdict, text));
    }

    /// Reads a line that has no comment. `depth` counts the includes and variables that have led to it.
    fn read_line(&mut self, mut line: SourceLine, directory: &Path, depth: usize) -> anyhow::Result<()> {
        self.bytes += line.text.len() + 1;
        if self.bytes > MAX_EXPANDED_BYTES || depth > MAX_NESTING {
            bail!("{}:{}: a variable or an include refers to itself, or is too large", line.file, line.number);
        }

        if let Some(condition) = line.text.strip_prefix('@') {
            let (host, tail) = condition.split_once([' ', '\t']).unwrap_or((condition, ""));
            if host.strip_prefix('^').map_or(host != self.host, |other| other == self.host) {
                self.report(&line, &format!("@{host}"), ImportVerdict::Same, "it is for another node");
                return Ok(());
            }
            line.text = tail.trim_ascii().to_owned();
        }

        let is_name =
            |name: &str| name.starts_with(|ch: char| !ch.is_ascii_digit()) && name.chars().all(is_name_character);
        let definition = line.text.strip_prefix('$').and_then(|tail| tail.split_once('='));
        if let Some((name, value)) = definition.filter(|(name, _)| is_name(name)) {
            self.report(&line, &format!("${name}"), ImportVerdict::Translated, "");
            self.variables.remove(name);
            self.extend_variable(name.to_owned(), value);
            return Ok(());
        }

        let (keyword, tail) = line.text.split_once([' ', '\t']).unwrap_or((&line.text, ""));
        self.variables.insert("_PWD".to_owned(), directory.display().to_string());
        if keyword.starts_with('~') || line.text.contains("$_RANDOM") || line.text.contains("${_RANDOM") {
            self.report(&line, keyword, ImportVerdict::Impossible, "write out the text that it generates");
        } else if let Some(expanded) = self.expand_variables(&line.text) {
            for text in expanded.split('\n').map(words::strip_comment) {
                self.read_line(SourceLine { text, ..line.clone() }, directory, depth + 1)?;
            }
        } else if keyword.strip_prefix("include").is_some_and(|kind| ["", "r", "m", "w", "b", "a"].contains(&kind)) {
            self.include(&line, directory, tail.trim_ascii(), depth)?;
        } else {
            let parts = words::split_at_braces(&line.text).into_iter();
            let (file, number) = (&line.file, line.number);
            self.lines.extend(parts.map(|part| SourceLine { file: file.clone(), number, text: part.to_owned() }));
        }
        Ok(())
    }

    fn include(&mut self, line: &SourceLine, directory: &Path, pattern: &str, depth: usize) -> anyhow::Result<()> {
        let paths = glob::expand(directory, pattern, self.files)
            .with_context(|| format!("{}:{}: this pattern matches too many files", line.file, line.number))?;

        // Files that exist on the node may be missing where the import runs, and their addresses would be lost.
        let full = directory.join(pattern);
        let fixed = full.ancestors().find(|path| !glob::has_wildcards(&path.to_string_lossy())).unwrap_or(&full);
        let (verdict, reason) = match paths.is_empty() {
            false => (ImportVerdict::Translated, String::new()),
            true if self.files.list(fixed).is_ok() => (ImportVerdict::Same, format!("no file matches {pattern}")),
            true => (
                ImportVerdict::Impossible,
                format!("{} was not found; remove the line if the node lacks it too", fixed.display()),
            ),
        };
        self.report(line, "include", verdict, &reason);

        for path in paths {
            match self.files.read(&path) {
                Ok(text) => self.read_file(&path, &text, depth + 1)?,
                // keepalived skips a directory.
                Err(_) if self.files.list(&path).is_ok() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Replaces `${NAME}`, and `$NAME` before a blank, a comma, `)` or the end. Returns `None` if nothing was replaced.
    /// A variable of several lines is replaced only at the end.
    fn expand_variables(&self, text: &str) -> Option<String> {
        let mut parts = text.split('$').peekable();
        let (mut expanded, mut is_changed) = (parts.next()?.to_owned(), false);
        while let Some(part) = parts.next().filter(|_| expanded.len() <= MAX_EXPANDED_BYTES) {
            let is_at_end = |rest: &str, parts: &mut std::iter::Peekable<_>| rest.is_empty() && parts.peek().is_none();
            let reference = match part.strip_prefix('{') {
                Some(inner) => inner.split_once('}'),
                None => Some(part.split_at(part.find(|ch| !is_name_character(ch)).unwrap_or(part.len())))
                    .filter(|(_, rest)| rest.starts_with([' ', '\t', ',', ')']) || is_at_end(rest, &mut parts)),
            };
            let replacement = reference.and_then(|(name, rest)| Some((self.variables.get(name)?, rest)));
            match replacement.filter(|(value, rest)| !value.contains('\n') || is_at_end(rest, &mut parts)) {
                Some((value, rest)) => {
                    expanded.extend([value, rest]);
                    is_changed = true;
                }
                None => expanded.extend(["$", part]),
            }
        }
        is_changed.then_some(expanded)
    }
}

/// Parses `ADDRESS PORT`, starting at the token `index`. A missing port means 0.
pub(super) fn endpoint_at(statement: &Statement, index: usize) -> Option<SocketAddr> {
    let port = match statement.token(index + 1) {
        "" => Some(0),
        text => text.parse().ok(),
    };
    statement.token(index).parse().ok().zip(port).map(|(ip, port)| SocketAddr::new(ip, port))
}
