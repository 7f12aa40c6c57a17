//! Checks that a pair has no fence loop (docs/protocol.md, section 8, item 7).
//!
//! A node that has not heard its peer since it booted may itself have been fenced, so it must not fence (R-PAIR-3). The
//! exception is a configuration that allows it, once a device has reported the peer as off (R-PAIR-6).

use super::{Checker, Observation, Reporter};
use crate::site::Site;

/// A stateless checker. Each host records which peers it has heard since it booted.
#[derive(Clone, Debug, Default)]
pub struct FenceLoop;

impl Checker for FenceLoop {
    fn name(&self) -> &'static str {
        "fence loop"
    }

    fn observe(&mut self, site: &Site, observation: &Observation<'_>, reporter: &mut Reporter<'_>) {
        let Observation::FenceRequested { node, target } = observation else { return };
        let heard = site.hosts[*node].heard_since_boot & (1 << target) != 0;
        let is_confirmed_off =
            site.layout.starts_without_peer && site.hosts[*node].confirmed_off_since_boot & (1 << target) != 0;
        if site.is_pair() && !heard && !is_confirmed_off {
            let (name, other) = (site.name(*node), site.name(*target));
            reporter.report(format!("{name} fences {other}, which it has not heard since it booted"));
        }
    }
}
