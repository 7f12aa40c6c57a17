//! Replays a recording through the controller.

use crate::checksum::ChecksumScratch;
use crate::{Checksum, InitialState, ReadError, Record, RecordingHead, RecordingReader, checkpoint, resume};
use hearth_controller::{Controller, Input, Output};
use hearth_types::Timestamp;

/// One replayed input.
#[derive(Debug)]
pub struct ReplayStep {
    /// The number of the input since the daemon started, counted from 1.
    pub input_number: u64,
    /// The time at which the controller received the input.
    pub at: Timestamp,
    /// The recorded input.
    pub input: Box<Input>,
    /// The outputs that the controller has produced in this replay.
    pub outputs: Vec<Output>,
    /// True if this input, its outputs and everything before them match the recorded checksum.
    pub matches_recording: bool,
}

/// The reason why a replay cannot continue.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplayError {
    /// The recording cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The controller cannot be created from the recorded initial state.
    #[error("its beginning, written by hearth {version}, cannot be used by this version: {error}")]
    Begin {
        /// The version that wrote the recording.
        version: String,
        /// The description of the problem.
        error: String,
    },
}

/// Runs a recording through the controller.
pub struct Replay<'a> {
    reader: RecordingReader<'a>,
    /// The next record, which has been read but not yet replayed.
    lookahead: Option<Result<Record, ReadError>>,
    controller: Option<Controller>,
    head: Option<Box<RecordingHead>>,
    checksum: Checksum,
    input_number: u64,
    now: Timestamp,
    wall_reference: (Timestamp, u64),
    missing_inputs: u64,
    has_ended: bool,
    scratch: ChecksumScratch,
}

/// A position in a recording, to which [`Replay::return_to`] can return.
#[derive(Clone, Debug)]
pub struct Bookmark<'a> {
    reader: RecordingReader<'a>,
    lookahead: Option<Result<Record, ReadError>>,
    checkpoint: Vec<u8>,
    head: Option<Box<RecordingHead>>,
    checksum: Checksum,
    input_number: u64,
    now: Timestamp,
    wall_reference: (Timestamp, u64),
    missing_inputs: u64,
}

impl Bookmark<'_> {
    /// Returns the serialized controller at this position.
    pub fn checkpoint(&self) -> &[u8] {
        &self.checkpoint
    }

    /// Returns the number of the last input before this position.
    pub fn input_number(&self) -> u64 {
        self.input_number
    }
}

