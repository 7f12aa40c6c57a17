//! What a key costs: seals and opens a heartbeat of an idle pair so many times, for `valgrind --tool=callgrind` to count.
//!
//! `seal METHOD TIMES`; the difference of two runs is free of what the start takes.

use hearth_types::LinkId;
use hearth_wire::{KeyRing, Method};
use std::hint::black_box;

const STORED: &str = include_str!("../../../tests/cargo/stored/heartbeats.txt");

fn main() {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let method = match words.first().map(String::as_str) {
        Some("sha1") => Method::Sha1,
        Some("sha256") => Method::Sha256,
        Some("aes-siv") => Method::AesSiv,
        _ => panic!("seal sha1|sha256|aes-siv TIMES"),
    };
    let times: u32 = words.get(1).and_then(|word| word.parse().ok()).expect("a number");
    let ring =
        |method, text: &str| KeyRing::new("linux-ha", 1, [(1, method, text.as_bytes().to_vec())]).expect("a good key");
    let packet = STORED.lines().next().and_then(|line| line.split_once(": ")).expect("a packet").1;
    let bytes: Vec<u8> =
        (0..packet.len()).step_by(2).map(|at| u8::from_str_radix(&packet[at..at + 2], 16).expect("hex")).collect();
    let (_, heartbeat) = ring(Method::Sha256, "a-key-that-only-this-lab-knows").open(&bytes).expect("it was sent once");
    let ring = ring(method, "the-next-key-of-this-lab");
    let mut out = Vec::new();
    for _ in 0..times {
        out.clear();
        ring.seal(bytes[4], LinkId(1), &heartbeat, &mut out).expect("it fits");
        black_box(ring.open(black_box(&out)).expect("it is ours"));
    }
    println!("{} bytes", out.len());
}
