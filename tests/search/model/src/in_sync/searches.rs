//! The searches of the in-sync model.

use super::{InSyncModel, Safeguard, Step};
use stateright::{Checker, Expectation, HasDiscoveries, Model, Property};

/// The result of a search.
#[derive(Debug)]
pub struct Outcome {
    /// The number of states that were visited.
    pub states: usize,
    /// The violated property and a short trace to its violation.
    pub violation: Option<(&'static str, Vec<Step>)>,
    /// The situations that the search should have reached, but did not.
    pub unreached_milestones: Vec<&'static str>,
}

impl InSyncModel {
    /// Two nodes with data, and a log that a majority decides.
    const MAJORITY: InSyncModel = InSyncModel {
        nodes: 2,
        forces_epochs: false,
        revisions: 3,
        faults: 2,
        loses_power: true,
        loses_state: true,
        omitted: None,
    };
    const THREE_NODES: InSyncModel = InSyncModel { nodes: 3, faults: 1, ..Self::MAJORITY };
    const PAIR: InSyncModel = InSyncModel { forces_epochs: true, loses_state: false, ..Self::MAJORITY };

    /// Returns the searches of `./run model`, with their names. They must find no violation.
    pub fn full_searches() -> [(&'static str, InSyncModel); 5] {
        [
            ("two nodes, a majority", InSyncModel { revisions: 5, faults: 3, ..Self::MAJORITY }),
            ("three nodes", Self::THREE_NODES),
            (
                "three nodes, more changes, no faults",
                InSyncModel { revisions: 5, faults: 0, loses_state: false, ..Self::THREE_NODES },
            ),
            ("a fenced pair, lost state", InSyncModel { revisions: 4, loses_state: true, ..Self::PAIR }),
            ("a fenced pair, three faults", InSyncModel { faults: 3, ..Self::PAIR }),
        ]
    }

    /// Returns smaller searches for the tests.
    pub fn quick_searches() -> [(&'static str, InSyncModel); 3] {
        [
            ("two nodes, a majority", Self::MAJORITY),
            ("three nodes", InSyncModel { faults: 0, loses_state: false, ..Self::THREE_NODES }),
            ("a fenced pair", InSyncModel { faults: 1, ..Self::PAIR }),
        ]
    }

    /// Returns a search without `safeguard`, which must find a violation.
    pub fn without(safeguard: Safeguard) -> InSyncModel {
        let model = match safeguard {
            Safeguard::RecoverAfterBoot | Safeguard::HoldDuringRecovery => Self::PAIR,
            Safeguard::CheckRevision => InSyncModel { revisions: 5, faults: 0, ..Self::MAJORITY },
            Safeguard::RewindOnlyFromPrimary => InSyncModel { revisions: 4, loses_power: false, ..Self::THREE_NODES },
            Safeguard::ReadPositionAfterPromotion => InSyncModel { revisions: 4, faults: 0, ..Self::THREE_NODES },
            _ => Self::MAJORITY,
        };
        InSyncModel { omitted: Some(safeguard), ..model }
    }

    /// Visits every state on one thread, or stops at a violation.
    pub fn search(self) -> Outcome {
        let (invariants, milestones): (Vec<_>, Vec<_>) =
            self.properties().into_iter().partition(|property| property.expectation == Expectation::Always);
        let checker = self.checker().finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();

        // The checker may report a path that continues after the first violation.
        let find_trace = |property: &Property<Self>| {
            let path = checker.discovery(property.name)?.into_vec().into_iter();
            let steps = path.map_while(|(state, step)| step.filter(|_| (property.condition)(&self, &state)));
            Some((property.name, steps.collect::<Vec<_>>()))
        };
        let milestones = milestones.iter().map(|property| property.name);
        Outcome {
            states: checker.unique_state_count(),
            violation: invariants.iter().filter_map(find_trace).min_by_key(|(_, trace)| trace.len()),
            unreached_milestones: milestones.filter(|name| checker.discovery(name).is_none()).collect(),
        }
    }
}
