//! Tests that replay complete recordings.

use crate::pair::{AUTH_KEY, RecordedPair};
use hearth_controller::Input;
use hearth_recording::{
    Checksum, InitialState, ReadError, Record, RecordingHead, RecordingReader, RecordingWriter, Replay, ReplayError,
    ReplayStep, checkpoint,
};
use hearth_types::{Incarnation, NodeName, Timestamp};
use std::time::Duration;

fn replay_all(bytes: &[u8]) -> Vec<ReplayStep> {
    let mut replay = Replay::new(bytes).expect("a valid head");
    std::iter::from_fn(|| replay.step().expect("an intact recording")).collect()
}

fn first_difference(bytes: &[u8]) -> Option<u64> {
    replay_all(bytes).iter().find(|step| !step.matches_recording).map(|step| step.input_number)
}

fn head_of(bytes: &[u8]) -> RecordingHead {
    Replay::new(bytes).expect("a valid head").head().expect("a head").clone()
}

/// Rewrites a recording, replacing each input with the list that `edit` returns for it. The checksums stay the same.
fn rewrite_inputs(
    bytes: &[u8],
    mut edit: impl FnMut(usize, Timestamp, Vec<u8>) -> Vec<(Timestamp, Vec<u8>)>,
) -> Vec<u8> {
    let mut writer = RecordingWriter::new(Vec::new(), &head_of(bytes)).expect("memory");
    let mut number = 0;
    for item in RecordingReader::new(bytes).expect("a valid head") {
        if let Record::Input { at, bytes, checksum, .. } = item.expect("an intact recording") {
            for (at, bytes) in edit(number, at, bytes) {
                writer.write_encoded(at, &bytes, checksum);
            }
            number += 1;
        }
    }
    writer.flush().expect("memory");
    writer.into_inner()
}

#[test]
fn replay_of_a_takeover_reproduces_every_output() {
    let mut pair = RecordedPair::takeover();
    for node in [0, 1] {
        let bytes = pair.recording(node);
        let steps = replay_all(&bytes);
        let inputs = &pair.nodes[node].inputs;
        assert_eq!(steps.len(), inputs.len());
        for (step, (at, input, outputs)) in steps.iter().zip(inputs) {
            assert!(step.matches_recording, "input {}", step.input_number);
            assert_eq!((step.at, format!("{:?}", step.input)), (*at, format!("{input:?}")));
            assert_eq!(format!("{:?}", step.outputs), format!("{outputs:?}"));
        }
    }
    let events = RecordedPair::event_log(&pair.nodes[1].inputs).join("\n");
    assert!(events.contains("node-died a") && events.contains("resource-started web"), "{events}");
}

/// Harm: an incomplete replay is presented as what really happened.
#[test]
fn dropped_repeated_or_changed_input_is_detected_at_its_position() {
    let mut pair = RecordedPair::takeover();
    let bytes = pair.recording(1);
    let inputs = pair.nodes[1].inputs.len();
    assert_eq!(first_difference(&rewrite_inputs(&bytes, |_, at, input| vec![(at, input)])), None);

    let mut late = 0;
    for index in (0..inputs - 1).step_by(29) {
        let dropped =
            rewrite_inputs(&bytes, |number, at, input| if number == index { vec![] } else { vec![(at, input)] });
        let twice = rewrite_inputs(&bytes, |number, at, input| vec![(at, input); 1 + usize::from(number == index)]);
        let later = rewrite_inputs(&bytes, |number, at, input| {
            vec![(if number == index { at + Duration::from_nanos(1) } else { at }, input)]
        });
        for (altered, expected) in [(dropped, index + 1), (twice, index + 2), (later, index + 1)] {
            let found = first_difference(&altered).expect("a difference") as usize;
            assert!(found == expected || found == expected + 1, "input {index}: {found} instead of {expected}");
            late += usize::from(found != expected);
        }
    }
    assert!(late <= 1, "{late} were found one input late");
}

