//! What is to run by resources.crm, as groups of the record, and what is wished for their places.

use super::clones::{copies, numbered};
use super::extensions;
use crate::haresources::{Nodes, Param, Reader};
use crate::lex::Word;
use crate::report::{Report, error, warning};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use hearth_crm::{Definition, definitions};
use hearth_model::{Agent, Constraint, Meta, Model, Name, Operation, Primitive, Role, Unit, Wish};
use hearth_types::{AgentClass, GroupSpec, NodeName, OnStopFail, OpTimeouts, ResourceKind, ResourceSpec};

/// The monitor interval of a placeholder that has no `op monitor`.
const PLACEHOLDER_MONITOR: Duration = Duration::from_secs(10);

/// Complaints of agents.
const AGENTS: [&str; 2] = ["unknown-script", "foreign-resource"];

/// Whether a file has anything to run beside fence devices.
pub(crate) fn runs_something(text: &str) -> bool {
    definitions(text).iter().any(runs)
}

fn is_primitive(definition: &Definition) -> bool {
    definition.words[0].eq_ignore_ascii_case("primitive")
}

pub(super) fn runs(definition: &Definition) -> bool {
    is_primitive(definition) && definition.words.get(2).is_some_and(|class| !is_device(class))
}

pub(super) fn is_device(class: &str) -> bool {
    class.get(..8).is_some_and(|begin| begin.eq_ignore_ascii_case("stonith:"))
}

/// Definitions of fence devices, and what names one: another reader has a word on them.
pub(super) struct Devices {
    names: BTreeSet<String>,
}

impl Devices {
    pub(super) fn of(all: &[Definition]) -> Devices {
        let devices = all.iter().filter(|it| is_primitive(it) && it.words.get(2).is_some_and(|class| is_device(class)));
        Devices { names: devices.map(|device| device.words[1].clone()).collect() }
    }

    pub(super) fn are_meant(&self, Definition { words, .. }: &Definition) -> bool {
        let named = |at: usize| words.get(at).is_some_and(|word| self.names.contains(word));
        match words[0].to_ascii_lowercase().as_str() {
            "primitive" => named(1),
            "location" | "clone" => named(2),
            "fencing_topology" => true,
            _ => false,
        }
    }
}

/// Adds the groups of resources.crm to those of haresources.
pub(crate) fn resources(
    text: &str,
    model: &Model,
    nodes: Nodes<'_>,
    reader: &mut Reader<'_>,
    groups: &mut Vec<GroupSpec>,
) {
    let all: Vec<Vec<Name>> = definitions(text).iter().map(Definition::tokens).collect();
    // All nodes must derive the same resources whatever their version, so `default-action-timeout` is only in the model.
    let timeout = model.operations.timeout.filter(|_| model.properties.action_timeout.is_none());
    let operations = Operation { timeout, ..model.operations.clone() };
    let beyond = hearth_crm::beyond_hearthd(model);
    for beyond in &beyond {
        let complaint = if beyond.is_refused { error } else { warning };
        let complaint = complaint("not-yet", beyond.at.clone(), &beyond.title);
        reader.report.push(if beyond.help.is_empty() { complaint } else { complaint.help(beyond.help) });
    }
    unknown_nodes(model, nodes, reader.report);
    extensions::check_defaults(model, reader);
    let beside = groups.clone();
    let by_id: BTreeMap<usize, &[Name]> =
        all.iter().filter_map(|words| Some((words.get(1)?.at.start, words.as_slice()))).collect();
    for unit in &model.units {
        let meta = unit.meta(&model.defaults);
        let clone = unit.clone.as_ref().map(|_| &meta);
        let build = |member: &Primitive| {
            let tokens = by_id.get(&member.id.at.start).copied().unwrap_or_default();
            spec(member, tokens, clone, &operations, reader)
        };
        // Collected first, so that one refused member does not hide the errors of the next.
        let specs: Vec<Option<ResourceSpec>> = unit.running(&model.defaults).iter().map(build).collect();
        let Some(specs) = specs.into_iter().collect::<Option<Vec<_>>>() else { continue };
        if unit.has_numbered_instances(&model.defaults) && !specs.iter().all(ResourceSpec::is_ocf) {
            let title =
                format!("`{}` cannot run twice on a node: only an OCF agent tells instances apart", unit.id().text);
            reader.report.push(error("not-yet", unit.id().at.clone(), title).help("remove clone-node-max"));
        }
        stands_in_both(unit, &specs, &beside, reader.report);
        extensions::add(unit, &specs, reader);
        add_groups(unit, &meta, specs, &operations, nodes, groups);
    }
    point_at_agents(&all, reader.report);
}

