//! The interface through which this crate reaches the shared disk.

use alloc::string::{String, ToString};
use core::fmt::Display;

/// A block device. Every access covers whole sectors and bypasses all caches.
pub trait BlockDevice {
    /// Fills `buffer` with the bytes at `offset`.
    ///
    /// # Errors
    /// The bytes could not be read.
    fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), DeviceError>;
    /// Writes `bytes` at `offset`, and returns once they are durable.
    ///
    /// # Errors
    /// The write is not known to be durable.
    fn write(&mut self, offset: u64, bytes: &[u8]) -> Result<(), DeviceError>;
}

/// A failed access to a [`BlockDevice`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct DeviceError(String);

impl DeviceError {
    /// Creates an error with a message for the operator.
    pub fn new(message: impl Display) -> DeviceError {
        DeviceError(message.to_string())
    }
}
