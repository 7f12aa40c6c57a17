//! Any message of the replicated log must be either decoded or rejected, and a log that does not expect the message
//! must handle it safely.

use hearth_ledger::{LogMessage, LogParams, ReplicatedLog};
use hearth_types::{NodeIdentity, NodeName};
use std::time::Duration;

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
