//! `stonith_host HOST TYPE NAME=VALUE...`, `stonith TYPE FILE` and `stonith disk DEVICE`: fence devices.

use super::fence_values::is_value_list;
use super::reader::{HaCfReader, Line};
use crate::characters::{find_invisible, report_unreadable};
use crate::fence_device::{FenceParam, OPEN_QUOTES_MESSAGE, ParsedDevice, device_type, fence_device, fence_program};
use crate::lex::{Word, span_of_words};
use crate::report::{error, warning};
use crate::{FenceDevice, FenceKind, FenceSettings, FileKind, quotes};
use alloc::borrow::ToOwned;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::Range;
use hearth_types::NodeName;

impl HaCfReader<'_> {
    /// Parses `stonith_host`. HOST is the node that can use the device, or `*` for all nodes. No diagnostic quotes a
    /// word that may be a password.
    pub(super) fn parse_stonith_host(&mut self, line: &Line<'_>) {
        let &Line { ref name, words, text: line, start, .. } = line;
        if report_unreadable(words, self.report) {
            return;
        }
        let [host, kind, params @ ..] = words else {
            let diagnostic =
                error("bad-stonith", span_of_words(words, name), "`stonith_host` needs a host, a type and parameters");
            let help =
                "write: stonith_host * fence_ipmilan ip=10.0.0.9 username=ADMIN password=... pcmk_host_list=NODE";
            return self.report.push(diagnostic.help(help));
        };

        let Some(program) = fence_program(self.environment, kind, self.report) else { return };
        let span = span_of_words(params, kind);
        let text = if params.is_empty() { "" } else { &line[span.start - start..span.end - start] };
        let list = match is_value_list(kind.text, program.1, text) {
            true => self.name_values((kind, &program.0), text, span),
            false => self.parse_named_values(params),
        };
        let Some(list) = list else { return };

        let last = &words[words.len() - 1];
        if line[last.span.end - start..].starts_with('#') {
            let diagnostic = warning("hash-in-value", last.span.clone(), "the value ends where `#` begins a comment");
            self.report.push(diagnostic.help("quote a value that contains `#`, or put a space before a comment"));
        }

        let user = (host.text != "*").then(|| NodeName::new(host.text));
        self.add_device(kind, program, (user, Some(host.span.clone())), list);
    }

    /// Parses `stonith`. Every node can use the device, and its parameters are in a file: one `NAME=VALUE` per line, or
    /// all values in the first line.
    pub(super) fn parse_stonith(&mut self, line: &Line<'_>) {
        let Line { name, words, .. } = line;
        let [kind, file] = words else {
            let diagnostic = error("bad-stonith", span_of_words(words, name), "`stonith` needs a type and a file");
            return self.report.push(diagnostic.help("write: stonith fence_ipmilan /etc/ha.d/stonith.cfg"));
        };
        if kind.text.eq_ignore_ascii_case("disk") {
            return self.parse_stonith_disk(kind, file);
        }

        let Some(program) = fence_program(self.environment, kind, self.report) else { return };
        let text = match self.environment.read_file(file.text) {
            Ok(text) => text,
            Err(reason) => {
                let diagnostic = error("no-stonith-file", file.span.clone(), format!("`{}`: {reason}", file.text));
                return self
                    .report
                    .push(diagnostic.help("the file must contain the device's parameters, one NAME=VALUE per line"));
            }
        };

        let (mut list, mut has_all_values): (Vec<FenceParam>, bool) = (Vec::new(), false);
        for (number, line) in text.lines().map(str::trim).enumerate() {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            // Do not quote the line, which may contain a password.
            let location = format!("line {} of `{}`", number + 1, file.text);
            let line_error = |reason: &str, help: &str| {
                error("bad-stonith", file.span.clone(), format!("{location} {reason}")).help(help.to_string())
            };

            if line.contains(char::REPLACEMENT_CHARACTER) || find_invisible(line).is_some() {
                let reason = "contains an invisible character, or is not valid UTF-8";
                return self.report.push(line_error(reason, "delete the line and retype it"));
            }
            if has_all_values {
                let title = format!("{location} has no effect: only the first list of values is read");
                self.report
                    .push(warning("no-effect", file.span.clone(), title).help("use `stonith_host` for each device"));
                break;
            }
            if list.is_empty() && is_value_list(kind.text, program.1, line) {
                let Some(values) = self.name_values((kind, &program.0), line, file.span.clone()) else { return };
                (list, has_all_values) = (values, true);
                continue;
            }

            let (key, value) = line.split_once('=').unwrap_or(("", ""));
            let (key, value) = (key.trim(), value.trim());
            if key.is_empty() || key.contains(char::is_whitespace) {
                return self.report.push(line_error("is not a parameter", "write one NAME=VALUE per line"));
            }
            let Some(value) = quotes::parse_quoted_value(value) else {
                return self
                    .report
                    .push(line_error(OPEN_QUOTES_MESSAGE, "write plain quotes around the whole value, or none"));
            };

            if line.contains(" #") && !line.ends_with(['"', '\'']) {
                let diagnostic = warning(
                    "hash-in-value",
                    file.span.clone(),
                    format!("{location}: `#` and the text after it are part of the value"),
                );
                self.report
                    .push(diagnostic.help("put a comment on its own line, or quote the value if the `#` is intended"));
            }
            list.push((key.to_owned(), value, file.span.clone()));
        }
        self.add_device(kind, program, (None, None), list);
    }

    /// Parses `stonith disk`, which fences by writing a poison pill to a shared disk. Its targets are the nodes of the
    /// cluster.
    fn parse_stonith_disk(&mut self, kind: &Word<'_>, path: &Word<'_>) {
        if !path.text.starts_with('/') {
            return self.report_bad_value(path, "write the path of the shared disk: stonith disk /dev/disk/by-id/...");
        }
        if self.file.fence_devices.iter().any(|parsed| parsed.device.kind == FenceKind::Disk) {
            let diagnostic = error("second-disk", path.span.clone(), "only one shared disk is supported");
            return self
                .report
                .push(diagnostic.help("remove the line; for a multipath disk, use its name in /dev/mapper"));
        }

        let device = FenceDevice {
            name: "disk".to_owned(),
            program: path.text.to_owned(),
            kind: FenceKind::Disk,
            user: None,
            barred: BTreeSet::new(),
            targets: BTreeMap::new(),
            stays_off: false,
            settings: FenceSettings::default(),
            params: Vec::new(),
        };

        let (type_span, targets_span) = (kind.span.clone(), path.span.clone());
        self.file.disk_span = Some(targets_span.clone());
        self.file.fence_devices.push(ParsedDevice {
            device,
            file: FileKind::HaCf,
            host_span: None,
            type_span,
            targets_span,
            queries_targets: false,
        });
    }

    fn add_device(
        &mut self,
        kind: &Word<'_>,
        program: (String, FenceKind),
        (user, host): (Option<NodeName>, Option<Range<usize>>),
        list: Vec<FenceParam>,
    ) {
        let same_type_count =
            self.file.fence_devices.iter().filter(|parsed| device_type(&parsed.device) == kind.text).count();
        let name =
            if same_type_count > 0 { format!("{}#{}", kind.text, same_type_count + 1) } else { kind.text.to_owned() };
        if let Some(mut parsed) = fence_device(kind, name, program, list, self.report) {
            (parsed.device.user, parsed.host_span) = (user, host);
            self.file.fence_devices.push(parsed);
        }
    }
}
