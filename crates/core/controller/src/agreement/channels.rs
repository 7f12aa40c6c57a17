//! The ordered channels to the peers. A channel is opened for each incarnation of a peer, and closed when the peer
//! dies. It is paced if only a serial line reaches the peer.

use crate::agreement::Agreement;
use crate::agreement::message::PeerMessage;
use crate::cluster::Cluster;
use crate::cluster::paths::SegmentKind;
use crate::cluster::replica::Transfer;
use crate::context::{Context, ContextMut};
use crate::effects::event::DISK_FAILED;
use crate::{Output, Severity};
use hearth_cib::MAX_VOTERS;
use hearth_config::HeartbeatPath;
use hearth_ledger::LogMessage;
use hearth_types::{Incarnation, NodeName, Timestamp};
use hearth_wire::{Channel, Heartbeat, Message, ReceiveOutcome, Segment};
use std::sync::Arc;
use std::time::Duration;

/// The shortest time between two heartbeats that are sent outside the keepalive schedule. Many simultaneous requests
/// thus get a single reply.
pub(crate) const EXTRA_HEARTBEAT_GAP: Duration = Duration::from_millis(2);
/// The cluster size for which the shortest gap and the shortest retransmission timeouts are meant.
const SMALL_CLUSTER_NODES: u32 = 8;
/// The largest factor for the retransmission timeouts. It leaves several attempts within the default `deadtime`.
const MAX_RTO_SCALE: u32 = 4;
/// The number of outputs for one input after which no further channel is polled. Sending the cluster state to 95 nodes
/// at once would delay the next heartbeat.
const MAX_OUTPUTS_PER_INPUT: usize = 512;
/// The shortest time between two requests for decided entries.
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(20);

impl Agreement {
    /// Opens a channel to the given incarnation of a peer, replacing any previous channel.
    pub(crate) fn open_channel(&mut self, cluster: &Cluster, node: &NodeName, incarnation: Incarnation) {
        self.close_channel(node);
        self.last_session += 1;
        let (local, local_incarnation) = (cluster.local().clone(), cluster.incarnation());
        let mut channel = Channel::new(local, local_incarnation, node.clone(), incarnation, self.last_session);
        // With multicast, every node receives every segment. Handshakes between all nodes would overload a large
        // cluster, and the retransmissions of their delayed segments would keep it overloaded.
        if cluster.config().cluster.nodes.len() > MAX_VOTERS {
            channel = channel.throttled(size_factor(cluster).min(MAX_RTO_SCALE), !self.contacted_peers.contains(node));
        }
        self.channels.insert(node.clone(), channel);
    }

    /// Closes the channel to a peer, and remembers its session number.
    ///
    /// Every reset of a channel increments its session. The peer would ignore a later channel that reused one of those
    /// sessions, and would never respond (R-LEDGER-8).
    pub(crate) fn close_channel(&mut self, node: &NodeName) {
        if let Some(channel) = self.channels.remove(node) {
            self.last_session = self.last_session.max(channel.session());
            self.contacted_peers.extend((!channel.is_dormant()).then(|| node.clone()));
        }
    }

    /// Returns true if only a serial line reaches the peer, and data is still in transit on it.
    ///
    /// An election at such a time would invalidate that data, and the responses would saturate the line.
    pub(crate) fn has_serial_backlog(&self, cluster: &Cluster, node: &NodeName) -> bool {
        cluster.serial_pace(node).is_some() && !self.channels.get(node).is_some_and(Channel::is_idle)
    }

