//! Decides how long a node that has just started waits for peers that it has not seen yet (R-MEM-8).

use crate::cluster::Cluster;
use hearth_types::Timestamp;

impl Cluster {
    /// Lets the default `initdead` end early if a witness or tiebreaker responds, because that shows that the network
    /// is up.
    ///
    /// This shortcut is not used with fence devices, which would switch off a node that is merely booting slowly. An
    /// `initdead` that is set in ha.cf is never shortened either.
    pub(crate) fn update_initdead(&mut self, now: Timestamp, disk_responds: bool) {
        if self.config.cluster.fencing.is_configured() || self.config.cluster.timing.is_initdead_explicit {
            return self.members.set_network_up(now, false);
        }

        let lease = self.config.cluster.timing.lease();
        let is_network_up = if self.is_majority_mode() {
            self.config.resources.witnesses.iter().any(|witness| self.members.is_alive(witness))
        } else if self.config.cluster.tiebreaker_disk.is_some() {
            disk_responds
        } else {
            self.config.cluster.permits.tiebreaker_ping
                && !self.connectivity.ping_majority_duration(now, lease).is_zero()
        };
        self.members.set_network_up(now, is_network_up);
    }
}
