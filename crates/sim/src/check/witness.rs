//! Checks that a witness never starts a resource (R-LEDGER-2).

use super::{Checker, Observation, Reporter};
use crate::site::Site;
use hearth_types::OpAction;

/// A stateless checker that examines every start.
#[derive(Clone, Debug, Default)]
pub struct Witness;

impl Checker for Witness {
    fn name(&self) -> &'static str {
        "witness"
    }

    fn observe(&mut self, site: &Site, observation: &Observation<'_>, reporter: &mut Reporter<'_>) {
        if let Observation::OpStarted { node, action: OpAction::Start, spec } = observation
            && site.layout.witness == Some(*node)
        {
            reporter.report(format!("the witness {} starts {}", site.name(*node), spec.id));
        }
    }
}
