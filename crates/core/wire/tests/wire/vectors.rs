//! Test vectors: packets and serial streams with their expected results, stored in `crates/core/wire/tests/vectors/*.txt`.
//!
//! A line of `packets.txt` is `name: verdict: hex`, and a line of `serial.txt` is `name: packet lengths: hex`.
//! `UPDATE_GOLDEN=1` regenerates the files. Any change in them is a change of the wire format.

use crate::samples::{sample_heartbeat, sample_heartbeat_v2, sample_segment, test_key_ring};
use hearth_types::LinkId;
use hearth_wire::{
    AuthMethod, HEADER_LENGTH, KeyRing, MAX_HEARTBEAT_PACKET, Message, Segment, SequenceWindow, SerialReceiver,
    SerialSender, claimed_sender,
};
use std::fmt::Write;
use std::path::PathBuf;

const AUTH_METHODS: [(u8, &str); 5] = [(1, "sha256"), (2, "sha1"), (3, "md5"), (4, "crc"), (5, "aes-siv")];

fn sealed_packet(ring: &KeyRing, message: &Message) -> Vec<u8> {
    sealed_in_version(1, ring, message)
}

fn sealed_in_version(version: u8, ring: &KeyRing, message: &Message) -> Vec<u8> {
    let mut out = vec![];
    ring.seal(version, LinkId(1), message, &mut out).expect("fits");
    out
}

/// Returns a packet with an arbitrary payload, tagged with the CRC method.
fn packet_with_payload(payload: &[u8]) -> Vec<u8> {
    versioned_packet_with_payload(1, payload)
}

fn versioned_packet_with_payload(version: u8, payload: &[u8]) -> Vec<u8> {
    let ring = test_key_ring("home", 4);
    let mut packet = sealed_in_version(version, &ring, &sample_segment(0))[..HEADER_LENGTH].to_vec();
    packet.extend_from_slice(payload);
    let mut signed = (4u64).to_be_bytes().to_vec();
    signed.extend_from_slice(b"home");
    signed.extend_from_slice(&packet);
    packet.extend_from_slice(&crc32(&signed).to_be_bytes());
    packet
}

/// Computes CRC-32 by bitwise long division, independently of the product's implementation.
fn crc32(bytes: &[u8]) -> u32 {
    let mut remainder = u32::MAX;
    for bit in bytes.iter().flat_map(|byte| (0..8).map(move |shift| u32::from(byte >> shift & 1))) {
        let carry = (remainder & 1) ^ bit;
        remainder = (remainder >> 1) ^ (carry * 0xEDB8_8320);
    }
    !remainder
}

fn replace_byte(mut packet: Vec<u8>, offset: usize, byte: u8) -> Vec<u8> {
    packet[offset] = byte;
    packet
}

/// Returns the payload of a version 2 heartbeat, with the start and end offsets of its name table.
fn v2_payload() -> (Vec<u8>, usize, usize) {
    let packet = sealed_in_version(2, &test_key_ring("home", 4), &Message::Heartbeat(sample_heartbeat_v2().into()));
    let payload = packet[HEADER_LENGTH..packet.len() - 4].to_vec();
    let last = payload.windows(9).position(|text| text == b"node-beta").expect("in the table");
    // The layout is [0, [[names], ...]], so the table starts after five bytes of CBOR headers.
    (payload, 5, last + 9)
}

/// Returns a payload whose name table lacks its second entry, the name of the peer.
fn payload_with_missing_name() -> Vec<u8> {
    let (payload, offset, end) = v2_payload();
    [&payload[..offset], &[0x81, 0x6A], b"node-alpha", &payload[end..]].concat()
}

fn payload_without_names() -> Vec<u8> {
    let (payload, offset, end) = v2_payload();
    [&payload[..offset], &[0x80], &payload[end..]].concat()
}

