//! What a machine says to the others over the disk: packets in the last sector of its slot, as they would go over a network.

use crate::record::{Damage, Reader};
use crate::{Id, SECTOR};
use alloc::vec::Vec;

const BOARD: &[u8; 8] = b"HRTHBEAT";
/// Magic, identity, slot, run, wall time; and the sum at the end.
const FRAME: usize = 8 + 16 + 2 + 8 + 8 + 4;
/// Number and length of a packet.
const HEAD: usize = 8 + 2;

/// The board of one machine, which fills its sector. Only its owner writes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Board {
    /// Of which disk.
    pub disk: Id,
    /// Of which slot.
    pub slot: u16,
    /// Drawn when the daemon began to write here.
    pub run: u64,
    /// Wall time in milliseconds of the Unix epoch, for people.
    pub wall_ms: u64,
    /// Packets, each with its number: from one on, and rising, in a run.
    pub packets: Vec<(u64, Vec<u8>)>,
}

impl Board {
    /// What a packet of that length takes, and how much there is for all of them.
    pub(crate) fn takes(length: usize) -> usize {
        HEAD + length
    }

    pub(crate) const ROOM: usize = SECTOR - FRAME;

    /// As it stands on the disk. Packets that find no room are left out.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(SECTOR);
        bytes.extend_from_slice(BOARD);
        bytes.extend_from_slice(&self.disk);
        bytes.extend_from_slice(&self.slot.to_be_bytes());
        bytes.extend_from_slice(&self.run.to_be_bytes());
        bytes.extend_from_slice(&self.wall_ms.to_be_bytes());
        for (number, packet) in &self.packets {
            let Ok(length) = u16::try_from(packet.len()) else { continue };
            if length == 0 || bytes.len() + Board::takes(packet.len()) > SECTOR - 4 {
                continue;
            }
            bytes.extend_from_slice(&number.to_be_bytes());
            bytes.extend_from_slice(&length.to_be_bytes());
            bytes.extend_from_slice(packet);
        }
        bytes.resize(SECTOR - 4, 0);
        let sum = crc32fast::hash(&bytes);
        bytes.extend_from_slice(&sum.to_be_bytes());
        bytes
    }

    /// From its sector. One that is being written at this moment may be torn.
    ///
    /// # Errors
    /// It is no board, damaged, or of another disk or slot.
    pub fn decode(bytes: &[u8], disk: Id, slot: u16) -> Result<Board, Damage> {
        let mut reader = Reader::of(bytes.get(..SECTOR).ok_or(Damage::Torn)?, BOARD)?;
        let (disk_there, slot_there) = (reader.take()?, reader.u16()?);
        if (disk_there, slot_there) != (disk, slot) {
            return Err(Damage::Elsewhere);
        }
        let (run, wall_ms, mut packets) = (reader.u64()?, reader.u64()?, Vec::new());
        // The rest is zeros, or too short for another one.
        while let Ok(number) = reader.u64() {
            let Ok(length @ 1..) = reader.u16() else { break };
            packets.push((number, reader.some(usize::from(length))?.to_vec()));
        }
        Ok(Board { disk, slot, run, wall_ms, packets })
    }
}
