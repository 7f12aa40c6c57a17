//! Freezes an owner while its peer cannot probe for its address, so that only the clocks prevent two owners (R-LEASE-1,
//! R-LEASE-9).
//!
//! Random faults rarely cut the service network and then freeze the owner for longer than deadtime, while the other
//! network stays intact.

use crate::act::Act;
use crate::layout::{Layout, ms};
use crate::rng::Rng;
use crate::run::Step;

/// Inserts a cut of the service network, followed by a freeze, at a random position in one of ten pairs.
pub(crate) fn insert_unprobed_freeze(rng: &mut Rng, layout: &Layout, steps: &mut Vec<Step>) {
    let nodes = layout.names.len();
    if nodes != 2 || !rng.chance(100) {
        return;
    }

    let node = rng.index(nodes);
    let index = nodes + rng.index(steps.len() + 1 - nodes);
    let cut = |from: usize| Act::Cut { from, to: 1 - from, link: 0 };
    let incident = [
        Step { act: cut(0), wait: ms(0) },
        Step { act: cut(1), wait: rng.duration(ms(0), ms(200)) },
        Step { act: Act::Freeze(node), wait: rng.duration(ms(400), ms(1500)) },
        Step { act: Act::Thaw(node), wait: ms(0) },
    ];
    steps.splice(index..index, incident);
}
