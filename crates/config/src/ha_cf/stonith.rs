//! `stonith_host HOST TYPE NAME=VALUE...`, `stonith TYPE FILE` and `stonith disk DEVICE`: fence devices.

use super::fence_type::{controls_one_machine, fence_program};
use super::{Reader, no_address};
use crate::letters::{invisible, unreadable};
use crate::lex::{Word, whole};
use crate::report::{Report, error, nearest, note, warning};
use crate::secret::{is_identifier, is_open};
use crate::span;
use crate::{Complaint, FenceDevice, FenceKind, FenceSettings, FileKind, quotes};
use alloc::borrow::ToOwned;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::Range;
use hearth_crm::{Context, Lookup, Support};
use hearth_types::NodeName;

/// A device as it is written, before nodes are known.
pub(crate) struct WrittenDevice {
    pub(crate) device: FenceDevice,
    /// Which file it stands in.
    pub(crate) file: FileKind,
    /// Where the line's HOST stands; none: the line has none.
    pub(crate) host: Option<Range<usize>>,
    /// Where its type stands.
    pub(crate) kind: Range<usize>,
    /// Where what names its machines stands.
    pub(crate) targets: Range<usize>,
    /// The device is also used for the nodes that no host list names, if it confirms that it controls them.
    pub(crate) is_asked: bool,
}

impl WrittenDevice {
    /// Makes each of these nodes a target of a device that is asked about its nodes.
    pub(crate) fn add_unlisted(&mut self, nodes: &[NodeName]) {
        for node in nodes.iter().filter(|_| self.is_asked) {
            if !self.device.targets.contains_key(node) {
                self.device.targets.insert(node.clone(), String::new());
                self.device.settings.unlisted.insert(node.clone());
            }
        }
    }
}

/// Parameters that name the machines of a device, and whether the program is told them too.
const TARGETS: [(&str, bool); 4] =
    [("pcmk_host_map", false), ("pcmk_host_list", false), ("hostlist", true), ("hostname", true)];

/// As often as anybody tried an action.
const TRIES_MAX: u32 = 100;

/// One `name=value` and where it stands.
pub(crate) type Param = (String, String, Range<usize>);

