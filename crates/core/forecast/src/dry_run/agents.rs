//! Scripted agents: every action succeeds, and probes and monitors report the state that the actions have produced.

use super::CanReload;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use hearth_cib::{ClusterState, ResourceState};
use hearth_types::{NodeName, OpAction, OpOutcome, OpRequest, ResourceKind, ResourceSpec};

/// The exit code of a reload that the agent does not support.
const OCF_ERR_UNIMPLEMENTED: i32 = 3;
/// The exit code of a monitor that finds its resource stopped.
pub const OCF_NOT_RUNNING: i32 = 7;

/// The identity by which an agent recognises a service. It survives a change of the resource's id, such as from
/// primitive to clone.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ServiceIdentity {
    /// An address or a mount, identified by the keys that it owns.
    Native(Vec<String>),
    Started(String),
    Promoted(String),
}

impl ServiceIdentity {
    fn from_spec(spec: &ResourceSpec) -> ServiceIdentity {
        let name = if spec.is_numbered() { spec.id.as_str() } else { spec.primitive() };
        if spec.is_promoted_role() {
            ServiceIdentity::Promoted(name.into())
        } else if spec.kind == ResourceKind::Script || spec.exclusive_objects.is_empty() {
            ServiceIdentity::Started(name.into())
        } else {
            ServiceIdentity::Native(spec.exclusive_objects.iter().cloned().collect())
        }
    }
}

/// The agents of one node.
pub(crate) struct ScriptedAgents {
    node: NodeName,
    running: BTreeSet<ServiceIdentity>,
    /// The exit code of the next monitor of a service that is running but unhealthy.
    faults: BTreeMap<ServiceIdentity, i32>,
}

impl ScriptedAgents {
    /// Creates agents whose services are in the state that the node has last reported. A service that is stopping
    /// or restarting counts as stopped, because a node reports nothing more until it has started that service again.
    pub(crate) fn new(node: &NodeName, cluster_state: &ClusterState) -> ScriptedAgents {
        let is_active = |state: &ResourceState| !matches!(state, ResourceState::Stopped | ResourceState::Stale);
        let active = cluster_state
            .resources_active_on(node)
            .filter(|id| cluster_state.states.get(&((*id).clone(), node.clone())).is_some_and(is_active));
        let running = active.filter_map(|id| cluster_state.spec(id)).map(ServiceIdentity::from_spec).collect();
        ScriptedAgents { node: node.clone(), running, faults: BTreeMap::new() }
    }

    pub(crate) fn is_running(&self, spec: &ResourceSpec) -> bool {
        !spec.belongs_to_other_node(self.node.as_str()) && self.running.contains(&ServiceIdentity::from_spec(spec))
    }

    pub(crate) fn crash_resource(&mut self, spec: &ResourceSpec) {
        self.running.remove(&ServiceIdentity::from_spec(spec));
    }

    /// Makes the next monitor of a resource exit with `code`.
    pub(crate) fn fail_next_monitor(&mut self, spec: &ResourceSpec, code: i32) {
        match code {
            OCF_NOT_RUNNING => self.crash_resource(spec),
            // Exit codes 190 and 191 mean "degraded", which the real agent runner counts as running.
            0 | 190 | 191 => {}
            _ => drop(self.faults.insert(ServiceIdentity::from_spec(spec), code)),
        }
    }

    /// Carries out a request. Returns its outcome, and whether the real runner would have called the agent.
    pub(crate) fn run(&mut self, request: &OpRequest, can_reload: CanReload<'_>) -> (OpOutcome, bool) {
        let spec = &request.resource;
        let is_local = !spec.belongs_to_other_node(self.node.as_str());
        if let Some(code) =
            self.faults.remove(&ServiceIdentity::from_spec(spec)).filter(|_| request.action == OpAction::Monitor)
        {
            return (OpOutcome::Failed { code: Some(code), message: String::new() }, true);
        }

        match request.action {
            OpAction::Probe | OpAction::Monitor if !self.is_running(spec) => return (OpOutcome::NotRunning, is_local),
            OpAction::Reload if !can_reload(spec, &request.options.changed_parameters) => {
                return (OpOutcome::Failed { code: Some(OCF_ERR_UNIMPLEMENTED), message: String::new() }, false);
            }
            OpAction::Reload if spec.is_promoted_role() => return (OpOutcome::Ok, false),
            OpAction::Start | OpAction::MigrateFrom if is_local => {
                self.running.insert(ServiceIdentity::from_spec(spec));
            }
            OpAction::Stop | OpAction::MigrateTo if is_local => {
                if let ServiceIdentity::Started(name) = ServiceIdentity::from_spec(spec) {
                    self.running.remove(&ServiceIdentity::Promoted(name));
                }
                self.running.remove(&ServiceIdentity::from_spec(spec));
            }
            _ => {}
        }
        (OpOutcome::Ok, is_local)
    }
}
