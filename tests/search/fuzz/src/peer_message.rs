//! What came over the channel of a peer: decoded as the daemon does it, or refused.

use hearth_controller::Controller;

pub(crate) fn run(bytes: &[u8]) {
    let _ = Controller::understands(bytes);
}
