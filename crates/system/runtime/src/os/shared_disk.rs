//! Direct I/O on the shared disk, which bypasses all caches and transfers whole, aligned sectors.

use hearth_slots::{BlockDevice, DeviceError, SECTOR_SIZE};
use nix::sys::stat::{SFlag, fstat};
use std::fs::File;
use std::os::fd::AsFd;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

/// An open shared disk.
pub(crate) struct SharedDisk {
    file: File,
    /// A buffer for a few sectors, with extra space for their alignment.
    buffer: Vec<u8>,
}

impl SharedDisk {
    /// Opens a disk for reading and writing. Every write is durable when it returns. A regular file works as well as a
    /// block device if its file system supports direct I/O.
    ///
    /// # Errors
    /// A message for the operator if the disk cannot be opened for direct I/O.
    pub(crate) fn open(path: &Path) -> Result<SharedDisk, DeviceError> {
        let flags = libc::O_DIRECT | libc::O_DSYNC | libc::O_CLOEXEC;
        let opened = File::options().read(true).write(true).custom_flags(flags).open(path);
        let file = opened.map_err(|error| DeviceError::new(format_args!("it cannot be opened: {error}")))?;
        let kind = fstat(file.as_fd())
            .map_err(|error| DeviceError::new(format_args!("it cannot be accessed: {error}")))?
            .st_mode;
        match SFlag::from_bits_truncate(kind) & SFlag::S_IFMT {
            SFlag::S_IFBLK | SFlag::S_IFREG => Ok(SharedDisk { file, buffer: Vec::new() }),
            _ => Err(DeviceError::new("it is not a block device")),
        }
    }

    /// Returns a sector-aligned slice of the buffer with the given length, and grows the buffer if necessary.
    fn aligned_buffer(&mut self, bytes: usize) -> &mut [u8] {
        self.buffer.resize(self.buffer.len().max(bytes + SECTOR_SIZE), 0);
        let padding = self.buffer.as_ptr().align_offset(SECTOR_SIZE).min(SECTOR_SIZE);
        &mut self.buffer[padding..padding + bytes]
    }
}

impl BlockDevice for SharedDisk {
    fn read(&mut self, offset: u64, into: &mut [u8]) -> Result<(), DeviceError> {
        self.aligned_buffer(into.len());
        let SharedDisk { file, buffer } = self;
        let padding = buffer.as_ptr().align_offset(SECTOR_SIZE).min(SECTOR_SIZE);
        let aligned = &mut buffer[padding..padding + into.len()];
        file.read_exact_at(aligned, offset)
            .map_err(|error| DeviceError::new(format_args!("it cannot be read: {error}")))?;
        into.copy_from_slice(aligned);
        Ok(())
    }

    fn write(&mut self, offset: u64, bytes: &[u8]) -> Result<(), DeviceError> {
        self.aligned_buffer(bytes.len()).copy_from_slice(bytes);
        let padding = self.buffer.as_ptr().align_offset(SECTOR_SIZE).min(SECTOR_SIZE);
        let aligned = &self.buffer[padding..padding + bytes.len()];
        self.file
            .write_all_at(aligned, offset)
            .map_err(|error| DeviceError::new(format_args!("it cannot be written: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs root: ./run test"]
    fn direct_write_can_be_read_back() {
        // Avoid /tmp, which may be a tmpfs: some kernels do not support direct I/O there.
        let directory = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        let path = directory.path().join("disk");
        File::create(&path).unwrap().set_len(8 * SECTOR_SIZE as u64).unwrap();
        let mut disk = SharedDisk::open(&path).unwrap();
        disk.write(SECTOR_SIZE as u64, &[7; SECTOR_SIZE]).unwrap();
        let mut bytes = [0; 2 * SECTOR_SIZE];
        disk.read(SECTOR_SIZE as u64, &mut bytes).unwrap();
        assert_eq!((bytes[0], bytes[SECTOR_SIZE - 1], bytes[SECTOR_SIZE]), (7, 7, 0));
        assert!(
            disk.read(8 * SECTOR_SIZE as u64, &mut bytes)
                .is_err_and(|error| error.to_string().contains("cannot be read"))
        );
    }

    #[test]
    fn missing_file_and_character_device_are_refused() {
        assert!(
            SharedDisk::open(Path::new("/dev/none")).is_err_and(|error| error.to_string().contains("cannot be opened"))
        );
        assert!(SharedDisk::open(Path::new("/dev/tty")).is_err());
    }
}
