//! Records the controller's inputs in a ring of files in the state directory. A dedicated thread writes the files.
//!
//! The core loop passes on the inputs in bounded batches and never waits. Inputs that do not fit into the queue are
//! counted, and appear in the file as a gap. A failing disk ends the recording, and has no other effect.

mod ring;
#[cfg(test)]
mod tests;

use crate::os::clock;
use crate::secrets;
use hearth_controller::{Controller, Input, Output, Start};
use hearth_recording::{Checksum, InitialState, RecordingHead};
use hearth_types::Timestamp;
use ring::RingWriter;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, SyncSender, TrySendError};
use std::time::{Duration, Instant};

/// The maximum number of inputs in one batch.
const MAX_BATCH: usize = 256;
/// The maximum number of queued batches. With their outputs they take about 4 MB, which is the memory cost of a hanging
/// disk.
const QUEUE_CAPACITY: usize = 16;
/// The age after which a batch is flushed at the next opportunity.
const FLUSH_AFTER: Duration = Duration::from_millis(500);
/// The age at which a batch is flushed at the latest. A killed daemon loses no more than this.
const FLUSH_DEADLINE: Duration = Duration::from_millis(900);
/// The factor by which the pause between two checkpoints exceeds the time that copying the controller took. Copying
/// thus takes at most 1 % of the time.
const CHECKPOINT_PAUSE_FACTOR: u32 = 100;
/// How long a clean shutdown waits for the last batch to be written.
const FINISH_TIMEOUT: Duration = Duration::from_secs(1);

struct RecordedInput {
    at: Timestamp,
    input: Input,
    outputs: Vec<Output>,
}

enum WriterCommand {
    Batch(Vec<RecordedInput>),
    /// The number of inputs that were dropped because the queue was full.
    Lost(u64),
    /// Starts the next part of the recording with a snapshot of the controller.
    Checkpoint(Timestamp, Box<Controller>),
    /// Drops the sender once everything before this command is durable.
    Sync(mpsc::Sender<()>),
    End,
}

/// The core loop's handle for the recording.
pub(crate) struct Recorder {
    batch: Vec<RecordedInput>,
    lost_inputs: u64,
    commands: SyncSender<WriterCommand>,
    /// The number of commands that the writer has not received yet.
    queued_commands: Arc<AtomicUsize>,
    /// True if the writer wants a checkpoint, with which it starts the next file of the recording.
    wants_next_part: Arc<AtomicBool>,
    /// The earliest time for the next checkpoint.
    pause_until: Timestamp,
    writer_exited: Receiver<()>,
    /// True if a resource name contains a password, so the recording must be encrypted.
    must_encrypt: Arc<AtomicBool>,
}

impl Recorder {
    /// Starts recording into `directory`, which is created if necessary. The files use at most `size` bytes.
    ///
    /// # Errors
    /// The directory or its first file cannot be created, or the thread cannot be started.
    pub(crate) fn start(directory: &Path, size: u64, start: &Start) -> io::Result<Recorder> {
        // The stored state may contain names that are no longer in any configuration file.
        let texts = start.state.iter().chain(&start.log).chain(&start.boot_note_json);
        let has_secret = texts.fold(false, |has_secret, text| secrets::collect_names_in_json(text) | has_secret);
        let must_encrypt = Arc::new(AtomicBool::new(secrets::collect_config(&start.config) | has_secret));

        let head = RecordingHead {
            version: start.version.clone(),
            node: start.config.cluster.local.clone(),
            incarnation: start.incarnation,
            inputs_before: 0,
            at: start.now,
            wall_ms: clock::wall_ms(start.now),
            checksum: Checksum::default().value(),
            initial_state: InitialState::Start(Box::new(start.clone())),
        };

        let (wants_next_part, queued_commands) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
        let writer = RingWriter::open(directory, size, head, (wants_next_part.clone(), must_encrypt.clone()))?;
        let (commands, receiver) = mpsc::sync_channel(QUEUE_CAPACITY);
        let queued_for_writer = queued_commands.clone();
        let (done, writer_exited) = mpsc::channel();

        let cluster = &start.config.cluster;
        let realtime = cluster.realtime.then_some(cluster.rtprio);
        std::thread::Builder::new().name("recorder".into()).stack_size(crate::os::sys::STACK_SIZE).spawn(
            move || {
                crate::os::realtime::set_helper_priority(realtime);
                writer.run(receiver, &queued_for_writer);
                // The receiver is gone if the daemon exits without calling `finish`.
                let _ = done.send(());
            },
        )?;

        let pause_until = Timestamp::ZERO;
        Ok(Recorder {
            batch: Vec::new(),
            lost_inputs: 0,
            commands,
            queued_commands,
            wants_next_part,
            pause_until,
            writer_exited,
            must_encrypt,
        })
    }

