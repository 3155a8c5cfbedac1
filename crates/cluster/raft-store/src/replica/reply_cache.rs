//! A cache of replies, so that a request retried across an election is not executed twice.

use crate::Revision;
use crate::TableStoreError;
use crate::command::RequestId;
use crate::outcome::RequestOutcome;
use crate::store::{self, ColumnFamilyId, KeyValueBatch, KeyValueEngine};
use placement::ClusterChangeOutcome as ClusterOutcome;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::{HashMap, VecDeque};
use std::hash::Hash;

/// The number of replies that are stored so that a retried request is not executed twice. Even at the highest request
/// rate, a reply is kept several times as long as its request can be retried.
const MAX_CACHED_REPLIES: usize = 10_000;
/// The key prefix of cached replies.
const CACHED_REPLY_KEY_PREFIX: u8 = b'q';
/// Number of idempotency keys kept: a day at two changes per second, or half an hour at a hundred.
const MAX_IDEMPOTENCY_KEYS: usize = 200_000;
/// The key prefix of idempotency keys.
const IDEMPOTENCY_PREFIX: u8 = b'k';

/// The stored form of an [`RequestOutcome`]. A revision's diff is omitted, since the history has it.
#[derive(Clone, Debug, Serialize, Deserialize)]
enum StoredOutcome {
    Revision(Revision),
    Cluster(ClusterOutcome),
}

/// The replies to the most recent requests, stored so that a retry gets the original reply. Replies to requests with a
/// client's idempotency key are stored separately and for longer.
#[derive(Debug, Default)]
pub(crate) struct ReplyCache {
    internal: RecentReplies<RequestId, StoredOutcome>,
    /// The replies to requests with an idempotency key. Each maps the key's hash to the request's hash and the revision
    /// that it made.
    keyed: RecentReplies<u64, (u64, Revision)>,
}

impl ReplyCache {
    pub(super) fn load(engine: &KeyValueEngine) -> Result<Self, TableStoreError> {
        Ok(Self {
            internal: RecentReplies::load(engine, CACHED_REPLY_KEY_PREFIX)?,
            keyed: RecentReplies::load(engine, IDEMPOTENCY_PREFIX)?,
        })
    }

    /// The cached reply to a request, if any.
    pub(crate) fn get(&self, id: RequestId) -> Option<RequestOutcome> {
        if id.is_keyed() {
            let known = self.keyed.given.get(&id.process).filter(|(request, _)| *request == id.number);
            return known.map(|(_, revision)| RequestOutcome::revision(*revision));
        }
        self.internal.given.get(&id).map(|stored| match stored {
            StoredOutcome::Revision(revision) => RequestOutcome::revision(*revision),
            StoredOutcome::Cluster(outcome) => RequestOutcome::Cluster(outcome.clone()),
        })
    }

    /// Whether the request's idempotency key was used for a different request.
    pub(crate) fn is_reused(&self, id: RequestId) -> bool {
        id.is_keyed() && self.keyed.given.get(&id.process).is_some_and(|(request, _)| *request != id.number)
    }

    pub(super) fn put(
        &mut self,
        batch: &mut KeyValueBatch,
        id: RequestId,
        outcome: &RequestOutcome,
    ) -> Result<(), TableStoreError> {
        let stored = match outcome {
            RequestOutcome::Revision(applied) if id.is_keyed() => {
                return self.keyed.put(
                    batch,
                    (IDEMPOTENCY_PREFIX, MAX_IDEMPOTENCY_KEYS),
                    id.process,
                    (id.number, applied.revision),
                );
            }
            RequestOutcome::Revision(applied) => StoredOutcome::Revision(applied.revision),
            RequestOutcome::Cluster(outcome) => StoredOutcome::Cluster(outcome.clone()),
            // Such a request is safe to repeat. An edit is stored as its revision.
            RequestOutcome::Nothing | RequestOutcome::Edited(_) | RequestOutcome::Side(_) => {
                return Ok(());
            }
        };
        self.internal.put(batch, (CACHED_REPLY_KEY_PREFIX, MAX_CACHED_REPLIES), id, stored)
    }
}

/// A stored map that forgets its oldest entries.
#[derive(Debug)]
struct RecentReplies<K, V> {
    /// The sequence number of the oldest entry.
    first: u64,
    queue: VecDeque<K>,
    given: HashMap<K, V>,
}

impl<K, V> Default for RecentReplies<K, V> {
    fn default() -> Self {
        Self { first: 0, queue: VecDeque::new(), given: HashMap::new() }
    }
}

impl<K: Copy + Eq + Hash + Serialize + DeserializeOwned, V: Serialize + DeserializeOwned> RecentReplies<K, V> {
    fn load(engine: &KeyValueEngine, prefix: u8) -> Result<Self, TableStoreError> {
        let mut recent = Self::default();
        engine.scan(ColumnFamilyId::Cluster, &[prefix], |key, value| {
            let Some(number) = key.strip_prefix(&[prefix]) else { return Ok(false) };
            let (id, stored): (K, V) =
                serde_json::from_slice(value).map_err(|error| engine.broken(format!("an answer: {error}")))?;
            if recent.queue.is_empty() {
                let number = number.try_into().map_err(|_| engine.broken("a cached reply has no sequence number"))?;
                recent.first = u64::from_be_bytes(number);
            }
            recent.queue.push_back(id);
            recent.given.insert(id, stored);
            Ok(true)
        })?;
        Ok(recent)
    }

    fn put(
        &mut self,
        batch: &mut KeyValueBatch,
        (prefix, most): (u8, usize),
        id: K,
        stored: V,
    ) -> Result<(), TableStoreError> {
        let key = |number: u64| [&[prefix][..], &number.to_be_bytes()].concat();
        batch.put(ColumnFamilyId::Cluster, key(self.first + self.queue.len() as u64), store::encode(&(id, &stored))?);
        self.queue.push_back(id);
        self.given.insert(id, stored);
        while self.queue.len() > most {
            batch.delete(ColumnFamilyId::Cluster, key(self.first));
            self.first += 1;
            if let Some(old) = self.queue.pop_front() {
                self.given.remove(&old);
            }
        }
        Ok(())
    }
}
