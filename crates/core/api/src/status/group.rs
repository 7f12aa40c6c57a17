//! The health of a group, and its forecast.

use alloc::format;
use alloc::string::String;
use serde::{Deserialize, Serialize};

use super::{GroupView, RunState};

impl GroupView {
    /// Returns false if the group is stopped on purpose or not needed.
    pub fn is_wanted(&self) -> bool {
        !matches!(self.health, Some(GroupHealth::Disabled | GroupHealth::Spare))
    }

    /// Returns true if the group should be running and is not.
    pub fn is_down(&self) -> bool {
        self.is_wanted() && self.state != RunState::Started
    }

    /// Returns a node loss that the group would not survive. A risk that a fault causes is preferred to one that
    /// follows from the configuration.
    pub fn unsurvivable_loss(&self) -> Option<&LossView> {
        self.losses.iter().filter(|loss| loss.reason.is_some()).min_by_key(|loss| loss.is_configured)
    }

    /// Returns true if this group is the group `old`, possibly after a configuration change. That is the case if both
    /// have the same id or alias, or share a resource.
    pub fn is_successor_of(&self, old: &GroupView) -> bool {
        let has_alias = self.name.is_some() && self.name == old.name;
        self.id == old.id || has_alias || self.resources.iter().any(|id| old.resources.contains(id))
    }

    /// Returns the group's alias, or its id if it has none.
    pub fn label(&self) -> &str {
        self.name.as_deref().unwrap_or(&self.id)
    }
}

/// How the state of a group compares with what the configuration and the operators want.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GroupHealth {
    /// The group is running.
    Ok,
    /// The group is stopped on purpose, or because a resource that it depends on is.
    Disabled,
    /// The group is an instance or a promoted role that its clone does not need.
    Spare,
    /// The group is running, but is unmanaged or in maintenance.
    Unmanaged,
    /// The group is starting or stopping, or is waiting for a group that is.
    Changing,
    /// The group is down, but another instance of its clone is running in the same role.
    Degraded,
    /// The group should be running but is down.
    Failed,
}

/// The effect on a group if a node lost power now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LossView {
    /// The node that is assumed lost.
    pub node: String,
    /// The node on which the group would run, once any obstacle in `reason` is overcome.
    pub successor: Option<String>,
    /// The reason why the group would be down or impaired; `None` if it would fail over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// A sentence that tells the operator how to make the group survive this loss.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remedy: Option<String>,
    /// True if the reason follows from the configuration alone, and not from a fault or a command.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_configured: bool,
    /// True if the failover would be attempted despite the reason, and might succeed.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_uncertain: bool,
}

impl LossView {
    /// Describes the loss for the group called `label`, in sentences.
    pub fn describe_for_group(&self, label: &str) -> String {
        let LossView { node, successor, reason, remedy, .. } = self;
        let remedy = remedy.as_ref().map(|remedy| format!(" {remedy}")).unwrap_or_default();
        let verb = if self.is_uncertain { "might" } else { "would" };
        match (reason, successor) {
            (Some(reason), _) => format!("{label} {verb} not survive the loss of {node}: {reason}.{remedy}"),
            (None, Some(successor)) => format!("If {node} fails, {label} will move to {successor}."),
            (None, None) => format!("If {node} fails, the other instances of {label} will keep running."),
        }
    }
}
