//! Parses the values of the directives that take more than a list of names.

use super::HaCfReader;
use crate::directives::SYSLOG_FACILITIES;
use crate::lex::{Word, parse_boolean, span_of_words};
use crate::report::{error, note, warning};
use crate::{HeartbeatPath, SelfFence, WatchdogDevice, duration, quotes};
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::vec::Vec;
use core::time::Duration;
use hearth_types::{AutoFailback, NEWEST_WIRE_VERSION, OLDEST_WIRE_VERSION, RELEASED_WIRE_VERSION};

/// The smallest duration without a unit that gets a warning. No failover should wait this long, so milliseconds were
/// probably meant.
const SUSPICIOUS_BARE_SECONDS: Duration = Duration::from_secs(600);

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
pub(super) fn parse_size(text: &str) -> Option<Option<u64>> {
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
    pub(super) fn parse_tiebreaker(&mut self, kind: &Word<'_>, rest: &[Word<'_>]) {
        let kind = &kind.with_canonical_case(&["ping", "disk"]);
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
    pub(super) fn parse_watchdog(&mut self, device: &Word<'_>, rest: &[Word<'_>]) {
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
    pub(super) fn parse_self_fence(&mut self, action: &Word<'_>, rest: &[Word<'_>]) {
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

    /// Parses `wire_version`. A value below the newest protocol version gets a note, because the cluster cannot use a
    /// newer version until the line is removed (R-WIRE-6).
    pub(super) fn parse_wire_version(&mut self, value: &Word<'_>) {
        let (released, newest) = (RELEASED_WIRE_VERSION, NEWEST_WIRE_VERSION);
        match value.text.parse::<u8>() {
            Ok(written) if (OLDEST_WIRE_VERSION..=newest).contains(&written) => {
                // No released package uses an older version.
                let version = written.max(released);
                self.file.cluster.wire_version = version;
                if version < newest {
                    let title = format!("`wire_version {written}` keeps the cluster at protocol version {version}");
                    let help = format!(
                        "this hearthd supports version {newest}; remove the line once you no longer plan to downgrade"
                    );
                    self.report.push(note("wire-version", value.span.clone(), title).help(help));
                }
            }
            _ => {
                self.report_bad_value(value, &format!("this hearthd supports protocol versions {released} to {newest}"))
            }
        }
    }

    pub(super) fn parse_log_facility(&mut self, value: &Word<'_>) {
        let value = &value.with_canonical_case(SYSLOG_FACILITIES);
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
    pub(super) fn parse_env(&mut self, words: &[Word<'_>]) {
        for word in words {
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
    pub(super) fn parse_port_or_baud(&mut self, name: &Word<'_>, value: &Word<'_>) {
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

    pub(super) fn report_bad_value(&mut self, value: &Word<'_>, help: &str) {
        self.report.push(
            error("bad-value", value.span.clone(), format!("`{}` is not a valid value here", value.text)).help(help),
        );
    }

    pub(super) fn boolean_directive(&mut self, name: &Word<'_>, value: &Word<'_>, list: &[Word<'_>]) {
        let Some(on) = parse_boolean(value.text) else { return self.report_bad_value(value, "write yes or no") };
        match (name.text, list.get(1)) {
            ("wire_check", Some(id)) => self.file.wire_checks.push((id.text.to_owned(), on, id.span.clone())),
            ("wire_check", None) => self.file.defaults.wire_check = on,
            ("gate", _) => self.file.cluster.gate = on,
            ("realtime", _) => self.file.cluster.realtime = on,
            ("unfenced_takeover", _) => {
                self.file.cluster.permits.unfenced = on;
                self.file.unfenced_span = Some(value.span.clone());
            }
            ("quorum", _) => self.file.no_quorum_span = (!on).then(|| value.span.clone()),
            ("wait_for_all", _) => {
                self.file.cluster.fencing.starts_alone = !on;
                self.file.wait_for_all_span = Some(value.span.clone());
            }
            _ => self.file.auto_failback = if on { AutoFailback::On } else { AutoFailback::Off },
        }
    }

    /// Parses `reset_clients yes|no [ADDRESS...]`.
    pub(super) fn parse_reset_clients(&mut self, value: &Word<'_>, addresses: &[Word<'_>]) {
        let Some(is_on) = parse_boolean(value.text) else { return self.report_bad_value(value, "write yes or no") };
        let named = addresses.iter().map(|word| Some((word.text.to_owned(), word.span.clone())));
        let subjects = named.chain(addresses.is_empty().then_some(None));
        self.file.reset_clients.extend(subjects.map(|subject| crate::addressing::ResetClientsLine { is_on, subject }));
    }

    pub(super) fn parse_garp_refresh(&mut self, value: &Word<'_>, words: &[Word<'_>]) {
        let text = words.iter().map(|word| word.text).collect::<alloc::vec::Vec<_>>().join(" ");
        let time = crate::duration::parse(&text).map(|(time, _)| time);
        self.file.garp_refresh = time.filter(|time| (1..=3600).contains(&time.as_secs()));
        if self.file.garp_refresh.is_none() {
            self.report_bad_value(value, "garp_refresh must be a time from 1 s to 60 min");
        }
    }

    /// Parses `auto_failback on TIME`.
    pub(super) fn parse_failback_delay(&mut self, value: &Word<'_>, words: &[Word<'_>]) {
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

    pub(super) fn duration_directive(&mut self, name: &Word<'_>, rest: &[Word<'_>]) {
        let is_off = parse_boolean(rest[0].text) == Some(false) && rest[0].text != "0";
        if is_off && name.text == "monitor" {
            self.file.defaults.monitor = None;
            return;
        }
        if is_off && name.text == "failure_timeout" {
            return;
        }

        let values = if name.text == "timeout" { &rest[1..] } else { rest };
        let text = values.iter().map(|word| word.text).collect::<Vec<_>>().join(" ");
        let at = span_of_words(values, name);
        let Some((value, is_heartbeat_syntax)) = duration::parse(&text).filter(|(value, _)| !value.is_zero()) else {
            if text.is_empty() {
                let diagnostic = error("empty-value", at, "`timeout` needs an operation and a time");
                return self.report.push(diagnostic.help("write: timeout start|stop|monitor|fence|alert TIME"));
            }
            let diagnostic = error("bad-time", at, format!("`{text}` is not a valid duration"));
            let help = match text.contains(',') {
                true => format!("use a decimal point instead of the comma: {}", text.replace(',', ".")),
                false => "write 2 (seconds), 0.5, 200ms, 2s or 1m; more than zero, at most a year".to_owned(),
            };
            self.report.push(diagnostic.help(help));
            return;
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

        let timeouts = &mut self.file.defaults.timeouts;
        let key = match (name.text, rest[0].with_canonical_case(&["start", "stop", "monitor", "fence", "alert"]).text) {
            ("timeout", "start") => {
                self.file.configured_timeouts.push(hearth_types::OpAction::Start);
                return timeouts.start = value;
            }
            ("timeout", "stop") => {
                self.file.configured_timeouts.push(hearth_types::OpAction::Stop);
                return timeouts.stop = value;
            }
            ("timeout", "monitor") => return timeouts.monitor = value,
            ("timeout", "fence") => {
                self.file.has_fence_timeout = true;
                return self.file.cluster.fencing.timeout = value;
            }
            ("timeout", "alert") => return self.file.cluster.alerts.timeout = value,
            ("timeout", _) => {
                return self.report_bad_value(&rest[0], "write: timeout start|stop|monitor|fence|alert TIME");
            }
            ("monitor", _) => return self.file.defaults.monitor = Some(value),
            ("carrier_grace", _) => return self.file.cluster.timing.carrier_grace = value,
            ("failure_timeout", _) => "failure_timeout",
            ("keepalive", _) => "keepalive",
            ("deadtime", _) => "deadtime",
            ("warntime", _) => "warntime",
            ("initdead", _) => "initdead",
            ("max_outage", _) => "max_outage",
            ("worst_pause", _) => "worst_pause",
            _ => "deadping",
        };
        self.file.durations.insert(key, (value, at));
    }
}
