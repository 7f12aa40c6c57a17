//! Searches bytes for secrets in the encodings in which programs print them.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

/// Shorter secrets match only as whole words, and their Base64 and hexadecimal forms are not searched for.
const SHORT_SECRET_LEN: usize = 6;
/// A prefix of this many characters counts as a match, because long output is truncated.
const MIN_PREFIX_LEN: usize = 12;
/// The output of a program is cut at this length or later, possibly in the middle of a secret.
const MIN_TRUNCATED_LEN: usize = 200;
/// A prefix of this many characters counts as a match at the end of output that may have been cut.
const MIN_TRUNCATED_PREFIX_LEN: usize = 3;
/// A value of this length is not an ordinary word, whatever its characters.
const DISTINCTIVE_LEN: usize = 16;

/// The program that produced a text.
#[derive(Clone, Copy)]
pub(super) enum TextOrigin<'a> {
    /// Hearth, with the names that must stay readable.
    Hearth(&'a BTreeSet<String>),
    /// Hearth, where only a secret after its label counts.
    Labelled,
    /// Another program, which may print a secret anywhere and in any form.
    External,
}

/// The contexts in which a string counts as a secret.
#[derive(Clone, Default)]
pub(super) struct SecretPattern {
    /// The prefixes after which the string counts in any text, such as `password=` or `-a `.
    labels: BTreeSet<String>,
    /// True if the string counts anywhere in Hearth's own text, because it cannot be mistaken for an ordinary word.
    is_distinctive: bool,
    /// True if the string counts anywhere in the text of other programs.
    is_external: bool,
}

impl SecretPattern {
    /// Returns the needle for a value that follows the text `before` in the configuration.
    pub(super) fn for_own_text(before: &str, value: &str) -> SecretPattern {
        let before = before.trim_end_matches(['"', '\'', '\\']);
        let is_name = |c: char| c.is_ascii() && is_name_byte(c as u8);
        let (head, separator) = before.split_at(before.trim_end_matches(|c| !is_name(c)).len());
        let name = &head[head.trim_end_matches(is_name).len()..];

        // Separate arguments are printed as in haresources, in a shell or in a JSON array.
        let is_separate = separator == "::" || separator.starts_with(char::is_whitespace);
        let separators = [separator].into_iter().chain(["::", " "].into_iter().filter(|_| is_separate));
        let labels = separators.filter(|_| !name.is_empty()).map(|separator| format!("{name}{separator}")).collect();

        let is_mixed = value.contains(char::is_alphabetic) && value.contains(|c: char| !c.is_alphabetic() && c != '_');
        SecretPattern {
            labels,
            is_distinctive: value.len() >= DISTINCTIVE_LEN || (value.len() >= SHORT_SECRET_LEN && is_mixed),
            is_external: false,
        }
    }

    pub(super) fn for_external_text() -> SecretPattern {
        SecretPattern { is_external: true, ..SecretPattern::default() }
    }

    fn is_labelled(&self, before: &[u8]) -> bool {
        let quotes = before.iter().rev().take(8).take_while(|byte| b"\"'\\".contains(byte)).count();
        self.labels.iter().any(|label| before[..before.len() - quotes].ends_with(label.as_bytes()))
    }
}

/// The strings to search for.
#[derive(Clone, Default)]
pub(super) struct SecretPatterns {
    /// Indexed by [`bucket_of`] of the first byte.
    buckets: BTreeMap<u8, BTreeMap<String, SecretPattern>>,
    /// One bit for each bucket that matters in Hearth's own text. Most clusters have none, and their output is not searched.
    own_buckets: u128,
}

/// Returns the bucket for secrets that begin with `byte`. Each ASCII letter and digit has its own bucket, because
/// programs never escape them. All other characters share one bucket.
fn bucket_of(byte: u8) -> u8 {
    if byte.is_ascii_alphanumeric() { byte } else { 0 }
}

/// Returns true for the characters of the name of a node, resource or option.
pub(super) fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-_.".contains(&byte)
}