impl Reader<'_> {
    /// `stonith_host`: HOST is the machine that can use the device, `*` for all of them. No complaint repeats a word of it that
    /// may be a password.
    pub(super) fn stonith_host(&mut self, name: &Word<'_>, words: &[Word<'_>], line: &str, start: usize) {
        if unreadable(words, self.report) {
            return;
        }
        let [host, kind, params @ ..] = words else {
            let wrong = error("bad-stonith", whole(words, name), "`stonith_host` needs a host, a type and parameters");
            let help =
                "write: stonith_host * fence_ipmilan ip=10.0.0.9 username=ADMIN password=... pcmk_host_list=NODE";
            return self.report.push(wrong.help(help));
        };
        let Some(program) = fence_program(self.environment, kind, self.report) else { return };
        let mut list: Vec<Param> = Vec::new();
        for word in params {
            let Some((key, value)) = word.text.split_once('=').filter(|(key, _)| !key.is_empty()) else {
                let help = "write NAME=VALUE without spaces around `=`, and quote a value that contains spaces; `man \
                    TYPE` and `TYPE -o metadata` list the names";
                return self
                    .report
                    .push(error("bad-stonith", word.span.clone(), "expected a parameter here").help(help));
            };
            let Some(value) = quotes::unquoted(value) else {
                return self.report.push(open_quotes(key, word.span.clone()));
            };
            list.push((key.to_owned(), value, word.span.clone()));
        }
        let last = &words[words.len() - 1];
        if line[last.span.end - start..].starts_with('#') {
            let told = warning("hash-in-value", last.span.clone(), "the value ends where `#` begins a comment");
            self.report.push(told.help("quote a value that contains `#`, or put a space before a comment"));
        }
        let user = (host.text != "*").then(|| NodeName::new(host.text));
        self.device(kind, program, (user, Some(host.span.clone())), list);
    }

    /// `stonith`: every machine can use the device; its parameters stand in a file, a line each.
    pub(super) fn stonith(&mut self, name: &Word<'_>, words: &[Word<'_>]) {
        let [kind, file] = words else {
            let wrong = error("bad-stonith", whole(words, name), "`stonith` needs a type and a file");
            return self.report.push(wrong.help("write: stonith fence_ipmilan /etc/ha.d/stonith.cfg"));
        };
        if kind.text.eq_ignore_ascii_case("disk") {
            return self.shared_disk(kind, file);
        }
        let Some(program) = fence_program(self.environment, kind, self.report) else { return };
        let text = match self.environment.text(file.text) {
            Ok(text) => text,
            Err(why) => {
                let wrong = error("no-stonith-file", file.span.clone(), format!("`{}`: {why}", file.text));
                return self
                    .report
                    .push(wrong.help("the file must contain the device's parameters, one NAME=VALUE per line"));
            }
        };
        let mut list: Vec<Param> = Vec::new();
        for (number, line) in text.lines().map(str::trim).enumerate() {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            // Not the line itself: it may hold a password.
            let place = format!("line {} of `{}`", number + 1, file.text);
            let wrong = |why: &str, help: &str| {
                error("bad-stonith", file.span.clone(), format!("{place} {why}")).help(help.to_string())
            };
            let (key, value) = line.split_once('=').unwrap_or(("", ""));
            let (key, value) = (key.trim(), value.trim());
            if key.is_empty() || key.contains(char::is_whitespace) {
                return self.report.push(wrong("is not a parameter", "write one NAME=VALUE per line"));
            }
            if line.contains(char::REPLACEMENT_CHARACTER) || invisible(line).is_some() {
                let why = "contains an invisible character, or is not valid UTF-8";
                return self.report.push(wrong(why, "delete the line and retype it"));
            }
            let Some(value) = quotes::unquoted(value) else {
                return self.report.push(wrong(OPEN_QUOTES, "write plain quotes around the whole value, or none"));
            };
            if line.contains(" #") && !line.ends_with(['"', '\'']) {
                let told = warning(
                    "hash-in-value",
                    file.span.clone(),
                    format!("{place}: `#` and the text after it are part of the value"),
                );
                self.report.push(told.help("put a comment on its own line, or quote the value if the `#` is intended"));
            }
            list.push((key.to_owned(), value, file.span.clone()));
        }
        self.device(kind, program, (None, None), list);
    }

    /// `stonith disk`: a poison pill on a disk that all machines share. Its machines are those of the cluster.
    fn shared_disk(&mut self, kind: &Word<'_>, path: &Word<'_>) {
        if !path.text.starts_with('/') {
            return self.bad(path, "write the path of the shared disk: stonith disk /dev/disk/by-id/...");
        }
        if self.file.stonith.iter().any(|written| written.device.kind == FenceKind::Disk) {
            let wrong = error("second-disk", path.span.clone(), "only one shared disk is supported");
            return self.report.push(wrong.help("remove the line; for a multipath disk, use its name in /dev/mapper"));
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
        let (kind, targets) = (kind.span.clone(), path.span.clone());
        self.file.disk = Some(targets.clone());
        self.file.stonith.push(WrittenDevice {
            device,
            file: FileKind::HaCf,
            host: None,
            kind,
            targets,
            is_asked: false,
        });
    }

    fn device(
        &mut self,
        kind: &Word<'_>,
        program: (String, FenceKind),
        (user, host): (Option<NodeName>, Option<Range<usize>>),
        list: Vec<Param>,
    ) {
        let same = self.file.stonith.iter().filter(|written| of_type(&written.device) == kind.text).count();
        let name = if same > 0 { format!("{}#{}", kind.text, same + 1) } else { kind.text.to_owned() };
        if let Some(mut written) = fence_device(kind, name, program, list, self.report) {
            (written.device.user, written.host) = (user, host);
            self.file.stonith.push(written);
        }
    }
}

const OPEN_QUOTES: &str = "has quotes that do not enclose the whole value";

