//! The parser for ha.cf, which has one directive per line.

mod alert;
mod fence_type;
mod fence_values;
mod heartbeat_paths;
mod legacy;
mod mistakes;
mod stonith;
mod values;

use crate::characters::{report_lookalikes, report_unreadable, to_ascii_lookalikes};
use crate::directives::{DIRECTIVES, FREE_FORM, REPEATABLE_DIRECTIVES, SINGLE_VALUED, canonical_directive};
use crate::failure;
use crate::haresources::ResourceDefaults;
use crate::lex::{Word, line_and_column, lines, strip_comment, words};
use crate::name::{check_node_name, separator_error, trim_punctuation};
use crate::report::{Report, error, note, warning};
use crate::secret::without_value;
use crate::{
    Alerts, ClusterConfig, Environment, Fencing, Logging, Permits, Sources, Timing, named_scripts, quotes, tuning,
};
pub(crate) use alert::MAX_ALERT_RECEIVERS;
use alloc::borrow::ToOwned;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;
pub(crate) use fence_type::fence_program;
pub(crate) use heartbeat_paths::{min_serial_keepalive, slowest_serial_line};
use hearth_types::{AutoFailback, NEWEST_WIRE_VERSION, NodeName, OpTimeouts};
pub(crate) use stonith::{FenceParam, ParsedDevice, fence_device, open_quotes_error};
use values::parse_size;

/// The contents of ha.cf, before the checks that span several lines.
pub(crate) struct HaCf {
    pub(crate) cluster: ClusterConfig,
    pub(crate) defaults: ResourceDefaults,
    /// The actions whose timeout ha.cf sets for all resources.
    pub(crate) configured_timeouts: Vec<hearth_types::OpAction>,
    pub(crate) auto_failback: AutoFailback,
    /// The delay from `auto_failback on TIME`.
    pub(crate) failback_delay: Option<Duration>,
    /// The interval from `garp_refresh`.
    pub(crate) garp_refresh: Option<Duration>,
    pub(crate) tunings: Vec<tuning::TuningLine>,
    pub(crate) wire_checks: Vec<(String, bool, Range<usize>)>,
    pub(crate) reset_clients: Vec<crate::addressing::ResetClientsLine>,
    /// The resources that `stateless` names, each with its location.
    pub(crate) stateless: Vec<(String, Range<usize>)>,
    /// The lines that set failure options, in file order.
    pub(crate) failure_lines: Vec<failure::FailureLine>,
    pub(crate) durations: BTreeMap<&'static str, (Duration, Range<usize>)>,
    /// The span of each node name, in the order of `cluster.nodes`.
    pub(crate) node_spans: Vec<Range<usize>>,
    /// The span of each ping target, in the order of `cluster.ping_targets`.
    pub(crate) ping_spans: Vec<Range<usize>>,
    /// The witnesses, which vote but run no resources, each with its span.
    pub(crate) witnesses: Vec<(NodeName, Range<usize>)>,
    /// True if the local node's name comes from nodeinfo.
    pub(crate) from_nodeinfo: bool,
    /// The span of the `tiebreaker` value.
    pub(crate) tiebreaker_span: Option<Range<usize>>,
    /// The span of the `unfenced_takeover` value.
    pub(crate) unfenced_span: Option<Range<usize>>,
    /// The span of the value of `quorum no`.
    pub(crate) no_quorum_span: Option<Range<usize>>,
    /// The span of the `wait_for_all` value.
    pub(crate) wait_for_all_span: Option<Range<usize>>,
    /// The span of the `watchdog` device.
    pub(crate) watchdog_span: Option<Range<usize>>,
    /// The span of the `self_fence` value.
    pub(crate) self_fence_span: Option<Range<usize>>,
    /// The span of each serial device, in file order.
    pub(crate) serial_spans: Vec<Range<usize>>,
    /// The span of the path in `stonith disk`.
    pub(crate) disk_span: Option<Range<usize>>,
    /// True if ha.cf sets `timeout fence`.
    pub(crate) has_fence_timeout: bool,
    /// True if resources.crm sets `stonith-timeout`.
    pub(crate) has_stonith_timeout: bool,
    /// The fence devices, in file order.
    pub(crate) fence_devices: Vec<ParsedDevice>,
    /// The `script` lines, in file order.
    pub(crate) scripts: Vec<named_scripts::ScriptLine>,
    port: u16,
    baud: u32,
}

