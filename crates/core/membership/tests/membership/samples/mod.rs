//! A minimal heartbeat for tests.

use hearth_types::{Incarnation, Index, MessageNumber, NodeIdentity, NodeName};
use hearth_wire::{Heartbeat, NodeStatus, PeerReport};

/// Returns heartbeat `number` of an incarnation of node b, with an optional report about a peer.
pub fn heartbeat_of_b(incarnation: Incarnation, number: u64, report: Option<PeerReport>) -> Heartbeat {
    Heartbeat {
        from: NodeName::new("b"),
        identity: NodeIdentity(7),
        incarnation,
        sequence: number,
        number: MessageNumber(number),
        epoch: None,
        ancestors: Vec::new(),
        generation: None,
        applied_index: Index(0),
        decided_index: Index(0),
        status: NodeStatus::Up,
        deadtime_ms: 500,
        supported_versions: (1, 1),
        config_digests: (0, 0),
        stall_us: 0,
        gated_addresses: Vec::new(),
        unservable_resources: Vec::new(),
        ping_counts: (0, 0),
        peers: report.into_iter().collect(),
        wants_response: false,
        has_carrier: true,
        dc: None,
        voters: Vec::new(),
        quorum_report: None,
        wire_version: None,
        write_counter: None,
        watchdog: None,
        unlisted_nodes: None,
        tiebreaker: None,
        fence_targets: None,
    }
}
