//! Any recording must be either read to its end or rejected. Each input is tried as it is, and with corrected checksums.

use crate::samples;
use hearth_recording::{MAGIC, RecordingReader, StoredHead, StoredReader, StoredRecord, cbor_to_json};

/// The length of a block's header: the length of the content, and its checksum.
const BLOCK_HEADER_LENGTH: usize = 8;

/// Returns the head and the first inputs of each recording.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let shorten = |recording: &hearth_sim::Recording| {
        let head = samples::head(recording);
        let mut writer = hearth_recording::RecordingWriter::new(Vec::new(), &head).expect("writes to memory");
        for (at, input) in samples::inputs(recording).take(40) {
            writer.write_input(at, &input, &[]).expect("writes to memory");
        }
        writer.flush().expect("writes to memory");
        writer.into_inner()
    };
    samples::RECORDINGS.iter().map(shorten).collect()
}

fn with_valid_checksums(bytes: &[u8]) -> Vec<u8> {
    let mut corrected = bytes.to_vec();
    let mut rest = corrected.get_mut(MAGIC.len()..).unwrap_or_default();
    while let Some((header, body)) = rest.split_first_chunk_mut::<BLOCK_HEADER_LENGTH>() {
        let length = u32::from_le_bytes([header[0], header[1], header[2], header[3]]);
        let Some((content, following)) = body.split_at_mut_checked(length as usize) else { break };
        header[4..].copy_from_slice(&crc32fast::hash(content).to_le_bytes());
        rest = following;
    }
    corrected
}

pub(crate) fn run(bytes: &[u8]) {
    for recording in [bytes, &with_valid_checksums(bytes)] {
        let Ok(mut reader) = StoredReader::new(recording) else { continue };
        for (index, record) in reader.by_ref().flatten().enumerate() {
            assert!(index < recording.len(), "more records than bytes");
            if let StoredRecord::Head(StoredHead { bytes, .. }) | StoredRecord::Input { bytes, .. } = record {
                let _ = cbor_to_json(&bytes);
            }
        }
        assert!(reader.offset() <= recording.len());
        RecordingReader::new(recording).into_iter().flatten().for_each(drop);
    }
}

#[test]
fn the_checksums_of_a_valid_recording_stay_the_same() {
    assert!(seeds().iter().all(|seed| with_valid_checksums(seed) == *seed));
}
