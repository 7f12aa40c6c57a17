//! The resource graph in force.

use super::Cluster;
use crate::cluster::unmanaged::UnmanagedReason;
use hearth_cib::{ClusterState, Entry, MaintenanceSubject};
use hearth_crm::AgreedGraph;
use hearth_model::graph::{Graph, Management};
use hearth_model::{CompiledModel, Rules};
use hearth_types::shell::quote;
use hearth_types::{FailurePolicy, GroupSpec, MultipleActive};

impl Cluster {
    /// Returns the model that `state` stores, or else the model in this node's files. Its failure policy may lack the
    /// settings from ha.cf.
    fn model_of<'a>(&'a self, state: Option<&'a ClusterState>) -> &'a CompiledModel {
        state.and_then(|state| state.graph.as_ref()).map_or(&self.config.model, AgreedGraph::model)
    }

    /// Returns the placement constraints.
    pub(crate) fn rules(&self) -> &Rules {
        &self.model_of(self.cluster_state()).rules
    }

    /// Returns the order edges, management modes and operations.
    pub(crate) fn graph(&self) -> &Graph {
        &self.model_of(self.cluster_state()).graph
    }

    /// Returns the digest of the configuration that [`Cluster::graph`] belongs to.
    pub(crate) fn graph_digest(&self) -> u64 {
        self.cluster_state().filter(|state| state.graph.is_some()).map_or(self.digest.1, |state| state.digest)
    }

    /// Returns the failure policy. The settings from ha.cf always come from this node's file.
    pub(crate) fn failure_policy(&self) -> FailurePolicy {
        self.failure_policy_for(self.model_of(self.cluster_state()))
    }

    fn failure_policy_for(&self, model: &CompiledModel) -> FailurePolicy {
        self.config.model.failure_policy.with_crm_settings(model.failure_policy.crm_settings())
    }

    /// Returns the model as it will be once the entries that this DC has proposed are decided.
    pub(crate) fn planning_model(&self) -> CompiledModel {
        let model = self.model_of(self.pending_state.as_ref().or(self.cluster_state()));
        CompiledModel {
            rules: model.rules.clone(),
            graph: model.graph.clone(),
            failure_policy: self.failure_policy_for(model),
        }
    }

    /// Returns a sentence for the status if this node cannot decode all of the model in the cluster state.
    pub(crate) fn undecoded_model_note(&self) -> Option<String> {
        let agreed = self.cluster_state()?.graph.as_ref()?;
        // If the stored model comes from the same resources.crm that this node has parsed, the node understands every
        // relevant part of the model, so a decoding error is harmless.
        let error = agreed.error().filter(|_| agreed.source().crm_digest != self.config.model.rules.digest())?;
        Some(format!(
            "This node cannot read part of the cluster's resources.crm ({error}), and ignores that part when it places and \
             orders resources. Upgrade Hearth on this node."
        ))
    }

    /// Returns the entry that stores this node's graph, if it has one.
    pub(super) fn graph_entry(&self) -> Option<Entry> {
        let source = &self.config.source;
        let entry = || Entry::Graph { digest: self.digest.1, source: source.clone() };
        (!source.is_empty()).then(entry)
    }

    /// Returns the entry that stores this node's graph, if the cluster runs this node's resources but has no graph yet
    /// or a graph with other fence devices.
    pub(crate) fn missing_graph_entry(&self, state: &ClusterState) -> Option<Entry> {
        let is_current =
            |agreed: &AgreedGraph| agreed.source().fence_devices_digest == self.config.source.fence_devices_digest;
        let is_missing = state.digest == self.digest.1 && !state.graph.as_ref().is_some_and(is_current);
        is_missing.then(|| self.graph_entry()).flatten()
    }

    /// Returns true if the cluster runs with `maintenance-mode=true`.
    pub(crate) fn has_maintenance_mode(&self) -> bool {
        self.graph().is_in_maintenance()
            && self.cluster_state().is_some_and(|state| state.digest == self.graph_digest())
    }

    /// Returns the reason why Hearth does not manage a group. Returns `None` if the group is managed, or if only
    /// `hearth maintenance` applies.
    pub(crate) fn unmanaged_reason(&self, state: &ClusterState, group: &GroupSpec) -> Option<UnmanagedReason> {
        let graph = self.graph();
        let unmanaged_by = |cause: String, setting: &str, is_monitored| {
            Some(UnmanagedReason { cause, remedy: format!("remove {setting} from resources.crm"), is_monitored })
        };

        if graph.is_in_maintenance() {
            return unmanaged_by("The cluster is in maintenance".to_owned(), "maintenance-mode=true", false);
        }

        if let Some(node) = state.assignments.get(&group.id).map(|assignment| &assignment.node)
            && state.has_maintenance_attribute(graph, node)
        {
            let remedy = format!("remove the attribute `maintenance` of {node}");
            return Some(UnmanagedReason { cause: format!("{node} is in maintenance"), remedy, is_monitored: false });
        }

        group.resources.iter().find_map(|member| {
            let name = member.primitive();
            match graph.management(member) {
                Management::Managed => {
                    let duplicates = state.overrides.duplicates_of(&member.id, MultipleActive::Block)?;
                    let remedy = format!(
                        "run `hearth clear {word}`, which stops the instances that are not assigned",
                        word = quote(name)
                    );
                    Some(UnmanagedReason {
                        cause: format!("{name} {}", duplicates.describe_finding()),
                        remedy,
                        is_monitored: true,
                    })
                }
                Management::Unmanaged => unmanaged_by(format!("{name} is unmanaged"), "is-managed=false", true),
                Management::Maintenance => unmanaged_by(format!("{name} is in maintenance"), "maintenance=true", false),
            }
        })
    }

    /// Returns the reason why the first unmanaged group is not managed, if there is such a group.
    pub(crate) fn first_unmanaged_reason(&self) -> Option<UnmanagedReason> {
        let state = self.cluster_state()?;
        state.model.groups.iter().find_map(|group| self.unmanaged_reason(state, group))
    }

    /// Returns the name by which operators know the subject of a maintenance.
    pub(crate) fn maintenance_label<'a>(&'a self, subject: &'a MaintenanceSubject) -> &'a str {
        match subject {
            MaintenanceSubject::All => "the cluster",
            MaintenanceSubject::Node(node) => node.as_str(),
            MaintenanceSubject::Group(group) => self.config().group_label(group),
        }
    }

    /// Returns true if the whole cluster is in maintenance, by command or by `maintenance-mode=true`.
    pub(crate) fn is_all_in_maintenance(&self) -> bool {
        self.cluster_state().is_some_and(ClusterState::is_all_in_maintenance) || self.has_maintenance_mode()
    }
}
