//! What peers say, and the wire: who hears it first, and who then.

use crate::agreement::channels::is_unheard;
use crate::agreement::message::PeerMessage;
use crate::cluster::connectivity::describe_reply;
use crate::cluster::heartbeat::says_the_same;
use crate::lease::Participation;
use crate::lease::disk_claim::remember_watchdog;
use crate::node::Node;
use crate::{Output, Severity};
use hearth_ledger::{LedgerMessage, Relation};
use hearth_types::{LinkId, NodeName, ResourceId, Timestamp};
use hearth_wire::{Heartbeat, Message, Segment};
use std::sync::Arc;

impl Node {
    /// True if something may follow from it.
    pub(super) fn take_packet(
        &mut self,
        now: Timestamp,
        link: LinkId,
        message: Message,
        received_at: Timestamp,
    ) -> bool {
        match message {
            Message::Heartbeat(heartbeat) => self.take_heartbeat(now, link, &heartbeat, received_at),
            Message::Segment(segment) => self.take_segment(now, &segment),
        }
    }

    /// True if something may follow from it.
    fn take_heartbeat(
        &mut self,
        now: Timestamp,
        link: LinkId,
        heartbeat: &Arc<Heartbeat>,
        received_at: Timestamp,
    ) -> bool {
        let source = self.cluster.take_source(&heartbeat.from);
        let Some(link) = self.cluster.canonical(link) else { return false };
        let peer = self.cluster.members().peer(&heartbeat.from);
        let (is_listed, known) = (peer.is_some(), peer.and_then(|peer| peer.incarnation));
        let newest = peer.map(|peer| peer.newest);
        let first_copy = newest.is_some_and(|newest| heartbeat.number > newest);
        let before = peer.filter(|_| first_copy).and_then(|peer| peer.last_heartbeat.clone());
        if is_listed {
            self.cluster.note_speech(&mut self.fx, now, heartbeat);
        }
        self.cluster.note_unlisted(&mut self.fx, now, heartbeat, is_listed);
        self.cluster.note_other_files(heartbeat);
        if !is_listed {
            self.idle.end();
        }
        let mut changes = Vec::new();
        let fresh = self.cluster.members_mut().heard(now, received_at.min(now), link, heartbeat, &mut changes);
        let mut news = !changes.is_empty();
        self.agreement.note_changes(&mut self.cluster, &mut self.fx, now, changes);
        if !fresh {
            // A peer that does not know this run yet is answered at once: joining and restarting cost no keepalive.
            let counts = known == Some(heartbeat.incarnation);
            self.fx.beat_now |= is_listed && !counts;
            if is_listed && known.is_none() {
                self.epoch.note_epoch_of_unheard(&self.cluster, heartbeat);
            }
            // A repetition, or what we sent ourselves: nothing else follows.
            return news || self.fx.beat_now;
        }
        if let Some(address) = source.filter(|_| self.cluster.is_direct(link)) {
            self.cluster.note_node_address(now, &heartbeat.from, address);
        }
        if known != Some(heartbeat.incarnation) || !self.agreement.channels().contains_key(&heartbeat.from) {
            self.agreement.open_channel(&self.cluster, &heartbeat.from, heartbeat.incarnation);
            self.agreement.send_foreign_report(&self.cluster, &heartbeat.from);
            self.agreement.send_adoption_report(&self.cluster, &heartbeat.from);
            self.agreement.send_lease_bounds(&self.cluster, &heartbeat.from);
            self.agreement.send_stamps(&self.cluster, &heartbeat.from);
            self.epoch.peer_restarted(&heartbeat.from);
            self.merger.forget_peer(&heartbeat.from);
            self.fx.beat_now = true;
            news = true;
        }
        if news {
            self.lease.note_peer_change(now);
        }
        if !first_copy && known == Some(heartbeat.incarnation) {
            return news;
        }
        let has_risen = self.cluster.track_peer_deadtimes(now, heartbeat);
        if has_risen || before.as_ref().is_none_or(|before| before.deadtime_ms != heartbeat.deadtime_ms) {
            self.agreement.share_lease_bounds(&self.cluster);
            news = true;
        }
        if before.as_ref().is_none_or(|before| before.watchdog != heartbeat.watchdog) {
            remember_watchdog(&mut self.cluster, heartbeat);
        }
        if before.as_ref().is_some_and(|before| before.unservable != heartbeat.unservable)
            && !heartbeat.unservable.is_empty()
        {
            self.cluster.connectivity_mut().note_peer_fault(&heartbeat.from, received_at.min(now));
        }
        if heartbeat.answer_now {
            self.fx.beat_now = true;
        }
        if let Some(epoch) = &heartbeat.epoch {
            self.cluster.ledger_mut().saw_number(epoch.number);
        }
        let relation = self.cluster.ledger().relation(heartbeat.epoch.as_ref(), &heartbeat.lineage);
        self.meet_epoch(now, heartbeat, relation);
        if let Some(what) = self.cluster.heed_marks(heartbeat) {
            self.come_back_as_another(now, &what);
        }
        self.agreement.learn_from(&mut self.cluster, now, heartbeat);
        if self.lease.participation() != Participation::Unconfirmed || self.epoch.not_told_by(&self.cluster).is_none() {
            self.lease.confirm(&self.cluster, &mut self.fx, now, heartbeat, relation);
        }
        // Of a peer that says what it said before nothing follows that the next turn would not see in time.
        let settled = relation == Relation::Same && self.lease.participation() == Participation::Full;
        self.idle.judge_word(before.as_deref(), heartbeat);
        let said_before = || before.is_some_and(|before| says_the_same(&before, heartbeat));
        news || !settled || self.fx.beat_now || self.fx.record_changed || !said_before()
    }

