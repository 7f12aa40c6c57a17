//! Handles text that was pasted from a terminal or a web page: shell prompts, altered characters, and the output of
//! other tools.
//!
//! Altered characters are reported and never replaced, because a value such as a password may really contain them.

use super::keywords::{DEFINITION_KEYWORDS, SECTION_KEYWORDS, is_keyword};
use crate::report::{DiagnosticCollector, PASTED_CHARACTER_CODE, closest_match};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;
use hearth_model::Name;

/// The maximum number of unrecognized lines that are reported individually. More lines than this get one combined
/// error.
const MAX_SEPARATE_REPORTS: usize = 20;

/// Commands of the crm shell that do not define anything.
const NON_DEFINING_COMMANDS: [&str; 14] = [
    "delete", "rename", "erase", "edit", "load", "save", "set", "monitor", "xml", "cib", "resource", "cluster",
    "status", "ra",
];

/// Lines that identify the output of `crm_mon`, `crm status` and `pcs status`.
const STATUS_OUTPUT_MARKERS: [&str; 8] = [
    "cluster summary:",
    "last updated:",
    "current dc:",
    "online: [",
    "node list:",
    "full list of resources:",
    "active resources:",
    "resource group:",
];

/// Lines that identify the output of `pcs config` and of its subcommands.
const PCS_OUTPUT_MARKERS: [&str; 9] = [
    "cluster name:",
    "corosync nodes:",
    "resources:",
    "resource:",
    "stonith devices:",
    "location constraints:",
    "ordering constraints:",
    "colocation constraints:",
    "cluster properties:",
];

const PCS_EXPORT_REMEDY: &str = "export the configuration with `pcs cluster cib > cib.xml`, then translate it with `hearth configure to-crm cib.xml`";

/// Returns the first token of a text and the text after it, without leading whitespace.
fn split_first_token(text: &str) -> (&str, &str) {
    let (token, remaining) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (token, remaining.trim_start())
}

/// Returns a line without a leading shell prompt, `sudo` and `crm configure`. The line must not be indented.
pub(super) fn strip_prompt(line: &str) -> &str {
    let (first, after_first) = split_first_token(line);
    let (second, after_second) = split_first_token(after_first);
    let is_prompt = |token: &str| token.ends_with(['#', '$', '%', '>']) && !token.contains(['=', '<']);

    // The second half of a password that was wrapped onto a new line must not be mistaken for a prompt.
    let may_be_value = second.contains('=') || (second.is_empty() && first.len() > 1 && !first.contains(['(', '@']));
    let mut remaining = if may_be_value {
        line
    } else if is_prompt(first) {
        after_first
    } else if first.contains(['@', ':']) && is_prompt(second) {
        // A prompt of two tokens, such as `[root@alpha ~]#` or `alpha:~ #`.
        after_second
    } else {
        line
    };

    let mut is_in_crm = false;
    loop {
        let (token, after) = split_first_token(remaining);
        match token {
            "crm" => is_in_crm = true,
            "sudo" | "configure" => {}
            "-F" | "--force" | "-w" | "--wait" if is_in_crm => {}
            _ => return remaining,
        }
        remaining = after;
    }
}

/// Reports a comment that is probably a command after root's prompt `#`. The comment begins at offset `start`.
pub(super) fn check_comment(comment: &str, start: usize, report: &mut DiagnosticCollector) {
    let Some(command) = comment.strip_prefix("# ").map(str::trim_start) else { return };
    let definition = strip_prompt(command);
    let prefix = &command[..command.len() - definition.len()];
    if prefix.contains("crm") && is_keyword(split_first_token(definition).0) {
        let title = "this `crm configure` command is ignored, because `#` begins a comment";
        report.note("commented-command", &(start..start + 1), title, "if the `#` is a shell prompt, remove it");
    }
}

/// Reports the first character of a token that a web page or word processor has probably altered. `raw` includes the
/// quotes.
///
/// Inside double quotes this is only a note, and inside single quotes nothing is reported.
pub(super) fn check_token(raw: &str, range: &Range<usize>, report: &mut DiagnosticCollector) {
    let (mut quote, mut previous, mut quoted_finding) = (None, ' ', None);
    for (offset, ch) in raw.char_indices() {
        let remaining = &raw[offset + ch.len_utf8()..];
        match (quote, ch) {
            (None, '"' | '\'') => quote = Some(ch),
            (Some(quote_char), _) if quote_char == ch && (quote_char == '\'' || previous != '\\') => quote = None,
            (None, _) => {
                if let Some((description, original)) = describe_altered_character(previous, ch, remaining) {
                    let help =
                        format!("write {original} instead; if it is intended, put the value in plain single quotes");
                    return report.error(
                        PASTED_CHARACTER_CODE,
                        range,
                        format!("this word contains {description}"),
                        &help,
                    );
                }
            }
            (Some('"'), _) => {
                quoted_finding = quoted_finding.or_else(|| describe_altered_character(previous, ch, remaining))
            }
            _ => {}
        }
        previous = ch;
    }

    if let Some((description, original)) = quoted_finding {
        let help = format!("if pasting put it there, write {original} instead; single quotes silence this note");
        report.note("quoted-character", range, format!("this quoted value contains {description}"), &help);
    }
}

