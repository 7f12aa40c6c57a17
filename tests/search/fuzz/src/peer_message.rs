//! Any payload from a peer's channel must be either decoded or rejected by the daemon's decoder.

use crate::samples;
use hearth_controller::Controller;

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    samples::distinct(samples::payloads().filter(|payload| Controller::is_valid_peer_message(payload)))
}

pub(crate) fn run(bytes: &[u8]) {
    let _ = Controller::is_valid_peer_message(bytes);
}
