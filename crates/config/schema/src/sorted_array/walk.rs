//! Walks two sorted arrays in parallel.

use super::{SortedArray, SortedEntry};
use std::cmp::Ordering;
use std::sync::Arc;

/// Calls `differs`, in key order, for each key present on only one side, and for each common key in unshared chunks.
/// The caller must check whether the latter actually differ.
pub(crate) fn walk<'r, E: SortedEntry>(
    before: &'r SortedArray<E>,
    after: &'r SortedArray<E>,
    mut differs: impl FnMut(Option<&'r E>, Option<&'r E>),
) {
    let (mut old, mut new) = (SortedArrayCursor::of(before), SortedArrayCursor::of(after));
    loop {
        if old.shares_piece(&new) {
            old.next_piece();
            new.next_piece();
            continue;
        }
        let order = match (old.entry(), new.entry()) {
            (None, None) => return,
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (Some(was), Some(is)) => was.key().cmp(&is.key()),
        };
        match order {
            Ordering::Less => differs(old.take(), None),
            Ordering::Greater => differs(None, new.take()),
            Ordering::Equal => differs(old.take(), new.take()),
        }
    }
}

/// A cursor over all chunks.
struct SortedArrayCursor<'r, E> {
    pieces: &'r [Arc<Vec<E>>],
    at: usize,
}

impl<'r, E: SortedEntry> SortedArrayCursor<'r, E> {
    fn of(runs: &'r SortedArray<E>) -> Self {
        Self { pieces: &runs.pieces, at: 0 }
    }

    fn entry(&self) -> Option<&'r E> {
        self.pieces.first()?.get(self.at)
    }

    fn take(&mut self) -> Option<&'r E> {
        let piece = self.pieces.first()?;
        let entry = piece.get(self.at);
        self.at += 1;
        if self.at >= piece.len() {
            self.next_piece();
        }
        entry
    }

    fn next_piece(&mut self) {
        self.pieces = self.pieces.get(1..).unwrap_or_default();
        self.at = 0;
    }

    /// Whether both cursors are at the start of the same chunk. Keys ascend, so no shared chunk is missed: the cursor
    /// that reaches it first waits for the other.
    fn shares_piece(&self, other: &Self) -> bool {
        let both = self.pieces.first().zip(other.pieces.first());
        self.at == 0 && other.at == 0 && both.is_some_and(|(a, b)| Arc::ptr_eq(a, b))
    }
}
