//! Writes cpio archives in the "newc" format, which the kernel unpacks as its initramfs.

use std::fmt::Write as _;

const MODE_DIRECTORY: u32 = 0o040_000;
const MODE_REGULAR_FILE: u32 = 0o100_000;
const MODE_SYMLINK: u32 = 0o120_000;

/// An archive under construction. The kernel accepts several concatenated archives, and later entries replace earlier
/// ones.
#[derive(Clone, Debug, Default)]
pub struct CpioArchive {
    bytes: Vec<u8>,
    entry_count: u32,
}

impl CpioArchive {
    /// Adds a directory with mode 0o755.
    pub fn add_directory(&mut self, path: &str) {
        self.add_entry(path, MODE_DIRECTORY | 0o755, &[]);
    }

    /// Adds a file with a mode such as 0o644.
    pub fn add_file(&mut self, path: &str, mode: u32, content: &[u8]) {
        self.add_entry(path, MODE_REGULAR_FILE | mode, content);
    }

    /// Adds a symbolic link.
    pub fn add_symlink(&mut self, path: &str, target: &str) {
        self.add_entry(path, MODE_SYMLINK | 0o777, target.as_bytes());
    }

    /// Appends the trailer and returns the archive's bytes.
    pub fn into_bytes(mut self) -> Vec<u8> {
        self.add_entry("TRAILER!!!", 0, &[]);
        self.bytes
    }

    fn add_entry(&mut self, path: &str, mode: u32, content: &[u8]) {
        let path = path.trim_start_matches('/');
        self.entry_count += 1;

        // inode, mode, uid, gid, link count, mtime, size, device (major, minor), rdev (major, minor), name length,
        // checksum (unused)
        let (size, name_len) = (content.len() as u32, path.len() as u32 + 1);
        let mut header = String::from("070701");
        for field in [self.entry_count, mode, 0, 0, 1, 0, size, 0, 0, 0, 0, name_len, 0] {
            // Writing to a `String` cannot fail.
            let _ = write!(header, "{field:08x}");
        }

        self.bytes.extend(header.as_bytes());
        self.bytes.extend(path.as_bytes());
        self.bytes.push(0);
        self.pad_to_four_bytes();
        self.bytes.extend(content);
        self.pad_to_four_bytes();
    }

    fn pad_to_four_bytes(&mut self) {
        self.bytes.resize(self.bytes.len().next_multiple_of(4), 0);
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_entry_has_the_layout_that_kernels_read() {
        let mut archive = super::CpioArchive::default();
        archive.add_file("/etc/x", 0o600, b"hello");
        let bytes = archive.into_bytes();
        assert_eq!(&bytes[..22], b"0707010000000100008180");
        assert_eq!(&bytes[54..62], b"00000005", "the size");
        assert_eq!(&bytes[94..102], b"00000006", "the length of etc/x with its terminating zero");
    }
}
