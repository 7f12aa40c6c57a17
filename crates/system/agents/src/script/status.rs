//! Interprets the result of a script's status action.

use super::file::CallingConvention;
use crate::process::{ProcessResult, Termination};
use hearth_types::output::shorten_text;

/// The exit code of an OCF monitor for a resource that is not running.
pub(super) const OCF_NOT_RUNNING: i32 = 7;
/// The maximum number of characters of a response that a message quotes.
const MAX_QUOTED_CHARS: usize = 80;

/// The result of one status call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct StatusResponse {
    pub verdict: StatusVerdict,
    /// True if the verdict is "stopped", and a script that has failed could not have given this response.
    pub is_explicit: bool,
    /// The first non-empty line of the output.
    text: String,
}

/// The meaning of a status response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StatusVerdict {
    /// The service is running.
    Running,
    /// The service is not running.
    Stopped,
    /// The output reports neither state: it is empty, a usage text, or in another language.
    Unclear,
    /// The shell could not run the script to its end: a file or command is missing, or the syntax is invalid.
    Broken,
    /// The script was killed, or reports that it cannot determine the state.
    Unknown,
}

impl StatusResponse {
    pub(super) fn new(convention: CallingConvention, finished: &ProcessResult) -> StatusResponse {
        let (stdout, output) = (&finished.stdout, &finished.output);
        let verdict = match (convention, finished.termination) {
            (_, Termination::Signalled(_) | Termination::TimedOut { .. } | Termination::Cancelled) => {
                StatusVerdict::Unknown
            }
            (CallingConvention::Ocf, Termination::Exited(code)) => evaluate_ocf_code(code),
            (CallingConvention::Heartbeat, _) if output_reports_running(stdout) => StatusVerdict::Running,
            (CallingConvention::Heartbeat, _) if output_reports_stopped(stdout) => StatusVerdict::Stopped,
            (_, Termination::Exited(code)) if is_shell_error(code, output) && !output_reports_stopped(stdout) => {
                StatusVerdict::Broken
            }
            (CallingConvention::Lsb, Termination::Exited(code)) => match evaluate_lsb_code(code) {
                // The output of a running service may mention its memory usage.
                Some(true) if output.trim_start().to_ascii_lowercase().starts_with("usage:") => StatusVerdict::Unclear,
                Some(true) if is_plain_stop_report(stdout) => StatusVerdict::Stopped,
                Some(true) => StatusVerdict::Running,
                Some(false) if is_usage_text(output) => StatusVerdict::Unclear,
                Some(false) => StatusVerdict::Stopped,
                None => StatusVerdict::Unknown,
            },
            // 4 is "unknown" in LSB. From 128 on, a command was killed.
            (_, Termination::Exited(4 | 128..)) if !is_usage_text(output) => StatusVerdict::Unknown,
            _ => StatusVerdict::Unclear,
        };
        // The LSB codes 1 and 2 are also those of any failed command. A script that cannot find the command for its test
        // usually reports "stopped".
        let is_explicit = verdict == StatusVerdict::Stopped
            && (convention == CallingConvention::Ocf
                || ((finished.termination == Termination::Exited(3) || output_reports_stopped(stdout))
                    && !output.lines().any(is_missing_command)));

        let text = finished.output.lines().map(str::trim).find(|line| !line.is_empty()).unwrap_or_default();
        StatusResponse { verdict, is_explicit, text: shorten_text(text, MAX_QUOTED_CHARS) }
    }

    /// Returns true if Heartbeat would not have started the service after this result.
    pub(super) fn prevents_start(finished: &ProcessResult) -> bool {
        output_reports_running(&finished.stdout)
    }

    /// Returns true if the script printed nothing, so that only its exit code counts.
    pub(super) fn is_silent(&self) -> bool {
        self.text.is_empty()
    }

    /// Returns the output, quoted for a message.
    pub(super) fn quoted_output(&self) -> String {
        match self.text.as_str() {
            "" => "nothing".to_owned(),
            text => format!("`{text}`"),
        }
    }
}

