//! Messages and key rings that several tests share.

use hearth_types::{EpochName, Incarnation, Index, MembershipGeneration, MessageNumber, NodeIdentity, NodeName};
use hearth_wire::{AuthMethod, Heartbeat, KeyRing, Message, NodeStatus, PeerReport, Segment};
use std::sync::Arc;

/// Returns the heartbeat of an active node of a pair, with every number at its longest encoding.
pub fn sample_heartbeat() -> Heartbeat {
    let epoch = |number| EpochName { number, founder: NodeName::new("node-alpha"), nonce: u64::MAX - number };
    Heartbeat {
        from: NodeName::new("node-alpha"),
        identity: NodeIdentity(u64::MAX),
        incarnation: Incarnation(u64::MAX),
        sequence: 1 << 30,
        number: MessageNumber(1 << 30),
        epoch: Some(epoch(7)),
        ancestors: vec![epoch(6)],
        generation: Some(MembershipGeneration(12)),
        applied_index: Index(100_000),
        decided_index: Index(100_000),
        status: NodeStatus::Active,
        deadtime_ms: 10_000,
        supported_versions: (1, 1),
        config_digests: (u64::MAX, u64::MAX),
        stall_us: 1_500,
        gated_addresses: vec!["service_ip".to_string().into()],
        unservable_resources: vec![],
        ping_counts: (1, 2),
        peers: vec![PeerReport {
            node: NodeName::new("node-beta"),
            incarnation: Incarnation(u64::MAX),
            last_received: MessageNumber(1 << 30),
            age_us: 2_000_000,
            live_link_mask: 3,
            acknowledged: Some(MessageNumber(1 << 30)),
            alive: None,
            rolled_back_from: None,
            granted_deadtime_ms: None,
        }],
        wants_response: false,
        has_carrier: true,
        dc: Some(NodeName::new("node-alpha")),
        voters: vec![NodeName::new("node-alpha"), NodeName::new("node-beta")],
        quorum_report: None,
        wire_version: None,
        write_counter: None,
        watchdog: None,
        unlisted_nodes: None,
        tiebreaker: None,
        fence_targets: None,
    }
}

/// Returns the sample heartbeat as a daemon would send it that uses wire version 2 and keeps a write counter.
#[allow(dead_code, reason = "each test file takes what it needs")]
pub fn sample_heartbeat_v2() -> Heartbeat {
    let write_counter = Some(hearth_wire::WriteCounter { at_start: 9_000, durable: 10_000 });
    Heartbeat { supported_versions: (1, 2), wire_version: Some(2), write_counter, ..sample_heartbeat() }
}

/// Returns a segment with `length` bytes of data, and every number at its longest encoding.
#[allow(dead_code, reason = "each test file takes what it needs")]
pub fn sample_segment(length: usize) -> Message {
    Message::Segment(Arc::new(Segment {
        from: NodeName::new("node-alpha"),
        incarnation: Incarnation(u64::MAX),
        to: NodeName::new("node-beta"),
        to_incarnation: Incarnation(u64::MAX),
        number: u64::MAX,
        acknowledged: u64::MAX,
        ends_message: true,
        bytes: vec![0xFF; length],
        session: u64::MAX,
        to_session: Some(u64::MAX),
        wants_response: true,
        write_counter: Some(u64::MAX),
        is_encrypted: None,
    }))
}

/// Returns a key ring for `cluster` that lists all methods, under the indices 1 (sha256) to 5 (aes-siv).
pub fn test_key_ring(cluster: &str, signing: u8) -> KeyRing {
    let secret = b"correct horse".to_vec();
    let keys = [
        (1, AuthMethod::Sha256, secret.clone()),
        (2, AuthMethod::Sha1, secret.clone()),
        (3, AuthMethod::Md5, secret.clone()),
        (4, AuthMethod::Crc, Vec::new()),
        (5, AuthMethod::AesSiv, secret),
    ];
    KeyRing::new(cluster, signing, keys).expect("all keys are good")
}