    /// Takes a checkpoint if the writer wants one. Must be called before each input is passed to the controller.
    pub(crate) fn checkpoint_if_due(&mut self, now: Timestamp, controller: &Controller) {
        if !self.prepare_checkpoint(now) || !controller.can_checkpoint() {
            return;
        }

        let started_at = Instant::now();
        // Serializing takes milliseconds, so the writer does it on a copy, and no heartbeat is delayed.
        let snapshot = Box::new(controller.clone());
        self.pause_until = now + started_at.elapsed() * CHECKPOINT_PAUSE_FACTOR;
        self.wants_next_part.store(false, Ordering::Relaxed);
        if !self.try_send(WriterCommand::Checkpoint(now, snapshot)) {
            self.wants_next_part.store(true, Ordering::Relaxed);
        }
    }

    /// Flushes the batch if a checkpoint is due, and returns true if the queue has space for that checkpoint.
    ///
    /// Without the check for space, a lagging writer would cause the controller to be copied and discarded for every
    /// input, on a node that is already overloaded.
    fn prepare_checkpoint(&mut self, now: Timestamp) -> bool {
        if !self.may_checkpoint(now) {
            return false;
        }
        self.flush();
        self.lost_inputs == 0 && !self.is_full()
    }

    /// Returns true if [`Recorder::checkpoint_if_due`] may copy the controller, which is expensive.
    pub(crate) fn may_checkpoint(&self, now: Timestamp) -> bool {
        self.wants_next_part.load(Ordering::Relaxed) && now >= self.pause_until && !self.is_full()
    }

    fn is_full(&self) -> bool {
        self.queued_commands.load(Ordering::Relaxed) >= QUEUE_CAPACITY
    }

    /// Queues a command for the writer. Returns false if the queue is full.
    fn try_send(&self, command: WriterCommand) -> bool {
        // Increment first, because the writer may decrement as soon as the command is queued.
        self.queued_commands.fetch_add(1, Ordering::Relaxed);
        let sent = self.commands.try_send(command);
        if sent.is_err() {
            self.queued_commands.fetch_sub(1, Ordering::Relaxed);
        }
        // If the writer has ended, the recording is over and there is no loss to count.
        !matches!(sent, Err(TrySendError::Full(_)))
    }

    /// Records an input and the outputs that it caused.
    pub(crate) fn record(&mut self, at: Timestamp, input: Input, outputs: &[Output]) {
        self.batch.push(RecordedInput { at, input, outputs: outputs.to_vec() });
        if self.batch.len() >= MAX_BATCH {
            self.flush();
        }
    }

    /// Encrypts the recording from the next input on, so that only this node can read it.
    pub(crate) fn start_encrypting(&self) {
        self.must_encrypt.store(true, Ordering::Relaxed);
    }

    /// Flushes the batch if its first input is older than `FLUSH_AFTER`.
    pub(crate) fn flush_if_due(&mut self, now: Timestamp) {
        if self.batch.first().is_some_and(|first| now.since(first.at) >= FLUSH_AFTER) {
            self.flush();
        }
    }

    /// Returns the latest time at which [`Recorder::flush_if_due`] must be called.
    pub(crate) fn next_deadline(&self) -> Option<Timestamp> {
        self.batch.first().map(|first| first.at + FLUSH_DEADLINE)
    }

    /// Flushes the batch, and drops `done` once everything is durable, or immediately if the queue is full.
    pub(crate) fn sync(&mut self, done: mpsc::Sender<()>) {
        self.flush();
        self.try_send(WriterCommand::Sync(done));
    }

    /// Sends the last batch even if the queue is currently full, and waits briefly for it to be written.
    pub(crate) fn finish(self) {
        let Recorder { batch, lost_inputs, commands, queued_commands, writer_exited, .. } = self;
        let lost = (lost_inputs > 0).then_some(WriterCommand::Lost(lost_inputs));
        let remaining = lost.into_iter().chain([WriterCommand::Batch(batch), WriterCommand::End]);

        // Send from a separate thread, so that a hanging disk cannot keep the daemon from exiting.
        let send_remaining = move || {
            remaining.into_iter().try_for_each(|command| {
                queued_commands.fetch_add(1, Ordering::Relaxed);
                commands.send(command)
            })
        };
        if std::thread::Builder::new()
            .name("recorder-end".into())
            .stack_size(crate::os::sys::STACK_SIZE)
            .spawn(send_remaining)
            .is_ok()
        {
            let _ = writer_exited.recv_timeout(FINISH_TIMEOUT);
        }
    }

    /// Passes the batch to the writer, or counts it as lost if the queue is full. Earlier losses are reported first.
    fn flush(&mut self) {
        if self.lost_inputs > 0 && self.try_send(WriterCommand::Lost(self.lost_inputs)) {
            self.lost_inputs = 0;
        }

        // On an idle node the next batch has the same length, so it will not have to grow.
        let next = Vec::with_capacity(self.batch.len());
        let batch = std::mem::replace(&mut self.batch, next);
        let count = batch.len() as u64;
        if self.lost_inputs > 0 || !self.try_send(WriterCommand::Batch(batch)) {
            self.lost_inputs += count;
        }
    }
}
