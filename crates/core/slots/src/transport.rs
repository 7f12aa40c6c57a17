//! Carries packets over the shared disk: publishes this node's packets in its slot, and reads those of the other nodes
//! from theirs.
//!
//! A packet stays published long enough for every node to poll it, except that a heartbeat is replaced by the next one.
//! Packets that do not fit are queued. As on a network, the sender must repeat a packet that is lost.

use crate::RandomId;
use crate::blocks::{BlockError, StatusBlock};
use crate::device::BlockDevice;
use crate::error::DiskError;
use crate::layout::{packet_offset, read_header, read_sectors, status_offset};
use crate::packets::PacketBlock;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;
use hearth_types::{NodeName, Timestamp};

/// The maximum number of packets waiting for space. Any more would be outdated by the time they were published.
const MAX_QUEUED_PACKETS: usize = 64;
/// The number of polls after which the transport reads again which node owns each disk slot.
const POLLS_PER_RESCAN: u32 = 200;

/// The id of the disk, and the slots of this node and its peers.
struct TransportSlots {
    disk_id: RandomId,
    local_slot: u16,
    peer_slots: Vec<u16>,
}

/// A packet in the local packet block.
struct PublishedPacket {
    sequence_number: u64,
    published_at: Timestamp,
    packet: Vec<u8>,
}

/// One node's end of the disk heartbeat path.
pub struct DiskTransport {
    local: NodeName,
    incarnation: u64,
    /// How long a packet stays published.
    retention: Duration,
    locations: Option<TransportSlots>,
    polls_since_rescan: u32,
    last_sequence_number: u64,
    heartbeat: Option<(u64, Vec<u8>)>,
    published_packets: Vec<PublishedPacket>,
    /// The packets waiting for space, with their topics. A newer packet replaces a queued one with the same topic.
    queued_packets: VecDeque<(u64, Vec<u8>)>,
    /// True if the newest heartbeat has not been written yet.
    is_dirty: bool,
    /// For each slot, the incarnation and sequence number of the newest packet received.
    last_received: BTreeMap<u16, (u64, u64)>,
}

impl DiskTransport {
    /// Creates the transport of the node `local`. `incarnation` must be a new random number each time.
    pub fn new(local: NodeName, incarnation: u64) -> DiskTransport {
        DiskTransport {
            local,
            incarnation,
            retention: Duration::ZERO,
            locations: None,
            polls_since_rescan: 0,
            last_sequence_number: 0,
            heartbeat: None,
            published_packets: Vec::new(),
            queued_packets: VecDeque::new(),
            is_dirty: false,
            last_received: BTreeMap::new(),
        }
    }

    /// Sets how long a packet stays published. This must be longer than the peers' polling interval.
    pub fn set_retention(&mut self, retention: Duration) {
        self.retention = retention;
    }

    /// Queues a packet for all nodes. A packet without a topic is a heartbeat, which replaces the previous heartbeat.
    pub fn push(&mut self, topic: Option<u64>, packet: Vec<u8>) {
        match topic {
            None => {
                self.last_sequence_number += 1;
                self.heartbeat = Some((self.last_sequence_number, packet));
                self.is_dirty = true;
            }
            Some(topic) => {
                if let Some(queued) = self.queued_packets.iter_mut().find(|(queued, _)| *queued == topic) {
                    queued.1 = packet;
                } else if self.queued_packets.len() < MAX_QUEUED_PACKETS {
                    self.queued_packets.push_back((topic, packet));
                }
            }
        }
    }

    /// Returns when the next write is due, or `None` if there is nothing new to write.
    pub fn next_write_at(&self, now: Timestamp) -> Option<Timestamp> {
        if self.is_dirty || (!self.queued_packets.is_empty() && self.next_packet_fits(now)) {
            return Some(now);
        }
        self.published_packets
            .first()
            .filter(|_| !self.queued_packets.is_empty())
            .map(|published| published.published_at + self.retention)
    }

    fn free_space(&self, now: Timestamp) -> usize {
        let published = self
            .published_packets
            .iter()
            .filter(|published| now.since(published.published_at) < self.retention)
            .map(|published| published.packet.len());
        let heartbeat = self.heartbeat.iter().map(|(_, packet)| packet.len());
        PacketBlock::PACKET_CAPACITY.saturating_sub(published.chain(heartbeat).map(PacketBlock::encoded_size).sum())
    }

    fn next_packet_fits(&self, now: Timestamp) -> bool {
        self.queued_packets
            .front()
            .is_some_and(|(_, packet)| PacketBlock::encoded_size(packet.len()) <= self.free_space(now))
    }

