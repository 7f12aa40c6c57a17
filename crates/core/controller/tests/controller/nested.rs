//! Checks that peer messages can be decoded on a thread with a small stack.

use hearth_controller::Controller;

/// The stack size of the daemon's heartbeat thread.
const HEARTBEAT_STACK_BYTES: usize = 512 << 10;

/// Returns the CBOR encoding of a message that is wrapped in `times` levels of `Relay`.
fn nested_relay_message(times: usize) -> Vec<u8> {
    let text = |text: &str| [vec![0x60 + text.len() as u8], text.as_bytes().to_vec()].concat();
    let level = [vec![0xa1], text("Relay"), vec![0xa2], text("origin"), text("a"), text("message")].concat();
    [level.repeat(times), text("WantsToLeave")].concat()
}

#[test]
fn deeply_nested_message_is_rejected_without_a_stack_overflow() {
    let thread = std::thread::Builder::new().stack_size(HEARTBEAT_STACK_BYTES);
    let decoded =
        thread.spawn(|| [0, 1, 30_000].map(|times| Controller::is_valid_peer_message(&nested_relay_message(times))));
    let decoded = decoded.and_then(|thread| thread.join().map_err(|_| std::io::Error::other("the thread panicked")));
    assert_eq!(decoded.expect("the decoding thread finishes"), [true, true, false]);
}
