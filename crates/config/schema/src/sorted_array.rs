//! A chunked, copy-on-write sorted array, for tables with millions of small rows.
//!
//! A clone copies one pointer per chunk, a change copies only the affected chunks, and a comparison skips shared
//! chunks. Ascending inserts fill every chunk completely; any other order leaves them at least three quarters full.

mod walk;

pub(crate) use walk::walk;

use std::sync::Arc;

/// An element of the array.
pub trait SortedEntry: Copy {
    /// The sort and lookup key.
    type Key: Ord + Copy;

    /// Maximum entries per chunk. Larger chunks slow down small changes and lookups; smaller ones slow down clones.
    const FULL: usize;

    /// The entry's unique key.
    fn key(&self) -> Self::Key;
}

/// Entries sorted by key.
#[derive(Clone, Debug)]
pub struct SortedArray<E: SortedEntry> {
    /// The first key of each chunk, stored contiguously for searching.
    firsts: Vec<E::Key>,
    /// The chunks; none is empty.
    pieces: Vec<Arc<Vec<E>>>,
    len: usize,
}

/// The position of an entry, valid until the next change.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct SortedArrayPosition {
    piece: usize,
    at: usize,
}

impl<E: SortedEntry> Default for SortedArray<E> {
    fn default() -> Self {
        Self::new()
    }
}

impl<E: SortedEntry> SortedArray<E> {
    pub(crate) const fn new() -> Self {
        Self { firsts: Vec::new(), pieces: Vec::new(), len: 0 }
    }

    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &E> {
        self.pieces.iter().flat_map(|piece| piece.iter())
    }

    /// Iterates over entries with keys >= `key`.
    pub(crate) fn iter_from(&self, key: E::Key) -> impl Iterator<Item = &E> {
        let piece = self.piece_of(key);
        let below = self.pieces.get(piece).map_or(0, |entries| entries.partition_point(|entry| entry.key() < key));
        self.pieces.iter().skip(piece).flat_map(|entries| entries.iter()).skip(below)
    }

    /// The entry with this key.
    pub fn get(&self, key: E::Key) -> Option<&E> {
        let piece = self.pieces.get(self.piece_of(key))?;
        piece.binary_search_by_key(&key, E::key).ok().map(|at| &piece[at])
    }

    /// The position of the greatest key <= `key`.
    pub(crate) fn last_up_to(&self, key: E::Key) -> Option<SortedArrayPosition> {
        let piece = self.piece_of(key);
        let at = self.pieces.get(piece)?.partition_point(|entry| entry.key() <= key);
        Some(SortedArrayPosition { piece, at: at.checked_sub(1)? })
    }

    /// Like [`SortedArray::last_up_to`], for a key less than that of the entry after `place`. Uses exponential search
    /// from there, because nearby entries are in the CPU cache.
    pub(crate) fn last_up_to_before(&self, place: SortedArrayPosition, key: E::Key) -> Option<SortedArrayPosition> {
        if self.firsts[place.piece] > key {
            return self.last_up_to(key);
        }
        let piece = &self.pieces[place.piece];
        let (mut above, mut step) = (place.at + 1, 1);
        loop {
            let at = above.saturating_sub(step);
            if piece[at].key() <= key {
                let within = piece[at..above].partition_point(|entry| entry.key() <= key);
                return Some(SortedArrayPosition { at: at + within - 1, ..place });
            }
            (above, step) = (at, step * 2);
        }
    }

    pub(crate) fn at(&self, place: SortedArrayPosition) -> &E {
        &self.pieces[place.piece][place.at]
    }

    /// The previous position, if any.
    pub(crate) fn before(&self, place: SortedArrayPosition) -> Option<SortedArrayPosition> {
        if let Some(at) = place.at.checked_sub(1) {
            return Some(SortedArrayPosition { at, ..place });
        }
        let piece = place.piece.checked_sub(1)?;
        Some(SortedArrayPosition { piece, at: self.pieces[piece].len() - 1 })
    }

