//! Any datagram must be either decoded or rejected (R-WIRE-1). The key ring includes a crc key, so that the fuzzer can
//! get past authentication.

use hearth_wire::{AuthMethod, KeyRing};
use std::sync::LazyLock;

static KEY_RING: LazyLock<KeyRing> = LazyLock::new(|| {
    let keys = [(1, AuthMethod::Crc, vec![]), (2, AuthMethod::Sha256, b"key".to_vec())];
    KeyRing::new("home", 2, keys).expect("both keys are valid")
});

pub(crate) fn run(bytes: &[u8]) {
    if let Ok((link, message)) = KEY_RING.open(bytes) {
        let mut sealed = Vec::new();
        // Sealing may fail because Hearth's encoding can be longer than the sender's. If it succeeds, the message must
        // round-trip.
        if KEY_RING.seal(bytes[4], link, &message, &mut sealed).is_ok() {
            assert!(KEY_RING.open(&sealed) == Ok((link, message)));
        }
    }
}
