//! For how long a node that has just started waits for others that it has not heard yet (R-MEM-8).

use crate::cluster::Cluster;
use hearth_types::Timestamp;

impl Cluster {
    /// A witness or a tiebreaker that answers shows that the network is up. Where a device turns machines off nobody is
    /// hastened: one that only takes longer to boot would be turned off. A written `initdead` is always waited for.
    pub(crate) fn note_who_answers(&mut self, now: Timestamp, disk_answers: bool) {
        if self.config.cluster.fencing.is_configured() || self.config.cluster.timing.initdead_is_written {
            return self.members.answered(now, false);
        }
        let lease = self.config.cluster.timing.lease();
        let answers = if self.is_many() {
            self.config.resources.witnesses.iter().any(|witness| self.members.is_alive(witness))
        } else if self.config.cluster.tiebreaker_disk.is_some() {
            disk_answers
        } else {
            self.config.cluster.permits.tiebreaker_ping && !self.connectivity.favoured_for(now, lease).is_zero()
        };
        self.members.answered(now, answers);
    }
}
