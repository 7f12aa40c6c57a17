//! Packets become inputs, or steps of the pulse.

use super::{Loop, Pace};
use crate::clock;
use crate::media::{Arrival, Source};
use crate::peers::PeerAddresses;
use crate::rhythm::{self, Own, Rhythm};
use crate::signers::Signers;
use crate::voice::Voice;
use hearth_controller::Input;
use hearth_types::Timestamp;
use hearth_wire::{Heartbeat, KeyRing, Message};
use std::collections::VecDeque;
use std::time::Duration;

/// Packets looked at between two looks at the clock: 64 forged ones cost about 20 us.
const PACKETS: usize = 64;
/// The same at rest. More at once are a flood or a transfer, and go to the other thread.
const PACKETS_AT_REST: usize = 16;

/// What the driver itself keeps of heartbeats: from where they come, with which key, and when.
struct Listeners<'a> {
    peers: &'a mut PeerAddresses,
    signers: &'a mut Signers,
    rhythm: &'a mut Rhythm,
    keepalive: Duration,
    next_beat_at: Timestamp,
}

impl Listeners<'_> {
    fn heard(&mut self, heartbeat: &Heartbeat, arrival: &Arrival<'_>, inputs: &mut VecDeque<Input>) {
        let Listeners { peers, signers, rhythm, keepalive, next_beat_at } = self;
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
    /// Whether more may wait.
    pub(super) fn packets(&mut self) -> bool {
        let mut voice = self.core.voice.take();
        let Voice { media, ring, changes, .. } = &mut *voice;
        let (refused, inputs, pulsing) = (&mut self.refused, &mut self.inputs, &mut self.pulsing);
        let most = if self.pace == Pace::Resting { PACKETS_AT_REST } else { PACKETS };
        let controller = &self.core.controller;
        let mut listeners = Listeners {
            peers: &mut self.core.peers,
            signers: &mut self.signers,
            rhythm: &mut self.rhythm,
            keepalive: controller.keepalive(),
            next_beat_at: pulsing.as_ref().map_or(controller.next_beat_at(), |it| it.pulse.next_beat_at()),
        };
        let now = clock::now();
        let more = media.receive(now, most, changes, &mut |arrival| {
            let (size, received_at) = (arrival.bytes.len() as u32, arrival.received_at);
            let mut known = Ok(None);
            if let Some(it) = pulsing.as_mut().filter(|_| inputs.is_empty()) {
                known = ring.open_like(&it.theirs, arrival.bytes);
                if let Ok(Some((named, numbers))) = known {
                    let link = arrival.links.of(named);
                    let is_apart = rhythm::is_apart(listeners.keepalive, listeners.next_beat_at, received_at);
                    if it.is_new(&arrival) || is_apart {
                        listeners.heard(&it.pulse.theirs, &arrival, inputs);
                    }
                    if !inputs.is_empty() || !it.pulse.hear(now.max(received_at), link, numbers, received_at) {
                        let message = Message::Heartbeat(it.pulse.theirs.with(numbers).into());
                        inputs.push_back(Input::Packet { link, message, size, received_at });
                    }
                    return;
                }
            }
            match known.and_then(|_| ring.open(arrival.bytes)) {
                // On a network all hear what is for one: the others do not wake for it.
                Ok((_, Message::Segment(segment))) if segment.to != *listeners.peers.local() => {}
                Ok((named, message)) => {
                    if let Message::Heartbeat(heartbeat) = &message {
                        listeners.heard(heartbeat, &arrival, inputs);
                    }
                    inputs.push_back(Input::Packet { link: arrival.links.of(named), message, size, received_at });
                }
                Err(refusal) => {
                    inputs.extend(listeners.peers.refused(received_at, refusal, arrival.bytes, &arrival.source));
                    refused.count(arrival.links.first(), refusal, arrival.source);
                }
            }
        });
        drop(voice);
        while let Some(input) = self.inputs.pop_front() {
            self.feed(input);
        }
        more
    }
}
