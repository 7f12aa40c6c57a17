//! A union-find structure.

use alloc::vec::Vec;

/// A partition of the numbers below some bound.
pub struct DisjointSets(Vec<usize>);

impl DisjointSets {
    /// Creates a set for each number below `count`.
    pub fn new(count: usize) -> DisjointSets {
        DisjointSets((0..count).collect())
    }

    /// Returns the number that represents the set of `index`.
    pub fn root(&mut self, mut index: usize) -> usize {
        while self.0[index] != index {
            self.0[index] = self.0[self.0[index]];
            index = self.0[index];
        }
        index
    }

    /// Merges the sets of these numbers.
    pub fn join(&mut self, indices: impl IntoIterator<Item = usize>) {
        let mut indices = indices.into_iter();
        let Some(first) = indices.next().map(|index| self.root(index)) else { return };
        for index in indices {
            let root = self.root(index);
            self.0[root] = first;
        }
    }
}
