//! Receipts: what became of the API requests that had an `Idempotency-Key`. Every node replicates them.
//!
//! They are bounded by size rather than by age, so that no wrong clock can erase them.

use primitives::clock::Wall;
use primitives::secret::hex;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, BTreeSet};

/// The bytes of receipts that are kept for the provider's tokens, and again for all accounts.
const RECEIPT_POOL_BYTES: usize = 16 << 20;
/// The bytes that a receipt counts as, apart from its response. All nodes must agree on this and on
/// [`RECEIPT_POOL_BYTES`].
const RECEIPT_OVERHEAD_BYTES: usize = 512;

/// Whose space a receipt takes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum ReceiptOwner {
    /// A token of the provider, by name.
    Token(String),
    /// An account, whichever token acts for it.
    Account(String),
}

/// The record of one idempotency key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct IdempotencyReceipt {
    /// The hash of the key and its client.
    pub key: String,
    /// Whose space it takes.
    pub owner: ReceiptOwner,
    /// A random number that tells the attempts with this key apart.
    pub attempt: u64,
    /// What became of that attempt.
    pub progress: IdempotentRequestState,
}

/// What became of a request.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum IdempotentRequestState {
    /// A node is executing it. If this time passes, the node has failed.
    RunningUntil(Wall),
    /// It failed, but may have taken effect.
    Unknown,
    /// It succeeded.
    Done(StoredResponse),
}

/// A successful request and its response.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct StoredResponse {
    /// The request's [`RequestFingerprint`].
    pub request: String,
    /// The HTTP status.
    pub status: u16,
    /// The response's headers.
    pub headers: Vec<(String, String)>,
    /// The response's body; `None` if it is confidential or too long.
    pub body: Option<String>,
}

/// The hash of a request, computed while it arrives.
#[derive(Clone, Default)]
pub struct RequestFingerprint(Sha256);

impl RequestFingerprint {
    /// Adds the next bytes.
    pub fn add(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// The hash of the bytes so far, in hexadecimal.
    #[must_use]
    pub fn hex(&self) -> String {
        hex(&self.0.clone().finalize())
    }
}

/// A change of the receipts. Applying it twice has the effect of once.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ReceiptChange {
    /// Claims a free key, or records the end of an attempt. The first success is final.
    Put(IdempotencyReceipt),
    /// Frees a key whose attempt had no effect.
    Release {
        /// As in [`IdempotencyReceipt`].
        key: String,
        /// The attempt that has claimed the key.
        attempt: u64,
    },
}

/// All receipts, numbered in the order of their last change.
#[derive(Debug, Default)]
pub struct IdempotencyReceipts {
    by_number: BTreeMap<u64, IdempotencyReceipt>,
    by_key: BTreeMap<String, u64>,
    /// The provider's pool, and that of the accounts.
    pools: [ReceiptPool; 2],
}

/// The use of [`RECEIPT_POOL_BYTES`]. Beyond that, the owner that uses the most loses its oldest receipt.
#[derive(Debug, Default)]
struct ReceiptPool {
    bytes: usize,
    /// Each owner's bytes and receipts.
    owners: BTreeMap<ReceiptOwner, (usize, BTreeSet<u64>)>,
}

impl ReceiptPool {
    fn excess(&self) -> Option<u64> {
        if self.bytes <= RECEIPT_POOL_BYTES {
            return None;
        }
        self.owners.values().max_by_key(|(bytes, _)| *bytes)?.1.first().copied()
    }
}

impl IdempotencyReceipt {
    fn pool(&self) -> usize {
        usize::from(matches!(self.owner, ReceiptOwner::Account(_)))
    }

    fn bytes(&self) -> usize {
        let IdempotentRequestState::Done(StoredResponse { headers, body, .. }) = &self.progress else {
            return RECEIPT_OVERHEAD_BYTES;
        };
        let headers: usize = headers.iter().map(|(name, value)| name.len() + value.len()).sum();
        RECEIPT_OVERHEAD_BYTES + headers + body.as_ref().map_or(0, String::len)
    }

    fn yields_to(&self, change: &ReceiptChange) -> bool {
        match change {
            _ if matches!(self.progress, IdempotentRequestState::Done(_)) => false,
            ReceiptChange::Release { attempt, .. } => *attempt == self.attempt,
            ReceiptChange::Put(new) => match new.progress {
                IdempotentRequestState::RunningUntil(_) => false,
                IdempotentRequestState::Unknown => new.attempt == self.attempt,
                IdempotentRequestState::Done(_) => true,
            },
        }
    }
}

impl IdempotencyReceipts {
    /// The receipt with this [`IdempotencyReceipt::key`].
    #[must_use]
    pub fn find(&self, key: &str) -> Option<&IdempotencyReceipt> {
        self.get(*self.by_key.get(key)?)
    }

