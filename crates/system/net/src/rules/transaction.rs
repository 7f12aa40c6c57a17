//! Commits an nf_tables transaction, and describes why the kernel refused it.

use super::{NftBatch, SAVED_GATE_TABLE};
use crate::netlink::{Netlink, NetlinkRefusal};
use std::io;
use thiserror::Error;

/// The reason why the address gate could not be installed or changed.
#[derive(Debug, Error)]
pub enum GateError {
    /// The kernel does not support the gate, so addresses are protected only by their kernel lifetime (R-LEASE-11).
    #[error(
        "this kernel does not support the address gate (it refused {step}: {error}), so a frozen node keeps answering \
         until the lifetime of its virtual IPs expires. The gate needs Linux 4.18 or later with nf_tables"
    )]
    Unsupported {
        /// The step that the kernel refused.
        step: String,
        /// The kernel's error.
        error: io::Error,
    },
    /// Another running process owns the table.
    #[error("another process holds the nftables table netdev {SAVED_GATE_TABLE}: is a second hearthd running here?")]
    OwnedByOtherProcess,
    /// The kernel refused a change. The previous rules remain installed.
    #[error("cannot configure the address gate: the kernel refused {step}: {error}")]
    Refused {
        /// The step that the kernel refused.
        step: String,
        /// The kernel's error.
        error: io::Error,
    },
    /// A socket failed.
    #[error("cannot access the address gate: {0} (hearthd needs CAP_NET_ADMIN and CAP_NET_RAW)")]
    Socket(io::Error),
}

// Not derived with `#[from]`, which would make the error a source, and a printed chain would then show it twice.
impl From<io::Error> for GateError {
    fn from(error: io::Error) -> GateError {
        GateError::Socket(error)
    }
}

impl GateError {
    /// Returns the error number with which the kernel refused a change.
    pub(crate) fn refusal_code(&self) -> Option<i32> {
        match self {
            GateError::Refused { error, .. } => error.raw_os_error(),
            _ => None,
        }
    }
}

/// Sends a transaction to the kernel, which applies all of it or nothing.
pub fn commit_batch(owner: &Netlink, batch: NftBatch) -> Result<(), GateError> {
    let (bytes, first, steps) = batch.finish();
    let last = first + steps.len() as u32 - 1;
    owner.reserve_sequences(last);
    owner.commit(&bytes, first, last).map_err(|NetlinkRefusal { sequence, error }| {
        let step = steps.get((sequence.wrapping_sub(first)) as usize).cloned().unwrap_or_else(|| "a part".into());
        GateError::Refused { step, error }
    })
}
