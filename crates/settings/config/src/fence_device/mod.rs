//! Builds a fence device from its type and parameters, for ha.cf and for resources.crm.

mod program;

use crate::address::explain_bad_ipv4;
use crate::lex::Word;
use crate::report::{Report, closest_match, error, note};
use crate::secret::{is_identifier, is_public_parameter};
use crate::{Diagnostic, FenceDevice, FenceKind, FenceSettings, FileKind, duration};
use alloc::borrow::ToOwned;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::Range;
use hearth_crm::{OptionContext, OptionLookup, OptionSupport};
use hearth_types::NodeName;
use program::controls_single_host;
pub(crate) use program::fence_program;

/// A fence device as parsed, before it is checked against the node list.
pub(crate) struct ParsedDevice {
    pub(crate) device: FenceDevice,
    /// The file that defines the device.
    pub(crate) file: FileKind,
    /// The span of the HOST field, if the line has one.
    pub(crate) host_span: Option<Range<usize>>,
    /// The span of the device type.
    pub(crate) type_span: Range<usize>,
    /// The span of the parameter that lists the device's targets.
    pub(crate) targets_span: Range<usize>,
    /// True if the device is also used for nodes that no host list names, provided that it confirms that it controls
    /// them.
    pub(crate) queries_targets: bool,
}

impl ParsedDevice {
    /// Adds `nodes` as targets if the device is queried for the nodes that it controls.
    pub(crate) fn add_unlisted_targets(&mut self, nodes: &[NodeName]) {
        for node in nodes.iter().filter(|_| self.queries_targets) {
            if !self.device.targets.contains_key(node) {
                self.device.targets.insert(node.clone(), String::new());
                self.device.settings.unlisted.insert(node.clone());
            }
        }
    }
}

/// The parameters that list the targets of a device, each with whether it is also passed to the program.
const TARGET_PARAMETERS: [(&str, bool); 4] =
    [("pcmk_host_map", false), ("pcmk_host_list", false), ("hostlist", true), ("hostname", true)];

/// The largest number of attempts that a `pcmk_*_retries` parameter may set.
const MAX_ATTEMPTS: u32 = 100;

/// The name, value and span of a `name=value` parameter.
pub(crate) type FenceParam = (String, String, Range<usize>);

pub(crate) const OPEN_QUOTES_MESSAGE: &str = "has quotes that do not enclose the whole value";

/// Returns the error for a parameter whose value begins with a quote but does not end with one.
pub(crate) fn open_quotes_error(key: &str, span: Range<usize>) -> Diagnostic {
    let subject = if is_identifier(key) { format!("`{key}`") } else { "this word".to_owned() };
    let diagnostic = error("open-quotes", span, format!("{subject} {OPEN_QUOTES_MESSAGE}"));
    diagnostic.help("write plain quotes around the whole value, or none")
}

/// Builds a fence device from its type and parameters, or returns `None` after reporting an error. The result is marked
/// as defined in ha.cf and usable by every node; callers override that where needed.
pub(crate) fn fence_device(
    kind: &Word<'_>,
    name: String,
    (program, convention): (String, FenceKind),
    list: Vec<FenceParam>,
    report: &mut Report,
) -> Option<ParsedDevice> {
    let mut device = FenceDevice {
        name,
        program,
        kind: convention,
        user: None,
        barred: BTreeSet::new(),
        targets: BTreeMap::new(),
        stays_off: false,
        settings: FenceSettings::default(),
        params: Vec::new(),
    };

    let mut targets_span = kind.span.clone();
    let (mut seen, mut host_check) = (BTreeSet::new(), None);
    for (key, value, span) in list {
        let key = normalize_key(&key, convention);
        let duplicate = || (format!("`{key}` is set twice"), "remove one of the two".to_owned());
        // Target lists may be repeated, and a trailing comma in them is harmless.
        let is_list = TARGET_PARAMETERS.iter().any(|(name, _)| *name == key);
        let problem =
            check_parameter(&key, &value).or_else(|| (!seen.insert(key.clone())).then(duplicate)).filter(|_| !is_list);
        if let Some((title, help)) = problem {
            report.push(error("bad-stonith", span, title).help(help));
            return None;
        }

        match key.as_str() {
            "action" | "pcmk_reboot_action" => match value.to_ascii_lowercase().as_str() {
                "off" => device.stays_off = true,
                "reboot" => device.stays_off = false,
                _ => {
                    let diagnostic = error("bad-stonith", span, format!("`{key}` must be `off` or `reboot`"));
                    report.push(diagnostic.help("off leaves a fenced node powered off; reboot is the default"));
                    return None;
                }
            },
            _ => {
                if key == "pcmk_host_check" {
                    host_check = Some(value.to_ascii_lowercase());
                }
                let target_parameter = TARGET_PARAMETERS.iter().find(|(name, _)| *name == key);
                if target_parameter.is_some() {
                    targets_span = span.clone();
                    device.targets.extend(parse_targets(&key, &value));
                } else if let Some(name) = key.strip_prefix("pcmk_") {
                    apply_pcmk_option(&mut device.settings, name, &value, span, report)?;
                    continue;
                }
                if target_parameter.is_none_or(|(_, is_passed_on)| *is_passed_on) {
                    device.params.push((key, value));
                }
            }
        }
    }

    // This plugin would otherwise compare its timeouts with Pacemaker's CIB, and fail without one.
    if kind.text == "external/sbd" && !seen.contains("timeout_bypass") {
        device.params.push(("timeout_bypass".into(), "yes".into()));
    }

    let queries_targets = should_query_targets(kind, &device, host_check.as_deref(), report)?;
    Some(ParsedDevice {
        device,
        file: FileKind::HaCf,
        host_span: None,
        type_span: kind.span.clone(),
        targets_span,
        queries_targets,
    })
}

