//! Seeded random numbers. Each purpose has its own generator, so that an additional draw for one purpose does not
//! change the numbers of another.

use fnv::FnvHasher;
use std::hash::Hasher;
use std::time::Duration;

/// A splitmix64 generator.
#[derive(Clone, Debug)]
pub struct Rng(u64);

impl Rng {
    /// Returns the generator for a seed and a purpose. Changing the text of `purpose` changes the numbers.
    pub fn new(seed: u64, purpose: &str) -> Rng {
        let mut hasher = FnvHasher::with_key(seed.wrapping_mul(0x2545_f491_4f6c_dd1d));
        hasher.write(purpose.as_bytes());
        let mut rng = Rng(hasher.finish().wrapping_add(0x1234_5678));
        rng.next_u64();
        rng
    }

    /// Returns the next random number.
    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number in `0..end`. `end` must be at least 1.
    pub fn below(&mut self, end: u64) -> u64 {
        self.next_u64() % end
    }

    /// Returns an index in `0..end`. `end` must be at least 1.
    pub fn index(&mut self, end: usize) -> usize {
        self.below(end as u64) as usize
    }

    /// Returns true with a probability of `permille` in 1000.
    pub fn chance(&mut self, permille: u64) -> bool {
        permille > 0 && self.below(1000) < permille
    }

    /// Returns a duration in `from..=to`.
    pub fn duration(&mut self, from: Duration, to: Duration) -> Duration {
        from + Duration::from_nanos(self.below((to - from).as_nanos() as u64 + 1))
    }

    /// Returns a random element of a slice, which must not be empty.
    pub fn pick<'a, T>(&mut self, items: &'a [T]) -> &'a T {
        &items[self.index(items.len())]
    }
}
