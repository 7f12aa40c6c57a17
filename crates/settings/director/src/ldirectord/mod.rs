//! The parser for ldirectord.cf. It follows ldirectord, but also accepts mistakes that have only one possible meaning.
//!
//! Each line has the form `name = value`. `virtual` starts a section, to which the following indented lines belong.
//! Spaces, comments and empty lines are allowed anywhere.

mod check;
mod real;
mod section;

use crate::address::{AddressParser, QUOTES, Token};
use crate::diagnostic::Diagnostics;
use crate::{BalancerConfig, ParsedBalancer};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;
use hearth_config::{Environment, parse_boolean, parse_duration};
use hearth_types::diagnostic::{error, note, warning};

/// The directives that are valid only outside sections.
const GLOBAL_DIRECTIVES: &[&str] = &[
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
/// The directives that are valid anywhere. Within a section, they apply only to that section.
const COMMON_DIRECTIVES: &[&str] = &[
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
/// The directives that are valid only within sections.
const SECTION_DIRECTIVES: &[&str] = &[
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

/// The longest persistence that ipvsadm accepts: 31 days.
const MAX_PERSISTENCE_SECS: u64 = 2_678_400;

/// Obsolete directives, each with its current name.
const RENAMED_DIRECTIVES: &[(&str, &str)] = &[("connecttimeout", "negotiatetimeout"), ("timeout", "checktimeout")];

/// One `name = value` line.
#[derive(Clone, Debug)]
struct Directive<'a> {
    name: String,
    value: Token<'a>,
    span: Range<usize>,
}

impl<'a> Directive<'a> {
    /// Returns the value without surrounding quotes.
    fn text(&self) -> &'a str {
        let text = self.value.text;
        let unquote = |quotes: &[char]| text.strip_prefix(quotes)?.strip_suffix(quotes);
        let strip_opening_quote = || text.strip_prefix('"').unwrap_or(text);
        // U+FFFD is what remains of curly quotes that were not saved as UTF-8.
        unquote(&QUOTES)
            .or_else(|| unquote(&['\'', '\u{2018}', '\u{2019}', '\u{fffd}']))
            .unwrap_or_else(strip_opening_quote)
    }

    /// Returns the first word of the value, which is all that ldirectord reads, and warns if more follows.
    fn first_word(&self, diagnostics: &mut Diagnostics) -> &'a str {
        let text = self.text();
        let end = text.find(|character: char| character.is_whitespace() || matches!(character, ',' | ';' | '/'));
        let (word, rest) = text.split_at(end.unwrap_or(text.len()));
        if !rest.is_empty() {
            warn_ignored(rest, &self.value, diagnostics);
        }
        word
    }
}

fn warn_ignored(rest: &str, value: &Token<'_>, diagnostics: &mut Diagnostics) {
    let title = format!("`{}` is ignored", rest.trim());
    let diagnostic = warning("more-words", value.span(), title).label("only the first word is read");
    diagnostics.push(diagnostic.help("move the rest to its own line, or put a `#` before it"));
}

/// The lines of one virtual server.
struct VirtualSection<'a> {
    head: Directive<'a>,
    lines: Vec<Directive<'a>>,
}

/// The settings that can be given globally, and overridden in a section.
#[derive(Clone, Default)]
struct CommonSettings<'a> {
    connect_timeout: Option<Duration>,
    response_timeout: Option<Duration>,
    interval: Option<Duration>,
    failure_count: Option<u32>,
    fallback: Option<Directive<'a>>,
    fallback6: Option<Directive<'a>>,
    fallback_command: Option<String>,
    is_quiescent: Option<bool>,
}

