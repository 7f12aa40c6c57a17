//! Tests every decoder with round trips, damaged input and arbitrary bytes.

use crate::samples::{sample_heartbeat, sample_heartbeat_v2, sample_segment, test_key_ring};
use core::time::Duration;
use hearth_types::LinkId;
use hearth_wire::*;
use proptest::prelude::*;
use std::sync::Arc;

fn sealed_packet(signing: u8, message: &Message) -> Vec<u8> {
    let mut out = vec![];
    test_key_ring("home", signing).seal(NEWEST_VERSION, LinkId(1), message, &mut out).expect("fits");
    out
}

/// A heartbeat of a pair is shorter than 250 bytes, and a full fragment fits into one packet.
#[test]
fn encoded_sizes_stay_within_their_limits() {
    let small = minicbor::to_vec(Message::Heartbeat(sample_heartbeat().into())).expect("encodes").len();
    println!(
        "heartbeat of two nodes: {small} bytes, sealed {}",
        sealed_packet(1, &Message::Heartbeat(sample_heartbeat().into())).len()
    );
    assert!(small < 250, "{small}");
    assert!(sealed_packet(1, &sample_segment(MAX_FRAGMENT)).len() <= MAX_PACKET);
    let oversize = test_key_ring("home", 1).seal(NEWEST_VERSION, LinkId(0), &sample_segment(MAX_PAYLOAD), &mut vec![]);
    assert!(oversize.is_err_and(|error| error.length > MAX_PAYLOAD));
}

/// With 96 nodes and names of the maximum length, a heartbeat that reports on all peers fits into a packet in both
/// versions.
#[test]
fn heartbeat_of_the_largest_cluster_fits_in_a_packet() {
    let name = |node: u8| hearth_types::NodeName::new(&format!("{}{node:02}", "n".repeat(62)));
    let mut large_heartbeat = sample_heartbeat_v2();
    let report =
        PeerReport { acknowledged: Some(hearth_types::MessageNumber(u64::MAX)), ..large_heartbeat.peers[0].clone() };
    large_heartbeat.peers = (0..95).map(|node| PeerReport { node: name(node), ..report.clone() }).collect();
    large_heartbeat.voters = (0..7).map(name).collect();
    large_heartbeat.quorum_report =
        Some(QuorumReport { never_seen: (0..95).map(name).collect(), ..QuorumReport::default() });
    let message = Message::Heartbeat(large_heartbeat.into());

    for version in [1, 2] {
        let (mut packet, ring) = (vec![], test_key_ring("home", 1));
        ring.seal(version, LinkId(1), &message, &mut packet).expect("fits");
        println!("a heartbeat of 96 nodes: {} bytes in version {version}", packet.len());
        assert_eq!(ring.open(&packet), Ok((LinkId(1), message.clone())));
    }
}

/// R-WIRE-6: both versions carry the same heartbeat, and version 2 is shorter because it does not repeat names.
#[test]
fn version_2_encodes_the_same_heartbeat_in_fewer_bytes() {
    let message = Message::Heartbeat(sample_heartbeat_v2().into());
    let ring = test_key_ring("home", 1);
    let sizes = [1, 2].map(|version| {
        let mut packet = vec![];
        ring.seal(version, LinkId(1), &message, &mut packet).expect("fits");
        assert_eq!(packet[4], version);
        assert_eq!(ring.open(&packet), Ok((LinkId(1), message.clone())));
        packet.len()
    });
    println!("a heartbeat of two nodes: {sizes:?} bytes");
    assert!(sizes[1] + 40 < sizes[0], "{sizes:?}");
}

/// R-WIRE-6: release 0.4.0 sends packets of version 1 while it has no cluster state.
#[test]
fn a_key_ring_opens_version_1_and_rejects_newer_packets_with_a_remedy() {
    let (message, key_ring) = (Message::Heartbeat(sample_heartbeat_v2().into()), test_key_ring("home", 1));
    let mut packet = vec![];
    key_ring.seal(1, LinkId(1), &message, &mut packet).expect("fits");
    assert_eq!((packet[4], key_ring.open(&packet)), (1, Ok((LinkId(1), message))));

    packet[4] = NEWEST_VERSION + 1;
    let error = key_ring.open(&packet).expect_err("the version is not supported");
    assert_eq!(error, PacketError::Version { found: NEWEST_VERSION + 1 });
    assert!(error.to_string().ends_with(&format!("(supported: 1 to {NEWEST_VERSION}); upgrade this node")), "{error}");
}

