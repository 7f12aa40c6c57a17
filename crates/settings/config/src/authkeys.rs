//! The parser for authkeys, which lists the keys and selects the one that signs packets.

use crate::characters::report_unreadable;
use crate::lex::{Word, line_and_column, lines, words};
use crate::report::{Report, closest_match, error, warning};
use crate::{Diagnostic, Key, KeyMethod, Keys, Sources, quotes, weak_keys};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

const KEY_METHODS: [(&str, KeyMethod); 5] = [
    ("sha256", KeyMethod::Sha256),
    ("aes-siv", KeyMethod::AesSiv),
    ("sha1", KeyMethod::Sha1),
    ("md5", KeyMethod::Md5),
    ("crc", KeyMethod::Crc),
];

/// The fewest characters of a key that cannot be guessed from a captured packet.
const MIN_KEY_LENGTH: usize = 16;

/// Parses authkeys. The result is valid only if no error was reported. `is_exposed` is true if strangers may be able to
/// reach a heartbeat path, so that the keys must be secret.
pub(crate) fn parse(sources: &Sources, is_exposed: bool, report: &mut Report) -> Keys {
    let mut keys = Keys { signing: 0, keys: BTreeMap::new() };
    let path = sources.path("authkeys");
    let Some(text) = &sources.authkeys else {
        let help = format!("create it: {}, and copy it to the other node", new_key_command(&path));
        report.push(error("missing-file", None, format!("{path} does not exist")).help(help));
        return keys;
    };

    if let Some(mode) = sources.authkeys_mode
        && mode & 0o077 != 0
    {
        report.push(
            error("keys-readable", None, format!("{path} is accessible to other users (mode {:04o})", mode & 0o7777))
                .help(format!("run: chmod 600 {path}")),
        );
    }

    let (mut signing, mut seen) = (None, BTreeMap::new());
    for (start, line) in lines(text) {
        let words = split_first_word(words(line, start, false));
        let Some(first) = words.first() else { continue };
        if first.text.starts_with('#') || report_unreadable(&words, report) {
            continue;
        }

        if first.text.eq_ignore_ascii_case("auth") {
            match words.get(1).map(|word| (word, word.text.parse::<u8>())) {
                Some((word, Ok(number))) if number <= 15 => signing = Some((number, word.span.clone())),
                Some((word, _)) => report.push(
                    error("bad-key-number", word.span.clone(), "a key number must be between 0 and 15")
                        .help("write: auth 1"),
                ),
                None => report.push(
                    error("no-key-number", first.span.clone(), "`auth` needs a key number")
                        .help("write the number of a key: auth 1"),
                ),
            }
        } else if let Some(method) = parse_key_line(text, &words, &mut seen, &mut keys, report).filter(|_| is_exposed) {
            check_secrecy(method, &words, &path, report);
        }
    }

    select_signing_key(signing, &path, &mut keys, report);
    keys
}

fn new_key_command(path: &str) -> String {
    format!(
        "(umask 077; printf 'auth 1\\n1 sha256 %s\\n' \"$(head -c 32 /dev/urandom | sha256sum | cut -c1-64)\" > {path})"
    )
}

