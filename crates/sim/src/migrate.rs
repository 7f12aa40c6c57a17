//! Live migration between two nodes. The service is on exactly one of them at any moment, and an agent may report a
//! failure although the service has moved.

use crate::agent::{PlannedOutcome, RunningOp};
use crate::world::Simulator;
use hearth_types::{OpAction, OpOutcome};

/// The prefix of the argument that names the destination node.
const TARGET_ARGUMENT: &str = "CRM_meta_migrate_target=";

impl Simulator {
    pub(crate) fn finish_migration_op(&mut self, node: usize, op: &RunningOp) -> OpOutcome {
        let (now, id) = (self.site.now, &op.spec.id);
        let failed = OpOutcome::Failed { code: Some(1), message: "told to fail".into() };
        let outcome = match op.planned {
            _ if op.cancelled => OpOutcome::Cancelled,
            PlannedOutcome::Succeeds => OpOutcome::Ok,
            PlannedOutcome::Hangs => OpOutcome::TimedOut { message: String::new() },
            _ => failed.clone(),
        };

        if op.action == OpAction::MigrateFrom {
            return if self.site.hosts[node].kernel.is_running(id) { outcome } else { failed };
        }

        let name = op.spec.args.iter().find_map(|arg| arg.strip_prefix(TARGET_ARGUMENT));
        let target = name.and_then(|name| self.site.layout.node(name));
        let target = target.filter(|target| self.site.reaches(node, *target, 0));
        let moves = outcome == OpOutcome::Ok || self.site.hosts[node].rng.chance(500);
        let Some(target) = target.filter(|_| moves) else {
            return if outcome == OpOutcome::Ok { failed } else { outcome };
        };

        let Some(active) = self.site.hosts[node].kernel.running.get(id).cloned() else { return failed };
        self.site.hosts[node].kernel.remove(now, id);
        self.site.hosts[target].kernel.running.insert(id.clone(), active);
        outcome
    }
}