    /// Reacts to the epoch in a peer's heartbeat.
    fn meet_epoch(&mut self, now: Timestamp, heartbeat: &Heartbeat, relation: Relation) {
        let Node { cluster, agreement, resources, lease, epoch, fx, .. } = self;
        match relation {
            Relation::Same => epoch.meet_same(cluster, agreement, resources, fx, now, heartbeat),
            Relation::Ahead => epoch.meet_ahead(cluster, resources, lease, fx, now, heartbeat),
            Relation::Behind => epoch.meet_behind(cluster, now, heartbeat),
            Relation::Rival => epoch.meet_rival(cluster, resources, lease, fx, now, heartbeat),
        }
    }

    /// True if something may follow from it: not from what only acknowledges, came before over another link, or asks and
    /// answers at an election tick without electing anybody.
    fn take_segment(&mut self, now: Timestamp, segment: &Segment) -> bool {
        let Some(received) = self.agreement.receive(&mut self.cluster, now, segment) else { return false };
        let (mut news, from) = (received.opened || received.broken.is_some(), &segment.from);
        if received.opened {
            if self.resources.last_dc() == Some(from) {
                self.resources.schedule_resend(now);
            }
            self.resources.attributes().share_private(&self.cluster, &mut self.agreement, from);
            self.agreement.send_foreign_report(&self.cluster, from);
            self.agreement.send_adoption_report(&self.cluster, from);
            self.agreement.send_lease_bounds(&self.cluster, from);
            self.agreement.send_stamps(&self.cluster, from);
        }
        for bytes in received.messages {
            // A peer that holds the key and says nonsense is a bug or a version that we do not speak: dropped.
            if let Some(message) = PeerMessage::read(&bytes) {
                news |= !matches!(&message, PeerMessage::Ledger(message) if message.is_ballot());
                let leads = (!news).then(|| (self.cluster.ledger().leader(), self.cluster.ledger().dc()));
                self.take_message(now, from, message);
                news |= self.drain_ledger(now);
                news |=
                    leads.is_some_and(|before| before != (self.cluster.ledger().leader(), self.cluster.ledger().dc()));
            }
        }
        if !news {
            // What it makes room for, and what was answered, goes out at once.
            self.settle_ledger(now);
            self.agreement.poll_channels(&self.cluster, &mut self.fx, now);
        }
        news || self.fx.record_changed || self.fx.beat_now
    }

