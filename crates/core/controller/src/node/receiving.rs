//! Passes the peers' packets and the replies to probes to the components, in the required order.

use crate::agreement::channels::must_drop_message;
use crate::agreement::message::PeerMessage;
use crate::cluster::connectivity::describe_probe_reply;
use crate::cluster::heartbeat::{has_same_content, has_same_node_report};
use crate::lease::Participation;
use crate::lease::peer_reset::store_peer_watchdog;
use crate::node::Node;
use crate::{Output, Severity};
use hearth_cib::ClusterState;
use hearth_ledger::{EpochRelation, LogMessage};
use hearth_types::{LinkId, NodeName, ResourceId, Timestamp};
use hearth_wire::{Heartbeat, Message, Segment};
use std::sync::Arc;

impl Node {
    /// Handles a packet. Returns true if the node must re-evaluate its state.
    pub(super) fn handle_packet(
        &mut self,
        now: Timestamp,
        link: LinkId,
        message: Message,
        received_at: Timestamp,
    ) -> bool {
        let has_timer = self.fx.heartbeat_now
            && self.lease.next_extra_heartbeat_at(&self.cluster, &self.agreement, &self.fx).is_some();
        match message {
            Message::Heartbeat(heartbeat) => self.handle_heartbeat(now, link, &heartbeat, received_at, has_timer),
            Message::Segment(segment) => self.handle_segment(now, &segment, has_timer),
        }
    }

    /// Returns true if an extra heartbeat depends on an evaluation. `has_timer` means that one was already scheduled. In a
    /// large cluster, that is so most of the time while nodes join.
    fn must_send_heartbeat(&self, has_timer: bool) -> bool {
        self.fx.heartbeat_now && !has_timer
    }

    /// Handles a heartbeat. Returns true if the node must re-evaluate its state.
    fn handle_heartbeat(
        &mut self,
        now: Timestamp,
        link: LinkId,
        heartbeat: &Arc<Heartbeat>,
        received_at: Timestamp,
        has_timer: bool,
    ) -> bool {
        let source = self.cluster.take_heartbeat_source(&heartbeat.from);
        let Some(link) = self.cluster.canonical_link(link) else { return false };
        let peer = self.cluster.members().peer(&heartbeat.from);
        let (is_listed, known_incarnation) = (peer.is_some(), peer.and_then(|peer| peer.incarnation));
        let newest = peer.map(|peer| peer.newest_message);
        let is_first_copy = newest.is_some_and(|newest| heartbeat.number > newest);
        let previous = peer.filter(|_| is_first_copy).and_then(|peer| peer.last_heartbeat.clone());

        let has_new_version = is_listed && self.cluster.note_peer_versions(&mut self.fx, now, heartbeat);
        self.cluster.track_unlisted_node(&mut self.fx, now, heartbeat, is_listed);
        self.cluster.note_config_mismatch(heartbeat);
        if !is_listed || has_new_version {
            self.idle.end_idle();
        }

        let mut changes = Vec::new();
        let is_fresh =
            self.cluster.members_mut().on_heartbeat(now, received_at.min(now), link, heartbeat, &mut changes);
        let mut has_changed = !changes.is_empty();
        self.agreement.handle_membership_changes(context!(mut self, now), changes);
        if !is_fresh {
            // Respond at once to a peer that does not know this incarnation yet, so that a join or restart does not
            // wait for a keepalive.
            let is_current_incarnation = known_incarnation == Some(heartbeat.incarnation);
            self.fx.heartbeat_now |= is_listed && !is_current_incarnation;
            if is_listed && known_incarnation.is_none() {
                self.epoch.record_one_way_epoch(&self.cluster, heartbeat);
            }
            // This is a duplicate or one of this node's own heartbeats, so it needs no further handling.
            return has_changed || self.must_send_heartbeat(has_timer);
        }

        if let Some(address) = source.filter(|_| self.cluster.is_direct_link(link)) {
            self.cluster.note_node_address(now, &heartbeat.from, address);
        }
        if known_incarnation != Some(heartbeat.incarnation) || !self.agreement.channels().contains_key(&heartbeat.from)
        {
            self.agreement.open_channel(&self.cluster, &heartbeat.from, heartbeat.incarnation);
            self.send_local_reports(&heartbeat.from);
            self.epoch.handle_peer_restart(&heartbeat.from);
            self.merger.forget_peer(&heartbeat.from);
            self.fx.heartbeat_now = true;
            has_changed = true;
        }

        if has_changed {
            self.lease.note_peer_change(now);
        }
        if !is_first_copy && known_incarnation == Some(heartbeat.incarnation) {
            return has_changed;
        }

        let has_risen = self.cluster.track_peer_deadtimes(now, heartbeat);
        if has_risen || previous.as_ref().is_none_or(|previous| previous.deadtime_ms != heartbeat.deadtime_ms) {
            self.agreement.broadcast_lease_bounds(&self.cluster);
            has_changed = true;
        }
        if previous.as_ref().is_none_or(|previous| previous.watchdog != heartbeat.watchdog) {
            store_peer_watchdog(&mut self.cluster, heartbeat);
        }
        if previous.as_ref().is_some_and(|previous| previous.unservable_resources != heartbeat.unservable_resources)
            && !heartbeat.unservable_resources.is_empty()
        {
            self.cluster.connectivity_mut().note_peer_fault(&heartbeat.from, received_at.min(now));
        }

        // The sender wants a lease or a confirmation, and a learner can give neither.
        self.fx.heartbeat_now |= heartbeat.wants_response && !self.cluster.replica().is_learner();
        if let Some(epoch) = &heartbeat.epoch {
            self.cluster.replica_mut().observe_epoch_number(epoch.number);
        }

        let relation = self.cluster.replica().epoch_relation(heartbeat.epoch.as_ref(), &heartbeat.ancestors);
        self.handle_peer_epoch(now, heartbeat, relation);
        if let Some(description) = self.cluster.check_write_counters(heartbeat) {
            self.rejoin_with_new_identity(now, &description);
        }
        self.agreement.request_catch_up(&mut self.cluster, now, heartbeat);
        if self.lease.participation() != Participation::Unconfirmed
            || self.epoch.unreported_peer(&self.cluster).is_none()
        {
            self.lease.confirm_from_heartbeat(context!(self, now), heartbeat, relation);
        }

        // An unchanged heartbeat needs no evaluation now. The next tick is early enough for anything that follows from
        // it.
        self.idle.end_if_peer_changed(previous.as_deref(), heartbeat);
        has_changed
            || relation != EpochRelation::Same
            || self.fx.state_changed
            || self.must_send_heartbeat(has_timer)
            || previous.is_none_or(|previous| self.is_relevant_change(&previous, heartbeat))
    }

