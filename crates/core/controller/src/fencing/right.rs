//! The right to fence. A node of a pair may fence its peer only if it is certain that the peer has not fenced it or
//! continued without it (R-PAIR-3).

use crate::cluster::Cluster;
use crate::effects::Effects;
use crate::fencing::Fencing;
use crate::lease::Lease;
use hearth_types::NodeName;
use serde::{Deserialize, Serialize};

/// The right of a node of a pair to fence its peer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum FencingRight {
    /// This node may not fence, because it may itself have been fenced.
    #[default]
    Missing,
    /// This node has had two-way contact with the peer in this boot, as a member, and has fenced no node since.
    Held,
    /// The right to fence was used against the named node. The fence command may be repeated until that node is
    /// confirmed off.
    UsedOn(NodeName),
    /// A second host has used the name of one node since the last two-way contact. The nodes would count their turns to fence
    /// from different times, and could switch each other off (R-PAIR-2).
    Suspended,
}

impl FencingRight {
    /// Returns the form that the boot note stores: whether the right is held, and the node on which it was used.
    pub(crate) fn to_boot_note(&self) -> (bool, Option<NodeName>) {
        match self {
            FencingRight::Missing | FencingRight::Suspended => (false, None),
            FencingRight::Held => (true, None),
            FencingRight::UsedOn(node) => (false, Some(node.clone())),
        }
    }

    /// Restores the right from the form that the boot note stores.
    pub(crate) fn from_boot_note((held, used_on): (bool, Option<NodeName>)) -> FencingRight {
        match used_on {
            _ if held => FencingRight::Held,
            Some(node) => FencingRight::UsedOn(node),
            None => FencingRight::Missing,
        }
    }
}

/// Returns true if this node is a member of its epoch, and has not accepted a change of voters that excludes it. An
/// accepted change may already be decided without this node knowing.
fn is_staying_member(cluster: &Cluster) -> bool {
    let next_voters = cluster.replica().pending_voters();
    cluster.replica().is_member() && (next_voters.is_empty() || next_voters.contains(cluster.local()))
}

impl Fencing {
    /// Returns the reason why this node may not fence `node`, even on an operator's command, or `None` if it may
    /// (R-PAIR-3).
    pub(crate) fn fence_refusal(&self, cluster: &Cluster, node: &NodeName) -> Option<&'static str> {
        // In a pair, only a node that cannot have been fenced itself may fence.
        let entitled = match &self.fencing_right {
            FencingRight::Missing | FencingRight::Suspended => false,
            FencingRight::Held => true,
            FencingRight::UsedOn(used_on) => used_on == node,
        };

        // A node that has never joined may be fenced without the right. A majority of the listed nodes founded the
        // first epoch, so that node cannot have fenced them.
        if cluster.has_majority_leases()
            || entitled
            || self.is_fenceable_unjoined(cluster, node)
            || self.is_peer_reported_off(cluster, node)
        {
            return None;
        }

        Some(match is_staying_member(cluster) {
            true if self.fencing_right == FencingRight::Suspended => {
                "a second host was using the name of one node when contact ended, so the nodes could switch each other off"
            }
            true => {
                "this node has received no heartbeat from it since booting, so this node may have been fenced \
                 and must not fence back"
            }
            false => "this node is not a member of the cluster, and the other node may still be running services",
        })
    }

    /// Grants or revokes the right to fence (R-PAIR-3).
    ///
    /// The right needs two-way contact with the peer, while both nodes are in the same epoch or this node is a
    /// confirmed sole voter. That contact proves that the peer has neither fenced this node nor continued without it. A
    /// node that is no longer a member loses the right, because it has agreed that the peer continues without it.
    pub(crate) fn update_fencing_right(&mut self, cluster: &Cluster, lease: &Lease, fx: &mut Effects) {
        if !cluster.config().cluster.fencing.is_configured() || cluster.has_majority_leases() {
            return;
        }
        if !is_staying_member(cluster) {
            return self.revoke_right(fx);
        }

        let Some(peer) = cluster.any_pair_peer() else { return };
        let view = cluster.members().peer(&peer);
        if cluster.members().is_local_name_duplicated() || view.is_some_and(|view| view.is_duplicated()) {
            if self.fencing_right == FencingRight::Held {
                (self.fencing_right, fx.boot_note_dirty) = (FencingRight::Suspended, true);
            }
            return;
        }

        let Some(view) = view.filter(|view| view.is_alive()) else { return };
        let peer_epoch = view.last_heartbeat.as_ref().and_then(|heartbeat| heartbeat.epoch.as_ref());
        let same_epoch = peer_epoch.is_some() && peer_epoch == cluster.epoch();
        let runs_alone = cluster.is_sole_voter() && lease.confirmed();

        if (same_epoch || runs_alone) && self.fencing_right != FencingRight::Held {
            self.fencing_right = FencingRight::Held;
            fx.boot_note_dirty = true;
        }
    }

    /// Revokes the right to fence, because this node is no longer a member.
    pub(crate) fn revoke_right(&mut self, fx: &mut Effects) {
        if self.fencing_right != FencingRight::Missing {
            self.fencing_right = FencingRight::Missing;
            fx.boot_note_dirty = true;
        }
    }
}
