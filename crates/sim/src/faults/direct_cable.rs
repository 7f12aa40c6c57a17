//! Runs of pairs whose heartbeats use a direct cable.

use super::sparse;
use crate::generate::draw_run;
use crate::layout::{DIRECT_CABLE, LinkKind};
use crate::rng::Rng;
use crate::run::Run;

/// Returns a dense or a sparse run of a pair with a direct cable. In two of three runs, the service network carries no
/// heartbeats.
pub fn draw(mut seed: u64) -> Run {
    let mut rng = Rng::new(seed, "direct cable");
    // A third node could not be connected to the cable.
    while draw_run(seed, Some(2)).layout.changing_node.is_some() {
        seed = rng.next_u64();
    }
    let mut run = if rng.chance(600) { draw_run(seed, Some(2)) } else { sparse::draw(seed, Some(2)) };

    if run.layout.links.len() == DIRECT_CABLE {
        run.layout.links.push(LinkKind::Network);
    }
    run.layout.direct_cable = true;
    run.layout.service_heartbeats = rng.chance(333);
    run
}
