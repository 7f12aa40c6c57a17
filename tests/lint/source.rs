//! Reads the files of the repository, and scans Rust source.
//!
//! It uses only the standard library and starts no process, so that the result does not depend on where the sources are.

use crate::root;
use std::fs;
use std::ops::Range;
use std::path::Path;

/// Every file of the repository by its path from the root, what tools generate left out.
pub fn files() -> Vec<String> {
    fn walk(directory: &Path, base: &Path, found: &mut Vec<String>) {
        let mut entries: Vec<_> = fs::read_dir(directory).expect("a readable folder").flatten().collect();
        entries.sort_by_key(fs::DirEntry::file_name);
        for entry in entries {
            let (path, name) = (entry.path(), entry.file_name());
            let kind = entry.file_type().expect("a kind of file");
            // In a second work tree .git is a file.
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

/// The source with comments and the insides of literals blanked; as long, line for line, as before.
pub fn code(source: &str) -> String {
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
pub fn literals(source: &str) -> Vec<Range<usize>> {
    let (mut found, mut at) = (Vec::new(), 0);
    while at < source.len() {
        let end = literal_end(source.as_bytes(), at);
        found.extend((end > at && source.as_bytes()[at] != b'/').then_some(at..end));
        at = end.max(at + 1);
    }
    found
}

/// Where the comment or literal that begins at `at` ends; `at` if none does.
fn literal_end(bytes: &[u8], at: usize) -> usize {
    let rest = &bytes[at..];
    let find = |needle: &[u8], from: usize| {
        rest[from..].windows(needle.len()).position(|window| window == needle).map_or(rest.len(), |it| from + it)
    };
    if rest.starts_with(b"//") {
        return at + find(b"\n", 0);
    }
    if rest.starts_with(b"/*") {
        return (at + find(b"*/", 2) + 2).min(bytes.len());
    }
    let in_word = at > 0 && (bytes[at - 1].is_ascii_alphanumeric() || bytes[at - 1] == b'_');
    let raw_at = if rest.starts_with(b"br") || rest.starts_with(b"cr") { 2 } else { 1 };
    if !in_word && (rest.starts_with(b"r") || raw_at == 2) {
        let hashes = rest[raw_at.min(rest.len())..].iter().take_while(|byte| **byte == b'#').count();
        if rest.get(raw_at + hashes) == Some(&b'"') {
            let mut close = vec![b'"'];
            close.resize(hashes + 1, b'#');
            return (at + find(&close, raw_at + hashes + 1) + close.len()).min(bytes.len());
        }
    }
    match rest[0] {
        b'"' => at + quoted(rest, b'"'),
        // A lifetime has no closing quote behind its first character.
        b'\'' if rest.get(1) == Some(&b'\\') => at + quoted(rest, b'\''),
        b'\'' => {
            let width = std::str::from_utf8(&rest[1..rest.len().min(5)])
                .map_or(1, |text| text.chars().next().map_or(1, char::len_utf8));
            if rest.get(1 + width) == Some(&b'\'') { at + width + 2 } else { at }
        }
        _ => at,
    }
}

fn quoted(rest: &[u8], quote: u8) -> usize {
    let mut at = 1;
    while at < rest.len() && rest[at] != quote {
        at += if rest[at] == b'\\' { 2 } else { 1 };
    }
    (at + 1).min(rest.len())
}

/// The block that begins at or behind `from`, or the empty range at the semicolon that comes first.
pub fn block(code: &str, from: usize) -> Range<usize> {
    let (mut depth, mut inner, mut start) = (0_i32, 0_i32, from);
    for (offset, byte) in code[from..].bytes().enumerate() {
        match byte {
            b'(' | b'[' => inner += 1,
            b')' | b']' => inner -= 1,
            b';' if depth == 0 && inner == 0 => return from + offset..from + offset,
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

/// Parts of a source that are compiled for tests only.
pub fn test_parts(path: &str, code: &str) -> Vec<Range<usize>> {
    if path.starts_with("tests/") || path.contains("/tests/") {
        return std::iter::once(0..code.len()).collect();
    }
    let marks = code.match_indices("#[cfg(test)]");
    marks.map(|(at, mark)| at..block(code, at + mark.len()).end).collect()
}

pub fn is_word_at(text: &str, at: usize, length: usize) -> bool {
    let word = |byte: Option<&u8>| byte.is_some_and(|byte| byte.is_ascii_alphanumeric() || *byte == b'_');
    let bytes = text.as_bytes();
    let before = at.checked_sub(1).and_then(|before| bytes.get(before));
    !word(before) && !word(bytes.get(at + length))
}

pub fn words<'a>(text: &'a str, word: &'a str) -> impl Iterator<Item = usize> + 'a {
    text.match_indices(word).map(|(at, _)| at).filter(move |at| is_word_at(text, *at, word.len()))
}

pub fn line_of(text: &str, at: usize) -> usize {
    text[..at].matches('\n').count() + 1
}

/// Returns the number of lines that are not blank, so that no limit discourages paragraphs.
pub fn length(text: &str) -> usize {
    text.lines().filter(|line| !line.trim().is_empty()).count()
}

pub fn none(complaints: Vec<String>) {
    assert!(complaints.is_empty(), "\n{}\n", complaints.join("\n"));
}

#[test]
fn the_reader_of_sources_sees_code_only() {
    let source = "fn a<'x>() { let s = r#\"fn \" {\"#; let c = '{'; /* } */ let d = '\\''; } // {\nfn b();\n";
    let code = code(source);
    assert_eq!(code.len(), source.len());
    assert_eq!(length("fn a() {\n\n    b();\n  \n}\n"), 3);
    assert_eq!(words(&code, "fn").count(), 2);
    assert_eq!(code[block(&code, 0)].matches('{').count(), 1);
    assert!(block(&code, code.find("fn b").expect("the second one")).is_empty());
    assert_eq!(literals(source).len(), 3);
}
