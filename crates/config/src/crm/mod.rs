//! resources.crm, as crmsh prints it (`crm configure show`): fence devices here, what is to run in [`resources`]. What is of
//! Pacemaker and means the same here is taken, what is not is refused with its place; nothing is dropped without a word.

mod alert;
mod clones;
mod device_location;
mod extensions;
mod print;
mod resources;
mod scope;
mod shared;

use crate::ha_cf::{File, Param, WrittenDevice, fence_device, fence_program, open_quotes};
use crate::letters::unreadable;
use crate::lex::{Word, boolean};
use crate::report::{Report, error, nearest, note, refusal, warning};
use crate::secret::head;
use crate::{Environment, FenceDevice, FileKind, span};
use alloc::borrow::ToOwned;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
pub(crate) use extensions::has_extensions;
use extensions::{CHECK_AGENT, CHECK_PARAMETER};
use hearth_crm::{Context, Lookup, Support, definitions};
use hearth_model::{Model, Name};
use hearth_types::NodeName;
pub use print::to_crm;
pub use resources::placeholder_groups;
pub(crate) use resources::{resources, runs_something};
use scope::Models;
pub(crate) use shared::graph_source;
pub use shared::{crm_digest, other_device, with_devices_of, without_devices};

const PAIR: &str = "write NAME=VALUE without spaces around `=`, and quote a value that contains spaces";

struct Crm<'a> {
    environment: &'a dyn Environment,
    file: &'a mut File,
    report: &'a mut Report,
    /// Position of each device among those of all files, by its name.
    devices: BTreeMap<String, usize>,
    /// Devices of which something else was refused: what names one is right.
    refused: BTreeSet<String>,
    /// Devices that say themselves whether they leave a machine off.
    decided: BTreeSet<usize>,
    /// The file defines resources as well as devices.
    runs_something: bool,
}

/// Reads the file after ha.cf, so its devices follow those of the `stonith` lines. Returns the model of its resources.
pub(crate) fn parse(text: &str, environment: &dyn Environment, file: &mut File, report: &mut Report) -> Models {
    if let Some(at) = text.find('<').filter(|at| text[..*at].trim_start_matches('\u{feff}').trim().is_empty()) {
        let wrong = error("another-file", at..at + 1, "this is XML, and resources.crm must be in crm syntax");
        report.push(wrong.help("`hearth configure to-crm FILE` translates it"));
        return Models::default();
    }
    let all = definitions(text);
    let runs_something = all.iter().any(resources::runs);
    let models = scope::parse_models(text, &all, report);
    let (devices, decided, refused) = (BTreeMap::new(), BTreeSet::new(), BTreeSet::new());
    let mut crm = Crm { environment, file, report, devices, refused, decided, runs_something };
    let mut later = Vec::new();
    for definition in &all {
        let tokens = definition.tokens();
        let plain: Vec<Word<'_>> =
            tokens.iter().map(|token| Word { text: &token.text, span: token.at.clone() }).collect();
        if unreadable(&plain, crm.report) {
            continue;
        }
        if let Some(open) = definition.open_quote.map(|at| &tokens[at]) {
            crm.refused.extend(tokens.get(1).map(|id| id.text.clone()));
            crm.report.push(open_quotes(open.text.split_once('=').map_or("", |(key, _)| key), open.at.clone()));
            continue;
        }
        // Constraints may stand above what they name.
        if tokens[0].text.eq_ignore_ascii_case("primitive") { crm.primitive(&tokens) } else { later.push(tokens) }
    }
    for tokens in &later {
        crm.constraint(&models.resources, tokens);
    }
    for node in &models.resources.nodes {
        crm.is_node(&node.name, &node.name.text);
    }
    models
}

