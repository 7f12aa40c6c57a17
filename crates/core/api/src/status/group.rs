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
    /// Running.
    Ok,
    /// Stopped on purpose.
    ///
    /// This includes a group that depends on a disabled resource.
    Disabled,
    /// A surplus clone instance.
    ///
    /// Instances and promoted roles are surplus beyond the number that `clone-max` and the constraints allow on the
    /// online nodes, but a clone always needs at least one.
    Spare,
    /// Unmanaged or in maintenance.
    ///
    /// The group is running.
    Unmanaged,
    /// Starting or stopping.
    ///
    /// This includes a group that is waiting for one that is.
    Changing,
    /// Down, but another clone instance is running.
    ///
    /// The running instance has the same role.
    Degraded,
    /// Down, or in a crash loop.
    Failed,
}

/// The effect on a group if a node lost power now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LossView {
    /// The node that is assumed lost.
    pub node: String,
    /// The successor of that node.
    ///
    /// The group would run there, once any obstacle in `reason` is overcome.
    pub successor: Option<String>,
    /// Why the group would not fail over.
    ///
    /// The group would be down or impaired. The value is `None` if it would fail over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The remedy for that reason.
    ///
    /// The sentence tells the operator how to make the group survive this loss.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remedy: Option<String>,
    /// True if the configuration alone is the cause.
    ///
    /// No fault or command is involved.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_configured: bool,
    /// True if the failover might still succeed.
    ///
    /// The failover would be attempted despite the reason.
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
