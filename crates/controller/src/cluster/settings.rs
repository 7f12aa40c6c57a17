//! Values that follow from ha.cf and the wire version, and that several parts need.

use crate::cluster::Cluster;
use hearth_cib::FENCED_FROM;
use hearth_config::FenceDevice;
use hearth_types::{NodeName, PermitKind};
use hearth_wire::Tiebreaker;
use std::time::Duration;

impl Cluster {
    /// As [`hearth_config::Timing::silence`].
    pub(crate) fn silence(&self) -> Duration {
        self.config.cluster.timing.silence()
    }

    /// Returns the kernel lifetime of this node's ungated virtual IPs.
    pub(crate) fn lifetime(&self) -> Duration {
        hearth_config::address_lifetime(self.lease())
    }

    pub(crate) fn devices(&self) -> &[FenceDevice] {
        &self.config.cluster.fencing.devices
    }

    /// Positions of the devices with which this node can turn `target` off, a level each of those that must all work.
    pub(crate) fn fence_levels(&self, target: &NodeName) -> Vec<Vec<usize>> {
        self.config.cluster.fencing.levels(&self.local, target)
    }

    /// `wait_for_all no`, of a pair.
    pub(crate) fn starts_alone(&self) -> bool {
        self.config.cluster.fencing.starts_alone && !self.is_many()
    }

    /// The tiebreaker that ha.cf names.
    pub(crate) fn own_tiebreaker(&self) -> Option<Tiebreaker> {
        let settings = &self.config.cluster;
        let ping = || settings.permits.tiebreaker_ping.then_some(Tiebreaker::Ping);
        settings.tiebreaker_disk.is_some().then_some(Tiebreaker::Disk).or_else(ping)
    }

    /// Whether ha.cf names a tiebreaker.
    pub(crate) fn has_tiebreaker(&self) -> bool {
        self.own_tiebreaker().is_some()
    }

    /// The tiebreaker by which the other one of two goes on alone, though ha.cf names none here: it counts on this node to
    /// stop by then. Under `unfenced` this node would go on alone all the same.
    pub(crate) fn counted_on(&self) -> Option<Tiebreaker> {
        let settings = &self.config.cluster;
        if self.has_tiebreaker() || settings.permits.unfenced {
            return None;
        }
        let other = self.only_other()?;
        let said = self.members.peer(&other).and_then(|peer| peer.last_heartbeat.as_ref());
        said.map_or(self.counted_before, |claimed| claimed.tiebreaker)
    }

    /// Whether every daemon of the record can read that a machine is off (R-WIRE-6).
    pub(crate) fn may_say_fenced(&self) -> bool {
        // An epoch that this node founds alone inherits the retained version.
        let version = self.record().map(|record| record.wire_version).or(self.ledger.retained_wire_version());
        version.is_some_and(|version| version >= FENCED_FROM)
    }

    /// The name of a permit in the record: one that every daemon of the pair can read. What the older one clears there,
    /// beside a silent machine, is the same, and no stronger one of then is anything but the peer's own word.
    pub(crate) fn permit_to_say(&self, permit: PermitKind) -> PermitKind {
        if permit == PermitKind::Fenced && !self.may_say_fenced() { PermitKind::Tiebreaker } else { permit }
    }

    /// The permit that is meant by its name in the record: where ha.cf has no tiebreaker, that name stands for a fence.
    pub(crate) fn permit_meant(&self, permit: PermitKind) -> PermitKind {
        let stands_in = permit == PermitKind::Tiebreaker && !self.has_tiebreaker();
        if stands_in && !self.may_say_fenced() { PermitKind::Fenced } else { permit }
    }
}