fn packet_vectors() -> Vec<(String, Vec<u8>)> {
    let home = test_key_ring("home", 1);
    let message = Message::Heartbeat(sample_heartbeat().into());
    let newer = Message::Heartbeat(sample_heartbeat_v2().into());
    let good = sealed_packet(&home, &message);
    let wrong = KeyRing::new("home", 1, [(1, AuthMethod::Sha256, b"another text".to_vec())]).expect("good");
    let unlisted = KeyRing::new("home", 77, [(77, AuthMethod::Sha256, b"x".to_vec())]).expect("good");

    let mut list: Vec<(String, Vec<u8>)> = AUTH_METHODS
        .iter()
        .map(|(key, method)| {
            (format!("heartbeat signed with {method}"), sealed_packet(&test_key_ring("home", *key), &message))
        })
        .collect();

    let mut trailing = minicbor::to_vec(&message).expect("encodes");
    trailing.push(0);

    let mut granting = sample_heartbeat_v2();
    granting.peers[0].granted_deadtime_ms = Some(20_000);
    let (node, generation) = (granting.from.clone(), hearth_types::MembershipGeneration(2));
    let revoked = vec![hearth_wire::Revocation { node, generation, age_us: 7, granted_deadtime_ms: Some(20_000) }];
    granting.quorum_report = Some(hearth_wire::QuorumReport { revoked, ..Default::default() });
    list.push((
        "heartbeat that grants another deadtime".into(),
        sealed_in_version(2, &home, &Message::Heartbeat(granting.into())),
    ));

    let cases = [
        ("segment", sealed_packet(&home, &sample_segment(20))),
        ("empty", vec![]),
        // A netstring whose payload does not start with "(" used to crash the master process of Linux-HA Heartbeat.
        ("netstring of 16 bytes", b"###\n1:xx,\n%%%\n1:".to_vec()),
        ("netstring of a huge length", b"###\n4294967295:(0)t=status,\n%%%\n".to_vec()),
        ("classic message of Heartbeat", b">>>\nt=status\nst=active\nauth=1 00\n<<<\n".to_vec()),
        ("magic alone", good[..4].to_vec()),
        ("header alone", good[..HEADER_LENGTH].to_vec()),
        ("tag alone", [&good[..HEADER_LENGTH], &good[good.len() - 31..]].concat()),
        ("cut by one byte", good[..good.len() - 1].to_vec()),
        ("longer by one byte", [&good[..], &[0]].concat()),
        ("too long", [&good[..], &vec![0; MAX_HEARTBEAT_PACKET]].concat()),
        ("wire version 0", replace_byte(good.clone(), 4, 0)),
        ("wire version 7", replace_byte(good.clone(), 4, 7)),
        ("wire version changed", replace_byte(good.clone(), 4, 2)),
        ("link changed", replace_byte(good.clone(), 6, 0)),
        ("key index changed", replace_byte(good.clone(), 5, 2)),
        ("wrong key text", sealed_packet(&wrong, &message)),
        ("unlisted key", sealed_packet(&unlisted, &message)),
        ("another cluster", sealed_packet(&test_key_ring("away", 1), &message)),
        ("no content", packet_with_payload(&[])),
        ("unknown message", packet_with_payload(&[0x82, 0x18, 0x63, 0x80])),
        ("array of 2^64-1 elements", packet_with_payload(&[&[0x9B][..], &[0xFF; 8]].concat())),
        (
            "segment of 2^63 bytes",
            packet_with_payload(&[0x82, 1, 0x81, 0x8B, 0x7B, 0x7F, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF]),
        ),
        ("nested 1000 deep", packet_with_payload(&[0x81; 1000])),
        ("content behind the message", packet_with_payload(&trailing)),
        ("heartbeat that says the version in use, in version 1", sealed_packet(&home, &newer)),
        ("heartbeat in version 2", sealed_in_version(2, &home, &newer)),
        ("encrypted segment", sealed_packet(&home, &encrypted_segment(1))),
        ("segment in version 2", sealed_in_version(2, &home, &sample_segment(20))),
        (
            "heartbeat of version 1 in version 2",
            versioned_packet_with_payload(2, &minicbor::to_vec(&message).expect("encodes")),
        ),
        ("name beyond the table in version 2", versioned_packet_with_payload(2, &payload_with_missing_name())),
        ("no names in version 2", versioned_packet_with_payload(2, &payload_without_names())),
    ];
    list.extend(cases.into_iter().map(|(name, bytes)| (name.to_string(), bytes)));
    list
}

