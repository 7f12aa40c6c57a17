//! What a status call says.

use super::find::Manner;
use crate::process::{Ending, Finished};

/// The exit code of an OCF monitor for a resource that is not running.
pub(super) const OCF_NOT_RUNNING: i32 = 7;
/// Most of an answer that goes into a message.
const TEXT_MAX: usize = 80;

/// One answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Answer {
    pub says: Says,
    /// Its first line.
    text: String,
}

/// What it comes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Says {
    /// It runs.
    Running,
    /// It does not run.
    Stopped,
    /// Neither in so many words: nothing at all, how the script is to be used, another language.
    Neither,
    /// The script did not get as far as to say something.
    Nothing,
}

impl Answer {
    pub(super) fn new(manner: Manner, finished: &Finished) -> Answer {
        let says = match (manner, finished.ending) {
            (_, Ending::Signalled(_) | Ending::TimedOut { .. } | Ending::Cancelled) => Says::Nothing,
            (Manner::Ocf, Ending::Exited(code)) => by_ocf_code(code),
            (Manner::Lsb, Ending::Exited(code)) => match by_exit_code(code) {
                Some(true) => Says::Running,
                Some(false) if explains_usage(&finished.said) => Says::Neither,
                Some(false) => Says::Stopped,
                None => Says::Nothing,
            },
            _ if by_output(&finished.stdout) => Says::Running,
            _ if says_stopped(&finished.stdout) => Says::Stopped,
            // 4 is "unknown" in LSB. From 126 on, a shell could not run a command, or the command was killed.
            (_, Ending::Exited(4 | 126..)) if !explains_usage(&finished.said) => Says::Nothing,
            _ => Says::Neither,
        };
        let text = finished.said.lines().map(str::trim).find(|line| !line.is_empty()).unwrap_or_default();
        Answer { says, text: text.chars().take(TEXT_MAX).collect() }
    }

    /// Whether that was said by the exit code alone.
    pub(super) fn is_silent(&self) -> bool {
        self.text.is_empty()
    }

    /// For messages.
    pub(super) fn quoted(&self) -> String {
        match self.text.as_str() {
            "" => "nothing".to_owned(),
            text => format!("`{text}`"),
        }
    }
}

/// Judged by standard output, as Heartbeat did; the exit code does not count.
///
/// `not running`, each of N, O, T, R in either case, means no; else `running`, `Running` or `OK` anywhere means yes; else
/// no. So `stopped, not OK` means yes: scripts were written to this test, and a kinder one would break them.
fn by_output(stdout: &str) -> bool {
    !says_not_running(stdout) && ["running", "Running", "OK"].iter().any(|word| stdout.contains(word))
}

/// The shell pattern `*[Nn][Oo][Tt]\ [Rr]unning*`.
fn says_not_running(stdout: &str) -> bool {
    stdout.as_bytes().windows(11).any(|window| {
        window[..3].eq_ignore_ascii_case(b"not")
            && window[3] == b' '
            && window[4].eq_ignore_ascii_case(&b'r')
            && &window[5..] == b"unning"
    })
}

/// Whether a text that does not say that it runs says that it does not, instead of something else.
fn says_stopped(stdout: &str) -> bool {
    let text = stdout.to_ascii_lowercase();
    !explains_usage(stdout) && ["not running", "stopped", "inactive", "dead", "down"].iter().any(|it| text.contains(it))
}

/// What a script says that does not know the word `status`.
fn explains_usage(said: &str) -> bool {
    said.to_ascii_lowercase().contains("usage")
}

/// Evaluates the exit code of an OCF monitor.
fn by_ocf_code(code: i32) -> Says {
    match code {
        // Runs, promoted, and both of them impaired.
        0 | 8 | 190 | 191 => Says::Running,
        OCF_NOT_RUNNING => Says::Stopped,
        _ => Says::Nothing,
    }
}

/// Judged by exit code, as LSB says; none: the script itself does not know.
fn by_exit_code(code: i32) -> Option<bool> {
    match code {
        0 => Some(true),
        // Dead with a pid file, dead with a lock file, not running.
        1..=3 => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_judged_as_heartbeat_judged_them() {
        let yes = [
            "running",
            "httpd is Running",
            "OK",
            "stopped, not OK",
            "INFO:  Running OK",
            "not Ok, running",
            "BROKEN OK?",
        ];
        let no = [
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
        for text in yes {
            assert!(by_output(text), "{text:?}");
        }
        for text in no {
            assert!(!by_output(text), "{text:?}");
        }
        assert!(by_output("not  running"), "two blanks are not the pattern, `running` is");
        assert!(by_output("NOT RUNNING, I said running"), "a capital U is not the pattern");
    }

    #[test]
    fn exit_codes_are_judged_as_lsb_says() {
        assert_eq!(
            [0, 1, 2, 3, 4, 5, 127, 150].map(by_exit_code),
            [Some(true), Some(false), Some(false), Some(false), None, None, None, None]
        );
    }

    fn answer(manner: Manner, code: i32, text: &str) -> Says {
        let (stdout, said) = (text.to_owned(), text.to_owned());
        Answer::new(manner, &Finished { ending: Ending::Exited(code), stdout, said }).says
    }

    /// Harm: the tool that a status calls is missing or crashes, and the running service counts as stopped.
    #[test]
    fn a_status_that_could_not_check_is_unknown() {
        for (code, text) in [(127, "dbctl: not found"), (137, "Killed"), (255, ""), (4, "no idea")] {
            assert_eq!(answer(Manner::Heartbeat, code, text), Says::Nothing, "{code}");
        }
        assert_eq!(answer(Manner::Heartbeat, 255, "stopped"), Says::Stopped);
    }

    /// Harm: what says nothing counts as a clear no, and what runs is started for ever.
    #[test]
    fn who_does_not_know_the_question_denies_nothing() {
        let heartbeat = |text| answer(Manner::Heartbeat, 0, text);
        for text in ["", "up 3 days, 4:02", "l\u{e4}uft nicht", "Usage: db {start|stop}", "usage: stopped"] {
            assert_eq!(heartbeat(text), Says::Neither, "{text:?}");
        }
        for text in ["is stopped", "Not Running", "db: DOWN", "inactive"] {
            assert_eq!(heartbeat(text), Says::Stopped, "{text:?}");
        }
        assert_eq!(answer(Manner::Lsb, 3, "Usage: db {start|stop|restart}"), Says::Neither);
        assert_eq!(answer(Manner::Lsb, 3, ""), Says::Stopped);
        assert_eq!(answer(Manner::Lsb, 4, "who knows"), Says::Nothing);
    }
}