fn add_groups(
    unit: &Unit,
    meta: &Meta,
    specs: Vec<ResourceSpec>,
    defaults: &Operation,
    nodes: Nodes<'_>,
    groups: &mut Vec<GroupSpec>,
) {
    match &unit.clone {
        None => groups.push(GroupSpec { id: unit.id().text.as_str().into(), preferred: Vec::new(), resources: specs }),
        // Roles and notifications name an instance by its node. The file is refused if it asks for them and for more instances.
        Some(_) if unit.has_numbered_instances(meta) && meta.promotable != Some(true) => {
            numbered(unit, meta, &specs, nodes, groups);
        }
        Some(_) => copies(unit, meta, &specs, defaults, nodes, groups),
    }
}

/// Returns the groups of a model as if every primitive had an OCF agent that accepts its parameters. This lets a file that
/// hearthd refuses be simulated.
pub fn placeholder_groups(model: &Model, nodes: &[NodeName]) -> Vec<GroupSpec> {
    let placeholder = |member: &Primitive| ResourceSpec {
        id: member.id.text.as_str().into(),
        class: AgentClass::Heartbeat,
        agent: "ocf:heartbeat:Dummy".into(),
        args: Vec::new(),
        kind: ResourceKind::Script,
        owns: [member.id.text.clone()].into(),
        timeouts: OpTimeouts::default(),
        monitor: period(member, false).or(Some(PLACEHOLDER_MONITOR)),
        on_stop_fail: OnStopFail::Block,
        wire_check: false,
    };
    let (nodes, mut groups) = (Nodes { all: nodes, witnesses: &[] }, Vec::new());
    for unit in &model.units {
        let specs = unit.running(&model.defaults).iter().map(placeholder).collect();
        add_groups(unit, &unit.meta(&model.defaults), specs, &model.operations, nodes, &mut groups);
    }
    groups
}

/// Complaints of an agent carry the place of its resource: they are to point at the agent.
fn point_at_agents(all: &[Vec<Name>], report: &mut Report) {
    for complaint in report.complaints.iter_mut().filter(|it| AGENTS.contains(&it.code)) {
        let is_it = |words: &&Vec<Name>| words.len() > 2 && Some(&words[1].at) == complaint.span.as_ref();
        if let Some(words) = all.iter().find(is_it) {
            complaint.span = Some(words[2].at.clone());
        }
    }
}

/// R-TAKE-9: what haresources has is not to be run by this file, too.
fn stands_in_both(unit: &Unit, specs: &[ResourceSpec], beside: &[GroupSpec], report: &mut Report) {
    for (spec, member) in specs.iter().zip(&unit.members) {
        let same = |other: &&ResourceSpec| other.id == spec.id || !other.owns.is_disjoint(&spec.owns);
        let Some(other) = beside.iter().flat_map(|group| &group.resources).find(same) else { continue };
        let title = format!("`{}` is already defined in haresources, as `{}`", member.id.text, other.id);
        report.push(error("owned-twice", member.id.at.clone(), title).help("remove one of the two"));
    }
}

/// A location for a machine that does not exist wishes nothing.
fn unknown_nodes(model: &Model, nodes: Nodes<'_>, report: &mut Report) {
    let names: BTreeSet<&str> = model.units.iter().flat_map(Unit::names).map(|name| name.text.as_str()).collect();
    for constraint in &model.constraints {
        let Constraint::Location(location) = constraint else { continue };
        // Those of fence devices are read elsewhere.
        if !location.of.iter().any(|of| names.contains(of.text.as_str())) {
            continue;
        }
        for wish in &location.wishes {
            let Wish::Node(_, name) = wish else { continue };
            if nodes.all.contains(&NodeName::new(&name.text)) || report.counts("no-node") {
                continue;
            }
            let title = format!("`{}` is not a node in ha.cf", name.text);
            let told = warning("no-node", name.at.clone(), title).label("this constraint has no effect");
            report.push(told.nearest(&name.text, nodes.all.iter().map(NodeName::as_str)));
        }
    }
}