struct HaCfReader<'a> {
    file: HaCf,
    environment: &'a dyn Environment,
    report: &'a mut Report,
    /// True if the current line may be a wrapped continuation of the previous one, and so may contain a secret.
    in_device: bool,
}

/// Parses ha.cf. Invalid lines are reported and skipped.
pub(crate) fn parse(sources: &Sources, environment: &dyn Environment, report: &mut Report) -> HaCf {
    let host = sources.nodeinfo.clone().unwrap_or_else(|| environment.host_name());
    let file = HaCf { from_nodeinfo: sources.nodeinfo.is_some(), ..default_settings(NodeName::new(host.trim())) };
    let Some(text) = &sources.ha_cf else {
        let title = format!("{} does not exist", sources.path("ha.cf"));
        report.push(
            error("missing-file", None, title)
                .help("it needs at least `node NAME NAME` and a heartbeat path such as `bcast eth0`"),
        );
        return file;
    };

    let mut reader = HaCfReader { file, environment, report, in_device: false };
    let mut path_counts = BTreeMap::new();
    let mut seen: BTreeMap<&str, Range<usize>> = BTreeMap::new();
    let mut first_words = Vec::new();
    for (start, line) in lines(text) {
        let line_words = words(strip_comment(line), start, false);
        let Some(written) = line_words.first() else { continue };
        if report_unreadable(&line_words, reader.report) {
            continue;
        }

        // Paths, passwords and free text may contain any character, and so may the rest of a wrapped line.
        let is_strict =
            canonical_directive(&to_ascii_lookalikes(written.text)).is_some_and(|name| !FREE_FORM.contains(&name));
        if is_strict && report_lookalikes(&line_words, reader.report) {
            continue;
        }

        if first_words.is_empty() && mistakes::begins_other_file(written.text) {
            reader.report.push(mistakes::other_file_error(written, core::iter::once(written.text)));
            return reader.file;
        }
        first_words.push(written.clone());
        if let Some(diagnostic) = mistakes::check_stray_punctuation(&line_words)
            .filter(|_| is_strict || written.text.starts_with([';', '/', '-']))
        {
            reader.report.push(diagnostic);
            continue;
        }

        let Some(name) = reader.parse_directive_name(written, &line_words[1..]) else { continue };
        let is_continuation = |last: &&Word<'_>| last.text == "\\" || (is_strict && last.text.ends_with('\\'));
        if let Some(last) = line_words.last().filter(is_continuation) {
            let diagnostic = error("continued-line", last.span.clone(), "ha.cf does not support line continuation");
            reader.report.push(diagnostic.label("tries to continue the line").help("write both lines as one"));
            reader.in_device = true;
            continue;
        }

        if ["udpport", "baud"].contains(&name.text) {
            // These apply to the heartbeat paths below them, so they may be set again after a path.
            let path_count = reader.file.cluster.heartbeat_paths.len();
            if path_counts.insert(name.text, path_count).is_some_and(|before| before < path_count) {
                seen.remove(name.text);
            }
        }

        let is_repeated = REPEATABLE_DIRECTIVES.contains(&name.text)
            || failure::names_resource(name.text, &line_words[1..])
            || tuning::is_tuning(name.text, &line_words[1..]);
        if let Some(first) = seen.get(name.text).filter(|_| !is_repeated) {
            if !reader.report.count_if_suppressed("duplicate-directive") {
                let (line, _) = line_and_column(text, first.start);
                let diagnostic =
                    error("duplicate-directive", name.span.clone(), format!("`{}` is set twice", name.text));
                reader
                    .report
                    .push(diagnostic.label(format!("the first is on line {line}")).help("remove one of the two"));
            }
            continue;
        }
        if !is_repeated {
            seen.insert(name.text, name.span.clone());
        }

        if name.text == "stonith_host" {
            reader.parse_stonith_host(&name, &quotes::split_quoted_words(line, start)[1..], line, start);
            continue;
        }
        if name.text == "script" {
            let values = &quotes::split_quoted_words(line, start)[1..];
            reader.file.scripts.extend(named_scripts::parse_line(&name, values, reader.report));
            continue;
        }
        if reader.rejects_quotes(&name, &line_words[1..]) {
            continue;
        }

        let comma_words = words(strip_comment(line), start, true);
        let list = if comma_words.first().is_some_and(|word| word.text == written.text) {
            &comma_words[1..]
        } else {
            &line_words[1..]
        };
        reader.apply_directive(&name, list, &line_words[1..]);
    }

    let is_empty =
        seen.is_empty() && reader.file.cluster.nodes.is_empty() && reader.file.cluster.heartbeat_paths.is_empty();
    if let Some(first) =
        first_words.first().filter(|_| is_empty && reader.report.has_only_unfixable("unknown-directive"))
    {
        let diagnostic = mistakes::other_file_error(first, first_words.iter().map(|word| word.text));
        reader.report.replace_all_with_code("unknown-directive", diagnostic);
    }
    reader.file
}

