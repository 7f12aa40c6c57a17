//! Reads keepalived.conf with its includes, `$NAME=` variables and `@host` conditions.

use crate::blocks::{self, SourceLine, Statement};
use crate::{FileSource, ImportVerdict};
use anyhow::bail;
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;

/// Limits on the expanded configuration. They also stop includes and variables that refer to themselves.
const MAX_INCLUDED_FILES: usize = 1000;
const MAX_EXPANDED_BYTES: usize = 8 << 20;
const MAX_EXPANSIONS_PER_LINE: usize = 256;

struct ConfReader<'a> {
    host: &'a str,
    files: &'a mut dyn FileSource,
    variables: BTreeMap<String, String>,
    lines: Vec<SourceLine>,
    /// The includes, variables and conditions that this reader has handled, kept for the report.
    handled_directives: Vec<Statement>,
    file_count: usize,
    bytes: usize,
}

/// Returns the statements that keepalived would read on `node`.
pub(super) fn read(node: &str, path: &Path, files: &mut dyn FileSource) -> anyhow::Result<Statement> {
    let host = node.split('.').next().unwrap_or(node);
    let variables = BTreeMap::from([("_INSTANCE".to_owned(), host.to_owned())]);
    let mut reader = ConfReader {
        host,
        files,
        variables,
        lines: Vec::new(),
        handled_directives: Vec::new(),
        file_count: 0,
        bytes: 0,
    };
    reader.read_file(path, 0)?;
    let mut root = blocks::parse(&reader.lines, &['#', '!'])?;
    root.children.append(&mut reader.handled_directives);
    Ok(root)
}

/// Matches a file name against a pattern with `*` and `?`.
fn matches_glob(pattern: &[char], name: &[char]) -> bool {
    let (mut pattern_pos, mut name_pos, mut last_star) = (0, 0, None);
    while name_pos < name.len() {
        match (pattern.get(pattern_pos), last_star) {
            (Some('*'), _) => {
                last_star = Some((pattern_pos, name_pos));
                pattern_pos += 1;
            }
            (Some(ch), _) if *ch == '?' || *ch == name[name_pos] => {
                pattern_pos += 1;
                name_pos += 1;
            }
            // Backtrack, and let the last `*` match one more character.
            (_, Some((star_pos, resume_pos))) => {
                pattern_pos = star_pos + 1;
                name_pos = resume_pos + 1;
                last_star = Some((star_pos, name_pos));
            }
            (_, None) => return false,
        }
    }
    pattern[pattern_pos..].iter().all(|ch| *ch == '*')
}

