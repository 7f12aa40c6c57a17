//! Adopts groups that an operator has started while they were unmanaged or in maintenance.

use super::limit::Extent;
use super::{NodeChoice, Planner};
use crate::Cause;
use alloc::format;
use hearth_types::{GroupSpec, NodeName, ResourceSpec};

impl Planner<'_> {
    /// Assigns an unassigned group to the node where an operator has started its first members, so that they keep running
    /// there when management resumes. Returns true if it did.
    pub(super) fn adopt(&mut self, group: &GroupSpec) -> bool {
        let state = &self.cluster_state;
        let running = |node: &NodeName| {
            let is_running =
                |member: &&ResourceSpec| state.flag(&member.id, node).is_some() && state.is_started(&member.id, node);
            group.resources.iter().take_while(is_running).count()
        };

        let is_available = |node: &&NodeName| self.view.alive.contains(*node) && !self.view.leaving.contains(*node);
        let mut found = state.node_order.iter().filter(is_available).map(|node| (node.clone(), running(node)));
        let Some((node, members)) = found.find(|(_, members)| *members > 0) else { return false };

        let reason = group.resources.get(members).map(|next| format!("{} was not found running", next.id));
        let choice = NodeChoice { node, cause: Cause::Placed, reason: "it was found running there".into() };
        self.set_limit(group, &Extent { members, reason }).and_then(|()| self.assign(group, choice)).is_ok()
    }
}
