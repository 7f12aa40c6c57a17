//! Any datagram must be either decoded or rejected (R-WIRE-1). Each input is tried as it is, and with the tag of a crc key,
//! so that the fuzzer gets past authentication.

use crate::samples;
use hearth_types::LinkId;
use hearth_wire::{AuthMethod, KeyRing, NEWEST_VERSION, OLDEST_VERSION};
use std::sync::LazyLock;

const CLUSTER: &str = "home";

static KEY_RING: LazyLock<KeyRing> = LazyLock::new(|| {
    let keys = [
        (1, AuthMethod::Crc, vec![]),
        (2, AuthMethod::Sha256, b"key".to_vec()),
        (3, AuthMethod::AesSiv, b"key".to_vec()),
    ];
    KeyRing::new(CLUSTER, 1, keys).expect("all keys are valid")
});

/// Returns packets without their tags.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let messages = samples::RECORDINGS.iter().flat_map(samples::messages);
    samples::distinct(messages.zip([OLDEST_VERSION, NEWEST_VERSION].into_iter().cycle()).map(|(message, version)| {
        let mut packet = Vec::new();
        KEY_RING.seal(version, LinkId(0), &message, &mut packet).expect("the message has been sent before");
        packet.truncate(packet.len() - AuthMethod::Crc.tag_length());
        packet
    }))
}

fn with_crc_tag(packet: &[u8]) -> Vec<u8> {
    let signed = [&(CLUSTER.len() as u64).to_be_bytes(), CLUSTER.as_bytes(), packet].concat();
    [packet, &crc32fast::hash(&signed).to_be_bytes()].concat()
}

pub(crate) fn run(bytes: &[u8]) {
    for packet in [bytes, &with_crc_tag(bytes)] {
        let Ok((link, message)) = KEY_RING.open(packet) else { continue };
        let mut sealed = Vec::new();
        // Sealing may fail because Hearth's encoding can be longer than the sender's. If it succeeds, the message must
        // round-trip.
        if KEY_RING.seal(packet[4], link, &message, &mut sealed).is_ok() {
            assert!(KEY_RING.open(&sealed) == Ok((link, message)));
        }
    }
}

#[test]
fn the_seeds_pass_authentication() {
    let seeds = seeds();
    assert!(seeds.len() > 20 && seeds.iter().all(|seed| KEY_RING.open(&with_crc_tag(seed)).is_ok()));
}
