//! ha.cf: one directive per line.

mod alert;
mod fence_type;
mod media;
mod names;
mod old;
mod slips;
mod stonith;
mod values;

use crate::failing;
use crate::haresources::Defaults;
use crate::letters::{lookalike, plain, unreadable};
use crate::lex::{Word, lines, place, uncommented, words};
use crate::name::{core, no_name, no_sign};
use crate::report::{Report, error, note, warning};
use crate::secret::head;
use crate::{Alerts, ClusterConfig, Environment, Fencing, Logging, Permits, Sources, Timing, quotes, tuning};
pub(crate) use alert::RECEIVERS_MAX;
use alloc::borrow::ToOwned;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;
pub(crate) use fence_type::fence_program;
use hearth_types::{AutoFailback, NEWEST_WIRE_VERSION, NodeName, OpTimeouts};
pub(crate) use media::no_address;
use names::{DIRECTIVES, FREE, REPEATED, SINGLE};
pub(crate) use stonith::{Param, WrittenDevice, fence_device, open_quotes};
use values::size;

/// What the file says before the checks across lines.
pub(crate) struct File {
    pub(crate) cluster: ClusterConfig,
    pub(crate) defaults: Defaults,
    pub(crate) auto_failback: AutoFailback,
    /// The time of `auto_failback on TIME`.
    pub(crate) failback_delay: Option<Duration>,
    pub(crate) tunings: Vec<tuning::Tuning>,
    pub(crate) unchecked: Vec<(String, bool, Range<usize>)>,
    pub(crate) reset_clients: Vec<crate::addressing::ResetLine>,
    /// The resources that `stateless` names, each with its location.
    pub(crate) stateless: Vec<(String, Range<usize>)>,
    /// What follows when something fails, in the order of the lines.
    pub(crate) failing: Vec<failing::Line>,
    pub(crate) times: BTreeMap<&'static str, (Duration, Range<usize>)>,
    /// Where each of the cluster's nodes stands, in the same order.
    pub(crate) nodes: Vec<Range<usize>>,
    /// Where each ping target stands, in the same order.
    pub(crate) pings: Vec<Range<usize>>,
    /// Nodes that vote and run nothing, and where each stands.
    pub(crate) witnesses: Vec<(NodeName, Range<usize>)>,
    /// Whether nodeinfo named this machine.
    pub(crate) from_nodeinfo: bool,
    /// Where `tiebreaker` stands.
    pub(crate) tiebreaker: Option<Range<usize>>,
    /// Where `unfenced_takeover` stands.
    pub(crate) unfenced: Option<Range<usize>>,
    /// Where `wait_for_all` stands.
    pub(crate) wait_for_all: Option<Range<usize>>,
    /// Where `watchdog` stands.
    pub(crate) watchdog: Option<Range<usize>>,
    /// Where `self_fence` stands.
    pub(crate) self_fence: Option<Range<usize>>,
    /// Where each serial line stands, in their order.
    pub(crate) serial: Vec<Range<usize>>,
    /// Where `stonith disk` names its disk.
    pub(crate) disk: Option<Range<usize>>,
    /// `timeout fence` stands in the file.
    pub(crate) fence_timeout: bool,
    /// Whether resources.crm sets `stonith-timeout`.
    pub(crate) stonith_timeout: bool,
    /// Fence devices in their order.
    pub(crate) stonith: Vec<WrittenDevice>,
    port: u16,
    baud: u32,
}

struct Reader<'a> {
    file: File,
    environment: &'a dyn Environment,
    report: &'a mut Report,
    /// The last line may go on here, with a secret in it.
    in_device: bool,
}

/// The directive of that name, in whatever case it is written.
pub(crate) fn canonical(name: &str) -> Option<&'static str> {
    DIRECTIVES.iter().copied().find(|known| known.eq_ignore_ascii_case(name))
}