/// Returns true if standard output reports "running" by Heartbeat's rule, which ignores the exit code.
///
/// `not running`, with each of N, O, T and R in either case, means stopped. Otherwise `running`, `Running` or `OK`
/// anywhere means running, and anything else means stopped. So `stopped, not OK` means running: scripts were written
/// for this rule, and a more sensible one would break them.
fn output_reports_running(stdout: &str) -> bool {
    !output_reports_not_running(stdout) && ["running", "Running", "OK"].iter().any(|keyword| stdout.contains(keyword))
}

/// Matches the shell pattern `*[Nn][Oo][Tt]\ [Rr]unning*`.
fn output_reports_not_running(stdout: &str) -> bool {
    stdout.as_bytes().windows(11).any(|window| {
        window[..3].eq_ignore_ascii_case(b"not")
            && window[3] == b' '
            && window[4].eq_ignore_ascii_case(&b'r')
            && &window[5..] == b"unning"
    })
}

/// Returns true if output that does not report "running" explicitly reports that the service is stopped.
fn output_reports_stopped(stdout: &str) -> bool {
    let text = stdout.to_ascii_lowercase();
    !is_usage_text(stdout)
        && ["not running", "stopped", "inactive", "dead", "down"].iter().any(|keyword| text.contains(keyword))
}

/// Returns true if a short output reports "stopped" and nothing else. Heartbeat ignored the exit code of an init script,
/// so some always exit with 0. A long output may quote a log.
fn is_plain_stop_report(stdout: &str) -> bool {
    let is_keyword = |word: &str| ["stopped", "inactive", "dead", "down"].contains(&word.to_ascii_lowercase().as_str());
    let has_keyword =
        stdout.split([' ', '\n', '.', ':', '[', ']']).any(is_keyword) || output_reports_not_running(stdout);
    has_keyword && stdout.lines().count() <= 2 && !stdout.lines().any(output_reports_running)
}

/// Returns true if a script has failed with an error of its shell, in the wording of dash, bash or BusyBox.
fn is_shell_error(code: i32, output: &str) -> bool {
    const ERRORS: [&str; 6] =
        [": .: ", "yntax error", "unexpected EOF", "unbound variable", "parameter not set", "bad interpreter"];
    let is_error = |line: &str| {
        let is_missing_file = line.contains(": line ") && line.contains("No such file or directory");
        is_missing_file || is_missing_command(line) || ERRORS.iter().any(|error| line.contains(error))
    };
    matches!(code, 126 | 127) || (matches!(code, 1 | 2) && output.lines().any(is_error))
}

fn is_missing_command(line: &str) -> bool {
    line.contains(": not found") || line.contains(": command not found")
}

/// Returns true for a usage text, which a script without a `status` action prints.
pub(super) fn is_usage_text(output: &str) -> bool {
    output.to_ascii_lowercase().contains("usage")
}

/// Evaluates the exit code of an OCF monitor.
fn evaluate_ocf_code(code: i32) -> StatusVerdict {
    match code {
        // The exit codes for running (0), promoted (8), and their degraded forms (190, 191).
        0 | 8 | 190 | 191 => StatusVerdict::Running,
        OCF_NOT_RUNNING => StatusVerdict::Stopped,
        _ => StatusVerdict::Unknown,
    }
}

