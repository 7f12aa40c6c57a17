//! The disk header, the status block and the poison pill, and the encoding that all blocks share. Each of these three
//! blocks fills the first 512 bytes of its own sector.

use crate::RandomId;
use alloc::format;
use alloc::string::String;
use core::time::Duration;
use hearth_types::NodeName;
use hearth_types::fence::reset::decode_reset_time;

/// The size of a block in bytes. A disk writes this many bytes atomically, whatever its sector size.
pub const BLOCK_SIZE: usize = 512;
/// The sector size in bytes. Every block starts a new sector of this size. Writing one block therefore never rewrites
/// another, whatever the disk's physical sector size.
pub const SECTOR_SIZE: usize = 4096;
/// The maximum number of slots on a disk, which equals the maximum number of nodes in a cluster.
pub const MAX_SLOTS: u16 = 32;
/// The maximum length of a node name on the disk in bytes, which is the limit of `uname -n`.
pub const MAX_NAME_LEN: usize = 64;
/// The version of the on-disk format. Any other version is refused.
const FORMAT_VERSION: u16 = 1;

const HEADER_MAGIC: &[u8; 8] = b"HEARTHSD";
const STATUS_MAGIC: &[u8; 8] = b"HRTHEART";
const PILL_MAGIC: &[u8; 8] = b"HRTHPILL";

/// The reason why a block cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BlockError {
    /// The block contains only zeros.
    #[error("the disk is not initialised; run `hearth disk init`")]
    Blank,
    /// The block does not start with the expected magic number.
    #[error("the disk contains data other than Hearth's slots")]
    Foreign,
    /// The header has a format version that this program does not support.
    #[error("the disk has format version {0}, but this Hearth supports version {FORMAT_VERSION}")]
    Version(u16),
    /// The checksum is wrong, or a field has an impossible value.
    #[error("a sector on the disk is damaged")]
    Torn,
    /// The block belongs to another disk or slot.
    #[error("a sector on the disk belongs to another disk or slot")]
    Misplaced,
}

/// An encoder that writes the fields of a block in sequence, followed by a checksum.
pub(crate) struct BlockWriter {
    bytes: [u8; BLOCK_SIZE],
    offset: usize,
}

impl BlockWriter {
    pub(crate) fn new(magic: &[u8; 8]) -> BlockWriter {
        let mut writer = BlockWriter { bytes: [0; BLOCK_SIZE], offset: 0 };
        writer.write_bytes(magic);
        writer
    }

    pub(crate) fn write_bytes(&mut self, bytes: &[u8]) {
        if let Some(target) = self.bytes.get_mut(self.offset..self.offset + bytes.len()) {
            target.copy_from_slice(bytes);
        }
        self.offset += bytes.len();
    }

    /// Writes a node name. A name that is too long is written as absent.
    pub(crate) fn write_node_name(&mut self, name: Option<&NodeName>) {
        let name = name.map_or("", NodeName::as_str).as_bytes();
        let name = if name.len() <= MAX_NAME_LEN { name } else { &[] };
        self.write_bytes(&[name.len() as u8]);
        let mut padded = [0; MAX_NAME_LEN];
        padded[..name.len()].copy_from_slice(name);
        self.write_bytes(&padded);
    }

    pub(crate) fn finish_with_checksum(mut self) -> [u8; BLOCK_SIZE] {
        let checksum = crc32fast::hash(&self.bytes[..BLOCK_SIZE - 4]);
        self.bytes[BLOCK_SIZE - 4..].copy_from_slice(&checksum.to_be_bytes());
        self.bytes
    }
}

/// A decoder that reads the fields of a block in sequence.
pub(crate) struct BlockReader<'a> {
    bytes: &'a [u8],
}

