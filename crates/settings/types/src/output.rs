//! Finds the reason for a failure in the output of an agent.
//!
//! The last line is rarely the reason: init scripts end with ` failed!`, and programs end with advice or a summary.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// The separator between Hearth's description of a failure and the agent's output. It is stored in the cluster state.
pub const OUTPUT_SEPARATOR: &str = "; it said: ";

/// The prefix of a last line that repeats the reason after a long output. It is stored in the cluster state.
pub const REPEATED_REASON_PREFIX: &str = "Reason: ";

/// The maximum length of a reason, in characters.
const MAX_REASON_CHARS: usize = 240;

/// Words that report an outcome without explaining it.
const OUTCOME_WORDS: [&str; 12] =
    ["fail", "failed", "failure", "error", "ok", "done", "exiting", "aborting", "aborted", "start", "stop", "action"];
/// The beginnings of lines that report progress or give advice.
const PROGRESS_PREFIXES: [&str; 9] =
    ["starting ", "stopping ", "restarting ", "checking ", "waiting ", "see ", "try ", "please ", "usage:"];
/// Text that marks a line as harmless, although it may contain one of [`ERROR_MARKERS`].
const HARMLESS_MARKERS: [&str; 7] = [
    "warn",
    "notice",
    "info:",
    "deprecated",
    "could not reliably determine the server",
    "may have more information",
    "for details",
];
/// Text that marks a line as a specific error.
const ERROR_MARKERS: [&str; 26] = [
    "emerg",
    "fatal",
    "error",
    "panic",
    "exception",
    "denied",
    "refused",
    "unknown",
    "invalid",
    "illegal",
    "missing",
    "cannot",
    "can't",
    "could not",
    "couldn't",
    "unable",
    "no such",
    "no space",
    "not found",
    "not exist",
    "not permitted",
    "in use",
    "read-only",
    "out of memory",
    "timed out",
    "bad ",
];

/// How well a line explains a failure, from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum LineRelevance {
    OutcomeOnly,
    Progress,
    Harmless,
    Plain,
    Error,
}

fn rank_line(line: &str) -> LineRelevance {
    let lower = line.to_lowercase();
    let mut words = lower.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
    let text = lower.trim_start_matches(|c: char| !c.is_alphanumeric());
    let contains = |markers: &[&str]| markers.iter().any(|marker| lower.contains(marker));

    if words.all(|word| OUTCOME_WORDS.contains(&word)) {
        LineRelevance::OutcomeOnly
    } else if contains(&HARMLESS_MARKERS) {
        LineRelevance::Harmless
    } else if contains(&ERROR_MARKERS) {
        LineRelevance::Error
    } else if PROGRESS_PREFIXES.iter().any(|preamble| text.starts_with(preamble)) {
        LineRelevance::Progress
    } else {
        LineRelevance::Plain
    }
}

/// Returns the line of `output` that best explains a failure, or an empty string if there is no output.
///
/// The best line is the first one that names an error, because later errors usually follow from it. If there is none,
/// the last line that is more than progress or a verdict is used. A line that ends with a colon is joined with the next
/// one.
pub fn extract_failure_reason(output: &str) -> String {
    let mut in_traceback = false;
    let mut is_source_code = |line: &str| {
        in_traceback = line.starts_with("Traceback (") || (in_traceback && line.starts_with(' '));
        in_traceback
    };

    let lines = output.lines().filter(|line| !is_source_code(line)).map(to_single_line);
    let lines: Vec<String> = lines.filter(|line| !line.is_empty()).collect();
    let ranks: Vec<LineRelevance> = lines.iter().map(|line| rank_line(line)).collect();

    let best = ranks.iter().enumerate().max_by_key(|(_, rank)| **rank).map(|(index, _)| index);
    let Some(index) = ranks.iter().position(|rank| *rank == LineRelevance::Error).or(best) else {
        return String::new();
    };

    let next =
        lines.get(index + 1).filter(|_| lines[index].ends_with(':') && ranks[index + 1] > LineRelevance::OutcomeOnly);
    let reason = next.map_or_else(|| lines[index].clone(), |next| format!("{} {next}", lines[index]));
    shorten_text(&reason, MAX_REASON_CHARS)
}

