//! Checks that a node reports a rolled-back disk only after a real restore, and not because a daemon was killed or a
//! write was lost (R-LEDGER-3). A node that had a duplicate is exempt, because neither of the two disks has all writes.

use super::{Checker, Observation, ViolationReporter};
use crate::act::Act;
use crate::site::Site;

/// Tracks the nodes whose disk may hold an older copy, as a bit set.
#[derive(Clone, Debug, Default)]
pub struct RollbackChecker {
    restored_nodes: u128,
}

impl Checker for RollbackChecker {
    fn name(&self) -> &'static str {
        "put back"
    }

    fn observe(&mut self, site: &Site, observation: &Observation<'_>, reporter: &mut ViolationReporter<'_>) {
        match observation {
            Observation::Act(Act::Restore(node) | Act::Duplicate(node, true)) => self.restored_nodes |= 1 << node,
            Observation::Event { node, event }
                if event.name == "state-rolled-back" && self.restored_nodes & (1 << node) == 0 =>
            {
                reporter.report(format!(
                    "{} reports a rolled-back disk, but the disk was never restored",
                    site.name(*node)
                ));
            }
            _ => {}
        }
    }
}
