//! The parser for resources.crm, in the syntax that `crm configure show` prints.
//!
//! This module reads fence devices, and [`resources`] reads the resources. Pacemaker features that mean the same in
//! Hearth are accepted, and all others are reported with their location. Nothing is dropped silently.

mod alert;
mod clones;
mod device_location;
mod extensions;
mod operations;
mod print;
mod resources;
mod scope;
mod shared;

use crate::characters::report_unreadable;
use crate::fence_device::{FenceParam, ParsedDevice, fence_device, fence_program, open_quotes_error};
use crate::ha_cf::HaCf;
use crate::lex::{Word, parse_boolean};
use crate::report::{Report, blocking_warning, closest_match, error, note, warning};
use crate::secret::without_value;
use crate::{Environment, FenceDevice, FileKind, crm_definitions, duration};
use alloc::borrow::ToOwned;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use extensions::{CHECK_AGENT, CHECK_PARAMETER};
use hearth_crm::{OptionContext, OptionLookup, OptionSupport, split_definitions};
use hearth_model::{Model, Name};
use hearth_types::NodeName;
pub use print::to_crm;
pub use resources::placeholder_groups;
pub(crate) use resources::{add_resources, haresources_agent_name};
use scope::CrmModels;
pub(crate) use shared::graph_source;
pub use shared::{crm_digest, find_changed_device, with_devices_of, without_devices};

const PARAMETER_HELP: &str = "write NAME=VALUE without spaces around `=`, and quote a value that contains spaces";

/// Reads the fence devices, fencing levels and alerts of resources.crm into the settings from ha.cf.
struct DeviceReader<'a> {
    environment: &'a dyn Environment,
    file: &'a mut HaCf,
    report: &'a mut Report,
    /// The index of each device among the devices of all files, by name.
    devices: BTreeMap<String, usize>,
    /// The devices whose definition was rejected. References to them are not reported as unknown.
    rejected_devices: BTreeSet<String>,
    /// The devices that set their own action (`off` or `reboot`).
    with_explicit_action: BTreeSet<usize>,
    /// True if the file defines resources as well as devices.
    has_resources: bool,
}

/// Parses resources.crm, and returns the models of its resources. It must be called after ha.cf has been parsed, so
/// that its fence devices follow those of the `stonith` lines.
pub(crate) fn parse(text: &str, environment: &dyn Environment, file: &mut HaCf, report: &mut Report) -> CrmModels {
    if let Some(at) = text.find('<').filter(|at| text[..*at].trim().is_empty()) {
        let diagnostic = error("another-file", at..at + 1, "this is XML, and resources.crm must be in crm syntax");
        report.push(diagnostic.help("`hearth configure to-crm FILE` translates it"));
        return CrmModels::default();
    }

    let parsed = split_definitions(text);
    let has_resources = parsed.iter().any(crm_definitions::is_resource);
    let models = scope::parse_models(text, &parsed, report);
    let (devices, with_explicit_action, rejected_devices) = (BTreeMap::new(), BTreeSet::new(), BTreeSet::new());
    let mut crm =
        DeviceReader { environment, file, report, devices, rejected_devices, with_explicit_action, has_resources };

    let mut deferred = Vec::new();
    for definition in &parsed {
        let tokens = definition.located_tokens();
        let words: Vec<Word<'_>> =
            tokens.iter().map(|token| Word { text: &token.text, span: token.range.clone() }).collect();
        if report_unreadable(&words, crm.report) {
            continue;
        }
        if let Some(open) = definition.open_quote.map(|at| &tokens[at]) {
            crm.rejected_devices.extend(tokens.get(1).map(|id| id.text.clone()));
            crm.report
                .push(open_quotes_error(open.text.split_once('=').map_or("", |(key, _)| key), open.range.clone()));
            continue;
        }
        // A constraint may precede the primitives that it names.
        if tokens[0].text.eq_ignore_ascii_case("primitive") {
            crm.read_primitive(&tokens)
        } else {
            deferred.push(tokens)
        }
    }

    for tokens in &deferred {
        crm.read_device_settings(&models.resources, tokens);
    }
    for node in &models.resources.nodes {
        crm.check_node(&node.name, &node.name.text);
    }
    models
}