    /// Inserts an entry, replacing any with the same key.
    pub fn put(&mut self, entry: E) {
        memory_budget::check();
        let key = entry.key();
        let (piece, pieces) = (self.piece_of(key), self.pieces.len());
        let Some(entries) = self.pieces.get_mut(piece) else {
            self.push_piece(entry, 4);
            return;
        };
        let entries = Arc::make_mut(entries);
        match place_in(entries, key) {
            Ok(at) => entries[at] = entry,
            Err(at) if at == E::FULL && piece + 1 == pieces => self.push_piece(entry, E::FULL),
            Err(at) => {
                self.len += 1;
                if at == 0 {
                    self.firsts[piece] = key;
                }
                if entries.len() < E::FULL {
                    insert(entries, at, entry);
                } else {
                    self.split(piece, at, entry);
                }
            }
        }
    }

    /// Removes the entry for `key` and returns whether it existed.
    pub(crate) fn remove(&mut self, key: E::Key) -> bool {
        let piece = self.piece_of(key);
        let found = self.pieces.get(piece).and_then(|entries| entries.binary_search_by_key(&key, E::key).ok());
        let Some(at) = found else { return false };
        let entries = Arc::make_mut(&mut self.pieces[piece]);
        entries.remove(at);
        // Free unused capacity once it reaches a third.
        if entries.capacity() > 8.max(entries.len() * 3 / 2) {
            entries.shrink_to(entries.len() * 9 / 8);
        }
        self.len -= 1;
        match entries.first() {
            None => {
                self.pieces.remove(piece);
                self.firsts.remove(piece);
            }
            Some(first) => {
                self.firsts[piece] = first.key();
                if entries.len() < E::FULL / 4 {
                    self.join(piece);
                }
            }
        }
        true
    }

    /// The index of the chunk that contains or would contain `key`.
    fn piece_of(&self, key: E::Key) -> usize {
        // Fast path: an ordered load always appends.
        if self.firsts.last().is_some_and(|last| *last <= key) {
            return self.firsts.len() - 1;
        }
        self.firsts.partition_point(|first| *first <= key).saturating_sub(1)
    }

    fn push_piece(&mut self, entry: E, room: usize) {
        let mut entries = Vec::with_capacity(room);
        entries.push(entry);
        self.firsts.push(entry.key());
        self.pieces.push(Arc::new(entries));
        self.len += 1;
    }

    /// Splits a full chunk in two and inserts an entry.
    fn split(&mut self, piece: usize, at: usize, entry: E) {
        let lower = Arc::make_mut(&mut self.pieces[piece]);
        let mut upper = lower.split_off(E::FULL / 2);
        lower.shrink_to_fit();
        if at <= E::FULL / 2 {
            insert(lower, at, entry);
        } else {
            insert(&mut upper, at - E::FULL / 2, entry);
        }
        self.firsts.insert(piece + 1, upper[0].key());
        self.pieces.insert(piece + 1, Arc::new(upper));
    }

    /// Merges a small chunk with a neighbour that has room, to avoid long-term fragmentation.
    fn join(&mut self, piece: usize) {
        let room = |other: usize| {
            let other = self.pieces.get(other)?;
            (self.pieces[piece].len() + other.len() <= E::FULL * 3 / 4).then_some(())
        };
        let lower = match piece.checked_sub(1) {
            Some(before) if room(before).is_some() => before,
            _ if room(piece + 1).is_some() => piece,
            _ => return,
        };
        let upper = self.pieces.remove(lower + 1);
        self.firsts.remove(lower + 1);
        let entries = Arc::make_mut(&mut self.pieces[lower]);
        entries.reserve_exact(upper.len());
        entries.extend_from_slice(&upper);
    }
}

impl<E: SortedEntry> Extend<E> for SortedArray<E> {
    fn extend<I: IntoIterator<Item = E>>(&mut self, entries: I) {
        entries.into_iter().for_each(|entry| self.put(entry));
    }
}

/// Binary-searches a chunk for `key`.
fn place_in<E: SortedEntry>(entries: &[E], key: E::Key) -> Result<usize, usize> {
    match entries.last() {
        Some(last) if last.key() < key => Err(entries.len()),
        Some(_) | None => entries.binary_search_by_key(&key, E::key),
    }
}

/// Inserts, growing capacity by a quarter; `Vec`'s doubling would leave half unused.
fn insert<E: SortedEntry>(entries: &mut Vec<E>, at: usize, entry: E) {
    if entries.len() == entries.capacity() {
        entries.reserve_exact((entries.len() / 4).max(4).min(E::FULL - entries.len()));
    }
    entries.insert(at, entry);
}

#[cfg(test)]
mod tests;
