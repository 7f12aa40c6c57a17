//! Any message from a holder of the key must be either decoded or rejected, and a decoded message must round-trip.

use crate::samples;
use hearth_wire::Message;

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let messages = samples::RECORDINGS.iter().flat_map(samples::messages);
    samples::distinct(messages.map(|message| minicbor::to_vec(message).expect("writes to memory")))
}

pub(crate) fn run(bytes: &[u8]) {
    if let Ok(message) = minicbor::decode::<Message>(bytes) {
        let encoded = minicbor::to_vec(&message).expect("writes to memory");
        assert!(minicbor::decode::<Message>(&encoded).is_ok_and(|decoded| decoded == message));
    }
}
