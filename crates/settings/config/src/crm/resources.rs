//! Converts the resources of resources.crm into the groups of the cluster state, and checks their location constraints.

use super::clones::{add_numbered_instances, add_per_node_instances};
use super::extensions;
use super::operations::{monitor_interval, operation_timeouts};
use crate::crm_definitions::{is_device, is_primitive};
use crate::haresources::{NodeLists, OcfParam, ResourceReader};
use crate::lex::Word;
use crate::report::{Report, error, warning};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use hearth_crm::{Definition, split_definitions};
use hearth_model::{
    Agent, Constraint, LocationPreference, MetaAttributes, Model, Name, Operation, PlacementUnit, Primitive,
};
use hearth_types::{AgentClass, GroupSpec, NodeName, OnStopFail, OpTimeouts, ResourceKind, ResourceSpec};

/// The monitor interval of a placeholder that has no `op monitor`.
const PLACEHOLDER_MONITOR: Duration = Duration::from_secs(10);

/// The codes of the diagnostics that concern an agent.
const AGENT_DIAGNOSTIC_CODES: [&str; 2] = ["unknown-script", "foreign-resource"];

/// The names of the fence devices in a file, whose definitions are validated by the device reader.
pub(super) struct DeviceNames {
    names: BTreeSet<String>,
}

impl DeviceNames {
    pub(super) fn new(parsed: &[Definition]) -> DeviceNames {
        let devices = parsed.iter().filter(|definition| {
            is_primitive(definition) && definition.tokens.get(2).is_some_and(|class| is_device(class))
        });
        DeviceNames { names: devices.map(|device| device.tokens[1].clone()).collect() }
    }

    /// Returns true if the definition is a fence device or refers to one.
    pub(super) fn is_device_definition(&self, Definition { tokens, .. }: &Definition) -> bool {
        let is_device_at = |at: usize| tokens.get(at).is_some_and(|word| self.names.contains(word));
        match tokens[0].to_ascii_lowercase().as_str() {
            "primitive" => is_device_at(1),
            "location" | "clone" => is_device_at(2),
            "fencing_topology" => true,
            _ => false,
        }
    }
}

/// Adds the groups of resources.crm to those of haresources.
pub(crate) fn add_resources(
    text: &str,
    model: &Model,
    nodes: NodeLists<'_>,
    reader: &mut ResourceReader<'_>,
    groups: &mut Vec<GroupSpec>,
) {
    let parsed: Vec<Vec<Name>> = split_definitions(text).iter().map(Definition::located_tokens).collect();
    // All nodes must derive the same resources whatever their version, so `default-action-timeout` is only in the model.
    let timeout = model.operations.timeout.filter(|_| model.properties.action_timeout.is_none());
    let operations = Operation { timeout, ..model.operations.clone() };

    let unsupported = hearth_crm::find_limitations(model);
    for feature in &unsupported {
        let make_diagnostic = if feature.is_refused { error } else { warning };
        let diagnostic = make_diagnostic("not-yet", feature.range.clone(), &feature.title);
        reader.report.push(if feature.help.is_empty() { diagnostic } else { diagnostic.help(feature.help) });
    }
    warn_unknown_nodes(model, nodes, reader.report);
    extensions::check_defaults(model, reader);

    let haresources_groups = groups.clone();
    let by_id: BTreeMap<usize, &[Name]> =
        parsed.iter().filter_map(|words| Some((words.get(1)?.range.start, words.as_slice()))).collect();
    for unit in &model.units {
        let meta = unit.meta(&model.defaults);
        let clone = unit.clone.as_ref().map(|_| &meta);
        let build = |member: &Primitive| {
            let tokens = by_id.get(&member.id.range.start).copied().unwrap_or_default();
            build_spec(member, tokens, clone, &operations, reader)
        };
        // Collected first, so that one refused member does not hide the errors of the next.
        let specs: Vec<Option<ResourceSpec>> = unit.enabled_members(&model.defaults).iter().map(build).collect();
        let Some(specs) = specs.into_iter().collect::<Option<Vec<_>>>() else { continue };

        if unit.has_numbered_instances(&model.defaults) && !specs.iter().all(ResourceSpec::is_ocf) {
            let title =
                format!("`{}` cannot run twice on a node: only an OCF agent tells instances apart", unit.id().text);
            reader.report.push(error("not-yet", unit.id().range.clone(), title).help("remove clone-node-max"));
        }
        check_not_in_haresources(unit, &specs, &haresources_groups, reader.report);
        extensions::add_extensions(unit, &specs, reader);
        add_groups(unit, &meta, specs, &operations, nodes, groups);
    }

    move_spans_to_agents(&parsed, reader.report);
}

