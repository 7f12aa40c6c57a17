//! Locates the secrets in configuration files, also in lines that are invalid. [`Secrets`] collects their values.

mod arguments;
mod collector;
mod commands;
mod files;
mod json;
mod redact;
mod search;
pub mod spans;

pub use collector::{Secrets, file_contains_secret};
pub(crate) use files::mask_diagnostics;
pub use files::mask_secrets;
pub use json::json_strings;
pub use redact::redacted_copy;

use crate::lex::{Word, lines, parse_boolean, words};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::IpAddr;
use core::ops::Range;

/// The parameters of fence devices that are not secret. For all others, only the name is shown.
const PUBLIC_PARAMETERS: &[&str] = &[
    "action",
    "cipher",
    "device",
    "devices",
    "domain",
    "host",
    "hostlist",
    "hostname",
    "inet4_only",
    "inet6_only",
    "ip",
    "ip_address",
    "ipaddr",
    "ipport",
    "lanplus",
    "login",
    "method",
    "name",
    "node",
    "nodename",
    "notls",
    "option",
    "plug",
    "port",
    "privlvl",
    "retry_on",
    "server",
    "snmp_version",
    "ssh",
    "ssl",
    "ssl_insecure",
    "ssl_secure",
    "switch",
    "target",
    "udpport",
    "user",
    "userid",
    "username",
    "verbose",
    "vmware_type",
];
/// Substrings that indicate the name of a secret.
const SECRET_NAME_PARTS: &[&str] = &["pass", "pwd", "secret", "token", "key", "credential", "community", "bearer"];

/// Returns true if the value of this fence device parameter may be shown.
pub(crate) fn is_public_parameter(name: &str) -> bool {
    let name = name.to_ascii_lowercase().replace('-', "_");
    let is_duration = ["timeout", "wait", "delay", "interval"].iter().any(|end| name.ends_with(end));
    is_duration || name.starts_with("pcmk_") || PUBLIC_PARAMETERS.contains(&name.as_str())
}

/// Returns true if `name` is a valid parameter name. Anything else is part of a value.
pub(crate) fn is_identifier(name: &str) -> bool {
    !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "_-.$".contains(c))
}

/// Formats a fence device parameter for display: `ip=10.0.0.9`, `password=***`.
pub fn display_parameter(name: &str, value: &str) -> String {
    // A public value may contain a secret if two lines were joined by mistake: `username=joe;password=...`.
    let value =
        if is_public_parameter(name) { mask_spans(value, merge_spans(find_in_argument(value))) } else { "***".into() };
    alloc::format!("{name}={value}")
}

/// Replaces the secrets that can be recognised in a script by as many stars.
pub fn mask_script(text: &str) -> String {
    let in_line =
        |(start, line)| spans::find_embedded(line).into_iter().map(move |span| start + span.start..start + span.end);
    mask_spans(text, lines(text).flat_map(in_line).collect())
}

fn mask_spans(text: &str, secrets: Vec<Range<usize>>) -> String {
    let (mut output, mut end) = (String::with_capacity(text.len()), 0);
    for secret in secrets {
        output.push_str(&text[end..secret.start]);
        output.extend(core::iter::repeat_n('*', secret.len()));
        end = secret.end;
    }
    output + &text[end..]
}

/// Sorts the spans, drops empty ones and merges those that overlap.
fn merge_spans(mut found: Vec<Range<usize>>) -> Vec<Range<usize>> {
    found.retain(|secret| !secret.is_empty());
    found.sort_by_key(|secret| secret.start);
    let mut merged: Vec<Range<usize>> = Vec::with_capacity(found.len());
    for secret in found {
        match merged.last_mut() {
            Some(last) if secret.start < last.end => last.end = last.end.max(secret.end),
            _ => merged.push(secret),
        }
    }
    merged
}

