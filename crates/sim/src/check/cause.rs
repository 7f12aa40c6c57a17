//! Checks that every start and stop has a chain of causes that leads back to an external event.

use super::{Checker, Observation, ViolationReporter};
use crate::site::Site;
use hearth_controller::EventId;
use std::collections::BTreeSet;

/// Remembers the ids of the events of each daemon incarnation.
#[derive(Clone, Debug, Default)]
pub struct CauseChecker {
    emitted_events: BTreeSet<(usize, u64, EventId)>,
}

impl Checker for CauseChecker {
    fn name(&self) -> &'static str {
        "cause"
    }

    fn observe(&mut self, site: &Site, observation: &Observation<'_>, reporter: &mut ViolationReporter<'_>) {
        let Observation::Event { node, event } = observation else { return };
        let incarnation = site.hosts[*node].incarnation;
        if site.hosts[*node].disk.failed {
            // Events that follow a failed write are never emitted (R-LEDGER-3), so causes may be missing.
            return;
        }

        let needs_cause = event.name == "resource-starting" || event.name == "resource-stopping";
        match event.cause {
            Some(cause) if !self.emitted_events.contains(&(*node, incarnation, cause)) => {
                let name = site.name(*node);
                reporter.report(format!(
                    "{} of {} on {name} has a cause that was never emitted",
                    event.name, event.subject
                ));
            }
            None if needs_cause => {
                reporter.report(format!("{} of {} on {} has no cause", event.name, event.subject, site.name(*node)));
            }
            _ => {}
        }
        self.emitted_events.insert((*node, incarnation, event.id));
    }
}
