//! Checks that the probes for third machines do not delay the failover after a power loss (R-MEM-11). In a healthy pair that
//! continues on silence, the survivor must do so after `deadtime`.

use super::obligations::is_cluster_stable;
use super::{Checker, Observation, ViolationReporter};
use crate::act::Act;
use crate::layout::ms;
use crate::site::Site;
use hearth_types::Timestamp;
use std::time::Duration;

/// The time without any act after which earlier faults can no longer delay a failover.
const SETTLE_TIME: Duration = ms(2400);
/// The time for the writes that precede the report of the permit.
const WRITE_MARGIN: Duration = ms(100);

/// Tracks the power loss for which a permit is due.
#[derive(Clone, Debug, Default)]
pub struct FailoverTimeChecker {
    last_act_at: Timestamp,
    lost_at: Option<Timestamp>,
}

impl Checker for FailoverTimeChecker {
    fn name(&self) -> &'static str {
        "failover time"
    }

    fn observe(&mut self, site: &Site, observation: &Observation<'_>, reporter: &mut ViolationReporter<'_>) {
        match observation {
            Observation::Act(act) => {
                let is_settled = site.now.since(std::mem::replace(&mut self.last_act_at, site.now)) >= SETTLE_TIME;
                let is_due = matches!(act, Act::PowerOff(node) if is_settled && must_fail_over_at_once(site, *node));
                self.lost_at = is_due.then_some(site.now);
            }
            Observation::Event { event, .. } if event.name == "permit" => self.lost_at = None,
            Observation::Deadline { .. } => {
                // On the slowest permitted clock, `deadtime` ends 5 % late.
                let limit = site.longest_deadtime * 105 / 100 + WRITE_MARGIN;
                if let Some(at) = self.lost_at.take_if(|at| site.now.since(*at) > limit) {
                    reporter
                        .report(format!("a node lost power at {at}, and its peer has not continued within {limit:?}"));
                }
            }
            _ => {}
        }
    }

    fn observes_inputs(&self) -> bool {
        true
    }
}

fn must_fail_over_at_once(site: &Site, lost: usize) -> bool {
    let layout = &site.layout;
    let has_two_voters = |node: usize| site.hosts[node].announced.as_ref().is_some_and(|it| it.voters == 2);
    site.hosts.len() == 2
        && layout.permits(2).unfenced
        && !layout.tiebreaker
        && is_cluster_stable(site)
        && site.nodes().all(has_two_voters)
        && !site.may_count_as_isolated(1 - lost)
}
