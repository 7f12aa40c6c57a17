//! Adopts groups that an operator has started while they were unmanaged or in maintenance.

use super::limit::GroupExtent;
use super::{NodeChoice, Planner};
use crate::Cause;
use alloc::format;
use hearth_types::{GroupSpec, NodeName, ResourceSpec};

impl Planner<'_> {
    /// Assigns an unassigned group to the node where an operator has started its first members, so that they keep running
    /// there when management resumes. Returns true if it did.
    pub(super) fn adopt_group(&mut self, group: &GroupSpec) -> bool {
        let state = &self.cluster_state;
        let running = |node: &NodeName| {
            let is_running = |member: &&ResourceSpec| {
                state.active_flag(&member.id, node).is_some() && state.is_started(&member.id, node)
            };
            group.resources.iter().take_while(is_running).count()
        };

        let mut found =
            state.node_order.iter().filter(|node| self.view.is_staying(node)).map(|node| (node.clone(), running(node)));
        let Some((node, member_count)) = found.find(|(_, members)| *members > 0) else { return false };

        let reason = group.resources.get(member_count).map(|next| format!("{} was not found running", next.id));
        let choice = NodeChoice { node, cause: Cause::Placed, reason: "it was found running there".into() };
        self.set_member_limit(group, &GroupExtent { member_count, reason })
            .and_then(|()| self.assign_group(group, choice))
            .is_ok()
    }

    /// Assigns a group in maintenance to the node that had to stop it, once that node has rejoined (R-TAKE-10). Returns
    /// true if the group was assigned.
    pub(super) fn return_interrupted_group(&mut self, group: &GroupSpec) -> bool {
        let Some(node) =
            self.cluster_state.interrupted_owner(&group.id).filter(|node| self.view.is_staying(node)).cloned()
        else {
            return false;
        };
        let reason = "it was running there before the node lost contact".into();
        self.assign_group(group, NodeChoice { node, cause: Cause::Placed, reason }).is_ok()
    }
}
