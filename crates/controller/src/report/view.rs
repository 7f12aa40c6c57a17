//! A node as whoever reports of it sees it.

use crate::admin::change_nodes::NodeChanges;
use crate::admin::rewrite::Rewriting;
use crate::agreement::Agreement;
use crate::cluster::Cluster;
use crate::dc::Dc;
use crate::effects::Effects;
use crate::epoch::EpochState;
use crate::fencing::Fencing;
use crate::lease::Lease;
use crate::requests::Requests;
use crate::resources::Resources;

/// Every part of a node, lent for reading: whoever asks changes nothing.
#[derive(Clone, Copy)]
pub(crate) struct View<'a> {
    pub cluster: &'a Cluster,
    pub agreement: &'a Agreement,
    pub requests: &'a Requests,
    pub resources: &'a Resources,
    pub lease: &'a Lease,
    pub fencing: &'a Fencing,
    pub epoch: &'a EpochState,
    pub dc: &'a Dc,
    pub node_changes: &'a NodeChanges,
    pub rewriting: &'a Rewriting,
    pub fx: &'a Effects,
}

impl View<'_> {
    /// Copies every part, to be read on another thread.
    pub(crate) fn copied_for<T, F: FnOnce(View<'_>) -> T + Send>(
        &self,
        read: F,
    ) -> impl FnOnce() -> T + Send + use<T, F> {
        let (cluster, agreement, requests) = (self.cluster.clone(), self.agreement.clone(), self.requests.clone());
        let (resources, lease, fencing) = (self.resources.clone(), self.lease.clone(), self.fencing.clone());
        let (epoch, dc, node_changes) = (self.epoch.clone(), self.dc.clone(), self.node_changes.clone());
        let (rewriting, fx) = (self.rewriting.clone(), self.fx.clone());
        move || {
            read(View {
                cluster: &cluster,
                agreement: &agreement,
                requests: &requests,
                resources: &resources,
                lease: &lease,
                fencing: &fencing,
                epoch: &epoch,
                dc: &dc,
                node_changes: &node_changes,
                rewriting: &rewriting,
                fx: &fx,
            })
        }
    }
}
