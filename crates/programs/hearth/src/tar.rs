//! Writes and reads the tar archive of `hearth report`.

use tar::{Archive, Builder, EntryType, Header};

/// The size of a header in bytes.
pub(crate) const BLOCK_SIZE: usize = size_of::<Header>();

/// An archive that is being built in memory.
pub(crate) struct TarBuilder(Builder<Vec<u8>>);

impl Default for TarBuilder {
    fn default() -> TarBuilder {
        TarBuilder(Builder::new(Vec::new()))
    }
}

impl TarBuilder {
    /// Adds a file that only its owner may read.
    pub(crate) fn add_file(&mut self, name: &str, contents: &[u8], mtime_seconds: u64) {
        let mut header = Header::new_ustar();
        header.set_entry_type(EntryType::Regular);
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_size(contents.len() as u64);
        header.set_mtime(mtime_seconds);
        self.0.append_data(&mut header, name, contents).expect("Hearth chooses the names, and they are relative");
    }

    /// Appends the end-of-archive marker, and returns the archive.
    pub(crate) fn into_archive(self) -> Vec<u8> {
        self.0.into_inner().expect("writing to memory cannot fail")
    }
}

/// Returns the files of an archive in order, or `None` if the data is not a tar archive. A truncated archive yields its
/// complete files.
pub(crate) fn read_files(archive: &[u8]) -> Option<Vec<(String, &[u8])>> {
    archive.get(257..262).filter(|magic| *magic == b"ustar")?;
    let mut reader = Archive::new(archive);
    let files = reader.entries().ok()?.map_while(|entry| {
        let entry = entry.ok()?;
        let contents = archive.get(entry.raw_file_position() as usize..)?.get(..entry.size() as usize)?;
        Some((entry.path().ok()?.display().to_string(), contents))
    });
    Some(files.collect())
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
