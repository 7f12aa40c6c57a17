//! Tests with malformed files. A recording from an untrusted source may be read as root.

use crate::pair::RecordedPair;
use hearth_recording::{MAGIC, ReadError, RecordingReader};
use proptest::prelude::*;
use std::sync::LazyLock;

/// A short, valid recording.
static VALID_RECORDING: LazyLock<Vec<u8>> = LazyLock::new(|| RecordedPair::new("200ms").recording(0));

/// Computes the CRC-32 (IEEE), bit by bit.
fn crc32(bytes: &[u8]) -> u32 {
    let shift = |crc: u32, _| (crc >> 1) ^ (0xEDB8_8320 & (crc & 1).wrapping_neg());
    !bytes.iter().fold(u32::MAX, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), shift))
}

fn encode_block(content: &[u8]) -> Vec<u8> {
    [&(content.len() as u32).to_le_bytes(), &crc32(content).to_le_bytes(), content].concat()
}

/// Returns the number of records before the end or the first error.
fn count_records(bytes: &[u8]) -> usize {
    let count = RecordingReader::new(bytes).map_or(0, |reader| reader.take_while(Result::is_ok).count());
    assert!(count <= bytes.len());
    count
}

proptest! {
    #[test]
    fn reading_arbitrary_blocks_terminates(content: Vec<u8>, kind in 0u8..6, more: Vec<u8>) {
        let bytes = [&[kind][..], &content].concat();
        count_records(&[&VALID_RECORDING, &encode_block(&bytes)[..], &encode_block(&more)].concat());
        count_records(&[MAGIC, &encode_block(&bytes), &encode_block(&more)].concat());
        count_records(&[MAGIC, &bytes, MAGIC, &more].concat());
    }
}

/// Checks that the helper builds valid blocks. Otherwise the property test of arbitrary blocks might never get past the
/// CRC check.
#[test]
fn block_with_a_valid_crc_is_read() {
    let end = encode_block(&[4]);
    assert_eq!(count_records(&[&VALID_RECORDING, &end[..]].concat()), count_records(&VALID_RECORDING) + 1);
}

#[test]
fn reading_100_000_truncated_files_terminates() {
    let bytes = [MAGIC, b"cut"].concat().repeat(100_000);
    assert_eq!(RecordingReader::new(&bytes).err(), Some(ReadError::Empty));
}
