//! Passes the core loop between two threads, so that no heartbeat waits for a decision (R-MEM-10).
//!
//! The thread `heartbeat` runs the loop while the node is idle. An iteration then takes a few tenths of a millisecond,
//! whatever the number of resources. For anything expensive it hands the loop to the thread `decisions`, and meanwhile
//! repeats the last heartbeat whenever the next one is overdue. The loop never runs on both threads, so the controller
//! sees a single sequence of inputs.

use crate::core_loop::{CoreLoop, LoopComponents, LoopMode};
use crate::heartbeat::sender::SharedSender;
use crate::os::sys::STACK_SIZE;
use crate::os::{clock, sys};
use nix::unistd::gettid;
use std::io;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};

/// The core loop as the thread `heartbeat` hands it back, or the error that ended it.
type ReturnedLoop = io::Result<Box<CoreLoop>>;

/// Runs the thread `decisions`: starts the thread `heartbeat`, and returns when the controller halts.
///
/// # Errors
/// The kernel refuses a thread, a timer or a poll, or the thread `heartbeat` has panicked.
pub(crate) fn run_decisions_thread(core: LoopComponents) -> io::Result<()> {
    core.priority.enter_realtime();

    let ((lend_tx, lend_rx), (return_tx, return_rx)) = (mpsc::channel(), mpsc::channel());
    let (sender, realtime, thread_id) =
        (core.sender.clone(), core.priority.realtime, core.priority.heartbeat_thread.clone());
    std::thread::Builder::new().name("heartbeat".into()).stack_size(STACK_SIZE).spawn(move || {
        // The thread `decisions` has already logged a warning if this is not permitted.
        let _ = realtime.map(|priority| sys::set_realtime(sys::CURRENT_THREAD, priority));
        thread_id.get_or_init(gettid);
        run_heartbeat_thread(&sender, &lend_rx, &return_tx);
    })?;

    let mut core_loop = Box::new(CoreLoop::start(core)?);
    loop {
        core_loop.run(LoopMode::Deciding)?;
        if core_loop.has_halted() {
            // End the thread `heartbeat`, so that nothing is repeated after the final heartbeat.
            drop(lend_tx);
            core_loop.finish();
            return Ok(());
        }

        let returned = lend_tx.send(core_loop).ok().and_then(|()| return_rx.recv().ok());
        core_loop = returned.ok_or_else(|| io::Error::other("it panicked"))??;
    }
}

/// Runs the thread `heartbeat` until the thread `decisions` drops its end of the channel.
fn run_heartbeat_thread(sender: &SharedSender, lend_rx: &Receiver<Box<CoreLoop>>, return_tx: &Sender<ReturnedLoop>) {
    loop {
        let due = sender.lock().repeat_if_overdue(clock::now());
        match lend_rx.recv_timeout(due.since(clock::now())) {
            Ok(mut core_loop) => drop(return_tx.send(core_loop.run(LoopMode::Idle).map(|()| core_loop))),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}
