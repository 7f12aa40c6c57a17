//! A hash of the cluster state, for comparing two states.

use core::fmt::{self, Write};

use crate::ClusterState;

/// The 64-bit FNV-1a hash. It has no key, so it detects differences but does not resist an attacker.
struct Fnv(u64);

impl Write for Fnv {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for byte in text.as_bytes() {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
        Ok(())
    }
}

impl ClusterState {
    /// Returns a hash that is equal for equal states. It is comparable only between nodes of the same release at the
    /// same log index (protocol section 8, invariant 4).
    pub fn digest(&self) -> u64 {
        let mut hash = Fnv(0xcbf2_9ce4_8422_2325);
        // Writing to a hash cannot fail, and every map in the cluster state is ordered.
        let _ = write!(hash, "{self:?}");
        hash.0
    }
}