    /// Returns the shortest time between two heartbeats that are sent outside the keepalive schedule.
    ///
    /// The gap grows with the number of nodes, because every node must process each heartbeat. If only a serial line
    /// reaches a peer, the gap leaves half of the line's capacity for other messages.
    pub(crate) fn extra_heartbeat_gap(&self, cluster: &Cluster) -> Duration {
        // Twice as many nodes cause four times as many packets.
        let default = EXTRA_HEARTBEAT_GAP * size_factor(cluster).pow(2);
        let is_serial_only = self.channels.keys().any(|node| cluster.serial_pace(node).is_some());
        let baud_rates = cluster.config().cluster.heartbeat_paths.iter().filter_map(HeartbeatPath::baud);
        let serial_gaps = baud_rates.map(|baud| hearth_config::serial_heartbeat_time(baud) * 2);
        serial_gaps.filter(|_| is_serial_only).max().map_or(default, |duration| duration.max(default))
    }

    /// Requests decided entries from the sender of `heartbeat` if that voter is ahead and this node has no contact with
    /// the DC (R-LEDGER-2).
    ///
    /// A voter without a DC is not queried. It may have caught up in the same way, and would then have no log entries
    /// to send.
    pub(crate) fn request_catch_up(&mut self, cluster: &mut Cluster, now: Timestamp, heartbeat: &Heartbeat) {
        let is_ahead = heartbeat.dc.is_some()
            && heartbeat.epoch.is_some()
            && heartbeat.epoch.as_ref() == cluster.epoch()
            && heartbeat.decided_index > cluster.replica().decided_index();
        let is_voter = || {
            cluster.cluster_state().is_some_and(|state| state.voters.iter().any(|voter| voter.name == heartbeat.from))
        };

        if !cluster.is_majority_mode()
            || !is_ahead
            || cluster.has_contact_with_leader()
            || now.since(self.catch_up_requested_at) < CATCH_UP_INTERVAL
            || !is_voter()
            // Catch-up requests are rate-limited. Skip an unresponsive voter, so that the next request can go to a
            // responsive one.
            || self.channels.get(&heartbeat.from).is_some_and(Channel::is_stalled)
        {
            return;
        }

        self.catch_up_requested_at = now;
        cluster.replica_mut().send(&heartbeat.from, Transfer::CatchUpRequest);
    }
}

/// Returns how many times larger than a small cluster this one is, and at least 1.
fn size_factor(cluster: &Cluster) -> u32 {
    (cluster.config().cluster.nodes.len() as u32 / SMALL_CLUSTER_NODES).max(1)
}

/// Returns true if a message to or from `peer` must be dropped, because the stored state of either node may have been
/// rolled back.
///
/// Requests to join, resignations and comparisons of diverged epochs are exempt, because they do not depend on a vote.
pub(crate) fn must_drop_message(cluster: &Cluster, peer: &NodeName, message: &PeerMessage) -> bool {
    let PeerMessage::Log(inner) = message else { return cluster.rolled_back_from(peer).is_some() };
    if matches!(**inner, LogMessage::Join(_) | LogMessage::Diverged { .. } | LogMessage::Resigned { .. }) {
        return false;
    }
    // A restarted learner has no vote either, and must be up to date before the lease of the previous daemon ends.
    let is_catch_up = matches!(**inner, LogMessage::RequestDecided { .. } | LogMessage::Decided { .. });
    let must_listen = cluster.rollback().listening && !(is_catch_up && cluster.replica().is_learner());
    must_listen || cluster.rolled_back_from(peer).is_some() || has_wrong_identity(cluster, peer, inner)
}

/// Returns true if `message` is a Paxos message, and `peer` does not have the identity of the voter with its name. The
/// message would otherwise count as that voter's.
fn has_wrong_identity(cluster: &Cluster, peer: &NodeName, message: &LogMessage) -> bool {
    let heartbeat = cluster.members().peer(peer).and_then(|peer| peer.last_heartbeat.as_ref());
    let voter = cluster.cluster_state().and_then(|state| state.voters.iter().find(|voter| voter.name == *peer));
    let (Some(heartbeat), Some(voter)) = (heartbeat, voter) else { return false };
    matches!(message, LogMessage::Paxos { .. }) && heartbeat.identity != voter.identity
}

