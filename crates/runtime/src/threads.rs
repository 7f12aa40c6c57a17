//! Two threads take turns with the loop, so that no heartbeat waits for a decision (R-MEM-10).
//!
//! `heartbeat` has it while the node rests: a turn then takes a few tenths of a millisecond, whatever the number of
//! resources. Anything else it leaves to `decisions`, and meanwhile repeats the last heartbeat whenever the next one is
//! overdue. The loop never runs on both, so the controller sees one order of inputs.

use crate::core_loop::{Core, Loop, Pace};
use crate::sys::STACK;
use crate::voice::SharedVoice;
use crate::{clock, sys};
use nix::unistd::gettid;
use std::io;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};

/// The loop on its way back, or why it has ended.
type Back = io::Result<Box<Loop>>;

/// The thread `decisions`: starts the other one, and runs until the controller halts.
///
/// # Errors
/// The kernel refuses a thread, a timer or a wait; or the other thread has panicked.
pub(crate) fn decide(core: Core) -> io::Result<()> {
    core.priority.harden();
    let ((lend, lent), (give_back, back)) = (mpsc::channel(), mpsc::channel());
    let (voice, realtime, thread) = (core.voice.clone(), core.priority.realtime, core.priority.heartbeat.clone());
    std::thread::Builder::new().name("heartbeat".into()).stack_size(STACK).spawn(move || {
        // The other thread has warned already where this is not allowed.
        let _ = realtime.map(|priority| sys::realtime(sys::HERE, priority));
        thread.get_or_init(gettid);
        beat(&voice, &lent, &give_back);
    })?;
    let mut turns = Box::new(Loop::begin(core)?);
    loop {
        turns.run(Pace::Deciding)?;
        if turns.has_halted() {
            // Behind its last word nothing is repeated.
            drop(lend);
            turns.finish();
            return Ok(());
        }
        let came_back = lend.send(turns).ok().and_then(|()| back.recv().ok());
        turns = came_back.ok_or_else(|| io::Error::other("it panicked"))??;
    }
}

/// The thread `heartbeat`: until the other one has ended.
fn beat(voice: &SharedVoice, lent: &Receiver<Box<Loop>>, give_back: &Sender<Back>) {
    loop {
        let due = voice.take().stand_in(clock::now());
        match lent.recv_timeout(due.since(clock::now())) {
            Ok(mut turns) => drop(give_back.send(turns.run(Pace::Resting).map(|()| turns))),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}
