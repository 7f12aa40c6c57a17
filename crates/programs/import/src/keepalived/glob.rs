//! Expands the pattern of an `include` as glob(3) does, with braces. The files may be on another node.

use crate::FileSource;
use std::path::{Path, PathBuf};

/// The limit for the alternatives of a pattern, and for the paths that match at each level.
const MAX_MATCHES: usize = 4096;

/// Returns true if a text matches anything but itself.
pub(super) fn has_wildcards(text: &str) -> bool {
    text.contains(['*', '?', '[', '{'])
}

/// Returns the paths that match a pattern, in the order in which keepalived reads them, or `None` if there are too many.
/// A relative pattern starts at `directory`.
pub(super) fn expand(directory: &Path, pattern: &str, files: &mut dyn FileSource) -> Option<Vec<PathBuf>> {
    let mut matches = Vec::new();
    for alternative in expand_braces(pattern)? {
        let mut paths = vec![if alternative.starts_with('/') { PathBuf::from("/") } else { directory.to_owned() }];
        let parts: Vec<&str> = alternative.split('/').filter(|part| !part.is_empty()).collect();
        for (index, part) in parts.iter().enumerate() {
            if index + 1 < parts.len() && !has_wildcards(part) {
                paths.iter_mut().for_each(|path| path.push(part));
                continue;
            }

            let part: Vec<char> = part.chars().collect();
            let is_match = |name: &String| {
                (part[0] == '.' || !name.starts_with('.')) && is_match(&part, &name.chars().collect::<Vec<_>>())
            };
            let children = |parent: PathBuf| {
                files.list(&parent).unwrap_or_default().into_iter().filter(is_match).map(move |name| parent.join(name))
            };
            paths = paths.into_iter().flat_map(children).collect();
            if matches.len() + paths.len() > MAX_MATCHES {
                return None;
            }
        }
        paths.sort_by(|a, b| a.as_os_str().cmp(b.as_os_str()));
        matches.append(&mut paths);
    }
    Some(matches)
}

/// Replaces each `{a,b}` by its alternatives, from left to right.
fn expand_braces(pattern: &str) -> Option<Vec<String>> {
    let (mut expanded, mut pending) = (Vec::new(), vec![pattern.to_owned()]);
    for _ in 0..MAX_MATCHES {
        let Some(text) = pending.pop() else { return Some(expanded) };
        match first_brace_group(&text).as_deref() {
            Some(marks @ [open, .., close]) => {
                let alternatives = marks.windows(2).rev().map(|pair| &text[pair[0] + 1..pair[1]]);
                pending.extend(alternatives.map(|middle| [&text[..*open], middle, &text[close + 1..]].concat()));
            }
            _ => expanded.push(text),
        }
        if pending.len() > MAX_MATCHES {
            break;
        }
    }
    None
}

/// Returns the offsets of the first opening brace, of the commas that belong to it, and of its closing brace.
fn first_brace_group(text: &str) -> Option<Vec<usize>> {
    let (mut marks, mut depth) = (Vec::new(), 0);
    for (offset, ch) in text.char_indices().skip_while(|(_, ch)| *ch != '{') {
        depth += usize::from(ch == '{');
        marks.extend((depth == 1 && "{,}".contains(ch)).then_some(offset));
        depth -= usize::from(ch == '}');
        if depth == 0 {
            return Some(marks);
        }
    }
    None
}

/// Matches a file name against a pattern with `*`, `?` and `[...]`.
fn is_match(pattern: &[char], name: &[char]) -> bool {
    let (mut pattern_pos, mut name_pos, mut last_star) = (0, 0, None);
    while name_pos < name.len() {
        if pattern.get(pattern_pos) == Some(&'*') {
            pattern_pos += 1;
            last_star = Some((pattern_pos, name_pos));
        } else if let Some(length) = match_character(&pattern[pattern_pos..], name[name_pos]) {
            pattern_pos += length;
            name_pos += 1;
        } else if let Some((after_star, resume_pos)) = last_star {
            // Backtrack, and let the last `*` match one more character.
            (pattern_pos, name_pos) = (after_star, resume_pos + 1);
            last_star = Some((pattern_pos, name_pos));
        } else {
            return false;
        }
    }
    pattern[pattern_pos..].iter().all(|ch| *ch == '*')
}

/// Returns the length of the first element of a pattern, if that element matches `ch`.
fn match_character(pattern: &[char], ch: char) -> Option<usize> {
    let is_negated = matches!(pattern, ['[', '!' | '^', ..]);
    let start = 1 + usize::from(is_negated);
    let end = pattern.iter().skip(start + 1).position(|ch| *ch == ']').map(|length| start + 1 + length);
    match (pattern, end) {
        (['[', ..], Some(end)) => {
            let (mut set, mut is_member) = (&pattern[start..end], false);
            while let [low, '-', high, rest @ ..] | [low @ high, rest @ ..] = set {
                is_member |= (*low..=*high).contains(&ch);
                set = rest;
            }
            (is_member != is_negated).then_some(end + 1)
        }
        (['\\', escaped, ..], _) => (*escaped == ch).then_some(2),
        ([first, ..], _) => (*first == '?' || *first == ch).then_some(1),
        ([], _) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn braces_expand_in_order_and_may_be_nested() {
        assert_eq!(expand_braces("{b,a{1,2}}/{x,}").unwrap(), ["b/x", "b/", "a1/x", "a1/", "a2/x", "a2/"]);
        assert_eq!(expand_braces("open{a,b").unwrap(), ["open{a,b"]);
        assert_eq!(expand_braces(&"{a,b}".repeat(30)), None);
    }

    #[test]
    fn names_match_stars_and_sets() {
        let matches = |pattern: &str| is_match(&pattern.chars().collect::<Vec<_>>(), &['v', '7', '.', 'c']);
        assert!(["*", "v?.*", "*[0-9].c", "[^a-u]7*c", "[xv]*"].into_iter().all(matches));
        assert!(!["*.d", "v[0-6].c", "[^v]*", "v7.c?", "[v"].into_iter().any(matches));
    }
}
