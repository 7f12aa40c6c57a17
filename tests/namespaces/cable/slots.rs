//! Limits the number of tests that run on the test machine at the same time.

use std::sync::{Condvar, Mutex, PoisonError};

/// The number of tests that are running.
static RUNNING_TESTS: Mutex<usize> = Mutex::new(0);
static SLOT_FREED: Condvar = Condvar::new();

/// The permission for one test to run, which is released when this value is dropped.
pub struct TestSlot(());

impl TestSlot {
    /// Waits for a free slot. There are `HEARTH_AT_ONCE` slots, and one by default: the hosts are idle most of the
    /// time, but figures must be measured without competition.
    pub fn acquire() -> Self {
        let max_tests = std::env::var("HEARTH_AT_ONCE").ok().and_then(|text| text.parse().ok()).unwrap_or(1).max(1);
        let running = RUNNING_TESTS.lock().unwrap_or_else(PoisonError::into_inner);
        let mut running =
            SLOT_FREED.wait_while(running, |running| *running >= max_tests).unwrap_or_else(PoisonError::into_inner);
        *running += 1;
        Self(())
    }
}

impl Drop for TestSlot {
    fn drop(&mut self) {
        *RUNNING_TESTS.lock().unwrap_or_else(PoisonError::into_inner) -= 1;
        SLOT_FREED.notify_one();
    }
}
