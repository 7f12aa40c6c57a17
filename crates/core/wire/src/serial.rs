//! Framing of packets on a serial line (R-WIRE-8).
//!
//! A frame consists of a zero, the COBS encoding of a header byte, an index and up to [`MAX_FRAME_DATA_LEN`] bytes, and another
//! zero. COBS leaves no zero inside the frame, so after any garbage the receiver resynchronises at the next zero.
//! Frames have no checksum, because a packet assembled from damaged frames fails authentication.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use crate::frame::MAX_PACKET;

/// The maximum number of packet bytes in one frame. A heartbeat overtakes other packets after at most one frame (66 ms
/// at 9600 baud).
pub const MAX_FRAME_DATA_LEN: usize = 58;
/// The bytes that a frame adds: two zeros, one COBS byte (the body is shorter than 254 bytes), the header and the
/// index.
const FRAME_OVERHEAD: usize = 5;
const MAX_FRAME_BODY_LEN: usize = MAX_FRAME_DATA_LEN + 2;
/// The maximum number of queued bytes other than heartbeats. The channel retransmits packets that do not fit.
const MAX_BULK_BYTES: usize = 16 * 1024;
/// One start bit, eight data bits and one stop bit.
const BITS_PER_BYTE: u64 = 10;

const BULK_FLAG: u8 = 0x80;
const LAST_FRAME_FLAG: u8 = 0x40;
const PACKET_NUMBER_MASK: u8 = 0x3F;

/// Returns the number of bytes that a packet of `length` bytes occupies on a serial line, including the framing.
pub const fn framed_length(length: usize) -> usize {
    length + frame_count(length) * FRAME_OVERHEAD
}

/// Returns the transmission time of `bytes` at `baud` bits per second (8N1), or `Duration::MAX` if `baud` is zero.
pub const fn serial_transmission_time(bytes: usize, baud: u32) -> Duration {
    if baud == 0 {
        return Duration::MAX;
    }
    Duration::from_micros((bytes as u64).saturating_mul(BITS_PER_BYTE * 1_000_000) / baud as u64)
}

const fn frame_count(length: usize) -> usize {
    if length == 0 { 1 } else { length.div_ceil(MAX_FRAME_DATA_LEN) }
}

/// The send queues of a serial line: one for heartbeats and one for all other packets.
///
/// Heartbeats have priority, but must not starve other packets. After a heartbeat of N frames, up to N frames of other
/// queued packets are sent before the next heartbeat starts.
///
/// This matters while two nodes are discovering each other, because each answers every heartbeat with another. Their
/// heartbeats would saturate the serial line, and the messages that form the cluster would never get through. The rule
/// delays no heartbeat as long as heartbeats use less than half of the bandwidth.
#[derive(Clone, Debug, Default)]
pub struct SerialSender {
    heartbeats: PacketQueue,
    bulk: PacketQueue,
    /// The deduplication key of each packet in `bulk`, in the same order.
    dedup_keys: VecDeque<u64>,
    bulk_bytes: usize,
    /// The number of bulk frames to send before the next heartbeat starts.
    bulk_frames_owed: usize,
}

#[derive(Clone, Debug, Default)]
struct PacketQueue {
    packets: VecDeque<Vec<u8>>,
    /// The number of frames of the first packet that have been sent.
    frames_sent: usize,
    packet_number: u8,
}

impl SerialSender {
    /// Creates a sender with empty queues.
    pub fn new() -> SerialSender {
        SerialSender::default()
    }

    /// Queues a heartbeat, replacing an older one that is still queued.
    ///
    /// Returns false if an older heartbeat was dropped, or if this one was dropped because it is longer than
    /// [`MAX_PACKET`].
    pub fn push_heartbeat(&mut self, packet: Vec<u8>) -> bool {
        if packet.len() > MAX_PACKET {
            return false;
        }

        // Keep a heartbeat whose transmission has begun, because half a packet is useless.
        let in_progress = usize::from(self.heartbeats.frames_sent > 0);
        let replaces_queued = self.heartbeats.packets.len() > in_progress;
        self.heartbeats.packets.truncate(in_progress);
        self.heartbeats.packets.push_back(packet);
        !replaces_queued
    }

    /// Queues a packet that is not a heartbeat. Returns false if it was dropped for lack of space.
    ///
    /// The packet replaces a queued one with the same `dedup_key`. A channel retransmits whatever is not acknowledged
    /// in time, so a line that is slower than expected would otherwise fill up with duplicates and become slower still.
    pub fn push_bulk(&mut self, dedup_key: u64, packet: Vec<u8>) -> bool {
        if packet.len() > MAX_PACKET {
            return false;
        }

        let in_progress = usize::from(self.bulk.frames_sent > 0);
        let duplicate = self
            .dedup_keys
            .iter()
            .skip(in_progress)
            .position(|queued| *queued == dedup_key)
            .map(|index| index + in_progress);
        let replaced = duplicate.and_then(|index| self.bulk.packets.get(index)).map_or(0, Vec::len);
        if self.bulk_bytes - replaced + packet.len() > MAX_BULK_BYTES {
            return false;
        }

        self.bulk_bytes = self.bulk_bytes - replaced + packet.len();
        match duplicate.and_then(|index| self.bulk.packets.get_mut(index)) {
            Some(queued) => *queued = packet,
            None => {
                self.bulk.packets.push_back(packet);
                self.dedup_keys.push_back(dedup_key);
            }
        }
        true
    }

