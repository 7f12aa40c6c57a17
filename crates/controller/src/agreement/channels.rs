//! Channels to the peers: opened with each run, closed with its death, and slower where a line alone leads there.

use crate::agreement::Agreement;
use crate::agreement::message::PeerMessage;
use crate::alerts::facts::note_silent;
use crate::cluster::Cluster;
use crate::cluster::paths::SegmentKind;
use crate::effects::Effects;
use crate::effects::event::DISK_FAILED;
use crate::{Output, Severity};
use hearth_cib::Entry;
use hearth_config::Medium;
use hearth_ledger::LedgerMessage;
use hearth_membership::Change;
use hearth_types::{Incarnation, NodeName, Timestamp};
use hearth_wire::{Channel, Heartbeat, Message, Received, Segment};
use std::sync::Arc;
use std::time::Duration;

/// Shortest time between two heartbeats that are sent out of turn: answers to many questions at once stay one.
pub(crate) const OUT_OF_TURN: Duration = Duration::from_millis(2);
/// Machines that may answer each other so often: of twice as many, four times as many packets would come of it.
const FEW: u32 = 8;
/// Outputs of one input behind which no further channel sends: a record for 95 nodes at once would hold up the next beat.
const OUTPUTS: usize = 512;
/// Span between two questions for decided entries.
const ASK_EVERY: Duration = Duration::from_millis(20);

impl Agreement {
    /// Opens a channel to that run of a peer.
    pub(crate) fn open_channel(&mut self, cluster: &Cluster, node: &NodeName, incarnation: Incarnation) {
        self.close_channel(node);
        self.sessions += 1;
        let (local, run) = (cluster.local().clone(), cluster.incarnation());
        let channel = Channel::new(local, run, node.clone(), incarnation, self.sessions);
        self.channels.insert(node.clone(), channel);
    }

    /// Drops the channel to a peer. Each break took it to a next session: the peer hears no channel after it that begins at
    /// one of these, and would answer it never (R-LEDGER-8).
    pub(crate) fn close_channel(&mut self, node: &NodeName) {
        if let Some(channel) = self.channels.remove(node) {
            self.sessions = self.sessions.max(channel.session());
        }
    }

    pub(crate) fn judge_members(&mut self, cluster: &mut Cluster, fx: &mut Effects, now: Timestamp) {
        let mut changes = Vec::new();
        cluster.members_mut().tick(now, &mut changes);
        self.note_changes(cluster, fx, now, changes);
    }

    pub(crate) fn note_changes(
        &mut self,
        cluster: &mut Cluster,
        fx: &mut Effects,
        now: Timestamp,
        changes: Vec<Change>,
    ) {
        for change in changes {
            self.note_change(cluster, fx, now, change);
        }
    }

