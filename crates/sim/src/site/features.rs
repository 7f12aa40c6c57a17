//! Questions of the checkers about the optional features.

use super::Site;
use hearth_control::Request;
use hearth_controller::Record;
use hearth_types::{GroupId, GroupSpec};

impl Site {
    /// Returns true if every `needs::` check that a node's files have for a group passes there.
    pub fn passes_needs(&self, node: usize, group: &GroupId) -> bool {
        let machine = &self.machines[node];
        let mut checks = machine.config.model.graph.checks().get(group).into_iter().flatten();
        checks.all(|check| !check.is_required || !machine.programs.failing_checks.contains_key(&check.attribute))
    }

    /// Returns true if all `needs::` and `prefers::` checks that a node's files have for a group pass there.
    pub(crate) fn passes_checks(&self, node: usize, group: &GroupId) -> bool {
        let machine = &self.machines[node];
        let mut checks = machine.config.model.graph.checks().get(group).into_iter().flatten();
        checks.all(|check| !machine.programs.failing_checks.contains_key(&check.attribute))
    }

    /// Returns true if the cluster state of `observer` has `node` in standby.
    pub fn is_in_standby(&self, observer: usize, node: usize) -> bool {
        let machine = &self.machines[observer];
        let record = machine.controller.as_ref().and_then(|controller| controller.record());
        record.is_some_and(|record| record.overrides.standby.contains_key(&self.layout.names[node]))
    }

    /// Returns true if a node's daemon has begun to shut down.
    pub fn is_leaving(&self, node: usize) -> bool {
        self.machines[node].leaving_run == Some(self.machines[node].run)
    }

    /// Returns true if the cluster may start and stop a group.
    pub(crate) fn is_managed(&self, record: &Record, group: &GroupSpec) -> bool {
        // The judge in `crm` covers what these words suspend.
        let suspends = |text: &str| ["maintenance", "is-managed", "standby"].iter().any(|word| text.contains(word));
        record.maintenance_of(&group.id).is_none() && !self.layout.crm.last().is_some_and(|file| suspends(&file.text))
    }

    /// Returns true if a command that takes `group` away from `node` has not been answered yet.
    pub(crate) fn is_moving_away(&self, node: usize, group: &GroupSpec) -> bool {
        let name = self.name(node);
        self.orders.values().filter(|order| !order.done).any(|order| {
            let moves = match &order.request {
                Request::Standby { .. } => order.node == node,
                Request::Takeover { .. } => order.node != node,
                Request::Failback { .. } => group.preferred.first().is_none_or(|home| home.as_str() != name),
                Request::Move { name: moved, .. } => moved.as_deref() == Some(group.id.as_str()),
                Request::NodeStandby { node: target, on, .. } => *on && target.as_deref() == Some(name),
                _ => false,
            };
            let machine = &self.machines[order.node];
            moves && machine.run == order.run && machine.controller.is_some()
        })
    }
}