/// The complaint about a parameter whose value begins with a quote and does not end with it.
pub(crate) fn open_quotes(key: &str, span: Range<usize>) -> Complaint {
    let what = if is_identifier(key) { format!("`{key}`") } else { "this word".to_owned() };
    let wrong = error("open-quotes", span, format!("{what} {OPEN_QUOTES}"));
    wrong.help("write plain quotes around the whole value, or none")
}

/// Returns a device of ha.cf that every node can use, or `None` after reporting an error.
pub(crate) fn fence_device(
    kind: &Word<'_>,
    name: String,
    (program, way): (String, FenceKind),
    list: Vec<Param>,
    report: &mut Report,
) -> Option<WrittenDevice> {
    let mut device = FenceDevice {
        name,
        program,
        kind: way,
        user: None,
        barred: BTreeSet::new(),
        targets: BTreeMap::new(),
        stays_off: false,
        settings: FenceSettings::default(),
        params: Vec::new(),
    };
    let mut targets = kind.span.clone();
    let (mut seen, mut host_check) = (BTreeSet::new(), None);
    for (key, value, span) in list {
        let key = written_as(&key, way);
        let twice = || (format!("`{key}` is set twice"), "remove one of the two".to_owned());
        // Lists of machines add up, and a comma at their end is none of a name.
        let is_list = TARGETS.iter().any(|(name, _)| *name == key);
        let wrong = no_param(&key, &value).or_else(|| (!seen.insert(key.clone())).then(twice)).filter(|_| !is_list);
        if let Some((title, help)) = wrong {
            report.push(error("bad-stonith", span, title).help(help));
            return None;
        }
        match key.as_str() {
            "action" | "pcmk_reboot_action" => match value.to_ascii_lowercase().as_str() {
                "off" => device.stays_off = true,
                "reboot" => device.stays_off = false,
                _ => {
                    let wrong = error("bad-stonith", span, format!("`{key}` must be `off` or `reboot`"));
                    report.push(wrong.help("off leaves a fenced node powered off; reboot is the default"));
                    return None;
                }
            },
            _ => {
                if key == "pcmk_host_check" {
                    host_check = Some(value.to_ascii_lowercase());
                }
                let names = TARGETS.iter().find(|(name, _)| *name == key);
                if names.is_some() {
                    targets = span.clone();
                    device.targets.extend(targets_of(&key, &value));
                } else if let Some(name) = key.strip_prefix("pcmk_") {
                    settle(&mut device.settings, name, &value, span, report)?;
                    continue;
                }
                if names.is_none_or(|(_, told)| *told) {
                    device.params.push((key, value));
                }
            }
        }
    }
    // This plugin would otherwise compare its timeouts with Pacemaker's CIB, and fail without one.
    if kind.text == "external/sbd" && !seen.contains("timeout_bypass") {
        device.params.push(("timeout_bypass".into(), "yes".into()));
    }
    let is_asked = is_asked(kind, &device, host_check.as_deref(), report)?;
    Some(WrittenDevice { device, file: FileKind::HaCf, host: None, kind: kind.span.clone(), targets, is_asked })
}

/// Returns true if a device is asked which nodes it controls, or `None` after reporting that its nodes cannot be known.
fn is_asked(kind: &Word<'_>, device: &FenceDevice, host_check: Option<&str>, report: &mut Report) -> Option<bool> {
    let is_wanted = host_check.map_or(device.targets.is_empty(), |check| check != "static-list");
    let has_port = device.params.iter().any(|(name, _)| matches!(name.as_str(), "port" | "plug" | "nodename"));
    let is_fixed = has_port || controls_one_machine(kind.text) || device.settings.argument.as_deref() == Some("none");
    let (span, name) = (kind.span.clone(), kind.text);
    if is_wanted && !is_fixed {
        let title = format!(
            "Hearth will ask the fence device `{name}` which nodes it controls; \
             the device must use the node names of ha.cf"
        );
        report.push(note("asked-stonith", span, title).help("verify this with `hearth fence test NODE`"));
    } else if device.targets.is_empty() {
        let title = format!("`{name}` does not specify which nodes it can fence");
        let help = "add pcmk_host_list=NODE,NODE, or pcmk_host_map=NODE:PORT;NODE:PORT";
        report.push(error("no-target", span, title).help(help));
        return None;
    } else if is_wanted {
        let title = format!("`pcmk_host_check` has no effect: this `{name}` always controls the same machine");
        report.push(note("no-effect", span, title));
    }
    Some(is_wanted && !is_fixed)
}

