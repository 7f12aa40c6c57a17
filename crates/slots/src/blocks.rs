//! The header, status block and poison pill, and the encoding shared by all blocks. Each of the three fills the first
//! 512 bytes of its own sector.

use crate::Id;
use alloc::format;
use alloc::string::String;
use core::time::Duration;
use hearth_types::NodeName;
use hearth_types::fence::reset::decode_reset_time;

/// The size of a block in bytes. A disk writes this many bytes atomically, whatever its sector size.
pub const BLOCK_SIZE: usize = 512;
/// The sector size in bytes. Every block starts its own sector, so that writing one never rewrites another, whatever
/// the disk's physical sector size.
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
        writer.put(magic);
        writer
    }

    pub(crate) fn put(&mut self, bytes: &[u8]) {
        if let Some(target) = self.bytes.get_mut(self.offset..self.offset + bytes.len()) {
            target.copy_from_slice(bytes);
        }
        self.offset += bytes.len();
    }

    /// Writes a node name. A name that is too long is written as absent.
    pub(crate) fn name(&mut self, name: Option<&NodeName>) {
        let name = name.map_or("", NodeName::as_str).as_bytes();
        let name = if name.len() <= MAX_NAME_LEN { name } else { &[] };
        self.put(&[name.len() as u8]);
        let mut padded = [0; MAX_NAME_LEN];
        padded[..name.len()].copy_from_slice(name);
        self.put(&padded);
    }

    pub(crate) fn finish(mut self) -> [u8; BLOCK_SIZE] {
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
        BlockReader::with_full_length(bytes.get(..BLOCK_SIZE).ok_or(BlockError::Torn)?, magic)
    }

    /// Verifies the magic number and checksum of a block that spans all of `bytes`.
    pub(crate) fn with_full_length(bytes: &'a [u8], magic: &[u8; 8]) -> Result<BlockReader<'a>, BlockError> {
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

    pub(crate) fn u16(&mut self) -> Result<u16, BlockError> {
        self.read_array().map(u16::from_be_bytes)
    }

    fn u32(&mut self) -> Result<u32, BlockError> {
        self.read_array().map(u32::from_be_bytes)
    }

    pub(crate) fn u64(&mut self) -> Result<u64, BlockError> {
        self.read_array().map(u64::from_be_bytes)
    }

    pub(crate) fn name(&mut self) -> Result<Option<NodeName>, BlockError> {
        let [length] = self.read_array()?;
        let padded: [u8; MAX_NAME_LEN] = self.read_array()?;
        let name = padded.get(..usize::from(length)).ok_or(BlockError::Torn)?;
        let name = core::str::from_utf8(name).map_err(|_| BlockError::Torn)?;
        Ok((!name.is_empty()).then(|| NodeName::new(name)))
    }
}

/// The first sector of the disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// The random id drawn when the disk was initialised. Every other block repeats it.
    pub disk: Id,
    /// The number of slots that follow the header.
    pub slots: u16,
}

impl Header {
    /// Encodes the header in its on-disk format.
    pub fn encode(&self) -> [u8; BLOCK_SIZE] {
        let mut writer = BlockWriter::new(HEADER_MAGIC);
        writer.put(&FORMAT_VERSION.to_be_bytes());
        writer.put(&self.slots.to_be_bytes());
        writer.put(&self.disk);
        writer.finish()
    }

    /// Decodes the first sector.
    ///
    /// # Errors
    /// The sector is not a Hearth header, has another format version, or is damaged.
    pub fn decode(bytes: &[u8]) -> Result<Header, BlockError> {
        let mut reader = BlockReader::open(bytes, HEADER_MAGIC)?;
        let version = reader.u16()?;
        if version != FORMAT_VERSION {
            return Err(BlockError::Version(version));
        }
        let slots = reader.u16()?;
        if slots > MAX_SLOTS {
            return Err(BlockError::Torn);
        }
        Ok(Header { slots, disk: reader.read_array()? })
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
    /// The longest time after the start of its last successful poll for which the node pets its watchdog while it holds
    /// resources. Stored in whole milliseconds.
    pub poll_timeout: Duration,
    /// The kind of watchdog that resets the node.
    pub watchdog: WatchdogKind,
    /// The time from the last pet to the reset, in the encoding of `hearth_types::fence::reset`.
    pub timeout: Duration,
}

/// The block that the owner of a slot rewrites on every poll.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatusBlock {
    /// The id of the disk that the block belongs to.
    pub disk: Id,
    /// The slot that the block belongs to.
    pub slot: u16,
    /// The owner of the slot, or `None` if the slot is free.
    pub owner: Option<NodeName>,
    /// The owner's boot id at the time of writing, or zeros if the owner has never written the block.
    pub boot: Id,
    /// A counter that increases with every write within one boot.
    pub sequence: u64,
    /// The time of writing in milliseconds since 1970, for display only.
    pub wall_ms: u64,
    /// The watchdog and timeouts that the owner is using.
    pub settings: ResetSettings,
    /// The number of the pill that was in the mailbox at this boot's first poll. It is ignored, because it was meant
    /// for an earlier boot.
    pub ignored_pill: u64,
}