/// Returns whether an LSB exit code means "running", or `None` if the script does not know.
fn evaluate_lsb_code(code: i32) -> Option<bool> {
    match code {
        0 => Some(true),
        // The LSB codes for dead with a pid file (1), dead with a lock file (2), and not running (3).
        1..=3 => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_is_evaluated_as_in_heartbeat() {
        let running = [
            "running",
            "httpd is Running",
            "OK",
            "stopped, not OK",
            "INFO:  Running OK",
            "not Ok, running",
            "BROKEN OK?",
        ];
        let not_running = [
            "",
            "stopped",
            "not running",
            "Not Running",
            "NOT running",
            "nOt Running (OK)",
            "RUNNING",
            "Ok",
            "ok",
            "is not running\nbut another is running",
            "INFO:  Resource is stopped",
        ];
        for text in running {
            assert!(output_reports_running(text), "{text:?}");
        }
        for text in not_running {
            assert!(!output_reports_running(text), "{text:?}");
        }
        assert!(output_reports_running("not  running"), "with two spaces, only `running` matches");
        assert!(output_reports_running("NOT RUNNING, I said running"), "a capital U does not match the pattern");
    }

    #[test]
    fn exit_codes_are_evaluated_as_lsb_specifies() {
        assert_eq!(
            [0, 1, 2, 3, 4, 5, 127, 150].map(evaluate_lsb_code),
            [Some(true), Some(false), Some(false), Some(false), None, None, None, None]
        );
    }

    /// Harm: after a boot, a stopped service is adopted and never started.
    #[test]
    fn init_script_that_reports_stopped_and_exits_with_0_is_stopped() {
        for text in ["stopped", "db is not running.", "Checking db: [down]"] {
            assert_eq!(verdict_of(CallingConvention::Lsb, 0, text), StatusVerdict::Stopped, "{text}");
        }
        for text in
            ["", "downloader is up", "db is running\nbackup is stopped", "db.service\nactive (exited)\nStopped db"]
        {
            assert_eq!(verdict_of(CallingConvention::Lsb, 0, text), StatusVerdict::Running, "{text}");
        }
    }

    fn verdict_of(convention: CallingConvention, code: i32, text: &str) -> StatusVerdict {
        let (stdout, output) = (text.to_owned(), text.to_owned());
        StatusResponse::new(convention, &ProcessResult { termination: Termination::Exited(code), stdout, output })
            .verdict
    }

    /// Harm: the tool that a status calls is missing or crashes, and the running service counts as stopped.
    #[test]
    fn a_status_that_could_not_check_is_unknown() {
        for (code, text) in [(137, "Killed"), (255, ""), (4, "no idea")] {
            assert_eq!(verdict_of(CallingConvention::Heartbeat, code, text), StatusVerdict::Unknown, "{code}");
        }
        let shell_errors = [
            (127, "dbctl: not found"),
            (2, "/etc/init.d/db: 2: .: cannot open /etc/default/db: No such file"),
            (1, "/etc/init.d/db: line 2: /etc/default/db: No such file or directory"),
            (2, "/etc/init.d/db: 9: Syntax error: end of file unexpected"),
        ];
        for (code, text) in shell_errors {
            for convention in [CallingConvention::Heartbeat, CallingConvention::Lsb] {
                assert_eq!(verdict_of(convention, code, text), StatusVerdict::Broken, "{text}");
            }
        }
        assert_eq!(verdict_of(CallingConvention::Heartbeat, 255, "stopped"), StatusVerdict::Stopped);
    }

    /// Harm: an unclear status counts as "stopped", and a running service is restarted endlessly.
    #[test]
    fn script_without_a_status_action_does_not_report_stopped() {
        let heartbeat = |text| verdict_of(CallingConvention::Heartbeat, 0, text);
        for text in ["", "up 3 days, 4:02", "l\u{e4}uft nicht", "Usage: db {start|stop}", "usage: stopped"] {
            assert_eq!(heartbeat(text), StatusVerdict::Unclear, "{text:?}");
        }
        for text in ["is stopped", "Not Running", "db: DOWN", "inactive"] {
            assert_eq!(heartbeat(text), StatusVerdict::Stopped, "{text:?}");
        }
        assert_eq!(verdict_of(CallingConvention::Lsb, 3, "Usage: db {start|stop|restart}"), StatusVerdict::Unclear);
        assert_eq!(verdict_of(CallingConvention::Lsb, 3, ""), StatusVerdict::Stopped);
        assert_eq!(verdict_of(CallingConvention::Lsb, 4, "who knows"), StatusVerdict::Unknown);
    }
}
