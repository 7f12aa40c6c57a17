//! Drivers that look after what runs, and what should not, by themselves, as hearthd does: no monitor is ordered for it, and
//! the node is told when anything is new.

use crate::agent::LiveOp;
use crate::crm::service::is_service;
use crate::layout::ms;
use crate::queue::What;
use crate::world::World;
use hearth_controller::Input;
use hearth_types::{OpAction, OpId, OpOutcome, ResourceSpec};
use std::sync::Arc;

/// One look of many.
#[derive(Clone, Debug)]
pub struct Look {
    /// On which machine.
    pub node: usize,
    /// For which run of its daemon.
    pub run: u64,
    /// Behind which operation; only the newest one of a resource counts.
    pub key: u64,
    /// The daemon's id of that operation.
    pub id: OpId,
    /// A monitor of what runs, or a probe of what does not.
    pub action: OpAction,
    /// At what.
    pub spec: Arc<ResourceSpec>,
}

impl World {
    /// An operation of the present daemon has ended: whether its driver asks from now on if it stays so.
    pub(crate) fn is_watched(&mut self, node: usize, key: u64, op: &LiveOp, outcome: &OpOutcome) -> bool {
        let action = match (op.action, outcome) {
            (OpAction::Start | OpAction::Probe | OpAction::Monitor, OpOutcome::Ok) => OpAction::Monitor,
            (OpAction::Stop, OpOutcome::Ok) | (OpAction::Probe, OpOutcome::NotRunning) => OpAction::Probe,
            _ => return false,
        };
        let repeats = self.site.layout.watches && !op.options.explicit_monitors;
        let Some(period) = action.period(&op.spec).filter(|_| repeats) else { return false };
        self.site.watched.insert((node, op.spec.id.clone()), key);
        let look = Look { node, run: op.run, key, id: op.id, action, spec: Arc::new(op.spec.clone()) };
        self.push(period, What::Look(look));
        true
    }

    pub(crate) fn look(&mut self, look: Look) {
        let (machine, id) = (&self.site.machines[look.node], &look.spec.id);
        let is_newest = self.site.watched.get(&(look.node, id.clone())) == Some(&look.key);
        // As in hearthd, every operation except a notification ends the recurring monitor.
        let busy =
            machine.ops.values().any(|op| op.run == look.run && op.spec.id == *id && op.action != OpAction::Notify);
        if machine.run != look.run || !is_newest || busy {
            return;
        }
        if !machine.stands() {
            return self.push(ms(50), What::Look(look));
        }
        let runs = match machine.agents.lie(id) {
            _ if is_service(&look.spec) && machine.agents.unwatched.contains(&(look.run, look.id)) => return,
            _ if is_service(&look.spec) => self.watch_service(look.node, look.action, &look.spec),
            Some(said) => said == OpOutcome::Ok,
            None => machine.kernel.runs(id),
        };
        if runs != (look.action == OpAction::Monitor) {
            let resource = id.clone();
            return self.feed(look.node, Input::ProcessEnded { resource });
        }
        let period = look.action.period(&look.spec).unwrap_or_default().max(ms(50));
        self.push(period, What::Look(look));
    }
}
