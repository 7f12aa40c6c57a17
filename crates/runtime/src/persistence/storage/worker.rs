//! The storage thread, which carries out the controller's writes and tests the disk between them.
//!
//! An idle cluster may write nothing for weeks, so without the tests a failover would be the first to find a broken disk.

use super::Storage;
use super::restart::restart_daemon;
use crate::messages::{LoopMessage, LoopSender, PersistRequest};
use crate::os::realtime;
use crate::os::sys::STACK_SIZE;
use crate::persistence::vault;
use hearth_controller::Input;
use std::io;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

const DISK_TEST_INTERVAL: Duration = Duration::from_secs(5);
/// How long a test may take before the disk counts as hung. Nothing waits for a test, so a busy disk gets more time than for a write.
const DISK_TEST_TIMEOUT: Duration = Duration::from_secs(3);

/// Starts the thread, and returns its queue. The thread ends, and releases the directory, when the queue is dropped.
pub(crate) fn spawn_storage_thread(
    storage: Storage,
    to_loop: LoopSender,
    realtime: Option<u8>,
) -> io::Result<Sender<PersistRequest>> {
    let ((queue, writes), (tests, test_rx)) = (mpsc::channel(), mpsc::channel());
    let thread = |name: &str| std::thread::Builder::new().name(name.into()).stack_size(STACK_SIZE);
    let reports = to_loop.clone();

    thread("disk-watch").spawn(move || report_hung_tests(&test_rx, &reports))?;
    thread("storage").spawn(move || {
        realtime::set_helper_priority(realtime);
        run_storage_loop(storage, &writes, &tests, &to_loop);
    })?;
    Ok(queue)
}

fn run_storage_loop(mut storage: Storage, writes: &Receiver<PersistRequest>, tests: &Sender<()>, to_loop: &LoopSender) {
    // The next write or test reports these errors.
    let _ = storage.disable_copy_on_write().map_err(|error| storage.record_failure(error));
    let _ = storage.persist(None, &[]);
    // Create the encryption key now, because the disk may be full by the time the first password has to be stored.
    let _ = vault::load_or_create_key(&storage.directory);

    let (mut test_at, mut is_failure_reported) = (Instant::now() + DISK_TEST_INTERVAL, false);
    loop {
        // A write may have used up the spare file or much of the reserve. The next test reports an error.
        let _ = storage.reserve_space();
        match writes.recv_timeout(test_at.saturating_duration_since(Instant::now())) {
            Ok(first) => {
                // All queued writes are combined, so that a slow disk delays them only once.
                let merged = writes.try_iter().fold(first, PersistRequest::merge);
                let result = storage.persist(merged.state.as_deref(), &merged.log);
                is_failure_reported |= result.is_err();
                to_loop.send(LoopMessage::Persisted(merged.ticket, result));
            }
            Err(RecvTimeoutError::Timeout) => {
                // These sends cannot fail, because the thread that watches for hung tests exits only after the storage
                // thread.
                let _ = tests.send(());
                // This replaces a log that is older than the state, so that the next write only has to append.
                let result = match storage.write_error {
                    Some(_) => storage.test_write(),
                    None => storage.write(None, &[]).and_then(|()| storage.test_write()),
                };
                let _ = tests.send(());
                match result {
                    Ok(()) if storage.write_error.is_some() => restart_daemon(),
                    Err(error) if !std::mem::replace(&mut is_failure_reported, true) => {
                        to_loop.send_input(Input::PersistFailed {
                            ticket: 0,
                            error: storage.record_failure(error).to_string(),
                        });
                    }
                    _ => {}
                }
                test_at = Instant::now() + DISK_TEST_INTERVAL;
            }
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

/// Reports each test that takes too long, and its end. `tests` delivers one message when a test begins, and one when it ends.
fn report_hung_tests(tests: &Receiver<()>, to_loop: &LoopSender) {
    while tests.recv().is_ok() {
        if tests.recv_timeout(DISK_TEST_TIMEOUT) == Err(RecvTimeoutError::Timeout) {
            to_loop.send_input(Input::DiskHung(true));
            let _ = tests.recv();
            to_loop.send_input(Input::DiskHung(false));
        }
    }
}
