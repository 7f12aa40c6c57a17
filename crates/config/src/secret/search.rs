//! Searches bytes for secrets in the encodings in which programs print them.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

/// Shorter secrets match only as whole words, and their Base64 and hexadecimal forms are not searched for.
const SHORT: usize = 6;
/// A prefix of this many characters counts as a match, because long output is truncated.
const PREFIX: usize = 12;

/// The strings to search for.
#[derive(Clone, Default)]
pub(super) struct Needles {
    /// Indexed by [`bucket`] of the first byte.
    buckets: BTreeMap<u8, BTreeSet<String>>,
}

/// ASCII letters and digits are never escaped. All other characters share one bucket.
fn bucket(byte: u8) -> u8 {
    if byte.is_ascii_alphanumeric() { byte } else { 0 }
}

impl Needles {
    pub(super) fn add(&mut self, needle: String) {
        if let Some(first) = needle.bytes().next() {
            self.buckets.entry(bucket(first)).or_default().insert(needle);
        }
    }

    /// Returns the matches in order. Overlapping matches are merged.
    pub(super) fn find(&self, text: &[u8]) -> Vec<Range<usize>> {
        let (mut found, mut scratch) = (Vec::new(), Default::default());
        for (start, byte) in text.iter().enumerate() {
            for needle in self.buckets.get(&bucket(*byte)).into_iter().flatten() {
                let Some(end) = match_end(needle, text, start, &mut scratch) else { continue };
                let is_glued =
                    |at: Option<usize>| at.and_then(|at| text.get(at)).is_some_and(u8::is_ascii_alphanumeric);
                let needs_boundary = needle.len() < SHORT || needle.bytes().all(|byte| byte.is_ascii_digit());
                if !(needs_boundary && (is_glued(start.checked_sub(1)) || is_glued(Some(end)))) {
                    found.push(start..end);
                }
            }
        }
        super::apart(found)
    }
}

/// Returns the end of a match at `start`. A character can have several spellings, so a set of positions is advanced.
fn match_end(needle: &str, text: &[u8], start: usize, (ends, next): &mut (Vec<usize>, Vec<usize>)) -> Option<usize> {
    ends.clear();
    ends.push(start);
    for (matched, character) in needle.chars().enumerate() {
        next.clear();
        for end in ends.iter().copied() {
            // UTF-16 has a zero byte between ASCII characters.
            let at = end + usize::from(matched > 0 && text.get(end) == Some(&0));
            spellings(character, &text[at..], &mut |length| next.push(at + length));
        }
        if next.is_empty() {
            return ends.last().copied().filter(|_| matched >= PREFIX);
        }
        next.sort_unstable();
        next.dedup();
        core::mem::swap(ends, next);
    }
    // The shortest match leaves a backslash that escapes the next character alone.
    ends.first().copied()
}

/// Reports the length of each spelling of the character that the text starts with.
fn spellings(character: char, text: &[u8], report: &mut dyn FnMut(usize)) {
    let Some(first) = text.first().copied() else { return };
    let mut buffer = [0; 4];
    let utf8 = character.encode_utf8(&mut buffer).as_bytes();
    let mut accept = |spelling: &[u8]| {
        if text.get(..spelling.len()).is_some_and(|begin| begin.eq_ignore_ascii_case(spelling)) {
            report(spelling.len());
        }
    };
    if character.is_ascii_alphanumeric() {
        return if first == utf8[0] {
            report(1)
        };
    }
    accept(utf8);
    let each = |prefix: &str| utf8.iter().map(|byte| format!("{prefix}{byte:02x}")).collect::<String>();
    match (first, character) {
        (b'%', _) => accept(each("%").as_bytes()),
        (b'+', ' ') => accept(b"+"),
        (b'\'', '\'') => [&br"'\''"[..], br#"'"'"'"#].into_iter().for_each(accept),
        (b'&', _) => {
            let names = [('&', "&amp;"), ('<', "&lt;"), ('>', "&gt;"), ('"', "&quot;"), ('\'', "&apos;")];
            names.iter().filter(|(of, _)| *of == character).for_each(|(_, name)| accept(name.as_bytes()));
            accept(format!("&#{};", u32::from(character)).as_bytes());
        }
        (b'\\', _) => {
            accept(each("\\x").as_bytes());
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
pub(super) fn encodings(secret: &str) -> Vec<String> {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    if secret.len() < SHORT {
        return Vec::new();
    }
    let hex: String = secret.bytes().map(|byte| format!("{byte:02x}")).collect();
    let bits: Vec<u8> = secret.bytes().flat_map(|byte| (0..8).rev().map(move |bit| (byte >> bit) & 1)).collect();
    // The secret may be part of a longer text, as in HTTP Basic authentication, which gives three alignments.
    let base64 = [0, 2, 4].map(|skipped| {
        let digit = |six: &[u8]| char::from(DIGITS[six.iter().fold(0, |sum, bit| sum * 2 + usize::from(*bit))]);
        bits[skipped..].chunks_exact(6).map(digit).collect()
    });
    [hex.to_ascii_uppercase(), hex].into_iter().chain(base64).collect()
}

/// Returns a secret from a URL as the program that uses it sees it, or none if it has no valid escapes.
pub(super) fn percent_decoded(secret: &str) -> Option<String> {
    let (first, rest) = secret.split_once('%')?;
    let mut bytes = Vec::from(first);
    for part in rest.split('%') {
        bytes.push(u8::from_str_radix(part.get(..2)?, 16).ok()?);
        bytes.extend_from_slice(&part.as_bytes()[2..]);
    }
    String::from_utf8(bytes).ok().filter(|decoded| decoded.len() >= 3)
}