impl ConfReader<'_> {
    fn read_file(&mut self, path: &Path, depth: usize) -> anyhow::Result<()> {
        self.file_count += 1;
        if self.file_count > MAX_INCLUDED_FILES || depth > 16 {
            bail!("{}: too many files are included; does one include itself?", path.display());
        }

        let (text, file): (String, Rc<str>) = (self.files.read(path)?, path.display().to_string().into());
        let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        for (index, text) in text.trim_start_matches('\u{feff}').lines().enumerate() {
            let line = SourceLine { file: file.clone(), number: index + 1, text: text.trim().to_owned() };
            self.read_line(line, directory, depth)?;
        }
        Ok(())
    }

    fn read_line(&mut self, mut line: SourceLine, directory: &Path, depth: usize) -> anyhow::Result<()> {
        if line.text.is_empty() || line.text.starts_with(['#', '!']) {
            return Ok(());
        }

        if let Some(condition) = line.text.strip_prefix('@') {
            let (host, tail) = condition.split_once(char::is_whitespace).unwrap_or((condition, ""));
            let is_for_other_node = host.strip_prefix('^').map_or(host != self.host, |other| other == self.host);
            if is_for_other_node {
                self.handled_directives.push(Statement::with_finding(
                    &line,
                    &format!("@{host}"),
                    ImportVerdict::Same,
                    "it is for another node",
                ));
                return Ok(());
            }
            line.text = tail.trim().to_owned();
        }

        let is_name = |name: &str| name.chars().all(|ch| ch.is_ascii_alphanumeric() || ch == '_');
        let definition = line.text.strip_prefix('$').and_then(|tail| tail.split_once('='));
        if let Some((name, value)) = definition.filter(|(name, _)| is_name(name.trim_end())) {
            let (verdict, reason) = match value.ends_with('\\') {
                true => (ImportVerdict::Impossible, "variables of several lines are not supported"),
                false => (ImportVerdict::Translated, ""),
            };
            self.handled_directives.push(Statement::with_finding(&line, &format!("${name}"), verdict, reason));
            self.variables.insert(name.trim_end().to_owned(), value.trim().to_owned());
            return Ok(());
        }

        self.variables.insert("_PWD".to_owned(), directory.display().to_string());
        line.text = self.expand(&line)?;
        self.bytes += line.text.len();
        if self.bytes > MAX_EXPANDED_BYTES {
            bail!("{}: the configuration is larger than {} MiB", line.file, MAX_EXPANDED_BYTES >> 20);
        }

        let (keyword, tail) = line.text.split_once(char::is_whitespace).unwrap_or((&line.text, ""));
        if keyword.starts_with('~') {
            self.handled_directives.push(Statement::with_finding(
                &line,
                keyword,
                ImportVerdict::Impossible,
                "write out the lines that it generates",
            ));
        } else if keyword.strip_prefix("include").is_some_and(|kind| ["", "r", "m", "w", "b", "a"].contains(&kind)) {
            return self.include(&line, &directory.join(tail.trim().trim_matches('"')), depth);
        } else {
            self.lines.push(line);
        }
        Ok(())
    }

    fn include(&mut self, line: &SourceLine, pattern: &Path, depth: usize) -> anyhow::Result<()> {
        let directory = pattern.parent().unwrap_or(Path::new("/"));
        let name_pattern: Vec<char> = pattern.file_name().unwrap_or_default().to_string_lossy().chars().collect();
        let mut names = self.files.list(directory).unwrap_or_default();
        names.retain(|name| !name.starts_with('.') && matches_glob(&name_pattern, &name.chars().collect::<Vec<_>>()));
        names.sort();

        let is_pattern = name_pattern.contains(&'*') && !pattern.to_string_lossy().contains(['[', '{']);
        let (verdict, reason) = match (names.is_empty(), is_pattern) {
            (false, _) => (ImportVerdict::Translated, String::new()),
            (true, true) => (ImportVerdict::Changed("include"), format!("no file matches {}", pattern.display())),
            (true, false) => (ImportVerdict::Impossible, format!("{} was not found", pattern.display())),
        };
        self.handled_directives.push(Statement::with_finding(line, "include", verdict, &reason));
        names.iter().try_for_each(|name| self.read_file(&directory.join(name), depth + 1))
    }

    /// Replaces `$NAME` and `${NAME}`, also within the substituted values. An unknown name is kept, since it may be
    /// meant for a shell.
    fn expand(&self, line: &SourceLine) -> anyhow::Result<String> {
        let (mut text, mut search_from) = (line.text.clone(), 0);
        let mut expansions = 0;
        while let Some(dollar) = text[search_from..].find('$').map(|dollar| search_from + dollar) {
            let tail = &text[dollar + 1..];
            let (name, length) = match tail.strip_prefix('{').and_then(|inner| inner.split_once('}')) {
                Some((name, _)) => (name, name.len() + 2),
                None => {
                    let length = tail.find(|ch: char| !ch.is_ascii_alphanumeric() && ch != '_').unwrap_or(tail.len());
                    (&tail[..length], length)
                }
            };

            let Some(value) = self.variables.get(name) else {
                search_from = dollar + 1;
                continue;
            };

            expansions += 1;
            if expansions > MAX_EXPANSIONS_PER_LINE || text.len() > MAX_EXPANDED_BYTES {
                bail!("{}:{}: ${name} refers to itself, or is too long", line.file, line.number);
            }
            text.replace_range(dollar..=dollar + length, value);
            search_from = dollar;
        }
        Ok(text)
    }
}
