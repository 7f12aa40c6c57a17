//! The kinds of requested placements, and the entry that ends one (R-TAKE-15).
//!
//! The kind follows from [`RequestedPlacement::by`], which every release stores in the same form.

use hearth_types::{GroupId, Index};

use crate::{ClusterState, Rejection, RequestKind, RequestLabel, RequestedPlacement};

/// The author of the placements that pin adopted groups. It is a stored format.
pub const ADOPTION_AUTHOR: &str = "adoption";
/// The author of the placements that return a group to the node with its newest data. It is a stored format.
pub const DATA_RETURN_AUTHOR: &str = "it was the last node to use the data";

/// The origin of a requested placement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlacementKind {
    /// An operator has chosen the node. Only this kind overrides `prefers::` checks.
    Move,
    /// The group was found running on the node.
    Adoption,
    /// The group should return to its preferred node. The placement ends when the group arrives.
    Failback,
    /// The group should return to the node that it had before a drill. The placement ends when the group arrives.
    DrillReturn,
    /// The group has waited for the node that held its data. The placement ends when the group and its dependents have started.
    DataReturn,
}

impl RequestedPlacement {
    /// Returns the origin of the placement.
    pub fn kind(&self) -> PlacementKind {
        match RequestLabel::decode(&self.by) {
            None if self.by == ADOPTION_AUTHOR => PlacementKind::Adoption,
            None if self.by == DATA_RETURN_AUTHOR => PlacementKind::DataReturn,
            Some(label) if label.kind == RequestKind::Failback => PlacementKind::Failback,
            Some(label) if label.kind == RequestKind::Move && label.is_drill() => PlacementKind::DrillReturn,
            _ => PlacementKind::Move,
        }
    }
}

impl ClusterState {
    /// Removes the placement that the log entry at `index` requested. The entry is rejected if a newer placement has
    /// replaced that one.
    pub(crate) fn end_placement(&mut self, group: &GroupId, index: Index) -> Result<(), Rejection> {
        if self.placements.get(group).is_none_or(|placement| placement.index != index) {
            return Err(Rejection::PlacementReplaced { group: group.clone() });
        }
        self.placements.remove(group);
        Ok(())
    }
}