/// R-WIRE-3: the receiver verifies with the key that the packet names, regardless of its own signing key.
#[test]
fn each_listed_key_is_accepted() {
    for signing in 1..=4 {
        let packet = sealed_packet(signing, &Message::Heartbeat(sample_heartbeat().into()));
        assert_eq!(
            test_key_ring("home", 1).open(&packet),
            Ok((LinkId(1), Message::Heartbeat(sample_heartbeat().into())))
        );
    }
    let other_ring = KeyRing::new("home", 9, [(9, AuthMethod::Sha256, vec![1])]).expect("good");
    assert_eq!(other_ring.open(&sealed_packet(1, &sample_segment(1))), Err(PacketError::UnknownKey(1)));
    assert_eq!(KeyRing::new("home", 9, []).err(), Some(KeyRingError::NoSigningKey(9)));
}

/// R-WIRE-5: a cluster that shares the network and the key by mistake is recognised by its name. R-WIRE-2: the tag
/// covers the name even if the checksum in the header is forged.
#[test]
fn the_tag_covers_the_cluster_name() {
    let mut packet = sealed_packet(1, &sample_segment(1));
    assert_eq!(test_key_ring("other", 1).open(&packet), Err(PacketError::OtherCluster));
    let mut theirs = vec![];
    test_key_ring("other", 1).seal(NEWEST_VERSION, LinkId(1), &sample_segment(1), &mut theirs).expect("fits");
    packet[..HEADER_LENGTH].copy_from_slice(&theirs[..HEADER_LENGTH]);
    assert_eq!(test_key_ring("other", 1).open(&packet), Err(PacketError::BadTag(1)));
}

/// R-WIRE-1: a packet with any flipped bit is rejected, with every method.
#[test]
fn any_flipped_bit_is_refused() {
    for signing in 1..=4 {
        let packet = sealed_packet(signing, &Message::Heartbeat(sample_heartbeat().into()));
        for bit in 0..packet.len() * 8 {
            let mut damaged = packet.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(test_key_ring("home", 1).open(&damaged).is_err(), "bit {bit} under key {signing}");
        }
        for end in 0..packet.len() {
            assert!(test_key_ring("home", 1).open(&packet[..end]).is_err());
        }
    }
}

/// R-WIRE-6: an unknown field is skipped, and a field that an older sender lacks gets its default.
#[test]
fn segments_from_newer_and_older_releases_are_decoded() {
    let Message::Segment(expected) = sample_segment(3) else { unreachable!() };
    let mut expected = Arc::unwrap_or_clone(expected);
    let encoded = minicbor::to_vec(&expected).expect("encodes");
    // Fields are encoded as an array. Extend its 12 elements to 15, including a nested unknown value.
    assert_eq!(encoded[0], 0x80 + 12);
    let mut newer = encoded.clone();
    newer[0] = 0x80 + 15;
    newer.extend([0xF6, 0xA1, 0x01, 0x82, 0x61, b'x', 0xF6, 0x05]);
    assert_eq!(minicbor::decode::<Segment>(&newer).expect("skips"), expected);

    // An older sender lacks `to_session` (9 bytes), `wants_response` (1 byte) and `write_counter` (9 bytes).
    let mut older = encoded[..encoded.len() - 19].to_vec();
    older[0] = 0x80 + 9;
    expected.to_session = None;
    expected.wants_response = false;
    expected.write_counter = None;
    assert_eq!(minicbor::decode::<Segment>(&older).expect("defaults"), expected);
}

/// A heartbeat with fields that only a newer daemon knows is decoded.
#[test]
fn heartbeat_with_unknown_fields_is_decoded() {
    // Set every field, including the last one, which a pair omits.
    let driver = "x".repeat(hearth_wire::MAX_DRIVER_NAME_LEN);
    let watchdog = Some(hearth_wire::Watchdog { driver, timeout_ms: 10_000, nowayout: false });
    let unlisted_nodes = Some(vec!["node-gamma".into()]);
    let tiebreaker = Some(hearth_wire::Tiebreaker::Disk);
    let full = Heartbeat {
        quorum_report: Some(QuorumReport::default()),
        watchdog,
        unlisted_nodes,
        tiebreaker,
        fence_targets: Some(vec!["node-beta".into()]),
        ..sample_heartbeat_v2()
    };
    let bytes = minicbor::to_vec(&full).expect("encodes");

    let mut decoder = minicbor::Decoder::new(&bytes);
    let fields = decoder.array().expect("an array").expect("of known length");
    let mut newer = vec![];
    minicbor::Encoder::new(&mut newer).array(fields + 2).expect("writes to memory");
    newer.extend_from_slice(&bytes[decoder.position()..]);
    newer.extend([0x80, 0x18, 0xFF]);
    assert_eq!(minicbor::decode::<Heartbeat>(&newer).expect("skips"), full);
}

