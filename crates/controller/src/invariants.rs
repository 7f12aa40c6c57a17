//! Checks the invariants of the cluster state, the lease and the executor after each input.

use crate::{Controller, Output};
use hearth_types::invariant::Violation;
use hearth_types::{EpochName, Index, invariant};

/// Follows one [`Controller`]. A check costs little unless the input has changed the cluster state or a resource.
#[derive(Clone, Debug, Default)]
pub struct InvariantChecker {
    /// The epoch, the last applied entry and the wire version of the cluster state that was checked last.
    state: Option<(EpochName, Index, u8)>,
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
        if std::mem::replace(&mut self.evaluations, executor.looks()) != executor.looks() {
            executor.check_invariants()?;
        }
        Ok(())
    }

    fn check_cluster_state(&mut self, controller: &Controller) -> Result<(), Violation> {
        let Some(record) = controller.record() else { return Ok(()) };
        let before = self.state.as_ref().filter(|(epoch, ..)| *epoch == record.epoch).map(|(_, at, wire)| (*at, *wire));
        if before.is_some_and(|(applied, _)| applied == record.applied) {
            return Ok(());
        }
        self.state = Some((record.epoch.clone(), record.applied, record.wire_version));

        if let Some((applied, wire_version)) = before {
            invariant!(applied < record.applied, "the cluster state has gone back within epoch {}", record.epoch);
            invariant!(wire_version <= record.wire_version, "the wire version was lowered");
        }
        record.check_invariants()
    }
}
