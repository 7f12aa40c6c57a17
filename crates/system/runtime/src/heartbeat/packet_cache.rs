//! Caches the packets of the last message. All links of one heartbeat path carry the same packet, so it is encoded and
//! signed only once.

use hearth_types::LinkId;
use hearth_wire::{KeyRing, Message, OversizeError};
use std::sync::Arc;

/// The sealed packets of one message, one for each heartbeat path.
#[derive(Default)]
pub(crate) struct PacketCache {
    /// The wire version and message that the packets belong to.
    key: Option<(u8, Message)>,
    packets: Vec<(LinkId, Vec<u8>)>,
    /// The buffers of earlier packets, kept for reuse.
    free_buffers: Vec<Vec<u8>>,
}

impl PacketCache {
    /// Returns the packet that carries `message` in wire version `version`. `path` is the first link of the heartbeat
    /// path.
    ///
    /// # Errors
    /// The message does not fit into one packet.
    pub(crate) fn packet(
        &mut self,
        ring: &KeyRing,
        path: LinkId,
        version: u8,
        message: &Message,
    ) -> Result<&[u8], OversizeError> {
        if !self.key.as_ref().is_some_and(|(cached_version, cached_message)| {
            *cached_version == version && is_same_allocation(cached_message, message)
        }) {
            self.clear();
            self.key = Some((version, message.clone()));
        }

        let cached = self.packets.iter().position(|(link, _)| *link == path);
        let index = match cached {
            Some(index) => index,
            None => {
                let mut packet = self.free_buffers.pop().unwrap_or_default();
                ring.seal(version, path, message, &mut packet)?;
                self.packets.push((path, packet));
                self.packets.len() - 1
            }
        };
        Ok(&self.packets[index].1)
    }

    /// Empties the cache. Must be called when the keys or the heartbeat paths change.
    pub(crate) fn clear(&mut self) {
        self.key = None;
        self.free_buffers.extend(self.packets.drain(..).map(|(_, packet)| packet));
    }
}

/// Compares two messages by pointer, which is much cheaper than comparing their contents.
fn is_same_allocation(left: &Message, right: &Message) -> bool {
    match (left, right) {
        (Message::Heartbeat(left), Message::Heartbeat(right)) => Arc::ptr_eq(left, right),
        (Message::Segment(left), Message::Segment(right)) => Arc::ptr_eq(left, right),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples;

    /// Harm: a peer receives an earlier message, or the packet for another path or wire version.
    #[test]
    fn cached_packet_equals_a_freshly_sealed_one() {
        let ring = samples::test_key_ring("home", 1);
        let first = Message::Heartbeat(Arc::new(samples::sample_heartbeat()));
        let mut changed = samples::sample_heartbeat();
        changed.sequence += 1;
        let second = Message::Heartbeat(Arc::new(changed));
        let mut cache = PacketCache::default();
        let cases = [(0, 1, &first), (3, 1, &first), (0, 1, &first), (0, 2, &first), (0, 1, &second), (0, 1, &first)];
        for (path, version, message) in cases {
            let mut expected = Vec::new();
            ring.seal(version, LinkId(path), message, &mut expected).unwrap();
            assert_eq!(cache.packet(&ring, LinkId(path), version, message), Ok(&expected[..]));
        }
        let other = samples::test_key_ring("home", 2);
        cache.clear();
        let mut expected = Vec::new();
        other.seal(1, LinkId(0), &first, &mut expected).unwrap();
        assert_eq!(cache.packet(&other, LinkId(0), 1, &first), Ok(&expected[..]));
    }
}
