//! The state of one heartbeat path to one peer.
//!
//! Rule R-MEM-4: Each path is evaluated separately. It is up after three consecutive packets, and down after `deadtime`
//! without one.

use core::time::Duration;
use hearth_types::Timestamp;
use hearth_wire::SequenceWindow;
use serde::{Deserialize, Serialize};

/// The number of consecutive packets after which a path is up.
const PACKETS_UNTIL_UP: u8 = 3;
/// The inverse of the weight of a new sample in the moving averages.
const SMOOTHING_DIVISOR: u64 = 8;

/// The state and statistics of one heartbeat path to one peer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PeerLink {
    /// The sequence numbers received from the peer's current incarnation.
    pub(crate) window: SequenceWindow,
    /// The arrival time of the last fresh packet.
    pub last_received_at: Timestamp,
    /// True if the path is up.
    pub up: bool,
    consecutive_packets: u8,
    /// The highest sequence number received.
    highest_sequence: u64,
    /// The number of packets received since sequence number `first_sequence`.
    received_count: u64,
    first_sequence: u64,
    /// The mean round-trip time in microseconds, or zero if it is unknown.
    pub rtt_us: u64,
    /// The mean deviation of the packet interval from `keepalive`, in microseconds.
    pub jitter_us: u64,
}

impl PeerLink {
    pub(crate) fn new() -> PeerLink {
        PeerLink {
            window: SequenceWindow::new(),
            last_received_at: Timestamp::ZERO,
            up: false,
            consecutive_packets: 0,
            highest_sequence: 0,
            received_count: 0,
            first_sequence: 0,
            rtt_us: 0,
            jitter_us: 0,
        }
    }

    /// Records a fresh packet, and returns true if it brings the path up.
    pub(crate) fn on_packet(&mut self, at: Timestamp, sequence: u64, keepalive: Duration) -> bool {
        if self.received_count == 0 {
            self.first_sequence = sequence;
        } else if self.last_received_at > Timestamp::ZERO && sequence.checked_sub(1) == Some(self.highest_sequence) {
            let spacing = at.since(self.last_received_at).as_micros() as u64;
            let deviation = spacing.abs_diff(keepalive.as_micros() as u64);
            self.jitter_us = update_moving_average(self.jitter_us, deviation);
        }

        self.received_count += 1;
        self.highest_sequence = self.highest_sequence.max(sequence);
        self.last_received_at = self.last_received_at.max(at);
        self.consecutive_packets = self.consecutive_packets.saturating_add(1).min(PACKETS_UNTIL_UP);

        if !self.up && self.consecutive_packets >= PACKETS_UNTIL_UP {
            self.up = true;
            // Packets that were lost while the path was down say nothing about its current quality.
            (self.first_sequence, self.received_count) = (self.highest_sequence, 1);
            return true;
        }
        false
    }

    /// Adds a sample to the mean round-trip time.
    pub(crate) fn record_rtt(&mut self, rtt: Duration) {
        self.rtt_us = update_moving_average(self.rtt_us, rtt.as_micros() as u64);
    }

    /// Marks the path as down after `deadtime` of silence.
    pub(crate) fn mark_down(&mut self) {
        self.up = false;
        self.consecutive_packets = 0;
    }

    /// Resets the sequence numbers for a new incarnation of the peer.
    pub(crate) fn on_peer_restart(&mut self) {
        *self = PeerLink {
            up: self.up,
            consecutive_packets: self.consecutive_packets,
            last_received_at: self.last_received_at,
            rtt_us: self.rtt_us,
            jitter_us: self.jitter_us,
            ..PeerLink::new()
        };
    }

    /// Returns the share of this incarnation's packets that were lost since the path came up, in thousandths.
    pub fn loss_permille(&self) -> u32 {
        // The peer chooses the sequence numbers, so the product may not fit 64 bits.
        let (expected, received) = (
            u128::from(self.highest_sequence.saturating_sub(self.first_sequence)) + 1,
            u128::from(self.received_count),
        );
        if received == 0 || expected <= received {
            return 0;
        }
        ((expected - received) * 1000 / expected) as u32
    }
}

fn update_moving_average(mean: u64, sample: u64) -> u64 {
    if mean == 0 { sample } else { (mean * (SMOOTHING_DIVISOR - 1) + sample) / SMOOTHING_DIVISOR }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_sequence_number_causes_no_overflow() {
        let mut link = PeerLink::new();
        for sequence in [0, 1, 2, u64::MAX, 3] {
            link.on_packet(Timestamp(1), sequence, Duration::from_millis(200));
        }
        assert_eq!(link.loss_permille(), 999);
    }

    /// Harm: after a cable is reconnected, the status reports that it loses half of all packets.
    #[test]
    fn a_repaired_path_does_not_count_packets_lost_while_it_was_down() {
        let (mut link, keepalive) = (PeerLink::new(), Duration::from_millis(200));
        let receive = |link: &mut PeerLink, sequences: core::ops::Range<u64>| {
            sequences.for_each(|sequence| _ = link.on_packet(Timestamp(sequence * 200_000_000), sequence, keepalive));
        };
        receive(&mut link, 1..11);
        assert_eq!(link.loss_permille(), 0);
        link.mark_down();
        receive(&mut link, 100..120);
        assert_eq!((link.up, link.loss_permille()), (true, 0));
        receive(&mut link, 121..122);
        assert!(link.loss_permille() > 0, "one was lost since then");
    }
}
