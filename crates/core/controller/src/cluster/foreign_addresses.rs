//! Tracks which nodes have a virtual IP that Hearth did not add.
//!
//! Rule R-TAKE-13: A node reports such addresses to every peer, before it finishes its probes and after each change.
//! While it is alive, they are not assigned or started anywhere, but a node that is already serving one keeps it.

use crate::cluster::Cluster;
use hearth_scheduler::ForeignAddress;
use hearth_types::{Incarnation, NodeName, ResourceId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The virtual IPs that are present on one node although Hearth did not add them.
pub(crate) type ForeignAddresses = BTreeMap<ResourceId, ForeignAddress>;

/// The latest report of each node that has had a virtual IP which Hearth did not add.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ForeignAddressReports {
    by_node: BTreeMap<NodeName, (Incarnation, ForeignAddresses)>,
}

impl ForeignAddressReports {
    /// Returns the virtual IPs that `node` last reported as added outside Hearth.
    pub(crate) fn report_of(&self, node: &NodeName) -> Option<&ForeignAddresses> {
        self.by_node.get(node).map(|(_, addresses)| addresses)
    }
}

impl Cluster {
    fn current_incarnation(&self, node: &NodeName) -> Option<Incarnation> {
        if *node == self.local { Some(self.incarnation) } else { self.members.peer(node)?.incarnation }
    }

    /// Stores the virtual IPs that `node` reports as added outside Hearth. `node` may be the local node.
    pub(crate) fn store_foreign_addresses(&mut self, node: &NodeName, addresses: ForeignAddresses) {
        if let Some(incarnation) = self.current_incarnation(node) {
            self.connectivity.foreign.by_node.insert(node.clone(), (incarnation, addresses));
        }
    }

    /// Returns each virtual IP that was added outside Hearth, with the live nodes that have it.
    pub(crate) fn foreign_addresses(&self) -> BTreeMap<ResourceId, BTreeMap<NodeName, ForeignAddress>> {
        let mut holders: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
        for (node, (reported_by, addresses)) in &self.connectivity.foreign.by_node {
            // A restarted daemon reports its foreign addresses before it finishes probing, and nothing if it has none.
            let current = self.current_incarnation(node);
            let node_state = self.cluster_state().and_then(|state| state.nodes.get(node));
            let has_probed =
                node_state.is_some_and(|node_state| node_state.has_probed && Some(node_state.incarnation) == current);
            let is_outdated = has_probed && current != Some(*reported_by);
            if !is_outdated && (*node == self.local || self.members.is_alive(node)) {
                for (id, address) in addresses {
                    holders.entry(id.clone()).or_default().insert(node.clone(), address.clone());
                }
            }
        }
        holders
    }

    /// Returns a note for `hearth status` about each virtual IP that was added outside Hearth.
    pub(crate) fn foreign_address_notes(&self) -> Vec<String> {
        let holders = self.foreign_addresses().into_values().flatten();
        holders
            .map(|(node, address)| {
                format!(
                    "{node} {}. Until then, Hearth will not add the address on any node.",
                    address.describe_conflict(&node)
                )
            })
            .collect()
    }
}
