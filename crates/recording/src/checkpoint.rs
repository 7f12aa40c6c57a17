//! Serializes and restores a running controller. A recording whose start has been rotated away begins with such a
//! checkpoint.

use crate::legacy::upgrade_checkpoint;
use hearth_controller::Controller;

/// The reason why a checkpoint cannot be taken now. The controller is unaffected, and a later attempt may succeed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CheckpointError {
    /// Writes or messages are pending, or the epoch has had more messages than are retained.
    NotAtRest,
    /// A value cannot be serialized, which is a bug.
    Unwritable(String),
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
/// A message for the operator if the checkpoint cannot be decoded, for example because another version wrote it.
pub fn resume(bytes: &[u8]) -> Result<Controller, String> {
    if !hearth_wire::is_shallow(bytes) {
        return Err("it is nested too deeply".to_owned());
    }
    let bytes = upgrade_checkpoint(bytes).map_err(|error| error.to_string())?;
    minicbor_serde::from_slice(&bytes).map_err(|error| error.to_string())
}

/// Returns the complete state of a controller, except its keys, as JSON for comparing two points in time.
///
/// # Errors
/// The same as for [`checkpoint`].
pub fn state_as_json(controller: &Controller) -> Result<serde_json::Value, CheckpointError> {
    if !controller.can_checkpoint() {
        return Err(CheckpointError::NotAtRest);
    }
    serde_json::to_value(controller).map_err(|error| CheckpointError::Unwritable(error.to_string()))
}
