//! Why a program failed, found among what it said.
//!
//! Fence agents log each line with its time, say the reason first and end with advice on how to call them.

use crate::process::Finished;
use hearth_types::output::{OUTPUT_SEPARATOR, one_line, reason_line};

/// Most of what a program said that goes into a message.
const SAID_MAX: usize = 200;
/// What stands between the time of a logged line and its text.
const ERROR: &str = " ERROR: ";
const CRITICAL: &str = " CRITICAL: ";
const LEVELS: [&str; 5] = [ERROR, CRITICAL, " WARNING: ", " INFO: ", " DEBUG: "];
/// How lines begin that name an error and no level.
const ERRORS: [&str; 8] =
    ["error", "fatal", "failed", "failure", "unable to", "could not", "cannot ", "connection refused"];

/// What a program said of its end, as the end of a sentence; empty: nothing.
pub(crate) fn said(finished: &Finished) -> String {
    let reason = reason(&finished.said);
    if reason.is_empty() { String::new() } else { format!("{OUTPUT_SEPARATOR}{reason}") }
}

/// The first error that it named; none: it named none.
pub(crate) fn complaint(text: &str) -> Option<String> {
    let names = |line: &&str| {
        let begins = |error: &&str| bare(line).to_ascii_lowercase().starts_with(*error);
        is_logged(line, ERROR) || is_logged(line, CRITICAL) || !is_leveled(line) && ERRORS.iter().any(begins)
    };
    let line = text.lines().map(str::trim).find(names)?;
    Some(one_line(bare(line)).chars().take(SAID_MAX).collect())
}

/// Returns the errors that a program logged, or else its most relevant line. Usage text counts only if there is nothing else.
pub(crate) fn reason(text: &str) -> String {
    let lines: Vec<&str> = text.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    let is_usage = |line: &&str| line.to_ascii_lowercase().starts_with("usage:");
    let until = lines.iter().position(|line| is_usage(&bare(line))).filter(|at| *at > 0).unwrap_or(lines.len());
    let is_advice = |line: &&&str| bare(line).starts_with("Please use '-h'");
    let told: Vec<&str> = lines.iter().take(until).filter(|line| !is_advice(line)).copied().collect();
    let mut errors: Vec<&str> = Vec::new();
    for line in told.iter().filter(|line| is_logged(line, ERROR)).map(|line| bare(line)) {
        if !line.is_empty() && !errors.contains(&line) {
            errors.push(line);
        }
    }
    let whole = match errors.is_empty() {
        false => errors.join("; "),
        true if told.is_empty() => lines.last().map(|line| bare(line).to_owned()).unwrap_or_default(),
        true => bare(&reason_line(&told.join("\n"))).to_owned(),
    };
    one_line(&whole).chars().take(SAID_MAX).collect()
}

/// Whether a line begins with a time and then that level.
fn is_logged(line: &str, level: &str) -> bool {
    let stamp = line.split_once(level).map(|(stamp, _)| stamp);
    stamp.is_some_and(|stamp| {
        !stamp.is_empty() && stamp.chars().all(|it| it.is_ascii_digit() || "-:,. T/_".contains(it))
    })
}

/// Whether a line was logged, whatever its level.
fn is_leveled(line: &str) -> bool {
    LEVELS.into_iter().any(|level| is_logged(line, level))
}

/// A line without its time and level.
fn bare(line: &str) -> &str {
    let level = LEVELS.into_iter().find(|level| is_logged(line, level));
    level.and_then(|level| line.split_once(level)).map_or(line, |(_, text)| text.trim())
}

#[cfg(test)]
mod tests {
    use super::{complaint, one_line, reason};

    #[test]
    fn terminal_output_becomes_one_plain_line() {
        let text =
            "\u{1b}]0;title\u{7}db\r\n.\n\u{1b}[1;31mdown\u{1b}(B\u{1b}[m\0\tfür\u{2028}\u{202e}now\u{1b}[3\nend\n";
        assert_eq!(one_line(text), "db . down für now end");
        assert_eq!(reason("\u{1b}[31mno route\u{1b}[0m\n"), "no route");
    }

    #[test]
    fn the_reason_is_shown_and_not_the_advice_behind_it() {
        let text = "2026-03-01 02:11:09,481 ERROR: Failed: You have to enter fence address\n\n\
                    2026-03-01 02:11:09,482 ERROR: Please use '-h' for usage\n\n";
        assert_eq!(reason(text), "Failed: You have to enter fence address");
        let text = "DeprecationWarning: 'pipes' is deprecated\n  from pipes import quote\n\
                    2026-03-01 02:11:09,481 ERROR: Connection refused\n\n\
                    2026-03-01 02:11:09,482 ERROR: Unable to connect/login to fencing device\n\n";
        assert_eq!(reason(text), "Connection refused; Unable to connect/login to fencing device");
        assert_eq!(reason("ERROR: no address\nUsage: fence_x [options]\n  -a  address\n"), "ERROR: no address");
    }

    #[test]
    fn an_error_is_told_from_what_a_program_says_besides() {
        for text in [
            "2026-03-01 02:11:09,481 ERROR: Failed: Unable to obtain correct plug status",
            "switching\nError: no route to host",
            "Unable to connect",
        ] {
            assert!(complaint(text).is_some(), "{text}");
        }
        for text in [
            "",
            "Success: Powered OFF",
            "2026-03-01 02:11:09,481 WARNING: failed to log out",
            "0 errors",
            "Warning: Permanently added '10.0.9.1' to the list of known hosts.",
        ] {
            assert_eq!(complaint(text), None);
        }
    }

    #[test]
    fn a_program_that_logs_nothing_has_its_last_line() {
        assert_eq!(reason("trying\nno route to host\n"), "no route to host");
        assert_eq!(reason("no route to host\n failed!\n"), "no route to host");
        assert_eq!(reason("Please use '-h' for usage\n"), "Please use '-h' for usage");
        assert_eq!(reason("usage: fence_x -n NODE\n"), "usage: fence_x -n NODE");
        assert_eq!(reason("\n"), "");
    }
}