/// Harm: an eavesdropper learns the names of nodes and services, or moves services with a forged packet.
#[test]
fn r_wire_2_an_encrypted_packet_hides_names_and_detects_tampering() {
    let home = test_key_ring("home", 5);
    let message = Message::Heartbeat(sample_heartbeat_v2().into());
    let packet = sealed_in_version(2, &home, &message);
    assert_eq!(home.open(&packet), Ok((LinkId(1), message.clone())));
    assert!(!packet.windows(9).any(|text| text == b"node-beta"), "a name can be read");
    assert!(
        sealed_in_version(2, &test_key_ring("home", 1), &message).windows(9).any(|text| text == b"node-beta"),
        "the sample has no name"
    );

    for offset in HEADER_LENGTH..packet.len() {
        assert!(
            home.open(&replace_byte(packet.clone(), offset, packet[offset] ^ 1)).is_err(),
            "byte {offset} was changed"
        );
    }
    assert!(home.open(&replace_byte(packet.clone(), 6, 0)).is_err(), "the link was changed");

    // R-MEM-6: a node with a different key can still tell which of its known peers is alive.
    assert_eq!(claimed_sender(&packet, &["node-alpha".into(), "node-beta".into()]), Some(message.sender().clone()));
    assert_eq!(claimed_sender(&packet, &["node-beta".into()]), None);
    assert!(test_key_ring("away", 5).open(&packet).is_err());
}

fn encrypted_segment(number: u64) -> Message {
    let Message::Segment(segment) = sample_segment(0) else { unreachable!() };
    let bytes = b"password=walnut".to_vec();
    Message::Segment(Segment { bytes, number, is_encrypted: Some(true), ..Segment::clone(&segment) }.into())
}

/// Harm: a client on the service network reads the parameters of the resources.
#[test]
fn r_wire_2_every_secret_key_hides_the_data_of_a_segment() {
    for (key, method) in AUTH_METHODS {
        let (ring, message) = (test_key_ring("home", key), encrypted_segment(1));
        let packet = sealed_packet(&ring, &message);
        assert_eq!(test_key_ring("home", 1).open(&packet), Ok((LinkId(1), message)), "{method}");
        assert_eq!(packet.windows(6).any(|text| text == b"walnut"), method == "crc", "{method}");
    }

    let data = |number| {
        let packet = sealed_packet(&test_key_ring("home", 1), &encrypted_segment(number));
        let Ok(Message::Segment(segment)) = minicbor::decode(&packet[HEADER_LENGTH..]) else { unreachable!() };
        segment.bytes.clone()
    };
    assert_ne!(data(1), data(2), "an eavesdropper can tell that a fragment was repeated");
}

/// Harm: during a rolling upgrade, nodes cannot read each other's heartbeats. Every release must decode the packets of
/// all earlier ones.
#[test]
fn r_wire_6_heartbeats_of_earlier_releases_are_decoded() {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/stored/heartbeats.txt");
    let secrets = ["a-key-that-only-this-lab-knows", "the-next-key-of-this-lab"].map(|text| text.as_bytes().to_vec());
    let keys = [1, 2].into_iter().zip([AuthMethod::Sha256, AuthMethod::AesSiv]).zip(secrets);
    let ring = KeyRing::new("linux-ha", 1, keys.map(|((index, method), text)| (index, method, text))).expect("good");
    let stored = std::fs::read_to_string(path).expect("the file is in the repository");

    for line in stored.lines() {
        let (name, packet) = line.split_once(": ").expect("a name and a packet");
        let (_, message) = ring.open(&unhex(packet)).unwrap_or_else(|error| panic!("{name}: {error}"));
        let Message::Heartbeat(received) = message else { panic!("{name}: {message:?}") };
        let peer = &received.peers[0];
        assert!(received.from.as_str().starts_with('h') && peer.node.as_str().starts_with('h'), "{name}: {received:?}");
        assert_eq!((received.deadtime_ms, peer.acknowledged.is_some()), (1000, true), "{name}: {received:?}");
    }
    assert_eq!(stored.lines().count(), 2);
}

