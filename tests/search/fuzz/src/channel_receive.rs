//! Feeds a channel arbitrary segments from a peer that has the key but violates the protocol (R-LEDGER-8).

use crate::samples;
use hearth_types::{Incarnation, NodeName, Timestamp};
use hearth_wire::{Channel, MAX_MESSAGE, Message};
use std::sync::Arc;

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let first_segments = |recording| {
        let segments = samples::messages(recording).filter(|message| matches!(message, Message::Segment(_)));
        segments.take(12).flat_map(|segment| minicbor::to_vec(segment).expect("writes to memory")).collect()
    };
    samples::RECORDINGS.iter().map(first_segments).collect()
}

pub(crate) fn run(bytes: &[u8]) {
    let (local, peer) = (NodeName::new("us"), NodeName::new("peer"));
    let mut channel = Channel::new(local.clone(), Incarnation(1), peer.clone(), Incarnation(2), 1);
    let mut decoder = minicbor::Decoder::new(bytes);
    let mut out = Vec::new();
    let mut now = Timestamp(1);

    while let Ok(Message::Segment(mut decoded)) = decoder.decode::<Message>() {
        let segment = Arc::make_mut(&mut decoded);
        (segment.from, segment.to) = (peer.clone(), local.clone());
        (segment.incarnation, segment.to_incarnation) = (Incarnation(2), Incarnation(1));

        let received = channel.receive(now, segment);
        assert!(received.session_break.is_none() || received.messages.is_empty());
        assert!(received.messages.iter().all(|message| message.len() <= MAX_MESSAGE));

        channel.poll(now, &mut out);
        out.clear();
        now = Timestamp(now.0 + 7_000_000);
    }
}