/// Parses the text of an ldirectord.cf file.
pub fn parse(text: &str, environment: &dyn Environment) -> ParsedBalancer {
    let mut parser = AddressParser { environment, diagnostics: Diagnostics::default() };
    let (globals, sections) = split_sections(text, &mut parser.diagnostics);

    let (mut settings, mut balancer) = (CommonSettings::default(), BalancerConfig::default());
    for entry in &globals {
        if !settings.apply_directive(entry, &mut parser.diagnostics) {
            apply_global(entry, &mut balancer, &mut parser.diagnostics);
        }
    }

    let mut seen = BTreeMap::new();
    for section in &sections {
        let Some(server) = section::parse(section, &settings, &mut parser) else { continue };
        if let Some(line) = seen.insert(server.service, line_number_at(text, section.head.span.start)) {
            let title = format!("the virtual server {} is defined twice", server.service);
            let diagnostic = error("virtual-twice", section.head.value.span(), title);
            let help = "write all of its real servers into one section; UDP and TCP may have one each";
            parser.diagnostics.push(diagnostic.label(format!("the first is on line {line}")).help(help));
        }
        balancer.servers.push(server);
    }

    if sections.is_empty() && balancer.included_files.is_empty() && !parser.diagnostics.has_errors() {
        let diagnostic = error("no-virtual", 0..0, "there is no virtual server in this file");
        parser
            .diagnostics
            .push(diagnostic.help("write: virtual=192.0.2.50:80, and indented below it: real=192.0.2.11:80 gate"));
    }

    let balancer = (!parser.diagnostics.has_errors()).then_some(balancer);
    ParsedBalancer { balancer, diagnostics: parser.diagnostics.into_sorted() }
}

/// Returns the text with an asterisk in place of each byte of a password.
pub fn mask_passwords(text: &str) -> String {
    let mut masked_text = text.to_string();
    for (start, line) in lines_with_offsets(text) {
        let lowercase = line.to_ascii_lowercase();
        let end_of_keyword = |name: &str| lowercase.find(name).map(|at| at + name.len());
        let Some(keyword_end) = ["passwd", "password", "secret"].into_iter().filter_map(end_of_keyword).min() else {
            continue;
        };
        // Accept any separator: the operator may have written `passwd: x`, or pasted another kind of file into this
        // one.
        let value = line[keyword_end..]
            .trim_start_matches(|character: char| matches!(character, '=' | ':') || character.is_whitespace());
        let end = start + line.len();
        masked_text.replace_range(end - value.len()..end, &"*".repeat(value.len()));
    }
    masked_text
}

fn line_number_at(text: &str, at: usize) -> usize {
    text[..at].matches('\n').count() + 1
}

/// Returns every line with its byte offset, and without its line ending.
fn lines_with_offsets(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut start = 0;
    text.split_inclusive('\n').map(move |line| {
        let at = start;
        start += line.len();
        (at, line.trim_end_matches(['\n', '\r']))
    })
}

/// Returns the line without its comment. A `#` within quotes starts no comment, unless the quotes are never closed.
fn strip_comment(line: &str) -> &str {
    let mut is_quoted = false;
    for (at, character) in line.char_indices() {
        match character {
            '"' => is_quoted = !is_quoted,
            '#' if !is_quoted => return &line[..at],
            _ => {}
        }
    }
    if is_quoted { line.split('#').next().unwrap_or("") } else { line }
}

