//! A recording: read to its end or refused, as it is and as the insides of blocks whose sums are right.

use hearth_recording::{MAGIC, Reader};

fn read(all: &[u8]) {
    let Ok(mut reader) = Reader::new(all) else { return };
    let mut items = 0;
    for item in reader.by_ref() {
        items += 1;
        assert!(items <= all.len(), "more records than bytes");
        drop(item);
    }
    assert!(reader.offset() <= all.len());
}

pub(crate) fn run(bytes: &[u8]) {
    read(bytes);
    let mut whole = MAGIC.to_vec();
    for block in bytes.split(|byte| *byte == 0xff) {
        whole.extend((block.len() as u32).to_le_bytes());
        whole.extend(crc32fast::hash(block).to_le_bytes());
        whole.extend(block);
    }
    read(&whole);
}
