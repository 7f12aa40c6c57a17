//! A read-only view of all components of a node's controller, from which reports are built.

use crate::admin::node_list::NodeListChanges;
use crate::agreement::Agreement;
use crate::background::{Deferred, is_large_cluster};
use crate::cluster::Cluster;
use crate::dc::Dc;
use crate::effects::Effects;
use crate::epoch::EpochState;
use crate::fencing::Fencing;
use crate::lease::Lease;
use crate::outages::Outages;
use crate::requests::Requests;
use crate::resources::Resources;
use hearth_cib::MemberState;

/// Shared references to every component of a node's controller, so that building a report cannot change anything.
#[derive(Clone, Copy)]
pub(crate) struct ReportContext<'a> {
    pub cluster: &'a Cluster,
    pub agreement: &'a Agreement,
    pub requests: &'a Requests,
    pub resources: &'a Resources,
    pub lease: &'a Lease,
    pub fencing: &'a Fencing,
    pub epoch: &'a EpochState,
    pub dc: &'a Dc,
    pub node_changes: &'a NodeListChanges,
    pub fx: &'a Effects,
    pub outages: &'a Outages,
    pub host: &'a crate::HostFacts,
}

impl ReportContext<'_> {
    /// Returns true if this node is a member, and nothing suggests that its cluster state is outdated. That may be the case without
    /// a link, and while the node is waiting for its peers after a pause or the return of a link.
    pub(crate) fn is_current_member(&self) -> bool {
        let (cluster, lease) = (self.cluster, self.lease);
        let local = cluster.cluster_state().and_then(|state| state.nodes.get(cluster.local()));
        local.is_some_and(|node| node.member == MemberState::Admitted && node.incarnation == cluster.incarnation())
            && lease.confirmed()
            && !(cluster.cannot_write() || cluster.is_listening() || lease.is_isolated() || lease.is_suspended())
    }

    /// Returns the result of `read`. In a large cluster, the driver computes it on another thread from a copy of the node's state.
    pub(crate) fn defer<T: Send + 'static>(
        &self,
        read: impl FnOnce(ReportContext<'_>) -> T + Send + 'static,
    ) -> Deferred<T> {
        if self.cluster.cluster_state().is_some_and(is_large_cluster) && self.cluster.replica().can_be_cloned() {
            return Deferred::new(self.clone_for_thread(read));
        }
        let result = read(*self);
        Deferred::new(move || result)
    }

    /// Clones every component, and returns a closure that runs `read` on the copy on another thread.
    pub(crate) fn clone_for_thread<T, F: FnOnce(ReportContext<'_>) -> T + Send>(
        &self,
        read: F,
    ) -> impl FnOnce() -> T + Send + use<T, F> {
        let (cluster, agreement, requests) = (self.cluster.clone(), self.agreement.clone(), self.requests.clone());
        let (resources, lease, fencing) = (self.resources.clone(), self.lease.clone(), self.fencing.clone());
        let (epoch, dc, node_changes) = (self.epoch.clone(), self.dc.clone(), self.node_changes.clone());
        let (fx, outages, host) = (self.fx.clone(), self.outages.clone(), self.host.clone());
        move || {
            read(ReportContext {
                cluster: &cluster,
                agreement: &agreement,
                requests: &requests,
                resources: &resources,
                lease: &lease,
                fencing: &fencing,
                epoch: &epoch,
                dc: &dc,
                node_changes: &node_changes,
                fx: &fx,
                outages: &outages,
                host: &host,
            })
        }
    }
}
