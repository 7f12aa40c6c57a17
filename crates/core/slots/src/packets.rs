//! The last sector of a slot, in which its owner publishes the packets that it would otherwise send over a network.

use crate::blocks::{BlockError, BlockReader};
use crate::{RandomId, SECTOR_SIZE};
use alloc::vec::Vec;

const PACKET_MAGIC: &[u8; 8] = b"HRTHBEAT";
/// The size of the fixed fields in bytes: magic, disk id, slot, incarnation, wall time and the trailing checksum.
const FIXED_FIELDS_SIZE: usize = 8 + 16 + 2 + 8 + 8 + 4;
/// The size of a packet's sequence number and length, in bytes.
const PACKET_HEADER_SIZE: usize = 8 + 2;

/// The packets that one node publishes. The block fills a sector, and only its owner writes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PacketBlock {
    /// The id of the disk that the block belongs to.
    pub disk_id: RandomId,
    /// The slot that the block belongs to.
    pub slot: u16,
    /// A random number drawn when the daemon started to write this block.
    pub incarnation: u64,
    /// The time of writing in milliseconds since 1970, for display only.
    pub wall_ms: u64,
    /// The packets with their sequence numbers, which start at 1 and increase within an incarnation.
    pub packets: Vec<(u64, Vec<u8>)>,
}

impl PacketBlock {
    /// Returns the number of bytes that a packet of `length` bytes occupies in the block.
    pub(crate) fn encoded_size(length: usize) -> usize {
        PACKET_HEADER_SIZE + length
    }

    /// The number of bytes available for packets.
    pub(crate) const PACKET_CAPACITY: usize = SECTOR_SIZE - FIXED_FIELDS_SIZE;

    /// Encodes the block as a sector. Packets that are empty or do not fit are omitted.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(SECTOR_SIZE);
        bytes.extend_from_slice(PACKET_MAGIC);
        bytes.extend_from_slice(&self.disk_id);
        bytes.extend_from_slice(&self.slot.to_be_bytes());
        bytes.extend_from_slice(&self.incarnation.to_be_bytes());
        bytes.extend_from_slice(&self.wall_ms.to_be_bytes());

        for (number, packet) in &self.packets {
            let Ok(length) = u16::try_from(packet.len()) else { continue };
            if length == 0 || bytes.len() + PacketBlock::encoded_size(packet.len()) > SECTOR_SIZE - 4 {
                continue;
            }
            bytes.extend_from_slice(&number.to_be_bytes());
            bytes.extend_from_slice(&length.to_be_bytes());
            bytes.extend_from_slice(packet);
        }

        bytes.resize(SECTOR_SIZE - 4, 0);
        let checksum = crc32fast::hash(&bytes);
        bytes.extend_from_slice(&checksum.to_be_bytes());
        bytes
    }

    /// Decodes a sector, which may be torn if its owner is writing it.
    ///
    /// # Errors
    /// The sector is not a packet block, is damaged, or belongs to another disk or slot.
    pub fn decode(bytes: &[u8], disk_id: RandomId, slot: u16) -> Result<PacketBlock, BlockError> {
        let mut reader = BlockReader::open_exact(bytes.get(..SECTOR_SIZE).ok_or(BlockError::Torn)?, PACKET_MAGIC)?;
        let (stored_disk, stored_slot) = (reader.read_array()?, reader.read_u16()?);
        if (stored_disk, stored_slot) != (disk_id, slot) {
            return Err(BlockError::Misplaced);
        }

        let (incarnation, wall_ms, mut packets) = (reader.read_u64()?, reader.read_u64()?, Vec::new());
        // The packets end where only zeros remain, or too few bytes for another packet.
        while let Ok(number) = reader.read_u64() {
            let Ok(length @ 1..) = reader.read_u16() else { break };
            packets.push((number, reader.read_slice(usize::from(length))?.to_vec()));
        }
        Ok(PacketBlock { disk_id, slot, incarnation, wall_ms, packets })
    }
}
