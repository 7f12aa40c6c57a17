//! Reads keepalived.conf with its includes, `$NAME=` variables and `@host` conditions.

use crate::import::blocks::{self, Item, Line};
use crate::import::{Files, Verdict};
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;

/// Limits on the expanded configuration. They also end includes and variables that refer to themselves.
const FILES_MAX: usize = 1000;
const BYTES_MAX: usize = 8 << 20;
const EXPANSIONS_MAX: usize = 256;

struct Reader<'a> {
    host: &'a str,
    files: &'a mut dyn Files,
    variables: BTreeMap<String, String>,
    lines: Vec<Line>,
    /// The lines that were handled here, for the report.
    handled: Vec<Item>,
    count: usize,
    bytes: usize,
}

/// Returns the statements that keepalived would read on `node`.
pub(super) fn read(node: &str, path: &Path, files: &mut dyn Files) -> Result<Item, String> {
    let host = node.split('.').next().unwrap_or(node);
    let variables = BTreeMap::from([("_INSTANCE".to_owned(), host.to_owned())]);
    let mut reader = Reader { host, files, variables, lines: Vec::new(), handled: Vec::new(), count: 0, bytes: 0 };
    reader.file(path, 0)?;
    let mut root = blocks::parse(&reader.lines, &['#', '!'])?;
    root.children.append(&mut reader.handled);
    Ok(root)
}

/// Matches a file name against a pattern with `*` and `?`.
fn matches(pattern: &[char], name: &[char]) -> bool {
    let (mut at, mut used, mut star) = (0, 0, None);
    while used < name.len() {
        match (pattern.get(at), star) {
            (Some('*'), _) => (at, star) = (at + 1, Some((at, used))),
            (Some(letter), _) if *letter == '?' || *letter == name[used] => (at, used) = (at + 1, used + 1),
            (_, Some((position, from))) => (at, used, star) = (position + 1, from + 1, Some((position, from + 1))),
            (_, None) => return false,
        }
    }
    pattern[at..].iter().all(|letter| *letter == '*')
}

impl Reader<'_> {
    fn file(&mut self, path: &Path, depth: usize) -> Result<(), String> {
        self.count += 1;
        if self.count > FILES_MAX || depth > 16 {
            return Err(format!("{}: too many files are included; does one include itself?", path.display()));
        }
        let (text, file): (String, Rc<str>) = (self.files.read(path)?, path.display().to_string().into());
        let directory = path.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new("."));
        for (index, text) in text.trim_start_matches('\u{feff}').lines().enumerate() {
            let line = Line { file: file.clone(), number: index + 1, text: text.trim().to_owned() };
            self.line(line, directory, depth)?;
        }
        Ok(())
    }

    fn line(&mut self, mut line: Line, directory: &Path, depth: usize) -> Result<(), String> {
        if line.text.is_empty() || line.text.starts_with(['#', '!']) {
            return Ok(());
        }
        if let Some(condition) = line.text.strip_prefix('@') {
            let (host, rest) = condition.split_once(char::is_whitespace).unwrap_or((condition, ""));
            if host.strip_prefix('^').map_or(host != self.host, |other| other == self.host) {
                self.handled.push(Item::reported(
                    &line,
                    &format!("@{host}"),
                    Verdict::Dropped,
                    "it is for another node",
                ));
                return Ok(());
            }
            line.text = rest.trim().to_owned();
        }
        let is_name = |name: &str| name.chars().all(|it| it.is_ascii_alphanumeric() || it == '_');
        let definition = line.text.strip_prefix('$').and_then(|rest| rest.split_once('='));
        if let Some((name, value)) = definition.filter(|(name, _)| is_name(name.trim_end())) {
            let (verdict, reason) = match value.ends_with('\\') {
                true => (Verdict::Refused, "variables of several lines are not supported"),
                false => (Verdict::Translated, ""),
            };
            self.handled.push(Item::reported(&line, &format!("${name}"), verdict, reason));
            self.variables.insert(name.trim_end().to_owned(), value.trim().to_owned());
            return Ok(());
        }
        self.variables.insert("_PWD".to_owned(), directory.display().to_string());
        line.text = self.expand(&line)?;
        self.bytes += line.text.len();
        if self.bytes > BYTES_MAX {
            return Err(format!("{}: the configuration is larger than {} MiB", line.file, BYTES_MAX >> 20));
        }
        let (keyword, rest) = line.text.split_once(char::is_whitespace).unwrap_or((&line.text, ""));
        if keyword.starts_with('~') {
            self.handled.push(Item::reported(
                &line,
                keyword,
                Verdict::Refused,
                "write out the lines that it generates",
            ));
        } else if keyword.strip_prefix("include").is_some_and(|kind| ["", "r", "m", "w", "b", "a"].contains(&kind)) {
            return self.include(&line, &directory.join(rest.trim().trim_matches('"')), depth);
        } else {
            self.lines.push(line);
        }
        Ok(())
    }

    fn include(&mut self, line: &Line, pattern: &Path, depth: usize) -> Result<(), String> {
        let directory = pattern.parent().unwrap_or(Path::new("/"));
        let wanted: Vec<char> = pattern.file_name().unwrap_or_default().to_string_lossy().chars().collect();
        let mut names = self.files.list(directory).unwrap_or_default();
        names.retain(|name| !name.starts_with('.') && matches(&wanted, &name.chars().collect::<Vec<_>>()));
        names.sort();
        let is_pattern = wanted.contains(&'*') && !pattern.to_string_lossy().contains(['[', '{']);
        let (verdict, reason) = match (names.is_empty(), is_pattern) {
            (false, _) => (Verdict::Translated, String::new()),
            (true, true) => (Verdict::Warning, format!("no file matches {}", pattern.display())),
            (true, false) => (Verdict::Refused, format!("{} was not found", pattern.display())),
        };
        self.handled.push(Item::reported(line, "include", verdict, &reason));
        names.iter().try_for_each(|name| self.file(&directory.join(name), depth + 1))
    }

    /// Replaces `$NAME` and `${NAME}`, also within values. An unknown name stays, since it may be meant for a shell.
    fn expand(&self, line: &Line) -> Result<String, String> {
        let (mut text, mut from) = (line.text.clone(), 0);
        let mut count = 0;
        while let Some(at) = text[from..].find('$').map(|at| from + at) {
            let rest = &text[at + 1..];
            let (name, length) = match rest.strip_prefix('{').and_then(|inner| inner.split_once('}')) {
                Some((name, _)) => (name, name.len() + 2),
                None => {
                    let length = rest.find(|it: char| !it.is_ascii_alphanumeric() && it != '_').unwrap_or(rest.len());
                    (&rest[..length], length)
                }
            };
            let Some(value) = self.variables.get(name) else {
                from = at + 1;
                continue;
            };
            count += 1;
            if count > EXPANSIONS_MAX || text.len() > BYTES_MAX {
                return Err(format!("{}:{}: ${name} refers to itself, or is too long", line.file, line.number));
            }
            text.replace_range(at..=at + length, value);
            from = at;
        }
        Ok(text)
    }
}
