//! Sends packets over the heartbeat paths. Both threads of the core loop share the sender, and lock it for one packet
//! at a time.

use crate::heartbeat::packet_cache::PacketCache;
use crate::heartbeat::transport::{HeartbeatPorts, LinkChange};
use crate::os::clock;
use hearth_config::Timing;
use hearth_controller::Repeater;
use hearth_types::{Incarnation, LinkId, NodeName, Timestamp};
use hearth_wire::{KeyRing, Message, Segment};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The recipient name in segments that carry connection lists. No node name can contain a space, and every release
/// ignores a segment for another node.
pub(crate) const LIST_RECIPIENT: &str = "client list";

/// The heartbeat paths, the keys that sign packets, and the last heartbeat.
pub(crate) struct PacketSender {
    pub(crate) paths: HeartbeatPorts,
    pub(crate) ring: KeyRing,
    pub(crate) timing: Timing,
    pub(crate) packet_cache: PacketCache,
    pub(crate) repeater: Repeater,
    /// The changes of link states that have not been reported to the controller yet.
    pub(crate) link_changes: Vec<LinkChange>,
}

/// A [`PacketSender`] that is shared between threads. No thread holds the lock while it is making a decision or
/// waiting.
#[derive(Clone)]
pub(crate) struct SharedSender(Arc<Mutex<PacketSender>>);

impl SharedSender {
    pub(crate) fn new(paths: HeartbeatPorts, ring: KeyRing, timing: Timing) -> SharedSender {
        let (packet_cache, repeater, link_changes) = Default::default();
        SharedSender(Arc::new(Mutex::new(PacketSender { paths, ring, timing, packet_cache, repeater, link_changes })))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, PacketSender> {
        // Poisoning can be ignored, because a panic in either thread ends the daemon.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Wraps a part of this node's client connection list in a segment. The segment belongs to no reliable channel, so its
/// sequence and session fields are unused.
pub(crate) fn list_segment(from: NodeName, bytes: Vec<u8>) -> Segment {
    Segment {
        from,
        incarnation: Incarnation::default(),
        to: NodeName::new(LIST_RECIPIENT),
        to_incarnation: Incarnation::default(),
        number: 0,
        acknowledged: 0,
        ends_message: true,
        bytes,
        session: 0,
        to_session: None,
        wants_response: false,
        write_counter: None,
        is_encrypted: None,
    }
}

impl PacketSender {
    /// Sends a message from the controller, unless it is a heartbeat that the repeater rejects.
    pub(crate) fn send_message(&mut self, link: LinkId, version: u8, message: &Message) {
        let now = clock::now();
        if let Message::Heartbeat(heartbeat) = message
            && !self.repeater.admit_heartbeat(now, &self.timing, version, heartbeat)
        {
            return;
        }
        self.send(now, link, version, message);
    }

    /// Sends a part of the connection list over every network path, but over no serial line or disk.
    pub(crate) fn send_client_list(&mut self, from: NodeName, bytes: Vec<u8>) {
        let (now, message) = (clock::now(), Message::Segment(Arc::new(list_segment(from, bytes))));
        for link in self.paths.network_links() {
            self.send(now, link, hearth_types::BASELINE_WIRE_VERSION, &message);
        }
    }

    /// Repeats the last heartbeat if the next one is overdue (R-MEM-10). Returns the time at which to check again.
    pub(crate) fn repeat_if_overdue(&mut self, now: Timestamp) -> Timestamp {
        if let Some((version, heartbeat)) = self.repeater.repeat_heartbeat(now) {
            let message = Message::Heartbeat(heartbeat);
            self.paths.flush_serial(now, &mut self.link_changes);
            for link in 0..self.paths.link_count() {
                self.send(now, LinkId(link as u8), version, &message);
            }
        }
        self.repeater.next_repeat_at().unwrap_or(now + self.timing.keepalive)
    }

    /// Opens the links whose next attempt is due. See [`HeartbeatPorts::reopen_ports`] for `interfaces_changed`.
    pub(crate) fn reopen_paths(&mut self, interfaces_changed: bool) {
        let changed = self.paths.reopen_ports(clock::now(), interfaces_changed);
        self.link_changes.extend(changed);
    }

    fn send(&mut self, now: Timestamp, link: LinkId, version: u8, message: &Message) {
        let dedup_key = match message {
            Message::Heartbeat(_) => None,
            Message::Segment(segment) => Some(segment.dedup_key()),
        };
        let path = self.paths.path_of(link);
        match self.packet_cache.packet(&self.ring, path, version, message) {
            Ok(packet) => self.paths.send(now, link, packet, dedup_key, &mut self.link_changes),
            Err(error) => tracing::error!("a message was not sent: {error}"),
        }
    }
}
