//! An ordered copy-on-write map whose clones share their unchanged contents.
//!
//! Each log entry is applied to a clone of the cluster state, and the result is then compared with the previous state.
//! With hundreds of resources, the cost of both steps must depend on the size of the change, not on the size of the
//! state. Cloning therefore only increments a reference count, a change copies one chunk of at most `MAX_CHUNK_LEN`
//! pairs, and a comparison skips shared chunks.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::fmt;
use core::ops::Index;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The maximum number of pairs in a chunk. A change copies one chunk and the list of chunks.
const MAX_CHUNK_LEN: usize = 32;

type Chunk<K, V> = Arc<Vec<(K, V)>>;

/// An ordered copy-on-write map. Its chunks are never empty, and are sorted by key.
pub struct Table<K, V> {
    chunks: Arc<Vec<Chunk<K, V>>>,
    len: usize,
}

impl<K, V> Table<K, V> {
    /// Creates an empty table.
    pub fn new() -> Table<K, V> {
        Table { chunks: Arc::default(), len: 0 }
    }

    /// Returns the number of pairs.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns true if the table has no pairs.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns true if both tables share their storage. This implies that they are equal, but equal tables need not
    /// share it.
    pub fn ptr_eq(&self, other: &Table<K, V>) -> bool {
        Arc::ptr_eq(&self.chunks, &other.chunks)
    }

    /// Iterates over the pairs in key order.
    pub fn iter(&self) -> Iter<'_, K, V> {
        Iter { chunks: self.chunks.iter(), chunk: [].iter(), remaining: Some(self.len) }
    }

    /// Iterates over the keys in order.
    pub fn keys(&self) -> impl Iterator<Item = &K> + Clone {
        self.iter().map(|(key, _)| key)
    }

    /// Iterates over the values in key order.
    pub fn values(&self) -> impl Iterator<Item = &V> + Clone {
        self.iter().map(|(_, value)| value)
    }

    /// Returns the value whose key makes `order` return `Equal`. Unlike [`Table::get`], this needs no owned key.
    pub fn find(&self, order: impl Fn(&K) -> Ordering) -> Option<&V> {
        let (chunk, index) = self.search(order).ok()?;
        Some(&self.chunks[chunk][index].1)
    }

    /// Returns the index of a key's chunk and its index in that chunk. `Err` holds the position at which a missing key would be
    /// inserted.
    fn search(&self, order: impl Fn(&K) -> Ordering) -> Result<(usize, usize), (usize, usize)> {
        let chunk_index =
            self.chunks.partition_point(|chunk| chunk.last().is_some_and(|(last, _)| order(last).is_lt()));
        let Some(chunk) = self.chunks.get(chunk_index) else {
            return Err(self.chunks.last().map_or((0, 0), |last| (self.chunks.len() - 1, last.len())));
        };
        match chunk.binary_search_by(|(candidate, _)| order(candidate)) {
            Ok(index) => Ok((chunk_index, index)),
            Err(index) => Err((chunk_index, index)),
        }
    }

    /// Returns the pairs for whose keys `order` returns `Equal`. `order` must be consistent with the order of the keys,
    /// but may be coarser.
    pub fn range<'a>(&'a self, order: impl Fn(&K) -> Ordering + Clone + 'a) -> impl Iterator<Item = (&'a K, &'a V)> {
        let is_before_range = {
            let order = order.clone();
            move |chunk: &Chunk<K, V>| chunk.last().is_some_and(|(key, _)| order(key) == Ordering::Less)
        };
        let first_chunk = self.chunks.partition_point(is_before_range);
        let chunks = Iter { chunks: self.chunks[first_chunk..].iter(), chunk: [].iter(), remaining: None };
        let start_order = order.clone();
        chunks
            .skip_while(move |(key, _)| start_order(key) == Ordering::Less)
            .take_while(move |(key, _)| order(key).is_eq())
    }
}

impl<K: Ord, V> Table<K, V> {
    fn find_position(&self, key: &K) -> Result<(usize, usize), (usize, usize)> {
        self.search(|candidate| candidate.cmp(key))
    }

    /// Returns the value for `key`.
    pub fn get(&self, key: &K) -> Option<&V> {
        self.find_position(key).ok().map(|(chunk, index)| &self.chunks[chunk][index].1)
    }

    /// Returns true if the table contains `key`.
    pub fn contains_key(&self, key: &K) -> bool {
        self.find_position(key).is_ok()
    }
}

