//! Locates the secrets in configuration files, also in lines that are invalid. [`Secrets`] collects their values.

mod commands;
mod known;
mod redact;
mod search;
pub mod spans;

pub use known::Secrets;
pub use redact::redacted;

use crate::ha_cf::canonical;
use crate::lex::{Word, lines, words};
use crate::report::nearest;
use crate::{Complaint, FileKind, Sources, quotes};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::IpAddr;
use core::ops::Range;
use hearth_crm::{definitions, is_keyword};
use hearth_model::Name;

/// Parameters of fence devices that are no secret. Of all others only the name is shown.
const OPEN: &[&str] = &[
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
/// What names of secrets have in them.
const SPEAKS: &[&str] = &["pass", "pwd", "secret", "token", "key", "credential", "community", "bearer"];
const METHODS: [&str; 5] = ["sha256", "aes-siv", "sha1", "md5", "crc"];
/// Secrets of one line that are looked for in what is said about it.
const OF_A_LINE: usize = 64;

/// Whether the value of that parameter of a fence device may be shown.
pub(crate) fn is_open(name: &str) -> bool {
    let name = name.to_ascii_lowercase().replace('-', "_");
    let ends = ["timeout", "wait", "delay", "interval"].iter().any(|end| name.ends_with(end));
    ends || name.starts_with("pcmk_") || OPEN.contains(&name.as_str())
}

/// Whether a parameter can have that name; else a part of a value stands there.
pub(crate) fn is_identifier(name: &str) -> bool {
    !name.is_empty() && name.chars().all(|letter| letter.is_ascii_alphanumeric() || "_-.$".contains(letter))
}

/// A parameter of a fence device as it may be shown: `ip=10.0.0.9`, `password=***`.
pub fn shown(name: &str, value: &str) -> String {
    // A line that lost its end goes on in the next one: `username=joe;password=...`.
    let value = if is_open(name) { starred(value, apart(in_argument(value))) } else { "***".into() };
    alloc::format!("{name}={value}")
}

/// The text of a file with a star in place of each byte of a secret.
pub fn masked(kind: FileKind, text: &str) -> String {
    starred(text, secrets(kind, text))
}

fn starred(text: &str, secrets: Vec<Range<usize>>) -> String {
    let (mut shown, mut end) = (String::with_capacity(text.len()), 0);
    for secret in secrets {
        shown.push_str(&text[end..secret.start]);
        shown.extend(core::iter::repeat_n('*', secret.len()));
        end = secret.end;
    }
    shown + &text[end..]
}

/// Takes out of complaints what is a secret in the lines that they are about.
pub(crate) fn hide(sources: &Sources, complaints: &mut [Complaint]) {
    for kind in [FileKind::HaCf, FileKind::Haresources, FileKind::Crm, FileKind::Authkeys] {
        let Some(text) = sources.text(kind).filter(|_| complaints.iter().any(|one| one.file == kind)) else { continue };
        let secrets = secrets(kind, text);
        for complaint in complaints.iter_mut().filter(|complaint| complaint.file == kind) {
            let Some(span) = complaint.span.clone() else { continue };
            let begin = text[..span.start].rfind('\n').map_or(0, |at| at + 1);
            let end = text[span.end..].find('\n').map_or(text.len(), |at| span.end + at);
            let first = secrets.partition_point(|secret| secret.end <= begin);
            for secret in secrets[first..].iter().take_while(|secret| secret.start < end).take(OF_A_LINE) {
                complaint.take_out(&text[secret.clone()]);
            }
        }
    }
}

impl Complaint {
    fn take_out(&mut self, secret: &str) {
        let without = |text: &mut String| {
            if text.contains(secret) {
                // A short one may be part of any word.
                *text = match secret.len() {
                    0..=3 => text.replace(&alloc::format!("`{secret}`"), "`***`"),
                    _ => text.replace(secret, "***"),
                };
            }
        };
        without(&mut self.title);
        without(&mut self.label);
        self.help.iter_mut().for_each(without);
        self.fix.iter_mut().for_each(without);
    }
}

/// Where secrets stand, in their order.
fn secrets(kind: FileKind, text: &str) -> Vec<Range<usize>> {
    let found = match kind {
        FileKind::HaCf => of_ha_cf(text),
        FileKind::Haresources => lines(text).flat_map(|(start, line)| elsewhere(line, start)).collect(),
        FileKind::Crm => of_crm(text),
        FileKind::Authkeys => lines(text).flat_map(|(start, line)| of_authkeys(line, start)).collect(),
    };
    apart(found)
}

/// The same places in their order, those that overlap as one.
fn apart(mut found: Vec<Range<usize>>) -> Vec<Range<usize>> {
    found.retain(|secret| !secret.is_empty());
    found.sort_by_key(|secret| secret.start);
    let mut all: Vec<Range<usize>> = Vec::with_capacity(found.len());
    for secret in found {
        match all.last_mut() {
            Some(last) if secret.start < last.end => last.end = last.end.max(secret.end),
            _ => all.push(secret),
        }
    }
    all
}

/// What a line of authkeys holds besides `auth`, numbers and methods.
fn of_authkeys(line: &str, start: usize) -> Vec<Range<usize>> {
    let bare = line.trim_start_matches(|letter: char| letter == '#' || letter.is_whitespace());
    let comment = bare.len() < line.trim_start().len();
    let all = words(bare, start + line.len() - bare.len(), false);
    let Some(first) = all.first() else { return Vec::new() };
    let low = first.text.to_ascii_lowercase();
    let digits = low.trim_start_matches("auth").trim_start_matches(|letter: char| letter.is_ascii_digit());
    let numbered = low.trim_start_matches("auth").len() - digits.len() <= 2
        && low.len() > digits.len()
        && (digits.is_empty() || method(digits) > 0 || low.starts_with("auth"));
    // A comment is shown unless it is a key that was put aside.
    if comment && !(numbered && all.get(1).is_some_and(|word| method(word.text) > 0)) {
        return Vec::new();
    }
    let open = |(position, word): (usize, &Word<'_>)| match position {
        0 if numbered => word.text.len() - digits.len() + method(digits),
        1 if low == "auth" && word.text.parse::<u8>().is_ok() => word.text.len(),
        1 if numbered && all.len() > 2 && nearest(word.text, METHODS.into_iter()).is_some() => word.text.len(),
        1 if numbered => method(word.text),
        // No key is called like a method.
        _ if method(word.text) == word.text.len() => word.text.len(),
        _ => 0,
    };
    all.iter().enumerate().map(|at| at.1.span.start + open(at)..at.1.span.end).collect()
}

/// How much of a word is a method; what is glued to it may be a key.
fn method(word: &str) -> usize {
    let low = word.to_ascii_lowercase();
    METHODS.into_iter().find(|name| low.starts_with(name)).map_or(0, str::len)
}

/// Secrets in lines that are not made for them: `password=...`, or a line of authkeys in another file.
fn elsewhere(line: &str, start: usize) -> Vec<Range<usize>> {
    let all = words(line, start, false);
    if let [number, kind, key, ..] = &all[..]
        && (number.text.trim_start_matches('#').parse::<u8>().is_ok() || number.text.eq_ignore_ascii_case("auth"))
        && method(kind.text) > 0
    {
        return core::iter::once(key.span.start..start + line.trim_end().len()).collect();
    }
    let (mut found, mut named) = (Vec::new(), false);
    for word in &all {
        if core::mem::take(&mut named) {
            found.push(word.span.clone());
            continue;
        }
        let at = word.span.start;
        found.extend(in_word(word.text).into_iter().map(|it| at + it.start..at + it.end));
        // `--password X`, `password: X`.
        let name = word.text.trim_end_matches([':', '=']);
        named = (name.len() < word.text.len() || name.starts_with('-')) && is_alone(name);
    }
    found
}

/// Names that stand alone, with the secret in the next argument or behind a colon: `--password::x`, `pass:x`.
const ALONE: [&str; 9] = ["pass", "password", "passwd", "passphrase", "pwd", "pw", "psk", "secret", "token"];

fn is_alone(name: &str) -> bool {
    ALONE.contains(&name.to_ascii_lowercase().trim_start_matches('-'))
}

fn speaks(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    is_alone(&name) || SPEAKS.iter().any(|part| name.contains(part))
}

/// Finds the secrets in a word of haresources, whose arguments are separated by `::`.
pub(crate) fn in_word(text: &str) -> Vec<Range<usize>> {
    let mut start = 0;
    let argument = |text| {
        let word = Word { text, span: start..start + str::len(text) };
        start = word.span.end + 2;
        word
    };
    let arguments: Vec<Word<'_>> = text.split("::").map(argument).collect();
    let mut found = commands::in_command(&arguments);
    for Word { text, span } in &arguments {
        found.extend(in_argument(text).into_iter().map(|it| span.start + it.start..span.start + it.end));
    }
    apart(found)
}

/// Returns the span of the path and query of a URL.
fn url_path(url: &str) -> Option<Range<usize>> {
    let (_, path) = url.split_once("://")?.1.split_once('/')?;
    Some(url.len() - path.len()..url.len())
}

/// Finds the URL paths in an `alert` line of ha.cf. The path of a webhook is its token.
fn webhook_paths(words: &[Word<'_>]) -> Vec<Range<usize>> {
    let is_alert = words.first().is_some_and(|first| canonical(first.text) == Some("alert"));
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

/// `name=value` with commas or semicolons between them, `pass:value`, and `user:password@machine`.
fn in_argument(text: &str) -> Vec<Range<usize>> {
    let (mut found, mut begin) = ([spans::in_urls(text), spans::in_url_paths(text)].concat(), 0);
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
    if let Some((name, value)) = text.split_once(':').filter(|(name, _)| ALONE.contains(name)) {
        found.push(name.len() + 1..name.len() + 1 + value.len());
    }
    // An address of mail, and a unit made of a template.
    let is_name = ["mailto:", "systemd:"].iter().any(|scheme| text.starts_with(scheme));
    if let Some(at) = text.rfind('@').filter(|_| !is_name && !text.contains("://")) {
        let user = text[..at].rfind(['/', ',', '=']).map_or(0, |slash| slash + 1);
        found.extend(text[user..at].find(':').map(|colon| user + colon + 1..at));
    }
    found
}

/// How far a value goes: to the next name. What follows a comma without one may be the rest of a password.
fn value_length(text: &str) -> usize {
    let ends = |(at, _): &(usize, &str)| {
        let next = text[at + 1..].split([',', ';', '&']).next().unwrap_or("");
        next.split_once('=').is_some_and(|(name, _)| is_identifier(name))
    };
    text.match_indices([',', ';', '&']).find(ends).map_or(text.len(), |(at, _)| at)
}

/// Returns true if a word of haresources contains a secret.
pub fn holds_secret(word: &str) -> bool {
    !in_word(word).is_empty()
}

/// Returns true if a file contains a secret, so that other users must not read it.
pub fn file_holds_secret(kind: FileKind, text: &str) -> bool {
    let mut secrets = Secrets::default();
    secrets.add_files([(kind, text)]);
    secrets.occur_in(text.as_bytes())
}

/// What of a word of a fence device is hidden: a value whose name is not known to be harmless, and whatever has no name.
fn parameter(word: &Word<'_>) -> Range<usize> {
    let Range { start, end } = word.span;
    match word.text.split_once('=').filter(|(name, _)| is_identifier(name)) {
        Some((name, _)) if is_open(name) => end..end,
        Some((name, _)) => start + name.len() + 1..end,
        None if is_open(word.text)
            || word.text.parse::<IpAddr>().is_ok()
            || matches!(word.text, "\\" | "*" | "=" | ":") =>
        {
            end..end
        }
        None => start..end,
    }
}

fn of_ha_cf(text: &str) -> Vec<Range<usize>> {
    let (mut found, mut device) = (Vec::new(), false);
    for (start, line) in lines(text) {
        let all = quotes::words(line, start);
        let Some(first) = all.first() else { continue };
        let directive = canonical(first.text);
        let low = first.text.to_ascii_lowercase();
        // What a line of a device goes on in, because an editor has cut it, is no directive.
        let goes_on = directive.is_none() && device;
        device = goes_on || low.starts_with("ston") || directive == Some("env");
        found.extend(elsewhere(line, start));
        found.extend(webhook_paths(&all));
        if !device {
            // `password X`: the line of another kind of file.
            let is_named = directive.is_none() && speaks(first.text);
            found.extend(all.iter().skip(1).filter(|_| is_named).map(|word| word.span.clone()));
            continue;
        }
        let structure = match directive {
            Some("stonith_host") => all.iter().take(3).take_while(|word| !word.text.contains('=')).count(),
            Some("stonith") => all.len(),
            _ if goes_on => 0,
            _ => 1,
        };
        found.extend(all.iter().skip(structure).map(parameter));
        // A comment there may be the end of a password, or speak of it.
        let end = all.last().map_or(0, |word| word.span.end - start);
        found.extend(line[end..].find('#').map(|at| start + end + at + 1..start + line.trim_end().len()));
    }
    found
}

fn of_crm(text: &str) -> Vec<Range<usize>> {
    let all = definitions(text);
    let (mut found, mut device) = (Vec::new(), false);
    for comment in spans::crm_comments(text, &all) {
        let definition = all.get(all.partition_point(|definition| definition.lines.end <= comment.start));
        let line_start = text[..comment.start].rfind('\n').map_or(0, |at| at + 1);
        let follows_words = !text[line_start..comment.start].trim().is_empty();
        // Diagnostics quote these lines. A comment after a parameter may be the end of a password, or mention it.
        if follows_words && definition.is_some_and(|it| it.words[0].to_ascii_lowercase().starts_with("prim")) {
            found.push(comment.start + 1..comment.end);
        } else {
            found.extend(elsewhere(&text[comment.clone()], comment.start));
        }
    }
    for definition in all.iter().map(|definition| definition.tokens()) {
        let first = &definition[0].text;
        let names_it = first.to_ascii_lowercase().starts_with("prim");
        device = names_it || (device && !is_keyword(first));
        if !device {
            let raw = |token: &Name| elsewhere(&text[token.at.clone()], token.at.start);
            found.extend(definition.iter().flat_map(raw));
            continue;
        }
        let (mut secret, structure) = (true, if names_it { 3 } else { 0 });
        // The next position at which a set of parameters may have its score or begin its rule: `params 2: rule ...`.
        let mut set_head = None;
        for (position, token) in definition.iter().enumerate() {
            let is_score = |text: &str| text.strip_suffix(':').is_some_and(|number| number.parse::<i32>().is_ok());
            match token.text.to_ascii_lowercase().as_str() {
                "params" | "param" | "parameters" => (secret, set_head) = (true, Some(position + 1)),
                text if set_head == Some(position) && is_score(text) => set_head = Some(position + 1),
                "rule" if set_head == Some(position) => {}
                "op" | "operations" | "meta" => secret = false,
                text if position < structure && !text.contains('=') => {}
                _ if secret => {
                    let raw = &text[token.at.clone()];
                    found.extend(elsewhere(raw, token.at.start));
                    found.push(parameter(&Word { text: raw, span: token.at.clone() }));
                }
                _ => found.extend(elsewhere(&text[token.at.clone()], token.at.start)),
            }
        }
    }
    // A quoted value may continue on the next line, and masking must keep the line break.
    let by_line = |span: Range<usize>| {
        lines(&text[span.clone()]).map(move |(at, line)| span.start + at..span.start + at + line.len())
    };
    found.into_iter().flat_map(by_line).collect()
}

/// A word as it may be repeated in a complaint: of `name=value` the name.
pub(crate) fn head(word: &str) -> String {
    word.split_once('=').map_or_else(|| word.to_string(), |(name, _)| alloc::format!("{name}="))
}
