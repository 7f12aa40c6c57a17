//! Locates and masks the secrets in whole configuration files.

use super::{
    KEY_METHOD_NAMES, find_in_other_line, is_harmless_parameter, mask_spans, merge_spans, method_prefix_len,
    secret_span_of_parameter, spans, suggests_secret, url_path,
};
use crate::ha_cf::canonical_directive;
use crate::lex::{Word, lines, words};
use crate::report::closest_match;
use crate::{Diagnostic, FileKind, Sources, quotes};
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;
use hearth_crm::{is_keyword, split_definitions};
use hearth_model::Name;

/// The maximum number of secrets from one line that are masked in a diagnostic about that line.
pub(super) const MAX_SECRETS_PER_LINE: usize = 64;

/// Returns the text of a file with each byte of a secret replaced by `*`.
pub fn mask_secrets(kind: FileKind, text: &str) -> String {
    mask_spans(text, find_secrets(kind, text))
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
                mask_secret(diagnostic, &text[secret.clone()]);
            }
        }
    }
}

fn mask_secret(diagnostic: &mut Diagnostic, secret: &str) {
    let mask = |text: &mut String| {
        if text.contains(secret) {
            // A short secret may be part of any word, so it is masked only where it is quoted.
            *text = match secret.len() {
                0..=3 => text.replace(&alloc::format!("`{secret}`"), "`***`"),
                _ => text.replace(secret, "***"),
            };
        }
    };
    mask(&mut diagnostic.title);
    mask(&mut diagnostic.label);
    diagnostic.help.iter_mut().for_each(mask);
    diagnostic.fix.iter_mut().for_each(mask);
}

/// Returns the spans of the secrets in a file, sorted and without overlaps.
pub(super) fn find_secrets(kind: FileKind, text: &str) -> Vec<Range<usize>> {
    let found = match kind {
        FileKind::HaCf => find_in_ha_cf(text),
        FileKind::Haresources => lines(text).flat_map(|(start, line)| find_in_other_line(line, start)).collect(),
        FileKind::Crm => find_in_crm(text, false),
        FileKind::Authkeys => lines(text).flat_map(|(start, line)| find_in_authkeys_line(line, start)).collect(),
    };
    merge_spans(found)
}

/// Returns the spans of everything in a line of authkeys except `auth`, key numbers and methods.
pub(super) fn find_in_authkeys_line(line: &str, start: usize) -> Vec<Range<usize>> {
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

/// Finds the URL paths in an `alert` line of ha.cf. The path of a webhook is its token.
pub(super) fn webhook_paths(words: &[Word<'_>]) -> Vec<Range<usize>> {
    let is_alert = words.first().is_some_and(|first| canonical_directive(first.text) == Some("alert"));
    let path = |word: &Word<'_>| {
        let path = url_path(word.text.trim_end_matches(['"', '\'']))?;
        Some(word.span.start + path.start..word.span.start + path.end)
    };
    words.iter().filter(|_| is_alert).filter_map(path).collect()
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

pub(super) fn find_in_crm(text: &str, masks_all_parameters: bool) -> Vec<Range<usize>> {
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