/// Reads the file.
pub(crate) fn parse(sources: &Sources, environment: &dyn Environment, report: &mut Report) -> File {
    let host = sources.nodeinfo.clone().unwrap_or_else(|| environment.host_name());
    let file = File { from_nodeinfo: sources.nodeinfo.is_some(), ..blank(NodeName::new(host.trim())) };
    let Some(text) = &sources.ha_cf else {
        let title = format!("{} does not exist", sources.path("ha.cf"));
        report.push(
            error("missing-file", None, title)
                .help("it needs at least `node NAME NAME` and a heartbeat path such as `bcast eth0`"),
        );
        return file;
    };
    let mut reader = Reader { file, environment, report, in_device: false };
    let mut media_before = BTreeMap::new();
    let mut seen: BTreeMap<&str, Range<usize>> = BTreeMap::new();
    let mut begins = Vec::new();
    for (start, line) in lines(text) {
        let split = words(uncommented(line), start, false);
        let Some(written) = split.first() else { continue };
        if unreadable(&split, reader.report) {
            continue;
        }
        // Paths, passwords and texts may have any letter; so may the rest of a line that was cut.
        let is_strict = canonical(&plain(written.text)).is_some_and(|name| !FREE.contains(&name));
        if is_strict && lookalike(&split, reader.report) {
            continue;
        }
        if begins.is_empty() && slips::begins_another(written.text) {
            reader.report.push(slips::another_file(written, core::iter::once(written.text)));
            return reader.file;
        }
        begins.push(written.clone());
        if let Some(wrong) = slips::sign(&split).filter(|_| is_strict || written.text.starts_with([';', '/', '-'])) {
            reader.report.push(wrong);
            continue;
        }
        let Some(name) = reader.name(written, &split[1..]) else { continue };
        let ends = |last: &&Word<'_>| last.text == "\\" || (is_strict && last.text.ends_with('\\'));
        if let Some(last) = split.last().filter(ends) {
            let wrong = error("continued-line", last.span.clone(), "ha.cf does not support line continuation");
            reader.report.push(wrong.label("tries to continue the line").help("write both lines as one"));
            reader.in_device = true;
            continue;
        }
        if ["udpport", "baud"].contains(&name.text) {
            // These count for the media below them, so they may be set again after one.
            let media = reader.file.cluster.media.len();
            if media_before.insert(name.text, media).is_some_and(|before| before < media) {
                seen.remove(name.text);
            }
        }
        let is_repeated = REPEATED.contains(&name.text)
            || failing::names_one(name.text, &split[1..])
            || tuning::is_tuning(name.text, &split[1..]);
        if let Some(first) = seen.get(name.text).filter(|_| !is_repeated) {
            if !reader.report.counts("duplicate-directive") {
                let (line, _) = place(text, first.start);
                let wrong = error("duplicate-directive", name.span.clone(), format!("`{}` is set twice", name.text));
                reader.report.push(wrong.label(format!("the first is on line {line}")).help("remove one of the two"));
            }
            continue;
        }
        if !is_repeated {
            seen.insert(name.text, name.span.clone());
        }
        if name.text == "stonith_host" {
            reader.stonith_host(&name, &quotes::words(line, start)[1..], line, start);
            continue;
        }
        if reader.is_quoted(&name, &split[1..]) {
            continue;
        }
        let commas = words(uncommented(line), start, true);
        let list =
            if commas.first().is_some_and(|word| word.text == written.text) { &commas[1..] } else { &split[1..] };
        reader.directive(&name, list, &split[1..]);
    }
    let is_empty = seen.is_empty() && reader.file.cluster.nodes.is_empty() && reader.file.cluster.media.is_empty();
    if let Some(first) = begins.first().filter(|_| is_empty && reader.report.is_all("unknown-directive")) {
        let wrong = slips::another_file(first, begins.iter().map(|word| word.text));
        reader.report.replace("unknown-directive", wrong);
    }
    reader.file
}

fn blank(local: NodeName) -> File {
    let second = Duration::from_secs(1);
    let timing = Timing {
        keepalive: second / 5,
        deadtime: second * 2,
        warntime: second,
        initdead: second * 10,
        initdead_is_written: false,
        deadping: second * 2,
        carrier_grace: second / 20,
        failure_timeout: None,
    };
    let cluster = ClusterConfig {
        name: "linux-ha".to_owned(),
        local,
        nodes: Vec::new(),
        media: Vec::new(),
        ping_targets: Vec::new(),
        timing,
        permits: Permits { tiebreaker_ping: false, unfenced: true },
        tiebreaker_disk: None,
        gate: true,
        realtime: true,
        // Room below heartbeats for what a failover waits for: of equal priority that may hold them up for 100 ms.
        rtprio: 2,
        watchdog: None,
        self_fence: None,
        record: Some(RECORD_DEFAULT),
        wire_version: NEWEST_WIRE_VERSION,
        logging: Logging::default(),
        fencing: Fencing::default(),
        env: BTreeMap::new(),
        alerts: Alerts::default(),
    };
    let defaults = Defaults { timeouts: OpTimeouts::default(), monitor: Some(second * 10), wire_check: true };
    File {
        cluster,
        defaults,
        auto_failback: AutoFailback::Off,
        failback_delay: None,
        tunings: Vec::new(),
        unchecked: Vec::new(),
        reset_clients: Vec::new(),
        stateless: Vec::new(),
        failing: Vec::new(),
        times: BTreeMap::new(),
        nodes: Vec::new(),
        pings: Vec::new(),
        witnesses: Vec::new(),
        from_nodeinfo: false,
        tiebreaker: None,
        unfenced: None,
        wait_for_all: None,
        watchdog: None,
        self_fence: None,
        serial: Vec::new(),
        disk: None,
        fence_timeout: false,
        stonith_timeout: false,
        stonith: Vec::new(),
        port: 694,
        baud: 19200,
    }
}

