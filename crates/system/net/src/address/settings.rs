//! Changes the settings of the host's interfaces only where a virtual IP needs that, and restores them afterwards.

use super::AddressAgent;
use crate::link::{Address, Link};
use crate::sysctl::{self, BorrowedSettings};
use anyhow::{Result, anyhow};
use std::path::PathBuf;
use std::sync::{MutexGuard, PoisonError};

const PROMOTE_SECONDARIES: &str = "promote_secondaries";

impl AddressAgent {
    /// Keeps the original values of changed settings in a file, so that the next daemon can restore them too.
    pub fn keep_original_settings_in(&self, path: PathBuf) {
        self.borrowed_settings().keep_in(path);
    }

    /// Restores all settings that the agent has changed. Call this after its resources have stopped.
    pub fn restore_original_settings(&self) {
        self.borrowed_settings().restore(|_, _| true);
    }

    pub(super) fn borrowed_settings(&self) -> MutexGuard<'_, BorrowedSettings> {
        self.borrowed_settings.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Enables `promote_secondaries`. Otherwise, the kernel removes all addresses of a network together with the first one, whether
    /// that is a virtual IP or the host's own address (R-LEASE-11).
    pub(super) fn protect_secondaries(&self, link: &Link, address: &Address) -> Result<()> {
        if address.ip.is_ipv6() || address.prefix == 32 || sysctl::read("ipv4", "all", PROMOTE_SECONDARIES)? > Some(0) {
            return Ok(());
        }
        self.borrowed_settings()
            .require(&link.name, PROMOTE_SECONDARIES, 1, |current| current > 0)
            .map_err(|error| anyhow!("{error:#}: other addresses of {} would vanish with {}", link.name, address.ip))
    }
}
