//! The scores behind the placement of resources.crm.

use crate::Alive;
use crate::score::{Place, Why};
use crate::targets::Groups;
use alloc::vec::Vec;
use hearth_cib::Record;

/// Returns where the planner wants each unit of [`hearth_model::Rules::scored_model`].
pub fn places(record: &Record, view: &Alive) -> Vec<Place> {
    Groups::new(record, view).place(None).0
}

/// Returns the scores of each of these units, with their sources.
pub fn scores(record: &Record, view: &Alive) -> Vec<Why> {
    let groups = Groups::new(record, view);
    groups.present(&groups.place_once().1).why()
}