fn add_groups(
    unit: &PlacementUnit,
    meta: &MetaAttributes,
    specs: Vec<ResourceSpec>,
    defaults: &Operation,
    nodes: NodeLists<'_>,
    groups: &mut Vec<GroupSpec>,
) {
    match &unit.clone {
        None => {
            groups.push(GroupSpec { id: unit.id().text.as_str().into(), preferred_nodes: Vec::new(), resources: specs })
        }
        // Promotion and notifications identify a clone instance by its node. A file that combines them with several
        // instances per node is rejected.
        Some(_) if unit.has_numbered_instances(meta) && meta.promotable != Some(true) => {
            add_numbered_instances(unit, meta, &specs, nodes, groups);
        }
        Some(_) => add_per_node_instances(unit, meta, &specs, defaults, nodes, groups),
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
        exclusive_objects: [member.id.text.clone()].into(),
        timeouts: OpTimeouts::default(),
        monitor: monitor_interval(member, false).or(Some(PLACEHOLDER_MONITOR)),
        on_stop_fail: OnStopFail::Block,
        probe_before_add: false,
        is_declared_data: false,
    };

    let (nodes, mut groups) = (NodeLists { all: nodes, witnesses: &[] }, Vec::new());
    for unit in &model.units {
        let specs = unit.enabled_members(&model.defaults).iter().map(placeholder).collect();
        add_groups(unit, &unit.meta(&model.defaults), specs, &model.operations, nodes, &mut groups);
    }
    groups
}

/// Moves the span of each diagnostic about an agent from the resource's id to the agent's name.
fn move_spans_to_agents(parsed: &[Vec<Name>], report: &mut Report) {
    for diagnostic in
        report.diagnostics.iter_mut().filter(|diagnostic| AGENT_DIAGNOSTIC_CODES.contains(&diagnostic.code))
    {
        let defines_resource =
            |words: &&Vec<Name>| words.len() > 2 && Some(&words[1].range) == diagnostic.span.as_ref();
        if let Some(words) = parsed.iter().find(defines_resource) {
            diagnostic.span = Some(words[2].range.clone());
        }
    }
}

/// Rejects a resource that haresources also defines (R-TAKE-9).
fn check_not_in_haresources(
    unit: &PlacementUnit,
    specs: &[ResourceSpec],
    haresources_groups: &[GroupSpec],
    report: &mut Report,
) {
    for (spec, member) in specs.iter().zip(&unit.members) {
        let conflicts = |other: &&ResourceSpec| {
            other.id == spec.id || !other.exclusive_objects.is_disjoint(&spec.exclusive_objects)
        };
        let Some(other) = haresources_groups.iter().flat_map(|group| &group.resources).find(conflicts) else {
            continue;
        };
        let title = format!("`{}` is already defined in haresources, as `{}`", member.id.text, other.id);
        report.push(error("owned-twice", member.id.range.clone(), title).help("remove one of the two"));
    }
}

