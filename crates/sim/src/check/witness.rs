//! Checks that a witness never starts a resource (R-LEDGER-2).

use super::{Checker, Observation, ViolationReporter};
use crate::site::Site;
use hearth_types::OpAction;

/// Reports any resource start on a witness node.
#[derive(Clone, Debug, Default)]
pub struct WitnessChecker;

impl Checker for WitnessChecker {
    fn name(&self) -> &'static str {
        "witness"
    }

    fn observe(&mut self, site: &Site, observation: &Observation<'_>, reporter: &mut ViolationReporter<'_>) {
        if let Observation::OpStarted { node, action: OpAction::Start, spec } = observation
            && site.layout.witness == Some(*node)
        {
            reporter.report(format!("the witness {} starts {}", site.name(*node), spec.id));
        }
    }
}
