//! Checks the configured parameters of resources against the metadata of their OCF agents.

use hearth_agents::script::{self, Scripts};
use hearth_config::{Config, Diagnostic, Level, Sources};
use hearth_types::{NodeName, ResourceKind, ResourceSpec};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Returns warnings about parameters that an agent does not know, and about required parameters that are missing. Skips
/// agents that are not installed on this node or provide no metadata. Runs each agent once. Must not be called on a
/// tokio thread.
pub(super) fn check_parameters(sources: &Sources, config: &Config) -> Vec<Diagnostic> {
    let scripts = super::environment::script_locations(Path::new(&sources.directory), NodeName::new("check"));
    let ocf_resources: Vec<(&ResourceSpec, PathBuf)> =
        config.resources.resources().filter_map(|(_, spec)| Some((spec, ocf_agent_path(&scripts, spec)?))).collect();
    if ocf_resources.is_empty() {
        return Vec::new();
    }

    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else { return Vec::new() };
    let mut metadata_by_path = BTreeMap::new();
    let (mut diagnostics, mut seen) = (Vec::new(), BTreeSet::new());
    for (spec, path) in ocf_resources {
        // All instances of a clone have the same parameters.
        if spec.is_cloned() && !seen.insert(spec.primitive()) {
            continue;
        }

        let metadata = metadata_by_path
            .entry(path.clone())
            .or_insert_with(|| runtime.block_on(script::query_metadata(&scripts, &path)).ok());
        let names = parameter_names(spec);
        let problems = metadata.iter().flat_map(|metadata| metadata.check_parameters(&names));
        let problems = problems.map(|reason| (reason, hearth_config::locate_resource(sources, spec)));
        diagnostics.extend(problems.map(|(reason, (file, span))| Diagnostic {
            level: Level::Warning,
            code: "agent-parameter",
            file,
            span,
            title: format!("{}: {reason}", spec.agent),
            label: String::new(),
            help: Some(format!("to list its parameters, run: OCF_ROOT=/usr/lib/ocf {} meta-data", path.display())),
            fix: None,
        }));
    }
    diagnostics
}

/// Returns true if the resource's agent on this node can apply the `changed` parameters without a restart. `directory`
/// holds ha.cf. Must not be called on a tokio thread.
pub fn can_reload(directory: &Path, resource: &ResourceSpec, changed: &[String]) -> bool {
    let scripts = super::environment::script_locations(directory, NodeName::new("check"));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.is_ok_and(|runtime| runtime.block_on(script::reload_action(&scripts, resource, changed)).is_some())
}

/// Returns the names of the parameters that the operator has configured.
fn parameter_names(spec: &ResourceSpec) -> Vec<&str> {
    let names = spec.configured_args().filter_map(|arg| arg.split_once('=')).map(|(name, _)| name);
    names.filter(|name| *name != "OCF_CHECK_LEVEL").collect()
}

/// Returns the path of the resource's agent if that is an OCF agent.
fn ocf_agent_path(scripts: &Scripts, spec: &ResourceSpec) -> Option<PathBuf> {
    let (_, path) = scripts.locate_agent(&spec.agent).filter(|_| spec.kind == ResourceKind::Script)?;
    path.starts_with(&scripts.ocf_root).then_some(path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use hearth_types::{AgentClass, OnStopFail, OpTimeouts};

    /// Harm: `hearth check` prints a dozen warnings for each clone about unknown parameters that appear in no file.
    #[test]
    fn clone_meta_arguments_are_not_checked_as_parameters() {
        let instance = ResourceSpec {
            id: "data@a".into(),
            class: AgentClass::Heartbeat,
            agent: "ocf:linbit:drbd".to_owned(),
            args: ["drbd_resource=data", "CRM_meta_clone_max=2", "CRM_meta_notify=true"].map(str::to_owned).into(),
            kind: ResourceKind::Script,
            exclusive_objects: BTreeSet::new(),
            timeouts: OpTimeouts::default(),
            monitor: None,
            on_stop_fail: OnStopFail::default(),
            probe_before_add: false,
            is_declared_data: false,
        };
        assert_eq!(parameter_names(&instance), ["drbd_resource"]);
    }
}
