//! Checks that each fault causes a bounded number of moves, so that no resource moves in circles
//! (docs/internals/protocol.md, section 8, item 7).

use super::{Checker, Observation, ViolationReporter};
use crate::site::Site;

/// The number of starts of one resource on one node that each fault, command or repair may cause. Two starts allow a
/// group to move away and back, or a failed start to be retried. The limit is an average: a few faults cause more
/// starts, but most cause none.
const STARTS_PER_FAULT: u32 = 2;
/// The starts of one resource on one node that are allowed for the start of the cluster itself.
const INITIAL_STARTS: u32 = 12;

/// Counts the faults and commands of a run, which determine how many resource starts are allowed.
#[derive(Clone, Debug, Default)]
pub struct MoveLimitChecker {
    act_count: u32,
}

impl Checker for MoveLimitChecker {
    fn name(&self) -> &'static str {
        "moves"
    }

    fn observe(&mut self, _: &Site, observation: &Observation<'_>, _: &mut ViolationReporter<'_>) {
        self.act_count += u32::from(matches!(observation, Observation::Act(_)));
    }

    fn finish(&mut self, site: &Site, reporter: &mut ViolationReporter<'_>) {
        let limit = INITIAL_STARTS + STARTS_PER_FAULT * self.act_count;
        for (node, host) in site.hosts.iter().enumerate() {
            for (resource, starts) in host.start_counts.iter().filter(|(_, starts)| **starts > limit) {
                let (name, act_count) = (site.name(node), self.act_count);
                reporter.report(format!(
                    "{resource} was started {starts} times on {name} for {act_count} faults and commands"
                ));
            }
        }
    }
}