/// Names of nodes that are looked at: more than any cluster has.
const NODES_READ: usize = 200;

/// Bytes kept of what this node is told, where nothing else is said: some hours at the usual keepalive.
const RECORD_DEFAULT: u64 = 8 << 20;

impl Reader<'_> {
    /// The directive that a line begins with, as this program writes it; none: it is refused.
    fn name(&mut self, written: &Word<'_>, rest: &[Word<'_>]) -> Option<Word<'static>> {
        let span = written.span.clone();
        let in_device = core::mem::take(&mut self.in_device);
        if let Some(text) = canonical(written.text) {
            self.in_device = matches!(text, "stonith_host" | "env");
            match rest.first().filter(|word| word.text.starts_with('=') || matches!(word.text, ":" | ":=")) {
                Some(sign) => self.report.push(no_sign(text, sign.span.clone())),
                None => return Some(Word { text, span }),
            }
            return None;
        }
        if self.report.counts("unknown-directive") {
            return None;
        }
        let before = written.text.split(['=', ':']).next().unwrap_or("");
        if let Some(text) = canonical(before) {
            self.report.push(no_sign(text, span));
            return None;
        }
        if in_device {
            let wrong = error("unknown-directive", span, "this line does not begin with a directive");
            let help = "if it belongs to the previous line, join the two: ha.cf does not support line continuation";
            self.report.push(wrong.label("not a directive").help(help));
            return None;
        }
        if let Some(wrong) = self.torn(written, rest) {
            self.report.push(wrong);
            return None;
        }
        if let Some((text, value)) = self.glued(written.text).or_else(|| self.glued_to_node(written.text)) {
            let title = format!("`{}`: a space is missing after `{text}`", written.text);
            let fix = format!("{text} {value}");
            self.report.push(error("glued-directive", span, title).help(format!("write: {fix}")).fix(fix));
            return None;
        }
        let wrong = error("unknown-directive", span, format!("unknown directive `{}`", head(written.text)));
        let mut wrong = wrong.label("no such directive").nearest(written.text, DIRECTIVES.iter().copied());
        wrong.help.get_or_insert_with(|| "remove the line; ha.cf(5) lists the directives".to_owned());
        self.report.push(wrong);
        None
    }

    /// Directive and value where no blank parts them: `deadtime10`, `bcasteth0`, `logfile/var/log/ha`.
    fn glued<'a>(&self, written: &'a str) -> Option<(&'static str, &'a str)> {
        let low = written.to_ascii_lowercase();
        let begins = DIRECTIVES.iter().copied().filter(|name| low.starts_with(name));
        let name = begins.max_by_key(|name| name.len())?;
        let value = written.get(name.len()..)?;
        let is_value = value.starts_with(|letter: char| letter.is_ascii_digit() || letter == '/');
        (is_value || self.environment.interface(value).is_some()).then_some((name, value))
    }

    /// Whether a value stands in quotes, which are no part of ha.cf. Where they were taken as letters of a value that may be
    /// anything, they still are, with a word about it.
    fn is_quoted(&mut self, name: &Word<'_>, rest: &[Word<'_>]) -> bool {
        if matches!(name.text, "node" | "witness" | "env") {
            return false;
        }
        let Some((word, bare)) = rest.iter().find_map(|word| quotes::bare(word.text).map(|bare| (word, bare))) else {
            return false;
        };
        let (code, span) = ("quoted", word.span.clone());
        let accepted = FREE.contains(&name.text) && name.text != "stonith";
        let wrong = match accepted {
            true => warning(code, span, format!("the quotes are part of the value of `{}`", name.text)),
            false => error(code, span, format!("the value of `{}` must not be quoted", name.text)),
        };
        let wrong = wrong.help(format!("write: {bare}"));
        self.report.push(if bare.is_empty() { wrong } else { wrong.fix(bare) });
        !accepted
    }

    fn nodes(&mut self, name: &Word<'_>, list: &[Word<'_>]) {
        for word in list {
            // What is beyond is refused whatever it is.
            if self.file.nodes.len() > NODES_READ {
                return;
            }
            let is_local = NodeName::new(word.text) == self.file.cluster.local;
            let wrong = no_name(word).filter(|_| !is_local);
            let named = NodeName::new(if wrong.is_some() { core(word.text) } else { word.text });
            wrong.into_iter().for_each(|wrong| self.report.push(wrong));
            if named.as_str().is_empty() {
                continue;
            }
            if name.text == "witness" {
                self.file.witnesses.push((named.clone(), word.span.clone()));
            }
            self.file.cluster.nodes.push(named);
            self.file.nodes.push(word.span.clone());
        }
    }

    fn directive(&mut self, name: &Word<'_>, list: &[Word<'_>], rest: &[Word<'_>]) {
        let span = name.span.clone();
        let Some(value) = list.first() else {
            let wrong = error("empty-value", span, format!("`{}` has no value", name.text));
            self.report.push(wrong.help("add a value, or remove the line"));
            return;
        };
        if SINGLE.contains(&name.text)
            && let Some(extra) = if name.text.contains("file") { rest.get(1) } else { list.get(1) }
        {
            let wrong = error("extra-word", extra.span.clone(), format!("`{}` takes one value", name.text));
            self.report.push(wrong.label("one too many").help("remove it, or put a # before it"));
            return;
        }
        match name.text {
            "node" | "witness" => self.nodes(name, list),
            _ if tuning::is_tuning(name.text, rest) => self.file.tunings.extend(tuning::read(name, rest, self.report)),
            "auto_failback" if rest.len() > 1 => self.failback_delay(value, &rest[1..]),
            "on_fail" | "migration_threshold" => self.file.failing.extend(failing::line(name, rest, self.report)),
            "failure_timeout" if failing::names_one(name.text, rest) => {
                self.file.failing.extend(failing::line(name, rest, self.report));
            }
            "keepalive" | "deadtime" | "warntime" | "initdead" | "deadping" | "carrier_grace" | "timeout"
            | "monitor" | "max_outage" | "worst_pause" | "failure_timeout" => {
                self.time(name, rest);
            }
            "bcast" | "udp" | "mcast" | "mcast6" | "ucast" | "ucast6" | "serial" | "disk" | "ping" | "ping6"
            | "ping_group" => self.medium(name, list),
            "udpport" | "baud" => self.speed(name, value),
            "auto_failback" if value.text.eq_ignore_ascii_case("legacy") => {
                self.file.auto_failback = AutoFailback::On;
                self.report.push(note("legacy", value.span.clone(), "`auto_failback legacy` is treated as `on`"));
            }
            "auto_failback" | "gate" | "unfenced_takeover" | "wait_for_all" | "realtime" | "wire_check" => {
                self.switch(name, value, list)
            }
            "reset_clients" => self.reset_clients(value, &rest[1..]),
            "stateless" => self.file.stateless.extend(rest.iter().map(|it| (it.text.to_owned(), it.span.clone()))),
            "tiebreaker" => self.tiebreaker(value, rest),
            "rtprio" | "debug" => match (name.text, value.text.parse::<u8>()) {
                ("rtprio", Ok(number)) if (1..=99).contains(&number) => self.file.cluster.rtprio = number,
                ("debug", Ok(number)) => self.file.cluster.logging.debug = number,
                _ => self.bad(value, "rtprio must be between 1 and 99, and debug between 0 and 255"),
            },
            "record" => match size(value.text) {
                Some(size) => self.file.cluster.record = size,
                None => self.bad(value, "record must be `off` or a size from 1M to 1G, such as 8M"),
            },
            "watchdog" => self.watchdog(value, &rest[1..]),
            "self_fence" => self.self_fence(value, &rest[1..]),
            "wire_version" => self.wire_version(value),
            "cluster" => self.file.cluster.name = value.text.to_owned(),
            "logfile" => self.file.cluster.logging.logfile = Some(value.text.to_owned()),
            "debugfile" => self.file.cluster.logging.debugfile = Some(value.text.to_owned()),
            "logfacility" => self.facility(value),
            "env" => self.env(rest),
            "alert" => self.alert(name, rest),
            "stonith" => self.stonith(name, rest),
            _ => self.old(name, value, rest),
        }
    }
}