    /// Returns true if a heartbeat from this epoch can have consequences that its predecessor did not have.
    fn is_relevant_change(&self, previous: &Heartbeat, heartbeat: &Heartbeat) -> bool {
        let is_from_voter = |state: &ClusterState| state.voters.iter().any(|voter| voter.name == heartbeat.from);
        // Most heartbeats of a large cluster pass between learners, whose views of the log and of other nodes do not count.
        if self.cluster.replica().is_learner() && !self.cluster.cluster_state().is_some_and(is_from_voter) {
            return !has_same_node_report(previous, heartbeat);
        }
        self.lease.participation() != Participation::Full || !has_same_content(previous, heartbeat)
    }

    /// Sends `peer` everything about this node that is neither in heartbeats nor in the cluster state.
    fn send_local_reports(&mut self, peer: &NodeName) {
        self.resources.attributes().send_private_attributes(&self.cluster, &mut self.agreement, peer);
        self.agreement.send_foreign_addresses(&self.cluster, peer);
        self.agreement.send_adoption_report(&self.cluster, peer);
        self.agreement.send_lease_bounds(&self.cluster, peer);
        self.agreement.send_change_stamps(&self.cluster, peer);
    }

    /// Reacts to the epoch in a peer's heartbeat.
    fn handle_peer_epoch(&mut self, now: Timestamp, heartbeat: &Heartbeat, relation: EpochRelation) {
        let Node { cluster, agreement, resources, lease, epoch, .. } = self;
        match relation {
            EpochRelation::Same => epoch.handle_same_epoch(context!(mut self, now), agreement, resources, heartbeat),
            EpochRelation::Ahead => epoch.handle_newer_epoch(context!(mut self, now), resources, lease, heartbeat),
            EpochRelation::Behind => epoch.handle_older_epoch(cluster, now, heartbeat),
            EpochRelation::Diverged => {
                epoch.handle_diverged_epoch(context!(mut self, now), resources, lease, heartbeat)
            }
        }
    }

