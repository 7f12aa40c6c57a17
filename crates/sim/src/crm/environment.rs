//! Varies what surrounds a plan: the default router, switch ports that forward nothing, and the protection of a pair. A plan is
//! drawn without them, so that the regression seeds keep their timing.

use super::event::{Outage, PlanEvent};
use super::play::CrmPlan;
use crate::Rng;
use crate::layout::{Layout, ms};
use std::time::Duration;

/// The network and the protection of a plan. The default is a fenced cluster without a router.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Environment {
    default_router: bool,
    /// True if a node is cut off by a silent switch port, instead of a split.
    pub(super) has_silent_ports: bool,
    /// The time for which the switch port of a node that boots forwards nothing.
    port_delay: Option<Duration>,
    /// True for a pair without fence devices.
    is_unfenced: bool,
    unfenced_takeover: Option<bool>,
}

/// Returns the plan with a random environment.
pub fn draw_environment(mut plan: CrmPlan) -> CrmPlan {
    let mut rng = Rng::new(plan.seed, "environment");
    let default_router = rng.chance(750);
    // The checker accepts no two owners, and an unfenced pair may have them after a split.
    let has_split =
        plan.episodes.iter().any(|episode| matches!(episode.event, PlanEvent::Outage(Outage::Partition(_))));
    let is_unfenced = plan.design.nodes == 2 && !has_split && rng.chance(400);
    let has_late_ports = (default_router || !is_unfenced) && rng.chance(500);

    plan.environment = Environment {
        default_router,
        has_silent_ports: rng.chance(600),
        port_delay: has_late_ports.then(|| rng.duration(ms(100), ms(5000))),
        is_unfenced,
        unfenced_takeover: *rng.pick(&[None, None, Some(true), Some(false)]),
    };
    plan
}

impl Environment {
    pub(super) fn apply_to_layout(&self, layout: &mut Layout) {
        (layout.default_router, layout.stonith) = (self.default_router, !self.is_unfenced);
        layout.unfenced_takeover = self.unfenced_takeover;
        layout.majority_unfenced_takeover = self.unfenced_takeover.filter(|is_yes| !is_yes);
    }

    /// Returns the node whose port is silent while these nodes are booting, and the duration of that fault.
    pub(super) fn late_port(&self, mut booting: impl Iterator<Item = usize>) -> Option<(usize, Duration)> {
        booting.next().zip(self.port_delay)
    }
}