impl<K: Ord + Clone, V: Clone> Table<K, V> {
    /// Returns a mutable reference to the value for `key`, and copies its chunk if that is shared.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let (chunk, index) = self.find_position(key).ok()?;
        Some(&mut Arc::make_mut(&mut Arc::make_mut(&mut self.chunks)[chunk])[index].1)
    }

    /// Sets the value for `key`, and returns the previous value.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.find_position(&key) {
            Ok((chunk, index)) => {
                let chunk = Arc::make_mut(&mut Arc::make_mut(&mut self.chunks)[chunk]);
                Some(core::mem::replace(&mut chunk[index].1, value))
            }
            Err((chunk, index)) => {
                self.insert_at(chunk, index, (key, value));
                None
            }
        }
    }

    /// Returns the value for `key`, after inserting `value` if the key is missing.
    pub fn get_or_insert(&mut self, key: K, value: V) -> &mut V {
        let (chunk, index) = match self.find_position(&key) {
            Ok(found) => found,
            Err((chunk, index)) => self.insert_at(chunk, index, (key, value)),
        };
        &mut Arc::make_mut(&mut Arc::make_mut(&mut self.chunks)[chunk])[index].1
    }

    /// Returns the entry for `key`, for insertion or modification.
    pub fn entry(&mut self, key: K) -> TableEntry<'_, K, V> {
        TableEntry { table: self, key }
    }

    /// Inserts a new pair, and returns its position after any split of the chunk.
    fn insert_at(&mut self, chunk_index: usize, index: usize, pair: (K, V)) -> (usize, usize) {
        self.len += 1;
        let chunks = Arc::make_mut(&mut self.chunks);
        let Some(chunk) = chunks.get_mut(chunk_index) else {
            chunks.push(Arc::new(Vec::from([pair])));
            return (chunk_index, 0);
        };

        let chunk = Arc::make_mut(chunk);
        chunk.insert(index, pair);
        if chunk.len() <= MAX_CHUNK_LEN {
            return (chunk_index, index);
        }

        // Appending leaves the first chunk full, which suits sorted input. Any other insertion splits the chunk in
        // half.
        let split_at = if index + 1 == chunk.len() { MAX_CHUNK_LEN } else { MAX_CHUNK_LEN / 2 };
        let tail = chunk.split_off(split_at);
        chunks.insert(chunk_index + 1, Arc::new(tail));
        if index < split_at { (chunk_index, index) } else { (chunk_index + 1, index - split_at) }
    }

    /// Removes `key`, and returns its value if it was present.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        let (chunk_index, index) = self.find_position(key).ok()?;
        self.len -= 1;
        let chunks = Arc::make_mut(&mut self.chunks);
        let (_, value) = Arc::make_mut(&mut chunks[chunk_index]).remove(index);

        let remaining = chunks[chunk_index].len();
        if remaining == 0 {
            chunks.remove(chunk_index);
        } else if chunks.get(chunk_index + 1).is_some_and(|next| next.len() + remaining <= MAX_CHUNK_LEN / 2) {
            let next = chunks.remove(chunk_index + 1);
            Arc::make_mut(&mut chunks[chunk_index]).extend(next.iter().cloned());
        }
        Some(value)
    }

    /// Retains only the pairs for which `keep` returns true.
    pub fn retain(&mut self, mut keep: impl FnMut(&K, &V) -> bool) {
        let removed: Vec<K> =
            self.iter().filter(|(key, value)| !keep(key, value)).map(|(key, _)| key.clone()).collect();
        for key in removed {
            self.remove(&key);
        }
    }

    /// Removes all pairs.
    pub fn clear(&mut self) {
        *self = Table::new();
    }
}

impl<K: Ord, V: PartialEq> Table<K, V> {
    /// Returns, in order, the keys that are in only one of the tables or have different values in them.
    pub fn changed_keys<'a>(&'a self, other: &'a Table<K, V>) -> Vec<&'a K> {
        let mut keys = Vec::new();
        if self.ptr_eq(other) {
            return keys;
        }

        let (mut ours, mut theirs) =
            (TableCursor { chunks: &self.chunks, index: 0 }, TableCursor { chunks: &other.chunks, index: 0 });
        loop {
            if let (0, 0, Some(chunk), Some(other_chunk)) =
                (ours.index, theirs.index, ours.chunks.first(), theirs.chunks.first())
                && Arc::ptr_eq(chunk, other_chunk)
            {
                (ours.chunks, theirs.chunks) = (&ours.chunks[1..], &theirs.chunks[1..]);
                continue;
            }

            let order = match (ours.current_pair(), theirs.current_pair()) {
                (None, None) => return keys,
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some((key, _)), Some((other, _))) => key.cmp(other),
            };

            let cursor = if order == Ordering::Greater { &mut theirs } else { &mut ours };
            let Some((key, value)) = cursor.current_pair() else { return keys };
            cursor.advance();
            if order != Ordering::Equal {
                keys.push(key);
            } else {
                if theirs.current_pair().is_none_or(|(_, other)| value != other) {
                    keys.push(key);
                }
                theirs.advance();
            }
        }
    }
}

