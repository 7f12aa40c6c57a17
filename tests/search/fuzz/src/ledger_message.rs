//! Any message of the replicated log must be either decoded or rejected, and a log that does not expect the message
//! must handle it safely.

use crate::samples;
use hearth_ledger::{LogMessage, LogParams, ReplicatedLog};
use hearth_types::{NodeIdentity, NodeName};
use std::time::Duration;

/// The bytes that precede a message of the log on the channel between two nodes.
const ENVELOPE: &[u8] = b"\xa1\x66Ledger";

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let unwrap = |payload: Vec<u8>| Some(payload.strip_prefix(ENVELOPE)?.to_vec());
    samples::distinct(samples::payloads().filter_map(unwrap))
}

pub(crate) fn run(bytes: &[u8]) {
    let Ok(message) = minicbor_serde::from_slice::<LogMessage>(bytes) else { return };
    assert!(minicbor_serde::to_vec(&message).is_ok());

    let (local, peer) = (NodeName::new("us"), NodeName::new("peer"));
    let params = LogParams {
        local: local.clone(),
        fresh_identity: NodeIdentity(7),
        nodes: vec![local, peer.clone()],
        digest: 1,
        retry_interval: Duration::from_secs(1),
        seed: 1,
    };

    let mut log = ReplicatedLog::restore(params, None, &[]).expect("a node without state");
    log.handle(&peer, message);
    log.drain();
}

#[test]
fn the_seeds_are_messages_of_the_log() {
    assert!(seeds().iter().filter(|seed| minicbor_serde::from_slice::<LogMessage>(seed).is_ok()).count() > 20);
}