impl<'a> BlockReader<'a> {
    pub(crate) fn open(bytes: &'a [u8], magic: &[u8; 8]) -> Result<BlockReader<'a>, BlockError> {
        BlockReader::open_exact(bytes.get(..BLOCK_SIZE).ok_or(BlockError::Torn)?, magic)
    }

    /// Verifies the magic number and checksum of a block that spans all of `bytes`.
    pub(crate) fn open_exact(bytes: &'a [u8], magic: &[u8; 8]) -> Result<BlockReader<'a>, BlockError> {
        if bytes.iter().all(|byte| *byte == 0) {
            return Err(BlockError::Blank);
        }
        let (body, checksum) = bytes.split_at(bytes.len().saturating_sub(4));
        let remaining = body.strip_prefix(magic).ok_or(BlockError::Foreign)?;
        if crc32fast::hash(body).to_be_bytes() != *checksum {
            return Err(BlockError::Torn);
        }
        Ok(BlockReader { bytes: remaining })
    }

    pub(crate) fn read_array<const N: usize>(&mut self) -> Result<[u8; N], BlockError> {
        let (head, remaining) = self.bytes.split_first_chunk::<N>().ok_or(BlockError::Torn)?;
        self.bytes = remaining;
        Ok(*head)
    }

    pub(crate) fn read_slice(&mut self, length: usize) -> Result<&'a [u8], BlockError> {
        let (head, remaining) = self.bytes.split_at_checked(length).ok_or(BlockError::Torn)?;
        self.bytes = remaining;
        Ok(head)
    }

    pub(crate) fn read_u16(&mut self) -> Result<u16, BlockError> {
        self.read_array().map(u16::from_be_bytes)
    }

    fn read_u32(&mut self) -> Result<u32, BlockError> {
        self.read_array().map(u32::from_be_bytes)
    }

    pub(crate) fn read_u64(&mut self) -> Result<u64, BlockError> {
        self.read_array().map(u64::from_be_bytes)
    }

    pub(crate) fn read_node_name(&mut self) -> Result<Option<NodeName>, BlockError> {
        let [length] = self.read_array()?;
        let padded: [u8; MAX_NAME_LEN] = self.read_array()?;
        let name = padded.get(..usize::from(length)).ok_or(BlockError::Torn)?;
        let name = core::str::from_utf8(name).map_err(|_| BlockError::Torn)?;
        Ok((!name.is_empty()).then(|| NodeName::new(name)))
    }
}

/// The first sector of the disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskHeader {
    /// The random id drawn when the disk was initialised. Every other block repeats it.
    pub disk_id: RandomId,
    /// The number of slots that follow the header.
    pub slot_count: u16,
}

impl DiskHeader {
    /// Encodes the header in its on-disk format.
    pub fn encode(&self) -> [u8; BLOCK_SIZE] {
        let mut writer = BlockWriter::new(HEADER_MAGIC);
        writer.write_bytes(&FORMAT_VERSION.to_be_bytes());
        writer.write_bytes(&self.slot_count.to_be_bytes());
        writer.write_bytes(&self.disk_id);
        writer.finish_with_checksum()
    }

    /// Decodes the first sector.
    ///
    /// # Errors
    /// The sector is not a Hearth header, has another format version, or is damaged.
    pub fn decode(bytes: &[u8]) -> Result<DiskHeader, BlockError> {
        let mut reader = BlockReader::open(bytes, HEADER_MAGIC)?;
        let version = reader.read_u16()?;
        if version != FORMAT_VERSION {
            return Err(BlockError::Version(version));
        }
        let slot_count = reader.read_u16()?;
        if slot_count > MAX_SLOTS {
            return Err(BlockError::Torn);
        }
        Ok(DiskHeader { slot_count, disk_id: reader.read_array()? })
    }
}

/// The kind of watchdog that resets a node when its daemon stops petting it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WatchdogKind {
    /// No watchdog is armed, or not yet.
    #[default]
    None,
    /// The kernel's software watchdog (softdog). It dies with the kernel, so elapsed time does not prove a reset.
    Software,
    /// A hardware watchdog.
    Hardware,
}

/// The watchdog and timeouts that a node reports in its status block.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ResetSettings {
    /// How long a node that holds resources keeps petting its watchdog without a successful poll. The time counts from
    /// the start of the last successful poll, and is stored in whole milliseconds.
    pub poll_timeout: Duration,
    /// The kind of watchdog that resets the node.
    pub watchdog: WatchdogKind,
    /// The time from the last watchdog keepalive to the reset, in the encoding of `hearth_types::fence::reset`.
    pub reset_timeout: Duration,
}

/// The block that the owner of a slot rewrites on every poll.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatusBlock {
    /// The id of the disk that the block belongs to.
    pub disk_id: RandomId,
    /// The slot that the block belongs to.
    pub slot: u16,
    /// The owner of the slot, or `None` if the slot is free.
    pub owner: Option<NodeName>,
    /// The owner's boot id at the time of writing, or zeros if the owner has never written the block.
    pub boot_id: RandomId,
    /// A counter that increases with every write within one boot.
    pub sequence: u64,
    /// The time of writing in milliseconds since 1970, for display only.
    pub wall_ms: u64,
    /// The watchdog and timeouts that the owner is using.
    pub settings: ResetSettings,
    /// The number of the poison pill that was already in the mailbox when the owner first polled after booting. That
    /// pill is ignored, because it was meant for an earlier boot.
    pub ignored_pill: u64,
}

impl StatusBlock {
    /// Returns the block of a slot whose owner has not written it yet.
    pub fn fresh(disk_id: RandomId, slot: u16, owner: Option<NodeName>) -> StatusBlock {
        let (boot_id, settings) = ([0; 16], ResetSettings::default());
        StatusBlock { disk_id, slot, owner, boot_id, sequence: 0, wall_ms: 0, settings, ignored_pill: 0 }
    }

