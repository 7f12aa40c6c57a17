//! Extracts the reason for a program's failure from its output.
//!
//! Fence agents prefix each log line with a timestamp, print the reason first, and end with usage advice.

use super::{ProcessResult, Termination};
use crate::operation::format_duration;
use anyhow::{Result, bail};
use hearth_types::output::{OUTPUT_SEPARATOR, extract_failure_reason, shorten_text, to_single_line};
use std::time::Duration;

/// The maximum number of characters of a program's output that a message quotes.
const MAX_REASON_CHARS: usize = 200;
/// The log levels, as they appear between the timestamp and the text of a log line.
const ERROR_LEVEL: &str = " ERROR: ";
const CRITICAL_LEVEL: &str = " CRITICAL: ";
const LOG_LEVELS: [&str; 5] = [ERROR_LEVEL, CRITICAL_LEVEL, " WARNING: ", " INFO: ", " DEBUG: "];
/// The prefixes of lines that report an error without a log level.
const ERROR_PREFIXES: [&str; 8] =
    ["error", "fatal", "failed", "failure", "unable to", "could not", "cannot ", "connection refused"];

/// Returns the reason in a program's output as a suffix for a message, or an empty string if there is none.
pub(crate) fn reason_suffix(finished: &ProcessResult) -> String {
    let reason = extract_reason(&finished.output);
    if reason.is_empty() { String::new() } else { format!("{OUTPUT_SEPARATOR}{reason}") }
}

/// Returns the first line of the output that reports an error, if any.
pub(crate) fn first_error(text: &str) -> Option<String> {
    let is_error = |line: &&str| {
        let has_prefix = |error: &&str| strip_log_prefix(line).to_ascii_lowercase().starts_with(*error);
        is_logged_at_level(line, ERROR_LEVEL)
            || is_logged_at_level(line, CRITICAL_LEVEL)
            || !has_log_level(line) && ERROR_PREFIXES.iter().any(has_prefix)
    };
    let line = text.lines().map(str::trim).find(is_error)?;
    Some(shorten_text(&to_single_line(strip_log_prefix(line)), MAX_REASON_CHARS))
}

/// Returns the errors that a program logged, or else its most relevant line. Usage text counts only if there is nothing else.
pub(crate) fn extract_reason(text: &str) -> String {
    let lines: Vec<&str> = text.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    let is_usage = |line: &&str| line.to_ascii_lowercase().starts_with("usage:");
    let end = lines
        .iter()
        .position(|line| is_usage(&strip_log_prefix(line)))
        .filter(|index| *index > 0)
        .unwrap_or(lines.len());
    let is_advice = |line: &&&str| strip_log_prefix(line).starts_with("Please use '-h'");
    let relevant: Vec<&str> = lines.iter().take(end).filter(|line| !is_advice(line)).copied().collect();

    let mut errors: Vec<&str> = Vec::new();
    for line in relevant.iter().filter(|line| is_logged_at_level(line, ERROR_LEVEL)).map(|line| strip_log_prefix(line))
    {
        if !line.is_empty() && !errors.contains(&line) {
            errors.push(line);
        }
    }

    let joined = match errors.is_empty() {
        false => errors.join("; "),
        true if relevant.is_empty() => lines.last().map(|line| strip_log_prefix(line).to_owned()).unwrap_or_default(),
        true => strip_log_prefix(&extract_failure_reason(&relevant.join("\n"))).to_owned(),
    };
    shorten_text(&to_single_line(&joined), MAX_REASON_CHARS)
}

/// Returns true if a line begins with a timestamp followed by `level`.
fn is_logged_at_level(line: &str, level: &str) -> bool {
    let timestamp = line.split_once(level).map(|(timestamp, _)| timestamp);
    timestamp.is_some_and(|timestamp| {
        !timestamp.is_empty()
            && timestamp.chars().all(|character| character.is_ascii_digit() || "-:,. T/_".contains(character))
    })
}

/// Returns true if a line begins with a timestamp followed by any log level.
fn has_log_level(line: &str) -> bool {
    LOG_LEVELS.into_iter().any(|level| is_logged_at_level(line, level))
}

/// Returns a line without its timestamp and log level.
fn strip_log_prefix(line: &str) -> &str {
    let level = LOG_LEVELS.into_iter().find(|level| is_logged_at_level(line, level));
    level.and_then(|level| line.split_once(level)).map_or(line, |(_, text)| text.trim())
}

pub(crate) fn command_result(program: &str, finished: &ProcessResult, timeout: Duration) -> Result<()> {
    // Prefer a line that reports an error to the advice that may follow it.
    let error = first_error(&finished.output).map(|error| format!("{OUTPUT_SEPARATOR}{error}"));
    let output = || error.unwrap_or_else(|| reason_suffix(finished));
    match finished.termination {
        Termination::Exited(0) => Ok(()),
        Termination::Exited(code) => bail!("{program} exited with {code}{}", output()),
        Termination::Signalled(signal) => bail!("{program} was killed by signal {signal}{}", output()),
        Termination::TimedOut { .. } | Termination::Cancelled => {
            bail!("{program} did not finish within {}", format_duration(timeout))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{extract_reason, first_error, to_single_line};

    #[test]
    fn terminal_output_becomes_one_plain_line() {
        let text =
            "\u{1b}]0;title\u{7}db\r\n.\n\u{1b}[1;31mdown\u{1b}(B\u{1b}[m\0\tfür\u{2028}\u{202e}now\u{1b}[3\nend\n";
        assert_eq!(to_single_line(text), "db . down für now end");
        assert_eq!(extract_reason("\u{1b}[31mno route\u{1b}[0m\n"), "no route");
    }

    #[test]
    fn reason_is_shown_without_the_usage_advice() {
        let text = "2026-03-01 02:11:09,481 ERROR: Failed: You have to enter fence address\n\n\
                    2026-03-01 02:11:09,482 ERROR: Please use '-h' for usage\n\n";
        assert_eq!(extract_reason(text), "Failed: You have to enter fence address");
        let text = "DeprecationWarning: 'pipes' is deprecated\n  from pipes import quote\n\
                    2026-03-01 02:11:09,481 ERROR: Connection refused\n\n\
                    2026-03-01 02:11:09,482 ERROR: Unable to connect/login to fencing device\n\n";
        assert_eq!(extract_reason(text), "Connection refused; Unable to connect/login to fencing device");
        assert_eq!(extract_reason("ERROR: no address\nUsage: fence_x [options]\n  -a  address\n"), "ERROR: no address");
    }

    #[test]
    fn errors_are_distinguished_from_other_output() {
        for text in [
            "2026-03-01 02:11:09,481 ERROR: Failed: Unable to obtain correct plug status",
            "switching\nError: no route to host",
            "Unable to connect",
        ] {
            assert!(first_error(text).is_some(), "{text}");
        }
        for text in [
            "",
            "Success: Powered OFF",
            "2026-03-01 02:11:09,481 WARNING: failed to log out",
            "0 errors",
            "Warning: Permanently added '10.0.9.1' to the list of known hosts.",
        ] {
            assert_eq!(first_error(text), None);
        }
    }

    #[test]
    fn output_without_log_levels_yields_its_last_relevant_line() {
        assert_eq!(extract_reason("trying\nno route to host\n"), "no route to host");
        assert_eq!(extract_reason("no route to host\n failed!\n"), "no route to host");
        assert_eq!(extract_reason("Please use '-h' for usage\n"), "Please use '-h' for usage");
        assert_eq!(extract_reason("usage: fence_x -n NODE\n"), "usage: fence_x -n NODE");
        assert_eq!(extract_reason("\n"), "");
    }
}