impl DeviceReader<'_> {
    fn report_error(&mut self, code: &'static str, at: &Name, title: String, help: &str) {
        self.report.push(error(code, at.range.clone(), title).help(help));
    }

    /// Handles the parts of a definition that concern fence devices.
    fn read_device_settings(&mut self, model: &Model, definition: &[Name]) {
        let (name, rest) = (&definition[0], &definition[1..]);
        let names_device = rest.get(1).is_some_and(|name_token| self.devices.contains_key(&name_token.text));
        match name.text.to_ascii_lowercase().as_str() {
            "location" if names_device => self.read_location(model, name, rest),
            "clone" if names_device => self.clone_of_device(name, rest),
            "alert" => self.read_alert(name, rest),
            "fencing_topology" => self.read_topology(name, rest),
            "property" => rest.iter().for_each(|token| self.read_property(token)),
            "node" => rest.iter().for_each(|token| self.report_if_no_resources(OptionContext::Node, token)),
            "rsc_defaults" => rest.iter().for_each(|token| self.report_if_no_resources(OptionContext::Clone, token)),
            "op_defaults" => {
                rest.iter().for_each(|token| self.report_if_no_resources(OptionContext::OperationDefaults, token))
            }
            _ => {}
        }
    }

    /// Reports an option that would take effect if the file had resources. It never applies to those of haresources.
    fn report_if_no_resources(&mut self, context: OptionContext, token: &Name) {
        let Some((name, value)) = token.text.split_once('=').filter(|_| !self.has_resources) else { return };
        let is_obeyed = matches!(context.lookup(name, value), OptionLookup::Found(row) if matches!(row.support, OptionSupport::Obeyed { .. }));
        // An operator who turns on maintenance or standby relies on it.
        let make_diagnostic =
            match parse_boolean(value).filter(|_| matches!(context, OptionContext::Node | OptionContext::Property)) {
                _ if !is_obeyed => return,
                Some(false) => return,
                Some(true) => error,
                None => warning,
            };

        let title = format!("`{name}` has no effect: it applies to the resources of this file, which has none");
        let help = "define a resource first; for haresources, use ha.cf, `hearth maintenance` or `hearth move`";
        self.report.push(make_diagnostic("crm-elsewhere", token.range.clone(), title).help(help));
    }

    /// Parses `primitive ID stonith:TYPE params NAME=VALUE... op ... meta ...`.
    fn read_primitive(&mut self, definition: &[Name]) {
        let [name, id, class, rest @ ..] = definition else { return };
        let Some((_, kind)) = class.text.split_once(':').filter(|_| crm_definitions::is_device(&class.text)) else {
            return;
        };
        if self.devices.contains_key(&id.text)
            || self.file.fence_devices.iter().any(|written| written.device.name == id.text)
        {
            let title = format!("the fence device `{}` is already defined", id.text);
            return self.report_error("duplicate-crm", id, title, "rename one of them");
        }

        self.rejected_devices.insert(id.text.clone());
        let Some((params, has_action)) = self.parse_sections(rest) else { return };
        let is_quoted = class.range.len() != class.text.len();
        let start = if is_quoted { class.range.start } else { class.range.end - kind.len() };
        let word = Word { text: kind, span: start..class.range.end };
        let Some(program) = fence_program(self.environment, &word, self.report) else { return };
        let Some(mut written) = fence_device(&word, id.text.clone(), program, params, self.report) else { return };

        written.add_unlisted_targets(&self.file.resource_nodes());
        let position = self.file.fence_devices.len();
        self.devices.insert(id.text.clone(), position);
        self.rejected_devices.remove(&id.text);
        self.disable_if_stopped(&mut written.device, rest);
        if has_action {
            self.with_explicit_action.insert(position);
        }

        let (file, type_span) = (FileKind::Crm, name.range.start..class.range.end);
        self.file.fence_devices.push(ParsedDevice { file, type_span, ..written });
    }

    /// Bars every node from a device if `words` contain `target-role=Stopped`. The device stays configured, so that the cluster
    /// does not fall back to a failover without fencing.
    fn disable_if_stopped(&mut self, device: &mut FenceDevice, words: &[Name]) {
        let mut meta = words.iter().skip_while(|word| !word.text.eq_ignore_ascii_case("meta"));
        if let Some(word) = meta.find(|word| word.text.eq_ignore_ascii_case("target-role=Stopped")) {
            device.barred.extend(self.file.cluster.nodes.iter().cloned());
            let title = format!("the fence device `{}` is disabled, and no node will use it", device.name);
            self.report.push(
                warning("disabled-stonith", word.range.clone(), title)
                    .help("remove `target-role=Stopped` to enable the device"),
            );
        }
    }

    /// Returns the parameters of a device, and whether they set its action. Returns `None` after reporting an error.
    fn parse_sections(&mut self, tokens: &[Name]) -> Option<(Vec<FenceParam>, bool)> {
        let (mut params, mut section, mut operations) = (Vec::new(), String::from("params"), None);
        let mut tokens = tokens.iter();
        while let Some(token) = tokens.next() {
            let word = token.text.to_ascii_lowercase();
            if matches!(&*word, "params" | "meta" | "utilization" | "op" | "operations" | "op_params" | "op_meta") {
                if word == "op" {
                    operations.get_or_insert(token);
                    // Skip the name of the operation.
                    tokens.next();
                } else if word == "utilization" {
                    let title = "`utilization` has no effect: a fence device is not placed on a node";
                    self.report.push(note("no-effect", token.range.clone(), title));
                }
                section = word;
                continue;
            }

            let pair = token.text.split_once('=').filter(|(key, _)| !key.is_empty());
            match (section.as_str(), pair) {
                (_, Some((key, _))) if key.eq_ignore_ascii_case("$id") => {}
                ("params", Some((key, value))) => params.push((key.to_owned(), value.to_owned(), token.range.clone())),
                ("meta", Some((_, ""))) => {}
                ("meta", Some(_)) => {
                    if let Some((title, help)) = self.check_device_meta(token) {
                        self.report_error("unsupported-crm", token, title, help);
                        return None;
                    }
                }
                (_, Some(_)) => {}
                ("params" | "meta", None) => {
                    let (title, help) = match closest_match(&token.text, ["params"].into_iter()) {
                        Some(_) => ("expected `params` here", "write: params"),
                        None => ("expected a parameter here", PARAMETER_HELP),
                    };
                    self.report_error("bad-stonith", token, title.to_owned(), help);
                    return None;
                }
                (_, None) => self
                    .report
                    .push(blocking_warning(token.range.clone(), "this parameter has no value").help(PARAMETER_HELP)),
            }
        }

        if let Some(at) = operations {
            let title = "`op` has no effect on a fence device: each device is checked at startup and every hour, \
                within `timeout fence`";
            self.report.push(note("replaced", at.range.clone(), title));
        }
        let has_action = params.iter().any(|(key, ..)| matches!(key.as_str(), "action" | "pcmk_reboot_action"));
        Some((params, has_action))
    }

    /// Notes a harmless meta attribute of a device. Returns the title and help of the refusal for any other.
    fn check_device_meta(&mut self, token: &Name) -> Option<(String, &'static str)> {
        let (name, value) = token.text.split_once('=').unwrap_or((&token.text, ""));
        let remedy = match OptionContext::FenceMeta.lookup(name, value) {
            OptionLookup::Found(row) => match row.support {
                OptionSupport::Refused { remedy } => remedy,
                OptionSupport::Harmless { note: text } | OptionSupport::Ignored { note: text } => {
                    self.report.push(note("no-effect", token.range.clone(), format!("`{name}` has no effect: {text}")));
                    return None;
                }
                OptionSupport::Obeyed { .. } => return None,
            },
            _ => "remove it, or write it under `params` if it is a parameter",
        };
        Some((
            format!("`{}` is not supported as a meta attribute of a fence device", without_value(&token.text)),
            remedy,
        ))
    }

    fn find_device(&mut self, name_token: &Name) -> Option<usize> {
        let position = self.devices.get(&name_token.text).copied();
        if position.is_none() && !self.rejected_devices.contains(&name_token.text) {
            let title = format!("there is no fence device `{}`", name_token.text);
            let diagnostic = error("crm-unknown-device", name_token.range.clone(), title);
            let diagnostic = diagnostic.help("write: primitive ID stonith:TYPE params ...");
            self.report.push(diagnostic.suggest_closest(&name_token.text, self.devices.keys().map(String::as_str)));
        }
        position
    }

    fn check_node(&mut self, name_token: &Name, name: &str) -> bool {
        let nodes = &self.file.cluster.nodes;
        let is_known = nodes.contains(&NodeName::new(name));
        if !is_known && !self.report.count_if_suppressed("unknown-node") {
            let diagnostic =
                error("unknown-node", name_token.range.clone(), format!("no `node` line in ha.cf lists `{name}`"));
            let names = nodes.iter().map(NodeName::as_str);
            let listed = names.clone().collect::<Vec<_>>().join(" ");
            self.report.push(diagnostic.help(format!("nodes are: {listed}")).suggest_closest(name, names));
        }
        is_known
    }

    /// Handles the clone of a fence device. It has no effect, because every node can already use every device.
    fn clone_of_device(&mut self, at: &Name, rest: &[Name]) {
        let title = format!("`clone` has no effect: every node can already use `{}`", rest[1].text);
        self.report.push(note("replaced", at.range.clone(), title));
        for token in rest[2..].iter().filter(|token| !matches!(&*token.text, "meta" | "params")) {
            // Only the primitive can disable a fence device. Accepting the attribute on the clone would change the
            // digest of files that are already in use.
            let is_stopped = token.text.eq_ignore_ascii_case("target-role=Stopped");
            let misplaced = || {
                ("`target-role=` is not supported on the clone of a fence device".into(), "write it on the primitive")
            };
            if let Some((title, help)) = is_stopped.then(misplaced).or_else(|| self.check_device_meta(token)) {
                self.report.push(blocking_warning(token.range.clone(), title).help(help));
            }
        }
    }

    /// Parses one fencing level, `DEVICE` or `DEVICE,DEVICE`. All devices of a level must succeed.
    fn parse_level(&mut self, token: &Name) -> Option<Vec<usize>> {
        let mut level = Vec::new();
        let mut at = token.range.start;
        for name in token.text.split(',') {
            // In a quoted token, the offsets of the parts are unknown, so use the whole span.
            let span = if token.range.len() == token.text.len() { at..at + name.len() } else { token.range.clone() };
            at += name.len() + 1;
            if name.is_empty() {
                let title = format!("`{}`: a name is missing", token.text);
                self.report_error(
                    "bad-crm",
                    token,
                    title,
                    "to require several devices, write DEVICE,DEVICE without spaces",
                );
                return None;
            }
            let position = self.find_device(&Name { text: name.to_owned(), range: span })?;
            if level.contains(&position) {
                let title = format!("`{name}` appears twice in `{}`", token.text);
                self.report_error(
                    "bad-crm",
                    token,
                    title,
                    "list each device once; each power supply needs its own device",
                );
                return None;
            }
            level.push(position);
        }
        Some(level)
    }

    /// Parses `fencing_topology NODE: LEVEL LEVEL ...`. Levels without a node apply to every node.
    fn read_topology(&mut self, at: &Name, rest: &[Name]) {
        let mut target: Option<NodeName> = None;
        let mut topology: BTreeMap<NodeName, Vec<Vec<usize>>> = BTreeMap::new();
        for token in rest {
            if token.text.starts_with("pattern:") || token.text.starts_with("attr:") {
                let title = "fencing levels for a pattern or node attribute are not supported".to_owned();
                return self.report_error(
                    "unsupported-crm",
                    token,
                    title,
                    "name each node: fencing_topology NODE: DEVICE ...",
                );
            }

            if let Some(name) = token.text.strip_suffix(':') {
                // Levels may remain for a node that has left the cluster, if the devices still list it.
                let is_listed = self
                    .file
                    .fence_devices
                    .iter()
                    .any(|written| written.device.targets.contains_key(&NodeName::new(name)));
                if !is_listed && !self.check_node(token, name) {
                    return;
                }
                target = Some(NodeName::new(name));
                continue;
            }

            let Some(level) = self.parse_level(token) else { return };
            let devices = || level.iter().map(|position| &self.file.fence_devices[*position].device);
            let covered = devices().flat_map(|device| device.targets.keys().cloned());
            let nodes: BTreeSet<NodeName> = target.clone().map_or_else(|| covered.collect(), |node| [node].into());
            let missing = devices().find_map(|device| {
                let node = nodes.iter().find(|node| !device.targets.contains_key(*node))?;
                Some(format!("`{}` is not configured to fence `{node}`", device.name))
            });
            if let Some(title) = missing {
                return self.report_error("no-target", token, title, "add the node to the device's pcmk_host_list");
            }
            nodes.into_iter().for_each(|node| topology.entry(node).or_default().push(level.clone()));
        }

        if topology.is_empty() {
            let help = "write: fencing_topology NODE: DEVICE DEVICE,DEVICE";
            return self.report_error("bad-crm", at, "`fencing_topology` names no device".to_owned(), help);
        }
        self.file.cluster.fencing.topology.extend(topology);
    }

    /// Applies a fencing property. The reader of the resources has reported unknown, invalid and harmless properties.
    fn read_property(&mut self, token: &Name) {
        let Some((name, value)) = token.text.split_once('=') else { return };
        let OptionLookup::Found(row) = OptionContext::Property.lookup(name, value) else { return };
        match (row.names[0], row.support) {
            ("stonith-enabled", _) if parse_boolean(value) == Some(false) && !self.devices.is_empty() => {
                let title = format!("`{name}=false` conflicts with the configured fence devices");
                self.report_error("unsupported-crm", token, title, "remove the devices, or the property");
            }
            ("stonith-enabled", _) if parse_boolean(value) == Some(true) && self.file.fence_devices.is_empty() => {
                let title = format!("`{name}={value}` has no effect, because no fence device is configured");
                let help = "configure one; until then, groups that hold data wait for `hearth node confirm-off` after a \
                    failure, unless ha.cf has `unfenced_takeover yes`";
                self.report.push(warning("no-effect", token.range.clone(), title).help(help));
            }
            ("no-quorum-policy", _) if value.eq_ignore_ascii_case("ignore") && self.file.cluster.nodes.len() > 2 => {
                let title = format!("`{name}={value}` is ignored: nodes without a majority stop their resources");
                self.report.push(warning("no-effect", token.range.clone(), title).help("remove the property"));
            }
            ("stonith-action", OptionSupport::Obeyed { .. }) => self.keep_fenced_nodes_off(token),
            ("priority-fencing-delay", OptionSupport::Obeyed { .. }) => {
                self.file.cluster.fencing.prefers_owner =
                    duration::parse(value).is_some_and(|(delay, _)| !delay.is_zero())
            }
            ("stonith-timeout", _) => self.read_fence_timeout(token, &value.to_ascii_lowercase()),
            _ => self.report_if_no_resources(OptionContext::Property, token),
        }
    }

    /// Applies `stonith-action=off` to the devices of this file that set no action themselves.
    fn keep_fenced_nodes_off(&mut self, at: &Name) {
        for position in self.devices.values().filter(|position| !self.with_explicit_action.contains(position)) {
            let device: &mut FenceDevice = &mut self.file.fence_devices[*position].device;
            device.stays_off = true;
        }
        if self.file.fence_devices.iter().any(|written| written.file == FileKind::HaCf && !written.device.stays_off) {
            let title = "this property has no effect on the fence devices of ha.cf";
            self.report.push(note("no-effect", at.range.clone(), title).help("write action=off on their lines"));
        }
    }

    fn read_fence_timeout(&mut self, at: &Name, text: &str) {
        match duration::parse(text).filter(|(value, _)| !value.is_zero()) {
            Some(_) if self.file.has_fence_timeout => {
                let title = "this timeout is already set by `timeout fence` in ha.cf".to_owned();
                self.report_error("two-timeouts", at, title, "remove one of the two");
            }
            Some((value, _)) => (self.file.cluster.fencing.timeout, self.file.has_stonith_timeout) = (value, true),
            None => self.report_error("bad-time", at, format!("`{text}` is not a valid duration"), "write 20s"),
        }
    }
}
