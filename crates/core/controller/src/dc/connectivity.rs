//! Records in the cluster state which addresses each node can serve, and how many ping nodes it reaches.
//!
//! Rule R-MEM-9: A group moves if its owner has reached fewer ping nodes than another possible node for the duration of
//! a lease. A ping node that is a cluster node is ignored, because it stops responding exactly when that node fails. So
//! is a virtual IP, which all nodes except its owner reach.

use crate::cluster::Cluster;
use crate::cluster::address_names::expand_address_list;
use crate::dc::Dc;
use hearth_cib::{ClusterState, Entry, MemberState};
use hearth_types::{NodeName, ResourceId, Timestamp};
use std::collections::BTreeSet;
use std::time::Duration;

/// The interval at which Linux repeats an ARP request. When a ping node returns, one node can reach it this much earlier
/// than another.
const ARP_RETRY_INTERVAL: Duration = Duration::from_secs(1);

impl Dc {
    /// Proposes what each node can serve, according to its heartbeats. Carrier changes are proposed at once, and ping
    /// counts when they have been stable for the duration of a lease.
    pub(crate) fn propose_connectivity(&mut self, cluster: &mut Cluster, now: Timestamp) {
        let timing = cluster.config().cluster.timing;
        let local = (
            cluster.connectivity().unservable_resources(now, timing.carrier_grace),
            cluster.connectivity().ping_counts(now, timing.deadping),
        );
        let alive = cluster.members().peers().filter(|(_, peer)| peer.is_alive());
        let heartbeats = alive.filter_map(|(name, peer)| Some((name, peer.last_heartbeat.as_deref()?)));

        let counts = heartbeats.clone().map(|(name, heartbeat)| (name, heartbeat.ping_counts.0));
        let is_stable = self.track_ping_counts(counts.chain([(cluster.local(), local.1.0)]), now, timing.lease());

        let Some(state) = cluster.state_with_pending() else { return };
        // The counts are compared with each other, so they are proposed together (R-MEM-9). The recorded count of a silent
        // member may be from before a fault that has hit all nodes.
        let settled =
            is_stable && cluster.other_nodes().all(|name| cluster.is_reachable(name) || !state.is_admitted(name));
        let due_counts = |name, counts| (settled || are_first_and_equal(state, name, counts)).then_some(counts);
        let mut entries: Vec<Entry> = Vec::new();
        entries.extend(connectivity_entry(
            state,
            cluster.local(),
            local.0.iter(),
            due_counts(cluster.local(), local.1),
        ));
        for (name, heartbeat) in heartbeats {
            let pings = due_counts(name, heartbeat.ping_counts);
            let unservable = expand_address_list(state, &heartbeat.unservable_resources);
            entries.extend(connectivity_entry(state, name, unservable.iter(), pings));
        }

        for entry in entries {
            cluster.propose(entry);
        }
    }

    /// Notes the current ping counts of the nodes that are alive. Returns true if all have been stable for `lease`.
    fn track_ping_counts<'a>(
        &mut self,
        counts: impl Iterator<Item = (&'a NodeName, u16)> + Clone,
        now: Timestamp,
        lease: Duration,
    ) -> bool {
        let lowest = counts.clone().map(|(_, count)| count).min().unwrap_or(0);
        for (name, count) in counts.clone() {
            let previous = self.ping_counts.get(name).map(|(previous, _)| *previous);
            if previous != Some(count) {
                let is_ahead = previous.is_some_and(|previous| previous < count) && count > lowest;
                let since = if is_ahead { now + ARP_RETRY_INTERVAL } else { now };
                self.ping_counts.insert(name.clone(), (count, since));
            }
        }
        if self.ping_counts.len() > counts.clone().count() {
            self.ping_counts.retain(|name, _| counts.clone().any(|(alive, _)| alive == name));
        }
        self.ping_counts.values().all(|(_, since)| now >= *since + lease)
    }
}

/// Returns true if these are the first ping counts of a node that has joined, and the other nodes have the same. They
/// cannot move a group, and without them the node would seem to reach no ping node.
fn are_first_and_equal(state: &ClusterState, name: &NodeName, counts: (u16, u16)) -> bool {
    let mut recorded = state.nodes.values().map(|node| node.ping_counts).filter(|(_, total)| *total > 0).peekable();
    state.nodes.get(name).is_some_and(|node| node.ping_counts.1 == 0)
        && recorded.peek().is_some()
        && recorded.all(|other| other == counts)
}

/// Returns the entry that updates a node's connectivity in the cluster state, if it has changed. `pings` is `None`
/// while the counts are not stable.
fn connectivity_entry<'a>(
    state: &ClusterState,
    name: &NodeName,
    unservable: impl Iterator<Item = &'a ResourceId> + Clone,
    pings: Option<(u16, u16)>,
) -> Option<Entry> {
    let node = state.nodes.get(name).filter(|node| node.member == MemberState::Admitted)?;
    let pings = pings.unwrap_or(node.ping_counts);
    let configured = unservable.filter(|id| state.model.resource(id).is_some());
    if node.ping_counts == pings && node.unservable_resources.iter().eq(configured.clone()) {
        return None;
    }

    let unservable: BTreeSet<ResourceId> = configured.cloned().collect();
    let differs = node.unservable_resources != unservable || node.ping_counts != pings;
    differs.then(|| Entry::Connectivity { node: name.clone(), unservable, pings })
}
