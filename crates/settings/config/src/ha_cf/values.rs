//! Parses the directives that are not times, heartbeat paths, fence devices or alerts.

use super::reader::{HaCf, HaCfReader, Line};
use crate::lex::{Word, parse_boolean, span_of_words};
use crate::name::{check_node_name, trim_punctuation};
use crate::report::{error, note, warning};
use crate::{HeartbeatPath, SelfFence, WatchdogDevice, duration, failure, named_scripts, quotes};
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::vec::Vec;
use core::time::Duration;
use hearth_types::{AutoFailback, BASELINE_WIRE_VERSION, NEWEST_WIRE_VERSION, NodeName};

/// The number of node names that are parsed, which is more than any cluster can have.
const MAX_NODES_PARSED: usize = 200;

/// The values that `logfacility` accepts.
const SYSLOG_FACILITIES: &[&str] = &[
    "auth", "authpriv", "cron", "daemon", "ftp", "kern", "lpr", "mail", "news", "syslog", "user", "uucp", "local0",
    "local1", "local2", "local3", "local4", "local5", "local6", "local7", "none",
];

/// The default watchdog timeout. Most nodes can stop their resources within it, and an outage should not last much
/// longer.
const DEFAULT_WATCHDOG_TIMEOUT: Duration = Duration::from_secs(10);

/// The timeouts that all drivers accept. The minimum leaves one second for a restarted daemon, and several drivers
/// store the value in one byte.
const WATCHDOG_SECONDS: core::ops::RangeInclusive<u64> = 2..=255;

/// The valid time limits for stopping. No agent reliably stops faster than the minimum, and a longer limit would defeat
/// the purpose of the reset.
const SELF_FENCE_RANGE: core::ops::RangeInclusive<Duration> = Duration::from_secs(2)..=Duration::from_secs(3600);

/// Parses `off`, or a size with the suffix K, M or G. Returns `None` if the text is invalid or the size is out of
/// range.
fn parse_size(text: &str) -> Option<Option<u64>> {
    if text.eq_ignore_ascii_case("off") {
        return Some(None);
    }

    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let shift = match text[digits.len()..].to_ascii_lowercase().as_str() {
        "k" => 10,
        "m" => 20,
        "g" => 30,
        "" => 0,
        _ => return None,
    };
    let size = digits.parse::<u64>().ok()?.checked_mul(1 << shift)?;
    (1 << 20..=1 << 30).contains(&size).then_some(Some(size))
}

