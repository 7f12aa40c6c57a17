//! A node's Disk Paxos block, which is its part of the disk lock.

use crate::blocks::{BlockError, BlockReader, BlockWriter};
use crate::{BLOCK_SIZE, RandomId};
use hearth_types::NodeName;

const LOCK_MAGIC: &[u8; 8] = b"HRTHCLAM";

/// A proposal of which node holds the lock, and may therefore continue without its peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockProposal {
    /// The proposed holder, which will start the next epoch.
    pub node: NodeName,
    /// The number that the proposer expected the next epoch to have. It is used only for display.
    pub epoch: u64,
}

/// The Disk Paxos block of one node. Only its owner writes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockBlock {
    /// The id of the disk that the block belongs to.
    pub disk_id: RandomId,
    /// The slot that the block belongs to.
    pub slot: u16,
    /// The current term of the disk lock. At most one holder is decided in each term. The holder releases the lock by
    /// starting the next term.
    pub term: u64,
    /// The highest round that the owner has started. It never votes in a lower one.
    pub promised_round: u64,
    /// The highest round in which the owner has voted, or zero if it has not voted.
    pub voted_round: u64,
    /// The proposal that the block's owner voted for in its latest vote.
    pub proposal: Option<LockProposal>,
    /// The time of writing in milliseconds since 1970, for display only.
    pub wall_ms: u64,
}

impl LockBlock {
    /// Returns a block without a promise or vote.
    pub fn empty(disk_id: RandomId, slot: u16, term: u64) -> LockBlock {
        LockBlock { disk_id, slot, term, promised_round: 0, voted_round: 0, proposal: None, wall_ms: 0 }
    }

    /// Encodes the block in its on-disk format.
    pub fn encode(&self) -> [u8; BLOCK_SIZE] {
        let mut writer = BlockWriter::new(LOCK_MAGIC);
        writer.write_bytes(&self.disk_id);
        writer.write_bytes(&self.slot.to_be_bytes());
        writer.write_bytes(&self.term.to_be_bytes());
        writer.write_bytes(&self.promised_round.to_be_bytes());
        writer.write_bytes(&self.voted_round.to_be_bytes());
        writer.write_node_name(self.proposal.as_ref().map(|proposal| &proposal.node));
        writer.write_bytes(&self.proposal.as_ref().map_or(0, |proposal| proposal.epoch).to_be_bytes());
        writer.write_bytes(&self.wall_ms.to_be_bytes());
        writer.finish_with_checksum()
    }

    /// Decodes a sector. All zeros decode as an empty block, because disks initialised by older releases have nothing
    /// there.
    ///
    /// # Errors
    /// The sector is not a lock block, is damaged, or belongs to another disk or slot.
    pub fn decode(bytes: &[u8], disk_id: RandomId, slot: u16) -> Result<LockBlock, BlockError> {
        let mut reader = match BlockReader::open(bytes, LOCK_MAGIC) {
            Err(BlockError::Blank) => return Ok(LockBlock::empty(disk_id, slot, 0)),
            other => other?,
        };

        let (stored_disk, stored_slot) = (reader.read_array()?, reader.read_u16()?);
        if (stored_disk, stored_slot) != (disk_id, slot) {
            return Err(BlockError::Misplaced);
        }

        let (term, promised_round, voted_round) = (reader.read_u64()?, reader.read_u64()?, reader.read_u64()?);
        let (node, epoch) = (reader.read_node_name()?, reader.read_u64()?);
        let proposal = node.map(|node| LockProposal { node, epoch });
        if (voted_round != 0) != proposal.is_some() || voted_round > promised_round {
            return Err(BlockError::Torn);
        }
        Ok(LockBlock { disk_id, slot, term, promised_round, voted_round, proposal, wall_ms: reader.read_u64()? })
    }

    /// Returns the term, the promised round and the voted round of the block. This tuple never decreases from one write
    /// to the next.
    pub(crate) fn progress(&self) -> (u64, u64, u64) {
        (self.term, self.promised_round, self.voted_round)
    }
}