impl Agreement {
    /// Handles a failed write: stops the replicated log, and discards all unsent messages.
    pub(crate) fn handle_disk_failure(&mut self, cx: &mut ContextMut<'_>, error: String) {
        let text = format!(
            "hearthd cannot write its state: {error}. Until it can, this node takes nothing over and refuses commands. \
             Free or repair the disk; hearthd then restarts itself."
        );

        let is_new = cx.cluster.fail_storage(error);
        // Messages that were waiting for the write must never be sent, but the channels would retransmit them.
        self.reset_channels();
        if is_new {
            cx.fx.heartbeat_now = true;
            cx.fx.events.set_cause(None);
            cx.fx.events.record_cause(cx.now, Severity::Error, DISK_FAILED, cx.cluster.local().clone(), text);
        }
    }

    /// Queues a message on the channel to a peer. The message is dropped if there is no channel, so the caller must
    /// retransmit anything important.
    pub(crate) fn send_to(&mut self, cluster: &Cluster, to: &NodeName, message: &PeerMessage) {
        if (cluster.has_version_mismatch(to) && !message.is_version_independent())
            || must_drop_message(cluster, to, message)
        {
            return;
        }

        let Some(channel) = self.channels.get_mut(to) else { return };
        // Serializing a `PeerMessage` cannot fail. A full channel is reset. The peer's next incarnation or its death
        // also ends the channel.
        let Ok(bytes) = minicbor_serde::to_vec(message) else { return };
        let is_redundant = message.is_retransmitted() && (channel.is_stalled() || channel.is_pending(&bytes));
        if !is_redundant && channel.send(bytes).is_err() {
            channel.reset();
        }
    }

    /// Passes a segment to the sender's channel, and returns the result. Returns `None` unless the segment is addressed
    /// to this incarnation and comes from the incarnation to which the channel is connected.
    pub(crate) fn receive_segment(
        &mut self,
        cluster: &mut Cluster,
        now: Timestamp,
        segment: &Segment,
    ) -> Option<ReceiveOutcome> {
        let is_for_local = segment.to == *cluster.local() && segment.to_incarnation == cluster.incarnation();
        let channel = self.channels.get_mut(&segment.from).filter(|_| is_for_local)?;
        if channel.peer_incarnation() != segment.incarnation {
            return None;
        }

        let received = channel.receive(now, segment);
        if let Some(write_counter) = segment.write_counter {
            cluster.note_segment_counter(&segment.from, write_counter);
        }
        if received.session_opened {
            cluster.replica_mut().reconnected(&segment.from);
        }
        Some(received)
    }

    /// Emits the segments that are due on all channels, on every suitable heartbeat path.
    pub(crate) fn poll_channels(&mut self, cx: &mut Context<'_>) {
        let (cluster, now) = (cx.cluster, cx.now);
        if self.channels.values().all(|channel| channel.has_nothing_to_send(now)) {
            return;
        }

        // All writes that these segments depend on precede them in the outputs, so the counter is durable by the time
        // they are sent.
        let write_counter = Some(cluster.rollback().pending_counter());
        let (mut channels, mut segments) = (std::mem::take(&mut self.channels), Vec::new());
        for (node, channel) in &mut channels {
            if cx.fx.out.len() >= MAX_OUTPUTS_PER_INPUT {
                // The remaining channels stay due, so their deadline triggers the next input.
                break;
            }
            channel.set_serial_pace(now, cluster.serial_pace(node));
            channel.poll(now, &mut segments);
            for segment in segments.drain(..) {
                let kind = SegmentKind::of(channel, &segment);
                let segment = Arc::new(Segment { write_counter, ..segment });
                let version = cluster.segment_version(&segment.to);
                for link in cluster.links_for_segment(&segment.to, kind) {
                    cx.fx.out.push(Output::Send { link, version, message: Message::Segment(segment.clone()) });
                }
            }
        }
        self.channels = channels;
    }
}
