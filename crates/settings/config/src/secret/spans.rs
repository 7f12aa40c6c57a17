//! Locates secrets in parameters, comments and free text. Every function returns byte ranges of its input.

use super::commands::find_in_shell;
use super::{find_in_other_line, is_identifier, is_public_parameter, is_secret, is_secret_name, merge_spans};
use crate::lex::{lines, words};
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;
use hearth_crm::{Definition, split_definitions};

/// The text that replaces a secret. It does not reveal the secret's length.
pub const MASK: &str = "***";

/// The shortest part of a URL path that is taken for a token. Chat services use 24 characters or more.
const MIN_URL_TOKEN_LEN: usize = 20;

/// Returns the text with [`MASK`] in place of each span. Spans may overlap.
pub fn mask(text: &str, spans: Vec<Range<usize>>) -> String {
    let (mut masked, mut end) = (String::with_capacity(text.len()), 0);
    for span in merge_spans(spans) {
        masked.push_str(&text[end..span.start]);
        masked.push_str(MASK);
        end = span.end;
    }
    masked + &text[end..]
}

/// Returns true if a value consists of three or more stars.
pub fn is_mask(value: &str) -> bool {
    value.len() >= MASK.len() && value.bytes().all(|byte| byte == b'*')
}

/// Finds the secrets that identify themselves in any text: `password=VALUE`, `--password VALUE` and credentials in URLs.
pub(super) fn find_labelled(text: &str) -> Vec<Range<usize>> {
    let (mut found, mut end) = (find_in_urls(text), 0);
    for (at, sign) in text.match_indices(['=', ' ']) {
        if at < end {
            continue;
        }

        let is_name = |byte: &u8| byte.is_ascii_alphanumeric() || b"_-.".contains(byte);
        let name = &text[at - text[..at].bytes().rev().take_while(is_name).count()..at];
        let is_label =
            if sign == "=" { is_secret_name(name) } else { name.starts_with("--") && super::is_secret_option(name) };
        if !is_label {
            continue;
        }

        let value = value_at(text, at + 1);
        if is_secret(name, &text[value.clone()]) {
            end = value.end;
            found.push(value);
        }
    }
    found
}

/// Returns the span of the value that begins at `start`, without its quotes.
fn value_at(text: &str, start: usize) -> Range<usize> {
    let rest = &text[start..];
    if let Some(quote @ ('"' | '\'')) = rest.chars().next() {
        let mut is_escaped = false;
        let closes = |character: char| {
            let closes = character == '\n' || (character == quote && !is_escaped);
            is_escaped = character == '\\' && !is_escaped;
            closes
        };
        return start + 1..rest[1..].find(closes).map_or(text.len(), |length| start + 1 + length);
    }

    let word = rest.split(|c: char| c.is_whitespace() || c.is_control()).next().unwrap_or_default();
    let word = word.split("::").next().unwrap_or_default().trim_end_matches(['"', '\'', '`']);
    start..start + super::value_length(word)
}

/// Finds the password of `scheme://user:password@host`, and the token of `https://token@host`.
pub(super) fn find_in_urls(text: &str) -> Vec<Range<usize>> {
    let credential = |(at, separator): (usize, &str)| {
        let start = at + separator.len();
        let url = text[start..].split(char::is_whitespace).next()?;
        let first = url.find('@')?;
        // A password may contain `@`.
        let end = first + url[first..].split(['/', '?', '"', '\'']).next()?.rfind('@')?;
        let Some((user, password)) = url[..end].split_once(':') else {
            let is_http = text[..at].ends_with("http") || text[..at].ends_with("https");
            return (is_http && !url[..end].contains(['/', '?'])).then_some(start..start + end);
        };
        let is_port = password.split_once('/').is_some_and(|(port, _)| port.parse::<u16>().is_ok());
        (!is_port && !user.contains(['/', '['])).then_some(start + user.len() + 1..start + end)
    };
    text.match_indices("://").filter_map(credential).collect()
}

/// Finds the parts of URL paths that look like the token of a webhook: long, with letters and digits, and no file name.
pub(super) fn find_in_url_paths(text: &str) -> Vec<Range<usize>> {
    let mut found = Vec::new();
    for word in words(text, 0, false) {
        let Some(path) = super::url_path(word.text) else { continue };
        let mut start = word.span.start + path.start;
        for part in word.text[path].split(['?', '"', '\'']).next().unwrap_or_default().split('/') {
            let is_mixed = part.contains(|c: char| c.is_ascii_digit()) && part.contains(char::is_alphabetic);
            if part.len() >= MIN_URL_TOKEN_LEN && is_mixed && !part.contains('.') {
                found.push(start..start + part.len());
            }
            start += part.len() + 1;
        }
    }
    found
}