/// The agent as haresources names it.
fn name_of(agent: &Agent) -> String {
    match agent.class.as_str() {
        "ocf" => format!("ocf:{}:{}", agent.provider, agent.name),
        "systemd" => format!("systemd:{}", agent.name),
        _ => agent.name.clone(),
    }
}

/// Builds the resource of a primitive. `tokens` is its definition, and `clone` the meta attributes of the clone around it.
fn spec(
    member: &Primitive,
    tokens: &[Name],
    clone: Option<&Meta>,
    defaults: &Operation,
    reader: &mut Reader<'_>,
) -> Option<ResourceSpec> {
    let word = Word { text: &member.id.text, span: member.id.at.clone() };
    let spans: BTreeMap<&str, _> = tokens.iter().rev().map(|token| (token.text.as_str(), &token.at)).collect();
    let param = |text: String| {
        // A parameter from a template is not among the tokens.
        let span = spans.get(text.as_str()).map_or(&word.span, |span| *span).clone();
        Param { text, span }
    };
    let params: Vec<Param> = member.params.iter().map(|(name, value)| param(format!("{name}={value}"))).collect();
    let mut spec = match name_of(&member.agent).as_str() {
        extensions::CHECK_AGENT => extensions::service_check(member, clone.is_some(), reader)?,
        path if path.starts_with('/') => {
            let help = "link the script into /etc/init.d on every node, and write `lsb:NAME`";
            reader.report.push(
                error("no-resource", word.span, format!("`{path}`: an agent cannot be given by its path")).help(help),
            );
            return None;
        }
        agent => reader.build(&word, agent, "", &params, clone)?,
    };
    if spec.class == AgentClass::Native {
        warn_of_monitor_depth(tokens, reader.report);
    }
    spec.timeouts = timeouts(member, defaults, spec.timeouts, ["start", "stop"]);
    let halves = member.operations.iter().filter(|it| matches!(&*it.action, "migrate_to" | "migrate_from"));
    spec.timeouts.migrate = halves.filter_map(|half| half.timeout).max();
    spec.monitor = period(member, false).or(spec.monitor);
    Some(spec)
}

/// Warns about `op monitor OCF_CHECK_LEVEL=N` on a native resource, whose monitor has only one depth.
fn warn_of_monitor_depth(tokens: &[Name], report: &mut Report) {
    for token in tokens.iter().skip_while(|token| token.text != "op") {
        let Some((name @ ("OCF_CHECK_LEVEL" | "depth"), level)) = token.text.split_once('=') else { continue };
        if level.parse::<u32>().is_ok_and(|level| level > 0) {
            let title = format!("`{name}` has no effect: the native agent has only one kind of monitor");
            let help =
                format!("to run the real agent and its deeper monitor, write OCF_CHECK_LEVEL={level} under `params`");
            report.push(warning("ignored-parameter", token.at.clone(), title).help(help));
        }
    }
}

pub(super) fn timeouts(
    member: &Primitive,
    defaults: &Operation,
    usual: OpTimeouts,
    [start, stop]: [&str; 2],
) -> OpTimeouts {
    let of = |action: &str, usual: Duration| timeout_of(member, defaults, action).unwrap_or(usual);
    let (start, stop, monitor) = (of(start, usual.start), of(stop, usual.stop), of("monitor", usual.monitor));
    OpTimeouts { start, stop, monitor, notify: None, migrate: None }
}

pub(super) fn timeout_of(member: &Primitive, defaults: &Operation, action: &str) -> Option<Duration> {
    let own = member.operations.iter().find(|operation| operation.action == action && operation.timeout.is_some());
    own.and_then(|operation| operation.timeout).or(defaults.timeout)
}

/// How often it is monitored, in that role.
pub(super) fn period(member: &Primitive, promoted: bool) -> Option<Duration> {
    let fits = |operation: &&Operation| {
        operation.action == "monitor"
            && !operation.interval.is_zero()
            && (operation.role == Some(Role::Promoted)) == promoted
    };
    member.operations.iter().find(fits).map(|operation| operation.interval)
}