/// An entry of a [`Table`], which may be vacant.
pub struct TableEntry<'a, K, V> {
    table: &'a mut Table<K, V>,
    key: K,
}

impl<'a, K: Ord + Clone, V: Clone> TableEntry<'a, K, V> {
    /// Returns the value, after inserting the default if the key is missing.
    pub fn or_default(self) -> &'a mut V
    where
        V: Default,
    {
        self.table.get_or_insert(self.key, V::default())
    }
}

/// A position in a table during a comparison.
struct TableCursor<'a, K, V> {
    chunks: &'a [Chunk<K, V>],
    index: usize,
}

impl<'a, K, V> TableCursor<'a, K, V> {
    fn current_pair(&self) -> Option<&'a (K, V)> {
        self.chunks.first()?.get(self.index)
    }

    fn advance(&mut self) {
        self.index += 1;
        if self.chunks.first().is_some_and(|chunk| chunk.len() == self.index) {
            (self.chunks, self.index) = (&self.chunks[1..], 0);
        }
    }
}

/// An iterator over the pairs of a [`Table`] in key order.
pub struct Iter<'a, K, V> {
    chunks: core::slice::Iter<'a, Chunk<K, V>>,
    chunk: core::slice::Iter<'a, (K, V)>,
    /// The number of remaining pairs, if known. A serialised map must start with its length, because that is the form
    /// that all releases read.
    remaining: Option<usize>,
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some((key, value)) = self.chunk.next() {
                self.remaining = self.remaining.map(|remaining| remaining - 1);
                return Some((key, value));
            }
            self.chunk = self.chunks.next()?.iter();
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.remaining.unwrap_or_default(), self.remaining)
    }
}

impl<K, V> Clone for Iter<'_, K, V> {
    fn clone(&self) -> Self {
        Iter { chunks: self.chunks.clone(), chunk: self.chunk.clone(), remaining: self.remaining }
    }
}

impl<'a, K, V> IntoIterator for &'a Table<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Iter<'a, K, V> {
        self.iter()
    }
}

impl<K: Ord + Clone, V: Clone> FromIterator<(K, V)> for Table<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(pairs: I) -> Self {
        let mut table = Table::new();
        table.extend(pairs);
        table
    }
}

impl<K: Ord + Clone, V: Clone> Extend<(K, V)> for Table<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, pairs: I) {
        for (key, value) in pairs {
            self.insert(key, value);
        }
    }
}

impl<K: Ord, V> Index<&K> for Table<K, V> {
    type Output = V;

    /// # Panics
    /// Panics if the key is missing.
    fn index(&self, key: &K) -> &V {
        let (chunk, index) = self.find_position(key).unwrap_or_else(|_| panic!("no such key"));
        &self.chunks[chunk][index].1
    }
}

impl<K, V> Clone for Table<K, V> {
    fn clone(&self) -> Self {
        Table { chunks: self.chunks.clone(), len: self.len }
    }
}

impl<K, V> Default for Table<K, V> {
    fn default() -> Self {
        Table::new()
    }
}

impl<K: Ord, V: PartialEq> PartialEq for Table<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.changed_keys(other).is_empty()
    }
}

impl<K: Ord, V: Eq> Eq for Table<K, V> {}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for Table<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

impl<K: Serialize, V: Serialize> Serialize for Table<K, V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self)
    }
}

impl<'de, K: Deserialize<'de> + Ord + Clone, V: Deserialize<'de> + Clone> Deserialize<'de> for Table<K, V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(alloc::collections::BTreeMap::<K, V>::deserialize(deserializer)?.into_iter().collect())
    }
}

/// An ordered copy-on-write set, based on [`Table`].
#[derive(Clone, PartialEq, Eq)]
pub struct TableSet<K: Ord>(Table<K, ()>);

impl<K: Ord + Clone> TableSet<K> {
    /// Creates an empty set.
    pub fn new() -> TableSet<K> {
        TableSet(Table::new())
    }

    /// Returns true if the set contains `key`.
    pub fn contains(&self, key: &K) -> bool {
        self.0.contains_key(key)
    }

    /// Returns true if the set has no keys.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds `key`, and returns true if it was not present.
    pub fn insert(&mut self, key: K) -> bool {
        self.0.insert(key, ()).is_none()
    }