    /// Handles a segment. Returns true if the node must re-evaluate its state. That is not needed for a pure
    /// acknowledgement, a duplicate from another link, or ballot messages that leave the leader unchanged.
    fn handle_segment(&mut self, now: Timestamp, segment: &Segment, has_timer: bool) -> bool {
        let Some(received) = self.agreement.receive_segment(&mut self.cluster, now, segment) else { return false };
        let (mut has_changed, from) = (received.session_opened || received.session_break.is_some(), &segment.from);
        if received.session_opened {
            if self.resources.last_dc() == Some(from) {
                self.resources.schedule_resend(now);
            }
            self.send_local_reports(from);
        }

        for bytes in received.messages {
            // An authenticated message that cannot be decoded is due to a bug or an unsupported version, and is
            // dropped.
            if let Some(message) = PeerMessage::decode(&bytes) {
                has_changed |= !matches!(&message, PeerMessage::Log(message) if message.is_election_heartbeat());
                let leadership = (!has_changed).then(|| (self.cluster.replica().leader(), self.cluster.replica().dc()));
                self.handle_message(now, from, message);
                has_changed |= self.drain_log(now);
                has_changed |= leadership
                    .is_some_and(|previous| previous != (self.cluster.replica().leader(), self.cluster.replica().dc()));
            }
        }

        if !has_changed {
            // Send the responses at once, along with any data for which the segment has freed space in the window.
            self.flush_log(now);
            self.agreement.poll_channels(context!(self, now));
        }
        has_changed || self.fx.state_changed || self.must_send_heartbeat(has_timer)
    }

    fn handle_message(&mut self, now: Timestamp, from: &NodeName, message: PeerMessage) {
        if (self.cluster.has_version_mismatch(from) && !message.is_version_independent())
            || must_drop_message(&self.cluster, from, &message)
        {
            return;
        }

        match message {
            PeerMessage::Log(message) => match *message {
                LogMessage::Join(join) => {
                    self.agreement.send_change_stamps(&self.cluster, from);
                    self.epoch.handle_join_request(context!(mut self, now), &self.lease, from, join);
                }
                LogMessage::Diverged { offer, echo } => self.epoch.handle_divergence_offer(from, offer, echo),
                LogMessage::Founding(_)
                    if self.cluster.has_no_epoch() && !self.epoch.may_consent_to_founding(&self.cluster) => {}
                LogMessage::Founding(message)
                    if self.cluster.has_no_epoch() && self.cluster.replica().is_from_older_founder(&message) =>
                {
                    self.epoch.note_older_founder(from)
                }
                message => {
                    if matches!(&message, LogMessage::Offer { state } if self.cluster.is_superseded_by(state)) {
                        self.rejoin_with_new_identity(now, "older than this node's latest admission to the cluster");
                    }
                    self.cluster.replica_mut().handle(from, message);
                }
            },
            PeerMessage::Propose(entries) => {
                if self.cluster.is_dc()
                    && self.cluster.cluster_state().is_some_and(|state| state.nodes.contains_key(from))
                {
                    for entry in entries {
                        self.cluster.propose_once(entry);
                    }
                }
            }
            PeerMessage::PrivateAttributes(attributes) => {
                self.resources.attributes_mut().store_private_attributes(from, attributes)
            }
            PeerMessage::ForeignAddresses(addresses) => self.cluster.store_foreign_addresses(from, addresses),
            PeerMessage::Adopting(is_adopting) => self.cluster.store_adoption_report(from, is_adopting),
            PeerMessage::LeaseBounds(bounds) => {
                if self.cluster.merge_lease_bounds(&bounds) {
                    self.agreement.broadcast_lease_bounds(&self.cluster);
                }
            }
            PeerMessage::Stamps(stamps) => self.merger.store_peer_stamps(from, stamps),
            PeerMessage::ConfirmedOff { node, by } => {
                self.epoch.overrule_replies(context!(self, now), &node, &by);
            }
            PeerMessage::CloneNotice(notice) => self.resources.notices_mut().handle_notice(now, from, *notice),
            PeerMessage::NoticeAck { incarnation, number, position } => {
                self.resources.notices_mut().handle_ack(&self.cluster, from, (incarnation, number), position);
            }
            PeerMessage::Relay { origin, message } => {
                if let Some(message) = self.agreement.relay_to_dc(&self.cluster, from, &origin, *message) {
                    self.handle_message(now, &origin, message);
                }
            }
            PeerMessage::Leave { by } => {
                let by = format!("hearth node remove by {by} on {from}");
                self.cluster.begin_shutdown(&mut self.fx, now, by, None);
            }
            PeerMessage::StopAll { by, is_idle } => {
                self.cluster.begin_cluster_shutdown(&mut self.fx, now, by, None);
                if is_idle {
                    self.cluster.on_peer_resources_stopped(from);
                }
            }
            PeerMessage::Encrypted(payload) => self.fx.out.push(Output::FromPeer { node: from.clone(), payload }),
            PeerMessage::WantsToLeave => {
                if self.cluster.set_leaving(from, true) {
                    let has_resources = self.cluster.cluster_state().is_some_and(|state| {
                        let mut active = state.resources_active_on(from).filter_map(|id| state.model.resource(id));
                        active.any(|(group, _)| state.maintenance_of(&group.id).is_none())
                    });
                    let detail = if has_resources { ": its groups will move away, or stop if they cannot" } else { "" };
                    let text = format!("{from} is shutting down{detail}.");
                    self.fx.events.record_cause(now, Severity::Info, "node-leaving", from, text);
                }
            }
        }
    }

