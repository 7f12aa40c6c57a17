//! The links between nodes: cuts, loss, delay, duplication, and an eavesdropper that replays packets.

use crate::layout::{LinkKind, ms, us};
use crate::queue::PacketPayload;
use crate::rng::Rng;
use hearth_types::{LinkId, Timestamp};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

/// The most packets that the eavesdropper keeps for each receiver.
const CAPTURED_PACKETS_MAX: usize = 64;
/// The backlog at which a sender stops queueing on a serial line. Heartbeats are still sent first, and the channel
/// retransmits the other packets.
const SERIAL_BACKLOG_MAX: Duration = ms(2000);

/// The size of the longest frame on a serial line, in bytes.
const FRAME_BYTES: usize = 256;

/// The properties of a packet that determine its delay on a serial line.
#[derive(Clone, Copy, Debug)]
pub struct PacketSize {
    /// The length in bytes.
    pub bytes: usize,
    /// True if the packet is a heartbeat, which has priority.
    pub is_heartbeat: bool,
}

/// The faults of a link. All probabilities are in thousandths.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkQuality {
    /// The probability that a packet is lost.
    pub loss: u64,
    /// The probability that a packet is delivered twice.
    pub duplicate: u64,
    /// The probability that a packet is corrupted.
    pub corrupt: u64,
    /// The probability that a packet is held back by up to 20 ms, so that later ones overtake it.
    pub reorder: u64,
    /// The latency that is added to every packet.
    pub delay: Duration,
}

impl LinkQuality {
    /// A link without faults.
    pub const GOOD: LinkQuality = LinkQuality { loss: 0, duplicate: 0, corrupt: 0, reorder: 0, delay: Duration::ZERO };
}

/// The state of all links.
#[derive(Clone, Debug)]
pub struct Network {
    kinds: Vec<LinkKind>,
    /// The quality of each link.
    pub quality: Vec<LinkQuality>,
    /// The directions in which packets are silently dropped, as (sender, receiver, link).
    pub cut: BTreeSet<(usize, usize, usize)>,
    /// The probability that the delivery of a packet triggers a replay, in thousandths.
    pub replay_permille: u64,
    /// The packets that the eavesdropper has captured, by receiver.
    captured: Vec<VecDeque<CapturedPacket>>,
    /// The time at which the serial line is free again, by sender.
    busy_until: Vec<Timestamp>,
    rng: Rng,
}

/// A delivered packet that the eavesdropper has captured.
#[derive(Clone, Debug)]
pub struct CapturedPacket {
    /// The time of the original delivery.
    pub arrived_at: Timestamp,
    /// The sending node.
    pub from: usize,
    /// The link on which the packet arrived.
    pub link: LinkId,
    /// The contents of the packet.
    pub payload: PacketPayload,
}

/// One delivery of a packet.
pub struct Delivery {
    /// The time from sending to arrival.
    pub delay: Duration,
    /// True if the packet arrives corrupted.
    pub damaged: bool,
}

impl Network {
    /// Returns faultless links between `nodes` nodes.
    pub fn new(kinds: Vec<LinkKind>, nodes: usize, seed: u64) -> Network {
        Network {
            quality: vec![LinkQuality::GOOD; kinds.len()],
            kinds,
            cut: BTreeSet::new(),
            replay_permille: 0,
            captured: (0..nodes).map(|_| VecDeque::new()).collect(),
            busy_until: vec![Timestamp::ZERO; nodes],
            rng: Rng::new(seed, "network"),
        }
    }

    /// Returns true if this direction of the link is not cut.
    pub fn is_uncut(&self, from: usize, to: usize, link: usize) -> bool {
        self.cut.is_empty() || !self.cut.contains(&(from, to, link))
    }

    /// Repairs all cuts, restores the quality of all links, and ends the replays.
    pub fn heal(&mut self) {
        self.cut.clear();
        self.quality.fill(LinkQuality::GOOD);
        self.replay_permille = 0;
    }

    /// Returns the deliveries of a sent packet: none if it is lost, and two if it is duplicated.
    pub fn transmit(&mut self, now: Timestamp, from: usize, link: usize, size: PacketSize) -> [Option<Delivery>; 2] {
        let quality = self.quality[link];
        if self.rng.chance(quality.loss) {
            return [None, None];
        }

        let Some(serial_delay) = self.serial_delay(now, from, link, size) else { return [None, None] };
        let first = self.draw_delivery(quality, serial_delay);
        let second = self.rng.chance(quality.duplicate).then(|| self.draw_delivery(quality, serial_delay));
        [Some(first), second]
    }

    fn draw_delivery(&mut self, quality: LinkQuality, serial_delay: Duration) -> Delivery {
        let latency = match self.rng.below(100) {
            _ if self.rng.chance(quality.reorder) => self.rng.duration(ms(1), ms(20)),
            0 => self.rng.duration(us(200), ms(2)),
            _ => self.rng.duration(us(50), us(150)),
        };
        Delivery { delay: serial_delay + quality.delay + latency, damaged: self.rng.chance(quality.corrupt) }
    }

    /// Returns the time for which a packet waits for a serial line and occupies it: zero on a network, and `None` if
    /// the backlog is too long. A heartbeat waits only for the frame in progress (R-WIRE-8).
    fn serial_delay(&mut self, now: Timestamp, from: usize, link: usize, size: PacketSize) -> Option<Duration> {
        let LinkKind::Serial { baud } = self.kinds[link] else { return Some(Duration::ZERO) };
        // A byte takes ten bits: a start bit, eight data bits and a stop bit.
        let transmit_time =
            |bytes: usize| Duration::from_nanos(bytes as u64 * 10 * 1_000_000_000 / u64::from(baud.max(1)));
        let duration = transmit_time(size.bytes);
        let free_at = self.busy_until[from].max(now);

        if size.is_heartbeat {
            self.busy_until[from] = free_at + duration;
            return Some(free_at.since(now).min(transmit_time(FRAME_BYTES)) + duration);
        }

        if free_at.since(now) > SERIAL_BACKLOG_MAX {
            return None;
        }
        self.busy_until[from] = free_at + duration;
        Some((free_at + duration).since(now))
    }

    /// Shows a packet that `to` has just received to the eavesdropper, which may capture it. Returns an older packet
    /// and a delay if the eavesdropper decides to replay one.
    pub fn eavesdrop(
        &mut self,
        now: Timestamp,
        to: usize,
        from: usize,
        link: LinkId,
        payload: &PacketPayload,
    ) -> Option<(CapturedPacket, Duration)> {
        if self.replay_permille == 0 {
            return None;
        }

        if self.rng.chance(20) {
            let captured = &mut self.captured[to];
            if captured.len() == CAPTURED_PACKETS_MAX {
                let index = self.rng.index(CAPTURED_PACKETS_MAX);
                captured.remove(index);
            }
            captured.push_back(CapturedPacket { arrived_at: now, from, link, payload: payload.clone() });
        }

        if !self.rng.chance(self.replay_permille) || self.captured[to].is_empty() {
            return None;
        }
        let index = self.rng.index(self.captured[to].len());
        Some((self.captured[to][index].clone(), self.rng.duration(us(50), ms(400))))
    }

    /// Returns true with a probability of `permille` in 1000, using the network's generator.
    pub fn chance(&mut self, permille: u64) -> bool {
        self.rng.chance(permille)
    }
}
