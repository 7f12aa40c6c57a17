//! Tracks whether this node is isolated, and so may neither keep resources nor take any over (R-MEM-7, R-MEM-11).

use crate::cluster::Cluster;
use crate::cluster::connectivity::third_machines::Reach;
use crate::context::{Context, ContextMut};
use crate::lease::Lease;
use crate::resources::Resources;
use crate::{Output, Severity};
use hearth_types::{ResourceId, Timestamp};
use std::collections::BTreeSet;
use std::time::Duration;

/// How long a node that has booted waits for its network before it starts groups without data. Spanning tree blocks a port for
/// up to 50 s.
pub(crate) const NETWORK_WAIT: Duration = Duration::from_secs(60);

/// Returns the cause of this node's isolation as a clause, and its remedy.
pub(crate) fn describe_isolation(cluster: &Cluster) -> (&'static str, &'static str) {
    match cluster.reach(cluster.last_wake_at()) == Reach::Unsuspected || !cluster.connectivity().can_observe_peers() {
        true => ("interface of this node has a link", "its cables"),
        false => ("other machine answers this node", "its switch ports and its router"),
    }
}

impl Lease {
    /// Lets a node that is cut off continue, because an operator has confirmed that all other nodes are off.
    pub(crate) fn overrule_isolation(&mut self, cluster: &Cluster) {
        self.is_isolation_overruled |= self.is_cut_off(cluster);
        (self.isolated, self.awaits_network) = (false, false);
    }

    /// Updates the isolation. `held` lists the virtual IPs that are running on this node.
    pub(super) fn evaluate_isolation(
        &mut self,
        cx: &mut ContextMut<'_>,
        resources: &Resources,
        held: &BTreeSet<ResourceId>,
    ) {
        let now = cx.now;
        let (connectivity, lease) = (cx.cluster.connectivity(), cx.cluster.config().cluster.timing.lease());
        // Heartbeats over a serial line or a disk continue without a carrier, so recent contact means that this node is
        // not isolated. The contact must be within one lease: a peer still counts as alive after the lease has ended,
        // when everything must already stop.
        let has_recent_contact =
            cx.cluster.members().peers().any(|(_, peer)| peer.is_alive() && now.since(peer.last_received_at) < lease);
        // An isolated node withdraws its addresses. Their assignments stay, so that the withdrawal changes nothing here.
        let is_dark = !has_recent_contact
            && connectivity.carrier_count() == 0
            && (held.is_empty() || connectivity.is_isolated(now, held, lease))
            && connectivity.is_isolated(now, &self.assigned_or_held_resources(cx.cluster, resources), lease);

        let reach = cx.cluster.reach(now);
        let is_dark = is_dark || reach == Reach::Lost;
        // A daemon that has found resources running was only restarted, and its switch ports have not been blocked.
        let is_blind = reach == Reach::NotYet && self.inherited_resources.is_empty();

        let was_cut_off = self.isolated || self.is_isolation_overruled;
        self.is_isolation_overruled &= is_dark || is_blind || !(has_recent_contact || connectivity.can_observe_peers());
        self.isolated = is_dark && !self.is_isolation_overruled;
        self.awaits_network =
            is_blind && !self.is_isolation_overruled && now < cx.cluster.members().started_at() + NETWORK_WAIT;
        if (is_dark || is_blind) && !self.is_isolation_overruled {
            self.last_isolated_at = Some(now);
        }

        if self.isolated && !was_cut_off {
            let text = format!("No {}, so the node is stopping its groups.", describe_isolation(cx.cluster).0);
            cx.fx.events.record_cause(now, Severity::Error, "isolated", cx.cluster.local().clone(), text);
        } else if was_cut_off && !self.isolated && !self.is_isolation_overruled {
            let text = "This node is no longer cut off from the network.".to_owned();
            cx.fx.events.record_cause(now, Severity::Info, "isolated-ended", cx.cluster.local().clone(), text);
            // Another node may be running this node's resources by now (R-LEASE-5).
            self.begin_suspension(cx);
        }
    }

    /// Updates the pace at which the driver probes for third machines.
    pub(crate) fn pace_third_machine_probes(&mut self, cx: &mut Context<'_>) {
        let cluster = cx.cluster;
        let Some(interval) = cluster.connectivity().third_machines.interval(cluster.reach(cx.now)) else { return };
        let peer_addresses = Vec::from_iter(cluster.other_nodes().flat_map(|peer| cluster.addresses_to_probe(peer)));
        let wanted = Some((interval, peer_addresses.clone()));
        if self.third_machine_probes != wanted {
            self.third_machine_probes = wanted;
            cx.fx.out.push(Output::ProbeThirdMachines { interval, peer_addresses });
        }
    }

    /// Returns true if this node was isolated until the contact with its peer returned, so that it has served no client.
    pub(crate) fn was_isolated(&self, cluster: &Cluster, now: Timestamp) -> bool {
        self.last_isolated_at.is_some_and(|at| now.since(at) < cluster.config().cluster.timing.deadtime * 2)
    }

    pub(crate) fn is_isolated(&self) -> bool {
        self.isolated
    }

    /// Returns true if the silence of this node's peers is no evidence that they are dead.
    pub(crate) fn is_cut_off(&self, cluster: &Cluster) -> bool {
        !self.is_isolation_overruled
            && (self.isolated || self.awaits_network || !cluster.connectivity().can_observe_peers())
    }
}
