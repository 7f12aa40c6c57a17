//! Checks that each fault causes a bounded number of moves, so that no resource moves in circles (docs/protocol.md,
//! section 8, item 7).

use super::{Checker, Observation, Reporter};
use crate::site::Site;

/// The starts of one resource on one node that each fault, command or repair may cause: a group moves away and back, or
/// a failed start is retried. Most acts cause none, which makes up for those that cause more.
const STARTS_PER_FAULT: u32 = 2;
/// The starts of one resource on one node that are allowed for the start of the cluster itself.
const INITIAL_STARTS: u32 = 12;

/// Counts the acts of a run.
#[derive(Clone, Debug, Default)]
pub struct Moves {
    acts: u32,
}

impl Checker for Moves {
    fn name(&self) -> &'static str {
        "moves"
    }

    fn observe(&mut self, _: &Site, observation: &Observation<'_>, _: &mut Reporter<'_>) {
        self.acts += u32::from(matches!(observation, Observation::Act(_)));
    }

    fn finish(&mut self, site: &Site, reporter: &mut Reporter<'_>) {
        let limit = INITIAL_STARTS + STARTS_PER_FAULT * self.acts;
        for (node, host) in site.hosts.iter().enumerate() {
            for (resource, starts) in host.starts.iter().filter(|(_, starts)| **starts > limit) {
                let (name, acts) = (site.name(node), self.acts);
                reporter
                    .report(format!("{resource} was started {starts} times on {name} for {acts} faults and commands"));
            }
        }
    }
}
