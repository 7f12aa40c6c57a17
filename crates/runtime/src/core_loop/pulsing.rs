//! The loop while a pulse stands in for the controller (R-MEM-11).

use super::{Loop, Pace};
use crate::clock;
use crate::media::{Arrival, Source};
use hearth_controller::{Pulse, PulseTurn};
use hearth_types::{LinkId, Timestamp};
use hearth_wire::{KeyRing, Template};
use std::sync::Arc;

/// A pulse, and its heartbeats as bytes.
pub(super) struct Pulsing {
    pub(super) pulse: Pulse,
    pub(super) theirs: Template,
    own: Template,
    /// The lines that carry anything, each with the number of its path.
    lines: Vec<(LinkId, LinkId)>,
    packet: Vec<u8>,
    /// From where the peer's heartbeats have come, with which key, and when last.
    heard: Vec<(Source, Option<u8>, Timestamp)>,
}

impl Pulsing {
    /// Whether no heartbeat of this pulse came from there with that key.
    pub(super) fn is_new(&mut self, arrival: &Arrival<'_>) -> bool {
        let key = KeyRing::named_key(arrival.bytes);
        let known = self.heard.iter_mut().find(|(source, known, _)| *source == arrival.source && *known == key);
        let is_new = known.map(|(.., at)| *at = arrival.received_at).is_none();
        if is_new {
            self.heard.push((arrival.source.clone(), key, arrival.received_at));
        }
        is_new
    }
}

impl Loop {
    /// Only on the thread `heartbeat`: while `decisions` has the loop, `heartbeat` would take a pulse for a long decision, and
    /// repeat the controller's last heartbeat.
    pub(super) fn begin_pulse(&mut self) {
        if self.pulsing.is_some() || self.pace != Pace::Resting || self.more {
            return;
        }
        let now = clock::now();
        let is_wanted = now >= self.next_pulse_at && !self.core.recorder.as_ref().is_some_and(|it| it.may_copy(now));
        let Some(pulse) = is_wanted.then(|| self.core.controller.pulse(now)).flatten() else { return };
        // If something ends every pulse at once, no more than two a beat are begun.
        self.next_pulse_at = now + self.core.controller.keepalive() / 2;
        let [Some(own), Some(theirs)] = [&pulse.own, &pulse.theirs].map(|it| Template::of(pulse.version, it)) else {
            return;
        };
        if let Some(recorder) = &mut self.core.recorder {
            recorder.rests(now);
        }
        let lines = self.core.voice.take().media.carrying();
        self.pulsing = Some(Pulsing { pulse, theirs, own, lines, packet: Vec::new(), heard: Vec::new() });
    }

    /// Tells the controller of what it has missed, if anything.
    pub(super) fn end_pulse(&mut self) {
        let Some(Pulsing { pulse, heard, .. }) = self.pulsing.take() else { return };
        if let Some((_, Some(key), at)) = heard.into_iter().max_by_key(|(.., at)| *at) {
            self.signers.heard(at, &pulse.theirs.from, key);
        }
        if let Some((at, heartbeat)) = pulse.last_beat() {
            let voice = &mut *self.core.voice.take();
            voice.repeater.lets_pass(at, &voice.timing, pulse.version, &Arc::new(heartbeat));
        }
        self.handle(clock::now(), pulse.end());
    }

    /// A turn of the pulse; false: the turn is an ordinary one.
    pub(super) fn pulse(&mut self) -> bool {
        let is_plain = self.pulsing.is_some() && !self.has_news && self.core.gate.is_slight();
        if !is_plain || self.packets() {
            return false;
        }
        let Some(it) = &mut self.pulsing else { return false };
        let (now, mut out) = (clock::now(), std::mem::take(&mut self.out));
        let turn = it.pulse.act(now, &mut out);
        out.iter().for_each(|output| self.serve(output));
        out.clear();
        self.out = out;
        let voice = &mut *self.core.voice.take();
        if let (PulseTurn::Beats(numbers), Some(it)) = (turn, &mut self.pulsing) {
            for (link, path) in &it.lines {
                voice.ring.seal_like(&it.own, *path, numbers, &mut it.packet);
                voice.media.send(now, *link, &it.packet, None, &mut voice.changes);
            }
        }
        voice.media.pump(now, &mut voice.changes);
        let is_due =
            [voice.media.next_deadline(), self.refused.next_deadline()].into_iter().flatten().any(|at| now >= at);
        turn != PulseTurn::Ends && !is_due && voice.changes.is_empty() && self.inputs.is_empty()
    }
}
