//! A node's Disk Paxos block, which is its part of the disk lock.

use crate::blocks::{BlockError, BlockReader, BlockWriter};
use crate::{BLOCK_SIZE, Id};
use hearth_types::NodeName;

const LOCK_MAGIC: &[u8; 8] = b"HRTHCLAM";

/// A proposal of which node holds the lock, and may therefore continue without its peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockProposal {
    /// The proposed holder, which will start the next epoch.
    pub node: NodeName,
    /// The number of that epoch as the proposer expected it, for display only.
    pub epoch: u64,
}

/// The Disk Paxos block of one node. Only its owner writes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockBlock {
    /// The id of the disk that the block belongs to.
    pub disk: Id,
    /// The slot that the block belongs to.
    pub slot: u16,
    /// The current term. Each term has one final decision, and its holder opens the next term when it releases the
    /// lock.
    pub term: u64,
    /// The highest round that the owner has started. It never votes in a lower one.
    pub promised: u64,
    /// The highest round in which the owner has voted, or zero if it has not voted.
    pub voted: u64,
    /// The proposal that the owner voted for in round `voted`.
    pub proposal: Option<LockProposal>,
    /// The time of writing in milliseconds since 1970, for display only.
    pub wall_ms: u64,
}

impl LockBlock {
    /// Returns a block without a promise or vote.
    pub fn empty(disk: Id, slot: u16, term: u64) -> LockBlock {
        LockBlock { disk, slot, term, promised: 0, voted: 0, proposal: None, wall_ms: 0 }
    }

    /// Encodes the block in its on-disk format.
    pub fn encode(&self) -> [u8; BLOCK_SIZE] {
        let mut writer = BlockWriter::new(LOCK_MAGIC);
        writer.put(&self.disk);
        writer.put(&self.slot.to_be_bytes());
        writer.put(&self.term.to_be_bytes());
        writer.put(&self.promised.to_be_bytes());
        writer.put(&self.voted.to_be_bytes());
        writer.name(self.proposal.as_ref().map(|proposal| &proposal.node));
        writer.put(&self.proposal.as_ref().map_or(0, |proposal| proposal.epoch).to_be_bytes());
        writer.put(&self.wall_ms.to_be_bytes());
        writer.finish()
    }

    /// Decodes a sector. All zeros decode as an empty block, because disks initialised by older releases have nothing
    /// there.
    ///
    /// # Errors
    /// The sector is not a lock block, is damaged, or belongs to another disk or slot.
    pub fn decode(bytes: &[u8], disk: Id, slot: u16) -> Result<LockBlock, BlockError> {
        let mut reader = match BlockReader::open(bytes, LOCK_MAGIC) {
            Err(BlockError::Blank) => return Ok(LockBlock::empty(disk, slot, 0)),
            other => other?,
        };

        let (stored_disk, stored_slot) = (reader.read_array()?, reader.u16()?);
        if (stored_disk, stored_slot) != (disk, slot) {
            return Err(BlockError::Misplaced);
        }

        let (term, promised, voted) = (reader.u64()?, reader.u64()?, reader.u64()?);
        let (node, epoch) = (reader.name()?, reader.u64()?);
        let proposal = node.map(|node| LockProposal { node, epoch });
        if (voted != 0) != proposal.is_some() || voted > promised {
            return Err(BlockError::Torn);
        }
        Ok(LockBlock { disk, slot, term, promised, voted, proposal, wall_ms: reader.u64()? })
    }

    /// Returns the owner's position in the protocol, which never decreases from one write to the next.
    pub(crate) fn progress(&self) -> (u64, u64, u64) {
        (self.term, self.promised, self.voted)
    }
}
