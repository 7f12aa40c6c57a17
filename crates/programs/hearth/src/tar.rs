//! Writes and reads tar archives (POSIX ustar), to the extent that `hearth report` needs.

/// The size of a header in bytes. File contents are padded to a multiple of this size.
const BLOCK_SIZE: usize = 512;

/// An archive that is being built in memory.
#[derive(Debug, Default)]
pub(crate) struct TarBuilder(Vec<u8>);

impl TarBuilder {
    /// Adds a file that only its owner may read. The name must have at most 100 bytes, which holds because Hearth
    /// chooses all names.
    pub(crate) fn add_file(&mut self, name: &str, contents: &[u8], mtime_seconds: u64) {
        let mut header = [0; BLOCK_SIZE];
        let mut set_field =
            |offset: usize, value: &str| header[offset..offset + value.len()].copy_from_slice(value.as_bytes());
        set_field(0, name);
        set_field(100, "0000600\0");
        set_field(108, "0000000\0");
        set_field(116, "0000000\0");
        set_field(124, &format!("{:011o}\0", contents.len()));
        set_field(136, &format!("{mtime_seconds:011o}\0"));

        // The checksum is computed with spaces in its own field. The `0` after them is the type flag of a regular file.
        set_field(148, "        0");
        set_field(257, "ustar\x0000");
        let checksum: u32 = header.iter().map(|byte| u32::from(*byte)).sum();
        header[148..156].copy_from_slice(format!("{checksum:06o}\0 ").as_bytes());

        self.0.extend_from_slice(&header);
        self.0.extend_from_slice(contents);
        self.0.resize(self.0.len().next_multiple_of(BLOCK_SIZE), 0);
    }

    /// Appends the end-of-archive marker, and returns the archive.
    pub(crate) fn into_archive(mut self) -> Vec<u8> {
        self.0.resize(self.0.len() + 2 * BLOCK_SIZE, 0);
        self.0
    }
}

/// Returns the files of an archive in order, or `None` if the data is not a tar archive. A truncated archive yields its
/// complete files.
pub(crate) fn read_files(archive: &[u8]) -> Option<Vec<(String, &[u8])>> {
    archive.get(257..262).filter(|magic| *magic == b"ustar")?;

    let mut entries = Vec::new();
    let mut remaining = archive;
    while let Some((header, after_header)) = remaining.split_at_checked(BLOCK_SIZE).filter(|(header, _)| header[0] != 0)
    {
        let read_field = |from: usize, to: usize| {
            let field = &header[from..to];
            let end = field.iter().position(|byte| *byte == 0).unwrap_or(field.len());
            String::from_utf8_lossy(&field[..end]).into_owned()
        };

        let Ok(size) = usize::from_str_radix(read_field(124, 136).trim(), 8) else { break };
        let Some(contents) = after_header.get(..size) else { break };
        entries.push((read_field(0, 100), contents));
        remaining = after_header.get(size.next_multiple_of(BLOCK_SIZE)..).unwrap_or_default();
    }
    Some(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_and_truncated_archive_keeps_complete_files() {
        let mut tar = TarBuilder::default();
        tar.add_file("report/status.txt", b"All 2 groups run.\n", 1_798_051_604);
        tar.add_file("report/recording/00000001.rec", &[7; 1000], 0);
        let bytes = tar.into_archive();

        assert_eq!(bytes.len() % BLOCK_SIZE, 0);
        let entries = read_files(&bytes).expect("an archive");
        assert_eq!(entries[0], ("report/status.txt".to_owned(), &b"All 2 groups run.\n"[..]));
        assert_eq!((entries.len(), entries[1].1.len()), (2, 1000));
        assert_eq!(read_files(&bytes[..1500]).expect("an archive").len(), 1);
        assert!(read_files(b"hearth-recording 1\n").is_none());
    }
}
