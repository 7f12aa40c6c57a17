//! `hearthd --adopt` interrupts nothing that it finds running (R-TAKE-14).

use super::{Blame, Checker, Seen};
use crate::act::{Act, FeatureAct};
use crate::machine::Machine;
use crate::site::Site;
use hearth_types::{OpAction, ResourceId};
use std::collections::BTreeSet;

/// Tracks the resources that were found, until something other than the start of the daemons happens.
#[derive(Clone, Debug, Default)]
pub struct Adoption {
    adopting: BTreeSet<usize>,
    found: BTreeSet<ResourceId>,
}

impl Checker for Adoption {
    fn name(&self) -> &'static str {
        "adoption"
    }

    fn see(&mut self, site: &Site, seen: &Seen<'_>, blame: &mut Blame<'_>) {
        match seen {
            Seen::Act(Act::Feature(node, FeatureAct::Adopt)) => _ = self.adopting.insert(*node),
            Seen::Act(Act::Feature(node, FeatureAct::Found(group))) if self.adopting.len() == site.machines.len() => {
                let group = site.machines[*node].config.resources.group(&group.as_str().into());
                self.found.extend(group.into_iter().flat_map(|group| &group.resources).map(|spec| spec.id.clone()));
            }
            // `--adopt` has no effect on a daemon whose predecessor has joined the cluster.
            Seen::Event { node, event } if event.name == "adopt-ignored" && site.machines[*node].run > 1 => {
                self.found.clear();
            }
            Seen::Act(Act::Start(_) | Act::Kill(_)) => {}
            Seen::Act(_) => self.found.clear(),
            Seen::OpStarted { node, action: action @ (OpAction::Start | OpAction::Stop), spec } => {
                // The ordinary rules apply when a daemon is late, or absent for half a lease.
                let is_late = |machine: &Machine| {
                    let limit = site.layout.timing.lease() / 2;
                    machine.run == 0 || machine.absent_since.is_some_and(|since| site.now.since(since) >= limit)
                };
                if site.machines.iter().any(is_late) {
                    self.found.clear();
                }
                if self.found.contains(&spec.id) && !site.excuse.excuses(&spec.id) {
                    blame.that(format!("{action:?} of the running {} on {}", spec.id, site.name(*node)));
                }
            }
            _ => {}
        }
    }
}
