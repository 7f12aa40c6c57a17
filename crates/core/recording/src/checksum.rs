//! A running checksum over all inputs and outputs, which shows where a replay first diverges.

use hearth_controller::Output;
use hearth_types::{ResourceId, Timestamp};
use serde::Serialize;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The running checksum. It has 64 bits in memory, of which 16 are stored with each input. A divergence is therefore
/// detected at its own input, except in one case of 65,536, where it shows at the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checksum(u64);

/// A buffer and a cache that are kept between inputs to make the checksum cheaper.
#[derive(Debug, Default)]
pub(crate) struct ChecksumScratch {
    bytes: Vec<u8>,
    /// The last set of resource names, with its hash. Successive outputs repeat the same hundreds of names.
    cached_names: Option<(Arc<BTreeSet<ResourceId>>, u64)>,
}

impl ChecksumScratch {
    fn hash_names(&mut self, names: &Arc<BTreeSet<ResourceId>>) -> u64 {
        match &self.cached_names {
            Some((cached, hash)) if cached == names => *hash,
            _ => {
                let mut checksum = Checksum::default();
                names.iter().for_each(|name| checksum.add_bytes(name.as_str().as_bytes()));
                self.cached_names = Some((names.clone(), checksum.value()));
                checksum.value()
            }
        }
    }
}

impl Default for Checksum {
    fn default() -> Checksum {
        Checksum(0xcbf2_9ce4_8422_2325)
    }
}

impl Checksum {
    /// Resumes from a stored value.
    pub const fn from_value(value: u64) -> Checksum {
        Checksum(value)
    }

    /// Returns the full 64-bit value.
    pub const fn value(self) -> u64 {
        self.0
    }

    /// Returns the two bytes that are stored with an input.
    pub const fn truncated(self) -> [u8; 2] {
        ((self.0 >> 48) as u16).to_le_bytes()
    }

    /// Adds an encoded input, its time and its outputs to the checksum.
    pub(crate) fn add_input(&mut self, at: Timestamp, input: &[u8], outputs: &[Output], scratch: &mut ChecksumScratch) {
        self.add_u64(at.0);
        self.add_bytes(input);
        for output in outputs {
            match output {
                // Do not hash the text of a boot note. It is built lazily, only for the last of many notes, and
                // building it takes milliseconds with hundreds of resources.
                Output::WriteBootNote { .. } => self.add_u64(0),
                Output::GateTick { resources, decided_at, hold } => {
                    self.add_resource_output(1, scratch.hash_names(resources), *decided_at, *hold);
                }
                Output::RenewLifetime { resources, lifetime, not_after } => {
                    self.add_resource_output(2, scratch.hash_names(resources), *not_after, *lifetime);
                }
                output => {
                    scratch.bytes.clear();
                    // Serializing an output cannot fail. If it did, the missing bytes would show up as a divergence.
                    let _ = output.serialize(&mut minicbor_serde::Serializer::new(&mut scratch.bytes));
                    self.add_bytes(&scratch.bytes);
                }
            }
        }
    }

    fn add_resource_output(&mut self, kind: u64, names_hash: u64, at: Timestamp, duration: Duration) {
        [kind, names_hash, at.0, duration.as_nanos() as u64].into_iter().for_each(|value| self.add_u64(value));
    }

    fn add_bytes(&mut self, data: &[u8]) {
        self.add_u64(data.len() as u64);
        let (chunks, remainder) = data.as_chunks();
        for chunk in chunks {
            self.add_u64(u64::from_le_bytes(*chunk));
        }
        self.add_u64(remainder.iter().fold(0, |value, byte| value << 8 | u64::from(*byte)));
    }

    fn add_u64(&mut self, value: u64) {
        self.0 = (self.0.rotate_left(5) ^ value).wrapping_mul(0x517c_c1b7_2722_0a95);
    }
}
