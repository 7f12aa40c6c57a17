//! Creates this node's offer for the comparison of two diverged epochs, so that the side that has served the clients wins
//! (R-LEDGER-6).

use crate::cluster::Cluster;
use crate::epoch::EpochState;
use crate::lease::Lease;
use hearth_ledger::DivergenceOffer;
use hearth_types::{EpochName, PermitKind, ResourceSpec, Timestamp};

/// What a node that is using data adds to its connectivity. It outweighs any number of links and ping nodes.
const DATA_WEIGHT: u32 = 1 << 16;

impl EpochState {
    pub(super) fn create_offer(
        &self,
        cluster: &Cluster,
        lease: &Lease,
        now: Timestamp,
        epoch: EpochName,
    ) -> DivergenceOffer {
        // A node that is shutting down makes the weakest possible offer. If its epoch won, both sides would stop their
        // resources.
        let is_staying = cluster.shutdown().is_none();
        // A node that has not resumed its epoch since it started runs nothing that a win would preserve.
        let permit = cluster.permit().filter(|_| is_staying && lease.confirmed());
        // The links and ping nodes are counted after the repair, and do not show that this node was cut off.
        let was_isolated = lease.was_isolated(cluster, now);
        let pings = cluster.connectivity().ping_counts(now, cluster.config().cluster.timing.lease()).0;
        let reach = (cluster.connectivity().carrier_count() + u32::from(pings)).max(1);
        let data_weight = if lease.running_specs().any(ResourceSpec::holds_data) { DATA_WEIGHT } else { 0 };

        let running =
            cluster.cluster_state().map(|state| state.resources_active_on(cluster.local()).cloned().collect());
        DivergenceOffer {
            epoch,
            node: cluster.local().clone(),
            permit: if was_isolated { permit.min(Some(PermitKind::Unfenced)) } else { permit },
            connectivity: if is_staying && !was_isolated { reach + data_weight } else { 0 },
            owned_resource_count: if is_staying { cluster.replica().resources_at_split() } else { 0 },
            running: running.unwrap_or_default(),
            age_ms: now.since(self.epoch_began_at).as_millis() as u64,
            idle_ms: lease
                .idle_time_before_start()
                .map(|idle| (idle + now.since(cluster.members().started_at())).as_millis() as u64),
        }
    }
}
