//! How many tests share this machine.

use std::sync::{Condvar, Mutex, PoisonError};

/// Tests that run.
static TAKEN: Mutex<usize> = Mutex::new(0);
static FREED: Condvar = Condvar::new();

/// The right of one test to run until it ends.
pub struct Place(());

impl Place {
    /// Waits for a place. There is one, or as many as HEARTH_AT_ONCE says: machines here wait most of the time, but
    /// figures are measured alone.
    pub fn take() -> Self {
        let places = std::env::var("HEARTH_AT_ONCE").ok().and_then(|text| text.parse().ok()).unwrap_or(1).max(1);
        let taken = TAKEN.lock().unwrap_or_else(PoisonError::into_inner);
        let mut taken = FREED.wait_while(taken, |taken| *taken >= places).unwrap_or_else(PoisonError::into_inner);
        *taken += 1;
        Self(())
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        *TAKEN.lock().unwrap_or_else(PoisonError::into_inner) -= 1;
        FREED.notify_one();
    }
}