    /// Returns the next frame, or `None` if nothing is queued. The caller must write the whole frame before it requests
    /// another.
    pub fn next_frame(&mut self) -> Option<Vec<u8>> {
        let heartbeat_goes_first =
            self.heartbeats.frames_sent > 0 || self.bulk_frames_owed == 0 || self.bulk.packets.is_empty();
        if heartbeat_goes_first && let Some(packet) = self.heartbeats.packets.front() {
            self.bulk_frames_owed = if self.bulk.packets.is_empty() { 0 } else { frame_count(packet.len()) };
            return self.heartbeats.next_frame(0).map(|(frame, _)| frame);
        }

        let (frame, finished_length) = self.bulk.next_frame(BULK_FLAG)?;
        if finished_length > 0 {
            self.dedup_keys.pop_front();
        }
        self.bulk_bytes -= finished_length;
        self.bulk_frames_owed = if self.bulk.packets.is_empty() { 0 } else { self.bulk_frames_owed.saturating_sub(1) };
        Some(frame)
    }

    /// Returns true if no packet is queued.
    pub fn is_empty(&self) -> bool {
        self.heartbeats.packets.is_empty() && self.bulk.packets.is_empty()
    }
}

impl PacketQueue {
    /// Returns the next frame, together with the length of the packet if the frame completes it, and zero otherwise.
    fn next_frame(&mut self, stream: u8) -> Option<(Vec<u8>, usize)> {
        let packet = self.packets.front()?;
        let from = self.frames_sent * MAX_FRAME_DATA_LEN;
        let to = packet.len().min(from + MAX_FRAME_DATA_LEN);
        let last = to == packet.len();

        let header = stream | if last { LAST_FRAME_FLAG } else { 0 } | self.packet_number;
        let mut body = Vec::with_capacity(MAX_FRAME_BODY_LEN);
        body.push(header);
        // The frame index fits into a byte, because the longest packet needs fewer than 256 frames.
        body.push(self.frames_sent as u8);
        body.extend_from_slice(&packet[from..to]);
        let frame = cobs_encode(&body);

        self.frames_sent += 1;
        if !last {
            return Some((frame, 0));
        }

        let length = packet.len();
        self.packets.pop_front();
        self.frames_sent = 0;
        self.packet_number = (self.packet_number + 1) & PACKET_NUMBER_MASK;
        Some((frame, length))
    }
}

/// Reassembles packets from the bytes of a serial line. The packets are not authenticated yet.
#[derive(Clone, Debug, Default)]
pub struct SerialReceiver {
    frame: Vec<u8>,
    /// True if the current frame is too long, so that all bytes up to the next zero are dropped.
    overlong: bool,
    heartbeats: Reassembler,
    bulk: Reassembler,
}

#[derive(Clone, Debug, Default)]
struct Reassembler {
    bytes: Vec<u8>,
    /// The packet number and the index of the next expected frame.
    expected_frame: Option<(u8, u8)>,
}

impl SerialReceiver {
    /// Creates a receiver with no buffered bytes.
    pub fn new() -> SerialReceiver {
        SerialReceiver::default()
    }

    /// Handles received bytes, and returns the packets that they complete.
    pub fn push(&mut self, bytes: &[u8]) -> Vec<Vec<u8>> {
        let mut packets = Vec::new();
        for byte in bytes {
            if *byte != 0 {
                if self.frame.len() > MAX_FRAME_BODY_LEN {
                    self.overlong = true;
                } else {
                    self.frame.push(*byte);
                }
                continue;
            }

            if !self.overlong
                && let Some(body) = cobs_decode(&self.frame)
            {
                packets.extend(self.handle_frame(&body));
            }
            self.overlong = false;
            self.frame.clear();
        }
        packets
    }

    fn handle_frame(&mut self, body: &[u8]) -> Option<Vec<u8>> {
        let [header, index, data @ ..] = body else { return None };
        let reassembler = if header & BULK_FLAG == 0 { &mut self.heartbeats } else { &mut self.bulk };
        reassembler.push_frame(header & PACKET_NUMBER_MASK, *index, header & LAST_FRAME_FLAG != 0, data)
    }
}

impl Reassembler {
    fn push_frame(&mut self, number: u8, index: u8, last: bool, data: &[u8]) -> Option<Vec<u8>> {
        if index == 0 {
            self.bytes.clear();
        } else if self.expected_frame != Some((number, index)) {
            self.expected_frame = None;
            return None;
        }
        if self.bytes.len() + data.len() > MAX_PACKET {
            self.expected_frame = None;
            return None;
        }

        self.bytes.extend_from_slice(data);
        if last {
            self.expected_frame = None;
            return Some(core::mem::take(&mut self.bytes));
        }
        self.expected_frame = index.checked_add(1).map(|next| (number, next));
        None
    }
}

/// Encodes a body of fewer than 254 bytes with COBS, and encloses it in zeros.
fn cobs_encode(body: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(body.len() + 3);
    out.push(0);
    for run in body.split(|byte| *byte == 0) {
        out.push(run.len() as u8 + 1);
        out.extend_from_slice(run);
    }
    out.push(0);
    out
}

/// Decodes a COBS frame without its enclosing zeros. Returns `None` if it is empty or its run lengths are inconsistent.
fn cobs_decode(frame: &[u8]) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(frame.len());
    let mut rest = frame;
    while let Some((length, after)) = rest.split_first() {
        let run = usize::from(*length).checked_sub(1)?;
        if !out.is_empty() || rest.len() != frame.len() {
            out.push(0);
        }
        out.extend_from_slice(after.get(..run)?);
        rest = &after[run..];
    }
    (!out.is_empty()).then_some(out)
}
