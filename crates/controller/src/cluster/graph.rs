//! The resource graph in force: the agreed one, or before wire version 6 that of this node's files.

use super::Cluster;
use crate::cluster::unmanaged::Unmanaged;
use hearth_cib::{Entry, OVERRIDES_FROM, Record};
use hearth_codec::AgreedGraph;
use hearth_config::Rules;
use hearth_model::graph::{Graph, MAINTENANCE_ATTRIBUTE, Management};
use hearth_types::{FailurePolicy, GroupSpec, MultipleActive};

impl Cluster {
    fn agreed_graph(&self) -> Option<&AgreedGraph> {
        self.ledger.record()?.graph.as_ref()
    }

    /// Returns the placement constraints.
    pub(crate) fn rules(&self) -> &Rules {
        self.agreed_graph().map_or(&self.config.rules, AgreedGraph::rules)
    }

    /// Returns the order edges, management modes and operations.
    pub(crate) fn graph(&self) -> &Graph {
        self.agreed_graph().map_or(&self.config.graph, AgreedGraph::graph)
    }

    /// Returns the digest of the configuration that [`Cluster::graph`] belongs to.
    pub(crate) fn graph_digest(&self) -> u64 {
        self.ledger.record().filter(|record| record.graph.is_some()).map_or(self.digest.1, |record| record.digest)
    }

    /// Returns the failure policy. The lines of ha.cf are always those of this node.
    pub(crate) fn failing(&self) -> FailurePolicy {
        self.failing_by(self.agreed_graph())
    }

    fn failing_by(&self, agreed: Option<&AgreedGraph>) -> FailurePolicy {
        let local = &self.config.failing;
        agreed.map_or_else(|| local.clone(), |agreed| local.with_configured(&agreed.source().failing))
    }

    /// Returns the same three as they will be once the entries that this DC has proposed are decided.
    pub(crate) fn planning_inputs(&self) -> (&Rules, &Graph, FailurePolicy) {
        match self.pending_record.as_ref().or(self.ledger.record()).and_then(|record| record.graph.as_ref()) {
            Some(agreed) => (agreed.rules(), agreed.graph(), self.failing_by(Some(agreed))),
            None => (&self.config.rules, &self.config.graph, self.failing_by(None)),
        }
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
