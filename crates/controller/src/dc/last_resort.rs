//! Damping orders machines and never leaves a service with none: a carrier that has only just come back is good enough
//! for what nobody else could serve (R-MEM-7).

use crate::cluster::Cluster;
use crate::dc::Dc;
use crate::effects::Effects;
use crate::lease::{Lease, Participation};
use hearth_types::{ResourceId, Timestamp};

impl Dc {
    /// Returns true if the group of an address is unassigned and no other node can run it.
    pub(crate) fn is_last_resort(&self, cluster: &Cluster, address: &ResourceId) -> bool {
        let Some(record) = cluster.ledger().record() else { return false };
        let group = record.model.resource(address).map(|(group, _)| group);
        let Some(group) = group.filter(|group| !record.assignments.contains_key(&group.id)) else { return false };
        let view = self.alive(cluster);
        !cluster.others().any(|node| hearth_scheduler::can_run(record, &view, group, node))
    }

    /// Says at once that this machine could serve what waits here for nothing but its carrier to settle, where no other
    /// machine can run the group.
    pub(crate) fn spare_the_last(&self, cluster: &mut Cluster, lease: &Lease, fx: &mut Effects, now: Timestamp) {
        let mut unsettled = cluster.connectivity().unsettled(now).peekable();
        // Who cannot decide with others does not know what they could do.
        let knows = unsettled.peek().is_some() && lease.participation() == Participation::Full;
        let Some(record) = cluster.ledger().record().filter(|_| knows && cluster.has_quorum()) else { return };
        let view = self.alive(cluster);
        let nobody_else = |resource: &&ResourceId| {
            let Some((group, _)) = record.model.resource(resource) else { return false };
            let mut others = record.node_order.iter().filter(|name| **name != *cluster.local());
            !others.any(|name| hearth_scheduler::can_run(record, &view, group, name))
        };
        let spared: Vec<ResourceId> = unsettled.filter(nobody_else).cloned().collect();
        if !spared.is_empty() {
            cluster.connectivity_mut().spare(spared);
            fx.beat_now = true;
        }
    }
}