/// R-WIRE-8: a heartbeat waits for one frame of a large packet, not for the whole packet.
#[test]
fn heartbeat_overtakes_large_packet_on_serial_line() {
    let mut sender = SerialSender::new();
    let mut receiver = SerialReceiver::new();
    let (large, small) = (vec![7; MAX_PACKET], vec![0; 250]);
    assert!(sender.push_bulk(1, large.clone()));
    let mut received = receiver.push(&sender.next_frame().expect("a frame"));

    assert!(sender.push_heartbeat(small.clone()));
    let mut frames = 0;
    while received.is_empty() {
        received = receiver.push(&sender.next_frame().expect("a frame"));
        frames += 1;
    }
    assert_eq!((received, frames), (vec![small], 5));

    let remaining: Vec<_> =
        std::iter::from_fn(|| sender.next_frame()).flat_map(|frame| receiver.push(&frame)).collect();
    assert_eq!(remaining, [large]);
    assert!(sender.is_empty());
    assert_eq!(serial_transmission_time(960, 9600), Duration::from_secs(1));
}

/// Both queues are bounded: the oldest heartbeats and the newest bulk packets are dropped.
#[test]
fn serial_queues_are_bounded() {
    let mut sender = SerialSender::new();
    let fits = (0u8..100).take_while(|number| sender.push_bulk(u64::from(*number), vec![1; 1000])).count();
    assert_eq!(fits, 16);
    for number in 0..10u8 {
        sender.push_heartbeat(vec![number; 4]);
    }
    let mut receiver = SerialReceiver::new();
    let received = receiver.push(&sender.next_frame().expect("waits"));
    assert_eq!(received, [vec![9; 4]]);
}

/// Two nodes that discover each other over a serial line answer each heartbeat with another at once. Other packets must
/// still get through (R-WIRE-8).
#[test]
fn continuous_heartbeats_do_not_starve_other_packets() {
    let (mut sender, mut receiver) = (SerialSender::new(), SerialReceiver::new());
    let large = vec![7; MAX_PACKET];
    assert!(sender.push_bulk(1, large.clone()));
    let mut received = Vec::new();
    let mut frames_sent = 0;
    while !received.contains(&large) {
        sender.push_heartbeat(vec![0; 250]);
        received.extend(receiver.push(&sender.next_frame().expect("a frame")));
        frames_sent += 1;
        assert!(frames_sent < 100, "the packet does not get through");
    }

    // Every second frame belongs to the large packet, and all heartbeats arrive complete.
    let packet_frames = MAX_PACKET.div_ceil(MAX_FRAME_DATA_LEN);
    assert!((2 * packet_frames..=2 * packet_frames + 5).contains(&frames_sent), "{frames_sent} frames");
    assert_eq!(received.len() - 1, (frames_sent - packet_frames) / 5);
}

/// A retransmission replaces its queued original, because the serial line would otherwise fill up with duplicates
/// (R-WIRE-8). A packet whose transmission has begun is not replaced.
#[test]
fn a_retransmission_replaces_its_queued_original() {
    let (mut sender, mut receiver) = (SerialSender::new(), SerialReceiver::new());
    assert!(sender.push_bulk(1, vec![1; 100]));
    let first_frame = sender.next_frame().expect("a frame");
    for copy in 0..100 {
        assert!(sender.push_bulk(1, vec![2; 100]) && sender.push_bulk(2, vec![copy; 1000]));
    }

    let mut received = receiver.push(&first_frame);
    received.extend(std::iter::from_fn(|| sender.next_frame()).flat_map(|frame| receiver.push(&frame)));
    assert_eq!(received, [vec![1; 100], vec![2; 100], vec![99; 1000]]);
    let fits = (0u8..100).take_while(|number| sender.push_bulk(u64::from(*number), vec![1; 1000])).count();
    assert_eq!(fits, 16);
}