fn split_sections<'a>(text: &'a str, diagnostics: &mut Diagnostics) -> (Vec<Directive<'a>>, Vec<VirtualSection<'a>>) {
    let (mut globals, mut sections) = (Vec::new(), Vec::<VirtualSection<'a>>::new());
    for (start, line) in lines_with_offsets(text) {
        let line = Token { text: strip_comment(line), offset: start };
        let is_indented = line.text.starts_with(|first: char| first.is_whitespace());
        let line = line.trimmed();
        if line.text.is_empty() {
            continue;
        }

        let at = line.text.find('=');
        let name = line.slice(0..at.unwrap_or(line.text.len())).trimmed();
        let value = line.slice(at.map_or(line.text.len(), |at| at + 1)..line.text.len()).trimmed();
        let entry = Directive { name: name.text.to_lowercase(), value, span: line.span() };

        let is_one_of = |names: &[&str]| names.contains(&entry.name.as_str());
        if entry.name != "comment" {
            diagnostics.report_invalid_utf8(entry.text(), entry.value.span());
        }
        if at.is_none() && entry.name != "supervised" {
            let diagnostic =
                error("no-equals-sign", line.span(), format!("`{}` is not a setting", mask_passwords(line.text)));
            diagnostics.push(diagnostic.label("there is no `=`").help("lines are written as: name = value"));
        } else if is_one_of(&["virtual", "virtual6"]) {
            sections.push(VirtualSection { head: entry, lines: Vec::new() });
        } else if !is_one_of(GLOBAL_DIRECTIVES) && !is_one_of(COMMON_DIRECTIVES) && !is_one_of(SECTION_DIRECTIVES) {
            report_unknown_directive(&name, &entry.name, diagnostics);
        } else if let Some(section) = sections
            .last_mut()
            .filter(|_| is_one_of(SECTION_DIRECTIVES) || (is_indented && !is_one_of(GLOBAL_DIRECTIVES)))
        {
            section.lines.push(entry);
        } else if is_one_of(SECTION_DIRECTIVES) {
            let title = format!("`{}` appears before the first `virtual`", name.text);
            diagnostics.push(error("no-section", name.span(), title).help("move it below a `virtual` line"));
        } else {
            globals.push(entry);
        }
    }
    (globals, sections)
}

fn report_unknown_directive(name: &Token<'_>, lowercase: &str, diagnostics: &mut Diagnostics) {
    let mut names: Vec<&str> =
        [GLOBAL_DIRECTIVES, COMMON_DIRECTIVES, SECTION_DIRECTIVES, &["virtual", "virtual6"]].concat();
    names.sort_unstable();
    let diagnostic = error("unknown-directive", name.span(), format!("unknown directive `{}`", name.text));
    diagnostics.push(match RENAMED_DIRECTIVES.iter().find(|(old, _)| *old == lowercase) {
        Some((_, new)) => diagnostic.help(format!("it is called `{new}` now")).fix(new),
        None => diagnostic.suggest_name(lowercase, &names),
    });
}

/// Applies a directive that concerns the whole file.
fn apply_global(entry: &Directive<'_>, balancer: &mut BalancerConfig, diagnostics: &mut Diagnostics) {
    let span = entry.span.clone();
    match entry.name.as_str() {
        "maintenancedir" => balancer.maintenance_dir = Some(entry.text().into()),
        "execute" => balancer.included_files.push(entry.text().into()),
        "callback" => {
            let diagnostic = warning("not-run", span, "`callback` is not run");
            let help = "the other node needs the same file: copy it there yourself";
            diagnostics.push(diagnostic.help(help));
        }
        "autoreload" => balancer.autoreload = parse_yes_no(entry, diagnostics) == Some(true),
        "logfile" => {
            let diagnostic = note("logfile", span, "`logfile` has no effect here: messages go to hearthd's log");
            diagnostics.push(diagnostic.help("use `logfile` in ha.cf to log to a file"));
        }
        // The other directives need no action: checks always run concurrently, in one process that the daemon
        // supervises.
        _ => {}
    }
}

impl<'a> CommonSettings<'a> {
    /// Applies one of the `COMMON_DIRECTIVES`. Returns false for any other directive.
    fn apply_directive(&mut self, entry: &Directive<'a>, diagnostics: &mut Diagnostics) -> bool {
        match entry.name.as_str() {
            "checktimeout" => self.connect_timeout = parse_timeout(entry, diagnostics).or(self.connect_timeout),
            "negotiatetimeout" => self.response_timeout = parse_timeout(entry, diagnostics).or(self.response_timeout),
            "checkinterval" => self.interval = parse_timeout(entry, diagnostics).or(self.interval),
            "failurecount" | "checkcount" => {
                self.failure_count = parse_number(entry, diagnostics, 1..=1000).or(self.failure_count)
            }
            "fallback" => self.fallback = Some(entry.clone()),
            "fallback6" => self.fallback6 = Some(entry.clone()),
            "fallbackcommand" => self.fallback_command = Some(entry.text().into()),
            "quiescent" => self.is_quiescent = parse_yes_no(entry, diagnostics).or(self.is_quiescent),
            "cleanstop" => {
                if parse_yes_no(entry, diagnostics) == Some(false) {
                    let diagnostic = warning("cleanstop", entry.span.clone(), "a stop always clears the IPVS table");
                    let reason =
                        "otherwise two directors would serve one address; connections continue on the next owner";
                    diagnostics.push(diagnostic.label("as with `cleanstop=yes`").help(reason));
                }
            }
            "emailalert" => {
                let diagnostic =
                    warning("emailalert", entry.span.clone(), "`emailalert` has no effect: no mail is sent");
                diagnostics.push(
                    diagnostic
                        .help("write `alert PROGRAM RECIPIENT` in ha.cf; it reports events of whole groups and nodes"),
                );
            }
            "emailalertfreq" | "emailalertstatus" | "smtp" => {}
            _ => return false,
        }
        true
    }
}

fn parse_timeout(entry: &Directive<'_>, diagnostics: &mut Diagnostics) -> Option<Duration> {
    let found = parse_duration(entry.text())
        .or_else(|| parse_duration(entry.first_word(diagnostics)))
        .map(|(duration, _)| duration);
    let valid =
        found.filter(|duration| *duration >= Duration::from_millis(10) && *duration <= Duration::from_secs(86_400));
    if valid.is_none() {
        let title = format!("`{}` is not a valid duration for `{}`", entry.value.text, entry.name);
        diagnostics.push(error("bad-time", entry.value.span(), title).help("write seconds: 3, 0.5 or 500ms"));
    }
    valid
}

/// Parses the value of `persistent`, which must be a whole number of seconds.
fn parse_persistence(entry: &Directive<'_>, diagnostics: &mut Diagnostics) -> Option<u32> {
    let found = parse_duration(entry.text())
        .or_else(|| parse_duration(entry.first_word(diagnostics)))
        .map(|(duration, _)| duration);
    let valid = found
        .filter(|duration| duration.subsec_nanos() == 0 && (1..=MAX_PERSISTENCE_SECS).contains(&duration.as_secs()));
    if valid.is_none() {
        let title = format!("`{}` is not a valid duration for `{}`", entry.value.text, entry.name);
        let help = format!("write seconds, 1 to {MAX_PERSISTENCE_SECS}; remove the line to disable persistence");
        diagnostics.push(error("bad-time", entry.value.span(), title).help(help));
    }
    valid.map(|duration| duration.as_secs() as u32)
}

fn parse_number(
    entry: &Directive<'_>,
    diagnostics: &mut Diagnostics,
    range: core::ops::RangeInclusive<u32>,
) -> Option<u32> {
    let found = entry.first_word(diagnostics).parse().ok().filter(|number| range.contains(number));
    if found.is_none() {
        let title = format!("`{}` is not a valid number for `{}`", entry.value.text, entry.name);
        let help = format!("write a number from {} to {}", range.start(), range.end());
        diagnostics.push(error("bad-number", entry.value.span(), title).help(help));
    }
    found
}

fn parse_yes_no(entry: &Directive<'_>, diagnostics: &mut Diagnostics) -> Option<bool> {
    let found = parse_boolean(entry.text());
    if found.is_none() {
        let title = format!("`{}` is neither yes nor no", entry.value.text);
        diagnostics.push(error("bad-value", entry.value.span(), title).help(format!("write: {}=yes", entry.name)));
    }
    found
}
