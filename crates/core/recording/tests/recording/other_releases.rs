//! Tests that the recordings of other releases are opened, but never replayed.

use crate::pair::RecordedPair;
use hearth_recording::{MAGIC, ReadError, Replay, StoredHead, StoredReader, StoredRecord, cbor_to_json};
use serde_json::json;

/// Harm: after an upgrade, the recording of an incident cannot be listed, and is missing from reports.
#[test]
fn a_stored_recording_of_format_2_is_opened() {
    let bytes = include_bytes!("../stored/format-2.rec");
    let head = StoredHead::read(bytes).unwrap();
    assert_eq!(head.node.as_str(), "a");
    assert!(head.version.starts_with("0.4.0"), "{}", head.version);

    let inputs = StoredReader::new(bytes).unwrap().filter_map(|record| match record.unwrap() {
        StoredRecord::Input { bytes, .. } => Some(cbor_to_json(&bytes).unwrap()),
        _ => None,
    });
    assert!(inputs.collect::<Vec<_>>().contains(&json!("Deadline")));
}

/// Harm: a replay shows decisions that the recorded node never made.
#[test]
fn only_the_release_that_wrote_a_file_replays_it() {
    let own = RecordedPair::new("200ms").recording(0);
    for first_line in ["hearth-recording 1\n", "hearth-recording 2 (99.0.0)\n", "hearth-recording 3\n"] {
        let other = [first_line.as_bytes(), &own[MAGIC.len()..]].concat();
        assert_eq!(Replay::new(&other).err(), Some(ReadError::OtherRelease("test".into()).into()));

        // The daemon was killed during a write before each change of the release.
        let joined = [&own[..own.len() - 3], &other[..other.len() - 3], &own].concat();
        let heads = StoredReader::new(&joined).unwrap().heads();
        assert_eq!(heads.map(|head| head.is_replayable).collect::<Vec<_>>(), [true, false, true]);
    }
}

#[test]
fn cbor_is_converted_without_its_types() {
    // {"a": [true, null, -2, h'0102'], "b": {1: "x"}}
    let cbor = b"\xa2\x61a\x84\xf5\xf6\x21\x42\x01\x02\x61b\xa1\x01\x61x";
    assert_eq!(cbor_to_json(cbor), Ok(json!({ "a": [true, null, -2, [1, 2]], "b": [[1, "x"]] })));
    assert!(cbor_to_json(&cbor[..cbor.len() - 1]).is_err());
    assert!(cbor_to_json(&vec![0x81; 1_000_000]).is_err());
}