/// Shortens the message of a failed operation to one line, which contains the agent's exit status and the reason from
/// its output.
pub fn summarize_failure(message: &str) -> String {
    let repeated = message.lines().next_back().and_then(|line| line.strip_prefix(REPEATED_REASON_PREFIX));
    let reason = |output: &str| repeated.map_or_else(|| extract_failure_reason(output), to_single_line);
    match message.split_once(OUTPUT_SEPARATOR) {
        Some((status, output)) => format!("{}: {}", to_single_line(status), reason(output)),
        None if message.trim().contains('\n') => reason(message),
        None => to_single_line(message),
    }
}

/// Shortens a text to `max_chars` characters, and ends it with `...` if anything was removed.
pub fn shorten_text(text: &str, max_chars: usize) -> String {
    if text.chars().nth(max_chars).is_none() {
        return text.into();
    }
    text.chars().take(max_chars.saturating_sub(3)).chain("...".chars()).collect()
}

/// Returns the text as one line. Terminal escape sequences are removed, and each run of line breaks, other control characters
/// and white space becomes one space.
pub fn to_single_line(text: &str) -> String {
    let (mut plain, mut characters) = (String::new(), text.chars());
    while let Some(character) = characters.next() {
        // ECMA-48: control sequences end with a character from `@` to `~`, and control strings with BEL or `ESC \`.
        let introducer = match character {
            '\u{1b}' => characters.next(),
            '\u{9b}' => Some('['),
            _ => {
                plain.push(character);
                continue;
            }
        };

        let end = match introducer {
            Some('[') => characters.find(|c| !(' '..='?').contains(c)),
            Some(']' | 'P' | '^' | '_') => match characters.find(|c| c.is_control()) {
                Some('\u{1b}') => characters.next(),
                end => end.filter(|end| *end != '\u{7}'),
            },
            Some(' '..='/') => characters.find(|c| !(' '..='/').contains(c)),
            other => other,
        };

        // Keep a line break that interrupts an escape sequence, so that the two lines are not joined.
        plain.extend(end.filter(|end| !end.is_ascii_graphic()));
    }

    let is_bidirectional = |c: char| matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    let words = plain.split(|c: char| c.is_control() || c.is_whitespace() || is_bidirectional(c));
    words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::{extract_failure_reason, shorten_text, summarize_failure};

    #[test]
    fn shortened_text_is_marked() {
        assert_eq!(shorten_text("Größe", 5), "Größe");
        assert_eq!(shorten_text("Größen", 5), "Gr...");
    }

    #[test]
    fn reason_extraction_skips_progress_and_advice_lines() {
        for (output, reason) in [
            ("Starting shop: shop\nport 80 is taken\n failed!\n", "port 80 is taken"),
            (" * Starting shop\nlicence has expired\n   ...fail!\n", "licence has expired"),
            ("shop: disk quota reached\n\u{1b}[60G[\u{1b}[31mFAILED\u{1b}[0m]\r\n", "shop: disk quota reached"),
            (
                "nginx: [warn] unknown user\nnginx: [emerg] bind() failed\nnginx: configuration test failed\n",
                "nginx: [emerg] bind() failed",
            ),
            (
                "AH00558: Could not reliably determine the server's name\nSyntax error on line 3:\nInvalid command 'X'\n\
                 Action 'start' failed.\nThe Apache error log may have more information.\n",
                "Syntax error on line 3: Invalid command 'X'",
            ),
            (
                "Traceback (most recent call last):\n  File \"errors.py\", line 1\n    raise KeyError(x)\nKeyError: 'db'\n",
                "KeyError: 'db'",
            ),
            ("no licence\nSee the log.\nExiting.\n", "no licence"),
            ("Starting shop\n failed!\n", "Starting shop"),
            (" failed!\n", "failed!"),
            ("\n", ""),
        ] {
            assert_eq!(extract_failure_reason(output), reason, "{output}");
        }
    }

    #[test]
    fn failure_summary_keeps_exit_status() {
        let message = "/etc/init.d/shop start exited with 1; it said: Starting shop\nno such file\n failed!";
        assert_eq!(summarize_failure(message), "/etc/init.d/shop start exited with 1: no such file");
        assert_eq!(summarize_failure("cut off\nerror 2 of 9\nReason: error 1 of 9"), "error 1 of 9");
        assert_eq!(summarize_failure("timed out"), "timed out");
    }
}
