//! Checks that a daemon does not start a resource that it knows to be running. It must adopt the resource instead
//! (R-TAKE-4).

use super::{Checker, Observation, ViolationReporter};
use crate::act::Act;
use crate::site::Site;
use hearth_types::{OpAction, OpOutcome, ResourceId};
use std::collections::BTreeMap;

/// Tracks the resources that each daemon incarnation knows to be running, or has begun to start.
#[derive(Clone, Debug, Default)]
pub struct DoubleStartChecker {
    known_running: BTreeMap<(usize, ResourceId), u64>,
}

impl Checker for DoubleStartChecker {
    fn name(&self) -> &'static str {
        "double start"
    }

    fn observe(&mut self, site: &Site, observation: &Observation<'_>, reporter: &mut ViolationReporter<'_>) {
        match observation {
            Observation::OpStarted { node, action: OpAction::Start, spec } => {
                let key = (*node, spec.id.clone());
                let incarnation = site.hosts[*node].incarnation;
                let is_repeated =
                    self.known_running.get(&key) == Some(&incarnation) && site.hosts[*node].kernel.is_running(&spec.id);
                if is_repeated && spec.address().is_none() && !site.excuses.may_be_misreported(&spec.id) {
                    reporter.report(format!("{} starts {} again, although it is running", site.name(*node), spec.id));
                }
                self.known_running.insert(key, incarnation);
            }
            Observation::OpStarted { node, action: OpAction::Stop, spec } => {
                self.known_running.remove(&(*node, spec.id.clone()));
            }
            Observation::OpEnded { node, op, outcome } => {
                let key = (*node, op.spec.id.clone());
                let is_running = **outcome == OpOutcome::Ok && !matches!(op.action, OpAction::Stop);
                if op.incarnation != site.hosts[*node].incarnation {
                    return;
                }
                if is_running {
                    self.known_running.insert(key, op.incarnation);
                } else {
                    self.known_running.remove(&key);
                }
            }
            Observation::Act(Act::ResourceDies { node, resource }) => {
                self.known_running.remove(&(*node, ResourceId::from(resource.as_str())));
            }
            _ => {}
        }
    }
}