    fn take_message(&mut self, now: Timestamp, from: &NodeName, message: PeerMessage) {
        if (self.cluster.hears_half(from) && !message.is_of_every_version())
            || is_unheard(&self.cluster, from, &message)
        {
            return;
        }
        match message {
            PeerMessage::Ledger(message) => match *message {
                LedgerMessage::Join(join) => {
                    self.agreement.send_stamps(&self.cluster, from);
                    self.epoch.take_join(&mut self.cluster, &self.lease, &mut self.fx, now, from, join);
                }
                LedgerMessage::Rival { own, echo } => self.epoch.take_rival(from, own, echo),
                LedgerMessage::Found(_)
                    if self.cluster.ledger().has_no_epoch() && !self.epoch.may_consent(&self.cluster) => {}
                message => {
                    if matches!(&message, LedgerMessage::Offer { record } if self.cluster.is_superseded_by(record)) {
                        self.come_back_as_another(now, "older than this node's latest admission to the cluster");
                    }
                    self.cluster.ledger_mut().handle(from, message);
                }
            },
            PeerMessage::Propose(entries) => {
                if self.cluster.ledger().is_dc()
                    && self.cluster.record().is_some_and(|record| record.nodes.contains_key(from))
                {
                    for entry in entries {
                        self.cluster.propose_once(entry);
                    }
                }
            }
            PeerMessage::Private(all) => self.resources.attributes_mut().take_private(from, all),
            PeerMessage::ForeignAddresses(addresses) => self.cluster.store_foreign_report(from, addresses),
            PeerMessage::Adopting(is_adopting) => self.cluster.store_adoption_report(from, is_adopting),
            PeerMessage::LeaseBounds(bounds) => {
                if self.cluster.merge_lease_bounds(&bounds) {
                    self.agreement.share_lease_bounds(&self.cluster);
                }
            }
            PeerMessage::Stamps(stamps) => self.merger.store_stamps(from, stamps),
            PeerMessage::ConfirmedOff { node, by } => {
                self.epoch.overrule_replies(&self.cluster, &mut self.fx, now, &node, &by);
            }
            PeerMessage::Notice(notice) => self.resources.notices_mut().take_notice(now, from, *notice),
            PeerMessage::NoticeHeard { run, number, known } => {
                self.resources.notices_mut().take_answer(&self.cluster, from, (run, number), known);
            }
            PeerMessage::Relay { origin, message } => {
                if let Some(message) = self.agreement.relay(&self.cluster, from, &origin, *message) {
                    self.take_message(now, &origin, message);
                }
            }
            PeerMessage::Leave { by } => {
                let by = format!("hearth node remove by {by} on {from}");
                self.cluster.begin_shutdown(&mut self.fx, now, by, None);
            }
            PeerMessage::StopAll { by, is_idle } => {
                self.cluster.begin_cluster_shutdown(&mut self.fx, now, by, None);
                if is_idle {
                    self.cluster.on_peer_idle(from);
                }
            }
            PeerMessage::Encrypted(payload) => self.fx.out.push(Output::FromPeer { node: from.clone(), payload }),
            PeerMessage::List(asked) => self.node_changes.take_asked(&self.cluster, &mut self.agreement, from, asked),
            PeerMessage::ListSaid { run, number, commit, said } if run == self.cluster.incarnation() => {
                self.node_changes.take_list_said(from, number, commit, said);
            }
            PeerMessage::ListSaid { .. } => {}
            PeerMessage::WantsToLeave => {
                if self.cluster.set_leaving(from, true) {
                    let runs = self.cluster.record().is_some_and(|record| record.active_on(from).next().is_some());
                    let first = if runs { ": its groups will move away first" } else { "" };
                    let text = format!("{from} is shutting down{first}.");
                    self.fx.events.record_cause(now, Severity::Info, "node-leaving", from, text);
                }
            }
        }
    }