    /// Writes the local packet block.
    ///
    /// # Errors
    /// The device failed, or the disk has no slot for this node.
    pub fn write(&mut self, disk: &mut impl BlockDevice, now: Timestamp, wall_ms: u64) -> Result<(), DiskError> {
        let (id, slot) = self.locations(disk).map(|locations| (locations.disk_id, locations.local_slot))?;
        let retention = self.retention;
        self.published_packets.retain(|published| now.since(published.published_at) < retention);

        while self.next_packet_fits(now) {
            let Some((_, packet)) = self.queued_packets.pop_front() else { break };
            self.last_sequence_number += 1;
            self.published_packets.push(PublishedPacket {
                sequence_number: self.last_sequence_number,
                published_at: now,
                packet,
            });
        }

        let published =
            self.published_packets.iter().map(|published| (published.sequence_number, published.packet.clone()));
        let packets = self.heartbeat.iter().cloned().chain(published).collect();
        let block = PacketBlock { disk_id: id, slot, incarnation: self.incarnation, wall_ms, packets };
        self.is_dirty = false;
        let result = disk.write(packet_offset(slot), &block.encode());
        self.reset_on_error(result.map_err(DiskError::from))
    }

    /// Returns the peers' packets that have not been received yet, in each peer's sequence order.
    ///
    /// # Errors
    /// The device failed, or the disk's content is invalid.
    pub fn poll(&mut self, disk: &mut impl BlockDevice) -> Result<Vec<Vec<u8>>, DiskError> {
        self.polls_since_rescan += 1;
        if self.polls_since_rescan >= POLLS_PER_RESCAN {
            (self.polls_since_rescan, self.locations) = (0, None);
        }

        let locations = self.locations(disk)?;
        let (id, peer_slots) = (locations.disk_id, locations.peer_slots.clone());
        let mut received = Vec::new();
        for slot in peer_slots {
            let read = read_sectors(disk, packet_offset(slot), 1);
            let bytes = self.reset_on_error(read)?;
            match PacketBlock::decode(&bytes, id, slot) {
                Ok(block) => self.collect_new_packets(slot, block, &mut received),
                // The peer has not published anything yet, so every later packet is new.
                Err(BlockError::Blank) => {
                    self.last_received.insert(slot, (0, 0));
                }
                // The owner is writing the sector right now.
                Err(BlockError::Torn) => {}
                Err(damage) => return self.reset_on_error(Err(damage.into())),
            }
        }
        Ok(received)
    }

    /// Appends the block's new packets to `received`. Packets found by the first poll are skipped, because they may be
    /// arbitrarily old.
    fn collect_new_packets(&mut self, slot: u16, block: PacketBlock, received: &mut Vec<Vec<u8>>) {
        let highest_number = block.packets.iter().map(|(number, _)| *number).max().unwrap_or(0);
        let previous = self.last_received.insert(slot, (block.incarnation, highest_number));
        let Some((incarnation, number)) = previous else { return };

        let from = if incarnation == block.incarnation { number } else { 0 };
        self.last_received.insert(slot, (block.incarnation, highest_number.max(from)));
        let mut packets: Vec<_> = block.packets.into_iter().filter(|(number, _)| *number > from).collect();
        packets.sort_by_key(|(number, _)| *number);
        received.extend(packets.into_iter().map(|(_, packet)| packet));
    }

    /// Forgets the slot locations after any error, because the disk may have been replaced.
    fn reset_on_error<T>(&mut self, result: Result<T, DiskError>) -> Result<T, DiskError> {
        if result.is_err() {
            self.locations = None;
        }
        result
    }

    fn locations(&mut self, disk: &mut impl BlockDevice) -> Result<&TransportSlots, DiskError> {
        let locations = match self.locations.take() {
            Some(locations) => locations,
            None => self.locate_slots(disk)?,
        };
        Ok(self.locations.insert(locations))
    }

    fn locate_slots(&self, disk: &mut impl BlockDevice) -> Result<TransportSlots, DiskError> {
        let header = read_header(disk)?;
        let (mut local_index, mut peer_slots) = (None, Vec::new());
        for slot in 0..header.slot_count {
            let bytes = read_sectors(disk, status_offset(slot), 1)?;
            let Ok(status) = StatusBlock::decode(&bytes, header.disk_id, slot) else { continue };
            match status.owner {
                Some(owner) if owner == self.local => local_index = Some(slot),
                Some(_) => peer_slots.push(slot),
                None => {}
            }
        }

        let local_slot = local_index.ok_or_else(|| DiskError::NoSlot(self.local.clone()))?;
        Ok(TransportSlots { disk_id: header.disk_id, local_slot, peer_slots })
    }
}
