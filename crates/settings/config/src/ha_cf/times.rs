//! Parses the directives whose value is a time.

use super::reader::{HaCfReader, Line};
use crate::lex::{Word, parse_boolean, span_of_words};
use crate::report::{error, note, warning};
use crate::{duration, failure, tuning};
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;
use hearth_types::OpAction;

/// The smallest duration without a unit that gets a warning. No failover should wait this long, so milliseconds were
/// probably meant.
const SUSPICIOUS_BARE_SECONDS: Duration = Duration::from_secs(600);

const TIMEOUT_HELP: &str = "write: timeout start|stop|monitor|fence|alert TIME";

/// Returns true if the line has a word such as `off` instead of a time.
fn is_off(line: &Line<'_>) -> bool {
    parse_boolean(line.words[0].text) == Some(false) && line.words[0].text != "0"
}

impl HaCfReader<'_> {
    /// Stores a time under the directive's name, for the checks that compare it with other times.
    pub(super) fn store_time(&mut self, line: &Line<'_>) {
        if let Some(time) = self.parse_time(line, line.words) {
            self.file.durations.insert(line.name.text, time);
        }
    }

    pub(super) fn parse_carrier_grace(&mut self, line: &Line<'_>) {
        if let Some((time, _)) = self.parse_time(line, line.words) {
            self.file.cluster.timing.carrier_grace = time;
        }
    }

    pub(super) fn parse_failure_timeout(&mut self, line: &Line<'_>) {
        if failure::names_resource(line.name.text, line.words) {
            self.parse_failure_option(line);
        } else if !is_off(line) {
            self.store_time(line);
        }
    }

    /// Parses a line that tunes the monitor of some resources or checks.
    pub(super) fn parse_tuning(&mut self, line: &Line<'_>) {
        self.file.tunings.extend(tuning::parse_line(&line.name, line.words, self.report));
    }

    pub(super) fn parse_monitor(&mut self, line: &Line<'_>) {
        if tuning::is_tuning(line.name.text, line.words) {
            self.parse_tuning(line);
        } else if is_off(line) {
            self.file.defaults.monitor = None;
        } else if let Some((time, _)) = self.parse_time(line, line.words) {
            self.file.defaults.monitor = Some(time);
        }
    }

    pub(super) fn parse_timeout(&mut self, line: &Line<'_>) {
        if tuning::is_tuning(line.name.text, line.words) {
            return self.parse_tuning(line);
        }
        let Some((time, _)) = self.parse_time(line, line.options()) else { return };

        let (file, operation) = (&mut self.file, &line.words[0]);
        match operation.with_canonical_case(&["start", "stop", "monitor", "fence", "alert"]).text {
            "start" => {
                file.configured_timeouts.push(OpAction::Start);
                file.defaults.timeouts.start = time;
            }
            "stop" => {
                file.configured_timeouts.push(OpAction::Stop);
                file.defaults.timeouts.stop = time;
            }
            "monitor" => file.defaults.timeouts.monitor = time,
            "fence" => (file.has_fence_timeout, file.cluster.fencing.timeout) = (true, time),
            "alert" => file.cluster.alerts.timeout = time,
            _ => self.report_bad_value(operation, TIMEOUT_HELP),
        }
    }

    /// Returns the time that `values` state and its span, or `None` after reporting an error.
    fn parse_time(&mut self, line: &Line<'_>, values: &[Word<'_>]) -> Option<(Duration, Range<usize>)> {
        let text = values.iter().map(|word| word.text).collect::<Vec<_>>().join(" ");
        let at = span_of_words(values, &line.name);
        let Some((value, is_heartbeat_syntax)) = duration::parse(&text).filter(|(value, _)| !value.is_zero()) else {
            if text.is_empty() {
                let diagnostic = error("empty-value", at, "`timeout` needs an operation and a time");
                self.report.push(diagnostic.help(TIMEOUT_HELP));
                return None;
            }
            let diagnostic = error("bad-time", at, format!("`{text}` is not a valid duration"));
            let help = match text.contains(',') {
                true => format!("use a decimal point instead of the comma: {}", text.replace(',', ".")),
                false => "write 2 (seconds), 0.5, 200ms, 2s or 1m; more than zero, at most a year".to_owned(),
            };
            self.report.push(diagnostic.help(help));
            return None;
        };

        if !is_heartbeat_syntax && text != format!("{value:?}") {
            self.report.push(note(
                "time-unit",
                at.clone(),
                format!("`{text}` is read as {value:?}; the old Heartbeat did not accept this notation"),
            ));
        }
        if value >= SUSPICIOUS_BARE_SECONDS && text.bytes().all(|byte| byte.is_ascii_digit()) {
            let title = format!("`{text}` has no unit, so it means seconds ({} minutes)", value.as_secs() / 60);
            let diagnostic = warning("long-time", at.clone(), title);
            self.report.push(diagnostic.help(format!("if milliseconds are meant: {text}ms; if not: {text}s")));
        }
        Some((value, at))
    }
}