fn default_settings(local: NodeName) -> HaCf {
    let second = Duration::from_secs(1);
    let timing = Timing {
        keepalive: second / 5,
        deadtime: second * 2,
        warntime: second,
        initdead: second * 10,
        is_initdead_explicit: false,
        deadping: second * 2,
        carrier_grace: second / 20,
        failure_timeout: None,
    };

    let cluster = ClusterConfig {
        name: "linux-ha".to_owned(),
        local,
        nodes: Vec::new(),
        heartbeat_paths: Vec::new(),
        ping_targets: Vec::new(),
        timing,
        permits: Permits { unfenced: true, ..Permits::default() },
        tiebreaker_disk: None,
        gate: true,
        realtime: true,
        // Leaves a lower priority for the work that a failover waits for. At equal priority, that work could delay
        // heartbeats by 100 ms.
        rtprio: 2,
        watchdog: None,
        self_fence: None,
        record: Some(DEFAULT_RECORDING_BYTES),
        wire_version: NEWEST_WIRE_VERSION,
        logging: Logging::default(),
        fencing: Fencing::default(),
        env: BTreeMap::new(),
        alerts: Alerts::default(),
    };

    let defaults = ResourceDefaults { timeouts: OpTimeouts::default(), monitor: Some(second * 10), wire_check: true };
    HaCf {
        cluster,
        defaults,
        configured_timeouts: Vec::new(),
        auto_failback: AutoFailback::Off,
        failback_delay: None,
        garp_refresh: None,
        tunings: Vec::new(),
        wire_checks: Vec::new(),
        reset_clients: Vec::new(),
        stateless: Vec::new(),
        failure_lines: Vec::new(),
        durations: BTreeMap::new(),
        node_spans: Vec::new(),
        ping_spans: Vec::new(),
        witnesses: Vec::new(),
        from_nodeinfo: false,
        tiebreaker_span: None,
        unfenced_span: None,
        no_quorum_span: None,
        wait_for_all_span: None,
        watchdog_span: None,
        self_fence_span: None,
        serial_spans: Vec::new(),
        disk_span: None,
        has_fence_timeout: false,
        has_stonith_timeout: false,
        fence_devices: Vec::new(),
        scripts: Vec::new(),
        port: 694,
        baud: 19200,
    }
}

/// The number of node names that are parsed, which is more than any cluster can have.
const MAX_NODES_PARSED: usize = 200;

/// The default size of the input recording in bytes, which is a few hours at the default keepalive.
const DEFAULT_RECORDING_BYTES: u64 = 8 << 20;

