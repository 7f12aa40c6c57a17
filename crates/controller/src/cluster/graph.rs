//! The resource graph in force: the agreed one, or before wire version 6 that of this node's files.

use super::Cluster;
use crate::cluster::unmanaged::Unmanaged;
use hearth_cib::{Entry, OVERRIDES_FROM, Record};
use hearth_codec::AgreedGraph;
use hearth_model::graph::{Graph, MAINTENANCE_ATTRIBUTE, Management};
use hearth_model::{CompiledModel, Rules};
use hearth_types::{FailurePolicy, GroupSpec, MultipleActive};

impl Cluster {
    /// Returns the model that `record` stores, or else that of this node's files. Its failure policy may lack the lines of ha.cf.
    fn model_of<'a>(&'a self, record: Option<&'a Record>) -> &'a CompiledModel {
        record.and_then(|record| record.graph.as_ref()).map_or(&self.config.model, AgreedGraph::model)
    }

    /// Returns the placement constraints.
    pub(crate) fn rules(&self) -> &Rules {
        &self.model_of(self.ledger.record()).rules
    }

    /// Returns the order edges, management modes and operations.
    pub(crate) fn graph(&self) -> &Graph {
        &self.model_of(self.ledger.record()).graph
    }

    /// Returns the digest of the configuration that [`Cluster::graph`] belongs to.
    pub(crate) fn graph_digest(&self) -> u64 {
        self.ledger.record().filter(|record| record.graph.is_some()).map_or(self.digest.1, |record| record.digest)
    }

    /// Returns the failure policy. The lines of ha.cf are always those of this node.
    pub(crate) fn failing(&self) -> FailurePolicy {
        self.failing_by(self.model_of(self.ledger.record()))
    }

    fn failing_by(&self, model: &CompiledModel) -> FailurePolicy {
        self.config.model.failing.with_configured(model.failing.configured())
    }

    /// Returns the model as it will be once the entries that this DC has proposed are decided.
    pub(crate) fn planning_model(&self) -> CompiledModel {
        let model = self.model_of(self.pending_record.as_ref().or(self.ledger.record()));
        CompiledModel { rules: model.rules.clone(), graph: model.graph.clone(), failing: self.failing_by(model) }
    }

    /// Returns a sentence for the status if this node cannot decode all of the model in the cluster state.
    pub(crate) fn undecoded_notice(&self) -> Option<String> {
        let agreed = self.ledger.record()?.graph.as_ref()?;
        // This node has accepted the file of that digest, so it understands everything that matters in the outline.
        let error = agreed.error().filter(|_| agreed.source().digest != self.config.model.rules.digest())?;
        Some(format!(
            "This node cannot read part of the cluster's resources.crm ({error}), and ignores that part when it places and \
             orders resources. Upgrade Hearth on this node."
        ))
    }

    /// Returns the entry that stores this node's graph, if it has one and the cluster state can hold it.
    pub(crate) fn graph_entry(&self, record: &Record) -> Option<Entry> {
        let source = &self.config.source;
        let entry = || Entry::Graph { digest: self.digest.1, source: source.clone() };
        (record.wire_version >= OVERRIDES_FROM && !source.is_empty()).then(entry)
    }

    /// Returns that entry if the cluster runs this node's resources, but has no graph yet or one with other fence devices.
    pub(crate) fn missing_graph(&self, record: &Record) -> Option<Entry> {
        let is_current = |agreed: &AgreedGraph| agreed.source().devices == self.config.source.devices;
        let is_missing = record.digest == self.digest.1 && !record.graph.as_ref().is_some_and(is_current);
        is_missing.then(|| self.graph_entry(record)).flatten()
    }

    /// Returns true if the cluster runs with `maintenance-mode=true`.
    pub(crate) fn has_maintenance_mode(&self) -> bool {
        self.graph().is_in_maintenance() && self.ledger.record().is_some_and(|it| it.digest == self.graph_digest())
    }

    /// Returns why a group is not acted on, or `None` if it is managed or only `hearth maintenance` applies.
    pub(crate) fn unmanaged(&self, record: &Record, group: &GroupSpec) -> Option<Unmanaged> {
        let graph = self.graph();
        let found = |cause: String, setting: &str, is_monitored| {
            Some(Unmanaged { cause, remedy: format!("remove {setting} from resources.crm"), is_monitored })
        };
        if graph.is_in_maintenance() {
            return found("The cluster is in maintenance".to_owned(), "maintenance-mode=true", false);
        }
        if let Some(node) = record.assignments.get(&group.id).map(|assignment| &assignment.node)
            && graph.is_node_in_maintenance(node, record.attribute(node, MAINTENANCE_ATTRIBUTE))
        {
            let remedy = format!("remove the attribute `maintenance` of {node}");
            return Some(Unmanaged { cause: format!("{node} is in maintenance"), remedy, is_monitored: false });
        }
        group.resources.iter().find_map(|member| {
            let name = member.primitive();
            match graph.management(member) {
                Management::Managed => {
                    let duplicates = record.overrides.duplicates_of(&member.id, MultipleActive::Block)?;
                    let remedy = format!("run `hearth clear {name}`, which stops the instances that are not assigned");
                    Some(Unmanaged { cause: format!("{name} {}", duplicates.describe()), remedy, is_monitored: true })
                }
                Management::Unmanaged => found(format!("{name} is unmanaged"), "is-managed=false", true),
                Management::Maintenance => found(format!("{name} is in maintenance"), "maintenance=true", false),
            }
        })
    }

    /// Returns the first group that is not acted on.
    pub(crate) fn first_unmanaged(&self) -> Option<Unmanaged> {
        let record = self.ledger.record()?;
        record.model.groups.iter().find_map(|group| self.unmanaged(record, group))
    }

    pub(crate) fn rests_all(&self) -> bool {
        self.ledger.record().is_some_and(Record::is_all_in_maintenance) || self.has_maintenance_mode()
    }
}