impl SecretPatterns {
    pub(super) fn add(&mut self, value: String, needle: SecretPattern) {
        let Some(first) = value.bytes().next().map(bucket_of) else { return };
        self.own_buckets |= u128::from(needle.is_distinctive || !needle.labels.is_empty()) << first;
        let existing = self.buckets.entry(first).or_default().entry(value).or_default();
        existing.labels.extend(needle.labels);
        existing.is_distinctive |= needle.is_distinctive;
        existing.is_external |= needle.is_external;
    }

    pub(super) fn merge(&mut self, other: SecretPatterns) {
        other.buckets.into_values().flatten().for_each(|(value, needle)| self.add(value, needle));
    }

    pub(super) fn may_occur_in_own_text(&self) -> bool {
        self.own_buckets != 0
    }

    /// Returns the matches in order. Overlapping matches are merged.
    pub(super) fn find(&self, text: &[u8], origin: TextOrigin<'_>) -> Vec<Range<usize>> {
        let (mut found, mut scratch) = (Vec::new(), Default::default());
        let is_external = matches!(origin, TextOrigin::External);
        let buckets = if is_external { u128::MAX } else { self.own_buckets };
        if buckets == 0 {
            return found;
        }

        let is_glued = |at: Option<usize>| at.and_then(|at| text.get(at)).is_some_and(u8::is_ascii_alphanumeric);
        for (start, byte) in text.iter().enumerate().filter(|(_, byte)| buckets >> bucket_of(**byte) & 1 == 1) {
            for (value, needle) in self.buckets.get(&bucket_of(*byte)).into_iter().flatten() {
                let counts_anywhere = match origin {
                    TextOrigin::Hearth(_) => needle.is_distinctive,
                    TextOrigin::Labelled => false,
                    TextOrigin::External => needle.is_external,
                };
                if !may_begin(value, &text[start..]) || !(counts_anywhere || needle.is_labelled(&text[..start])) {
                    continue;
                }

                let is_truncated = is_external && text.len() >= MIN_TRUNCATED_LEN;
                let Some(end) = match_end(value, (text, is_truncated), start, &mut scratch) else { continue };
                let needs_boundary = value.len() < SHORT_SECRET_LEN || value.bytes().all(|byte| byte.is_ascii_digit());
                let is_public =
                    || matches!(origin, TextOrigin::Hearth(names) if names.contains(name_at(text, start..end)));
                let is_unlabelled_match =
                    || counts_anywhere && !(needs_boundary && is_glued(start.checked_sub(1))) && !is_public();
                if !(needs_boundary && is_glued(Some(end)))
                    && (needle.is_labelled(&text[..start]) || is_unlabelled_match())
                {
                    found.push(start..end);
                }
            }
        }
        super::merge_spans(found)
    }
}

/// Rules out most candidates by their second byte, which is much cheaper than [`match_end`].
fn may_begin(value: &str, text: &[u8]) -> bool {
    match (value.as_bytes(), text) {
        ([first, second, ..], [_, seen, ..]) if first.is_ascii_alphanumeric() && second.is_ascii_alphanumeric() => {
            seen == second || *seen == 0
        }
        _ => true,
    }
}

/// Returns the whole name that a span is part of.
fn name_at(text: &[u8], span: Range<usize>) -> &str {
    let before = text[..span.start].iter().rev().take_while(|byte| is_name_byte(**byte)).count();
    let after = text[span.end..].iter().take_while(|byte| is_name_byte(**byte)).count();
    core::str::from_utf8(&text[span.start - before..span.end + after]).unwrap_or("*").trim_end_matches('.')
}

/// Returns the end of a match at `start`. A character can have several spellings, so a set of positions is advanced.
fn match_end(
    needle: &str,
    (text, is_truncated): (&[u8], bool),
    start: usize,
    (ends, next): &mut (Vec<usize>, Vec<usize>),
) -> Option<usize> {
    ends.clear();
    ends.push(start);
    for (matched, character) in needle.chars().enumerate() {
        next.clear();
        for end in ends.iter().copied() {
            // UTF-16 has a zero byte between ASCII characters.
            let at = end + usize::from(matched > 0 && text.get(end) == Some(&0));
            find_spellings(character, &text[at..], &mut |length| next.push(at + length));
        }

        if next.is_empty() {
            let is_cut =
                |end: usize| is_truncated && matched >= MIN_TRUNCATED_PREFIX_LEN && matches!(text[end..], [] | [b'.']);
            return ends.last().copied().filter(|end| matched >= MIN_PREFIX_LEN || is_cut(*end));
        }

        next.sort_unstable();
        next.dedup();
        core::mem::swap(ends, next);
    }
    // Return the shortest match, so that a backslash that escapes the following character is not masked.
    ends.first().copied()
}

