//! ldirectord.cf: read as ldirectord reads it, and more kindly where a file can mean one thing only.
//!
//! Lines are `name = value`. `virtual` begins a section; what is indented behind it belongs to it. Blanks, comments and blank
//! lines may stand anywhere.

mod check;
mod real;
mod section;

use crate::fault::{Fault, Faults};
use crate::place::{Places, QUOTES, Word};
use crate::{Balancer, Parsed};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;
use hearth_config::{Environment, boolean, span};

/// Names that stand outside of sections only.
const GLOBAL: &[&str] = &[
    "autoreload",
    "callback",
    "emailalertfrom",
    "execute",
    "fork",
    "logfile",
    "maintenancedir",
    "readdquiescent",
    "supervised",
];
/// Names that may stand anywhere; in a section they are for that one.
const COMMON: &[&str] = &[
    "checkcount",
    "checkinterval",
    "checktimeout",
    "cleanstop",
    "emailalert",
    "emailalertfreq",
    "emailalertstatus",
    "failurecount",
    "fallback",
    "fallback6",
    "fallbackcommand",
    "negotiatetimeout",
    "quiescent",
    "smtp",
];
/// Names that stand in sections only.
const SECTION: &[&str] = &[
    "checkcommand",
    "checkport",
    "checktype",
    "comment",
    "database",
    "httpmethod",
    "load",
    "login",
    "monitorfile",
    "netmask",
    "ops",
    "passwd",
    "persistent",
    "protocol",
    "real",
    "real6",
    "receive",
    "request",
    "schedflags",
    "scheduler",
    "secret",
    "service",
    "servicename",
    "virtualhost",
];

/// Most seconds of persistence that ipvsadm takes: 31 days.
const PERSISTENT_MAX: u64 = 2_678_400;

/// Names of very old files.
const OLD: &[(&str, &str)] = &[("connecttimeout", "negotiatetimeout"), ("timeout", "checktimeout")];

/// One line.
#[derive(Clone, Debug)]
struct Entry<'a> {
    name: String,
    value: Word<'a>,
    whole: Range<usize>,
}

impl<'a> Entry<'a> {
    /// The value, of which quotes around it are no part.
    fn text(&self) -> &'a str {
        let text = self.value.text;
        let apart = |quotes: &[char]| text.strip_prefix(quotes)?.strip_suffix(quotes);
        let open = || text.strip_prefix('"').unwrap_or(text);
        // The last one: what is left of curly quotes that were not saved as UTF-8.
        apart(&QUOTES).or_else(|| apart(&['\'', '\u{2018}', '\u{2019}', '\u{fffd}'])).unwrap_or_else(open)
    }

    /// The first word of the value: the original looks no further.
    fn word(&self, faults: &mut Faults) -> &'a str {
        let text = self.text();
        let end = text.find(|letter: char| letter.is_whitespace() || matches!(letter, ',' | ';' | '/'));
        let (word, rest) = text.split_at(end.unwrap_or(text.len()));
        if !rest.is_empty() {
            ignored(rest, &self.value, faults);
        }
        word
    }
}

fn ignored(rest: &str, value: &Word<'_>, faults: &mut Faults) {
    let title = format!("`{}` is ignored", rest.trim());
    let told = Fault::warning("more-words", value.span(), title).label("only the first word is read");
    faults.push(told.help("move the rest to its own line, or put a `#` before it"));
}

/// One virtual server as it is written.
struct Section<'a> {
    head: Entry<'a>,
    lines: Vec<Entry<'a>>,
}

/// What may stand in a section and before all of them.
#[derive(Clone, Default)]
struct Settings<'a> {
    connect: Option<Duration>,
    answer: Option<Duration>,
    every: Option<Duration>,
    failures: Option<u32>,
    fallback: Option<Entry<'a>>,
    fallback6: Option<Entry<'a>>,
    command: Option<String>,
    is_quiescent: Option<bool>,
}

/// Reads the text of a file.
pub fn parse(text: &str, machine: &dyn Environment) -> Parsed {
    let mut places = Places { machine, faults: Faults::default() };
    let (globals, sections) = split(text, &mut places.faults);
    let (mut settings, mut balancer) = (Settings::default(), Balancer::default());
    for entry in &globals {
        if !settings.take(entry, &mut places.faults) {
            global(entry, &mut balancer, &mut places.faults);
        }
    }
    let mut seen = BTreeMap::new();
    for section in &sections {
        let Some(server) = section::read(section, &settings, &mut places) else { continue };
        if let Some(line) = seen.insert(server.service, line_of(text, section.head.whole.start)) {
            let title = format!("the virtual server {} is defined twice", server.service);
            let wrong = Fault::error("virtual-twice", section.head.value.span(), title);
            let help = "write all of its real servers into one section; UDP and TCP may have one each";
            places.faults.push(wrong.label(format!("the first is on line {line}")).help(help));
        }
        balancer.servers.push(server);
    }
    if sections.is_empty() && balancer.more.is_empty() && !places.faults.has_errors() {
        let wrong = Fault::error("no-virtual", 0..0, "there is no virtual server in this file");
        places.faults.push(wrong.help("write: virtual=192.0.2.50:80, and indented below it: real=192.0.2.11:80 gate"));
    }
    let balancer = (!places.faults.has_errors()).then_some(balancer);
    Parsed { balancer, faults: places.faults.finish() }
}

