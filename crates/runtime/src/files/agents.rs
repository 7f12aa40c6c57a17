//! What OCF agents themselves say of the parameters that the files give them.

use hearth_agents::script::{self, Scripts};
use hearth_config::{Complaint, Config, Level, Sources};
use hearth_types::{NodeName, ResourceKind, ResourceSpec};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Warnings of parameters that an agent does not know, and of those that it demands. Agents that are not on this machine, or
/// say nothing of themselves, are passed over. Starts each agent once; not to be called on a thread of tokio.
pub(super) fn parameters(sources: &Sources, config: &Config) -> Vec<Complaint> {
    let scripts = super::environment::scripts(Path::new(&sources.directory), NodeName::new("check"));
    let asked: Vec<(&ResourceSpec, PathBuf)> =
        config.resources.resources().filter_map(|(_, spec)| Some((spec, path_of(&scripts, spec)?))).collect();
    if asked.is_empty() {
        return Vec::new();
    }
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else { return Vec::new() };
    let mut known = BTreeMap::new();
    let (mut found, mut seen) = (Vec::new(), BTreeSet::new());
    for (spec, path) in asked {
        // All copies of a clone are told the same.
        if spec.is_cloned() && !seen.insert(spec.primitive()) {
            continue;
        }
        let manual =
            known.entry(path.clone()).or_insert_with(|| runtime.block_on(script::manual(&scripts, &path)).ok());
        let told = told(spec);
        let complaints = manual.iter().flat_map(|manual| manual.complaints(&told));
        let complaints = complaints.map(|why| (why, hearth_config::place_of(sources, spec)));
        found.extend(complaints.map(|(why, (file, span))| Complaint {
            level: Level::Warning,
            code: "agent-parameter",
            file,
            span,
            title: format!("{}: {why}", spec.agent),
            label: String::new(),
            help: Some(format!("to list its parameters, run: OCF_ROOT=/usr/lib/ocf {} meta-data", path.display())),
            fix: None,
        }));
    }
    found
}

/// Returns true if the resource's agent on this node can apply the `changed` parameters without a restart. `directory` holds
/// ha.cf. It must not be called on a thread of tokio.
pub fn can_reload(directory: &Path, resource: &ResourceSpec, changed: &[String]) -> bool {
    let scripts = super::environment::scripts(directory, NodeName::new("check"));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.is_ok_and(|runtime| runtime.block_on(script::reload_action(&scripts, resource, changed)).is_some())
}

/// Names of what people tell it.
fn told(spec: &ResourceSpec) -> Vec<&str> {
    let names = spec.own_args().filter_map(|arg| arg.split_once('=')).map(|(name, _)| name);
    names.filter(|name| *name != "OCF_CHECK_LEVEL").collect()
}

/// The OCF agent that runs it, if one does.
fn path_of(scripts: &Scripts, spec: &ResourceSpec) -> Option<PathBuf> {
    let (_, path) = scripts.file_of(&spec.agent).filter(|_| spec.kind == ResourceKind::Script)?;
    path.starts_with(&scripts.ocf_root).then_some(path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use hearth_types::{AgentClass, OnStopFail, OpTimeouts};

    /// Harm: `hearth check` says a dozen times of each clone that its agent does not know what no file has in it.
    #[test]
    fn what_copies_are_told_besides_is_no_parameter() {
        let copy = ResourceSpec {
            id: "data@a".into(),
            class: AgentClass::Heartbeat,
            agent: "ocf:linbit:drbd".to_owned(),
            args: ["drbd_resource=data", "CRM_meta_clone_max=2", "CRM_meta_notify=true"].map(str::to_owned).into(),
            kind: ResourceKind::Script,
            owns: BTreeSet::new(),
            timeouts: OpTimeouts::default(),
            monitor: None,
            on_stop_fail: OnStopFail::default(),
            wire_check: false,
        };
        assert_eq!(told(&copy), ["drbd_resource"]);
    }
}
