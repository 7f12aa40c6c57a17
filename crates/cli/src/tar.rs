//! A tar archive (POSIX ustar), written and read as far as `hearth report` needs it.

/// Size of a header, and what contents are filled up to.
const BLOCK: usize = 512;

/// An archive being put together.
#[derive(Debug, Default)]
pub(crate) struct Tar(Vec<u8>);

impl Tar {
    /// Adds a file that only its owner may read. Names have at most 100 bytes: they are ours.
    pub(crate) fn add(&mut self, name: &str, contents: &[u8], seconds: u64) {
        let mut header = [0; BLOCK];
        let mut put = |at: usize, text: &str| header[at..at + text.len()].copy_from_slice(text.as_bytes());
        put(0, name);
        put(100, "0000600\0");
        put(108, "0000000\0");
        put(116, "0000000\0");
        put(124, &format!("{:011o}\0", contents.len()));
        put(136, &format!("{seconds:011o}\0"));
        // The sum is made with blanks in its place.
        put(148, "        0");
        put(257, "ustar\x0000");
        let sum: u32 = header.iter().map(|byte| u32::from(*byte)).sum();
        header[148..156].copy_from_slice(format!("{sum:06o}\0 ").as_bytes());
        self.0.extend_from_slice(&header);
        self.0.extend_from_slice(contents);
        self.0.resize(self.0.len().next_multiple_of(BLOCK), 0);
    }

    /// The archive with its end.
    pub(crate) fn finish(mut self) -> Vec<u8> {
        self.0.resize(self.0.len() + 2 * BLOCK, 0);
        self.0
    }
}

/// Files of an archive, in its order; none if it is no archive. One that was cut short ends with its last whole file.
pub(crate) fn files(archive: &[u8]) -> Option<Vec<(String, &[u8])>> {
    archive.get(257..262).filter(|mark| *mark == b"ustar")?;
    let mut found = Vec::new();
    let mut rest = archive;
    while let Some((header, behind)) = rest.split_at_checked(BLOCK).filter(|(header, _)| header[0] != 0) {
        let text = |from: usize, to: usize| {
            let field = &header[from..to];
            let end = field.iter().position(|byte| *byte == 0).unwrap_or(field.len());
            String::from_utf8_lossy(&field[..end]).into_owned()
        };
        let Ok(size) = usize::from_str_radix(text(124, 136).trim(), 8) else { break };
        let Some(contents) = behind.get(..size) else { break };
        found.push((text(0, 100), contents));
        rest = behind.get(size.next_multiple_of(BLOCK)..).unwrap_or_default();
    }
    Some(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read_and_a_cut_ends_with_the_last_whole_file() {
        let mut tar = Tar::default();
        tar.add("report/status.txt", b"All 2 groups run.\n", 1_798_051_604);
        tar.add("report/recording/00000001.rec", &[7; 1000], 0);
        let bytes = tar.finish();
        assert_eq!(bytes.len() % BLOCK, 0);
        let found = files(&bytes).expect("an archive");
        assert_eq!(found[0], ("report/status.txt".to_owned(), &b"All 2 groups run.\n"[..]));
        assert_eq!((found.len(), found[1].1.len()), (2, 1000));
        assert_eq!(files(&bytes[..1500]).expect("an archive").len(), 1);
        assert!(files(b"hearth-recording 1\n").is_none());
    }
}