/// Finds secrets in a line that is not meant to hold any: `password=...`, or a line of authkeys in another file.
fn find_in_other_line(line: &str, start: usize) -> Vec<Range<usize>> {
    let words = words(line, start, false);
    if let [number, kind, key, ..] = &words[..]
        && (number.text.trim_start_matches('#').parse::<u8>().is_ok() || number.text.eq_ignore_ascii_case("auth"))
        && method_prefix_len(kind.text) > 0
    {
        return core::iter::once(key.span.start..start + line.trim_end().len()).collect();
    }

    let (mut found, mut expects_secret) = (Vec::new(), false);
    for word in &words {
        if core::mem::take(&mut expects_secret) {
            found.push(word.span.clone());
            continue;
        }
        let at = word.span.start;
        found.extend(find_in_word(word.text).into_iter().map(|range| at + range.start..at + range.end));
        // The secret is the next word in `--password X` and `password: X`.
        let name = word.text.trim_end_matches([':', '=']);
        expects_secret = (name.len() < word.text.len() || name.starts_with('-')) && is_secret_option(name);
    }
    found
}

/// The option names whose secret is in the next argument or after a colon: `--password::x`, `pass:x`.
const SECRET_OPTION_NAMES: [&str; 9] =
    ["pass", "password", "passwd", "passphrase", "pwd", "pw", "psk", "secret", "token"];

fn is_secret_option(name: &str) -> bool {
    SECRET_OPTION_NAMES.contains(&name.to_ascii_lowercase().trim_start_matches('-'))
}

fn suggests_secret(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    is_secret_option(&name) || SECRET_NAME_PARTS.iter().any(|part| name.contains(part))
}

/// Finds the secrets in a word of haresources, whose arguments are separated by `::`.
pub(crate) fn find_in_word(text: &str) -> Vec<Range<usize>> {
    let mut start = 0;
    let argument = |text| {
        let word = Word { text, span: start..start + str::len(text) };
        start = word.span.end + 2;
        word
    };
    let arguments: Vec<Word<'_>> = text.split("::").map(argument).collect();
    let mut found = commands::find_in_command(&arguments);
    for Word { text, span } in &arguments {
        found.extend(find_in_argument(text).into_iter().map(|range| span.start + range.start..span.start + range.end));
    }
    merge_spans(found)
}

/// Returns the span of the path and query of a URL.
fn url_path(url: &str) -> Option<Range<usize>> {
    let (_, path) = url.split_once("://")?.1.split_once('/')?;
    Some(url.len() - path.len()..url.len())
}

/// Returns a span without the pair of quotes that encloses it.
fn without_quotes(text: &str, span: Range<usize>) -> Range<usize> {
    match text[span.clone()].as_bytes() {
        [first @ (b'"' | b'\''), .., last] if first == last => span.start + 1..span.end - 1,
        _ => span,
    }
}

/// Finds the secrets in one argument: `name=value` lists separated by commas or semicolons, `pass:value`, and
/// `user:password@host`.
fn find_in_argument(text: &str) -> Vec<Range<usize>> {
    let (mut found, mut begin) = ([spans::find_in_urls(text), spans::find_in_url_paths(text)].concat(), 0);
    while let Some(at) = text[begin..].find('=').map(|at| begin + at) {
        let name = text[begin..at].rsplit([',', ':', ';', '"', '\'', '?', '&']).next().unwrap_or("");
        // The value of a harmless parameter may contain further ones: `options=password=...`.
        begin = at + 1;
        if is_secret_name(name) {
            let value = begin..begin + value_length(&text[begin..]);
            if is_secret(name, &text[value.clone()]) {
                begin = value.end;
                found.push(value);
            }
        }
    }

    if let Some((name, value)) = text.split_once(':').filter(|(name, _)| SECRET_OPTION_NAMES.contains(name)) {
        found.push(name.len() + 1..name.len() + 1 + value.len());
    }

    // Mail addresses and instances of systemd templates contain `@`, but no password.
    let is_name = ["mailto:", "systemd:"].iter().any(|scheme| text.starts_with(scheme));
    if let Some(at) = text.rfind('@').filter(|_| !is_name && !text.contains("://")) {
        let user = text[..at].rfind(['/', ',', '=']).map_or(0, |slash| slash + 1);
        found.extend(text[user..at].find(':').map(|colon| user + colon + 1..at));
    }
    found
}