fn serial_vectors() -> Vec<(String, Vec<u8>)> {
    let packet = sealed_packet(&test_key_ring("home", 1), &Message::Heartbeat(sample_heartbeat().into()));
    let frames = |packet: &[u8]| {
        let mut sender = SerialSender::new();
        sender.push_heartbeat(packet.to_vec());
        std::iter::from_fn(|| sender.next_frame()).collect::<Vec<_>>()
    };
    let all_frames = frames(&packet);
    let list = [
        ("heartbeat", all_frames.concat()),
        ("garbage before it", [&b"login: \xFF\x01\x02"[..], &all_frames.concat()].concat()),
        ("first frame lost", all_frames[1..].concat()),
        (
            "middle frame lost, then whole",
            [all_frames[..1].concat(), all_frames[2..].concat(), all_frames.concat()].concat(),
        ),
        ("a kilobyte without zero", vec![0x41; 1024]),
        ("zeros", vec![0; 64]),
        ("length beyond the frame", vec![0, 0xFE, 1, 2, 3, 0]),
        ("head alone", vec![0, 2, 0x40, 0]),
        ("empty packet", frames(&[]).concat()),
    ];
    list.into_iter().map(|(name, bytes)| (name.to_string(), bytes)).collect()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}

fn unhex(text: &str) -> Vec<u8> {
    (0..text.len()).step_by(2).map(|offset| u8::from_str_radix(&text[offset..offset + 2], 16).expect("hex")).collect()
}

fn compare_with_golden(file: &str, generated: &[(String, Vec<u8>)], verdict: impl Fn(&[u8]) -> String) {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/vectors").join(file);
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        let text: String =
            generated.iter().map(|(name, bytes)| format!("{name}: {}: {}\n", verdict(bytes), hex(bytes))).collect();
        std::fs::write(&path, text).expect("the directory exists");
    }

    let stored = std::fs::read_to_string(&path).expect("made by UPDATE_GOLDEN=1");
    let mut names = vec![];
    for line in stored.lines() {
        let [name, expected, bytes] = line.split(": ").collect::<Vec<_>>()[..] else {
            let name = line.trim_end_matches(": ").split(": ").next().unwrap_or(line);
            panic!("{file}: `{name}` is not `name: verdict: hex`");
        };
        assert_eq!(verdict(&unhex(bytes)), expected, "{file}: {name}");
        names.push((name.to_string(), unhex(bytes)));
    }
    assert!(names == generated, "{file} is not what this code writes; if that is meant, run with UPDATE_GOLDEN=1");
}

/// Each stored packet is accepted or rejected as the golden file records. This covers framing, authentication, key
/// selection, the cluster name and wire versions (R-WIRE-1, 2, 3, 5, 6).
#[test]
fn packets_match_their_golden_verdicts() {
    let home = test_key_ring("home", 1);
    compare_with_golden("packets.txt", &packet_vectors(), |bytes| match home.open(bytes) {
        Ok((_, Message::Heartbeat(_))) => "heartbeat".into(),
        Ok((_, Message::Segment(_))) => "segment".into(),
        Err(error) => error.kind().name().into(),
    });
}

/// Each stored serial byte stream yields the packets that the golden file records (R-WIRE-8).
#[test]
fn serial_streams_match_their_golden_packets() {
    compare_with_golden("serial.txt", &serial_vectors(), |bytes| {
        let lengths =
            SerialReceiver::new().push(bytes).iter().map(|packet| packet.len().to_string()).collect::<Vec<_>>();
        format!("[{}]", lengths.join(" "))
    });
}

/// R-WIRE-4: a replayed packet is still authentic, but only the first copy is fresh.
#[test]
fn replayed_packet_authenticates_but_fails_the_replay_check() {
    let home = test_key_ring("home", 1);
    let packet = sealed_packet(&home, &Message::Heartbeat(sample_heartbeat().into()));
    let mut window = SequenceWindow::new();
    let fresh: Vec<bool> = (0..2)
        .map(|_| match home.open(&packet) {
            Ok((_, Message::Heartbeat(received))) => window.accept(received.sequence),
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(fresh, [true, false]);
}
