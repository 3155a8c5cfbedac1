//! Outbox changes and the key layout.
//!
//! | key | value |
//! |---|---|
//! | `o` + number | An open row: the CDR to use if the call is never closed, either its answered row or the row after its failed attempts. Each further answered leg left by a transfer has a non-final one. An open row with a reason has ended, but it is undecided which node closes it |
//! | `q` + number | A CSV file that begins with this row and has no mirror yet; see `outbox/unmirrored.rs` |
//! | `r` + number | A finished row |
//! | `r` | The CSV export's cursor, for a replica that holds exported rows; see `outbox/sinks.rs` |
//! | `c` + reader | The reader's cursor: its first unconsumed row |
//! | `d` + call | What a standalone node needs to end the call after a crash; see `outbox/teardowns.rs` |
//! | `f` | The row range and name of the file being written, so that a crash between the rename and the cursor update duplicates nothing |
//! | `h` | This process's last heartbeat, to the second |
//! | `i` | The node that owns the outbox, see `outbox/home.rs` |
//! | `t` + call | When this node took the call over; or when it left the call to another node, and until when it reports the call as undecided |
//! | `k` + node (+ key) | The replica of another node's rows, see `outbox/replicas.rs` |
//! | `v` | The replicas that come from an outdated disk, see `outbox/recovery.rs` |
//! | `m` | Progress of migrating an earlier release's outbox, see `outbox/former.rs` |
//! | `x` + key | An unreadable value, kept for repair so that one bad row never blocks the others |

use placement::NodeId;
use serde::{Deserialize, Serialize};

