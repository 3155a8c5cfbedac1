//! A sorted copy-on-write map, so that revisions of a table with a million rows share nearly all their memory.
//!
//! A clone copies one pointer. A change copies one chunk and the list of chunks, and a comparison skips shared chunks.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::sync::Arc;

/// Maximum entries per chunk.
const MAX_COW_MAP_CHUNK_ENTRIES: usize = 512;

/// A map sorted by key, with cheap clones.
#[derive(Clone, Debug)]
pub struct CowMap<K, V> {
    chunks: Arc<Vec<CowMapChunk<K, V>>>,
    len: usize,
}

#[derive(Clone, Debug)]
struct CowMapChunk<K, V> {
    /// A copy of the first key, so that a search reads only one chunk.
    first: K,
    /// The chunk's entries, sorted by key. Never empty.
    entries: Arc<Vec<(K, V)>>,
}

impl<K, V> Default for CowMap<K, V> {
    fn default() -> Self {
        Self { chunks: Arc::default(), len: 0 }
    }
}

impl<K: Ord + Clone, V: Clone> CowMap<K, V> {
    /// The number of entries.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Whether there are no entries.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The value for a key.
    #[must_use]
    #[inline]
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (chunk, at) = self.search(key);
        at.ok().map(|at| &self.chunks[chunk].entries[at].1)
    }

    /// Whether the key has a value.
    #[must_use]
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.search(key).1.is_ok()
    }

    /// The entries in key order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> + Clone {
        self.chunks.iter().flat_map(|chunk| chunk.entries.iter()).map(|(key, value)| (key, value))
    }

    /// The entries with keys >= `from`, or all of them.
    pub fn iter_from<'m>(&'m self, from: Option<&K>) -> impl Iterator<Item = (&'m K, &'m V)> + use<'m, K, V> {
        let (chunk, Ok(at) | Err(at)) = from.map_or((0, Ok(0)), |key| self.search(key));
        self.chunks[chunk..].iter().flat_map(|chunk| chunk.entries.iter()).skip(at).map(|(key, value)| (key, value))
    }

    /// The number of entries with keys >= `from` and < `to`. It reads only the lengths of the chunks between them.
    pub(crate) fn count_between(&self, from: &K, to: &K) -> usize {
        let ((first, Ok(start) | Err(start)), (last, Ok(end) | Err(end))) = (self.search(from), self.search(to));
        self.chunks[first..last].iter().map(|chunk| chunk.entries.len()).sum::<usize>() + end - start
    }

    /// The keys in order.
    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &K> + Clone {
        self.iter().map(|(key, _)| key)
    }

    /// The values in key order.
    pub fn values(&self) -> impl DoubleEndedIterator<Item = &V> + Clone {
        self.iter().map(|(_, value)| value)
    }

    /// Sets the value for a key and returns the previous one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let (index, at) = self.search(&key);
        let chunks = Arc::make_mut(&mut self.chunks);
        let at = match at {
            Ok(at) => return Some(std::mem::replace(&mut Arc::make_mut(&mut chunks[index].entries)[at].1, value)),
            Err(at) => at,
        };
        self.len += 1;
        // Ascending inserts, as when loading, fill every chunk completely.
        if chunks.is_empty() || (at == MAX_COW_MAP_CHUNK_ENTRIES && index + 1 == chunks.len()) {
            chunks.push(CowMapChunk { first: key.clone(), entries: Arc::new(vec![(key, value)]) });
            return None;
        }
        let chunk = &mut chunks[index];
        if at == 0 {
            chunk.first = key.clone();
        }
        let entries = Arc::make_mut(&mut chunk.entries);
        if entries.len() == entries.capacity() {
            entries.reserve_exact(MAX_COW_MAP_CHUNK_ENTRIES / 16);
        }
        entries.insert(at, (key, value));
        if entries.len() > MAX_COW_MAP_CHUNK_ENTRIES {
            let upper = entries.split_off(MAX_COW_MAP_CHUNK_ENTRIES / 2);
            entries.shrink_to_fit();
            chunks.insert(index + 1, CowMapChunk { first: upper[0].0.clone(), entries: Arc::new(upper) });
        }
        None
    }

    /// Removes a key and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let (index, at) = self.search(key);
        let at = at.ok()?;
        let chunks = Arc::make_mut(&mut self.chunks);
        let entries = Arc::make_mut(&mut chunks[index].entries);
        let (_, value) = entries.remove(at);
        self.len -= 1;
        match entries.first().map(|(first, _)| first.clone()) {
            Some(first) => chunks[index].first = first,
            None => drop(chunks.remove(index)),
        }
        Some(value)
    }

    /// Calls `differs`, in key order, with each key whose value differs in `after`, and its old and new value.
    pub fn differences<'m>(&'m self, after: &'m Self, mut differs: impl FnMut(&'m K, Option<&'m V>, Option<&'m V>))
    where
        V: PartialEq,
    {
        if Arc::ptr_eq(&self.chunks, &after.chunks) {
            return;
        }
        let (mut old, mut new) =
            (CowMapCursor { chunks: &self.chunks, at: 0 }, CowMapCursor { chunks: &after.chunks, at: 0 });
        loop {
            if let (Some(a), Some(b), 0, 0) = (old.chunks.first(), new.chunks.first(), old.at, new.at)
                && Arc::ptr_eq(&a.entries, &b.entries)
            {
                (old.chunks, new.chunks) = (&old.chunks[1..], &new.chunks[1..]);
                continue;
            }
            let (key, order) = match (old.key(), new.key()) {
                (None, None) => return,
                (Some(key), None) => (key, Ordering::Less),
                (None, Some(key)) => (key, Ordering::Greater),
                (Some(a), Some(b)) => (a.min(b), a.cmp(b)),
            };
            let (was, now) = (order.is_le().then(|| old.take()), order.is_ge().then(|| new.take()));
            if was != now {
                differs(key, was, now);
            }
        }
    }

    /// The chunk that holds or would hold `key`, and the position within it.
    #[inline]
    fn search<Q: Ord + ?Sized>(&self, key: &Q) -> (usize, Result<usize, usize>)
    where
        K: Borrow<Q>,
    {
        let index = self.chunks.partition_point(|chunk| chunk.first.borrow() <= key).saturating_sub(1);
        let within = |chunk: &CowMapChunk<K, V>| chunk.entries.binary_search_by(|(known, _)| known.borrow().cmp(key));
        (index, self.chunks.get(index).map_or(Err(0), within))
    }
}