/// The name of a parameter as programs know it. Agents have small letters, plugins may have others.
fn written_as(key: &str, way: FenceKind) -> String {
    let low = key.to_ascii_lowercase();
    match low.starts_with("pcmk") {
        true => low.replace('-', "_"),
        false if way == FenceKind::Agent || TARGETS.iter().any(|(name, _)| *name == low) => low,
        false => key.to_owned(),
    }
}

/// What people write around a parameter, and a program would take as a part of it.
fn no_param(key: &str, value: &str) -> Option<(String, String)> {
    if let Some(why) = no_address(value).filter(|_| matches!(key, "ip" | "ipaddr") && value.matches('.').count() == 3) {
        return Some((format!("`{key}` is not a valid address"), why));
    }
    // `ip=10.0.0.9 password=x` in one line of a file.
    let mut more = value.split_whitespace().skip(1).filter_map(|word| word.split_once('='));
    if is_open(key) && more.any(|(name, _)| is_identifier(name)) {
        return Some((
            format!("the value of `{key}` contains another parameter"),
            "write one parameter per line".to_owned(),
        ));
    }
    let bare = key.trim_start_matches('-');
    if bare.len() < key.len() && is_identifier(bare) {
        return Some((format!("`{key}` begins with stray characters"), format!("write: {bare}=VALUE")));
    }
    // Of a password it may be the last letter.
    let sign = value.chars().last().filter(|sign| matches!(sign, ',' | ';') && is_open(key))?;
    Some((format!("`{key}` ends with `{sign}`"), "separate parameters with spaces only: NAME=VALUE NAME=VALUE".into()))
}

/// What `pcmk_NAME` says of how the program is spoken to; none: it is refused.
fn settle(
    settings: &mut FenceSettings,
    name: &str,
    value: &str,
    span: Range<usize>,
    report: &mut Report,
) -> Option<()> {
    let option = format!("pcmk_{name}");
    let refusal = match Context::Fence.lookup(&option, value) {
        Lookup::Found(row) => match row.support {
            Support::Obeyed { .. } => None,
            Support::Harmless { note: text } | Support::Ignored { note: text } => {
                report.push(note("no-effect", span, format!("`{option}` has no effect: {text}")));
                return Some(());
            }
            Support::Refused { remedy } => {
                Some(error("bad-stonith", span.clone(), format!("`{option}={value}` is not supported")).help(remedy))
            }
        },
        Lookup::InvalidValue { expected, .. } => {
            let title = format!("`{option}={value}` is invalid: expected {expected}");
            Some(error("bad-stonith", span.clone(), title).help("correct the value, or remove the parameter"))
        }
        Lookup::UnknownName => {
            let wrong = error("unsupported-stonith", span.clone(), format!("unknown parameter `{option}`"));
            let meant = nearest(&option, Context::Fence.rows().flat_map(|row| row.names).copied());
            let help = meant.map(|meant| format!("did you mean `{meant}`?"));
            Some(wrong.help(help.unwrap_or_else(|| "hearth-crm-options(7) lists the pcmk_ parameters".into())))
        }
    };
    if let Some(refusal) = refusal {
        report.push(refusal);
        return None;
    }
    let key = |action: &str| action.to_owned();
    let (what, help) = match (name, name.rsplit_once('_')) {
        ("host_check", _) => return Some(()),
        ("host_argument", _) if !value.is_empty() => {
            settings.argument = Some(value.to_owned());
            return Some(());
        }
        (_, Some((action, "timeout"))) => match span::parse(value).filter(|(time, _)| !time.is_zero()) {
            Some((time, _)) => {
                settings.timeouts.insert(key(action), time);
                return Some(());
            }
            None => ("must be a duration", "write 60s, or 60"),
        },
        (_, Some((action, "retries"))) => match value.parse() {
            Ok(tries @ 1..=TRIES_MAX) => {
                settings.tries.insert(key(action), tries);
                return Some(());
            }
            _ => ("must be a number of attempts", "write a number from 1 to 100"),
        },
        (_, Some((action, "action"))) if !value.is_empty() => {
            settings.words.insert(key(action), value.to_owned());
            return Some(());
        }
        _ => ("has no value", "write a value, or remove the parameter"),
    };
    report.push(error("bad-stonith", span, format!("`pcmk_{name}` {what}")).help(help));
    None
}