    /// Encodes the block in its on-disk format.
    pub fn encode(&self) -> [u8; BLOCK_SIZE] {
        let mut writer = BlockWriter::new(STATUS_MAGIC);
        writer.write_bytes(&self.disk_id);
        writer.write_bytes(&self.slot.to_be_bytes());
        writer.write_node_name(self.owner.as_ref());
        writer.write_bytes(&self.boot_id);
        writer.write_bytes(&self.sequence.to_be_bytes());
        writer.write_bytes(&self.wall_ms.to_be_bytes());
        writer.write_bytes(&saturating_millis(self.settings.poll_timeout).to_be_bytes());
        writer.write_bytes(&saturating_millis(self.settings.reset_timeout).to_be_bytes());
        writer.write_bytes(&[match self.settings.watchdog {
            WatchdogKind::None => 0,
            WatchdogKind::Software => 1,
            WatchdogKind::Hardware => 2,
        }]);
        writer.write_bytes(&self.ignored_pill.to_be_bytes());
        writer.finish_with_checksum()
    }

    /// Decodes a sector.
    ///
    /// # Errors
    /// The sector is not a status block, is damaged, or belongs to another disk or slot.
    pub fn decode(bytes: &[u8], disk_id: RandomId, slot: u16) -> Result<StatusBlock, BlockError> {
        let mut reader = BlockReader::open(bytes, STATUS_MAGIC)?;
        let (stored_disk, stored_slot) = (reader.read_array()?, reader.read_u16()?);
        if (stored_disk, stored_slot) != (disk_id, slot) {
            return Err(BlockError::Misplaced);
        }

        let owner = reader.read_node_name()?;
        let (boot_id, sequence, wall_ms) = (reader.read_array()?, reader.read_u64()?, reader.read_u64()?);
        let (poll_timeout, timeout) = (reader.read_u32()?, reader.read_u32()?);
        let watchdog = match reader.read_array()? {
            [0] => WatchdogKind::None,
            [1] => WatchdogKind::Software,
            [2] => WatchdogKind::Hardware,
            _ => return Err(BlockError::Torn),
        };

        let settings = ResetSettings {
            poll_timeout: Duration::from_millis(poll_timeout.into()),
            watchdog,
            reset_timeout: Duration::from_millis(timeout.into()),
        };
        Ok(StatusBlock { disk_id, slot, owner, boot_id, sequence, wall_ms, settings, ignored_pill: reader.read_u64()? })
    }

    /// Describes the owner's watchdog for the operator.
    pub fn describe_watchdog(&self) -> String {
        let within = decode_reset_time(saturating_millis(self.settings.reset_timeout));
        match self.settings.watchdog {
            WatchdogKind::None => "no armed watchdog".into(),
            WatchdogKind::Software => format!("softdog, reset within {within:?}"),
            WatchdogKind::Hardware => format!("watchdog, reset within {within:?}"),
        }
    }
}

fn saturating_millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}

/// A poison pill, which another node writes to the mailbox of a slot to make its owner reset itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PoisonPill {
    /// The id of the disk that the block belongs to.
    pub disk_id: RandomId,
    /// The slot whose mailbox holds the pill.
    pub slot: u16,
    /// The number of the pill, which is never reused. Zero means that the mailbox is empty.
    pub number: u64,
    /// The node that wrote the pill.
    pub sender: Option<NodeName>,
    /// The boot id of the target when the pill was written. The pill applies only to that boot.
    pub boot_id: RandomId,
    /// The time of writing in milliseconds since 1970, for display only.
    pub wall_ms: u64,
}

impl PoisonPill {
    /// Returns the content of an empty mailbox.
    pub fn empty(disk_id: RandomId, slot: u16) -> PoisonPill {
        PoisonPill { disk_id, slot, number: 0, sender: None, boot_id: [0; 16], wall_ms: 0 }
    }

    /// Encodes the pill in its on-disk format.
    pub fn encode(&self) -> [u8; BLOCK_SIZE] {
        let mut writer = BlockWriter::new(PILL_MAGIC);
        writer.write_bytes(&self.disk_id);
        writer.write_bytes(&self.slot.to_be_bytes());
        writer.write_bytes(&self.number.to_be_bytes());
        writer.write_node_name(self.sender.as_ref());
        writer.write_bytes(&self.boot_id);
        writer.write_bytes(&self.wall_ms.to_be_bytes());
        writer.finish_with_checksum()
    }

    /// Decodes a sector.
    ///
    /// # Errors
    /// The sector is not a mailbox, is damaged, or belongs to another disk or slot.
    pub fn decode(bytes: &[u8], disk_id: RandomId, slot: u16) -> Result<PoisonPill, BlockError> {
        let mut reader = BlockReader::open(bytes, PILL_MAGIC)?;
        let (stored_disk, stored_slot) = (reader.read_array()?, reader.read_u16()?);
        if (stored_disk, stored_slot) != (disk_id, slot) {
            return Err(BlockError::Misplaced);
        }

        let (number, sender) = (reader.read_u64()?, reader.read_node_name()?);
        Ok(PoisonPill { disk_id, slot, number, sender, boot_id: reader.read_array()?, wall_ms: reader.read_u64()? })
    }
}
