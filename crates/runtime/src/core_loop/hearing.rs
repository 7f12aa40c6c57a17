//! Packets become inputs.

use super::{Loop, Pace};
use crate::clock;
use crate::media::{Arrival, Source};
use crate::peers::PeerAddresses;
use crate::refused::RefusedCount;
use crate::rhythm::{Own, Rhythm};
use crate::signers::Signers;
use crate::voice::Voice;
use hearth_controller::Input;
use hearth_types::{LinkId, Timestamp};
use hearth_wire::{Heartbeat, KeyRing, Message, Refusal};
use std::collections::VecDeque;
use std::time::Duration;

/// Packets looked at between two looks at the clock: 64 forged ones cost about 20 us.
const PACKETS: usize = 64;
/// The same at rest. More at once are a flood or a transfer, and go to the other thread.
pub(super) const PACKETS_AT_REST: usize = 16;

/// Who is told of packets: the controller, and what the driver itself keeps of them.
pub(super) struct Listeners<'a> {
    pub(super) inputs: &'a mut VecDeque<Input>,
    peers: &'a mut PeerAddresses,
    signers: &'a mut Signers,
    rhythm: &'a mut Rhythm,
    refused: &'a mut RefusedCount,
    pub(super) keepalive: Duration,
    pub(super) next_beat_at: Timestamp,
}

impl Listeners<'_> {
    /// Takes a packet, by what the keys have made of it.
    pub(super) fn take(&mut self, arrival: Arrival<'_>, opened: Result<(LinkId, Message), Refusal>) {
        let (size, received_at) = (arrival.bytes.len() as u32, arrival.received_at);
        match opened {
            // On a network all hear what is for one: the others do not wake for it.
            Ok((_, Message::Segment(segment))) if segment.to != *self.peers.local() => {}
            Ok((named, message)) => {
                if let Message::Heartbeat(heartbeat) = &message {
                    self.heard(heartbeat, &arrival);
                }
                self.inputs.push_back(Input::Packet { link: arrival.links.of(named), message, size, received_at });
            }
            Err(refusal) => {
                self.inputs.extend(self.peers.refused(received_at, refusal, arrival.bytes, &arrival.source));
                self.refused.count(arrival.links.first(), refusal, arrival.source);
            }
        }
    }

    /// Notes from where a heartbeat came, with which key, and when.
    pub(super) fn heard(&mut self, heartbeat: &Heartbeat, arrival: &Arrival<'_>) {
        let Listeners { inputs, peers, signers, rhythm, keepalive, next_beat_at, .. } = self;
        if let Some(input) = peers.of(heartbeat, &arrival.source) {
            inputs.push_back(input);
        }
        if let Some(key) = KeyRing::named_key(arrival.bytes).filter(|_| heartbeat.from != *peers.local()) {
            signers.heard(arrival.received_at, &heartbeat.from, key);
        }
        let own = Own { node: peers.local(), nodes: peers.count(), keepalive: *keepalive, next_beat_at: *next_beat_at };
        if matches!(arrival.source, Source::Address(_)) && rhythm.heard(own, &heartbeat.from, arrival.received_at) {
            inputs.push_back(Input::Rhythm { at: arrival.received_at });
        }
    }
}

impl Loop {
    pub(super) fn listeners(&mut self, keepalive: Duration, next_beat_at: Timestamp) -> Listeners<'_> {
        let Loop { inputs, signers, rhythm, refused, core, .. } = self;
        Listeners { inputs, peers: &mut core.peers, signers, rhythm, refused, keepalive, next_beat_at }
    }

    /// Whether more may wait.
    pub(super) fn packets(&mut self) -> bool {
        let shared = self.core.voice.clone();
        let mut voice = shared.take();
        let Voice { media, ring, changes, .. } = &mut *voice;
        let most = if self.pace == Pace::Resting { PACKETS_AT_REST } else { PACKETS };
        let mut listeners = self.listeners(self.core.controller.keepalive(), self.core.controller.next_beat_at());
        let more = media.receive(clock::now(), most, changes, &mut |arrival| {
            let opened = ring.open(arrival.bytes);
            listeners.take(arrival, opened);
        });
        drop(voice);
        self.feed_inputs();
        more
    }
}
