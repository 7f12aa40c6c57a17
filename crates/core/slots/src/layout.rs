//! The offsets of the blocks on the disk, and functions to initialise and inspect a disk.

use crate::RandomId;
use crate::blocks::{BLOCK_SIZE, BlockError, DiskHeader, PoisonPill, SECTOR_SIZE, StatusBlock};
use crate::device::BlockDevice;
use crate::error::DiskError;
use crate::lock_block::LockBlock;
use crate::packets::PacketBlock;
use alloc::vec;
use alloc::vec::Vec;
use hearth_types::NodeName;

/// The number of sectors in a slot: status block, mailbox, lock block and packet block.
const SECTORS_PER_SLOT: u64 = 4;

/// Returns the number of bytes that a disk with `slots` slots needs.
pub fn required_disk_size(slots: u16) -> u64 {
    (1 + u64::from(slots) * SECTORS_PER_SLOT) * SECTOR_SIZE as u64
}

pub(crate) fn status_offset(slot: u16) -> u64 {
    (1 + u64::from(slot) * SECTORS_PER_SLOT) * SECTOR_SIZE as u64
}

pub(crate) fn mailbox_offset(slot: u16) -> u64 {
    status_offset(slot) + SECTOR_SIZE as u64
}

/// Returns the byte offset of the block in which the owner of `slot` votes on the disk lock.
pub fn lock_offset(slot: u16) -> u64 {
    status_offset(slot) + 2 * SECTOR_SIZE as u64
}

pub(crate) fn packet_offset(slot: u16) -> u64 {
    status_offset(slot) + 3 * SECTOR_SIZE as u64
}

pub(crate) fn write_block(disk: &mut impl BlockDevice, offset: u64, block: &[u8; BLOCK_SIZE]) -> Result<(), DiskError> {
    let mut sector = [0; SECTOR_SIZE];
    sector[..BLOCK_SIZE].copy_from_slice(block);
    Ok(disk.write(offset, &sector)?)
}

/// Reads `sectors` consecutive sectors in one access.
pub(crate) fn read_sectors(disk: &mut impl BlockDevice, offset: u64, sectors: usize) -> Result<Vec<u8>, DiskError> {
    let mut bytes = vec![0; sectors * SECTOR_SIZE];
    disk.read(offset, &mut bytes)?;
    Ok(bytes)
}

pub(crate) fn read_header(disk: &mut impl BlockDevice) -> Result<DiskHeader, DiskError> {
    Ok(DiskHeader::decode(&read_sectors(disk, 0, 1)?)?)
}

/// Initialises a disk with a slot for each of `owners`, leaving the other slots free. The header is written last, so an
/// interrupted run leaves the disk uninitialised.
///
/// # Errors
/// The device failed.
pub fn init_disk(
    device: &mut impl BlockDevice,
    disk_id: RandomId,
    slot_count: u16,
    owners: &[NodeName],
) -> Result<(), DiskError> {
    device.write(0, &[0; SECTOR_SIZE])?;
    for slot in 0..slot_count {
        let owner = owners.get(usize::from(slot)).cloned();
        write_block(device, status_offset(slot), &StatusBlock::fresh(disk_id, slot, owner).encode())?;
        write_block(device, mailbox_offset(slot), &PoisonPill::empty(disk_id, slot).encode())?;
        write_block(device, lock_offset(slot), &LockBlock::empty(disk_id, slot, 0).encode())?;
    }
    write_block(device, 0, &DiskHeader { disk_id, slot_count }.encode())
}

/// Assigns the first free slot to `owner`.
///
/// # Errors
/// The node already has a slot, no slot is free, or the device failed.
pub fn add_slot(device: &mut impl BlockDevice, owner: &NodeName) -> Result<(), DiskError> {
    let contents = read_disk(device)?;
    let mut free = None;
    for (slot, contents) in (0..).zip(&contents.slots) {
        match &contents.status {
            Ok(status) if status.owner.as_ref() == Some(owner) => {
                return Err(DiskError::SlotExists(owner.clone(), slot));
            }
            Ok(status) if status.owner.is_none() => free = free.or(Some(slot)),
            _ => {}
        }
    }

    let slot = free.ok_or(DiskError::NoFreeSlot)?;
    let disk = contents.header.disk_id;
    write_block(device, mailbox_offset(slot), &PoisonPill::empty(disk, slot).encode())?;
    write_block(device, lock_offset(slot), &LockBlock::empty(disk, slot, 0).encode())?;
    write_block(device, status_offset(slot), &StatusBlock::fresh(disk, slot, Some(owner.clone())).encode())
}

/// The decoded blocks of one slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotContents {
    /// The status block that the owner last wrote.
    pub status: Result<StatusBlock, BlockError>,
    /// The content of the mailbox.
    pub pill: Result<PoisonPill, BlockError>,
    /// The owner's part of the disk lock.
    pub lock: Result<LockBlock, BlockError>,
    /// The owner's packets. The block is blank if the owner has never sent heartbeats over this disk.
    pub packets: Result<PacketBlock, BlockError>,
}

/// The decoded contents of a disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskContents {
    /// The header in the first sector.
    pub header: DiskHeader,
    /// The slots, in order.
    pub slots: Vec<SlotContents>,
}

/// Reads and decodes the whole disk.
///
/// # Errors
/// The device failed, or the disk has no valid Hearth header.
pub fn read_disk(device: &mut impl BlockDevice) -> Result<DiskContents, DiskError> {
    let header = read_header(device)?;

    let mut slots = Vec::new();
    for slot in 0..header.slot_count {
        let bytes = read_sectors(device, status_offset(slot), SECTORS_PER_SLOT as usize)?;
        let status = StatusBlock::decode(&bytes, header.disk_id, slot);
        let pill = PoisonPill::decode(&bytes[SECTOR_SIZE..], header.disk_id, slot);
        let lock = LockBlock::decode(&bytes[2 * SECTOR_SIZE..], header.disk_id, slot);
        slots.push(SlotContents {
            status,
            pill,
            lock,
            packets: PacketBlock::decode(&bytes[3 * SECTOR_SIZE..], header.disk_id, slot),
        });
    }
    Ok(DiskContents { header, slots })
}
