//! Queries about the optional features, for the checkers.

use super::Site;
use hearth_api::Request;
use hearth_controller::ClusterState;
use hearth_types::{GroupId, GroupSpec};

impl Site {
    /// Returns true if every `needs::` check that a node's files have for a group passes there.
    pub fn passes_needs(&self, node: usize, group: &GroupId) -> bool {
        let host = &self.hosts[node];
        let mut checks = host.config.model.graph.checks().get(group).into_iter().flatten();
        checks.all(|check| !check.is_required || !host.programs.failing_checks.contains_key(&check.attribute))
    }

    /// Returns true if all `needs::` and `prefers::` checks that a node's files have for a group pass there.
    pub(crate) fn passes_checks(&self, node: usize, group: &GroupId) -> bool {
        let host = &self.hosts[node];
        let mut checks = host.config.model.graph.checks().get(group).into_iter().flatten();
        checks.all(|check| !host.programs.failing_checks.contains_key(&check.attribute))
    }

    /// Returns true if a node's files rank the nodes of a group by priority.
    pub(crate) fn has_priorities(&self, node: usize, group: &GroupId) -> bool {
        self.hosts[node].config.model.graph.priorities().contains_key(group)
    }

    /// Returns true if another node is preferred for a group, or can reach the priority of `node` through its checks.
    pub(crate) fn may_be_outranked(&self, node: usize, group: &GroupSpec) -> bool {
        let name = &self.layout.names[node];
        let Some(priorities) = self.hosts[node].config.model.graph.priorities().get(&group.id) else {
            return group.preferred_nodes.first() != Some(name);
        };
        let lowest = priorities.get(name).map_or(0, |priority| priority.effective(|_| false));
        priorities.iter().any(|(other, priority)| other != name && priority.effective(|_| true) >= lowest)
    }

    /// Returns true if the cluster state of `observer` has `node` in standby.
    pub fn is_in_standby(&self, observer: usize, node: usize) -> bool {
        let host = &self.hosts[observer];
        let state = host.controller.as_ref().and_then(|controller| controller.cluster_state());
        state.is_some_and(|state| state.overrides.standby.contains_key(&self.layout.names[node]))
    }

    /// Returns true if a node's daemon has begun to shut down.
    pub fn is_shutting_down(&self, node: usize) -> bool {
        self.hosts[node].leaving_incarnation == Some(self.hosts[node].incarnation)
    }

    /// Returns true if the cluster may start and stop a group.
    pub(crate) fn is_managed(&self, state: &ClusterState, group: &GroupSpec) -> bool {
        // The checker in `crm` covers the resources whose management these keywords suspend.
        let suspends =
            |text: &str| ["maintenance", "is-managed", "standby"].iter().any(|keyword| text.contains(keyword));
        let is_suspended = self.layout.crm.last().is_some_and(|file| suspends(&file.text));
        state.maintenance_of(&group.id).is_none() && !is_suspended
    }

    /// Returns true if a command that takes `group` away from `node` has not been answered yet.
    pub(crate) fn is_moving_away(&self, node: usize, group: &GroupSpec) -> bool {
        let name = self.name(node);
        self.commands.values().filter(|command| !command.done).any(|command| {
            let moves = match &command.request {
                Request::Standby { .. } => command.node == node,
                Request::Takeover { .. } => command.node != node,
                Request::Failback { .. } => {
                    group.preferred_nodes.first().is_none_or(|preferred| preferred.as_str() != name)
                }
                Request::Move { name: moved, .. } => moved.as_deref() == Some(group.id.as_str()),
                Request::NodeStandby { node: target, on, .. } => *on && target.as_deref() == Some(name),
                _ => false,
            };
            let host = &self.hosts[command.node];
            moves && host.incarnation == command.incarnation && host.controller.is_some()
        })
    }
}
