//! A running node receives an edited packet from a peer that has the key, and then continues with its recorded inputs.

use crate::samples::RECORDINGS;
use hearth_controller::{Controller, Input};
use hearth_recording::Replay;
use hearth_types::Timestamp;
use hearth_wire::Message;
use std::sync::Arc;

/// The number of recorded inputs that follow the edited packet.
const FOLLOWING_INPUTS: usize = 30;
/// Heartbeats resemble each other, so only one in this many is edited.
const HEARTBEAT_STRIDE: usize = 40;

/// A node, the packet that it is about to receive, and the inputs after that.
struct NodeSnapshot {
    node: Controller,
    inputs: Vec<(Timestamp, Input)>,
}

thread_local! {
    static SNAPSHOTS: Vec<NodeSnapshot> = snapshots();
}

/// Returns snapshots of all daemons in the simulated runs.
fn snapshots() -> Vec<NodeSnapshot> {
    let mut snapshots: Vec<NodeSnapshot> = Vec::new();
    for recording in RECORDINGS.iter() {
        let mut replay = Replay::new(&recording.bytes).expect("a recording of the simulator");
        let (first, mut heartbeats) = (snapshots.len(), 0);
        loop {
            let before = replay.controller().filter(|node| node.can_be_cloned()).cloned();
            let Some(step) = replay.step().expect("a recording of the simulator") else { break };
            let is_chosen = match &*step.input {
                Input::Packet { message: Message::Segment(segment), .. } => !segment.bytes.is_empty(),
                Input::Packet { .. } => {
                    heartbeats += 1;
                    heartbeats < HEARTBEAT_STRIDE || heartbeats % HEARTBEAT_STRIDE == 0
                }
                _ => false,
            };

            snapshots.extend(before.filter(|_| is_chosen).map(|node| NodeSnapshot { node, inputs: Vec::new() }));
            for snapshot in snapshots[first..].iter_mut().filter(|snapshot| snapshot.inputs.len() <= FOLLOWING_INPUTS) {
                snapshot.inputs.push((step.at, (*step.input).clone()));
            }
        }
    }
    snapshots
}

/// Returns `message` with `edits` applied to its encoding, or to its payload if `is_payload`.
fn edit_message(message: &Message, is_payload: bool, edits: &[u8]) -> Option<Message> {
    if let (Message::Segment(segment), true) = (message, is_payload) {
        let mut segment = (**segment).clone();
        crate::apply_byte_edits(&mut segment.bytes, edits);
        return Some(Message::Segment(Arc::new(segment)));
    }

    let mut bytes = minicbor::to_vec(message).ok()?;
    crate::apply_byte_edits(&mut bytes, edits);
    minicbor::decode(&bytes).ok()
}

pub(crate) fn run(bytes: &[u8]) {
    let [high, low, mode, edits @ ..] = bytes else { return };
    SNAPSHOTS.with(|snapshots| {
        let snapshot = &snapshots[usize::from(u16::from_be_bytes([*high, *low])) % snapshots.len()];
        let mut inputs = snapshot.inputs.clone();
        let Input::Packet { message, .. } = &mut inputs[0].1 else { panic!("a snapshot begins with a packet") };
        let Some(changed) = edit_message(message, mode % 4 != 0, edits) else { return };
        *message = changed;

        let mut node = snapshot.node.clone();
        let mut now = Timestamp::ZERO;
        for (at, input) in inputs {
            now = at;
            node.handle(now, input, &mut Vec::new());
        }
        node.status(now);
    });
}
