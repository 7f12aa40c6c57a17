//! The scores behind the placement of resources.crm.

use crate::LiveView;
use crate::score::{UnitExplanation, UnitPlacement};
use crate::targets::PlacementContext;
use alloc::vec::Vec;
use hearth_cib::ClusterState;

/// Returns the intended placement of each top-level resource of [`hearth_model::Rules::scored_model`].
pub fn unit_placements(state: &ClusterState, view: &LiveView) -> Vec<UnitPlacement> {
    PlacementContext::new(state, view).place(None).0
}

/// Returns the node scores of each top-level resource of [`hearth_model::Rules::scored_model`], with their sources.
pub fn explain_scores(state: &ClusterState, view: &LiveView) -> Vec<UnitExplanation> {
    let groups = PlacementContext::new(state, view);
    groups.build_engine(&groups.place_once().1).explain()
}
