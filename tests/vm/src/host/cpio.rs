//! Writes cpio archives in the "newc" format, which the kernel unpacks as its initramfs.

use std::fmt::Write as _;

const DIRECTORY: u32 = 0o040_000;
const REGULAR: u32 = 0o100_000;
const LINK: u32 = 0o120_000;

/// An archive under construction. The kernel accepts several concatenated archives, and later entries replace earlier
/// ones.
#[derive(Clone, Debug, Default)]
pub struct Archive {
    bytes: Vec<u8>,
    entries: u32,
}

impl Archive {
    /// Adds a directory with mode 0o755.
    pub fn directory(&mut self, path: &str) {
        self.entry(path, DIRECTORY | 0o755, &[]);
    }

    /// Adds a file with a mode such as 0o644.
    pub fn file(&mut self, path: &str, mode: u32, content: &[u8]) {
        self.entry(path, REGULAR | mode, content);
    }

    /// Adds a symbolic link.
    pub fn link(&mut self, path: &str, target: &str) {
        self.entry(path, LINK | 0o777, target.as_bytes());
    }

    /// Appends the trailer and returns the archive's bytes.
    pub fn finish(mut self) -> Vec<u8> {
        self.entry("TRAILER!!!", 0, &[]);
        self.bytes
    }

    fn entry(&mut self, path: &str, mode: u32, content: &[u8]) {
        let path = path.trim_start_matches('/');
        self.entries += 1;

        // inode, mode, uid, gid, link count, mtime, size, device (major, minor), rdev (major, minor), name length,
        // checksum (unused)
        let (size, name_len) = (content.len() as u32, path.len() as u32 + 1);
        let mut header = String::from("070701");
        for field in [self.entries, mode, 0, 0, 1, 0, size, 0, 0, 0, 0, name_len, 0] {
            // Writing to a `String` cannot fail.
            let _ = write!(header, "{field:08x}");
        }

        self.bytes.extend(header.as_bytes());
        self.bytes.extend(path.as_bytes());
        self.bytes.push(0);
        self.align();
        self.bytes.extend(content);
        self.align();
    }

    fn align(&mut self) {
        self.bytes.resize(self.bytes.len().next_multiple_of(4), 0);
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_entry_has_the_layout_that_kernels_read() {
        let mut archive = super::Archive::default();
        archive.file("/etc/x", 0o600, b"hello");
        let bytes = archive.finish();
        assert_eq!(&bytes[..22], b"0707010000000100008180");
        assert_eq!(&bytes[54..62], b"00000005", "the size");
        assert_eq!(&bytes[94..102], b"00000006", "the length of etc/x with its terminating zero");
    }
}
