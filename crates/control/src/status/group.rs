//! The health of a group.

use serde::{Deserialize, Serialize};

use super::GroupView;

impl GroupView {
    /// Returns false if the group is stopped on purpose or not needed.
    pub fn is_wanted(&self) -> bool {
        !matches!(self.health, Some(GroupHealth::Disabled | GroupHealth::Spare))
    }

    /// Returns true if the group should be running and is not.
    pub fn is_down(&self) -> bool {
        self.is_wanted() && self.state != "started"
    }

    /// Returns its alias, or its id if it has none.
    pub fn label(&self) -> &str {
        self.name.as_deref().unwrap_or(&self.id)
    }
}

/// How the state of a group compares with what the configuration and the operators want.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GroupHealth {
    /// It is running.
    Ok,
    /// It is stopped on purpose, or because a resource that it depends on is.
    Disabled,
    /// It is an instance or a promoted role that its clone does not need.
    Spare,
    /// It is running, but is unmanaged or in maintenance.
    Unmanaged,
    /// It is starting or stopping, or is waiting for a group that is.
    Changing,
    /// It is down, but another instance of its clone is running in the same role.
    Degraded,
    /// It is down.
    Failed,
}