impl Crm<'_> {
    fn refuse(&mut self, code: &'static str, at: &Name, title: String, help: &str) {
        self.report.push(error(code, at.at.clone(), title).help(help));
    }

    /// Handles the parts of a definition that concern fence devices.
    fn constraint(&mut self, model: &Model, definition: &[Name]) {
        let (name, rest) = (&definition[0], &definition[1..]);
        let names_device = rest.get(1).is_some_and(|named| self.devices.contains_key(&named.text));
        match name.text.to_ascii_lowercase().as_str() {
            "location" if names_device => self.location(model, name, rest),
            "clone" if names_device => self.clone_of(name, rest),
            "alert" => self.alert(name, rest),
            "fencing_topology" => self.topology(name, rest),
            "property" => rest.iter().for_each(|token| self.property(token)),
            "node" => rest.iter().for_each(|token| self.needs_resources(Context::Node, token)),
            "rsc_defaults" => rest.iter().for_each(|token| self.needs_resources(Context::Clone, token)),
            "op_defaults" => rest.iter().for_each(|token| self.needs_resources(Context::OperationDefaults, token)),
            _ => {}
        }
    }

    /// Reports an option that would take effect if the file had resources. It never applies to those of haresources.
    fn needs_resources(&mut self, context: Context, token: &Name) {
        let Some((name, value)) = token.text.split_once('=').filter(|_| !self.runs_something) else { return };
        let is_obeyed =
            matches!(context.lookup(name, value), Lookup::Found(row) if matches!(row.support, Support::Obeyed { .. }));
        // An operator who turns on maintenance or standby relies on it.
        let complaint = match boolean(value).filter(|_| matches!(context, Context::Node | Context::Property)) {
            _ if !is_obeyed => return,
            Some(false) => return,
            Some(true) => error,
            None => warning,
        };
        let title = format!("`{name}` has no effect: it applies to the resources of this file, which has none");
        let help = "define a resource first; for haresources, use ha.cf, `hearth maintenance` or `hearth standby`";
        self.report.push(complaint("crm-elsewhere", token.at.clone(), title).help(help));
    }

    /// `primitive ID stonith:TYPE params NAME=VALUE... op ... meta ...`
    fn primitive(&mut self, definition: &[Name]) {
        let [name, id, class, rest @ ..] = definition else { return };
        let Some((_, kind)) = class.text.split_once(':').filter(|_| resources::is_device(&class.text)) else { return };
        if self.devices.contains_key(&id.text) || self.file.stonith.iter().any(|it| it.device.name == id.text) {
            let title = format!("the fence device `{}` is already defined", id.text);
            return self.refuse("duplicate-crm", id, title, "rename one of them");
        }
        self.refused.insert(id.text.clone());
        let Some((list, decided)) = self.sections(rest) else { return };
        let is_quoted = class.at.len() != class.text.len();
        let start = if is_quoted { class.at.start } else { class.at.end - kind.len() };
        let word = Word { text: kind, span: start..class.at.end };
        let Some(program) = fence_program(self.environment, &word, self.report) else { return };
        let Some(mut written) = fence_device(&word, id.text.clone(), program, list, self.report) else { return };
        written.add_unlisted(&self.file.resource_nodes());
        let position = self.file.stonith.len();
        self.devices.insert(id.text.clone(), position);
        self.refused.remove(&id.text);
        self.disable_if_stopped(&mut written.device, rest);
        if decided {
            self.decided.insert(position);
        }
        let (file, kind) = (FileKind::Crm, name.at.start..class.at.end);
        self.file.stonith.push(WrittenDevice { file, kind, ..written });
    }

    /// Bars every node from a device if `words` contain `target-role=Stopped`. The device stays configured, so that the cluster
    /// does not fall back to a failover without fencing.
    fn disable_if_stopped(&mut self, device: &mut FenceDevice, words: &[Name]) {
        let mut meta = words.iter().skip_while(|word| !word.text.eq_ignore_ascii_case("meta"));
        if let Some(word) = meta.find(|word| word.text.eq_ignore_ascii_case("target-role=Stopped")) {
            device.barred.extend(self.file.cluster.nodes.iter().cloned());
            let title = format!("the fence device `{}` is disabled, and no node will use it", device.name);
            self.report.push(
                warning("disabled-stonith", word.at.clone(), title)
                    .help("remove `target-role=Stopped` to enable the device"),
            );
        }
    }

    /// The parameters of a device, and whether `action` is among them; none: something else was refused.
    fn sections(&mut self, tokens: &[Name]) -> Option<(Vec<Param>, bool)> {
        let (mut list, mut section, mut operations) = (Vec::new(), String::from("params"), None);
        let mut tokens = tokens.iter();
        while let Some(token) = tokens.next() {
            let word = token.text.to_ascii_lowercase();
            if matches!(&*word, "params" | "meta" | "utilization" | "op" | "operations" | "op_params" | "op_meta") {
                if word == "op" {
                    operations.get_or_insert(token);
                    // Its action.
                    tokens.next();
                } else if word == "utilization" {
                    let title = "`utilization` has no effect: a fence device is not placed on a node";
                    self.report.push(note("no-effect", token.at.clone(), title));
                }
                section = word;
                continue;
            }
            let pair = token.text.split_once('=').filter(|(key, _)| !key.is_empty());
            match (section.as_str(), pair) {
                (_, Some((key, _))) if key.eq_ignore_ascii_case("$id") => {}
                ("params", Some((key, value))) => list.push((key.to_owned(), value.to_owned(), token.at.clone())),
                ("meta", Some((_, ""))) => {}
                ("meta", Some(_)) => {
                    if let Some((title, help)) = self.device_meta(token) {
                        self.refuse("unsupported-crm", token, title, help);
                        return None;
                    }
                }
                (_, Some(_)) => {}
                ("params" | "meta", None) => {
                    let (title, help) = match nearest(&token.text, ["params"].into_iter()) {
                        Some(_) => ("expected `params` here", "write: params"),
                        None => ("expected a parameter here", PAIR),
                    };
                    self.refuse("bad-stonith", token, title.to_owned(), help);
                    return None;
                }
                (_, None) => self.report.push(refusal(token.at.clone(), "this parameter has no value").help(PAIR)),
            }
        }
        if let Some(at) = operations {
            let title = "`op` has no effect on a fence device: each device is checked at startup and every hour, \
                within `timeout fence`";
            self.report.push(note("replaced", at.at.clone(), title));
        }
        let decided = list.iter().any(|(key, ..)| matches!(key.as_str(), "action" | "pcmk_reboot_action"));
        Some((list, decided))
    }

    /// Notes a harmless meta attribute of a device. Returns the title and help of the refusal for any other.
    fn device_meta(&mut self, token: &Name) -> Option<(String, &'static str)> {
        let (name, value) = token.text.split_once('=').unwrap_or((&token.text, ""));
        let remedy = match Context::FenceMeta.lookup(name, value) {
            Lookup::Found(row) => match row.support {
                Support::Refused { remedy } => remedy,
                Support::Harmless { note: text } | Support::Ignored { note: text } => {
                    self.report.push(note("no-effect", token.at.clone(), format!("`{name}` has no effect: {text}")));
                    return None;
                }
                Support::Obeyed { .. } => return None,
            },
            _ => "remove it, or write it under `params` if it is a parameter",
        };
        Some((format!("`{}` is not supported as a meta attribute of a fence device", head(&token.text)), remedy))
    }

    fn device(&mut self, named: &Name) -> Option<usize> {
        let known = self.devices.get(&named.text).copied();
        if known.is_none() && !self.refused.contains(&named.text) {
            let wrong = format!("there is no fence device `{}`", named.text);
            let wrong = error("crm-unknown-device", named.at.clone(), wrong);
            let wrong = wrong.help("write: primitive ID stonith:TYPE params ...");
            self.report.push(wrong.nearest(&named.text, self.devices.keys().map(String::as_str)));
        }
        known
    }

    fn is_node(&mut self, named: &Name, name: &str) -> bool {
        let nodes = &self.file.cluster.nodes;
        let known = nodes.contains(&NodeName::new(name));
        if !known && !self.report.counts("unknown-node") {
            let wrong = error("unknown-node", named.at.clone(), format!("no `node` line in ha.cf lists `{name}`"));
            let names = nodes.iter().map(NodeName::as_str);
            let all = names.clone().collect::<Vec<_>>().join(" ");
            self.report.push(wrong.help(format!("nodes are: {all}")).nearest(name, names));
        }
        known
    }

    /// A device that runs everywhere: so does each.
    fn clone_of(&mut self, at: &Name, rest: &[Name]) {
        let title = format!("`clone` has no effect: every node can already use `{}`", rest[1].text);
        self.report.push(note("replaced", at.at.clone(), title));
        for token in rest[2..].iter().filter(|token| !matches!(&*token.text, "meta" | "params")) {
            // The digest of a file in use must not change, so only the primitive can disable its device.
            let is_stopped = token.text.eq_ignore_ascii_case("target-role=Stopped");
            let misplaced = || {
                ("`target-role=` is not supported on the clone of a fence device".into(), "write it on the primitive")
            };
            if let Some((title, help)) = is_stopped.then(misplaced).or_else(|| self.device_meta(token)) {
                self.report.push(refusal(token.at.clone(), title).help(help));
            }
        }
    }

    /// The devices of one level, `DEVICE` or `DEVICE,DEVICE`, which must all work.
    fn level(&mut self, token: &Name) -> Option<Vec<usize>> {
        let mut level = Vec::new();
        let mut at = token.at.start;
        for name in token.text.split(',') {
            // Of a word in quotes only the whole is known to stand there.
            let span = if token.at.len() == token.text.len() { at..at + name.len() } else { token.at.clone() };
            at += name.len() + 1;
            if name.is_empty() {
                let title = format!("`{}`: a name is missing", token.text);
                self.refuse("bad-crm", token, title, "to require several devices, write DEVICE,DEVICE without spaces");
                return None;
            }
            let position = self.device(&Name { text: name.to_owned(), at: span })?;
            if level.contains(&position) {
                let title = format!("`{name}` appears twice in `{}`", token.text);
                self.refuse("bad-crm", token, title, "list each device once; each power supply needs its own device");
                return None;
            }
            level.push(position);
        }
        Some(level)
    }

    /// `fencing_topology NODE: LEVEL LEVEL ...`, or the levels alone for every machine.
    fn topology(&mut self, at: &Name, rest: &[Name]) {
        let mut target: Option<NodeName> = None;
        let mut order: BTreeMap<NodeName, Vec<Vec<usize>>> = BTreeMap::new();
        for token in rest {
            if token.text.starts_with("pattern:") || token.text.starts_with("attr:") {
                let title = "fencing levels for a pattern or node attribute are not supported".to_owned();
                return self.refuse(
                    "unsupported-crm",
                    token,
                    title,
                    "name each node: fencing_topology NODE: DEVICE ...",
                );
            }
            if let Some(name) = token.text.strip_suffix(':') {
                // Levels may remain for a machine that has left the cluster, if the devices still list it.
                let is_listed = self.file.stonith.iter().any(|it| it.device.targets.contains_key(&NodeName::new(name)));
                if !is_listed && !self.is_node(token, name) {
                    return;
                }
                target = Some(NodeName::new(name));
                continue;
            }
            let Some(level) = self.level(token) else { return };
            let devices = || level.iter().map(|position| &self.file.stonith[*position].device);
            let covered = devices().flat_map(|device| device.targets.keys().cloned());
            let nodes: BTreeSet<NodeName> = target.clone().map_or_else(|| covered.collect(), |node| [node].into());
            let missing = devices().find_map(|device| {
                let node = nodes.iter().find(|node| !device.targets.contains_key(*node))?;
                Some(format!("`{}` is not configured to fence `{node}`", device.name))
            });
            if let Some(title) = missing {
                return self.refuse("no-target", token, title, "add the node to the device's pcmk_host_list");
            }
            nodes.into_iter().for_each(|node| order.entry(node).or_default().push(level.clone()));
        }
        if order.is_empty() {
            let help = "write: fencing_topology NODE: DEVICE DEVICE,DEVICE";
            return self.refuse("bad-crm", at, "`fencing_topology` names no device".to_owned(), help);
        }
        self.file.cluster.fencing.topology.extend(order);
    }

    /// Applies a fencing property. The reader of the resources has reported unknown, invalid and harmless properties.
    fn property(&mut self, token: &Name) {
        let Some((name, value)) = token.text.split_once('=') else { return };
        let Lookup::Found(row) = Context::Property.lookup(name, value) else { return };
        match (row.names[0], row.support) {
            ("stonith-enabled", _) if boolean(value) == Some(false) && !self.devices.is_empty() => {
                let title = format!("`{name}=false` conflicts with the configured fence devices");
                self.refuse("unsupported-crm", token, title, "remove the devices, or the property");
            }
            ("no-quorum-policy", _) if value.eq_ignore_ascii_case("ignore") && self.file.cluster.nodes.len() > 2 => {
                let title = format!("`{name}={value}` is ignored: nodes without a majority stop their resources");
                self.report.push(warning("no-effect", token.at.clone(), title).help("remove the property"));
            }
            ("stonith-action", Support::Obeyed { .. }) => self.all_stay_off(token),
            ("stonith-timeout", _) => self.timeout(token, &value.to_ascii_lowercase()),
            _ => self.needs_resources(Context::Property, token),
        }
    }

    fn all_stay_off(&mut self, at: &Name) {
        for position in self.devices.values().filter(|position| !self.decided.contains(position)) {
            let device: &mut FenceDevice = &mut self.file.stonith[*position].device;
            device.stays_off = true;
        }
        if self.file.stonith.iter().any(|written| written.file == FileKind::HaCf && !written.device.stays_off) {
            let title = "this property has no effect on the fence devices of ha.cf";
            self.report.push(note("no-effect", at.at.clone(), title).help("write action=off on their lines"));
        }
    }

    fn timeout(&mut self, at: &Name, text: &str) {
        match span::parse(text).filter(|(value, _)| !value.is_zero()) {
            Some(_) if self.file.fence_timeout => {
                let title = "this timeout is already set by `timeout fence` in ha.cf".to_owned();
                self.refuse("two-timeouts", at, title, "remove one of the two");
            }
            Some((value, _)) => (self.file.cluster.fencing.timeout, self.file.stonith_timeout) = (value, true),
            None => self.refuse("bad-time", at, format!("`{text}` is not a valid duration"), "write 20s"),
        }
    }
}