/// Finds secrets inside a parameter value or a comment: mount options, connection strings, URLs and command lines.
pub fn find_embedded(text: &str) -> Vec<Range<usize>> {
    let mut found = find_labelled(text);
    // `find_in_other_line` ignores quotes, so the result of `labelled` is more exact where both find a secret.
    let is_new =
        |span: &Range<usize>| !found.iter().any(|existing| existing.start < span.end && span.start < existing.end);
    let additional: Vec<_> = find_in_other_line(text, 0).into_iter().filter(is_new).collect();
    found.extend(additional);
    found.extend(find_in_shell(text, 0));
    merge_spans(found)
}

/// Finds what to mask in each word of a crm definition. The spans refer to the words without their quotes.
///
/// A parameter of a fence device is masked unless its name is known to be harmless.
pub fn find_in_definition(words: &[String]) -> Vec<Vec<Range<usize>>> {
    let is_device = words.get(2).is_some_and(|agent| agent.to_ascii_lowercase().starts_with("stonith:"));
    let mut in_parameters = is_device;
    let in_word = |(index, word): (usize, &String)| {
        let (name, value) = word.split_once('=').filter(|(name, _)| is_identifier(name)).unwrap_or(("", word));
        let start = word.len() - value.len();
        match word.to_ascii_lowercase().as_str() {
            "params" | "param" | "parameters" => in_parameters = is_device,
            "op" | "operations" | "meta" | "utilization" => in_parameters = false,
            _ if index < 3 && name.is_empty() => {}
            _ if is_secret_name(name) || (in_parameters && !is_public_parameter(name)) => {
                return merge_spans(core::iter::once(start..word.len()).collect());
            }
            _ => return find_embedded(value).into_iter().map(|span| start + span.start..start + span.end).collect(),
        }
        Vec::new()
    };
    words.iter().enumerate().map(in_word).collect()
}

/// Finds the comments of a text in crm syntax, each from its `#` to the end of its line.
pub fn crm_comments(text: &str, definitions: &[Definition]) -> Vec<Range<usize>> {
    let spans: Vec<&Range<usize>> = definitions
        .iter()
        .flat_map(|definition| core::iter::once(&definition.prompt).chain(&definition.ranges))
        .collect();
    let is_in_word =
        |at: usize| spans.get(spans.partition_point(|span| span.end <= at)).is_some_and(|span| span.start <= at);
    let comment = |(start, line): (usize, &str)| {
        let begin = line.match_indices('#').map(|(at, _)| start + at).find(|at| !is_in_word(*at))?;
        Some(begin..start + line.len())
    };
    lines(text).filter_map(comment).collect()
}

/// Returns the comments of a text in crm syntax that contain secrets or masks.
pub fn secret_comments(text: &str) -> Vec<Range<usize>> {
    let ranges = crm_comments(text, &split_definitions(text)).into_iter();
    ranges.filter(|range| masked_comment(&text[range.clone()]).contains(MASK)).collect()
}

/// Returns a comment with its secrets masked.
pub fn masked_comment(comment: &str) -> String {
    mask(comment, find_embedded(comment))
}

/// Returns a text in crm syntax with a star for each byte of a value or comment that contains a secret, so that offsets
/// stay valid.
pub fn star_out_secrets(text: &str) -> String {
    let mut starred = String::from(text);
    let mut star_out = |range: Range<usize>| starred.replace_range(range.clone(), &"*".repeat(range.len()));

    for definition in split_definitions(text) {
        let tokens = definition.tokens.iter().zip(&definition.ranges).zip(find_in_definition(&definition.tokens));
        for ((token, range), secrets) in tokens.filter(|(_, secrets)| !secrets.is_empty()) {
            let name_length = token.find('=').unwrap_or(0);
            let keeps_name = secrets.iter().all(|secret| secret.start > name_length);
            let value_offset = text[range.clone()].find('=').filter(|_| keeps_name).map_or(0, |offset| offset + 1);
            star_out(range.start + value_offset..range.end);
        }
    }
    for comment in secret_comments(text) {
        star_out(comment.start + 1..comment.end);
    }
    starred
}
