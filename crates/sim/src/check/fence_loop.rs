//! Checks that a pair has no fence loop (docs/internals/protocol.md, section 8, item 7).
//!
//! A node that has received no packet from its peer since it booted may itself have been fenced, so it must not fence
//! (R-PAIR-3). The exception is `wait_for_all no`, once a device has reported the peer as off (R-PAIR-6).

use super::{Checker, Observation, ViolationReporter};
use crate::site::Site;

/// Detects fence loops in a pair. The checker needs no state, because each host records the peers from which it has
/// received packets since its boot.
#[derive(Clone, Debug, Default)]
pub struct FenceLoopChecker;

impl Checker for FenceLoopChecker {
    fn name(&self) -> &'static str {
        "fence loop"
    }

    fn observe(&mut self, site: &Site, observation: &Observation<'_>, reporter: &mut ViolationReporter<'_>) {
        let Observation::FenceRequested { node, target } = observation else { return };
        let has_seen_target = site.hosts[*node].peers_seen_since_boot & (1 << target) != 0;
        let is_confirmed_off =
            site.layout.starts_without_peer && site.hosts[*node].confirmed_off_since_boot & (1 << target) != 0;
        if site.is_pair() && !has_seen_target && !is_confirmed_off {
            let (name, other) = (site.name(*node), site.name(*target));
            reporter.report(format!("{name} fences {other}, which it has not heard since it booted"));
        }
    }
}