/// Returns true if the device must be queried for the nodes that it controls, or `None` after reporting that its
/// targets cannot be determined.
fn should_query_targets(
    kind: &Word<'_>,
    device: &FenceDevice,
    host_check: Option<&str>,
    report: &mut Report,
) -> Option<bool> {
    let is_wanted = host_check.map_or(device.targets.is_empty(), |check| check != "static-list");
    let has_port = device.params.iter().any(|(name, _)| matches!(name.as_str(), "port" | "plug" | "nodename"));
    let is_fixed =
        has_port || controls_single_host(kind.text) || device.settings.host_argument.as_deref() == Some("none");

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

/// Returns the parameter name as the program expects it. Agents use lower case, while plugins may be case-sensitive.
fn normalize_key(key: &str, convention: FenceKind) -> String {
    let lowercase = key.to_ascii_lowercase();
    match lowercase.starts_with("pcmk") {
        true => lowercase.replace('-', "_"),
        false if convention == FenceKind::Agent || TARGET_PARAMETERS.iter().any(|(name, _)| *name == lowercase) => {
            lowercase
        }
        false => key.to_owned(),
    }
}

/// Returns the title and help of an error if a parameter has stray text that the program would treat as part of it.
fn check_parameter(key: &str, value: &str) -> Option<(String, String)> {
    if let Some(reason) =
        explain_bad_ipv4(value).filter(|_| matches!(key, "ip" | "ipaddr") && value.matches('.').count() == 3)
    {
        return Some((format!("`{key}` is not a valid address"), reason));
    }

    // Detects several parameters on one line of a file: `ip=10.0.0.9 password=x`.
    let mut further_params = value.split_whitespace().skip(1).filter_map(|word| word.split_once('='));
    if is_public_parameter(key) && further_params.any(|(name, _)| is_identifier(name)) {
        return Some((
            format!("the value of `{key}` contains another parameter"),
            "write one parameter per line".to_owned(),
        ));
    }

    let trimmed = key.trim_start_matches('-');
    if trimmed.len() < key.len() && is_identifier(trimmed) {
        return Some((format!("`{key}` begins with stray characters"), format!("write: {trimmed}=VALUE")));
    }

    // Only public values are checked, because a password may end with such a character.
    let separator =
        value.chars().last().filter(|separator| matches!(separator, ',' | ';') && is_public_parameter(key))?;
    Some((
        format!("`{key}` ends with `{separator}`"),
        "separate parameters with spaces only: NAME=VALUE NAME=VALUE".into(),
    ))
}

/// Applies the `pcmk_NAME` parameter, which controls how the program is called. Returns `None` after reporting an
/// error.
fn apply_pcmk_option(
    settings: &mut FenceSettings,
    name: &str,
    value: &str,
    span: Range<usize>,
    report: &mut Report,
) -> Option<()> {
    let option = format!("pcmk_{name}");
    let refusal = match OptionContext::Fence.lookup(&option, value) {
        OptionLookup::Found(row) => match row.support {
            OptionSupport::Obeyed { .. } => None,
            OptionSupport::Harmless { note: text } | OptionSupport::Ignored { note: text } => {
                report.push(note("no-effect", span, format!("`{option}` has no effect: {text}")));
                return Some(());
            }
            OptionSupport::Refused { remedy } => {
                Some(error("bad-stonith", span.clone(), format!("`{option}={value}` is not supported")).help(remedy))
            }
        },
        OptionLookup::InvalidValue { expected, .. } => {
            let title = format!("`{option}={value}` is invalid: expected {expected}");
            Some(error("bad-stonith", span.clone(), title).help("correct the value, or remove the parameter"))
        }
        OptionLookup::UnknownName => {
            let diagnostic = error("unsupported-stonith", span.clone(), format!("unknown parameter `{option}`"));
            let suggestion = closest_match(&option, OptionContext::Fence.rows().flat_map(|row| row.names).copied());
            let help = suggestion.map(|suggestion| format!("did you mean `{suggestion}`?"));
            Some(diagnostic.help(help.unwrap_or_else(|| "hearth-crm-options(7) lists the pcmk_ parameters".into())))
        }
    };
    if let Some(refusal) = refusal {
        report.push(refusal);
        return None;
    }

    let key = |action: &str| action.to_owned();
    let (problem, help) = match (name, name.rsplit_once('_')) {
        ("host_check" | "delay_base" | "delay_max", _) => return Some(()),
        ("host_argument", _) if !value.is_empty() => {
            settings.host_argument = Some(value.to_owned());
            return Some(());
        }
        (_, Some((action, "timeout"))) => match duration::parse(value).filter(|(time, _)| !time.is_zero()) {
            Some((time, _)) => {
                settings.timeouts.insert(key(action), time);
                return Some(());
            }
            None => ("must be a duration", "write 60s, or 60"),
        },
        (_, Some((action, "retries"))) => match value.parse() {
            Ok(tries @ 1..=MAX_ATTEMPTS) => {
                settings.tries.insert(key(action), tries);
                return Some(());
            }
            _ => ("must be a number of attempts", "write a number from 1 to 100"),
        },
        (_, Some((action, "action"))) if !value.is_empty() => {
            settings.action_names.insert(key(action), value.to_owned());
            return Some(());
        }
        _ => ("has no value", "write a value, or remove the parameter"),
    };
    report.push(error("bad-stonith", span, format!("`pcmk_{name}` {problem}")).help(help));
    None
}

/// Returns the device type, which is the name without any `#N` suffix.
pub(crate) fn device_type(device: &FenceDevice) -> &str {
    device.name.split('#').next().unwrap_or("")
}

/// Parses a target list (`b,c`) or a port map (`b:3;c:4`). The port is empty if none is given.
///
/// `b:3,4` is one node with two ports, which are passed to the program unchanged. `b:3,c:4` is two nodes.
fn parse_targets(key: &str, value: &str) -> Vec<(NodeName, String)> {
    let is_map = key == "pcmk_host_map";
    let mut targets: Vec<(NodeName, String)> = Vec::new();
    for word in value.split([';', ' ', '\t']).filter(|word| !word.is_empty()) {
        let mut in_port_list = false;
        for part in word.split(',').filter(|part| !part.is_empty()) {
            match (part.split_once([':', '=']).filter(|_| is_map), targets.last_mut().filter(|_| in_port_list)) {
                (Some((node, port)), _) => {
                    targets.push((NodeName::new(node), port.to_string()));
                    in_port_list = true;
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
            let targets = parse_targets("pcmk_host_map", value).into_iter();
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
    fn pcmk_options_are_applied_or_rejected() {
        let apply = |name: &str, value: &str| {
            let (mut settings, mut report) = (FenceSettings::default(), Report::new(FileKind::HaCf));
            apply_pcmk_option(&mut settings, name, value, 0..1, &mut report).map(|()| settings)
        };
        let off = apply("off_timeout", "90s").unwrap();
        assert_eq!(off.timeouts.get("off"), Some(&Duration::from_secs(90)));
        assert_eq!(apply("reboot_retries", "3").unwrap().tries.get("reboot"), Some(&3));
        assert_eq!(
            apply("monitor_action", "status").unwrap().action_names.get("monitor").map(String::as_str),
            Some("status")
        );
        assert_eq!(apply("host_argument", "uuid").unwrap().host_argument.as_deref(), Some("uuid"));
        for option in [("host_check", "static-list"), ("delay_max", "0"), ("off_action", "off")] {
            assert!(apply(option.0, option.1).unwrap().is_default(), "{option:?}");
        }
        for invalid in [
            ("off_timeout", "soon"),
            ("off_action", "diag"),
            ("off_retries", "0"),
            ("host_check", "sometimes"),
            ("x", "1"),
        ] {
            assert!(apply(invalid.0, invalid.1).is_none(), "{invalid:?}");
        }
    }
}
