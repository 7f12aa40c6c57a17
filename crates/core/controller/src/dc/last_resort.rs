//! Prevents carrier damping from leaving a service without any node. A node normally waits until a restored carrier is
//! stable before it serves addresses, but not for a group that no other node can run (R-MEM-7).

use crate::cluster::Cluster;
use crate::context::ContextMut;
use crate::dc::Dc;
use crate::lease::{Lease, Participation};
use hearth_types::ResourceId;

impl Dc {
    /// Returns true if the group of an address is unassigned and no other node can run it.
    pub(crate) fn is_last_resort(&self, cluster: &Cluster, address: &ResourceId) -> bool {
        let Some(state) = cluster.cluster_state() else { return false };
        let group = state.model.resource(address).map(|(group, _)| group);
        let Some(group) = group.filter(|group| !state.assignments.contains_key(&group.id)) else { return false };
        let view = self.live_view(cluster);
        !cluster.other_nodes().any(|node| hearth_scheduler::can_run_group(state, &view, group, node))
    }

    /// Reports at once that this node can serve the addresses that are only waiting for its carrier to settle, if no
    /// other node can run their group.
    pub(crate) fn waive_damping_if_last_resort(&self, cx: &mut ContextMut<'_>, lease: &Lease) {
        let mut unsettled = cx.cluster.connectivity().unsettled_addresses(cx.now).peekable();
        // A node without quorum does not know what the other nodes could run.
        let is_current = unsettled.peek().is_some() && lease.participation() == Participation::Full;
        let Some(state) = cx.cluster.cluster_state().filter(|_| is_current && cx.cluster.has_quorum()) else {
            return;
        };

        let view = self.live_view(cx.cluster);
        let has_no_other_node = |resource: &&ResourceId| {
            let Some((group, _)) = state.model.resource(resource) else { return false };
            // A group in maintenance can run only on the node that has it, or had it last (R-TAKE-10).
            let owner = state.assignments.get(&group.id).map(|assignment| &assignment.node);
            if state.maintenance_of(&group.id).is_some() {
                return owner.or_else(|| state.interrupted_owner(&group.id)) == Some(cx.cluster.local());
            }
            let mut others = state.node_order.iter().filter(|name| **name != *cx.cluster.local());
            !others.any(|name| hearth_scheduler::can_run_group(state, &view, group, name))
        };
        let waived: Vec<ResourceId> = unsettled.filter(has_no_other_node).cloned().collect();
        if !waived.is_empty() {
            cx.cluster.connectivity_mut().allow_as_last_resort(waived);
            cx.fx.heartbeat_now = true;
        }
    }
}
