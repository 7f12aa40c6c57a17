//! Resources that were found running on several nodes (`multiple-active`).

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_types::{MultipleActive, NodeName, ResourceId};
use serde::{Deserialize, Serialize};

use crate::ClusterState;

/// The instances of a resource that were running at the same time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Duplicates {
    /// The nodes of the instances. A single node is stored until the resource is assigned, because another one may
    /// still report.
    pub nodes: BTreeSet<NodeName>,
    /// The response, which is in force if there are several nodes.
    pub response: MultipleActive,
}

impl Duplicates {
    /// Returns a clause such as `was found running on a and b (multiple-active=block)`.
    pub fn describe(&self) -> String {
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
    pub(crate) fn record_unexpected(
        &mut self,
        id: &ResourceId,
        node: &NodeName,
        response: MultipleActive,
    ) -> Option<String> {
        self.model.resource(id)?;
        let mut nodes = self.overrides.duplicates.remove(id).unwrap_or_default().nodes;
        // The last report of a lost node proves nothing.
        nodes.extend(
            self.active_nodes(id).filter(|other| self.is_admitted(other) && self.is_started(id, other)).cloned(),
        );
        nodes.insert(node.clone());

        let found = Duplicates { nodes, response };
        let outcome = match response {
            _ if found.nodes.len() == 1 => None,
            MultipleActive::StopUnexpected => return None,
            MultipleActive::StopStart => {
                if !self.has_stopped(id) {
                    self.overrides.restarting.insert(id.clone());
                }
                return Some(format!("it {}, so it was stopped everywhere and started again", found.describe()));
            }
            MultipleActive::StopOnly => {
                self.overrides.restarting.insert(id.clone());
                Some("stays stopped")
            }
            MultipleActive::Block => Some("is unmanaged"),
        };

        let message =
            outcome.map(|outcome| format!("it {}, and {outcome} until `hearth clear {id}`", found.describe()));
        self.overrides.duplicates.insert(id.clone(), found);
        message
    }

    /// Ends the responses for the resources that an operator clears.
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