/// Refuses a key line with which a stranger could join the cluster and run commands as root, and warns of a short key.
///
/// resources/packaging/scripts/guard recognises these errors by their capitalised words.
fn check_secrecy(method: KeyMethod, words: &[Word<'_>], path: &str, report: &mut Report) {
    let diagnostic = match words.get(2).filter(|_| method != KeyMethod::Crc) {
        None if words.len() == 2 => error("crc", words[1].span.clone(), "crc AUTHENTICATES NOTHING"),
        Some(key) if weak_keys::is_guessable(key.text) => {
            error("published-key", key.span.clone(), "THIS KEY IS PUBLIC OR EASILY GUESSED")
        }
        Some(key) if key.text.chars().count() < MIN_KEY_LENGTH => {
            let title =
                format!("a key of fewer than {MIN_KEY_LENGTH} characters can be guessed from a captured packet");
            let help = "the health is `degraded` until you run `hearth key rotate`";
            return report.push(warning("short-key", key.span.clone(), title).help(help));
        }
        _ => return,
    };
    report.push(diagnostic.label("any machine on the network could become root on every node").help(format!(
        "delete the line if no node uses it, or run `hearth key rotate` if the cluster is running. Otherwise write a new key, and copy the file to all nodes: {}. If \
         only the nodes can reach the heartbeat interfaces, as with a direct cable, you can add `trusted_network yes` to ha.cf instead",
        new_key_command(path)
    )));
}

/// Splits the first word as Heartbeat did, which read `auth1` as `auth 1` and `1sha1 KEY` as `1 sha1 KEY`.
fn split_first_word(mut words: Vec<Word<'_>>) -> Vec<Word<'_>> {
    let Some(first) = words.first().cloned() else { return words };
    let is_auth = first.text.get(..4).is_some_and(|prefix| prefix.eq_ignore_ascii_case("auth"));
    let digit_count = first.text.bytes().take_while(u8::is_ascii_digit).count();
    let at = if is_auth { 4 } else { digit_count };

    let rest = &first.text[at..];
    let should_split = match is_auth {
        true => !rest.is_empty() && rest.bytes().all(|byte| byte.is_ascii_digit()),
        false => digit_count > 0 && KEY_METHODS.iter().any(|(name, _)| rest.eq_ignore_ascii_case(name)),
    };

    if should_split {
        let middle = first.span.start + at;
        words[0] = Word { text: &first.text[..at], span: first.span.start..middle };
        words.insert(1, Word { text: rest, span: middle..first.span.end });
    }
    words
}

/// Selects the signing key, and reports a missing `auth` line or a missing key.
fn select_signing_key(signing: Option<(u8, Range<usize>)>, path: &str, keys: &mut Keys, report: &mut Report) {
    let Some((number, span)) = signing else {
        // Do not report the `auth` line as missing if it may be present but invalid.
        if report.diagnostics.iter().all(|diagnostic| {
            !matches!(diagnostic.code, "bad-key-number" | "no-key-number" | "not-utf8" | "invisible-character")
        }) {
            let diagnostic = error("auth-missing", None, format!("{path} has no `auth` line"));
            report.push(diagnostic.help("write as the first line: auth 1"));
        }
        return;
    };

    let key_line_errors = [
        "glued-key",
        "invisible-character",
        "unknown-method",
        "no-method",
        "crc-with-key",
        "empty-value",
        "not-utf8",
        "bad-key-number",
    ];
    if !keys.keys.contains_key(&number)
        && report.diagnostics.iter().all(|diagnostic| !key_line_errors.contains(&diagnostic.code))
    {
        let diagnostic = error("key-missing", span, format!("there is no key {number}"));
        report.push(diagnostic.label("selects the signing key").help(format!("add a line: {number} sha256 KEY")));
    }
    keys.signing = number;
}

/// Parses a line of the form `NUMBER METHOD KEY`. `seen` holds the offset of each key number so far. Returns the method
/// if the line defines a key.
fn parse_key_line(
    text: &str,
    words: &[Word<'_>],
    seen: &mut BTreeMap<u8, usize>,
    keys: &mut Keys,
    report: &mut Report,
) -> Option<KeyMethod> {
    let first = &words[0];
    let span = &first.span;
    let Some(number) = first.text.parse::<u8>().ok().filter(|number| *number <= 15) else {
        if report.count_if_suppressed("bad-key-number") {
            return None;
        }
        let diagnostic =
            error("bad-key-number", first.span.clone(), "a line must begin with `auth` or with a number from 0 to 15");
        // The author may have written `auth: 1` or `auth=1`.
        let is_auth = first.text.get(..4).is_some_and(|prefix| prefix.eq_ignore_ascii_case("auth"));
        report.push(diagnostic.help(if is_auth { "write: auth 1" } else { "write: 1 sha256 KEY" }));
        return None;
    };

    let Some(method) = words.get(1) else {
        report.push(
            error("empty-value", first.span.clone(), format!("key {number} has no method"))
                .help(format!("write: {number} sha256 KEY")),
        );
        return None;
    };
    let method_entry = KEY_METHODS.iter().find(|(name, _)| method.text.eq_ignore_ascii_case(name));
    let Some(kind) = method_entry.map(|(_, kind)| *kind) else {
        report.push(bad_method_error(method, method.text, words.len()));
        return None;
    };

    let key = words.get(2).map_or("", |word| word.text);
    match (kind, key.is_empty()) {
        (KeyMethod::Crc, false) => report.push(
            error("crc-with-key", method.span.clone(), "the method `crc` is only a checksum and takes no key")
                .help(format!("write: {number} sha256 KEY")),
        ),
        (KeyMethod::Crc, true) => {}
        (_, true) => {
            report.push(
                error("empty-value", method.span.clone(), format!("`{}` must be followed by a key", method.text))
                    .help(format!("write: {number} {} KEY", method.text)),
            );
            return None;
        }
        (KeyMethod::Sha1 | KeyMethod::Md5, false) => report.push(
            warning("weak-method", method.span.clone(), format!("{} is outdated", method.text))
                .help("sha256 is better: add it as a new key on all nodes, then switch `auth`"),
        ),
        (KeyMethod::Sha256 | KeyMethod::AesSiv, false) => {}
    }

    if let Some(word) = words.get(2).filter(|word| quotes::strip_quotes(word.text).is_some()) {
        let diagnostic = warning("quoted", word.span.clone(), "the quotes are part of the key");
        report.push(diagnostic.help("write it without quotes on every node, or with them on every node"));
    }
    if let Some(extra) = words.get(3) {
        report.push(
            warning("extra-word", extra.span.clone(), "only the first word after the method is the key")
                .label("ignored, as Heartbeat did"),
        );
    }

    if let Some(first) = seen.insert(number, span.start) {
        let title = format!("key {number} is defined twice");
        let diagnostic = error("duplicate-key", span.clone(), title)
            .label(format!("the first is on line {}", line_and_column(text, first).0));
        report.push(diagnostic.help("give the new key another number"));
    }
    keys.keys.insert(number, Key { method: kind, text: key.into() });
    Some(kind)
}

/// Returns true for names such as `sha512`, `sha-256` and `sha2`.
fn is_sha2(method: &str) -> bool {
    let number = method.strip_prefix("sha").map(|rest| rest.trim_start_matches(['-', '_']));
    number.is_some_and(|number| number != "1" && number.bytes().all(|byte| byte.is_ascii_digit()))
}

/// Returns the error for an invalid method. The message never quotes a word that may be a key.
fn bad_method_error(method: &Word<'_>, text: &str, word_count: usize) -> Diagnostic {
    let lowercase = text.to_ascii_lowercase();
    let names = || KEY_METHODS.iter().map(|(name, _)| *name);
    let glued = names().filter(|name| *name != "crc").find(|name| lowercase.starts_with(name));
    match glued {
        Some(name) if word_count == 2 => {
            let key_start = method.span.start + name.len();
            error("glued-key", key_start..method.span.end, "a space is missing between the method and the key")
                .label("the key begins here")
                .help(format!("add a space after `{name}`"))
        }
        // A SHA-2 variant always gets `sha256` as its suggestion, because the most similar name could be that of a
        // weaker method.
        _ if word_count > 2 && is_sha2(&lowercase) => {
            let diagnostic = error("unknown-method", method.span.clone(), format!("unknown method `{text}`"));
            diagnostic.help("write: sha256").fix("sha256")
        }
        _ if word_count > 2 && closest_match(text, names()).is_some() => {
            error("unknown-method", method.span.clone(), format!("unknown method `{text}`"))
                .help("methods are sha256, aes-siv, sha1, md5, crc")
                .suggest_closest(text, names())
        }
        _ => error("no-method", method.span.clone(), "expected an authentication method after the key number")
            .label("the method must come before the key")
            .help("write: 1 sha256 KEY; methods are sha256, aes-siv, sha1, md5, crc"),
    }
}