/// The text with a star in place of each byte of a password.
pub fn masked(text: &str) -> String {
    let mut shown = text.to_string();
    for (start, line) in lines(text) {
        let low = line.to_ascii_lowercase();
        let named = |name: &str| low.find(name).map(|at| at + name.len());
        let Some(behind) = ["passwd", "password", "secret"].into_iter().filter_map(named).min() else { continue };
        // Whatever parts them: somebody may have written `passwd: x`, or another file into this one.
        let value =
            line[behind..].trim_start_matches(|letter: char| matches!(letter, '=' | ':') || letter.is_whitespace());
        let end = start + line.len();
        shown.replace_range(end - value.len()..end, &"*".repeat(value.len()));
    }
    shown
}

fn line_of(text: &str, at: usize) -> usize {
    text[..at].matches('\n').count() + 1
}

/// Every line with its offset, without its end.
fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut start = 0;
    text.split_inclusive('\n').map(move |line| {
        let at = start;
        start += line.len();
        (at, line.trim_end_matches(['\n', '\r']))
    })
}

/// The line up to its comment. In quotes `#` is a letter, unless they never end.
fn uncommented(line: &str) -> &str {
    let mut is_quoted = false;
    for (at, letter) in line.char_indices() {
        match letter {
            '"' => is_quoted = !is_quoted,
            '#' if !is_quoted => return &line[..at],
            _ => {}
        }
    }
    if is_quoted { line.split('#').next().unwrap_or("") } else { line }
}

