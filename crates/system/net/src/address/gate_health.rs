//! Keeps virtual IPs off a node whose address gate does not open, because no client would reach them there (R-LEASE-13).

use super::AddressAgent;
use crate::GateTicker;
use anyhow::{Result, bail};
use std::sync::{MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// How long starts fail after the gate has failed to open. That covers the attempt to restore the addresses on this node.
const FAILURE_DURATION: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct GateHealth {
    ticker: Option<GateTicker>,
    failed_at: Option<Instant>,
}

impl AddressAgent {
    /// Names the address gate that filters this agent's addresses.
    pub fn set_gate(&self, ticker: GateTicker) {
        self.gate_health().ticker = Some(ticker);
    }

    /// Records that the gate has stayed closed although it was renewed. Starts then fail for some seconds.
    pub fn record_gate_failure(&self) {
        self.gate_health().failed_at = Some(Instant::now());
    }

    /// Tests whether the gate would open, and returns the reason if not. Blocks for some tens of milliseconds.
    pub fn test_gate(&self) -> Option<String> {
        let ticker = self.gate_health().ticker.clone()?;
        ticker.test().is_ok_and(|would_open| !would_open).then(|| ticker.explain_failure())
    }

    pub(super) fn require_working_gate(&self) -> Result<()> {
        match &*self.gate_health() {
            GateHealth { ticker: Some(ticker), failed_at: Some(at) } if at.elapsed() < FAILURE_DURATION => {
                bail!("{}", ticker.explain_failure())
            }
            _ => Ok(()),
        }
    }

    fn gate_health(&self) -> MutexGuard<'_, GateHealth> {
        self.gate_health.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
