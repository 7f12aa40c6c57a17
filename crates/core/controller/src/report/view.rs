//! A read-only view of all components of a node's controller, from which reports are built.

use crate::admin::node_list::NodeListChanges;
use crate::agreement::Agreement;
use crate::cluster::Cluster;
use crate::dc::Dc;
use crate::effects::Effects;
use crate::epoch::EpochState;
use crate::fencing::Fencing;
use crate::lease::Lease;
use crate::requests::Requests;
use crate::resources::Resources;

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
}

impl ReportContext<'_> {
    /// Clones every component, and returns a closure that runs `read` on the copy on another thread.
    pub(crate) fn clone_for_thread<T, F: FnOnce(ReportContext<'_>) -> T + Send>(
        &self,
        read: F,
    ) -> impl FnOnce() -> T + Send + use<T, F> {
        let (cluster, agreement, requests) = (self.cluster.clone(), self.agreement.clone(), self.requests.clone());
        let (resources, lease, fencing) = (self.resources.clone(), self.lease.clone(), self.fencing.clone());
        let (epoch, dc, node_changes) = (self.epoch.clone(), self.dc.clone(), self.node_changes.clone());
        let fx = self.fx.clone();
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
            })
        }
    }
}
