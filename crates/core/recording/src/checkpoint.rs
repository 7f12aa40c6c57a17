//! Serializes and restores a running controller. A recording whose start has been rotated away begins with such a
//! checkpoint.

use hearth_controller::Controller;

/// The reason why a checkpoint cannot be taken now. The controller is unaffected, and a later attempt may succeed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CheckpointError {
    /// The controller is not idle: writes or messages are pending, or the current epoch has had more messages than a
    /// checkpoint retains.
    NotAtRest,
    /// A value cannot be serialized, which is a bug.
    Unwritable(String),
}

/// The reason why a checkpoint cannot be restored.
#[derive(Debug, thiserror::Error)]
pub enum ResumeError {
    /// Decoding could overflow the stack.
    #[error("it is nested too deeply")]
    TooDeep,
    /// The bytes do not describe a controller of this version.
    #[error(transparent)]
    Incompatible(#[from] minicbor_serde::error::DecodeError),
}

/// Serializes the complete state of a controller except its keys. [`resume`] restores a controller that behaves
/// identically from then on. Takes about a millisecond.
///
/// # Errors
/// See [`CheckpointError`].
pub fn checkpoint(controller: &Controller) -> Result<Vec<u8>, CheckpointError> {
    if !controller.can_checkpoint() {
        return Err(CheckpointError::NotAtRest);
    }
    minicbor_serde::to_vec(controller).map_err(|error| CheckpointError::Unwritable(error.to_string()))
}

/// Restores a controller from a checkpoint.
///
/// # Errors
/// Fails if the checkpoint cannot be decoded, for example because another version wrote it.
pub fn resume(bytes: &[u8]) -> Result<Controller, ResumeError> {
    if !hearth_wire::is_within_nesting_limit(bytes) {
        return Err(ResumeError::TooDeep);
    }
    Ok(minicbor_serde::from_slice(bytes)?)
}

/// Returns the complete state of a controller, except its keys, as JSON for comparing two points in time.
///
/// # Errors
/// The controller is not idle or cannot be serialized; see [`CheckpointError`].
pub fn state_as_json(controller: &Controller) -> Result<serde_json::Value, CheckpointError> {
    if !controller.can_checkpoint() {
        return Err(CheckpointError::NotAtRest);
    }
    serde_json::to_value(controller).map_err(|error| CheckpointError::Unwritable(error.to_string()))
}
