//! The invariants of the lease (protocol section 3). They hold after every input.

use super::Lease;
use super::rules::LeaseTerm;
use crate::Output;
use crate::cluster::Cluster;
use hearth_types::invariant::Violation;
use hearth_types::{Timestamp, invariant};

impl Lease {
    /// Checks the lease, and the outputs of the latest input that depend on it.
    pub(crate) fn check_invariants(&self, cluster: &Cluster, outputs: &[Output]) -> Result<(), Violation> {
        let now = cluster.last_wake_at();
        // The other nodes may take over once the longest lease that this node can have has passed (R-LEASE-14).
        let latest_end = || now + cluster.longest_lease(cluster.local());

        invariant!(!self.isolated || self.term == LeaseTerm::No, "an isolated node has a lease");
        if let LeaseTerm::Until(end) = self.term {
            invariant!(now < end, "the lease ended at {end}, and is still in use at {now}");
        }

        let allows = |end: Timestamp| end <= latest_end();
        for output in outputs {
            match output {
                Output::GateTick { decided_at, hold, .. } => {
                    invariant!(*decided_at <= now, "the address gate is opened from a future time");
                    invariant!(allows(*decided_at + *hold), "the address gate is opened for longer than a lease");
                }
                Output::WriteLeaseEnd { until } => {
                    invariant!(allows(*until), "the next daemon would inherit more than a lease");
                }
                Output::RenewLifetime { not_after, .. } => {
                    invariant!(allows(*not_after), "addresses are renewed after the end of the lease");
                }
                _ => {}
            }
        }
        Ok(())
    }
}
