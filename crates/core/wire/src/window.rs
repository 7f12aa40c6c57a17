//! Replay protection: the sequence numbers received from one incarnation on one path (R-WIRE-4).

/// The size of the replay window, in sequence numbers. A packet this far behind the newest one can no longer be
/// distinguished from a replay.
pub const WINDOW_BITS: u64 = 256;

const BITMAP_WORDS: usize = (WINDOW_BITS / 64) as usize;

/// A sliding window over the sequence numbers of one incarnation on one path. Each number is accepted once. A number
/// that is older than the window is rejected, because it may have been seen before.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct SequenceWindow {
    highest_sequence: Option<u64>,
    /// A ring of bits, indexed by the sequence number modulo [`WINDOW_BITS`].
    seen: [u64; BITMAP_WORDS],
}

impl SequenceWindow {
    /// Creates an empty window.
    pub const fn new() -> SequenceWindow {
        SequenceWindow { highest_sequence: None, seen: [0; BITMAP_WORDS] }
    }

    /// Records `sequence`. Returns false if it has been seen before or is older than the window.
    pub fn accept(&mut self, sequence: u64) -> bool {
        match self.highest_sequence {
            Some(newest) if sequence <= newest => {
                if newest - sequence >= WINDOW_BITS || self.seen[word_index(sequence)] & bit_mask(sequence) != 0 {
                    return false;
                }
            }
            Some(newest) if sequence - newest < WINDOW_BITS => {
                for skipped in newest + 1..sequence {
                    self.seen[word_index(skipped)] &= !bit_mask(skipped);
                }
                self.highest_sequence = Some(sequence);
            }
            _ => {
                self.seen = [0; BITMAP_WORDS];
                self.highest_sequence = Some(sequence);
            }
        }

        self.seen[word_index(sequence)] |= bit_mask(sequence);
        true
    }

    /// Returns the highest accepted number.
    pub fn highest_sequence(&self) -> Option<u64> {
        self.highest_sequence
    }
}

fn word_index(sequence: u64) -> usize {
    (sequence % WINDOW_BITS / 64) as usize
}

fn bit_mask(sequence: u64) -> u64 {
    1 << (sequence % 64)
}
