//! Packets become inputs.

use super::{Loop, Pace};
use crate::clock;
use crate::media::{Arrival, Source};
use crate::rhythm::Own;
use crate::voice::Voice;
use hearth_controller::Input;
use hearth_wire::{Heartbeat, KeyRing, Message};

/// Packets looked at between two looks at the clock: 64 forged ones cost about 20 us.
const PACKETS: usize = 64;
/// The same at rest. More at once are a flood or a transfer, and go to the other thread.
const PACKETS_AT_REST: usize = 16;

impl Loop {
    /// Reads a batch of packets and feeds them to the controller. Returns true if more may be waiting.
    pub(super) fn packets(&mut self) -> bool {
        let shared = self.core.voice.clone();
        let mut voice = shared.take();
        let Voice { media, ring, changes, .. } = &mut *voice;
        let most = if self.pace == Pace::Resting { PACKETS_AT_REST } else { PACKETS };
        let more = media.receive(clock::now(), most, changes, &mut |arrival| self.on_packet(ring, arrival));
        drop(voice);
        self.feed_inputs();
        more
    }

    /// Authenticates a packet and queues it as an input, or counts it as refused.
    fn on_packet(&mut self, ring: &KeyRing, arrival: Arrival<'_>) {
        let (size, received_at) = (arrival.bytes.len() as u32, arrival.received_at);
        match ring.open(arrival.bytes) {
            Ok((_, Message::Segment(segment))) if segment.to.as_str() == crate::addresses::LIST_RECIPIENT => {
                if segment.from != *self.core.peers.local() {
                    self.core.client_lists.deliver(&segment.bytes);
                }
            }
            // On a network all hear what is for one: the others do not wake for it.
            Ok((_, Message::Segment(segment))) if segment.to != *self.core.peers.local() => {}
            Ok((named, message)) => {
                if let Message::Heartbeat(heartbeat) = &message {
                    self.on_heartbeat(heartbeat, &arrival);
                }
                self.inputs.push_back(Input::Packet { link: arrival.links.of(named), message, size, received_at });
            }
            Err(refusal) => {
                self.inputs.extend(self.core.peers.refused(received_at, refusal, arrival.bytes, &arrival.source));
                self.refused.count(arrival.links.first(), refusal, arrival.source);
            }
        }
    }

    /// Records the source address, signing key and arrival time of a heartbeat.
    fn on_heartbeat(&mut self, heartbeat: &Heartbeat, arrival: &Arrival<'_>) {
        let (peers, controller, at) = (&mut self.core.peers, &self.core.controller, arrival.received_at);
        self.inputs.extend(peers.of(heartbeat, &arrival.source));
        if let Some(key) = KeyRing::named_key(arrival.bytes).filter(|_| heartbeat.from != *peers.local()) {
            self.signers.heard(at, &heartbeat.from, key);
        }
        let (keepalive, next_beat_at) = (controller.keepalive(), controller.next_beat_at());
        let own = Own { node: peers.local(), nodes: peers.count(), keepalive, next_beat_at };
        if matches!(arrival.source, Source::Address(_)) && self.rhythm.heard(own, &heartbeat.from, at) {
            self.inputs.push_back(Input::Rhythm { at });
        }
    }
}
