//! After arbitrary bytes on a serial line, the next packet must arrive intact (R-WIRE-8).

use hearth_wire::{MAX_PACKET, SerialReceiver, SerialSender};

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut sender = SerialSender::new();
    sender.push_heartbeat((0..=u8::MAX).collect());
    vec![std::iter::from_fn(|| sender.next_frame()).flatten().collect()]
}

pub(crate) fn run(bytes: &[u8]) {
    let mut receiver = SerialReceiver::new();
    for packet in receiver.push(bytes) {
        assert!(packet.len() <= MAX_PACKET);
    }

    let packet = bytes[..bytes.len().min(MAX_PACKET)].to_vec();
    let mut sender = SerialSender::new();
    sender.push_heartbeat(packet.clone());

    let mut last = None;
    while let Some(frame) = sender.next_frame() {
        last = receiver.push(&frame).pop().or(last);
    }
    assert!(last == Some(packet));
}