impl StatusBlock {
    /// Returns the block of a slot whose owner has not written it yet.
    pub fn fresh(disk: Id, slot: u16, owner: Option<NodeName>) -> StatusBlock {
        let (boot, settings) = ([0; 16], ResetSettings::default());
        StatusBlock { disk, slot, owner, boot, sequence: 0, wall_ms: 0, settings, ignored_pill: 0 }
    }

    /// Encodes the block in its on-disk format.
    pub fn encode(&self) -> [u8; BLOCK_SIZE] {
        let mut writer = BlockWriter::new(STATUS_MAGIC);
        writer.put(&self.disk);
        writer.put(&self.slot.to_be_bytes());
        writer.name(self.owner.as_ref());
        writer.put(&self.boot);
        writer.put(&self.sequence.to_be_bytes());
        writer.put(&self.wall_ms.to_be_bytes());
        writer.put(&millis(self.settings.poll_timeout).to_be_bytes());
        writer.put(&millis(self.settings.timeout).to_be_bytes());
        writer.put(&[match self.settings.watchdog {
            WatchdogKind::None => 0,
            WatchdogKind::Software => 1,
            WatchdogKind::Hardware => 2,
        }]);
        writer.put(&self.ignored_pill.to_be_bytes());
        writer.finish()
    }

    /// Decodes a sector.
    ///
    /// # Errors
    /// The sector is not a status block, is damaged, or belongs to another disk or slot.
    pub fn decode(bytes: &[u8], disk: Id, slot: u16) -> Result<StatusBlock, BlockError> {
        let mut reader = BlockReader::open(bytes, STATUS_MAGIC)?;
        let (stored_disk, stored_slot) = (reader.read_array()?, reader.u16()?);
        if (stored_disk, stored_slot) != (disk, slot) {
            return Err(BlockError::Misplaced);
        }

        let owner = reader.name()?;
        let (boot, sequence, wall_ms) = (reader.read_array()?, reader.u64()?, reader.u64()?);
        let (poll_timeout, timeout) = (reader.u32()?, reader.u32()?);
        let watchdog = match reader.read_array()? {
            [0] => WatchdogKind::None,
            [1] => WatchdogKind::Software,
            [2] => WatchdogKind::Hardware,
            _ => return Err(BlockError::Torn),
        };

        let settings = ResetSettings {
            poll_timeout: Duration::from_millis(poll_timeout.into()),
            watchdog,
            timeout: Duration::from_millis(timeout.into()),
        };
        Ok(StatusBlock { disk, slot, owner, boot, sequence, wall_ms, settings, ignored_pill: reader.u64()? })
    }

    /// Describes the owner's watchdog for the operator.
    pub fn describe_watchdog(&self) -> String {
        let within = decode_reset_time(millis(self.settings.timeout));
        match self.settings.watchdog {
            WatchdogKind::None => "no armed watchdog".into(),
            WatchdogKind::Software => format!("softdog, reset within {within:?}"),
            WatchdogKind::Hardware => format!("watchdog, reset within {within:?}"),
        }
    }
}

fn millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}

/// A poison pill, which another node writes to the mailbox of a slot to make its owner reset itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pill {
    /// The id of the disk that the block belongs to.
    pub disk: Id,
    /// The slot whose mailbox holds the pill.
    pub slot: u16,
    /// The number of the pill, which is never reused. Zero means that the mailbox is empty.
    pub number: u64,
    /// The node that wrote the pill.
    pub sender: Option<NodeName>,
    /// The boot of the slot's owner that the pill is meant for.
    pub boot: Id,
    /// The time of writing in milliseconds since 1970, for display only.
    pub wall_ms: u64,
}

impl Pill {
    /// Returns the content of an empty mailbox.
    pub fn empty(disk: Id, slot: u16) -> Pill {
        Pill { disk, slot, number: 0, sender: None, boot: [0; 16], wall_ms: 0 }
    }

    /// Encodes the pill in its on-disk format.
    pub fn encode(&self) -> [u8; BLOCK_SIZE] {
        let mut writer = BlockWriter::new(PILL_MAGIC);
        writer.put(&self.disk);
        writer.put(&self.slot.to_be_bytes());
        writer.put(&self.number.to_be_bytes());
        writer.name(self.sender.as_ref());
        writer.put(&self.boot);
        writer.put(&self.wall_ms.to_be_bytes());
        writer.finish()
    }

    /// Decodes a sector.
    ///
    /// # Errors
    /// The sector is not a mailbox, is damaged, or belongs to another disk or slot.
    pub fn decode(bytes: &[u8], disk: Id, slot: u16) -> Result<Pill, BlockError> {
        let mut reader = BlockReader::open(bytes, PILL_MAGIC)?;
        let (stored_disk, stored_slot) = (reader.read_array()?, reader.u16()?);
        if (stored_disk, stored_slot) != (disk, slot) {
            return Err(BlockError::Misplaced);
        }

        let (number, sender) = (reader.u64()?, reader.name()?);
        Ok(Pill { disk, slot, number, sender, boot: reader.read_array()?, wall_ms: reader.u64()? })
    }
}
