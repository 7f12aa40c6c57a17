//! Replays every recording in tests/cargo/regressions. Each one captures a past failure, or one that must never happen.
//!
//! A recording is stored as hearthd wrote it, and is named after the harm. A golden file next to it holds its outcome:
//! the resources that were started and stopped, the periods in which the node answered for each address, and the
//! warnings. Only this outcome is compared. The outputs need not match those of the recording version exactly, because
//! messages and texts change, but a mismatch is printed. UPDATE_GOLDEN=1 writes the current outcome.

use hearth_controller::{Input, Output, Severity};
use hearth_recording::{Record, RecordingReader, RecordingWriter, Replay, ReplayStep};
use hearth_types::{ResourceId, Timestamp};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

fn recordings_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cargo/regressions")
}

/// The result of replaying a recording.
#[derive(Debug, Default, PartialEq, Eq)]
struct ReplayResult {
    outcome: String,
    /// The number of the first input whose outputs differ from those of the recording version.
    first_mismatch: Option<u64>,
    version: String,
    /// The debug text of the outputs of every input.
    outputs: Vec<String>,
}

/// Builds the text of a golden file from the outputs of a replay.
#[derive(Default)]
struct OutcomeLog {
    text: String,
    start_time: Timestamp,
    /// The time until which the node answers for each address.
    open_until: BTreeMap<ResourceId, Timestamp>,
    /// The duration for which the last renewal opened the address gate.
    gate_hold_time: Duration,
}

impl OutcomeLog {
    fn push_line(&mut self, at: Timestamp, text: &str) {
        let _ = writeln!(self.text, "{:>8} ms  {text}", at.since(self.start_time).as_millis());
    }

    /// Reports the addresses whose lease ended before `now`.
    fn expire_addresses(&mut self, now: Timestamp) {
        let expired: Vec<_> =
            self.open_until.iter().filter(|(_, until)| **until < now).map(|(id, at)| (id.clone(), *at)).collect();
        for (resource, at) in expired {
            self.open_until.remove(&resource);
            self.push_line(at, &format!("no longer answers for {resource}: the lease ended"));
        }
    }

    fn record_output(&mut self, at: Timestamp, output: &Output) {
        match output {
            Output::StartOp(request) => {
                let action = format!("{:?}", request.action).to_lowercase();
                if action != "monitor" {
                    self.push_line(at, &format!("{action} {}", request.resource.id));
                }
            }
            Output::CancelOp(_) => self.push_line(at, "an operation is cancelled"),
            Output::GateTick { resources, decided_at, hold: gate_hold_time } => {
                self.gate_hold_time = *gate_hold_time;
                for resource in resources.iter() {
                    if self.open_until.insert(resource.clone(), *decided_at + *gate_hold_time).is_none() {
                        self.push_line(at, &format!("answers for {resource}"));
                    }
                }
            }
            Output::CloseGate { resources } => {
                for resource in resources {
                    if self.open_until.remove(resource).is_some() {
                        self.push_line(at, &format!("no longer answers for {resource}: shut"));
                    }
                }
            }
            Output::Announce { resources, burst: true } => {
                let names: Vec<&str> = resources.iter().map(|resource| resource.as_str()).collect();
                self.push_line(at, &format!("announces {}", names.join(" ")));
            }
            Output::Event(event) if event.severity >= Severity::Warning => {
                self.push_line(at, &format!("warns: {} {}", event.name, event.subject));
            }
            Output::Halt { .. } => self.push_line(at, "ends"),
            _ => {}
        }
    }
}

fn replay_recording(bytes: &[u8]) -> Result<ReplayResult, String> {
    let mut replay = Replay::new(bytes).map_err(|error| error.to_string())?;
    let mut result = ReplayResult::default();
    let mut outcome = OutcomeLog { start_time: replay.now(), ..OutcomeLog::default() };

    while let Some(ReplayStep { at, input, outputs, matches_recording, input_number }) =
        replay.step().map_err(|error| error.to_string())?
    {
        if let Input::IdleBatch(batch) = *input
            && let Some(at) = batch.gate_ticked_at
        {
            outcome.open_until.values_mut().for_each(|until| *until = at + outcome.gate_hold_time);
        }
        outcome.expire_addresses(at);
        outputs.iter().for_each(|output| outcome.record_output(at, output));
        if !matches_recording {
            result.first_mismatch.get_or_insert(input_number);
        }
        result.outputs.push(format!("{outputs:?}"));
    }

    if let Some(head) = replay.head() {
        let _ = writeln!(result.outcome, "{}, hearth {}, {} inputs", head.node, head.version, result.outputs.len());
        result.version = head.version.clone();
    }
    if replay.missing_inputs() > 0 {
        let _ = writeln!(result.outcome, "{} inputs are missing", replay.missing_inputs());
    }
    result.outcome.push_str(&outcome.text);
    Ok(result)
}

fn list_recordings() -> Vec<PathBuf> {
    let mut files: Vec<_> = std::fs::read_dir(recordings_dir()).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.retain(|file| file.extension().is_some_and(|extension| extension == "rec"));
    files.sort();
    files
}

