//! Reads the files of the repository, and scans Rust source.
//!
//! This module uses only the standard library and starts no process, so that the result does not depend on where the sources are.

use crate::root;
use std::fs;
use std::ops::Range;
use std::path::Path;

/// Returns the path of every file in the repository, relative to its root. Skips `.git` and `target`.
pub fn files() -> Vec<String> {
    fn walk(directory: &Path, base: &Path, found: &mut Vec<String>) {
        let mut entries: Vec<_> = fs::read_dir(directory).expect("a readable directory").flatten().collect();
        entries.sort_by_key(fs::DirEntry::file_name);
        for entry in entries {
            let (path, name) = (entry.path(), entry.file_name());
            let kind = entry.file_type().expect("a file type");
            // In a linked work tree, .git is a file.
            if name == ".git" {
                continue;
            }
            if kind.is_dir() {
                if name != "target" {
                    walk(&path, base, found);
                }
            } else if kind.is_file() {
                let path = path.strip_prefix(base).expect("below the root");
                found.push(path.to_str().expect("a path in UTF-8").to_owned());
            }
        }
    }

    let mut found = Vec::new();
    walk(&root(), &root(), &mut found);
    found
}

pub fn read(path: &str) -> String {
    let bytes = fs::read(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"));
    String::from_utf8_lossy(&bytes).into_owned()
}

pub fn rust_files() -> Vec<String> {
    files().into_iter().filter(|path| path.ends_with(".rs")).collect()
}

/// Returns a Rust file without its test module, or nothing if the whole file is one.
pub fn product_code(path: &str) -> String {
    let source = if path.ends_with("tests.rs") { String::new() } else { read(path) };
    source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default().to_owned()
}

/// Returns the source with its comments and literals replaced by spaces. Byte offsets and line numbers are preserved.
pub fn extract_code(source: &str) -> String {
    let bytes = source.as_bytes();
    let mut code = bytes.to_vec();
    let mut at = 0;
    while at < bytes.len() {
        let end = literal_end(bytes, at);
        if end > at {
            for byte in &mut code[at..end] {
                if *byte != b'\n' {
                    *byte = b' ';
                }
            }
            at = end;
        } else {
            at += 1;
        }
    }
    String::from_utf8_lossy(&code).into_owned()
}

/// Returns the range of each string and character literal.
pub fn literal_ranges(source: &str) -> Vec<Range<usize>> {
    let (mut found, mut at) = (Vec::new(), 0);
    while at < source.len() {
        let end = literal_end(source.as_bytes(), at);
        found.extend((end > at && source.as_bytes()[at] != b'/').then_some(at..end));
        at = end.max(at + 1);
    }
    found
}

/// Returns the end of the comment or literal that begins at `at`, or `at` if none begins there.
fn literal_end(bytes: &[u8], at: usize) -> usize {
    let tail = &bytes[at..];
    let find = |needle: &[u8], from: usize| {
        tail[from..]
            .windows(needle.len())
            .position(|window| window == needle)
            .map_or(tail.len(), |offset| from + offset)
    };

    if tail.starts_with(b"//") {
        return at + find(b"\n", 0);
    }
    if tail.starts_with(b"/*") {
        return (at + find(b"*/", 2) + 2).min(bytes.len());
    }

    let in_word = at > 0 && (bytes[at - 1].is_ascii_alphanumeric() || bytes[at - 1] == b'_');
    let raw_at = if tail.starts_with(b"br") || tail.starts_with(b"cr") { 2 } else { 1 };
    if !in_word && (tail.starts_with(b"r") || raw_at == 2) {
        let hashes = tail[raw_at.min(tail.len())..].iter().take_while(|byte| **byte == b'#').count();
        if tail.get(raw_at + hashes) == Some(&b'"') {
            let mut close = vec![b'"'];
            close.resize(hashes + 1, b'#');
            return (at + find(&close, raw_at + hashes + 1) + close.len()).min(bytes.len());
        }
    }

    match tail[0] {
        b'"' => at + quoted_length(tail, b'"'),
        // A lifetime has no closing quote after its first character.
        b'\'' if tail.get(1) == Some(&b'\\') => at + quoted_length(tail, b'\''),
        b'\'' => {
            let width = std::str::from_utf8(&tail[1..tail.len().min(5)])
                .map_or(1, |text| text.chars().next().map_or(1, char::len_utf8));
            if tail.get(1 + width) == Some(&b'\'') { at + width + 2 } else { at }
        }
        _ => at,
    }
}

/// Returns the length of the quoted literal at the start of `tail`, including both quotes.
fn quoted_length(tail: &[u8], quote: u8) -> usize {
    let mut at = 1;
    while at < tail.len() && tail[at] != quote {
        at += if tail[at] == b'\\' { 2 } else { 1 };
    }
    (at + 1).min(tail.len())
}

/// Returns the first brace block at or after `from`. If a semicolon comes first, returns the empty range at that
/// semicolon.
pub fn next_block(code: &str, from: usize) -> Range<usize> {
    let (mut depth, mut bracket_depth, mut start) = (0_i32, 0_i32, from);
    for (offset, byte) in code[from..].bytes().enumerate() {
        match byte {
            b'(' | b'[' => bracket_depth += 1,
            b')' | b']' => bracket_depth -= 1,
            b';' if depth == 0 && bracket_depth == 0 => return from + offset..from + offset,
            b'{' => {
                if depth == 0 {
                    start = from + offset;
                }
                depth += 1;
            }
            b'}' => {
                depth -= 1;
                if depth == 0 {
                    return start..from + offset + 1;
                }
            }
            _ => {}
        }
    }
    start..code.len()
}

/// Returns the ranges of a source file that are compiled only for tests.
pub fn test_ranges(path: &str, code: &str) -> Vec<Range<usize>> {
    if path.starts_with("tests/") || path.contains("/tests/") {
        return std::iter::once(0..code.len()).collect();
    }
    let attributes = code.match_indices("#[cfg(test)]");
    attributes.map(|(at, attribute)| at..next_block(code, at + attribute.len()).end).collect()
}

pub fn is_word_at(text: &str, at: usize, length: usize) -> bool {
    let is_word_byte = |byte: Option<&u8>| byte.is_some_and(|byte| byte.is_ascii_alphanumeric() || *byte == b'_');
    let bytes = text.as_bytes();
    let before = at.checked_sub(1).and_then(|before| bytes.get(before));
    !is_word_byte(before) && !is_word_byte(bytes.get(at + length))
}

/// Returns the offsets at which `word` occurs as a whole identifier.
pub fn find_word<'a>(text: &'a str, word: &'a str) -> impl Iterator<Item = usize> + 'a {
    text.match_indices(word).map(|(at, _)| at).filter(move |at| is_word_at(text, *at, word.len()))
}

pub fn line_of(text: &str, at: usize) -> usize {
    text[..at].matches('\n').count() + 1
}

/// Returns the number of lines that are not blank. Size limits use this count, so that they do not discourage blank
/// lines.
pub fn count_nonblank_lines(text: &str) -> usize {
    text.lines().filter(|line| !line.trim().is_empty()).count()
}

/// Fails the test with all violations, if there are any.
pub fn assert_no_violations(violations: Vec<String>) {
    assert!(violations.is_empty(), "\n{}\n", violations.join("\n"));
}

#[test]
fn the_source_scanner_ignores_comments_and_literals() {
    let source = "fn a<'x>() { let s = r#\"fn \" {\"#; let c = '{'; /* } */ let d = '\\''; } // {\nfn b();\n";
    let code = extract_code(source);
    assert_eq!(code.len(), source.len());
    assert_eq!(count_nonblank_lines("fn a() {\n\n    b();\n  \n}\n"), 3);
    assert_eq!(find_word(&code, "fn").count(), 2);
    assert_eq!(code[next_block(&code, 0)].matches('{').count(), 1);
    assert!(next_block(&code, code.find("fn b").expect("the second function")).is_empty());
    assert_eq!(literal_ranges(source).len(), 3);
}
