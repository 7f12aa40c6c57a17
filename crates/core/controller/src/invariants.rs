//! Checks the invariants of the cluster state, the lease and the executor after each input.

use crate::{Controller, Output};
use hearth_types::invariant::Violation;
use hearth_types::{EpochName, Index, invariant};

/// A checker for the invariants of one [`Controller`]. A check is cheap unless the input has changed the cluster state
/// or a resource.
#[derive(Clone, Debug, Default)]
pub struct InvariantChecker {
    /// The epoch, the last applied entry and the wire version of the cluster state that was checked last.
    last_checked: Option<(EpochName, Index, u8)>,
    /// The number of groups that the executor had evaluated at its last check.
    evaluations: u64,
}

impl InvariantChecker {
    /// Checks `controller` after an input that has produced `outputs`.
    ///
    /// # Errors
    /// The first invariant that is broken.
    pub fn check(&mut self, controller: &Controller, outputs: &[Output]) -> Result<(), Violation> {
        self.check_cluster_state(controller)?;

        let node = &controller.node;
        node.lease.check_invariants(&node.cluster, outputs)?;

        let executor = node.resources.executor();
        for output in outputs {
            if let Output::StartOp(request) = output {
                executor.check_operation(request)?;
            }
        }
        if std::mem::replace(&mut self.evaluations, executor.evaluation_count()) != executor.evaluation_count() {
            executor.check_invariants()?;
        }
        Ok(())
    }

    fn check_cluster_state(&mut self, controller: &Controller) -> Result<(), Violation> {
        let Some(state) = controller.cluster_state() else { return Ok(()) };
        let previous = self
            .last_checked
            .as_ref()
            .filter(|(epoch, ..)| *epoch == state.epoch)
            .map(|(_, applied, version)| (*applied, *version));
        if previous.is_some_and(|(applied, _)| applied == state.applied) {
            return Ok(());
        }
        self.last_checked = Some((state.epoch.clone(), state.applied, state.wire_version));

        if let Some((applied, wire_version)) = previous {
            invariant!(applied < state.applied, "the cluster state has gone back within epoch {}", state.epoch);
            invariant!(wire_version <= state.wire_version, "the wire version was lowered");
        }
        state.check_invariants()
    }
}