fn split<'a>(text: &'a str, faults: &mut Faults) -> (Vec<Entry<'a>>, Vec<Section<'a>>) {
    let (mut globals, mut sections) = (Vec::new(), Vec::<Section<'a>>::new());
    for (start, line) in lines(text) {
        let line = Word { text: uncommented(line), at: start };
        let is_indented = line.text.starts_with(|first: char| first.is_whitespace());
        let line = line.trimmed();
        if line.text.is_empty() {
            continue;
        }
        let at = line.text.find('=');
        let name = line.part(0..at.unwrap_or(line.text.len())).trimmed();
        let value = line.part(at.map_or(line.text.len(), |at| at + 1)..line.text.len()).trimmed();
        let entry = Entry { name: name.text.to_lowercase(), value, whole: line.span() };
        let known = |names: &[&str]| names.contains(&entry.name.as_str());
        if at.is_none() && entry.name != "supervised" {
            let wrong =
                Fault::error("no-equals-sign", line.span(), format!("`{}` is not a setting", masked(line.text)));
            faults.push(wrong.label("there is no `=`").help("lines are written as: name = value"));
        } else if known(&["virtual", "virtual6"]) {
            sections.push(Section { head: entry, lines: Vec::new() });
        } else if !known(GLOBAL) && !known(COMMON) && !known(SECTION) {
            unknown(&name, &entry.name, faults);
        } else if let Some(section) = sections.last_mut().filter(|_| known(SECTION) || (is_indented && !known(GLOBAL)))
        {
            section.lines.push(entry);
        } else if known(SECTION) {
            let title = format!("`{}` appears before the first `virtual`", name.text);
            faults.push(Fault::error("no-section", name.span(), title).help("move it below a `virtual` line"));
        } else {
            globals.push(entry);
        }
    }
    (globals, sections)
}

fn unknown(name: &Word<'_>, low: &str, faults: &mut Faults) {
    let mut names: Vec<&str> = [GLOBAL, COMMON, SECTION, &["virtual", "virtual6"]].concat();
    names.sort_unstable();
    let wrong = Fault::error("unknown-directive", name.span(), format!("unknown directive `{}`", name.text));
    faults.push(match OLD.iter().find(|(old, _)| *old == low) {
        Some((_, new)) => wrong.help(format!("it is called `{new}` now")).fix(new),
        None => wrong.one_of(low, &names),
    });
}

/// What is for the whole file.
fn global(entry: &Entry<'_>, balancer: &mut Balancer, faults: &mut Faults) {
    let place = entry.whole.clone();
    match entry.name.as_str() {
        "maintenancedir" => balancer.maintenance = Some(entry.text().into()),
        "execute" => balancer.more.push(entry.text().into()),
        "callback" => {
            let told = Fault::warning("not-run", place, "`callback` is not run");
            let help = "the other node needs the same file: copy it there yourself";
            faults.push(told.help(help));
        }
        "autoreload" => balancer.is_watched = yes(entry, faults) == Some(true),
        "logfile" => {
            let told = Fault::note("logfile", place, "`logfile` has no effect here: messages go to hearthd's log");
            faults.push(told.help("use `logfile` in ha.cf to log to a file"));
        }
        // Checks run side by side in one process that the daemon keeps alive, and no line is about anything else.
        _ => {}
    }
}

impl<'a> Settings<'a> {
    /// Takes what may stand anywhere; false: it is none of these.
    fn take(&mut self, entry: &Entry<'a>, faults: &mut Faults) -> bool {
        match entry.name.as_str() {
            "checktimeout" => self.connect = seconds(entry, faults).or(self.connect),
            "negotiatetimeout" => self.answer = seconds(entry, faults).or(self.answer),
            "checkinterval" => self.every = seconds(entry, faults).or(self.every),
            "failurecount" | "checkcount" => self.failures = number(entry, faults, 1..=1000).or(self.failures),
            "fallback" => self.fallback = Some(entry.clone()),
            "fallback6" => self.fallback6 = Some(entry.clone()),
            "fallbackcommand" => self.command = Some(entry.text().into()),
            "quiescent" => self.is_quiescent = yes(entry, faults).or(self.is_quiescent),
            "cleanstop" => {
                if yes(entry, faults) == Some(false) {
                    let told = Fault::warning("cleanstop", entry.whole.clone(), "a stop always clears the IPVS table");
                    let why = "otherwise two directors would serve one address; connections continue on the next owner";
                    faults.push(told.label("as with `cleanstop=yes`").help(why));
                }
            }
            "emailalert" => {
                let told =
                    Fault::warning("emailalert", entry.whole.clone(), "`emailalert` has no effect: no mail is sent");
                faults.push(
                    told.help("write `alert PROGRAM RECIPIENT` in ha.cf; it reports events of whole groups and nodes"),
                );
            }
            "emailalertfreq" | "emailalertstatus" | "smtp" => {}
            _ => return false,
        }
        true
    }
}

fn seconds(entry: &Entry<'_>, faults: &mut Faults) -> Option<Duration> {
    let found = span(entry.text()).or_else(|| span(entry.word(faults))).map(|(span, _)| span);
    let good = found.filter(|span| *span >= Duration::from_millis(10) && *span <= Duration::from_secs(86_400));
    if good.is_none() {
        let title = format!("`{}` is not a valid duration for `{}`", entry.value.text, entry.name);
        faults.push(Fault::error("bad-time", entry.value.span(), title).help("write seconds: 3, 0.5 or 500ms"));
    }
    good
}

/// How long the kernel remembers something: whole seconds.
fn memory(entry: &Entry<'_>, faults: &mut Faults) -> Option<u32> {
    let found = span(entry.text()).or_else(|| span(entry.word(faults))).map(|(span, _)| span);
    let whole = found.filter(|span| span.subsec_nanos() == 0 && (1..=PERSISTENT_MAX).contains(&span.as_secs()));
    if whole.is_none() {
        let title = format!("`{}` is not a valid duration for `{}`", entry.value.text, entry.name);
        let help = format!("write seconds, 1 to {PERSISTENT_MAX}; remove the line to disable persistence");
        faults.push(Fault::error("bad-time", entry.value.span(), title).help(help));
    }
    whole.map(|span| span.as_secs() as u32)
}

fn number(entry: &Entry<'_>, faults: &mut Faults, within: core::ops::RangeInclusive<u32>) -> Option<u32> {
    let found = entry.word(faults).parse().ok().filter(|number| within.contains(number));
    if found.is_none() {
        let title = format!("`{}` is not a valid number for `{}`", entry.value.text, entry.name);
        let help = format!("write a number from {} to {}", within.start(), within.end());
        faults.push(Fault::error("bad-number", entry.value.span(), title).help(help));
    }
    found
}

fn yes(entry: &Entry<'_>, faults: &mut Faults) -> Option<bool> {
    let found = boolean(entry.text());
    if found.is_none() {
        let title = format!("`{}` is neither yes nor no", entry.value.text);
        faults.push(Fault::error("bad-value", entry.value.span(), title).help(format!("write: {}=yes", entry.name)));
    }
    found
}
