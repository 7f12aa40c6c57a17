//! Measures the cost of an authentication method by repeatedly sealing and opening the heartbeat of an idle pair.
//!
//! Run `seal METHOD TIMES` under `valgrind --tool=callgrind`. The difference between two runs excludes the startup
//! cost.

use hearth_types::LinkId;
use hearth_wire::{AuthMethod, KeyRing};
use std::hint::black_box;

const STORED_PACKETS: &str = include_str!("../tests/stored/heartbeats.txt");

fn main() {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let method = match args.first().map(String::as_str) {
        Some("sha1") => AuthMethod::Sha1,
        Some("sha256") => AuthMethod::Sha256,
        Some("aes-siv") => AuthMethod::AesSiv,
        _ => panic!("seal sha1|sha256|aes-siv TIMES"),
    };
    let iterations: u32 = args.get(1).and_then(|arg| arg.parse().ok()).expect("a number");

    let ring =
        |method, text: &str| KeyRing::new("linux-ha", 1, [(1, method, text.as_bytes().to_vec())]).expect("a good key");
    let packet = STORED_PACKETS.lines().next().and_then(|line| line.split_once(": ")).expect("a packet").1;
    let bytes: Vec<u8> = (0..packet.len())
        .step_by(2)
        .map(|offset| u8::from_str_radix(&packet[offset..offset + 2], 16).expect("hex"))
        .collect();
    let (_, heartbeat) =
        ring(AuthMethod::Sha256, "a-key-that-only-this-lab-knows").open(&bytes).expect("the stored packet is valid");

    let ring = ring(method, "the-next-key-of-this-lab");
    let mut out = Vec::new();
    for _ in 0..iterations {
        out.clear();
        ring.seal(bytes[4], LinkId(1), &heartbeat, &mut out).expect("the heartbeat fits into a packet");
        black_box(ring.open(black_box(&out)).expect("the sealed packet is valid"));
    }
    println!("{} bytes", out.len());
}
