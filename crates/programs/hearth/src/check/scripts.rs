//! Finds scripts that have no `status` action or no timeouts, and names that do not refer to a plain script.

use hearth_config::{Config, Environment};
use hearth_runtime::director::is_built_in;
use hearth_runtime::{ActionSupport, CallingConvention, ScriptSource};
use hearth_types::{AgentClass, OpAction, ResourceKind, ResourceSpec, ScriptName};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The difference from Heartbeat, which waits for a script forever.
pub(crate) const HUNG_SCRIPT: &str = "a script's start, or its stop after a fault, is killed after 60 s if it uses neither the disk nor the \
    processor [hung-script]. If a script waits for that long, set `timeout start` and `timeout stop`";

/// Returns one line for each script without a `status` action, and for each name that is not a script or is ambiguous.
pub(super) fn describe_scripts(directory: &Path, config: &Config, system: &impl Environment) -> Vec<String> {
    let argument_counts: BTreeMap<&str, usize> =
        external_scripts(directory, config).map(|spec| (spec.agent.as_str(), spec.args.len())).collect();
    let ambiguous = describe_ambiguous_names(&argument_counts.keys().copied().collect(), system);

    let without_status = argument_counts.into_iter().filter_map(|(name, argument_count)| {
        let (class, path) = find_plain_script(name, system)?;
        let convention = if class == AgentClass::Lsb { CallingConvention::Lsb } else { CallingConvention::Heartbeat };
        (ScriptSource::read(Path::new(&path), convention, argument_count).actions != ActionSupport::Status).then(|| {
            format!("{path} has no `status` action that checks the service, so a crash may go unnoticed, and a copy that Hearth has not started keeps running [no-status]. Add one that prints `running` or `stopped`")
        })
    });
    without_status
        .chain(ambiguous)
        .chain(may_kill_script(directory, config, system).then(|| HUNG_SCRIPT.to_owned()))
        .collect()
}

/// Returns true if [`HUNG_SCRIPT`] applies, because a script has no configured timeout for its start or its stop.
pub(crate) fn may_kill_script(directory: &Path, config: &Config, system: &impl Environment) -> bool {
    let lacks_timeout = |spec: &&ResourceSpec| {
        [OpAction::Start, OpAction::Stop].iter().any(|it| !config.configured_timeouts.contains(&(spec.id.clone(), *it)))
    };
    let names = BTreeSet::from_iter(external_scripts(directory, config).filter(lacks_timeout).map(|spec| &spec.agent));
    names.into_iter().any(|name| find_plain_script(name, system).is_some())
}

fn external_scripts<'a>(directory: &Path, config: &'a Config) -> impl Iterator<Item = &'a ResourceSpec> {
    let specs = config.resources.resources().map(|(_, spec)| spec);
    specs.filter(|spec| matches!(spec.kind, ResourceKind::Script) && !is_built_in(directory, spec))
}

/// Returns the class and the path of a script. An OCF agent and a unit bring their own monitor and timeouts.
fn find_plain_script(name: &str, system: &impl Environment) -> Option<(AgentClass, String)> {
    let script = system.script(name).filter(|_| ScriptName::parse(name) == ScriptName::Plain(name));
    script.filter(|(_, path)| !path.contains("/ocf/resource.d/") && !path.contains("/systemd/"))
}

/// Returns one line for each name that is not a script or has several meanings. The line states the meaning on this
/// node, and how to write the alternatives.
fn describe_ambiguous_names(names: &BTreeSet<&str>, system: &impl Environment) -> Vec<String> {
    let plain = names.iter().filter(|name| ScriptName::parse(name) == ScriptName::Plain(name));
    let lines = plain.filter_map(|name| {
        let (class, path) = system.script(name)?;
        let (is_agent, is_unit) = (path.contains("/ocf/resource.d/"), path.contains("/systemd/"));
        let alternatives = [(is_agent, format!("ocf:heartbeat:{name}")), (is_unit, format!("systemd:{name}"))];
        let alternatives =
            alternatives.into_iter().filter(|(is_chosen, other)| !is_chosen && system.script(other).is_some());
        let alternatives: Vec<String> = alternatives.filter(|_| !is_unit).map(|(_, other)| other).collect();

        let kind = match class {
            _ if is_agent => "OCF agent",
            _ if is_unit => "systemd unit",
            _ if alternatives.is_empty() => return None,
            AgentClass::Lsb => "init script",
            _ => "script",
        };
        let alternatives =
            if alternatives.is_empty() { String::new() } else { format!(", not {}", alternatives.join(" or ")) };
        Some(format!("{name} is the {kind} {path}{alternatives}"))
    });
    lines.collect()
}
