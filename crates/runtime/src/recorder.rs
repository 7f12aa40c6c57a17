//! The recording of this run: a ring of files beside the state, written by a thread of its own.
//!
//! The core loop hands over what it was told in bounded batches and waits for nothing; what finds no room is
//! counted and stands in the file as a gap. A disk that does not take it ends the recording and nothing else.

mod keeper;
#[cfg(test)]
mod tests;

use crate::clock;
use crate::secrets;
use hearth_controller::{Controller, Input, Output, Start};
use hearth_recording::{Begin, Check, Head};
use hearth_types::Timestamp;
use keeper::Keeper;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, SyncSender, TrySendError};
use std::time::{Duration, Instant};

/// Inputs handed over at once.
const BATCH: usize = 256;
/// Batches under way: with the outputs about 4 MB, which a disk that hangs costs.
const QUEUE: usize = 16;
/// Span after which a batch is handed over at the next opportunity, and at the latest: a killed daemon loses no more.
const OLD: Duration = Duration::from_millis(500);
const TOO_OLD: Duration = Duration::from_millis(900);
/// A node is copied for a checkpoint at most so often: in a hundredth of the time, as far as it was measured.
const SHARE: u32 = 100;
/// How long an orderly end waits for the last batch.
const LAST: Duration = Duration::from_secs(1);

struct Told {
    at: Timestamp,
    input: Input,
    outputs: Vec<Output>,
}

enum Note {
    Told(Vec<Told>),
    Lost(u64),
    /// Begins the next part.
    Checkpoint(Timestamp, Box<Controller>),
    /// Drops it, when everything before is on the disk.
    Settle(mpsc::Sender<()>),
    End,
}

/// The core loop's end.
pub(crate) struct Recorder {
    batch: Vec<Told>,
    lost: u64,
    to: SyncSender<Note>,
    /// Notes that the other end has not taken yet.
    under_way: Arc<AtomicUsize>,
    /// The other end wants to begin the next part.
    next_part: Arc<AtomicBool>,
    /// No checkpoint before that moment.
    pause_until: Timestamp,
    ended: Receiver<()>,
    /// A name that the node knows holds a password: what is written is sealed.
    seals: Arc<AtomicBool>,
}

impl Recorder {
    /// Begins to record into a folder that is made if absent, with at most that many bytes.
    ///
    /// # Errors
    /// The folder or its first file cannot be made, or no thread can be started.
    pub(crate) fn start(folder: &Path, size: u64, start: &Start) -> io::Result<Recorder> {
        // The state may have names that are in no file any more.
        let texts = start.state.iter().chain(&start.log).chain(&start.volatile);
        let words = texts.flat_map(|text| text.split('"')).filter(|word| word.contains("::"));
        let seals = Arc::new(AtomicBool::new(secrets::collect_config(&start.config) | secrets::collect_names(words)));
        let head = Head {
            version: start.version.clone(),
            node: start.config.cluster.local.clone(),
            incarnation: start.incarnation,
            inputs_before: 0,
            at: start.now,
            wall_ms: clock::wall_ms(start.now),
            check: Check::default().number(),
            begin: Begin::Start(Box::new(start.clone())),
        };
        let (next_part, under_way) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
        let keeper = Keeper::open(folder, size, head, (next_part.clone(), seals.clone()))?;
        let (to, from) = mpsc::sync_channel(QUEUE);
        let taken = under_way.clone();
        let (done, ended) = mpsc::channel();
        let cluster = &start.config.cluster;
        let realtime = cluster.realtime.then_some(cluster.rtprio);
        std::thread::Builder::new().name("recorder".into()).stack_size(crate::sys::STACK).spawn(move || {
            crate::urgent::here(realtime);
            keeper.run(from, &taken);
            // Nobody waits where the daemon ends otherwise.
            let _ = done.send(());
        })?;
        let pause_until = Timestamp::ZERO;
        Ok(Recorder { batch: Vec::new(), lost: 0, to, under_way, next_part, pause_until, ended, seals })
    }