/// Replays a recording and compares its outcome with `expected`. The error explains the failure and its remedy.
fn check_recording(name: &str, bytes: &[u8], expected: Option<&str>) -> Result<ReplayResult, String> {
    let result = replay_recording(bytes).map_err(|error| {
        format!(
            "{name} cannot be replayed: {error}\n  A field that was added to an input, to `Start` or to the \
                 configuration needs #[serde(default)].\n  A recording that begins with a checkpoint can be read only \
                 by the version that wrote it: record it again from a start, or delete it.\n"
        )
    })?;

    if replay_recording(bytes).as_ref() != Ok(&result) {
        return Err(format!("{name} is not repeatable: two replays differ\n"));
    }

    let comparison = match result.first_mismatch {
        None => "all outputs match the recording".to_owned(),
        Some(input) => format!("the outputs differ from those of hearth {}, from input {input} on", result.version),
    };
    println!("{name}: {comparison}");

    match expected {
        Some(expected) if *expected == result.outcome => Ok(result),
        Some(expected) => Err(format!(
            "{name}: the outcome has changed ({comparison})\nbefore:\n{expected}now:\n{}\n  `hearth replay` shows \
                 the events. If the change is intended, UPDATE_GOLDEN=1 rewrites the outcome.\n",
            result.outcome
        )),
        None => Err(format!("{name}: UPDATE_GOLDEN=1 writes the missing outcome file; review it afterwards\n")),
    }
}

#[test]
fn every_recording_reproduces_its_golden_outcome() {
    let update = std::env::var_os("UPDATE_GOLDEN").is_some();
    let (mut failures, files) = (String::new(), list_recordings());
    assert!(!files.is_empty());

    for file in files {
        let bytes = std::fs::read(&file).unwrap();
        let golden = file.with_extension("txt");
        if let (true, Ok(result)) = (update, replay_recording(&bytes)) {
            std::fs::write(&golden, result.outcome).unwrap();
        }

        let expected = std::fs::read_to_string(&golden).ok();
        let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if let Err(reason) = check_recording(&name, &bytes, expected.as_deref()) {
            failures.push_str(&reason);
        }
    }
    assert!(failures.is_empty(), "\n{failures}");
}

/// Records the same inputs again, with the outputs of the current version.
fn rerecord(bytes: &[u8]) -> Vec<u8> {
    let mut replay = Replay::new(bytes).unwrap();
    let mut writer = RecordingWriter::new(Vec::new(), replay.head().unwrap()).unwrap();
    while let Some(step) = replay.step().unwrap() {
        writer.write_input(step.at, &step.input, &step.outputs).unwrap();
    }
    writer.flush().unwrap();
    writer.into_inner()
}

/// Returns a copy of the recording without the inputs in the range `omitted`.
fn without_inputs(bytes: &[u8], omitted: Range<u64>) -> Vec<u8> {
    let mut items = RecordingReader::new(bytes).unwrap();
    let Some(Ok(Record::Head(head))) = items.next() else { panic!("no head") };
    let mut writer = RecordingWriter::new(Vec::new(), &head).unwrap();
    for (item, number) in items.zip(1..) {
        let Record::Input { at, bytes, checksum, .. } = item.unwrap() else { panic!("not an input") };
        if !omitted.contains(&number) {
            writer.write_encoded(at, &bytes, checksum);
        }
    }
    writer.flush().unwrap();
    writer.into_inner()
}

#[test]
fn changed_outcome_is_detected() {
    let complete = rerecord(&std::fs::read(recordings_dir().join("takeover-after-power-loss.rec")).unwrap());
    let before = replay_recording(&complete).unwrap();
    assert_eq!(before.first_mismatch, None);
    check_recording("whole.rec", &complete, Some(&before.outcome)).unwrap();

    // After missing half a second of heartbeats, the node continues without its peer too early.
    let without_heartbeats = without_inputs(&complete, 150..300);
    let after = replay_recording(&without_heartbeats).unwrap();
    assert_eq!(after.first_mismatch, Some(150));
    let error = check_recording("deaf.rec", &without_heartbeats, Some(&before.outcome)).unwrap_err();
    assert!(error.contains("the outcome has changed") && error.contains("from input 150 on"), "{error}");
}

#[test]
fn unusable_recording_is_reported_with_the_reason() {
    let complete = std::fs::read(recordings_dir().join("owner-until-power-loss.rec")).unwrap();
    let mut damaged = complete.clone();
    damaged[40] ^= 1;
    for (bytes, reason) in [
        (&b"hearth-recording 0\nwhatever"[..], "a recording in format 0; this version of hearth reads format 1"),
        (b"a log\n", "it is not a hearthd recording"),
        (&complete[..40], "truncated before its first input"),
        (&damaged, "it is damaged at byte"),
    ] {
        let error = check_recording("x.rec", bytes, None).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
    assert!(check_recording("x.rec", &complete, None).unwrap_err().contains("UPDATE_GOLDEN=1"));
}
