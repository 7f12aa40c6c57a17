//! Resources that were found running on several nodes (`multiple-active`).

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_types::shell::quote;
use hearth_types::{MultipleActive, NodeName, ResourceId};
use serde::{Deserialize, Serialize};

use crate::ClusterState;

/// The instances of a resource that were running at the same time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DuplicateInstances {
    /// The nodes on which the resource was found running. Even a single node is remembered until the resource is
    /// assigned, because another node may still report an instance.
    pub nodes: BTreeSet<NodeName>,
    /// The configured `multiple-active` response. It takes effect only if the resource was found on several nodes.
    pub response: MultipleActive,
}

impl DuplicateInstances {
    /// Returns a clause such as `was found running on a and b (multiple-active=block)`.
    pub fn describe_finding(&self) -> String {
        let nodes: Vec<&str> = self.nodes.iter().map(NodeName::as_str).collect();
        let value = match self.response {
            MultipleActive::StopUnexpected => "stop_unexpected",
            MultipleActive::StopStart => "stop_start",
            MultipleActive::StopOnly => "stop_only",
            MultipleActive::Block => "block",
        };
        format!("was found running on {} (multiple-active={value})", nodes.join(" and "))
    }
}

impl ClusterState {
    /// Records an unassigned instance that a node has found. Returns a failure message if another node is running the
    /// resource too.
    pub(crate) fn record_unexpected_instance(
        &mut self,
        id: &ResourceId,
        node: &NodeName,
        response: MultipleActive,
    ) -> Option<String> {
        self.model.resource(id)?;
        let mut nodes = self.overrides.duplicates.remove(id).unwrap_or_default().nodes;
        // Count only members. The last report of a lost node does not show that the resource is still running there.
        nodes.extend(
            self.active_nodes(id).filter(|other| self.is_admitted(other) && self.is_started(id, other)).cloned(),
        );
        nodes.insert(node.clone());

        let found = DuplicateInstances { nodes, response };
        let outcome = match response {
            _ if found.nodes.len() == 1 => None,
            MultipleActive::StopUnexpected => return None,
            MultipleActive::StopStart => {
                if !self.has_stopped(id) {
                    self.overrides.restarting.insert(id.clone());
                }
                return Some(format!(
                    "it {}, so it was stopped everywhere and started again",
                    found.describe_finding()
                ));
            }
            MultipleActive::StopOnly => {
                self.overrides.restarting.insert(id.clone());
                Some("stays stopped")
            }
            MultipleActive::Block => Some("is unmanaged"),
        };

        let message = outcome.map(|outcome| {
            format!("it {}, and {outcome} until `hearth clear {word}`", found.describe_finding(), word = quote(id))
        });
        self.overrides.duplicates.insert(id.clone(), found);
        message
    }

    /// Ends the `multiple-active` response for each resource that an operator clears.
    pub(crate) fn clear_duplicates(&mut self, is_cleared: impl Fn(&ResourceId) -> bool) {
        let cleared: Vec<ResourceId> = self.overrides.duplicates.keys().filter(|id| is_cleared(id)).cloned().collect();
        for id in cleared {
            self.overrides.duplicates.remove(&id);
            if self.has_stopped(&id) {
                self.overrides.restarting.remove(&id);
            }
        }
    }

    /// Forgets that a resource was found on a single node.
    pub(crate) fn forget_single_instance(&mut self, id: &ResourceId) {
        if self.overrides.duplicates.get(id).is_some_and(|duplicates| duplicates.nodes.len() == 1) {
            self.overrides.duplicates.remove(id);
        }
    }
}
