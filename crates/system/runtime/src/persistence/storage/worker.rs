//! The storage thread, which carries out the controller's writes, and the thread that tests the disk.
//!
//! An idle cluster may write nothing for weeks, so without the tests a failover would be the first to find a broken disk.

use super::files::{BLOCK_BYTES, ReservedFile};
use super::restart::restart_daemon;
use super::{LOCK_FILE, Storage};
use crate::messages::{LoopMessage, LoopSender, PersistRequest};
use crate::os::realtime;
use crate::os::sys::STACK_SIZE;
use crate::persistence::vault;
use hearth_controller::Input;
use nix::unistd::{AccessFlags, access};
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

const DISK_TEST_INTERVAL: Duration = Duration::from_secs(5);
/// How long a test may take before the disk counts as hung. Nothing waits for a test, so a busy disk gets more time than for a write.
const DISK_TEST_TIMEOUT: Duration = Duration::from_secs(3);
/// The length of the file to which the tests write. Btrfs would store a shorter one inside its metadata.
const TEST_FILE_BYTES: u64 = 2 * BLOCK_BYTES;

static HAS_RESERVE: AtomicBool = AtomicBool::new(true);

/// Returns true if the daemon could still write its state if the file system were full. Never blocks: the result is that of
/// the latest disk test, which runs every 5 s.
pub fn has_reserve() -> bool {
    HAS_RESERVE.load(Ordering::Relaxed)
}

/// Starts the threads, and returns the queue for writes. The threads end, and release the directory, when the queue is dropped.
pub(crate) fn spawn_storage_thread(
    storage: Storage,
    to_loop: LoopSender,
    realtime: Option<u8>,
) -> io::Result<Sender<PersistRequest>> {
    let ((queue, writes), (tests, test_rx)) = (mpsc::channel(), mpsc::channel());
    let thread = |name: &str| std::thread::Builder::new().name(name.into()).stack_size(STACK_SIZE);
    HAS_RESERVE.store(storage.has_reserve(), Ordering::Relaxed);
    let (directory, storage) = (storage.directory.clone(), Arc::new(Mutex::new(storage)));
    let (tested, hang_reports, test_reports) = (Arc::downgrade(&storage), to_loop.clone(), to_loop.clone());

    thread("disk-watch").spawn(move || report_hung_tests(&test_rx, &hang_reports))?;
    thread("disk-test").spawn(move || {
        // A write may have to wait for this thread while it holds the lock.
        realtime::set_helper_priority(realtime);
        run_disk_tests(&tested, &directory, &tests, &test_reports);
    })?;
    thread("storage").spawn(move || {
        realtime::set_helper_priority(realtime);
        run_storage_loop(&storage, &writes, &to_loop);
    })?;
    Ok(queue)
}

fn lock(storage: &Mutex<Storage>) -> MutexGuard<'_, Storage> {
    storage.lock().unwrap_or_else(PoisonError::into_inner)
}

fn run_storage_loop(storage: &Mutex<Storage>, writes: &Receiver<PersistRequest>, to_loop: &LoopSender) {
    let directory = lock(storage).directory.clone();
    // Create the encryption key now, because the disk may be full by the time the first password has to be stored.
    let _ = vault::load_or_create_key(&directory);
    // The next write or test reports an error.
    let _ = lock(storage).persist(None, &[]);

    while let Ok(first) = writes.recv() {
        let mut storage = lock(storage);
        // All queued writes are combined, so that a slow disk delays them only once.
        let merged = writes.try_iter().fold(first, PersistRequest::merge);
        let result = storage.persist(merged.state.as_deref(), &merged.log);
        to_loop.send(LoopMessage::Persisted(merged.ticket, result));
    }
}

fn run_disk_tests(storage: &Weak<Mutex<Storage>>, directory: &Path, tests: &Sender<()>, to_loop: &LoopSender) {
    // Allocate the file while there is space. The first test reports an error.
    let _ = test_write(directory);
    let mut is_failure_reported = false;
    loop {
        std::thread::sleep(DISK_TEST_INTERVAL);
        // These sends cannot fail, because the thread that watches for hung tests exits only after this one.
        let _ = tests.send(());
        let result = test_write(directory);
        let Some(storage) = storage.upgrade() else { return };
        let mut storage = lock(&storage);
        let result = result.and_then(|()| storage.maintain());
        HAS_RESERVE.store(result.is_ok() && storage.has_reserve(), Ordering::Relaxed);
        let _ = tests.send(());

        match result {
            Ok(()) if storage.write_error.is_some() => restart_daemon(),
            Ok(()) => {}
            Err(error) => {
                let error = storage.write_error.clone().unwrap_or_else(|| storage.record_failure(error)).to_string();
                if !std::mem::replace(&mut is_failure_reported, true) {
                    to_loop.send_input(Input::PersistFailed { ticket: 0, error });
                }
            }
        }
    }
}

/// Overwrites and syncs a block of the lock file, as a write of the state would. Blocks while the disk hangs.
fn test_write(directory: &Path) -> io::Result<()> {
    access(directory, AccessFlags::W_OK)?;
    if crate::secrets::has_secrets_in_names() {
        vault::load_or_create_key(directory)?;
    }

    let file = ReservedFile::open(directory.join(LOCK_FILE))?;
    let is_allocated = file.len()? >= TEST_FILE_BYTES;
    match file.erase(0..TEST_FILE_BYTES).and_then(|()| file.sync()) {
        // A node that was upgraded on a full disk has its reserve, but no space for this file.
        Err(error) if !is_allocated && error.kind() == io::ErrorKind::StorageFull => Ok(()),
        result => result,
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