/// Warns about location constraints for nodes that do not exist, which have no effect.
fn warn_unknown_nodes(model: &Model, nodes: NodeLists<'_>, report: &mut Report) {
    let names: BTreeSet<&str> =
        model.units.iter().flat_map(PlacementUnit::names).map(|name| name.text.as_str()).collect();
    for constraint in &model.constraints {
        let Constraint::Location(location) = constraint else { continue };
        // The locations of fence devices are checked elsewhere.
        if !location.resources.iter().any(|target| names.contains(target.text.as_str())) {
            continue;
        }
        for preference in &location.preferences {
            let LocationPreference::Node(_, name) = preference else { continue };
            if nodes.all.contains(&NodeName::new(&name.text)) || report.count_if_suppressed("no-node") {
                continue;
            }
            let title = format!("`{}` is not a node in ha.cf", name.text);
            let diagnostic = warning("no-node", name.range.clone(), title).label("this constraint has no effect");
            report.push(diagnostic.suggest_closest(&name.text, nodes.all.iter().map(NodeName::as_str)));
        }
    }
}

/// Returns the name of the agent in haresources syntax.
pub(crate) fn haresources_agent_name(agent: &Agent) -> String {
    match agent.class.as_str() {
        "ocf" => format!("ocf:{}:{}", agent.provider, agent.name),
        "systemd" => format!("systemd:{}", agent.name),
        _ => agent.name.clone(),
    }
}

/// Builds the resource of a primitive. `tokens` is its definition, and `clone` the meta attributes of the clone around it.
fn build_spec(
    member: &Primitive,
    tokens: &[Name],
    clone: Option<&MetaAttributes>,
    defaults: &Operation,
    reader: &mut ResourceReader<'_>,
) -> Option<ResourceSpec> {
    let word = Word { text: &member.id.text, span: member.id.range.clone() };
    let spans: BTreeMap<&str, _> = tokens.iter().rev().map(|token| (token.text.as_str(), &token.range)).collect();
    let param = |text: String| {
        // A parameter from a template is not among the tokens.
        let span = spans.get(text.as_str()).map_or(&word.span, |span| *span).clone();
        OcfParam { text, span }
    };
    let params: Vec<OcfParam> = member.params.iter().map(|(name, value)| param(format!("{name}={value}"))).collect();

    let mut spec = match haresources_agent_name(&member.agent).as_str() {
        extensions::CHECK_AGENT => extensions::build_service_check(member, clone.is_some(), reader)?,
        path if path.starts_with('/') => {
            let help = "link the script into /etc/init.d on every node, and write `lsb:NAME`";
            reader.report.push(
                error("no-resource", word.span, format!("`{path}`: an agent cannot be given by its path")).help(help),
            );
            return None;
        }
        agent => reader.build_resource(&word, agent, "", &params, clone)?,
    };

    if spec.class == AgentClass::Native {
        warn_about_monitor_depth(tokens, reader.report);
    }

    spec.timeouts = operation_timeouts(member, defaults, spec.timeouts, ["start", "stop"]);
    let migrations =
        member.operations.iter().filter(|operation| matches!(&*operation.action, "migrate_to" | "migrate_from"));
    spec.timeouts.migrate = migrations.filter_map(|operation| operation.timeout).max();
    spec.monitor = monitor_interval(member, false).or(spec.monitor);
    Some(spec)
}

/// Warns about `op monitor OCF_CHECK_LEVEL=N` on a native resource, whose monitor has only one depth.
fn warn_about_monitor_depth(tokens: &[Name], report: &mut Report) {
    for token in tokens.iter().skip_while(|token| token.text != "op") {
        let Some((name @ ("OCF_CHECK_LEVEL" | "depth"), level)) = token.text.split_once('=') else { continue };
        if level.parse::<u32>().is_ok_and(|level| level > 0) {
            let title = format!("`{name}` has no effect: the native agent has only one kind of monitor");
            let help =
                format!("to run the real agent and its deeper monitor, write OCF_CHECK_LEVEL={level} under `params`");
            report.push(warning("ignored-parameter", token.range.clone(), title).help(help));
        }
    }
}
