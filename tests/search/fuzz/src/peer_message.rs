//! Any payload from a peer's channel must be either decoded or rejected by the daemon's decoder.

use hearth_controller::Controller;

pub(crate) fn run(bytes: &[u8]) {
    let _ = Controller::is_valid_peer_message(bytes);
}
