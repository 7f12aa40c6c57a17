//! Fuzz targets for the input that peers and files provide. No input may make one of them panic.
#![forbid(unsafe_code)]

mod channel_receive;
mod corosync_conf;
mod deploy_message;
mod frame_open;
mod importers;
mod keepalived_conf;
mod ledger_message;
mod message_decode;
mod peer_message;
mod recording;
mod request;
mod running_node;
mod samples;
mod serial_receive;
mod shared_disk;
mod state_file;

/// One fuzz target.
pub struct FuzzTarget {
    /// The name for `./run fuzz`.
    pub name: &'static str,
    /// Handles one input.
    pub run: fn(&[u8]),
    /// Returns valid inputs from which the fuzzer starts. A target that applies its input as edits to a sample has none.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

/// All targets.
pub const TARGETS: &[FuzzTarget] = &[
    FuzzTarget { name: "channel_receive", run: channel_receive::run, seeds: channel_receive::seeds },
    FuzzTarget { name: "corosync_conf", run: corosync_conf::run, seeds: corosync_conf::seeds },
    FuzzTarget { name: "deploy_message", run: deploy_message::run, seeds: deploy_message::seeds },
    FuzzTarget { name: "frame_open", run: frame_open::run, seeds: frame_open::seeds },
    FuzzTarget { name: "keepalived_conf", run: keepalived_conf::run, seeds: keepalived_conf::seeds },
    FuzzTarget { name: "ledger_message", run: ledger_message::run, seeds: ledger_message::seeds },
    FuzzTarget { name: "message_decode", run: message_decode::run, seeds: message_decode::seeds },
    FuzzTarget { name: "peer_message", run: peer_message::run, seeds: peer_message::seeds },
    FuzzTarget { name: "recording", run: recording::run, seeds: recording::seeds },
    FuzzTarget { name: "request", run: request::run, seeds: request::seeds },
    FuzzTarget { name: "running_node", run: running_node::run, seeds: Vec::new },
    FuzzTarget { name: "serial_receive", run: serial_receive::run, seeds: serial_receive::seeds },
    FuzzTarget { name: "shared_disk", run: shared_disk::run, seeds: Vec::new },
    FuzzTarget { name: "state_file", run: state_file::run, seeds: Vec::new },
];

/// Applies edits to `data`. Each edit has three bytes: a two-byte position and the new value. The values 0xfd to 0xff
/// insert a maximal CBOR or JSON number instead, because changing a single byte cannot produce one.
fn apply_byte_edits(data: &mut Vec<u8>, edits: &[u8]) {
    for &[high, low, value] in edits.as_chunks().0 {
        let Some(at) = usize::from(u16::from_be_bytes([high, low])).checked_rem(data.len()) else { return };
        let replacement: &[u8] = match value {
            0xff => b"\x1b\xff\xff\xff\xff\xff\xff\xff\xff",
            0xfe => b"\x1a\xff\xff\xff\xff",
            0xfd => b"18446744073709551615",
            _ => &[value],
        };
        data.splice(at..=at, replacement.iter().copied());
    }
}

/// Runs every fuzz target briefly in the ordinary test suite, so that a broken target is noticed without running the
/// fuzzer.
#[test]
fn every_target_survives_edited_seeds_and_short_inputs() {
    for target in TARGETS {
        let (mut rng, seeds) = (hearth_sim::Rng::new(1, target.name), (target.seeds)());
        for round in 0..300 {
            let mut input: Vec<u8> = (0..3 * (round % 4)).map(|_| rng.below(256) as u8).collect();
            if !seeds.is_empty() {
                let edits = std::mem::replace(&mut input, rng.pick(&seeds).clone());
                apply_byte_edits(&mut input, &edits);
            }
            (target.run)(&input);
        }
    }
}