/// One change to the outbox's keys. Changes of CDR rows are also sent in this form to the node that holds the replica.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) enum KeyValueOp {
    Put(#[serde(with = "serde_bytes")] Vec<u8>, #[serde(with = "serde_bytes")] Vec<u8>),
    Delete(#[serde(with = "serde_bytes")] Vec<u8>),
    /// Deletes a half-open key range.
    DeleteRange(#[serde(with = "serde_bytes")] Vec<u8>, #[serde(with = "serde_bytes")] Vec<u8>),
}

/// An [`KeyValueOp`] that is decoded without copying, for readers, which skip most changes.
#[derive(Deserialize)]
#[allow(dead_code, reason = "all fields must be decoded to find the next change")]
pub(crate) enum KeyValueOpRef<'b> {
    Put(&'b [u8], &'b [u8]),
    Delete(&'b [u8]),
    DeleteRange(&'b [u8], &'b [u8]),
}

impl KeyValueOpRef<'_> {
    /// As [`KeyValueOp::finished_row`].
    pub(crate) fn finished_row(&self) -> Option<(u64, &[u8])> {
        let Self::Put(key, value) = *self else { return None };
        Some((row_number(key)?, value))
    }
}

/// Open and finished rows have keys in `ROWS..ROWS_END`.
pub(crate) const ROW_KEY_RANGE_START: &[u8] = b"o";
/// The exclusive end of the key range of open and finished rows; see [`ROW_KEY_RANGE_START`].
pub(crate) const ROW_KEY_RANGE_END: &[u8] = b"s";
/// The removed nodes whose replicas were on this disk when it was last found to be outdated.
pub(crate) const OUTDATED_REPLICAS_KEY: &[u8] = b"v";
/// The longest row key, plus one byte for the end of a range.
const ROW_KEY_BYTES: usize = 10;

impl KeyValueOp {
    /// Whether the change affects only what is replicated: rows, and the descriptions of unmirrored files.
    pub(crate) fn changes_only_replicated_rows(&self) -> bool {
        let is_row = |key: &[u8]| matches!(key, [b'o' | b'q' | b'r', ..]) && key.len() <= ROW_KEY_BYTES;
        match self {
            Self::Put(key, _) | Self::Delete(key) => is_row(key),
            Self::DeleteRange(from, to) => is_row(from) && (is_row(to) || to == ROW_KEY_RANGE_END) && from <= to,
        }
    }

    /// Whether the change concerns the description of an unmirrored file, which nodes before protocol 17 reject.
    pub(crate) fn changes_unmirrored_file(&self) -> bool {
        let (Self::Put(key, _) | Self::Delete(key) | Self::DeleteRange(_, key)) = self;
        file_number(key).is_some()
    }

    /// The bytes of its keys and value.
    pub(crate) fn size_bytes(&self) -> usize {
        match self {
            Self::Put(first, second) | Self::DeleteRange(first, second) => first.len() + second.len(),
            Self::Delete(key) => key.len(),
        }
    }

    /// Returns the same operation with `prefix` prepended to its keys.
    pub(crate) fn with_key_prefix(self, prefix: &[u8]) -> Self {
        match self {
            Self::Put(key, value) => Self::Put([prefix, &key].concat(), value),
            Self::Delete(key) => Self::Delete([prefix, &key].concat()),
            Self::DeleteRange(from, to) => Self::DeleteRange([prefix, &from].concat(), [prefix, &to].concat()),
        }
    }

    /// The number and value of the finished row that the change adds, if any.
    pub(crate) fn finished_row(&self) -> Option<(u64, &[u8])> {
        match self {
            Self::Put(key, value) => Some((row_number(key)?, value)),
            Self::Delete(_) | Self::DeleteRange(..) => None,
        }
    }
}

/// Changes applied atomically.
#[derive(Default)]
pub(crate) struct KeyValueBatch(pub(crate) Vec<KeyValueOp>);

impl KeyValueBatch {
    pub(crate) fn put(&mut self, key: impl AsRef<[u8]>, value: impl Into<Vec<u8>>) {
        self.0.push(KeyValueOp::Put(key.as_ref().to_vec(), value.into()));
    }

    pub(crate) fn delete(&mut self, key: impl AsRef<[u8]>) {
        self.0.push(KeyValueOp::Delete(key.as_ref().to_vec()));
    }

    /// Deletes the keys in `from..to`.
    pub(crate) fn delete_range(&mut self, from: impl AsRef<[u8]>, to: impl AsRef<[u8]>) {
        self.0.push(KeyValueOp::DeleteRange(from.as_ref().to_vec(), to.as_ref().to_vec()));
    }
}

/// The key of an open row.
pub(crate) fn open_key(number: u64) -> [u8; 9] {
    numbered_key(b'o', number)
}

/// The key of a finished row.
pub(crate) fn row_key(number: u64) -> [u8; 9] {
    numbered_key(b'r', number)
}

/// The number of a finished row; `None` for any other key.
pub(crate) fn row_number(key: &[u8]) -> Option<u64> {
    number_in_key(b'r', key)
}

/// The key of the unmirrored file that begins with this row.
pub(crate) fn file_key(first: u64) -> [u8; 9] {
    numbered_key(b'q', first)
}

/// The first row of an unmirrored file; `None` for any other key.
pub(crate) fn file_number(key: &[u8]) -> Option<u64> {
    number_in_key(b'q', key)
}

/// The number of an open row; `None` for any other key.
pub(crate) fn open_number(key: &[u8]) -> Option<u64> {
    number_in_key(b'o', key)
}

/// The key under which the metadata of another node's CDR replica is stored.
pub(crate) fn copy_key(node: NodeId) -> [u8; 9] {
    let mut key = [b'k'; 9];
    key[1..].copy_from_slice(&node.to_be_bytes());
    key
}

/// The key of a row in another node's replica.
pub(crate) fn copied_key(node: NodeId, key: &[u8]) -> Vec<u8> {
    [&copy_key(node)[..], key].concat()
}

fn numbered_key(kind: u8, number: u64) -> [u8; 9] {
    let mut key = [kind; 9];
    key[1..].copy_from_slice(&number.to_be_bytes());
    key
}

fn number_in_key(kind: u8, key: &[u8]) -> Option<u64> {
    let (first, rest) = key.split_first()?;
    if *first != kind {
        return None;
    }
    rest.try_into().ok().map(u64::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes of all releases exchange changes in this encoding.
    #[test]
    fn change_encoding_matches_the_released_format() {
        let ops = [
            KeyValueOp::Put(vec![7, 200], vec![3]),
            KeyValueOp::Delete(vec![8]),
            KeyValueOp::DeleteRange(vec![], vec![9, 255]),
        ];
        let written = postcard::to_allocvec(&ops).expect("written");
        assert_eq!(written, [0, 2, 7, 200, 1, 3, 1, 1, 8, 2, 0, 2, 9, 255]);
        assert_eq!(postcard::from_bytes::<[KeyValueOp; 3]>(&written).expect("reads"), ops);
        let borrowed = postcard::from_bytes::<[KeyValueOpRef<'_>; 3]>(&written).expect("reads");
        assert!(matches!(
            borrowed,
            [KeyValueOpRef::Put([7, 200], [3]), KeyValueOpRef::Delete([8]), KeyValueOpRef::DeleteRange([], [9, 255])]
        ));
    }

    #[test]
    fn keys_of_rows_sort_by_their_numbers() {
        assert!(open_key(255) < open_key(256) && open_key(u64::MAX) < row_key(0));
        assert_eq!((row_number(&row_key(7)), open_number(&open_key(8))), (Some(7), Some(8)));
        assert_eq!((row_number(&open_key(7)), row_number(b"r"), open_number(b"")), (None, None, None));
    }
}