impl<'a> Replay<'a> {
    /// Creates the controller from the head of the recording.
    ///
    /// # Errors
    /// See [`ReplayError`].
    pub fn new(bytes: &'a [u8]) -> Result<Replay<'a>, ReplayError> {
        let mut replay = Replay {
            reader: RecordingReader::new(bytes)?,
            lookahead: None,
            controller: None,
            head: None,
            checksum: Checksum::default(),
            input_number: 0,
            now: Timestamp::ZERO,
            wall_reference: (Timestamp::ZERO, 0),
            missing_inputs: 0,
            has_ended: false,
            scratch: ChecksumScratch::default(),
        };

        replay.lookahead = replay.reader.next();
        if let Some(Record::Head(head)) = replay.next_record()? {
            replay.handle_header(head)?;
        }
        Ok(replay)
    }

    fn next_record(&mut self) -> Result<Option<Record>, ReadError> {
        let record = self.lookahead.take();
        self.lookahead = self.reader.next();
        record.transpose()
    }

    /// Returns the time of the next input or head. Returns `None` at the end, or if another kind of record comes first.
    pub fn next_at(&self) -> Option<Timestamp> {
        match &self.lookahead {
            Some(Ok(Record::Input { at, .. })) => Some(*at),
            Some(Ok(Record::Head(head))) => Some(head.at),
            _ => None,
        }
    }

    /// Passes the next input to the controller. Returns `None` at the end of the recording.
    ///
    /// # Errors
    /// See [`ReplayError`].
    pub fn step(&mut self) -> Result<Option<ReplayStep>, ReplayError> {
        loop {
            let Some(record) = self.next_record()? else { return Ok(None) };
            match record {
                Record::Head(head) => self.handle_header(head)?,
                Record::Gap(inputs) => {
                    self.missing_inputs += inputs;
                    self.input_number += inputs;
                    self.controller = None;
                }
                Record::WallTime(at, wall_ms) => self.wall_reference = (at, wall_ms),
                Record::End => self.has_ended = true,
                Record::Input { at, input, bytes, checksum } => {
                    self.input_number += 1;
                    self.now = at;
                    let Some(controller) = &mut self.controller else { continue };

                    let mut outputs = Vec::new();
                    controller.handle(at, (*input).clone(), &mut outputs);
                    self.checksum.add_input(at, &bytes, &outputs, &mut self.scratch);
                    let matches_recording = self.checksum.truncated() == checksum;
                    return Ok(Some(ReplayStep {
                        input_number: self.input_number,
                        at,
                        input,
                        outputs,
                        matches_recording,
                    }));
                }
            }
        }
    }

    /// Handles the header of a recording file. The controller is recreated from it, unless the file directly continues
    /// the previous one.
    fn handle_header(&mut self, head: Box<RecordingHead>) -> Result<(), ReplayError> {
        let is_same_incarnation = self.head.as_ref().is_some_and(|last| last.incarnation == head.incarnation);
        let is_contiguous = is_same_incarnation && self.input_number == head.inputs_before;
        if is_same_incarnation {
            // Inputs are missing if a file between the two parts is absent, or if the previous part was truncated.
            self.missing_inputs += head.inputs_before.saturating_sub(self.input_number);
        }

        self.wall_reference = (head.at, head.wall_ms);
        self.has_ended = false;

        if !is_contiguous || self.controller.is_none() {
            let refused = |error| ReplayError::Begin { version: head.version.clone(), error };
            self.controller = Some(match &head.initial_state {
                InitialState::Start(start) => {
                    Controller::new((**start).clone()).map_err(|error| refused(format!("{error:?}")))?
                }
                InitialState::Checkpoint(bytes) => resume(&bytes.0).map_err(|error| refused(error.to_string()))?,
            });
            self.checksum = Checksum::from_value(head.checksum);
            self.input_number = head.inputs_before;
            self.now = head.at;
        }

        self.head = Some(head);
        Ok(())
    }

    /// Returns a bookmark for the current position, or `None` if no checkpoint can be taken here.
    pub fn bookmark(&self) -> Option<Bookmark<'a>> {
        let checkpoint = checkpoint(self.controller.as_ref()?).ok()?;
        let Replay { head, checksum, input_number, now, wall_reference, missing_inputs, .. } = self;
        Some(Bookmark {
            reader: self.reader.clone(),
            lookahead: self.lookahead.clone(),
            checkpoint,
            head: head.clone(),
            checksum: *checksum,
            input_number: *input_number,
            now: *now,
            wall_reference: *wall_reference,
            missing_inputs: *missing_inputs,
        })
    }

    /// Returns to a bookmark of the same recording.
    ///
    /// # Errors
    /// The checkpoint cannot be restored, which is a bug.
    pub fn return_to(&mut self, bookmark: &Bookmark<'a>) -> Result<(), ReplayError> {
        let version = self.head.as_ref().map_or_else(String::new, |head| head.version.clone());
        let controller =
            resume(&bookmark.checkpoint).map_err(|error| ReplayError::Begin { version, error: error.to_string() })?;
        let Bookmark { reader, lookahead, head, checksum, input_number, now, wall_reference, missing_inputs, .. } =
            bookmark.clone();
        let scratch = std::mem::take(&mut self.scratch);
        *self = Replay {
            reader,
            lookahead,
            controller: Some(controller),
            head,
            checksum,
            input_number,
            now,
            wall_reference,
            missing_inputs,
            has_ended: false,
            scratch,
        };
        Ok(())
    }

    /// Returns the controller in its current state, or `None` within a gap.
    pub fn controller(&self) -> Option<&Controller> {
        self.controller.as_ref()
    }

    /// Returns the head of the current part of the recording.
    pub fn head(&self) -> Option<&RecordingHead> {
        self.head.as_deref()
    }

    /// Returns the number of the last input, counted from the start of the daemon.
    pub fn input_number(&self) -> u64 {
        self.input_number
    }

    /// Returns the time of the last input.
    pub fn now(&self) -> Timestamp {
        self.now
    }

    /// Converts a timestamp to milliseconds since the Unix epoch. Use the result only for display.
    pub fn wall_ms(&self, at: Timestamp) -> u64 {
        let (reference_at, reference_ms) = self.wall_reference;
        if at >= reference_at {
            reference_ms.saturating_add(at.since(reference_at).as_millis() as u64)
        } else {
            reference_ms.saturating_sub(reference_at.since(at).as_millis() as u64)
        }
    }

    /// Returns the number of inputs that are missing so far, in recorded gaps or between two parts.
    pub fn missing_inputs(&self) -> u64 {
        self.missing_inputs
    }

    /// Returns true if the records read so far end with a clean shutdown.
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Returns true if the recording was truncated, for example because the daemon was killed. The result is final at
    /// the end of the replay.
    pub fn is_truncated(&self) -> bool {
        self.reader.is_truncated()
    }
}
