//! Values that follow from ha.cf, and that several modules need.

use crate::cluster::Cluster;
use hearth_config::FenceDevice;
use hearth_types::{NodeName, PermitKind};
use hearth_wire::{Heartbeat, Tiebreaker};
use std::time::Duration;

impl Cluster {
    /// Returns how long address probes must stay unanswered before a virtual IP counts as unused. See
    /// [`hearth_config::Timing::address_silence`].
    pub(crate) fn quiet_period(&self) -> Duration {
        self.config.cluster.timing.address_silence()
    }

    /// Returns the kernel lifetime of this node's ungated virtual IPs.
    pub(crate) fn address_lifetime(&self) -> Duration {
        hearth_config::address_lifetime(self.lease())
    }

    pub(crate) fn fence_devices(&self) -> &[FenceDevice] {
        &self.config.cluster.fencing.devices
    }

    /// Returns the levels of fence devices with which this node can switch `target` off. Each level lists the indices
    /// of the devices that must all succeed.
    pub(crate) fn fence_levels(&self, target: &NodeName) -> Vec<Vec<usize>> {
        self.config.cluster.fencing.levels(&self.local, target)
    }

    /// Returns true if the sender's ha.cf has the same cluster settings as the local one.
    pub(crate) fn has_same_settings(&self, heartbeat: &Heartbeat) -> bool {
        heartbeat.config_digests.0 == self.digest.0 || self.mirrors_fence_devices(heartbeat)
    }

    /// Returns true if the sender's cluster settings and resources are the same as the local ones.
    pub(crate) fn has_same_files(&self, heartbeat: &Heartbeat) -> bool {
        heartbeat.config_digests.1 == self.digest.1 && self.has_same_settings(heartbeat)
    }

    /// Returns true if each node of a pair has fence devices only for the other, and the files otherwise match.
    fn mirrors_fence_devices(&self, heartbeat: &Heartbeat) -> bool {
        hearth_config::mirrored_digest(&self.config.cluster) == Some(heartbeat.config_digests.0)
    }

    /// Returns true if the peer is known to have the fence devices for this node that the local ha.cf omits.
    pub(crate) fn peer_has_own_fence_devices(&self) -> bool {
        let mut heartbeats = self.members.peers().filter_map(|(_, peer)| peer.last_heartbeat.as_ref());
        heartbeats.any(|heartbeat| self.mirrors_fence_devices(heartbeat))
    }

    /// Returns true if the local ha.cf has no fence device for this node, and the peer is not known to have the same file.
    pub(crate) fn peer_may_have_own_fence_devices(&self, peer: &NodeName) -> bool {
        let heartbeat = self.members.peer(peer).and_then(|peer| peer.last_heartbeat.as_ref());
        self.config.cluster.fencing.covers_only_peer
            && heartbeat.is_none_or(|heartbeat| heartbeat.config_digests.0 != self.digest.0)
    }

    /// Returns true for a pair with `wait_for_all no`.
    pub(crate) fn may_start_alone(&self) -> bool {
        self.config.cluster.fencing.starts_alone && !self.is_majority_mode()
    }

    /// Returns the tiebreaker in the local ha.cf.
    pub(crate) fn local_tiebreaker(&self) -> Option<Tiebreaker> {
        let settings = &self.config.cluster;
        let ping = || settings.permits.tiebreaker_ping.then_some(Tiebreaker::Ping);
        settings.tiebreaker_disk.is_some().then_some(Tiebreaker::Disk).or_else(ping)
    }

    /// Returns true if the local ha.cf has a tiebreaker.
    pub(crate) fn has_tiebreaker(&self) -> bool {
        self.local_tiebreaker().is_some()
    }

    /// Returns the peer's tiebreaker if only the peer of a pair has one. That peer relies on this node to stop its
    /// resources by the tiebreaker rule.
    ///
    /// Returns `None` if the local ha.cf allows the permit `unfenced`, because this node would then continue alone
    /// anyway.
    pub(crate) fn peer_only_tiebreaker(&self) -> Option<Tiebreaker> {
        let settings = &self.config.cluster;
        if self.has_tiebreaker() || settings.permits.unfenced {
            return None;
        }
        let other = self.any_pair_peer()?;
        let heartbeat = self.members.peer(&other).and_then(|peer| peer.last_heartbeat.as_ref());
        heartbeat.map_or(self.inherited_peer_tiebreaker, |heartbeat| heartbeat.tiebreaker)
    }

    /// Returns the stored permit under which this node runs without its peer. If the peer has left cleanly, the two agreed on
    /// the epoch, which then stores none.
    pub(crate) fn permit(&self) -> Option<PermitKind> {
        let is_left_alone = self.is_sole_voter() && self.pair_peer().is_some();
        self.cluster_state()?.permit.or(is_left_alone.then_some(PermitKind::Resigned))
    }
}