/// When a ring of files loses its first part, the remainder starts with a checkpoint.
#[test]
fn parts_replay_separately_concatenated_and_after_a_gap() {
    let mut pair = RecordedPair::takeover();
    let whole = pair.recording(1);
    let inputs = pair.nodes[1].inputs.clone();

    let mut replay = Replay::new(&whole).expect("a valid head");
    let (mut parts, mut from, mut head) = (Vec::new(), 0, replay.head().expect("a head").clone());
    while let Some(step) = replay.step().expect("an intact recording") {
        let number = step.input_number as usize;
        let Some(checkpoint) =
            replay.bookmark().filter(|_| number >= from + 30).map(|bookmark| bookmark.checkpoint().to_vec())
        else {
            continue;
        };
        let mut writer = RecordingWriter::new(Vec::new(), &head).expect("memory");
        for (at, input, outputs) in &inputs[from..number] {
            writer.write_input(*at, input, outputs).expect("memory");
        }
        writer.flush().expect("memory");
        let (inputs_before, checksum) = (writer.input_count(), writer.checksum().value());
        head = RecordingHead {
            inputs_before,
            checksum,
            at: step.at,
            initial_state: InitialState::checkpoint(checkpoint),
            ..head
        };
        parts.push(writer.into_inner());
        from = number;
    }

    assert!(parts.len() > 3);
    let separate_steps: usize = parts.iter().map(|part| replay_all(part).len()).sum();
    assert_eq!(separate_steps, from);
    for bytes in parts.iter().chain([&parts.concat(), &parts[2..].concat()]) {
        assert_eq!(first_difference(bytes), None);
    }

    // Truncate the second part, so that inputs are lost between the first and the third.
    let mut gap = parts[0].clone();
    gap.extend_from_slice(&parts[1][..parts[1].len() - 9]);
    gap.extend_from_slice(&parts[2]);
    assert_eq!(first_difference(&gap), None);
    assert_eq!(
        replay_all(&gap).last().expect("a step").input_number as usize,
        from.min(replay_all(&parts[2]).last().unwrap().input_number as usize)
    );

    // The lost inputs are counted, so that the gap is not mistaken for a quiet period.
    let mut replay = Replay::new(&gap).expect("a valid head");
    while replay.step().expect("intact parts").is_some() {}
    assert_eq!(replay.missing_inputs(), replay_all(&parts[1]).len() as u64);
}

#[test]
fn gap_is_reported_and_nothing_is_replayed_after_it() {
    let mut pair = RecordedPair::new("200ms");
    pair.run(Duration::from_secs(1));
    pair.nodes[0].writer.write_gap(17);
    let before = pair.nodes[0].inputs.len();
    pair.run(Duration::from_secs(1));
    let bytes = pair.recording(0);
    let mut replay = Replay::new(&bytes).expect("a valid head");
    let steps = std::iter::from_fn(|| replay.step().expect("an intact recording")).count();
    assert_eq!((steps, replay.missing_inputs(), replay.controller().is_none()), (before, 17, true));
}

#[test]
fn returning_to_a_bookmark_repeats_the_same_steps() {
    let mut pair = RecordedPair::takeover();
    let bytes = pair.recording(1);
    let expected: Vec<String> = replay_all(&bytes).iter().map(|step| format!("{step:?}")).collect();
    let mut replay = Replay::new(&bytes).expect("a valid head");
    for _ in 0..60 {
        let next = replay.next_at();
        assert_eq!(replay.step().expect("an intact recording").map(|step| step.at), next);
    }
    while replay.bookmark().is_none() {
        replay.step().expect("an intact recording");
    }
    let bookmark = replay.bookmark().expect("an idle controller");
    let from = replay.input_number() as usize;
    for _ in 0..2 {
        for expected in &expected[from..from + 100] {
            assert_eq!(format!("{:?}", replay.step().expect("an intact recording").expect("a step")), *expected);
        }
        replay.return_to(&bookmark).expect("a bookmark of this replay");
    }
}