    fn note_change(&mut self, cluster: &mut Cluster, fx: &mut Effects, now: Timestamp, change: Change) {
        let ms = |span: Duration| span.as_millis();
        match change {
            Change::Appeared { node, silent } => {
                fx.beat_now = true;
                let text = match silent {
                    None => format!("Receiving heartbeats from {node}."),
                    Some(span) => format!("Receiving heartbeats from {node} again after {} ms.", ms(span)),
                };
                fx.events.record_cause(now, Severity::Info, "node-appeared", &node, text);
                cluster.heard_other();
            }
            Change::Restarted { node, was_gone, .. } => {
                let text = format!("hearthd on {node} was restarted.");
                // One that came back from where it was known to be is what people wait for.
                let severity = if was_gone { Severity::Info } else { Severity::Warning };
                fx.events.record_cause(now, severity, "node-restarted", &node, text);
                // The run that wanted to leave is over; this one came to take part.
                cluster.set_leaving(&node, false);
                if cluster.ledger().dc().as_ref() == Some(&node) {
                    cluster.ledger_mut().campaign();
                }
            }
            Change::Returned { node, .. } => {
                let text = format!("The second node named {node} is gone, so the original is accepted again.");
                fx.events.record_cause(now, Severity::Warning, "node-returned", &node, text);
                // What was said to the other one is lost.
                self.close_channel(&node);
                fx.beat_now = true;
                if cluster.ledger().dc().as_ref() == Some(&node) {
                    cluster.ledger_mut().campaign();
                }
            }
            Change::Died { node, silent } => {
                if cluster.has_said_goodbye(&node) {
                    let text = format!("{node} no longer sends heartbeats because hearthd was stopped there.");
                    fx.events.record_cause(now, Severity::Info, "node-stopped", &node, text);
                } else {
                    let text = format!("{node} is dead: no heartbeat on any link for {} ms.", ms(silent));
                    fx.events.record_cause(now, Severity::Error, "node-died", &node, text);
                }
                self.close_channel(&node);
                cluster.set_leaving(&node, false);
                note_silent(&mut fx.alerts, cluster, now, &node);
                // The other voters wait for our word (R-LEASE-2).
                fx.beat_now |= cluster.is_many();
            }
            Change::OneWay { node } => {
                let text =
                    format!("This node receives heartbeats from {node}, but {node} does not receive this node's.");
                fx.events.record_cause(now, Severity::Warning, "node-one-way", &node, text);
            }
            Change::TwoWay { node } => {
                let text = format!("{node} is receiving this node's heartbeats again.");
                fx.events.record_cause(now, Severity::Info, "node-two-way", &node, text);
                cluster.heard_other();
            }
            // What has stopped in order sends nothing, and nobody needs to look after its cables.
            Change::Late { node, .. } | Change::LinkDied { node, .. } if cluster.has_said_goodbye(&node) => {}
            Change::Late { node, silent } => {
                let text = format!("No heartbeat from {node} for {} ms.", ms(silent));
                fx.events.record_cause(now, Severity::Warning, "node-late", &node, text);
            }
            Change::LateEnded { node, silent, cause } => {
                let text = format!("Receiving heartbeats from {node} again after {} ms: {cause}.", ms(silent));
                fx.events.record_cause(now, Severity::Warning, "node-late-ended", &node, text);
            }
            Change::LinkUp { node, link } => {
                let text = format!("Link {} to {node} is up.", cluster.link_name(link));
                fx.events.note(now, Severity::Info, "link-up", &node, text);
                fx.announce_burst = true;
            }
            Change::LinkDied { node, link } => {
                let text = format!("Link {} to {node} is down.", cluster.link_name(link));
                fx.events.note(now, Severity::Warning, "link-died", &node, text);
            }
            Change::Cloned { node } => {
                let text = format!(
                    "Two nodes use the name {node}: both are ignored. Change the host name of one, then restart hearthd there."
                );
                fx.events.record_cause(now, Severity::Error, "node-cloned", &node, text);
            }
            Change::CloneGone { node } => {
                let text = format!("The second node named {node} is gone.");
                fx.events.record_cause(now, Severity::Info, "clone-gone", &node, text);
            }
        }
    }

    /// Whether a line alone leads to that peer and has not carried yet what is under way on it. [A campaign in the middle
    /// of that makes everything under way void, and the answers to it fill the line.]
    pub(crate) fn is_on_its_way(&self, cluster: &Cluster, node: &NodeName) -> bool {
        cluster.pace_to(node).is_some() && !self.channels.get(node).is_some_and(Channel::is_at_rest)
    }

    /// Shortest time between two heartbeats that are sent out of turn: among many machines each is taken in by all others, and
    /// over a line alone they leave half of it to the rest.
    pub(crate) fn out_of_turn(&self, cluster: &Cluster) -> Duration {
        let crowd = (cluster.config().cluster.nodes.len() as u32 / FEW).max(1);
        let usual = OUT_OF_TURN * crowd * crowd;
        let alone = self.channels.keys().any(|node| cluster.pace_to(node).is_some());
        let lines = cluster.config().cluster.media.iter().filter_map(Medium::baud);
        let lines = lines.map(|baud| hearth_config::serial_heartbeat(baud) * 2);
        lines.filter(|_| alone).max().map_or(usual, |span| span.max(usual))
    }

    /// After which span something that was said to the DC is repeated. If that is this node, its own words are as slow as the answer to what it proposes.
    pub(crate) fn repeat_to_dc_after(&self, cluster: &Cluster, usual: Duration) -> Duration {
        match cluster.ledger().dc() {
            Some(dc) if dc != *cluster.local() => cluster.repeat_after(&dc, usual),
            _ => self.channels.keys().map(|node| cluster.repeat_after(node, usual)).max().unwrap_or(usual),
        }
    }

