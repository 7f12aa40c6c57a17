//! Text that was pasted from a terminal or a web page: prompts, altered characters, and the output of other tools.
//!
//! Altered characters are reported and never replaced, because a value such as a password may really contain them.

use super::crm::SECTIONS;
use super::words::{KEYWORDS, is_keyword};
use crate::report::{PASTED_CHARACTER, Report, nearest};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;
use hearth_model::Name;

/// The number of unrecognized lines above which they are reported together.
const SEPARATE_LINES: usize = 20;

/// Commands of the crm shell that do not define anything.
const COMMANDS: [&str; 14] = [
    "delete", "rename", "erase", "edit", "load", "save", "set", "monitor", "xml", "cib", "resource", "cluster",
    "status", "ra",
];

/// Lines that identify the output of `crm_mon`, `crm status` and `pcs status`.
const STATUS_LINES: [&str; 8] = [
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
const PCS_LINES: [&str; 9] = [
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

const FROM_PCS: &str = "export the configuration with `pcs cluster cib > cib.xml`, then translate it with `hearth configure to-crm cib.xml`";

/// Returns the first word of a text and the text after it, without leading whitespace.
fn first_word(text: &str) -> (&str, &str) {
    let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (word, rest.trim_start())
}

/// Returns a line without a leading shell prompt, `sudo` and `crm configure`. The line must not be indented.
pub(super) fn without_prompt(line: &str) -> &str {
    let (first, after_first) = first_word(line);
    let (second, after_second) = first_word(after_first);
    let is_prompt = |word: &str| word.ends_with(['#', '$', '%', '>']) && !word.contains(['=', '<']);
    let mut rest = match () {
        // The rest of a password whose line was broken is no prompt.
        () if second.contains('=') || (second.is_empty() && first.len() > 1 && !first.contains(['(', '@'])) => line,
        () if is_prompt(first) => after_first,
        // `[root@alpha ~]#` and `alpha:~ #`
        () if first.contains(['@', ':']) && is_prompt(second) => after_second,
        () => line,
    };
    let mut is_in_crm = false;
    loop {
        let (word, after) = first_word(rest);
        match word {
            "crm" => is_in_crm = true,
            "sudo" | "configure" => {}
            "-F" | "--force" | "-w" | "--wait" if is_in_crm => {}
            _ => return rest,
        }
        rest = after;
    }
}

/// Reports a comment that is probably a command after root's prompt `#`. The comment begins at offset `start`.
pub(super) fn check_comment(comment: &str, start: usize, report: &mut Report) {
    let Some(command) = comment.strip_prefix("# ").map(str::trim_start) else { return };
    let definition = without_prompt(command);
    if command[..command.len() - definition.len()].contains("crm") && is_keyword(first_word(definition).0) {
        let title = "this `crm configure` command is ignored, because `#` begins a comment";
        report.note("commented-command", &(start..start + 1), title, "if the `#` is a shell prompt, remove it");
    }
}

/// Reports the first character of a word that a web page or word processor has probably altered. `raw` includes the quotes.
///
/// Inside double quotes this is only a note, and inside single quotes nothing is reported.
pub(super) fn check_word(raw: &str, at: &Range<usize>, report: &mut Report) {
    let (mut quote, mut previous, mut quoted) = (None, ' ', None);
    for (offset, letter) in raw.char_indices() {
        let rest = &raw[offset + letter.len_utf8()..];
        match (quote, letter) {
            (None, '"' | '\'') => quote = Some(letter),
            (Some(mark), _) if mark == letter && (mark == '\'' || previous != '\\') => quote = None,
            (None, _) => {
                if let Some((what, plain)) = altered(previous, letter, rest) {
                    let help =
                        format!("write {plain} instead; if it is intended, put the value in plain single quotes");
                    return report.error(PASTED_CHARACTER, at, format!("this word contains {what}"), &help);
                }
            }
            (Some('"'), _) => quoted = quoted.or_else(|| altered(previous, letter, rest)),
            _ => {}
        }
        previous = letter;
    }
    if let Some((what, plain)) = quoted {
        let help = format!("if pasting put it there, write {plain} instead; single quotes silence this note");
        report.note("quoted-character", at, format!("this quoted value contains {what}"), &help);
    }
}

/// Describes an altered character that follows `previous` and precedes `rest`, and returns the likely original.
fn altered(previous: char, letter: char, rest: &str) -> Option<(String, String)> {
    let (what, plain) = match letter {
        '’' if previous.is_alphabetic() && rest.starts_with(char::is_alphabetic) => return None,
        '“' | '”' | '„' | '‟' | '″' | '«' | '»' => ("a typographic quote", '"'),
        '‘' | '’' | '‚' | '′' | '´' => ("a typographic quote", '\''),
        '\u{2010}'..='\u{2015}' | '\u{2212}' => ("a typographic dash", '-'),
        '\u{a0}' | '\u{2007}' | '\u{202f}' => ("a no-break space", ' '),
        '\u{ff01}'..='\u{ff5e}' => ("a full-width character", char::from_u32(u32::from(letter) - 0xfee0)?),
        '\u{1b}' => return Some(("a terminal colour code".into(), "the text without colours".into())),
        '&' => {
            let end = rest.bytes().take(8).position(|byte| byte == b';')?;
            let plain = match &rest[..end] {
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
            return Some((format!("the HTML entity `&{};`", &rest[..end]), plain.into()));
        }
        '<' => {
            let name = rest.trim_start_matches('/').split(['>', '/']).next()?;
            let is_tag = matches!(name, "br" | "p" | "pre" | "code" | "span" | "b" | "strong" | "div");
            return is_tag.then(|| (format!("the HTML tag `<{name}>`"), "the text without tags".into()));
        }
        _ => return None,
    };
    Some((format!("{what} (U+{:04X})", u32::from(letter)), format!("`{plain}`")))
}

/// Reports the definitions that begin with no keyword. The output of another tool gets one error for all of its lines.
pub(super) fn report_unknown(unknown: &[Vec<Name>], report: &mut Report) {
    let find = |markers: &[&str]| {
        unknown.iter().find(|words| {
            let words = words.iter().filter(|word| word.text != "*").take(4);
            let line = words.map(|word| word.text.to_ascii_lowercase()).collect::<Vec<_>>().join(" ");
            markers.iter().any(|marker| line.starts_with(marker))
        })
    };
    if let Some(words) = find(&STATUS_LINES) {
        let title = "this is the status output of `crm_mon` or `pcs status`, not a configuration";
        let help = "export the configuration with `crm configure show` or `pcs cluster cib`";
        report.error("another-file", &words[0].at, title, help);
    } else if let Some(words) = find(&PCS_LINES) {
        report.error("pcs", &words[0].at, "this is the output of `pcs config`, not crm syntax", FROM_PCS);
    } else if let Some(words) = find(&["pcs "]) {
        report.error("pcs", &words[0].at, "this is a pcs command, not crm syntax", FROM_PCS);
    } else if unknown.len() > SEPARATE_LINES {
        let title = format!("{} lines from here on begin with no crm keyword", unknown.len());
        let help = "remove them if a log or another file was written into this one";
        report.error("another-file", &unknown[0][0].at, title, help);
    } else {
        unknown.iter().for_each(|words| report_line(words, report));
    }
}

/// Reports one line that begins with no keyword. An arbitrary word is not repeated, because it may be part of a password.
fn report_line(words: &[Name], report: &mut Report) {
    let (first, word) = (&words[0], words[0].text.to_ascii_lowercase());
    let unknown = || String::from("this line does not begin with a crm keyword");
    let continuation = "to continue a definition, end the previous line with \\";
    let precedes_keyword = words.get(1).is_some_and(|second| is_keyword(&second.text));
    let (title, help) = if COMMANDS.contains(&word.as_str()) {
        let title = format!("`{word}` is a command of the crm shell, not a definition");
        (title, "remove the line: the file holds only what `crm configure show` prints")
    } else if SECTIONS.contains(&word.as_str()) || word == "rule" || word.contains('=') {
        ("this line is not part of a definition".into(), continuation)
    } else if word.starts_with("```") || word.starts_with("~~~") {
        (unknown(), "remove the Markdown code fence")
    } else if word.starts_with("//") || word.starts_with(';') {
        (unknown(), "a comment begins with `#`")
    } else if word.starts_with('<') {
        (
            unknown(),
            "this is XML or HTML: remove the tags, or translate a whole CIB with `hearth configure to-crm FILE`",
        )
    } else if precedes_keyword && !word.contains(char::is_alphabetic) {
        (unknown(), "remove the line number or list marker before the keyword")
    } else if word.starts_with("crm_") || matches!(word.as_str(), "cibadmin" | "stonith_admin" | "attrd_updater") {
        ("this is a Pacemaker command, not crm syntax".into(), "export the configuration with `crm configure show`")
    } else if let Some(meant) = nearest(&word, KEYWORDS.into_iter()) {
        (format!("unknown crm keyword `{}`; did you mean `{meant}`?", first.text), "correct the keyword")
    } else {
        (unknown(), continuation)
    };
    report.error("unknown-word", &first.at, title, help);
}
