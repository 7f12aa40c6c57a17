//! A heartbeat that says nothing but what a test is about.

use hearth_types::{Incarnation, Index, MessageNumber, NodeIdentity, NodeName};
use hearth_wire::{Heartbeat, NodeStatus, PeerReport};

/// The `number`th of that run of b, and what it reports of a peer.
pub fn of_b(incarnation: Incarnation, number: u64, report: Option<PeerReport>) -> Heartbeat {
    Heartbeat {
        from: NodeName::new("b"),
        identity: NodeIdentity(7),
        incarnation,
        sequence: number,
        number: MessageNumber(number),
        epoch: None,
        lineage: Vec::new(),
        admission: None,
        applied: Index(0),
        decided: Index(0),
        status: NodeStatus::Up,
        deadtime_ms: 500,
        versions: (1, 1),
        digest: (0, 0),
        stall_us: 0,
        gated: Vec::new(),
        unservable: Vec::new(),
        pings: (0, 0),
        peers: report.into_iter().collect(),
        answer_now: false,
        has_carrier: true,
        dc: None,
        voters: Vec::new(),
        statement: None,
        wire: None,
        mark: None,
        watchdog: None,
        strangers: None,
        tiebreaker: None,
    }
}
