//! Unplugs all cables of a node with a watchdog while its agents fail to stop their resources (R-LEASE-6).
//!
//! Random faults rarely combine these three conditions for as long as a watchdog needs.

use crate::act::Act;
use crate::agent::AgentFault;
use crate::layout::{Layout, ms};
use crate::rng::Rng;
use crate::run::Step;

/// Inserts failing stops and the unplugging of all cables of one node at a random position, in half of the runs with
/// watchdogs.
pub(crate) fn insert_isolation_with_failing_stops(rng: &mut Rng, layout: &Layout, steps: &mut Vec<Step>) {
    if layout.watchdog.is_none() || !rng.chance(500) {
        return;
    }

    let nodes = layout.names.len();
    let node = rng.index(nodes);
    let index = nodes + rng.index(steps.len() + 1 - nodes);
    let mut stuck = Vec::new();
    for spec in layout.resources().iter().filter(|spec| spec.address().is_none()) {
        if rng.chance(700) {
            let fault = [AgentFault::FailStop, AgentFault::HangStop][rng.index(2)];
            stuck.push(Act::Agent { node, resource: spec.id.as_str().to_owned(), fault: Some(fault) });
        }
    }

    let networks = (0..layout.links.len()).filter(|link| layout.interface(*link).is_some());
    stuck.extend(networks.map(|link| Act::Pull { node, link }));
    let mut stuck: Vec<Step> = stuck.into_iter().map(|act| Step { act, wait: ms(0) }).collect();
    if let Some(last) = stuck.last_mut() {
        // The incident may end before, at or after the reset. With three or more nodes, it may also outlast the other
        // nodes' conclusion that the reset has happened.
        last.wait = rng.duration(ms(2000), if nodes > 2 { ms(13_000) } else { ms(5500) });
    }
    steps.splice(index..index, stuck);
}
