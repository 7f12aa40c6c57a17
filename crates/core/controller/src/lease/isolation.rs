//! Tracks whether this node is isolated, and so may neither keep resources nor take any over (R-MEM-7).

use crate::Severity;
use crate::cluster::Cluster;
use crate::context::ContextMut;
use crate::lease::Lease;
use crate::resources::Resources;
use hearth_types::ResourceId;
use std::collections::BTreeSet;

impl Lease {
    /// Lets a node that is cut off continue, because an operator has confirmed that all other nodes are off.
    pub(crate) fn overrule_isolation(&mut self, cluster: &Cluster) {
        self.is_isolation_overruled |= self.is_cut_off(cluster);
        self.isolated = false;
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

        let was_cut_off = self.isolated || self.is_isolation_overruled;
        self.is_isolation_overruled &= is_dark || !(has_recent_contact || connectivity.can_observe_peers());
        self.isolated = is_dark && !self.is_isolation_overruled;

        if self.isolated && !was_cut_off {
            let text = "No interface of this node has a link, so the node is stopping its groups.".to_owned();
            cx.fx.events.record_cause(now, Severity::Error, "isolated", cx.cluster.local().clone(), text);
        } else if was_cut_off && !self.isolated && !self.is_isolation_overruled {
            let text = "An interface of this node has a link again.".to_owned();
            cx.fx.events.record_cause(now, Severity::Info, "isolated-ended", cx.cluster.local().clone(), text);
            // Another node may be running this node's resources by now (R-LEASE-5).
            self.begin_suspension(cx);
        }
    }

    pub(crate) fn is_isolated(&self) -> bool {
        self.isolated
    }

    /// Returns true if the silence of this node's peers is no evidence that they are dead.
    pub(crate) fn is_cut_off(&self, cluster: &Cluster) -> bool {
        !self.is_isolation_overruled && (self.isolated || !cluster.connectivity().can_observe_peers())
    }
}
