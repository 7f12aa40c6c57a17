//! What sends: the media, the keys, and the last heartbeat. Both threads of the loop use it, one packet at a time.

use crate::clock;
use crate::media::{Change, Media};
use crate::sealed::Sealed;
use hearth_config::Timing;
use hearth_controller::Repeater;
use hearth_types::{Incarnation, LinkId, NodeName, Timestamp};
use hearth_wire::{KeyRing, Message, Segment};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub(crate) struct Voice {
    pub(crate) media: Media,
    pub(crate) ring: KeyRing,
    pub(crate) timing: Timing,
    pub(crate) sealed: Sealed,
    pub(crate) repeater: Repeater,
    /// What has become of links, until the controller is told.
    pub(crate) changes: Vec<Change>,
}

/// One [`Voice`] for several threads. Nobody holds it while it decides or waits.
#[derive(Clone)]
pub(crate) struct SharedVoice(Arc<Mutex<Voice>>);

impl SharedVoice {
    pub(crate) fn new(media: Media, ring: KeyRing, timing: Timing) -> SharedVoice {
        let (sealed, repeater, changes) = Default::default();
        SharedVoice(Arc::new(Mutex::new(Voice { media, ring, timing, sealed, repeater, changes })))
    }

    pub(crate) fn take(&self) -> MutexGuard<'_, Voice> {
        // A panic of either thread ends the daemon.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Wraps a part of the connection list in a segment that belongs to no channel.
pub(crate) fn list_segment(from: NodeName, bytes: Vec<u8>) -> Segment {
    Segment {
        from,
        incarnation: Incarnation::default(),
        to: NodeName::new(crate::addresses::LIST_RECIPIENT),
        to_incarnation: Incarnation::default(),
        number: 0,
        acknowledged: 0,
        last: true,
        bytes,
        session: 0,
        to_session: None,
        ask: false,
        mark: None,
    }
}

impl Voice {
    /// Sends what the controller says.
    pub(crate) fn say(&mut self, link: LinkId, version: u8, message: &Message) {
        let now = clock::now();
        if let Message::Heartbeat(heartbeat) = message
            && !self.repeater.lets_pass(now, &self.timing, version, heartbeat)
        {
            return;
        }
        self.send(now, link, version, message);
    }

    /// Sends a part of the connection list over every network path, but over no serial line or disk.
    pub(crate) fn send_client_list(&mut self, from: NodeName, bytes: Vec<u8>) {
        let (now, message) = (clock::now(), Message::Segment(Arc::new(list_segment(from, bytes))));
        for link in self.media.network_links() {
            self.send(now, link, hearth_wire::OLDEST_VERSION, &message);
        }
    }

    /// Sends the last heartbeat again if the next one is overdue (R-MEM-10); when to look next.
    pub(crate) fn stand_in(&mut self, now: Timestamp) -> Timestamp {
        if let Some((version, heartbeat)) = self.repeater.repeat(now) {
            let message = Message::Heartbeat(heartbeat);
            self.media.pump(now, &mut self.changes);
            for link in 0..self.media.links() {
                self.send(now, LinkId(link as u8), version, &message);
            }
        }
        self.repeater.due().unwrap_or(now + self.timing.keepalive)
    }

    /// Opens what is due; `interfaces_changed`: as for [`Media::mend`].
    pub(crate) fn mend(&mut self, interfaces_changed: bool) {
        let changed = self.media.mend(clock::now(), interfaces_changed);
        self.changes.extend(changed);
    }

    fn send(&mut self, now: Timestamp, link: LinkId, version: u8, message: &Message) {
        let topic = match message {
            Message::Heartbeat(_) => None,
            Message::Segment(segment) => Some(segment.topic()),
        };
        let path = self.media.path_of(link);
        match self.sealed.packet(&self.ring, path, version, message) {
            Ok(packet) => self.media.send(now, link, packet, topic, &mut self.changes),
            Err(error) => tracing::error!("a message was not sent: {error}"),
        }
    }
}