/// Reports the length of each spelling of the character that the text starts with.
fn find_spellings(character: char, text: &[u8], report: &mut dyn FnMut(usize)) {
    let Some(first) = text.first().copied() else { return };
    let mut buffer = [0; 4];
    let utf8 = character.encode_utf8(&mut buffer).as_bytes();
    let mut accept = |spelling: &[u8]| {
        if text.get(..spelling.len()).is_some_and(|prefix| prefix.eq_ignore_ascii_case(spelling)) {
            report(spelling.len());
        }
    };

    if character.is_ascii_alphanumeric() {
        return if first == utf8[0] {
            report(1)
        };
    }

    accept(utf8);
    let hex_escaped = |prefix: &str| utf8.iter().map(|byte| format!("{prefix}{byte:02x}")).collect::<String>();
    match (first, character) {
        (b'%', _) => accept(hex_escaped("%").as_bytes()),
        (b'+', ' ') => accept(b"+"),
        (b'\'', '\'') => [&br"'\''"[..], br#"'"'"'"#].into_iter().for_each(accept),
        (b'&', _) => {
            let names = [('&', "&amp;"), ('<', "&lt;"), ('>', "&gt;"), ('"', "&quot;"), ('\'', "&apos;")];
            names.iter().filter(|(escaped, _)| *escaped == character).for_each(|(_, name)| accept(name.as_bytes()));
            accept(format!("&#{};", u32::from(character)).as_bytes());
        }
        (b'\\', _) => {
            accept(hex_escaped("\\x").as_bytes());
            accept(utf8.iter().map(|byte| format!("\\{byte:03o}")).collect::<String>().as_bytes());
            accept(format!("\\u{:04x}", u32::from(character)).as_bytes());
            // Each layer of JSON or shell quoting doubles the backslashes.
            for count in 1..=text.iter().take(7).take_while(|byte| **byte == b'\\').count() {
                accept(&[&text[..count], utf8].concat());
            }
        }
        // A file or a program that uses a legacy encoding has other bytes for the same character.
        (0x80.., '\u{80}'..) => (1..=text.iter().take(3).take_while(|byte| **byte >= 0x80).count()).for_each(report),
        _ => {}
    }
}

/// Returns the hexadecimal and Base64 forms of a secret.
pub(super) fn encoded_forms(secret: &str) -> Vec<String> {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    if secret.len() < SHORT_SECRET_LEN {
        return Vec::new();
    }

    let hex: String = secret.bytes().map(|byte| format!("{byte:02x}")).collect();
    let bits: Vec<u8> = secret.bytes().flat_map(|byte| (0..8).rev().map(move |bit| (byte >> bit) & 1)).collect();
    // The secret may be part of a longer text, as in HTTP Basic authentication, which gives three alignments.
    let base64 = [0, 2, 4].map(|skipped| {
        let digit = |six: &[u8]| char::from(DIGITS[six.iter().fold(0, |sum, bit| sum * 2 + usize::from(*bit))]);
        bits[skipped..].as_chunks::<6>().0.iter().map(|bits| digit(bits)).collect()
    });
    [hex.to_ascii_uppercase(), hex].into_iter().chain(base64).collect()
}

/// Returns a secret from a URL after percent-decoding, or `None` if it has no valid escapes.
pub(super) fn percent_decoded(secret: &str) -> Option<String> {
    let (first, rest) = secret.split_once('%')?;
    let mut bytes = Vec::from(first);
    for part in rest.split('%') {
        bytes.push(u8::from_str_radix(part.get(..2)?, 16).ok()?);
        bytes.extend_from_slice(&part.as_bytes()[2..]);
    }
    String::from_utf8(bytes).ok().filter(|decoded| decoded.len() >= 3)
}