    /// Says something to the DC; through another voter if it is not heard. False if there is no way.
    pub(crate) fn send_to_dc(&mut self, cluster: &Cluster, message: PeerMessage) -> bool {
        let Some(dc) = cluster.known_dc().filter(|dc| *dc != *cluster.local()) else { return false };
        if cluster.members().is_alive(&dc) || !cluster.is_many() {
            self.send_to(cluster, &dc, &message);
            return true;
        }
        let Some(record) = cluster.ledger().record() else { return false };
        let helper = record
            .voters
            .iter()
            .find(|voter| cluster.voter_heartbeat(voter).is_some_and(|heartbeat| heartbeat.dc.is_some()));
        let Some(helper) = helper.map(|voter| voter.name.clone()) else { return false };
        self.send_to(
            cluster,
            &helper,
            &PeerMessage::Relay { origin: cluster.local().clone(), message: Box::new(message) },
        );
        true
    }

    /// A voter knows more than we do, and we do not hear the DC: it tells us (R-LEDGER-2). One without a DC is not asked: it may have
    /// been told itself, and has no log of that.
    pub(crate) fn learn_from(&mut self, cluster: &mut Cluster, now: Timestamp, heartbeat: &Heartbeat) {
        let ahead = heartbeat.dc.is_some()
            && heartbeat.epoch.is_some()
            && heartbeat.epoch.as_ref() == cluster.ledger().epoch()
            && heartbeat.decided > cluster.ledger().decided();
        let votes =
            || cluster.ledger().record().is_some_and(|it| it.voters.iter().any(|voter| voter.name == heartbeat.from));
        if !cluster.is_many()
            || !ahead
            || cluster.hears_the_leader()
            || now.since(self.asked_at) < ASK_EVERY
            || !votes()
            // A voter that does not answer must not use up the turn of one that does.
            || self.channels.get(&heartbeat.from).is_some_and(Channel::is_stalled)
        {
            return;
        }
        self.asked_at = now;
        cluster.ledger_mut().ask(&heartbeat.from);
    }
}

/// Whether a message is left unread, or unsaid, because the state of one of the two is or may be older than its word.
/// Who asks to be let in, and how rivals compare, rests on no vote.
pub(crate) fn is_unheard(cluster: &Cluster, peer: &NodeName, message: &PeerMessage) -> bool {
    let PeerMessage::Ledger(inner) = message else { return cluster.rolled_back_from(peer).is_some() };
    if matches!(**inner, LedgerMessage::Join(_) | LedgerMessage::Rival { .. } | LedgerMessage::Resigned { .. }) {
        return false;
    }
    cluster.rollback().listening || cluster.rolled_back_from(peer).is_some() || speaks_as_another(cluster, peer, inner)
}

/// Whether something of an epoch would be taken for the word of the voter of that name, whose identity it has not.
fn speaks_as_another(cluster: &Cluster, peer: &NodeName, message: &LedgerMessage) -> bool {
    let claimed = cluster.members().peer(peer).and_then(|peer| peer.last_heartbeat.as_ref());
    let voter = cluster.ledger().record().and_then(|record| record.voters.iter().find(|voter| voter.name == *peer));
    let (Some(claimed), Some(voter)) = (claimed, voter) else { return false };
    matches!(message, LedgerMessage::Paxos { .. }) && claimed.identity != voter.identity
}

impl Agreement {
    pub(crate) fn take_disk_failure(&mut self, cluster: &mut Cluster, fx: &mut Effects, now: Timestamp, error: String) {
        let text = format!(
            "hearthd cannot write its state: {error}. Until it can, this node takes nothing over and refuses commands. \
             Free or repair the disk; hearthd then restarts itself."
        );
        let is_new = cluster.fail_storage(error);
        // What waited for the write was never said, and must not be: a channel would say it again by itself.
        self.reset_channels();
        if is_new {
            fx.beat_now = true;
            fx.events.set_cause(None);
            fx.events.record_cause(now, Severity::Error, DISK_FAILED, cluster.local().clone(), text);
        }
    }