    /// The receipt with this number.
    #[must_use]
    pub fn get(&self, number: u64) -> Option<&IdempotencyReceipt> {
        self.by_number.get(&number)
    }

    /// Applies a change, and returns the numbers of the receipts that were added or removed.
    pub fn apply(&mut self, change: &ReceiptChange) -> Vec<u64> {
        let (ReceiptChange::Put(IdempotencyReceipt { key, .. }) | ReceiptChange::Release { key, .. }) = change;
        let mut changed = Vec::new();
        if let Some(&number) = self.by_key.get(key) {
            if !self.by_number[&number].yields_to(change) {
                return changed;
            }
            self.remove(number);
            changed.push(number);
        }
        if let ReceiptChange::Put(receipt) = change {
            let number = self.by_number.last_key_value().map_or(0, |(last, _)| last + 1);
            self.insert(number, receipt.clone());
            changed.push(number);
            while let Some(oldest) = self.pools[receipt.pool()].excess() {
                self.remove(oldest);
                changed.push(oldest);
            }
        }
        changed
    }

    /// Adds a stored receipt. Its number and key must be new.
    pub fn insert(&mut self, number: u64, receipt: IdempotencyReceipt) {
        let pool = &mut self.pools[receipt.pool()];
        pool.bytes += receipt.bytes();
        let (bytes, numbers) = pool.owners.entry(receipt.owner.clone()).or_default();
        *bytes += receipt.bytes();
        numbers.insert(number);
        self.by_key.insert(receipt.key.clone(), number);
        self.by_number.insert(number, receipt);
    }

    fn remove(&mut self, number: u64) {
        let receipt = self.by_number.remove(&number).expect("the indexes name only existing receipts");
        self.by_key.remove(&receipt.key);
        let pool = &mut self.pools[receipt.pool()];
        pool.bytes -= receipt.bytes();
        let (bytes, numbers) = pool.owners.get_mut(&receipt.owner).expect("every receipt is in its pool");
        *bytes -= receipt.bytes();
        numbers.remove(&number);
        if numbers.is_empty() {
            pool.owners.remove(&receipt.owner);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn done(bytes: usize) -> IdempotentRequestState {
        IdempotentRequestState::Done(StoredResponse { body: Some("x".repeat(bytes)), ..StoredResponse::default() })
    }

    #[test]
    fn one_attempt_holds_a_key_and_the_first_success_is_final() {
        let put = |attempt, progress| {
            ReceiptChange::Put(IdempotencyReceipt {
                key: "k".into(),
                owner: ReceiptOwner::Token("t".into()),
                attempt,
                progress,
            })
        };
        let release = |attempt| ReceiptChange::Release { key: "k".into(), attempt };
        let (mut receipts, running) =
            (IdempotencyReceipts::default(), || IdempotentRequestState::RunningUntil(Wall(9)));
        for (change, expected) in [
            (put(1, running()), Some((1, running()))),
            (put(2, running()), Some((1, running()))),
            (put(2, IdempotentRequestState::Unknown), Some((1, running()))),
            (release(2), Some((1, running()))),
            (release(1), None),
            (put(3, running()), Some((3, running()))),
            (put(3, IdempotentRequestState::Unknown), Some((3, IdempotentRequestState::Unknown))),
            (put(3, running()), Some((3, IdempotentRequestState::Unknown))),
            (put(4, done(1)), Some((4, done(1)))),
            (put(5, done(2)), Some((4, done(1)))),
            (release(4), Some((4, done(1)))),
        ] {
            receipts.apply(&change);
            assert_eq!(receipts.find("k").map(|found| (found.attempt, found.progress.clone())), expected, "{change:?}");
        }
    }

    #[test]
    fn busy_owner_displaces_only_its_own_oldest_receipts() {
        let (mut receipts, mut stored) = (IdempotencyReceipts::default(), BTreeSet::new());
        let mut put = |key: &str, owner, bytes| {
            let change =
                ReceiptChange::Put(IdempotencyReceipt { key: key.into(), owner, attempt: 0, progress: done(bytes) });
            for number in receipts.apply(&change) {
                stored.remove(&number);
                stored.extend(receipts.get(number).map(|_| number));
            }
        };
        put("provider", ReceiptOwner::Token("billing".into()), RECEIPT_POOL_BYTES - RECEIPT_OVERHEAD_BYTES);
        put("quiet", ReceiptOwner::Account("quiet".into()), 1);
        for key in ["1", "2", "3", "4", "5"] {
            put(key, ReceiptOwner::Account("busy".into()), RECEIPT_POOL_BYTES / 4);
        }
        assert_eq!(Vec::from_iter(receipts.by_key.keys()), ["3", "4", "5", "provider", "quiet"]);
        assert!(stored.iter().eq(receipts.by_number.keys()));
    }
}
