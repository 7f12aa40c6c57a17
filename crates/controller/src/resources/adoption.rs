//! This node's adoption, which is how another cluster manager hands its services over (R-TAKE-14).
//!
//! A node without state normally stops what it finds, because it may be a wiped member whose resources run elsewhere. An
//! adopting node leaves them running until the DC has assigned those that it can.

use crate::Severity;
use crate::agreement::Agreement;
use crate::agreement::message::PeerMessage;
use crate::cluster::Cluster;
use crate::effects::Effects;
use crate::peers::adoption::Phase;
use hearth_cib::Record;
use hearth_types::{NodeName, ResourceSpec, Timestamp};

impl Cluster {
    /// Begins to adopt if that was requested and the node has never been a member. `has_run`: an earlier daemon of this
    /// boot has left resources running.
    pub(crate) fn begin_adoption(&mut self, fx: &mut Effects, now: Timestamp, is_requested: bool, has_run: bool) {
        let is_new = !has_run && self.record().is_none() && self.ledger.given_up().is_empty();
        if is_new && (is_requested || self.config.graph.is_in_maintenance()) {
            self.adoptions.local = Some(Phase::Joining);
        } else if is_requested {
            let text = "--adopt has no effect, because this node has been a member of a cluster.".to_owned();
            fx.events.note(now, Severity::Info, "adopt-ignored", self.local.clone(), text);
        }
    }

    /// Returns true if the DC has nothing more to assign to this node.
    fn is_adoption_decided(&self, record: &Record) -> bool {
        let own = record.nodes.get(&self.local);
        own.is_some_and(|node| node.probed && node.incarnation == self.incarnation)
            && self.adoption_waits_for(record).is_none()
            && record.model.groups.iter().all(|group| self.adoption_step(record, group, &self.local).is_none())
    }

    /// Returns true if a permanent address that has just entered the configuration may be taken over.
    pub(crate) fn may_adopt_address(&self, address: &ResourceSpec, is_reconfigured: bool) -> bool {
        let is_added_in_maintenance = |record: &Record| {
            record.model.resource(&address.id).is_some_and(|(group, _)| {
                (record.maintenance_of(&group.id).is_some() || self.graph().is_in_maintenance())
                    && record.assignments.get(&group.id).is_none_or(|assignment| assignment.node == self.local)
            })
        };
        self.adoptions.is_under_way() || (is_reconfigured && self.record().is_some_and(is_added_in_maintenance))
    }
}

impl Agreement {
    /// Advances this node's adoption. The executor must have the current cluster state, or it would stop what was just
    /// assigned.
    pub(crate) fn advance_adoption(&mut self, cluster: &mut Cluster, fx: &mut Effects, has_lease: bool) {
        if !cluster.adoptions.is_under_way() {
            return;
        }
        let record = cluster.record();
        let is_unclean = record.and_then(|it| it.nodes.get(&cluster.local)).is_some_and(|it| it.unclean.is_some());
        let has_ended = match has_lease {
            true => record.is_some_and(|record| cluster.is_adoption_decided(record)),
            false => !cluster.adoptions.is_joining(),
        };
        if has_ended || is_unclean || cluster.shutdown.is_some() {
            cluster.adoptions.local = Some(Phase::Ended);
            fx.volatile_dirty = true;
            for peer in self.channels.keys().cloned().collect::<Vec<_>>() {
                self.send_adoption_report(cluster, &peer);
            }
        } else if has_lease && cluster.adoptions.is_joining() {
            fx.volatile_dirty = true;
            cluster.adoptions.local = Some(Phase::Deciding);
        }
    }

    /// Tells `peer` whether this node is adopting, unless it has never been.
    pub(crate) fn send_adoption_report(&mut self, cluster: &Cluster, peer: &NodeName) {
        if cluster.adoptions.local.is_some() {
            self.send_to(cluster, peer, &PeerMessage::Adopting(cluster.adoptions.is_under_way()));
        }
    }
}