impl HaCfReader<'_> {
    /// Parses `tiebreaker`. Only one kind is allowed, because a second could grant a permit that the first refuses
    /// (R-PAIR-1).
    pub(super) fn parse_tiebreaker(&mut self, line: &Line<'_>) {
        let (kind, rest) = (&line.value().with_canonical_case(&["ping", "disk"]), line.words);
        let expected = if kind.text == "disk" { 2 } else { 1 };
        if let Some(extra) = rest.get(expected) {
            let title = format!("too many values for `tiebreaker {}`", kind.text);
            let diagnostic = error("extra-word", extra.span.clone(), title).label("one too many");
            return self.report.push(diagnostic.help("remove it, or put a # before it"));
        }

        match (kind.text, rest.get(1)) {
            ("ping", _) => self.file.cluster.permits.tiebreaker_ping = true,
            ("disk", Some(path)) if path.text.starts_with('/') => {
                self.file.cluster.tiebreaker_disk = Some(path.text.to_owned());
            }
            ("disk", at) => {
                return self.report_bad_value(
                    at.unwrap_or(kind),
                    "write the path of the disk: tiebreaker disk /dev/disk/by-id/...",
                );
            }
            _ => return self.report_bad_value(kind, "write: tiebreaker ping, or tiebreaker disk /dev/disk/by-id/..."),
        }
        self.file.tiebreaker_span = Some(kind.span.clone());
    }

    /// Parses `watchdog DEVICE [TIMEOUT]` (R-LEASE-7). Heartbeat accepted only the device, and used the deadtime as the
    /// timeout.
    pub(super) fn parse_watchdog(&mut self, line: &Line<'_>) {
        let (device, rest) = (line.value(), line.options());
        if !device.text.starts_with('/') {
            return self.report_bad_value(device, "write the path of the device: watchdog /dev/watchdog");
        }

        let text = rest.iter().map(|word| word.text).collect::<Vec<_>>().join(" ");
        let timeout = if text.is_empty() {
            Some(DEFAULT_WATCHDOG_TIMEOUT)
        } else {
            duration::parse(&text).map(|(duration, _)| duration)
        };
        let seconds = timeout.map(|duration| duration.as_millis().div_ceil(1000) as u64);
        let Some(seconds) = seconds.filter(|seconds| WATCHDOG_SECONDS.contains(seconds)) else {
            let at = span_of_words(rest, device);
            let diagnostic = error("bad-time", at, format!("`{text}` is not a valid watchdog timeout"));
            return self
                .report
                .push(diagnostic.help("write 2s to 255s after the device, or omit it for the default of 10s"));
        };

        let timeout = Duration::from_secs(seconds);
        self.file.cluster.watchdog = Some(WatchdogDevice { device: device.text.to_owned(), timeout });
        self.file.watchdog_span = Some(device.span.clone());
    }

    /// Parses `self_fence reboot [TIME]`. It makes a node without a watchdog reset itself if it cannot stop its
    /// resources after losing its lease (R-LEASE-6).
    pub(super) fn parse_self_fence(&mut self, line: &Line<'_>) {
        let (action, rest) = (line.value(), line.options());
        if !action.text.eq_ignore_ascii_case("reboot") {
            return self.report_bad_value(
                action,
                "write: self_fence reboot, optionally followed by a time limit for stopping, such as 30s",
            );
        }

        let text = rest.iter().map(|word| word.text).collect::<Vec<_>>().join(" ");
        let within = match duration::parse(&text) {
            _ if text.is_empty() => None,
            Some((within, _)) if SELF_FENCE_RANGE.contains(&within) => Some(within),
            _ => {
                let diagnostic = error(
                    "bad-time",
                    span_of_words(rest, action),
                    format!("`{text}` is not a valid time limit for stopping"),
                );
                return self
                    .report
                    .push(diagnostic.help("write 2s to 60m, or omit it to use the agents' stop timeouts"));
            }
        };

        self.file.cluster.self_fence = Some(SelfFence { within });
        self.file.self_fence_span = Some(action.span.clone());
    }

    /// Parses `wire_version`, which keeps the cluster from using a newer protocol version (R-WIRE-6).
    pub(super) fn parse_wire_version(&mut self, line: &Line<'_>) {
        let value = line.value();
        match value.text.parse::<u8>() {
            Ok(version @ BASELINE_WIRE_VERSION..=NEWEST_WIRE_VERSION) => self.file.cluster.wire_version = version,
            Ok(..BASELINE_WIRE_VERSION) => self.report_bad_value(
                value,
                "remove the line while release 0.4.0 is still running, run `hearth apply`, and upgrade once \
                 `hearth status --json` shows `\"wire\": 8`",
            ),
            _ => self.report_bad_value(value, &format!("this hearthd supports protocol version {NEWEST_WIRE_VERSION}")),
        }
    }

    pub(super) fn parse_log_facility(&mut self, line: &Line<'_>) {
        let value = &line.value().with_canonical_case(SYSLOG_FACILITIES);
        if SYSLOG_FACILITIES.contains(&value.text) {
            self.file.cluster.logging.facility = (value.text != "none").then(|| value.text.to_owned());
            if value.text != "none" {
                let title = format!("`logfacility {}` is only passed to scripts, as HA_LOGFACILITY", value.text);
                let diagnostic = note("log-facility", value.span.clone(), title);
                self.report.push(
                    diagnostic.help("hearthd itself logs to the journal (or else to standard error), and to `logfile`"),
                );
            }
            return;
        }

        let diagnostic = error("bad-facility", value.span.clone(), format!("syslog has no facility `{}`", value.text));
        let diagnostic = diagnostic.help("facilities: daemon, user, local0 to local7, none");
        self.report.push(diagnostic.suggest_closest(value.text, SYSLOG_FACILITIES.iter().copied()));
    }

    /// Parses `env`. As in Heartbeat, each word is one variable, and its value may contain anything except spaces and
    /// `#`.
    pub(super) fn parse_env(&mut self, line: &Line<'_>) {
        for word in line.words {
            match word.text.split_once('=') {
                Some((key, text)) if !key.is_empty() => {
                    if quotes::strip_quotes(text).is_some() {
                        let title = format!("the quotes are part of the value of `{key}`");
                        let diagnostic = warning("quoted", word.span.clone(), title);
                        self.report
                            .push(diagnostic.help("write it without quotes; the value cannot contain spaces or `#`"));
                    }
                    self.file.cluster.env.insert(key.to_owned(), text.to_owned());
                }
                _ => {
                    let diagnostic = error("bad-value", word.span.clone(), "`env` takes NAME=VALUE");
                    self.report.push(diagnostic.help("write: env NAME=VALUE, without spaces in VALUE"));
                }
            }
        }
    }

    /// Parses `udpport` or `baud`, which apply to the heartbeat paths below them.
    pub(super) fn parse_port_or_baud(&mut self, line: &Line<'_>) {
        let (name, value) = (&line.name, line.value());
        let (number, paths) = (value.text.parse::<u32>().unwrap_or(0), &self.file.cluster.heartbeat_paths);
        let has_path_above = if name.text == "baud" {
            if !crate::budget::BAUD_RATES.contains(&number) {
                return self.report_bad_value(value, "speeds are 9600 19200 38400 57600 115200 230400 460800");
            }
            self.file.baud = number;
            paths.iter().any(|path| matches!(path, HeartbeatPath::Serial { .. }))
        } else {
            let Some(port) = u16::try_from(number).ok().filter(|port| *port > 0) else {
                return self.report_bad_value(value, "a port must be between 1 and 65535");
            };
            self.file.port = port;
            paths.iter().any(|path| matches!(path, HeartbeatPath::Ucast { .. } | HeartbeatPath::Bcast { .. }))
        };

        if has_path_above {
            let title = format!("`{}` does not apply to the heartbeat paths above it", name.text);
            let diagnostic =
                warning("late-setting", name.span.clone(), title).label("applies only to the lines below it");
            self.report.push(diagnostic.help("move the line above the first heartbeat path"));
        }
    }

    /// Parses `reset_clients yes|no [ADDRESS...]`.
    pub(super) fn parse_reset_clients(&mut self, line: &Line<'_>) {
        let (value, addresses) = (line.value(), line.options());
        let Some(is_on) = parse_boolean(value.text) else { return self.report_bad_value(value, "write yes or no") };
        let named = addresses.iter().map(|word| Some((word.text.to_owned(), word.span.clone())));
        let subjects = named.chain(addresses.is_empty().then_some(None));
        self.file.reset_clients.extend(subjects.map(|subject| crate::addressing::ResetClientsLine { is_on, subject }));
    }

    pub(super) fn parse_garp_refresh(&mut self, line: &Line<'_>) {
        let text = line.words.iter().map(|word| word.text).collect::<Vec<_>>().join(" ");
        let time = crate::duration::parse(&text).map(|(time, _)| time);
        self.file.garp_refresh = time.filter(|time| (1..=3600).contains(&time.as_secs()));
        if self.file.garp_refresh.is_none() {
            self.report_bad_value(line.value(), "garp_refresh must be a time from 1 s to 60 min");
        }
    }

    /// Parses `auto_failback on TIME`.
    fn parse_failback_delay(&mut self, value: &Word<'_>, words: &[Word<'_>]) {
        let text = words.iter().map(|word| word.text).collect::<Vec<_>>().join(" ");
        let Some((delay, _)) = duration::parse(&text).filter(|_| parse_boolean(value.text) == Some(true)) else {
            let diagnostic = error(
                "extra-word",
                span_of_words(words, value),
                "only `auto_failback on` takes a second value, which is a time",
            );
            return self.report.push(diagnostic.help("write: auto_failback on 30s"));
        };
        (self.file.auto_failback, self.file.failback_delay) =
            (AutoFailback::On, Some(delay).filter(|delay| !delay.is_zero()));
    }

    /// Parses `auto_failback on|off|legacy` and `auto_failback on TIME`.
    pub(super) fn parse_auto_failback(&mut self, line: &Line<'_>) {
        let value = line.value();
        if !line.options().is_empty() {
            self.parse_failback_delay(value, line.options());
        } else if value.text.eq_ignore_ascii_case("legacy") {
            self.file.auto_failback = AutoFailback::On;
            self.report.push(note("legacy", value.span.clone(), "`auto_failback legacy` is treated as `on`"));
        } else {
            self.set_boolean(line, |file, on| {
                file.auto_failback = if on { AutoFailback::On } else { AutoFailback::Off };
            });
        }
    }

    /// Parses yes or no, and passes the value to `set`.
    pub(super) fn set_boolean(&mut self, line: &Line<'_>, set: impl FnOnce(&mut HaCf, bool)) {
        match parse_boolean(line.value().text) {
            Some(on) => set(&mut self.file, on),
            None => self.report_bad_value(line.value(), "write yes or no"),
        }
    }

    /// Parses `wire_check yes|no [ADDRESS]`.
    pub(super) fn parse_wire_check(&mut self, line: &Line<'_>) {
        self.set_boolean(line, |file, on| match line.list.get(1) {
            Some(id) => file.wire_checks.push((id.text.to_owned(), on, id.span.clone())),
            None => file.defaults.wire_check = on,
        });
    }

    pub(super) fn parse_unfenced_takeover(&mut self, line: &Line<'_>) {
        let span = Some(line.value().span.clone());
        self.set_boolean(line, |file, on| {
            (file.cluster.permits.unfenced, file.cluster.unfenced_takeover, file.unfenced_span) = (on, Some(on), span);
        });
    }

    pub(super) fn parse_quorum(&mut self, line: &Line<'_>) {
        self.set_boolean(line, |file, on| file.no_quorum_span = (!on).then(|| line.value().span.clone()));
    }

    pub(super) fn parse_wait_for_all(&mut self, line: &Line<'_>) {
        let span = Some(line.value().span.clone());
        self.set_boolean(line, |file, on| (file.cluster.fencing.starts_alone, file.wait_for_all_span) = (!on, span));
    }

    pub(super) fn parse_stateless(&mut self, line: &Line<'_>) {
        self.file.stateless.extend(line.words.iter().map(|word| (word.text.to_owned(), word.span.clone())));
    }

    pub(super) fn parse_data(&mut self, line: &Line<'_>) {
        self.file.data.extend(line.words.iter().map(|word| (word.text.to_owned(), word.span.clone())));
    }

    /// Parses `rtprio` or `debug`.
    pub(super) fn parse_level(&mut self, line: &Line<'_>) {
        match (line.name.text, line.value().text.parse::<u8>()) {
            ("rtprio", Ok(number)) if (1..=99).contains(&number) => self.file.cluster.rtprio = number,
            ("debug", Ok(number)) => self.file.cluster.logging.debug = number,
            _ => self.report_bad_value(line.value(), "rtprio must be between 1 and 99, and debug between 0 and 255"),
        }
    }

    pub(super) fn parse_record(&mut self, line: &Line<'_>) {
        match parse_size(line.value().text) {
            Some(size) => self.file.cluster.record = size,
            None => self.report_bad_value(line.value(), "record must be `off` or a size from 1M to 1G, such as 8M"),
        }
    }

    pub(super) fn parse_script(&mut self, line: &Line<'_>) {
        self.file.scripts.extend(named_scripts::parse_line(&line.name, line.words, self.report));
    }

    /// Parses a line that sets a failure option.
    pub(super) fn parse_failure_option(&mut self, line: &Line<'_>) {
        self.file.failure_lines.extend(failure::parse_line(&line.name, line.words, self.report));
    }

    /// Parses `node` or `witness`.
    pub(super) fn add_nodes(&mut self, line: &Line<'_>) {
        for word in line.list {
            // The list is already too long and will be rejected, so skip the remaining names.
            if self.file.node_spans.len() > MAX_NODES_PARSED {
                return;
            }

            let is_local = NodeName::new(word.text) == self.file.cluster.local;
            let diagnostic = check_node_name(word).filter(|_| !is_local);
            let node = NodeName::new(if diagnostic.is_some() { trim_punctuation(word.text) } else { word.text });
            diagnostic.into_iter().for_each(|diagnostic| self.report.push(diagnostic));
            if node.as_str().is_empty() {
                continue;
            }

            if line.name.text == "witness" {
                self.file.witnesses.push((node.clone(), word.span.clone()));
            }
            self.file.cluster.nodes.push(node);
            self.file.node_spans.push(word.span.clone());
        }
    }
}
