//! A cache of replies, so that a request retried across an election is not executed twice.

use crate::command::RequestId;
use crate::error::Error;
use crate::history::Revision;
use crate::outcome::Outcome;
use crate::store::{self, Batch, Engine, Family};
use placement::Outcome as ClusterOutcome;
use serde::{Deserialize, Serialize};
use std::collections::{HashMap, VecDeque};

/// Cache size. At the highest request rate, it covers the retry period several times.
const REMEMBERED: usize = 10_000;
/// The key prefix of cached replies.
const PREFIX: u8 = b'q';

/// The stored form of an [`Outcome`]. A revision's diff is omitted, since the history has it.
#[derive(Clone, Debug, Serialize, Deserialize)]
enum Stored {
    Revision(Revision),
    Cluster(ClusterOutcome),
}

/// The most recent replies, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Answers {
    /// The sequence number of the oldest queued reply.
    first: u64,
    queue: VecDeque<RequestId>,
    given: HashMap<RequestId, Stored>,
}

impl Answers {
    pub(super) fn load(engine: &Engine) -> Result<Self, Error> {
        let mut answers = Self::default();
        engine.scan(Family::Cluster, &[PREFIX], |key, value| {
            let Some((&PREFIX, number)) = key.split_first() else { return Ok(false) };
            let (id, stored): (RequestId, Stored) =
                serde_json::from_slice(value).map_err(|error| engine.broken(format!("an answer: {error}")))?;
            if answers.queue.is_empty() {
                let number = number.try_into().map_err(|_| engine.broken("a cached reply has no sequence number"))?;
                answers.first = u64::from_be_bytes(number);
            }
            answers.queue.push_back(id);
            answers.given.insert(id, stored);
            Ok(true)
        })?;
        Ok(answers)
    }

    /// The cached reply to a request, if any.
    pub(crate) fn get(&self, id: RequestId) -> Option<Outcome> {
        self.given.get(&id).map(|stored| match stored {
            Stored::Revision(revision) => Outcome::revision(*revision),
            Stored::Cluster(outcome) => Outcome::Cluster(outcome.clone()),
        })
    }

    pub(super) fn put(&mut self, batch: &mut Batch, id: RequestId, outcome: &Outcome) -> Result<(), Error> {
        let stored = match outcome {
            Outcome::Revision(applied) => Stored::Revision(applied.revision),
            Outcome::Cluster(outcome) => Stored::Cluster(outcome.clone()),
            // Such a request is safe to repeat, or the ledger detects the duplicate.
            Outcome::Nothing | Outcome::Money(_) => return Ok(()),
        };
        let number = self.first + self.queue.len() as u64;
        batch.put(Family::Cluster, key(number), store::encode(&(id, &stored))?);
        self.queue.push_back(id);
        self.given.insert(id, stored);
        while self.queue.len() > REMEMBERED {
            batch.delete(Family::Cluster, key(self.first));
            self.first += 1;
            if let Some(old) = self.queue.pop_front() {
                self.given.remove(&old);
            }
        }
        Ok(())
    }
}

fn key(number: u64) -> Vec<u8> {
    let mut key = vec![PREFIX];
    key.extend_from_slice(&number.to_be_bytes());
    key
}