    /// To be called before the controller is given an input.
    pub(crate) fn before(&mut self, now: Timestamp, controller: &Controller) {
        if !self.wants_checkpoint(now) || !controller.can_be_written_down() {
            return;
        }
        let begun = Instant::now();
        // Writing it down takes milliseconds, for which no heartbeat waits.
        let copy = Box::new(controller.clone());
        self.pause_until = now + begun.elapsed() * SHARE;
        self.next_part.store(false, Ordering::Relaxed);
        if !self.is_sent(Note::Checkpoint(now, copy)) {
            self.next_part.store(true, Ordering::Relaxed);
        }
    }

    /// Whether a checkpoint would be taken: where the other end is behind it would be made for nothing, and again with the
    /// next input, on a machine that has no time for it.
    fn wants_checkpoint(&mut self, now: Timestamp) -> bool {
        if !self.may_copy(now) {
            return false;
        }
        self.hand_over();
        self.lost == 0 && !self.is_full()
    }

    /// Whether [`Recorder::before`] may copy the node.
    pub(crate) fn may_copy(&self, now: Timestamp) -> bool {
        self.next_part.load(Ordering::Relaxed) && now >= self.pause_until && !self.is_full()
    }

    fn is_full(&self) -> bool {
        self.under_way.load(Ordering::Relaxed) >= QUEUE
    }

    /// Hands a note over, if there is room.
    fn is_sent(&self, note: Note) -> bool {
        // Counted first: the other end takes it off again at any moment.
        self.under_way.fetch_add(1, Ordering::Relaxed);
        let sent = self.to.try_send(note);
        if sent.is_err() {
            self.under_way.fetch_sub(1, Ordering::Relaxed);
        }
        // Where the other end is gone nobody waits for it any more.
        !matches!(sent, Err(TrySendError::Full(_)))
    }

    /// Notes an input and what was ordered.
    pub(crate) fn note(&mut self, at: Timestamp, input: Input, outputs: &[Output]) {
        self.batch.push(Told { at, input, outputs: outputs.to_vec() });
        if self.batch.len() >= BATCH {
            self.hand_over();
        }
    }

    /// From the next input on only this machine reads what is written.
    pub(crate) fn seal(&self) {
        self.seals.store(true, Ordering::Relaxed);
    }

    /// Hands over what is old enough.
    pub(crate) fn look(&mut self, now: Timestamp) {
        if self.batch.first().is_some_and(|first| now.since(first.at) >= OLD) {
            self.hand_over();
        }
    }

    /// When [`Recorder::look`] is wanted at the latest.
    pub(crate) fn next_deadline(&self) -> Option<Timestamp> {
        self.batch.first().map(|first| first.at + TOO_OLD)
    }

    /// Hands over everything, to be written through to the disk; then `done` is dropped, at once where there is no room for it.
    pub(crate) fn settle(&mut self, done: mpsc::Sender<()>) {
        self.hand_over();
        self.is_sent(Note::Settle(done));
    }

    /// Writes the rest and waits a moment for it, also when all batches are under way just now.
    pub(crate) fn finish(self) {
        let Recorder { batch, lost, to, under_way, ended, .. } = self;
        let lost = (lost > 0).then_some(Note::Lost(lost));
        let notes = lost.into_iter().chain([Note::Told(batch), Note::End]);
        // Of its own: a disk that hangs must not keep the daemon from its end.
        let rest = move || {
            notes.into_iter().try_for_each(|note| {
                under_way.fetch_add(1, Ordering::Relaxed);
                to.send(note)
            })
        };
        if std::thread::Builder::new().name("recorder-end".into()).stack_size(crate::sys::STACK).spawn(rest).is_ok() {
            let _ = ended.recv_timeout(LAST);
        }
    }

    fn hand_over(&mut self) {
        if self.lost > 0 && self.is_sent(Note::Lost(self.lost)) {
            self.lost = 0;
        }
        // At rest the next one is as long, and need not grow.
        let next = Vec::with_capacity(self.batch.len());
        let batch = std::mem::replace(&mut self.batch, next);
        let count = batch.len() as u64;
        if self.lost > 0 || !self.is_sent(Note::Told(batch)) {
            self.lost += count;
        }
    }
}
