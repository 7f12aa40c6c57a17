//! The parser for ha.cf, which has one directive per line.

mod alert;
mod directives;
mod fence_values;
mod heartbeat_paths;
mod legacy;
mod mistakes;
mod reader;
mod rules;
mod stonith;
mod times;
mod values;

use crate::characters::{report_lookalikes, report_unreadable, to_ascii_lookalikes};
use crate::lex::{Word, line_and_column, lines, strip_comment, words};
use crate::name::separator_error;
use crate::report::{Report, error, warning};
use crate::secret::without_value;
use crate::{Environment, Sources, failure, quotes, tuning};
pub(crate) use alert::MAX_ALERT_RECEIVERS;
use alloc::borrow::ToOwned;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;
use core::ops::Range;
pub(crate) use directives::{DIRECTIVES, canonical_directive, find_directive};
pub(crate) use heartbeat_paths::{min_serial_keepalive, slowest_serial_line};
use hearth_types::NodeName;
pub(crate) use reader::HaCf;
use reader::{HaCfReader, Line};
pub(crate) use rules::{Directive, Scope};

/// Parses ha.cf. Invalid lines are reported and skipped.
pub(crate) fn parse(sources: &Sources, environment: &dyn Environment, report: &mut Report) -> HaCf {
    let host = sources.nodeinfo.clone().unwrap_or_else(|| environment.host_name());
    let file = HaCf::new(NodeName::new(host.trim()), sources.nodeinfo.is_some());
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
            find_directive(&to_ascii_lookalikes(written.text)).is_some_and(|directive| !directive.is_free_form);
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

        let Some(directive) = reader.parse_directive_name(written, &line_words[1..]) else { continue };
        let name = Word { text: directive.name, span: written.span.clone() };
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

        let is_repeated = directive.is_repeatable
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

        if directive.has_quoted_values {
            let values = &quotes::split_quoted_words(line, start)[1..];
            (directive.parse)(&mut reader, &Line { name, words: values, list: values, text: line, start });
            continue;
        }
        if reader.rejects_quotes(directive, &line_words[1..]) {
            continue;
        }

        let comma_words = words(strip_comment(line), start, true);
        let list = if comma_words.first().is_some_and(|word| word.text == written.text) {
            &comma_words[1..]
        } else {
            &line_words[1..]
        };
        reader.apply_directive(directive, &Line { name, words: &line_words[1..], list, text: line, start });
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

impl HaCfReader<'_> {
    /// Returns the directive that begins a line, or `None` after reporting an error.
    fn parse_directive_name(&mut self, written: &Word<'_>, rest: &[Word<'_>]) -> Option<&'static Directive> {
        let span = written.span.clone();
        let in_device = core::mem::take(&mut self.in_device);
        if let Some(directive) = find_directive(written.text) {
            self.in_device = matches!(directive.name, "stonith_host" | "env");
            match rest.first().filter(|word| word.text.starts_with('=') || matches!(word.text, ":" | ":=")) {
                Some(separator) => self.report.push(separator_error(directive.name, separator.span.clone())),
                None => return Some(directive),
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
        let mut diagnostic = diagnostic
            .label("no such directive")
            .suggest_closest(written.text, DIRECTIVES.iter().map(|directive| directive.name));
        diagnostic.help.get_or_insert_with(|| "remove the line; ha.cf(5) lists the directives".to_owned());
        self.report.push(diagnostic);
        None
    }

    /// Splits a directive from its value if the space is missing: `deadtime10`, `bcasteth0`, `logfile/var/log/ha`.
    fn split_glued_directive<'a>(&self, written: &'a str) -> Option<(&'static str, &'a str)> {
        let lowercase = written.to_ascii_lowercase();
        let prefixes = DIRECTIVES.iter().map(|directive| directive.name).filter(|name| lowercase.starts_with(name));
        let name = prefixes.max_by_key(|name| name.len())?;
        let value = written.get(name.len()..)?;
        let is_value = value.starts_with(|c: char| c.is_ascii_digit() || c == '/');
        (is_value || self.environment.interface(value).is_some()).then_some((name, value))
    }

    /// Reports a quoted value, because ha.cf does not support quotes, and returns true if the line is rejected.
    ///
    /// In a free-form value, Heartbeat treated quotes as ordinary characters. They still are, with a warning.
    fn rejects_quotes(&mut self, directive: &Directive, rest: &[Word<'_>]) -> bool {
        let name = directive.name;
        if matches!(name, "node" | "witness" | "env") {
            return false;
        }
        let Some((word, unquoted)) =
            rest.iter().find_map(|word| quotes::strip_quotes(word.text).map(|unquoted| (word, unquoted)))
        else {
            return false;
        };

        let (code, span) = ("quoted", word.span.clone());
        let accepted = directive.is_free_form && name != "stonith";
        let diagnostic = match accepted {
            true => warning(code, span, format!("the quotes are part of the value of `{name}`")),
            false => error(code, span, format!("the value of `{name}` must not be quoted")),
        };
        let diagnostic = diagnostic.help(format!("write: {unquoted}"));
        self.report.push(if unquoted.is_empty() { diagnostic } else { diagnostic.fix(unquoted) });
        !accepted
    }

    /// Checks the number of values, and calls the directive's parser.
    fn apply_directive(&mut self, directive: &Directive, line: &Line<'_>) {
        let name = directive.name;
        if line.list.is_empty() {
            let diagnostic = error("empty-value", line.name.span.clone(), format!("`{name}` has no value"));
            return self.report.push(diagnostic.help("add a value, or remove the line"));
        }

        let values = if name.contains("file") { line.words } else { line.list };
        if let Some(extra) = values.get(1).filter(|_| directive.is_single_valued) {
            let diagnostic = error("extra-word", extra.span.clone(), format!("`{name}` takes one value"));
            return self.report.push(diagnostic.label("one too many").help("remove it, or put a # before it"));
        }
        (directive.parse)(self, line);
    }
}