    /// Handles a rollback of this node's disk. The node stops its resources according to the cluster state that it has,
    /// and asks to join as a new node. It must not vote under its old identity, because it has forgotten earlier votes.
    pub(crate) fn rejoin_with_new_identity(&mut self, now: Timestamp, description: &str) {
        let text = format!(
            "The state on this node's disk is {description}. Was a snapshot or a backup restored? This node is discarding \
             that state and stopping its resources, and will rejoin as a new member."
        );
        self.fx.events.record_cause(now, Severity::Error, "state-rolled-back", self.cluster.local().clone(), text);
        // The queued messages were created under the old identity.
        self.agreement.reset_channels();
        if !self.cluster.has_no_epoch() {
            self.epoch.stop_and_leave_epoch(context!(mut self, now), &mut self.resources, &mut self.lease);
        }
        self.cluster.replace_identity(now);
        self.fx.heartbeat_now = true;
    }

    /// Handles a reply from one of the peer's own addresses.
    pub(super) fn on_host_reply(&mut self, now: Timestamp, node: &NodeName, hardware: Option<String>, is_echo: bool) {
        if hardware.is_none() {
            self.fencing.record_probe_reply(&self.cluster, now, node);
        }
        let lease = self.cluster.config().cluster.timing.lease();
        self.cluster.connectivity_mut().probes.on_peer_reply(now, node, (hardware, is_echo), lease);
        self.epoch.record_peer_reply(now, node);
    }

    /// Handles another machine's reply for a virtual IP, unless an operator has overruled it.
    pub(super) fn on_address_reply(&mut self, now: Timestamp, resource: ResourceId, hardware: String, is_echo: bool) {
        if !self.epoch.is_overruled(&resource, &hardware) {
            self.react_to_address_reply(now, &resource, &hardware, is_echo);
            self.epoch.handle_probe_reply(context!(self, now), resource, (hardware, is_echo));
        }
    }

    /// Reacts to another host's reply for a virtual IP.
    ///
    /// If this node has just started the address on the evidence of silence, it withdraws the address, because the
    /// probes missed the real holder (R-TAKE-6). A reply that may come from the peer is also a sign of life (R-MEM-6).
    fn react_to_address_reply(&mut self, now: Timestamp, resource: &ResourceId, hardware: &str, is_echo: bool) {
        if self.cluster.connectivity().probes.was_just_started(now, resource)
            && self.lease.held_addresses(&self.resources).contains(resource)
        {
            // Replies keep arriving while the start is waiting for a write. Only the first one is logged.
            if !self.resources.executor().is_lost_while_starting(resource) {
                let text = format!(
                    "Stopping {resource} again on this node: another machine ({hardware}) still uses that address."
                );
                self.fx.events.record_cause(now, Severity::Error, "address-withdrawn", resource, text);
            }
            self.fx.out.push(Output::CloseGate { resources: vec![resource.clone()] });
            self.expire_addresses(now, vec![resource.clone()]);
        }

        let Some(peer) = self.cluster.pair_peer() else { return };
        // Unless its cluster state is known to be current, this node cannot tell which addresses the peer holds, or on which
        // interface.
        let is_flagged =
            || self.cluster.cluster_state().is_some_and(|state| state.active_flag(resource, &peer).is_some());
        // The peer's hardware address is known only on the networks that carry its heartbeats.
        let connectivity = self.cluster.connectivity();
        let fits_hardware =
            !connectivity.carries_heartbeats(resource) || connectivity.probes.is_hardware_of(&peer, hardware);
        let may_be_peer =
            !self.lease.confirmed() || (fits_hardware && (self.lease.may_have_been_replaced() || is_flagged()));
        if may_be_peer && self.fencing.fencing_confirmation(&self.cluster, &peer).is_none() {
            if !self.cluster.members().is_silent_but_serving(&peer, now) {
                self.cluster.connectivity_mut().probes.serving_evidence =
                    Some(describe_probe_reply(Some(hardware), is_echo));
            }
            // The peer's address gate closes at the end of its lease, so only a running daemon can keep replying.
            let lifetime = self.cluster.address_reply_lifetime(&peer);
            self.cluster.members_mut().on_virtual_ip_answered(now, &peer, lifetime);
        }
    }
}