    /// Removes `key`, and returns true if it was present.
    pub fn remove(&mut self, key: &K) -> bool {
        self.0.remove(key).is_some()
    }

    /// Iterates over the keys in order.
    pub fn iter(&self) -> impl Iterator<Item = &K> + Clone {
        self.0.keys()
    }

    /// Returns, in order, the keys that are in only one of the sets.
    pub fn changed_keys<'a>(&'a self, other: &'a TableSet<K>) -> Vec<&'a K> {
        self.0.changed_keys(&other.0)
    }
}

impl<K: Ord> Default for TableSet<K> {
    fn default() -> Self {
        TableSet(Table::new())
    }
}

impl<K: Ord + Clone> FromIterator<K> for TableSet<K> {
    fn from_iter<I: IntoIterator<Item = K>>(keys: I) -> Self {
        TableSet(keys.into_iter().map(|key| (key, ())).collect())
    }
}

impl<K: Ord + Clone> Extend<K> for TableSet<K> {
    fn extend<I: IntoIterator<Item = K>>(&mut self, keys: I) {
        self.0.extend(keys.into_iter().map(|key| (key, ())));
    }
}

impl<K: Ord + fmt::Debug> fmt::Debug for TableSet<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl<K: Ord + Serialize> Serialize for TableSet<K> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.keys())
    }
}

impl<'de, K: Deserialize<'de> + Ord + Clone> Deserialize<'de> for TableSet<K> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(BTreeSet::<K>::deserialize(deserializer)?.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::collections::BTreeMap;

    /// Returns the next number of a deterministic pseudo-random sequence.
    fn next_random(seed: &mut u64) -> u64 {
        *seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        *seed >> 33
    }

    #[test]
    fn behaves_like_btree_map_and_leaves_clones_unchanged() {
        let (mut table, mut map, mut seed) = (Table::new(), BTreeMap::new(), 7);
        let (mut old, mut old_map) = (table.clone(), map.clone());
        for step in 0..20_000u64 {
            let (key, operation) = (next_random(&mut seed) % 400, next_random(&mut seed) % 8);
            match operation {
                0..4 => assert_eq!(table.insert(key, step), map.insert(key, step)),
                4 => *table.get_or_insert(key, step) += 1,
                _ => assert_eq!(table.remove(&key), map.remove(&key)),
            }
            if operation == 4 {
                *map.entry(key).or_insert(step) += 1;
            }

            assert_eq!((table.get(&key), table.len()), (map.get(&key), map.len()));
            if step % 50 == 0 {
                assert!(table.iter().eq(map.iter()) && old.iter().eq(old_map.iter()));
                let all_keys = map.keys().chain(old_map.keys()).collect::<BTreeSet<_>>();
                let expected: Vec<&u64> = all_keys.into_iter().filter(|key| map.get(key) != old_map.get(key)).collect();
                assert_eq!((table.changed_keys(&old), old.changed_keys(&table)), (expected.clone(), expected));
                assert!(table.chunks.iter().all(|chunk| !chunk.is_empty() && chunk.len() <= MAX_CHUNK_LEN));
                (old, old_map) = (table.clone(), map.clone());
            }
        }

        table.retain(|key, _| key % 3 == 0);
        map.retain(|key, _| key % 3 == 0);
        assert!(table.iter().eq(map.iter()) && table != old && table == map.into_iter().collect());
    }

    #[test]
    fn range_returns_the_keys_that_compare_equal() {
        let table: Table<(u32, u32), ()> = (0..300).map(|number| ((number / 3, number % 3), ())).collect();
        for wanted in [0, 1, 50, 99] {
            let found: Vec<u32> = table.range(|(key, _)| key.cmp(&wanted)).map(|((_, last), ())| *last).collect();
            assert_eq!(found, [0, 1, 2]);
        }
        assert_eq!(table.range(|(key, _)| key.cmp(&100)).count(), 0);
    }

    /// A change copies only one chunk, so its cost stays the same when the table is ten times as large.
    #[test]
    fn a_change_copies_only_one_chunk() {
        for pairs in [500u32, 5000] {
            let table: Table<u32, u32> = (0..pairs).map(|key| (key, key)).collect();
            let mut next = table.clone();
            next.insert(pairs / 2, 0);
            let copied = next.chunks.iter().filter(|chunk| !table.chunks.iter().any(|old| Arc::ptr_eq(old, chunk)));
            assert_eq!(copied.map(|chunk| chunk.len()).sum::<usize>(), MAX_CHUNK_LEN);
        }
    }
}