/// Returns the length of a value, which extends to the next `name=`. Other text after a comma may be the rest of a
/// password.
fn value_length(text: &str) -> usize {
    let ends_value = |(at, _): &(usize, &str)| {
        let next = text[at + 1..].split([',', ';', '&']).next().unwrap_or("");
        next.split_once('=').is_some_and(|(name, _)| is_identifier(name))
    };
    text.match_indices([',', ';', '&']).find(ends_value).map_or(text.len(), |(at, _)| at)
}

/// Returns true if a word of haresources contains a secret.
pub fn contains_secret(word: &str) -> bool {
    !find_in_word(word).is_empty()
}

/// Returns true for `NAME=VALUE` if `hearth configure show` would print it.
fn is_harmless_parameter(word: &str) -> bool {
    let parameter = word.split_once('=').filter(|(name, _)| is_identifier(name));
    parameter.is_some_and(|(name, _)| !is_secret_name(name) && spans::find_embedded(word).is_empty())
}

/// Returns the span to mask in a fence device parameter: a value whose name is not known to be public, or a word
/// without a name.
fn secret_span_of_parameter(word: &Word<'_>) -> Range<usize> {
    let Range { start, end } = word.span;
    match word.text.split_once('=').filter(|(name, _)| is_identifier(name)) {
        Some((name, _)) if is_public_parameter(name) => end..end,
        Some((name, _)) => start + name.len() + 1..end,
        None if is_public_parameter(word.text)
            || word.text.parse::<IpAddr>().is_ok()
            || matches!(word.text, "\\" | "*" | "=" | ":") =>
        {
            end..end
        }
        None => start..end,
    }
}

/// Returns the part of a word that a diagnostic may quote. For `name=value`, this is `name=`.
pub(crate) fn without_value(word: &str) -> String {
    word.split_once('=').map_or_else(|| word.to_string(), |(name, _)| alloc::format!("{name}="))
}

/// Values of parameters such as `auth` that select a method and are not credentials.
const AUTH_METHODS: [&str; 6] = ["basic", "md5", "none", "password", "sha", "trust"];

/// Returns true if the name of a parameter suggests a credential.
fn is_secret_name(name: &str) -> bool {
    // The prefix of OCF variables contains "key".
    let name = name.trim_start_matches("OCF_RESKEY_").to_ascii_lowercase();
    let last = name.rsplit(['_', '-', '.']).next().unwrap_or_default();
    suggests_secret(&name)
        || last.ends_with("pw")
        || ["auth", "authorization", "pin", "psk", "sig", "signature"].contains(&last)
}

/// Returns true if a parameter holds a credential, as opposed to a switch (`passive=yes`) or a path (`keyfile=/etc/a.pem`).
fn is_secret(name: &str, value: &str) -> bool {
    if value.is_empty() || !is_secret_name(name) {
        return false;
    }

    let name = name.to_ascii_lowercase();
    let has = |parts: &[&str]| parts.iter().any(|part| name.contains(part));
    if has(&["passw", "passphrase", "secret", "token"]) || (name.ends_with("pass") && !name.ends_with("bypass")) {
        return !(value.starts_with('/') && has(&["file", "script", "path", "dir"]));
    }
    !value.starts_with('/') && parse_boolean(value).is_none() && !AUTH_METHODS.contains(&value)
}

const KEY_METHOD_NAMES: [&str; 5] = ["sha256", "aes-siv", "sha1", "md5", "crc"];

/// Returns the length of the method name at the start of `word`, or 0. Any text that follows may be a key.
fn method_prefix_len(word: &str) -> usize {
    let lowercase = word.to_ascii_lowercase();
    KEY_METHOD_NAMES.into_iter().find(|name| lowercase.starts_with(name)).map_or(0, str::len)
}
