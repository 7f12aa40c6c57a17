//! Explains resources that resources.crm, a node attribute or `multiple-active` withholds from Hearth.

use crate::cluster::Cluster;
use hearth_cib::Record;
use hearth_graph::{MAINTENANCE_ATTRIBUTE, Management, vertex_name};
use hearth_types::{GroupSpec, MultipleActive};

/// Why a group is not acted on, and how to end that.
pub(crate) struct Unmanaged {
    /// A clause such as `db is unmanaged`.
    pub cause: String,
    /// A clause such as `remove is-managed=false from resources.crm`.
    pub remedy: String,
    pub is_monitored: bool,
}

impl Unmanaged {
    /// Returns a sentence for status and `hearth why`.
    pub(crate) fn sentence(&self) -> String {
        let effect = if self.is_monitored { "monitored but not recovered" } else { "neither monitored nor recovered" };
        format!("{} ({effect}); to end that, {}.", self.cause, self.remedy)
    }
}

impl Cluster {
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
            let (name, _) = vertex_name(member);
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
}