impl HaCfReader<'_> {
    /// Returns the directive that begins a line in its canonical spelling, or `None` after reporting an error.
    fn parse_directive_name(&mut self, written: &Word<'_>, rest: &[Word<'_>]) -> Option<Word<'static>> {
        let span = written.span.clone();
        let in_device = core::mem::take(&mut self.in_device);
        if let Some(text) = canonical_directive(written.text) {
            self.in_device = matches!(text, "stonith_host" | "env");
            match rest.first().filter(|word| word.text.starts_with('=') || matches!(word.text, ":" | ":=")) {
                Some(separator) => self.report.push(separator_error(text, separator.span.clone())),
                None => return Some(Word { text, span }),
            }
            return None;
        }

        if self.report.count_if_suppressed("unknown-directive") {
            return None;
        }
        let before = written.text.split(['=', ':']).next().unwrap_or("");
        if let Some(text) = canonical_directive(before) {
            self.report.push(separator_error(text, span));
            return None;
        }

        if in_device {
            let diagnostic = error("unknown-directive", span, "this line does not begin with a directive");
            let help = "if it belongs to the previous line, join the two: ha.cf does not support line continuation";
            self.report.push(diagnostic.label("not a directive").help(help));
            return None;
        }
        if let Some(diagnostic) = self.explain_misplaced_word(written, rest) {
            self.report.push(diagnostic);
            return None;
        }
        if let Some((text, value)) =
            self.split_glued_directive(written.text).or_else(|| self.split_glued_node_name(written.text))
        {
            let title = format!("`{}`: a space is missing after `{text}`", written.text);
            let fix = format!("{text} {value}");
            self.report.push(error("glued-directive", span, title).help(format!("write: {fix}")).fix(fix));
            return None;
        }

        let diagnostic =
            error("unknown-directive", span, format!("unknown directive `{}`", without_value(written.text)));
        let mut diagnostic =
            diagnostic.label("no such directive").suggest_closest(written.text, DIRECTIVES.iter().copied());
        diagnostic.help.get_or_insert_with(|| "remove the line; ha.cf(5) lists the directives".to_owned());
        self.report.push(diagnostic);
        None
    }

    /// Splits a directive from its value if the space is missing: `deadtime10`, `bcasteth0`, `logfile/var/log/ha`.
    fn split_glued_directive<'a>(&self, written: &'a str) -> Option<(&'static str, &'a str)> {
        let lowercase = written.to_ascii_lowercase();
        let prefixes = DIRECTIVES.iter().copied().filter(|name| lowercase.starts_with(name));
        let name = prefixes.max_by_key(|name| name.len())?;
        let value = written.get(name.len()..)?;
        let is_value = value.starts_with(|c: char| c.is_ascii_digit() || c == '/');
        (is_value || self.environment.interface(value).is_some()).then_some((name, value))
    }

    /// Reports a quoted value, because ha.cf does not support quotes, and returns true if the line is rejected.
    ///
    /// In a free-form value, Heartbeat treated quotes as ordinary characters. They still are, with a warning.
    fn rejects_quotes(&mut self, name: &Word<'_>, rest: &[Word<'_>]) -> bool {
        if matches!(name.text, "node" | "witness" | "env") {
            return false;
        }
        let Some((word, unquoted)) =
            rest.iter().find_map(|word| quotes::strip_quotes(word.text).map(|unquoted| (word, unquoted)))
        else {
            return false;
        };

        let (code, span) = ("quoted", word.span.clone());
        let accepted = FREE_FORM.contains(&name.text) && name.text != "stonith";
        let diagnostic = match accepted {
            true => warning(code, span, format!("the quotes are part of the value of `{}`", name.text)),
            false => error(code, span, format!("the value of `{}` must not be quoted", name.text)),
        };
        let diagnostic = diagnostic.help(format!("write: {unquoted}"));
        self.report.push(if unquoted.is_empty() { diagnostic } else { diagnostic.fix(unquoted) });
        !accepted
    }

    fn add_nodes(&mut self, name: &Word<'_>, list: &[Word<'_>]) {
        for word in list {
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

            if name.text == "witness" {
                self.file.witnesses.push((node.clone(), word.span.clone()));
            }
            self.file.cluster.nodes.push(node);
            self.file.node_spans.push(word.span.clone());
        }
    }

    fn apply_directive(&mut self, name: &Word<'_>, list: &[Word<'_>], rest: &[Word<'_>]) {
        let span = name.span.clone();
        let Some(value) = list.first() else {
            let diagnostic = error("empty-value", span, format!("`{}` has no value", name.text));
            self.report.push(diagnostic.help("add a value, or remove the line"));
            return;
        };

        if SINGLE_VALUED.contains(&name.text)
            && let Some(extra) = if name.text.contains("file") { rest.get(1) } else { list.get(1) }
        {
            let diagnostic = error("extra-word", extra.span.clone(), format!("`{}` takes one value", name.text));
            self.report.push(diagnostic.label("one too many").help("remove it, or put a # before it"));
            return;
        }

        match name.text {
            "node" | "witness" => self.add_nodes(name, list),
            _ if tuning::is_tuning(name.text, rest) => {
                self.file.tunings.extend(tuning::parse_line(name, rest, self.report))
            }
            "auto_failback" if rest.len() > 1 => self.parse_failback_delay(value, &rest[1..]),
            "on_fail" | "migration_threshold" => {
                self.file.failure_lines.extend(failure::parse_line(name, rest, self.report))
            }
            "failure_timeout" if failure::names_resource(name.text, rest) => {
                self.file.failure_lines.extend(failure::parse_line(name, rest, self.report));
            }
            "keepalive" | "deadtime" | "warntime" | "initdead" | "deadping" | "carrier_grace" | "timeout"
            | "monitor" | "max_outage" | "worst_pause" | "failure_timeout" => {
                self.duration_directive(name, rest);
            }
            "bcast" | "udp" | "mcast" | "mcast6" | "ucast" | "ucast6" | "serial" | "disk" | "ping" | "ping6"
            | "ping_group" => self.parse_path_or_ping(name, list),
            "udpport" | "baud" => self.parse_port_or_baud(name, value),
            "auto_failback" if value.text.eq_ignore_ascii_case("legacy") => {
                self.file.auto_failback = AutoFailback::On;
                self.report.push(note("legacy", value.span.clone(), "`auto_failback legacy` is treated as `on`"));
            }
            "auto_failback" | "gate" | "unfenced_takeover" | "quorum" | "wait_for_all" | "realtime" | "wire_check" => {
                self.boolean_directive(name, value, list)
            }
            // `InterfaceNames::parse` has read these lines.
            "interface" => {}
            "garp_refresh" => self.parse_garp_refresh(value, rest),
            "reset_clients" => self.parse_reset_clients(value, &rest[1..]),
            "stateless" => {
                self.file.stateless.extend(rest.iter().map(|word| (word.text.to_owned(), word.span.clone())))
            }
            "tiebreaker" => self.parse_tiebreaker(value, rest),
            "rtprio" | "debug" => match (name.text, value.text.parse::<u8>()) {
                ("rtprio", Ok(number)) if (1..=99).contains(&number) => self.file.cluster.rtprio = number,
                ("debug", Ok(number)) => self.file.cluster.logging.debug = number,
                _ => self.report_bad_value(value, "rtprio must be between 1 and 99, and debug between 0 and 255"),
            },
            "record" => match parse_size(value.text) {
                Some(size) => self.file.cluster.record = size,
                None => self.report_bad_value(value, "record must be `off` or a size from 1M to 1G, such as 8M"),
            },
            "watchdog" => self.parse_watchdog(value, &rest[1..]),
            "self_fence" => self.parse_self_fence(value, &rest[1..]),
            "wire_version" => self.parse_wire_version(value),
            "cluster" => self.file.cluster.name = value.text.to_owned(),
            "logfile" => self.file.cluster.logging.logfile = Some(value.text.to_owned()),
            "debugfile" => self.file.cluster.logging.debugfile = Some(value.text.to_owned()),
            "logfacility" => self.parse_log_facility(value),
            "env" => self.parse_env(rest),
            "alert" => self.parse_alert(name, rest),
            "stonith" => self.parse_stonith(name, rest),
            _ => self.report_legacy_directive(name, value, rest),
        }
    }
}