struct CowMapCursor<'m, K, V> {
    chunks: &'m [CowMapChunk<K, V>],
    at: usize,
}

impl<'m, K, V> CowMapCursor<'m, K, V> {
    fn key(&self) -> Option<&'m K> {
        self.chunks.first().map(|chunk| &chunk.entries[self.at].0)
    }

    fn take(&mut self) -> &'m V {
        let entries = &self.chunks[0].entries;
        let value = &entries[self.at].1;
        self.at += 1;
        if self.at == entries.len() {
            (self.chunks, self.at) = (&self.chunks[1..], 0);
        }
        value
    }
}

impl<K: Ord + Clone, V: Clone + PartialEq> PartialEq for CowMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && (Arc::ptr_eq(&self.chunks, &other.chunks) || self.iter().eq(other.iter()))
    }
}

impl<K: Ord + Clone + Borrow<Q>, V: Clone, Q: Ord + ?Sized> std::ops::Index<&Q> for CowMap<K, V> {
    type Output = V;

    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the key is in the map")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::{BTreeMap, BTreeSet};

    #[test]
    fn behaves_like_a_btree_map_and_leaves_clones_unchanged() {
        let (mut map, mut model) = (CowMap::default(), BTreeMap::new());
        for round in 0..12_u64 {
            let (before, model_before) = (map.clone(), model.clone());
            for step in 0..1500 {
                let random = primitives::splitmix::mix(round * 10_000 + step);
                let key = if round == 0 { step } else { random % 3000 };
                if round > 8 || (round > 0 && random >> 60 < 4) {
                    assert_eq!(map.remove(&key), model.remove(&key));
                } else {
                    assert_eq!(map.insert(key, round), model.insert(key, round));
                }
            }
            assert!(map.iter().eq(model.iter()) && before.iter().eq(model_before.iter()));
            assert!(map.iter_from(Some(&1234)).eq(model.range(1234..)) && map.len() == model.len());
            let mut found = Vec::new();
            before.differences(&map, |key, was, now| found.push((key, was, now)));
            let keys: BTreeSet<&u64> = model.keys().chain(model_before.keys()).collect();
            let expected = keys.into_iter().map(|key| (key, model_before.get(key), model.get(key)));
            assert_eq!(found, expected.filter(|(_, was, now)| was != now).collect::<Vec<_>>());
        }
    }

    #[test]
    fn changing_one_entry_copies_one_chunk() {
        let mut map = CowMap::default();
        for key in 0..10_000 {
            map.insert(key, 0);
        }
        let before = map.clone();
        map.insert(5000, 1);
        let copied = before.chunks.iter().zip(map.chunks.iter()).filter(|(a, b)| !Arc::ptr_eq(&a.entries, &b.entries));
        assert_eq!(copied.count(), 1);
    }
}
