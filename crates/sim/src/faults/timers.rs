//! Gives the nodes different deadtimes, and changes them between the other faults (R-LEASE-14).

use crate::act::Act;
use crate::layout::Layout;
use crate::rng::Rng;
use crate::run::Step;
use std::time::Duration;

/// Adds deadtime changes to one run in five. No deadtime is shorter than the layout's, so each remains valid for the
/// layout's keepalive.
pub(crate) fn insert_deadtime_changes(rng: &mut Rng, layout: &Layout, steps: &mut Vec<Step>) {
    if !rng.chance(200) {
        return;
    }
    for change in 0..1 + rng.below(4) {
        let deadtime = layout.timing.deadtime * [1, 2, 4][rng.index(3)];
        let index = if change == 0 { 0 } else { rng.index(steps.len() + 1) };
        steps.insert(index, Step { act: Act::Deadtime(rng.index(layout.names.len()), deadtime), wait: Duration::ZERO });
    }
}