/// Returns a description of `ch` and its likely original if pasting has probably altered it. `previous` and `remaining`
/// are the text around `ch`.
fn describe_altered_character(previous: char, ch: char, remaining: &str) -> Option<(String, String)> {
    let (description, original) = match ch {
        '’' if previous.is_alphabetic() && remaining.starts_with(char::is_alphabetic) => return None,
        '“' | '”' | '„' | '‟' | '″' | '«' | '»' => ("a typographic quote", '"'),
        '‘' | '’' | '‚' | '′' | '´' => ("a typographic quote", '\''),
        '\u{2010}'..='\u{2015}' | '\u{2212}' => ("a typographic dash", '-'),
        '\u{a0}' | '\u{2007}' | '\u{202f}' => ("a no-break space", ' '),
        '\u{ff01}'..='\u{ff5e}' => ("a full-width character", char::from_u32(u32::from(ch) - 0xfee0)?),
        '\u{1b}' => return Some(("a terminal colour code".into(), "the text without colours".into())),
        '&' => {
            let end = remaining.bytes().take(8).position(|byte| byte == b';')?;
            let original = match &remaining[..end] {
                "quot" | "ldquo" | "rdquo" => "`\"`",
                "apos" | "lsquo" | "rsquo" => "`'`",
                "amp" => "`&`",
                "lt" => "`<`",
                "gt" => "`>`",
                "nbsp" => "a space",
                "ndash" | "mdash" | "minus" => "`-`",
                code if code.starts_with('#') => "the character itself",
                _ => return None,
            };
            return Some((format!("the HTML entity `&{};`", &remaining[..end]), original.into()));
        }
        '<' => {
            let name = remaining.trim_start_matches('/').split(['>', '/']).next()?;
            let is_tag = matches!(name, "br" | "p" | "pre" | "code" | "span" | "b" | "strong" | "div");
            return is_tag.then(|| (format!("the HTML tag `<{name}>`"), "the text without tags".into()));
        }
        _ => return None,
    };
    Some((format!("{description} (U+{:04X})", u32::from(ch)), format!("`{original}`")))
}

/// Reports the definitions that begin with no keyword. The output of another tool gets one error for all of its lines.
pub(super) fn report_unknown_lines(unknown: &[Vec<Name>], report: &mut DiagnosticCollector) {
    let find_marker = |markers: &[&str]| {
        unknown.iter().find(|tokens| {
            let tokens = tokens.iter().filter(|token| token.text != "*").take(4);
            let line = tokens.map(|token| token.text.to_ascii_lowercase()).collect::<Vec<_>>().join(" ");
            markers.iter().any(|marker| line.starts_with(marker))
        })
    };

    if let Some(tokens) = find_marker(&STATUS_OUTPUT_MARKERS) {
        let title = "this is the status output of `crm_mon` or `pcs status`, not a configuration";
        let help = "export the configuration with `crm configure show` or `pcs cluster cib`";
        report.error("another-file", &tokens[0].range, title, help);
    } else if let Some(tokens) = find_marker(&PCS_OUTPUT_MARKERS) {
        report.error("pcs", &tokens[0].range, "this is the output of `pcs config`, not crm syntax", PCS_EXPORT_REMEDY);
    } else if let Some(tokens) = find_marker(&["pcs "]) {
        report.error("pcs", &tokens[0].range, "this is a pcs command, not crm syntax", PCS_EXPORT_REMEDY);
    } else if unknown.len() > MAX_SEPARATE_REPORTS {
        let title = format!("{} lines from here on begin with no crm keyword", unknown.len());
        let help = "remove them if a log or another file was written into this one";
        report.error("another-file", &unknown[0][0].range, title, help);
    } else {
        unknown.iter().for_each(|tokens| report_unknown_line(tokens, report));
    }
}

/// Reports one line that begins with no keyword. An arbitrary token is not quoted in the message, because it may be
/// part of a password.
fn report_unknown_line(tokens: &[Name], report: &mut DiagnosticCollector) {
    let (first, token) = (&tokens[0], tokens[0].text.to_ascii_lowercase());
    let unknown = || String::from("this line does not begin with a crm keyword");
    let continuation = "to continue a definition, end the previous line with \\";
    let precedes_keyword = tokens.get(1).is_some_and(|second| is_keyword(&second.text));

    let (title, help) = if NON_DEFINING_COMMANDS.contains(&token.as_str()) {
        let title = format!("`{token}` is a command of the crm shell, not a definition");
        (title, "remove the line: the file holds only what `crm configure show` prints")
    } else if SECTION_KEYWORDS.contains(&token.as_str()) || token == "rule" || token.contains('=') {
        ("this line is not part of a definition".into(), continuation)
    } else if token.starts_with("```") || token.starts_with("~~~") {
        (unknown(), "remove the Markdown code fence")
    } else if token.starts_with("//") || token.starts_with(';') {
        (unknown(), "a comment begins with `#`")
    } else if token.starts_with('<') {
        (
            unknown(),
            "this is XML or HTML: remove the tags, or translate a whole CIB with `hearth configure to-crm FILE`",
        )
    } else if precedes_keyword && !token.contains(char::is_alphabetic) {
        (unknown(), "remove the line number or list marker before the keyword")
    } else if token.starts_with("crm_") || matches!(token.as_str(), "cibadmin" | "stonith_admin" | "attrd_updater") {
        ("this is a Pacemaker command, not crm syntax".into(), "export the configuration with `crm configure show`")
    } else if let Some(suggestion) = closest_match(&token, DEFINITION_KEYWORDS.into_iter()) {
        (format!("unknown crm keyword `{}`; did you mean `{suggestion}`?", first.text), "correct the keyword")
    } else {
        (unknown(), continuation)
    };
    report.error("unknown-word", &first.range, title, help);
}
