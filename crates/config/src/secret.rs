//! Locates the secrets in configuration files, also in lines that are invalid. [`Secrets`] collects their values.

mod collector;
mod commands;
mod json;
mod redact;
mod search;
pub mod spans;

pub use collector::Secrets;
pub use json::json_strings;
pub use redact::redacted_copy;

use crate::directives::canonical_directive;
use crate::lex::{Word, lines, words};
use crate::report::closest_match;
use crate::{Diagnostic, FileKind, Sources, quotes};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::IpAddr;
use core::ops::Range;
use hearth_crm::{is_keyword, split_definitions};
use hearth_model::Name;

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
const KEY_METHOD_NAMES: [&str; 5] = ["sha256", "aes-siv", "sha1", "md5", "crc"];
/// The maximum number of secrets from one line that are masked in a diagnostic about that line.
const MAX_SECRETS_PER_LINE: usize = 64;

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

/// Returns the text of a file with each byte of a secret replaced by `*`.
pub fn mask_secrets(kind: FileKind, text: &str) -> String {
    mask_spans(text, find_secrets(kind, text))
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

/// Masks, in each diagnostic, the secrets from the lines that it refers to.
pub(crate) fn mask_diagnostics(sources: &Sources, diagnostics: &mut [Diagnostic]) {
    for kind in [FileKind::HaCf, FileKind::Haresources, FileKind::Crm, FileKind::Authkeys] {
        let Some(text) = sources.text(kind).filter(|_| diagnostics.iter().any(|diagnostic| diagnostic.file == kind))
        else {
            continue;
        };
        let secrets = find_secrets(kind, text);
        for diagnostic in diagnostics.iter_mut().filter(|diagnostic| diagnostic.file == kind) {
            let Some(span) = diagnostic.span.clone() else { continue };
            let begin = text[..span.start].rfind('\n').map_or(0, |at| at + 1);
            let end = text[span.end..].find('\n').map_or(text.len(), |at| span.end + at);
            let first = secrets.partition_point(|secret| secret.end <= begin);
            for secret in secrets[first..].iter().take_while(|secret| secret.start < end).take(MAX_SECRETS_PER_LINE) {
                diagnostic.mask_secret(&text[secret.clone()]);
            }
        }
    }
}

impl Diagnostic {
    fn mask_secret(&mut self, secret: &str) {
        let mask = |text: &mut String| {
            if text.contains(secret) {
                // A short secret may be part of any word, so it is masked only where it is quoted.
                *text = match secret.len() {
                    0..=3 => text.replace(&alloc::format!("`{secret}`"), "`***`"),
                    _ => text.replace(secret, "***"),
                };
            }
        };
        mask(&mut self.title);
        mask(&mut self.label);
        self.help.iter_mut().for_each(mask);
        self.fix.iter_mut().for_each(mask);
    }
}

/// Returns the spans of the secrets in a file, sorted and without overlaps.
fn find_secrets(kind: FileKind, text: &str) -> Vec<Range<usize>> {
    let found = match kind {
        FileKind::HaCf => find_in_ha_cf(text),
        FileKind::Haresources => lines(text).flat_map(|(start, line)| find_in_other_line(line, start)).collect(),
        FileKind::Crm => find_in_crm(text, false),
        FileKind::Authkeys => lines(text).flat_map(|(start, line)| find_in_authkeys_line(line, start)).collect(),
    };
    merge_spans(found)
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

/// Returns the spans of everything in a line of authkeys except `auth`, key numbers and methods.
fn find_in_authkeys_line(line: &str, start: usize) -> Vec<Range<usize>> {
    let content = line.trim_start_matches(|c: char| c == '#' || c.is_whitespace());
    let is_comment = content.len() < line.trim_start().len();
    let words = words(content, start + line.len() - content.len(), false);
    let Some(first) = words.first() else { return Vec::new() };

    let lowercase = first.text.to_ascii_lowercase();
    let after_number = lowercase.trim_start_matches("auth").trim_start_matches(|c: char| c.is_ascii_digit());
    let is_numbered = lowercase.trim_start_matches("auth").len() - after_number.len() <= 2
        && lowercase.len() > after_number.len()
        && (after_number.is_empty() || method_prefix_len(after_number) > 0 || lowercase.starts_with("auth"));

    // A comment is shown unless it is a commented-out key.
    if is_comment && !(is_numbered && words.get(1).is_some_and(|word| method_prefix_len(word.text) > 0)) {
        return Vec::new();
    }

    let public_len = |(position, word): (usize, &Word<'_>)| match position {
        0 if is_numbered => word.text.len() - after_number.len() + method_prefix_len(after_number),
        1 if lowercase == "auth" && word.text.parse::<u8>().is_ok() => word.text.len(),
        1 if is_numbered && words.len() > 2 && closest_match(word.text, KEY_METHOD_NAMES.into_iter()).is_some() => {
            word.text.len()
        }
        1 if is_numbered => method_prefix_len(word.text),
        // The name of a method is never a key.
        _ if method_prefix_len(word.text) == word.text.len() => word.text.len(),
        _ => 0,
    };
    words
        .iter()
        .enumerate()
        .map(|(position, word)| word.span.start + public_len((position, word))..word.span.end)
        .collect()
}

/// Returns the length of the method name at the start of `word`, or 0. Any text that follows may be a key.
fn method_prefix_len(word: &str) -> usize {
    let lowercase = word.to_ascii_lowercase();
    KEY_METHOD_NAMES.into_iter().find(|name| lowercase.starts_with(name)).map_or(0, str::len)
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

/// Finds the URL paths in an `alert` line of ha.cf. The path of a webhook is its token.
fn webhook_paths(words: &[Word<'_>]) -> Vec<Range<usize>> {
    let is_alert = words.first().is_some_and(|first| canonical_directive(first.text) == Some("alert"));
    let path = |word: &Word<'_>| {
        let path = url_path(word.text.trim_end_matches(['"', '\'']))?;
        Some(word.span.start + path.start..word.span.start + path.end)
    };
    words.iter().filter(|_| is_alert).filter_map(path).collect()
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
        if spans::is_secret_name(name) {
            let value = begin..begin + value_length(&text[begin..]);
            if spans::is_secret(name, &text[value.clone()]) {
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

/// Returns true if a file contains a secret, so that other users must not read it.
pub fn file_contains_secret(kind: FileKind, text: &str) -> bool {
    let mut secrets = Secrets::default();
    secrets.add_files([(kind, text)]);
    secrets.occur_in(text.as_bytes())
}

/// Returns true for `NAME=VALUE` if `hearth configure show` would print it.
fn is_harmless_parameter(word: &str) -> bool {
    let parameter = word.split_once('=').filter(|(name, _)| is_identifier(name));
    parameter.is_some_and(|(name, _)| !spans::is_secret_name(name) && spans::find_embedded(word).is_empty())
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

fn find_in_ha_cf(text: &str) -> Vec<Range<usize>> {
    let (mut found, mut in_device) = (Vec::new(), false);
    for (start, line) in lines(text) {
        let words = quotes::split_quoted_words(line, start);
        let Some(first) = words.first() else { continue };
        let directive = canonical_directive(first.text);
        let lowercase = first.text.to_ascii_lowercase();
        // If an editor has wrapped a device's line, the continuation does not begin with a directive.
        let is_continuation = directive.is_none() && in_device;
        in_device = is_continuation || lowercase.starts_with("ston") || directive == Some("env");

        found.extend(find_in_other_line(line, start));
        found.extend(webhook_paths(&words));
        if directive == Some("script") {
            found.extend(spans::find_embedded(line).into_iter().map(|span| start + span.start..start + span.end));
        }
        if !in_device {
            // A line such as `password X` comes from another file format.
            let is_secret_line = directive.is_none() && suggests_secret(first.text);
            found.extend(words.iter().skip(1).filter(|_| is_secret_line).map(|word| word.span.clone()));
            continue;
        }

        let public_words = match directive {
            Some("stonith_host") => words.iter().take(3).take_while(|word| !word.text.contains('=')).count(),
            Some("stonith") => words.len(),
            _ if is_continuation => 0,
            _ => 1,
        };
        found.extend(words.iter().skip(public_words).map(secret_span_of_parameter));
        // A comment on this line may be the end of a password, or mention it.
        let end = words.last().map_or(0, |word| word.span.end - start);
        found.extend(line[end..].find('#').map(|at| start + end + at + 1..start + line.trim_end().len()));
    }
    found
}

fn find_in_crm(text: &str, masks_all_parameters: bool) -> Vec<Range<usize>> {
    let parsed = split_definitions(text);
    let (mut found, mut in_device) = (Vec::new(), false);
    for comment in spans::crm_comments(text, &parsed) {
        let definition = parsed.get(parsed.partition_point(|definition| definition.lines.end <= comment.start));
        let line_start = text[..comment.start].rfind('\n').map_or(0, |at| at + 1);
        let follows_words = !text[line_start..comment.start].trim().is_empty();
        // Diagnostics quote these lines. A comment after a parameter may be the end of a password, or mention it.
        if follows_words
            && definition.is_some_and(|definition| definition.tokens[0].to_ascii_lowercase().starts_with("prim"))
        {
            found.push(comment.start + 1..comment.end);
        } else {
            found.extend(find_in_other_line(&text[comment.clone()], comment.start));
        }
    }

    for definition in parsed.iter().map(|definition| definition.located_tokens()) {
        let first = &definition[0].text;
        let is_primitive = first.to_ascii_lowercase().starts_with("prim");
        in_device = is_primitive || (in_device && !is_keyword(first));
        if !in_device {
            let raw = |token: &Name| find_in_other_line(&text[token.range.clone()], token.range.start);
            found.extend(definition.iter().flat_map(raw));
            continue;
        }

        let (mut in_params, public_words) = (true, if is_primitive { 3 } else { 0 });
        // The agent of a template is not known here, and that of a fence device may be mistyped.
        let agent = definition
            .get(2)
            .filter(|_| is_primitive && !masks_all_parameters)
            .map(|agent| agent.text.to_ascii_lowercase());
        let is_ordinary =
            agent.is_some_and(|agent| !["ston", "fenc", "/", "@", "="].iter().any(|part| agent.contains(part)));
        // The next position at which a set of parameters may have its score or begin its rule: `params 2: rule ...`.
        let mut set_head = None;
        for (position, token) in definition.iter().enumerate() {
            let is_score = |text: &str| text.strip_suffix(':').is_some_and(|number| number.parse::<i32>().is_ok());
            match token.text.to_ascii_lowercase().as_str() {
                "params" | "param" | "parameters" => (in_params, set_head) = (true, Some(position + 1)),
                text if set_head == Some(position) && is_score(text) => set_head = Some(position + 1),
                "rule" if set_head == Some(position) => {}
                "op" | "operations" | "meta" => in_params = false,
                text if position < public_words && !text.contains('=') => {}
                _ if is_ordinary && is_harmless_parameter(&token.text) => {}
                _ if in_params => {
                    let raw = &text[token.range.clone()];
                    found.extend(find_in_other_line(raw, token.range.start));
                    found.push(secret_span_of_parameter(&Word { text: raw, span: token.range.clone() }));
                }
                _ => found.extend(find_in_other_line(&text[token.range.clone()], token.range.start)),
            }
        }
    }

    // A quoted value may continue on the next line, and masking must keep the line break.
    let by_line = |span: Range<usize>| {
        lines(&text[span.clone()]).map(move |(at, line)| span.start + at..span.start + at + line.len())
    };
    found.into_iter().flat_map(by_line).collect()
}

/// Returns the part of a word that a diagnostic may quote. For `name=value`, this is `name=`.
pub(crate) fn without_value(word: &str) -> String {
    word.split_once('=').map_or_else(|| word.to_string(), |(name, _)| alloc::format!("{name}="))
}