    /// This node's disk was put back: it stops what it runs by the record that it has, and asks to be let in as a machine
    /// that never was here. What it has forgotten it cannot vote with.
    pub(crate) fn come_back_as_another(&mut self, now: Timestamp, what: &str) {
        let text = format!(
            "The state on this node's disk is {what}. Was a snapshot or a backup restored? This node is discarding \
             that state and stopping its resources, and will rejoin as a new member."
        );
        self.fx.events.record_cause(now, Severity::Error, "state-rolled-back", self.cluster.local().clone(), text);
        // What waits in the channels was said under the old identity.
        self.agreement.reset_channels();
        if !self.cluster.ledger().has_no_epoch() {
            self.epoch.stop_by_own_record(&mut self.cluster, &mut self.resources, &mut self.lease, &mut self.fx, now);
        }
        // The retained commands are as old as the disk, and may have been withdrawn long ago.
        self.cluster.ledger_mut().discard_retained();
        self.cluster.replace_identity(now);
        self.fx.beat_now = true;
    }

    /// Handles a reply from one of the peer's own addresses.
    pub(super) fn on_host_reply(&mut self, now: Timestamp, node: &NodeName, hardware: Option<String>, is_echo: bool) {
        let lease = self.cluster.config().cluster.timing.lease();
        self.cluster.connectivity_mut().wire.peer_answered(now, node, (hardware, is_echo), lease);
        self.epoch.peer_answered(now, node);
    }

    /// Handles another machine's reply for a virtual IP, unless an operator has overruled it.
    pub(super) fn on_address_reply(&mut self, now: Timestamp, resource: ResourceId, hardware: String, is_echo: bool) {
        if !self.epoch.is_overruled(&resource, &hardware) {
            self.heed_answer(now, &resource, &hardware, is_echo);
            self.epoch.take_wire_answer(&self.cluster, &mut self.fx, now, resource, (hardware, is_echo));
        }
    }

    /// Another machine answers for an address. If it was taken here a moment ago, because nobody did, it goes: who has it was
    /// not asked (R-TAKE-6). An answer that may come from the peer is a sign of life (R-MEM-6).
    fn heed_answer(&mut self, now: Timestamp, resource: &ResourceId, hardware: &str, is_echo: bool) {
        if self.cluster.connectivity().wire.has_just_taken(now, resource)
            && self.lease.held_addresses(&self.resources).contains(resource)
        {
            let text = format!(
                "Stopping {resource} again on this node: another machine ({hardware}) still uses that address."
            );
            self.fx.events.record_cause(now, Severity::Error, "address-withdrawn", resource, text);
            self.fx.out.push(Output::GateShut { resources: vec![resource.clone()] });
            self.end_addresses(now, vec![resource.clone()]);
        }
        let Some(peer) = self.cluster.peer() else { return };
        // Unless its cluster state is known to be current, this node cannot tell which addresses the peer holds, or on which
        // interface.
        let is_flagged = || self.cluster.record().is_some_and(|record| record.flag(resource, &peer).is_some());
        let may_be_peer =
            !self.lease.confirmed() || (self.cluster.connectivity().wire.is_of(&peer, hardware) && is_flagged());
        if may_be_peer && self.fencing.fencing_confirmation(&self.cluster, &peer).is_none() {
            if !self.cluster.members().is_serving(&peer, now) {
                self.cluster.connectivity_mut().wire.serving_evidence = Some(describe_reply(Some(hardware), is_echo));
            }
            // Its gate lets only a daemon that runs answer for longer than a lease.
            let silence = self.cluster.silence();
            self.cluster.members_mut().serves(now, &peer, silence);
        }
    }
}
