//! Turns received packets into controller inputs.

use super::{CoreLoop, LoopMode};
use crate::heartbeat::phase::LocalSchedule;
use crate::heartbeat::sender::PacketSender;
use crate::heartbeat::transport::{PacketSource, ReceivedPacket};
use crate::os::clock;
use hearth_controller::Input;
use hearth_wire::{Heartbeat, KeyRing, Message};

/// The number of packets that are read between two checks of the clock. 64 forged packets cost about 20 us.
const PACKET_BATCH: usize = 64;
/// The number of packets per batch in idle mode. A larger burst is a flood or a bulk transfer, and is left to the other
/// core loop thread.
const IDLE_PACKET_BATCH: usize = 16;

impl CoreLoop {
    /// Reads a batch of packets and feeds them to the controller. Returns true if more may be waiting.
    pub(super) fn receive_packets(&mut self) -> bool {
        let shared = self.core.sender.clone();
        let mut sender = shared.lock();
        let PacketSender { paths, ring, link_changes, .. } = &mut *sender;
        let limit = if self.mode == LoopMode::Idle { IDLE_PACKET_BATCH } else { PACKET_BATCH };
        let has_more = paths.receive(clock::now(), limit, link_changes, &mut |arrival| self.on_packet(ring, arrival));
        drop(sender);
        self.feed_queued_inputs();
        has_more
    }

    /// Authenticates a packet and queues it as an input, or counts it as rejected.
    fn on_packet(&mut self, ring: &KeyRing, arrival: ReceivedPacket<'_>) {
        let (size, received_at) = (arrival.bytes.len() as u32, arrival.received_at);
        match ring.open(arrival.bytes) {
            Ok((_, Message::Segment(segment))) if segment.to.as_str() == crate::heartbeat::sender::LIST_RECIPIENT => {
                if segment.from != *self.core.peers.local() {
                    self.core.client_lists.deliver(&segment.bytes);
                }
            }
            // On a shared network, every node receives segments that are addressed to one node. The other nodes drop
            // them without waking up the controller.
            Ok((_, Message::Segment(segment))) if segment.to != *self.core.peers.local() => {}
            Ok((claimed_link, message)) => {
                if let Message::Heartbeat(heartbeat) = &message {
                    self.on_heartbeat(heartbeat, &arrival);
                }
                self.inputs.push_back(Input::Packet {
                    link: arrival.links.resolve(claimed_link),
                    message,
                    size,
                    received_at,
                });
            }
            Err(rejection) => {
                self.inputs.extend(self.core.peers.on_refused(received_at, rejection, arrival.bytes, &arrival.source));
                self.refused_packets.record(arrival.links.first(), rejection, arrival.source);
            }
        }
    }

    /// Records the source address, signing key and arrival time of a heartbeat.
    fn on_heartbeat(&mut self, heartbeat: &Heartbeat, arrival: &ReceivedPacket<'_>) {
        let (peers, controller, at) = (&mut self.core.peers, &self.core.controller, arrival.received_at);
        self.inputs.extend(peers.on_heartbeat(heartbeat, &arrival.source));
        if let Some(key) = KeyRing::key_index(arrival.bytes).filter(|_| heartbeat.from != *peers.local()) {
            self.peer_keys.on_heartbeat(at, &heartbeat.from, key);
        }

        let (keepalive, next_beat_at) = (controller.keepalive(), controller.next_heartbeat_at());
        let local = LocalSchedule { node: peers.local(), node_count: peers.node_count(), keepalive, next_beat_at };
        if matches!(arrival.source, PacketSource::Address(_))
            && self.heartbeat_phase.on_heartbeat(local, &heartbeat.from, at)
        {
            self.inputs.push_back(Input::AlignHeartbeat { at });
        }
    }
}
