//! A node in the middle of its run as bytes, and back: what a recording begins with that has lost its beginning.

use crate::former::in_parts;
use hearth_controller::Controller;

/// Why a node cannot be written down at this moment. It changes nothing, and another moment may do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoCheckpoint {
    /// Something waits to be written or said, or the epoch had more messages than are kept.
    NotAtRest,
    /// A value that cannot be written; a bug of ours.
    Unwritable(String),
}

/// Everything that a node is, keys left out: [`resume`] makes a node of it that does from there on exactly what this one
/// does. Takes about a millisecond.
///
/// # Errors
/// See [`NoCheckpoint`].
pub fn checkpoint(controller: &Controller) -> Result<Vec<u8>, NoCheckpoint> {
    if !controller.can_be_written_down() {
        return Err(NoCheckpoint::NotAtRest);
    }
    minicbor_serde::to_vec(controller).map_err(|error| NoCheckpoint::Unwritable(error.to_string()))
}

/// Makes the node that was written down.
///
/// # Errors
/// For people: what cannot be read, as when another version wrote it.
pub fn resume(bytes: &[u8]) -> Result<Controller, String> {
    if !hearth_wire::is_shallow(bytes) {
        return Err("it is nested too deeply".to_owned());
    }
    let bytes = in_parts(bytes).map_err(|error| error.to_string())?;
    minicbor_serde::from_slice(&bytes).map_err(|error| error.to_string())
}

/// Everything that a node is as JSON, for people who compare two moments; keys left out.
///
/// # Errors
/// As [`checkpoint`].
pub fn state(controller: &Controller) -> Result<serde_json::Value, NoCheckpoint> {
    if !controller.can_be_written_down() {
        return Err(NoCheckpoint::NotAtRest);
    }
    serde_json::to_value(controller).map_err(|error| NoCheckpoint::Unwritable(error.to_string()))
}