    /// Says something to a peer over its channel; dropped where there is none, what matters is repeated by its owner.
    pub(crate) fn send_to(&mut self, cluster: &Cluster, to: &NodeName, message: &PeerMessage) {
        if (cluster.is_refused(to) && !message.is_of_every_version()) || is_unheard(cluster, to, message) {
            return;
        }
        let Some(channel) = self.channels.get_mut(to) else { return };
        // A value of our own types always serialises. A full channel is broken anew by the next incarnation or by the
        // peer's silence.
        if let Ok(bytes) = minicbor_serde::to_vec(message)
            && !(message.is_repeated() && (channel.is_stalled() || channel.holds(&bytes)))
            && channel.send(bytes).is_err()
        {
            channel.reset();
        }
    }

    /// What came over the channel of a peer; none: it is not for this run, or not of the run that the channel leads to.
    pub(crate) fn receive(&mut self, cluster: &mut Cluster, now: Timestamp, segment: &Segment) -> Option<Received> {
        let for_us = segment.to == *cluster.local() && segment.to_incarnation == cluster.incarnation();
        let channel = self.channels.get_mut(&segment.from).filter(|_| for_us)?;
        if channel.peer_incarnation() != segment.incarnation {
            return None;
        }
        let received = channel.receive(now, segment);
        if let Some(reached) = segment.mark {
            cluster.saw_segment_mark(&segment.from, reached);
        }
        if received.opened {
            cluster.ledger_mut().reconnected(&segment.from);
        }
        Some(received)
    }

    /// Something for the DC from a node that does not hear it: one hop and no more, or it could go in circles. Who takes part
    /// by what is agreed is heard, whomever ha.cf names here: it could neither report nor leave. Gives back what is for this node.
    pub(crate) fn relay(
        &mut self,
        cluster: &Cluster,
        from: &NodeName,
        origin: &NodeName,
        message: PeerMessage,
    ) -> Option<PeerMessage> {
        let agreed = || cluster.ledger().record().is_some_and(|record| record.nodes.contains_key(origin));
        let known = cluster.config().cluster.nodes.contains(origin) || agreed();
        if !known || matches!(message, PeerMessage::Relay { .. }) {
            return None;
        }
        if cluster.ledger().is_dc() {
            return Some(message);
        }
        let dc = cluster.ledger().dc().filter(|dc| cluster.members().is_alive(dc));
        if let Some(dc) = dc.filter(|_| from == origin) {
            self.send_to(cluster, &dc, &PeerMessage::Relay { origin: origin.clone(), message: Box::new(message) });
        }
        None
    }

    /// Hands an entry to the DC, whoever that is; false if there is none.
    pub(crate) fn submit(&mut self, cluster: &mut Cluster, entries: Vec<Entry>) -> bool {
        match cluster.ledger().dc() {
            Some(dc) if dc == *cluster.local() => {
                for entry in entries {
                    cluster.propose_once(entry);
                }
                true
            }
            _ => self.send_to_dc(cluster, PeerMessage::Propose(entries)),
        }
    }

    /// Sends what the channels have, on every medium.
    pub(crate) fn poll_channels(&mut self, cluster: &Cluster, fx: &mut Effects, now: Timestamp) {
        if self.channels.values().all(|channel| channel.is_silent(now)) {
            return;
        }
        // Whatever this rests on stands before it in the outputs, so that it is durable when this leaves.
        let mark = Some(cluster.rollback().ordered());
        let (mut channels, mut segments) = (std::mem::take(&mut self.channels), Vec::new());
        for (node, channel) in &mut channels {
            if fx.out.len() >= OUTPUTS {
                // The others are due, and bring the next input.
                break;
            }
            channel.keep_pace(now, cluster.pace_to(node));
            channel.poll(now, &mut segments);
            for segment in segments.drain(..) {
                let copy = SegmentKind::of(channel, &segment);
                let segment = Arc::new(Segment { mark, ..segment });
                let version = cluster.segment_version(&segment.to);
                for link in cluster.media_to(&segment.to, copy) {
                    fx.out.push(Output::Send { link, version, message: Message::Segment(segment.clone()) });
                }
            }
        }
        self.channels = channels;
    }
}