/// A segment replaces only an earlier copy of itself, never a different segment.
#[test]
fn only_copies_of_a_segment_share_its_dedup_key() {
    let Message::Segment(original) = sample_segment(1) else { panic!("the sample is not a segment") };
    let original = Arc::unwrap_or_clone(original);
    let duplicate = Segment { acknowledged: original.acknowledged - 1, ..original.clone() };
    assert_eq!(original.dedup_key(), duplicate.dedup_key());
    let others = [
        Segment { number: original.number - 1, ..original.clone() },
        Segment { session: original.session - 1, ..original.clone() },
        Segment { wants_response: !original.wants_response, ..original.clone() },
        Segment { to: "elsewhere".into(), ..original.clone() },
    ];
    assert!(others.iter().all(|other| other.dedup_key() != original.dedup_key()));
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn arbitrary_bytes_are_refused(mut bytes in prop::collection::vec(any::<u8>(), 0..1500), has_magic in any::<bool>()) {
        if has_magic && bytes.len() > 4 {
            bytes[..4].copy_from_slice(&MAGIC);
        }
        prop_assert!(test_key_ring("home", 1).open(&bytes).is_err());
        let _ = minicbor::decode::<Message>(&bytes);
    }

    /// Only a holder of the key can reach the decoder after authentication, but damaged input must not crash it either.
    #[test]
    fn a_damaged_message_causes_no_panic(position in any::<prop::sample::Index>(), byte in any::<u8>(), cut in any::<prop::sample::Index>()) {
        for message in [Message::Heartbeat(sample_heartbeat().into()), sample_segment(20)] {
            let mut bytes = minicbor::to_vec(&message).expect("encodes");
            let offset = position.index(bytes.len());
            bytes[offset] = byte;
            let _ = minicbor::decode::<Message>(&bytes);
            bytes.truncate(cut.index(bytes.len()));
            let _ = minicbor::decode::<Message>(&bytes);
        }
    }

    #[test]
    fn replay_window_accepts_each_number_once(numbers in prop::collection::vec(0..600u64, 1..900)) {
        let mut window = SequenceWindow::new();
        let mut seen = std::collections::BTreeSet::new();
        for number in numbers {
            let newest = seen.last().copied().unwrap_or(0);
            let expected = number + WINDOW_BITS > newest && !seen.contains(&number);
            prop_assert_eq!(window.accept(number), expected);
            if expected {
                seen.insert(number);
            }
        }
    }

    #[test]
    fn replay_window_handles_large_jumps(numbers in prop::collection::vec(any::<u64>(), 1..50)) {
        let mut window = SequenceWindow::new();
        for number in numbers {
            window.accept(number);
            prop_assert!(!window.accept(number));
        }
    }

    /// R-WIRE-8: after any garbage, the next packet arrives intact, however the line splits its bytes.
    #[test]
    fn serial_receiver_resynchronises_after_garbage(
        garbage in prop::collection::vec(any::<u8>(), 0..300),
        packet in prop::collection::vec(prop_oneof![Just(0), any::<u8>()], 0..=MAX_PACKET),
        chunk in 1..90usize,
    ) {
        let mut sender = SerialSender::new();
        let mut receiver = SerialReceiver::new();
        receiver.push(&garbage);
        sender.push_bulk(1, packet.clone());
        let line: Vec<u8> = std::iter::from_fn(|| sender.next_frame()).flatten().collect();
        prop_assert_eq!(line.len(), framed_length(packet.len()));
        let received: Vec<_> = line.chunks(chunk).flat_map(|piece| receiver.push(piece)).collect();
        prop_assert_eq!(received.last(), Some(&packet));
    }
}

/// Returns an item nested in `levels` containers, each of which starts with `opening` and ends with `closing`.
fn nested_cbor(opening: &[u8], levels: usize, closing: &[u8]) -> Vec<u8> {
    [opening.repeat(levels), vec![0], closing.repeat(levels)].concat()
}

#[test]
fn nesting_depth_counts_every_container_type_but_not_siblings() {
    let kinds: [(&[u8], &[u8]); 6] = [
        (&[0x81], &[]),
        (&[0x82, 0x00], &[]),
        (&[0xa1, 0x61, 0x61], &[]),
        (&[0x9f], &[0xff]),
        (&[0xbf, 0x61, 0x61], &[0xff]),
        (&[0xd8, 0x2a], &[]),
    ];
    for (opening, closing) in kinds {
        assert!(is_within_nesting_limit(&nested_cbor(opening, MAX_NESTING_DEPTH, closing)), "{opening:?}");
        assert!(!is_within_nesting_limit(&nested_cbor(opening, MAX_NESTING_DEPTH + 1, closing)), "{opening:?}");
    }

    let wide = [vec![0x98, 200], [0x81, 0x80].repeat(200)].concat();
    assert!(is_within_nesting_limit(&wide));
    let long = [vec![0x59, 0x03, 0xe8], vec![0x81; 1000]].concat();
    assert!(is_within_nesting_limit(&long), "the bytes of a string do not count as nesting");
    for cut in 0..wide.len() {
        assert!(is_within_nesting_limit(&wide[..cut]));
    }
}