#[test]
fn keys_are_never_recorded() {
    let mut pair = RecordedPair::takeover();
    for node in [0, 1] {
        let config = crate::pair::config("a", "200ms");
        pair.feed_input(node, Input::Reconfigured(Box::new(config)));
        let checkpoint = checkpoint(&pair.nodes[node].controller).expect("an idle controller");
        for bytes in [pair.recording(node), checkpoint] {
            assert!(!bytes.windows(AUTH_KEY.len()).any(|window| window == AUTH_KEY.as_bytes()));
            // The name of the field in CBOR and in JSON.
            let has_field = bytes.windows(5).any(|window| window == b"\x64keys" || window == b"\"keys");
            assert!(!has_field, "the field for keys must be absent too");
        }
    }
}

/// Half an hour of recording must fit into a few megabytes.
#[test]
fn recording_of_an_idle_node_is_small() {
    let mut pair = RecordedPair::new("200ms");
    pair.run(Duration::from_secs(60));
    let before = pair.nodes[0].inputs.len();
    pair.nodes[0].writer.flush().expect("memory");
    let size = pair.nodes[0].writer.bytes_written();
    pair.run(Duration::from_secs(60));
    pair.nodes[0].writer.flush().expect("memory");
    let (grown, inputs) = (pair.nodes[0].writer.bytes_written() - size, pair.nodes[0].inputs.len() - before);
    assert!(grown < 32 * inputs as u64, "{grown} bytes for {inputs} inputs");
}

#[test]
fn truncated_or_damaged_recording_is_replayed_up_to_its_last_intact_block() {
    let mut pair = RecordedPair::new("200ms");
    for _ in 0..6 {
        pair.run(Duration::from_millis(400));
        pair.nodes[0].writer.flush().expect("memory");
    }
    let bytes = pair.recording(0);
    let all = replay_all(&bytes).len();

    let mut counts = Vec::new();
    for length in (1..bytes.len()).step_by(7) {
        match Replay::new(&bytes[..length]) {
            Ok(mut replay) => {
                let steps = std::iter::from_fn(|| replay.step().expect("no damage"))
                    .filter(|step| step.matches_recording)
                    .count();
                counts.push(steps);
            }
            Err(error) => assert_eq!(error, ReplayError::Read(ReadError::Empty), "{length}"),
        }
    }
    assert!(counts.is_sorted() && counts.len() > 100 && counts.iter().all(|count| *count <= all));

    for at in (0..bytes.len()).step_by(31) {
        let mut damaged = bytes.clone();
        damaged[at] ^= 0x10;
        let Ok(mut replay) = Replay::new(&damaged) else { continue };
        while let Ok(Some(step)) = replay.step() {
            assert!(step.matches_recording, "{at}");
        }
    }
}

#[test]
fn other_files_are_refused() {
    let error_of = |bytes: &[u8]| Replay::new(bytes).err();
    assert_eq!(error_of(b"\x7fELF"), Some(ReadError::NotARecording.into()));
    assert_eq!(error_of(b""), Some(ReadError::NotARecording.into()));
    assert_eq!(error_of(b"hearth-rec"), Some(ReadError::Empty.into()));
    assert_eq!(error_of(b"hearth-recording 9\nxyz"), Some(ReadError::Format("9".into()).into()));

    let head = RecordingHead {
        version: "9.9".into(),
        node: NodeName::new("a"),
        incarnation: Incarnation(1),
        inputs_before: 3,
        at: Timestamp(1),
        wall_ms: 1,
        checksum: Checksum::default().value(),
        initial_state: InitialState::checkpoint(vec![0xa0]),
    };
    let bytes = RecordingWriter::new(Vec::new(), &head).expect("memory").into_inner();
    let error = error_of(&bytes).expect("an invalid checkpoint is refused").to_string();
    assert!(error.starts_with("its beginning, written by hearth 9.9, cannot be used by this version: "), "{error}");
}