/// The type in a name that may have a number behind it.
fn of_type(device: &FenceDevice) -> &str {
    device.name.split('#').next().unwrap_or("")
}

/// `b,c` or `b:3;c:4`; the port of a machine is empty where nothing is said. `b:3,4` are two ports of one machine, which the
/// program takes as they are, and `b:3,c:4` two machines.
fn targets_of(key: &str, value: &str) -> Vec<(NodeName, String)> {
    let is_map = key == "pcmk_host_map";
    let mut targets: Vec<(NodeName, String)> = Vec::new();
    for word in value.split([';', ' ', '\t']).filter(|word| !word.is_empty()) {
        let mut goes_on = false;
        for part in word.split(',').filter(|part| !part.is_empty()) {
            match (part.split_once([':', '=']).filter(|_| is_map), targets.last_mut().filter(|_| goes_on)) {
                (Some((node, port)), _) => {
                    targets.push((NodeName::new(node), port.to_string()));
                    goes_on = true;
                }
                (None, Some((_, ports))) => {
                    ports.push(',');
                    ports.push_str(part);
                }
                (None, None) => targets.push((NodeName::new(part), String::new())),
            }
        }
    }
    targets
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::time::Duration;

    #[test]
    fn ports_are_read_as_pacemaker_writes_them() {
        let read = |value: &str| -> Vec<(String, String)> {
            let targets = targets_of("pcmk_host_map", value).into_iter();
            targets.map(|(node, port)| (node.to_string(), port)).collect()
        };
        let two = |a: &str, b: &str| [("a".to_owned(), a.to_owned()), ("b".to_owned(), b.to_owned())];
        for (value, ports) in [
            ("a:1;b:2", two("1", "2")),
            ("a=1 b=2;", two("1", "2")),
            ("a:1,b:2", two("1", "2")),
            ("a:1,3;b:2", two("1,3", "2")),
        ] {
            assert_eq!(read(value), ports, "{value}");
        }
    }

    #[test]
    fn settings_are_followed_or_refused() {
        let settled = |name: &str, value: &str| {
            let (mut settings, mut report) = (FenceSettings::default(), Report::new(FileKind::HaCf));
            settle(&mut settings, name, value, 0..1, &mut report).map(|()| settings)
        };
        let off = settled("off_timeout", "90s").unwrap();
        assert_eq!(off.timeouts.get("off"), Some(&Duration::from_secs(90)));
        assert_eq!(settled("reboot_retries", "3").unwrap().tries.get("reboot"), Some(&3));
        assert_eq!(
            settled("monitor_action", "status").unwrap().words.get("monitor").map(String::as_str),
            Some("status")
        );
        assert_eq!(settled("host_argument", "uuid").unwrap().argument.as_deref(), Some("uuid"));
        for usual in [("host_check", "static-list"), ("delay_max", "5"), ("off_action", "off")] {
            assert!(settled(usual.0, usual.1).unwrap().is_usual(), "{usual:?}");
        }
        for wrong in [
            ("off_timeout", "soon"),
            ("off_action", "diag"),
            ("off_retries", "0"),
            ("host_check", "sometimes"),
            ("x", "1"),
        ] {
            assert!(settled(wrong.0, wrong.1).is_none(), "{wrong:?}");
        }
    }
}
