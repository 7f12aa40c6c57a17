//! Two daemons use a shared disk whose bytes are being corrupted. Every read must either succeed or return an error.

use hearth_slots::{
    BlockDevice, DeviceError, DiskFencer, DiskHeader, PacketBlock, PoisonPill, ResetSettings, SECTOR_SIZE, StatusBlock,
    WatchdogKind, init_disk, read_disk, required_disk_size,
};
use hearth_types::{FenceId, NodeName, Timestamp};
use std::time::Duration;

struct MemoryDisk(Vec<u8>);

impl BlockDevice for MemoryDisk {
    fn read(&mut self, at: u64, buffer: &mut [u8]) -> Result<(), DeviceError> {
        let region =
            self.0.get(at as usize..at as usize + buffer.len()).ok_or_else(|| DeviceError::new("beyond the end"))?;
        buffer.copy_from_slice(region);
        Ok(())
    }

    fn write(&mut self, at: u64, bytes: &[u8]) -> Result<(), DeviceError> {
        let region =
            self.0.get_mut(at as usize..at as usize + bytes.len()).ok_or_else(|| DeviceError::new("beyond the end"))?;
        region.copy_from_slice(bytes);
        Ok(())
    }
}

pub(crate) fn run(bytes: &[u8]) {
    let _ = (DiskHeader::decode(bytes), StatusBlock::decode(bytes, [1; 16], 0), PoisonPill::decode(bytes, [1; 16], 0));
    let _ = PacketBlock::decode(bytes, [1; 16], 0);

    let mut disk = MemoryDisk(vec![0; required_disk_size(2) as usize]);
    let names = [NodeName::new("a"), NodeName::new("b")];
    init_disk(&mut disk, [1; 16], 2, &names).expect("bytes in memory");
    let settings = ResetSettings {
        poll_timeout: Duration::from_secs(6),
        watchdog: WatchdogKind::Hardware,
        reset_timeout: Duration::from_secs(10),
    };
    let mut fencers = [DiskFencer::new(names[0].clone(), [2; 16]), DiskFencer::new(names[1].clone(), [3; 16])];

    for (step, change) in bytes.as_chunks::<3>().0.iter().enumerate() {
        let at = usize::from(u16::from_be_bytes([change[0], change[1]]));
        // Only the first 512 bytes of a sector carry data.
        let at = at / 512 % (disk.0.len() / SECTOR_SIZE) * SECTOR_SIZE + at % 512;
        disk.0[at] = change[2];

        let now = Timestamp(step as u64 * 1_000_000_000);
        let _ = fencers[step % 2].poll(&mut disk, &settings, 0, || now);
        let _ = fencers[0].fence(&mut disk, (FenceId(1), &names[1]), (step as u64 + 1, 0), None, || now);
        let _ = (fencers[0].take_finished_fences(), read_disk(&mut disk));
    }
}
