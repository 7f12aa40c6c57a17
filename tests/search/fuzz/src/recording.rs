//! Any recording must be either read to its end or rejected. The input is tried as it is, and as the contents of blocks
//! with valid checksums.

use hearth_recording::{MAGIC, RecordingReader};

fn read_recording(bytes: &[u8]) {
    let Ok(mut reader) = RecordingReader::new(bytes) else { return };
    let mut items = 0;
    for item in reader.by_ref() {
        items += 1;
        assert!(items <= bytes.len(), "more records than bytes");
        drop(item);
    }
    assert!(reader.offset() <= bytes.len());
}

pub(crate) fn run(bytes: &[u8]) {
    read_recording(bytes);

    let mut framed = MAGIC.to_vec();
    for block in bytes.split(|byte| *byte == 0xff) {
        framed.extend((block.len() as u32).to_le_bytes());
        framed.extend(crc32fast::hash(block).to_le_bytes());
        framed.extend(block);
    }
    read_recording(&framed);
}
