//! One node's state for one lookup: its cache and its circuit breaker.

use crate::breaker::{Breaker, BreakerTransition};
use crate::{Answer, Failure, Request};
use primitives::clock::Instant;
use schema::{E164, LookupResult};
use std::collections::HashMap;
use std::time::Duration;

/// The most answers per generation of the cache. There are two generations.
const CACHE_GENERATION_CAPACITY: usize = 50_000;

/// The called number and the caller ID, as far as an answer depends on them.
type CacheKey = (Option<E164>, Option<E164>);

/// How to handle a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CacheOrQueryDecision {
    /// Use this earlier answer.
    Cached(Answer),
    /// Query the server, and let the call wait.
    Query,
    /// Query the server to find out whether it is back, but fail the call's lookup at once.
    Probe,
    /// Fail the call's lookup at once.
    Skip,
}

/// The cache and the circuit breaker of one lookup.
#[derive(Debug, Default)]
pub struct CacheAndBreaker {
    breaker: Breaker,
    /// Answers with their expiry. When `current` is full it replaces `previous`, so the oldest are dropped.
    current: HashMap<CacheKey, (Answer, Instant)>,
    previous: HashMap<CacheKey, (Answer, Instant)>,
}

impl CacheAndBreaker {
    /// Decides whether the server is queried. Report the result of a query to [`Self::record`].
    pub fn decide(&mut self, now: Instant, request: &Request) -> CacheOrQueryDecision {
        let key = key(request);
        match self.current.get(&key).or_else(|| self.previous.get(&key)) {
            Some((answer, until)) if now < *until => CacheOrQueryDecision::Cached(answer.clone()),
            _ if !self.breaker.is_open() => CacheOrQueryDecision::Query,
            _ if self.breaker.take_probe(now) => CacheOrQueryDecision::Probe,
            _ => CacheOrQueryDecision::Skip,
        }
    }

    /// Records the result of a query. Failures are not cached.
    pub fn record(
        &mut self,
        now: Instant,
        request: &Request,
        result: &Result<Answer, Failure>,
    ) -> Option<BreakerTransition> {
        let seconds = request.lookup.cache_seconds;
        if let (Ok(answer), 1..) = (result, seconds) {
            if self.current.len() >= CACHE_GENERATION_CAPACITY {
                self.previous = std::mem::take(&mut self.current);
            }
            self.current.insert(key(request), (answer.clone(), now + Duration::from_secs(seconds.into())));
        }
        self.breaker.record(now, result.as_ref().is_err_and(|failure| failure.is_outage()))
    }
}

fn key(request: &Request) -> CacheKey {
    let is_only = |result| request.lookup.provides == [result];
    let called = Some(request.called).filter(|_| !is_only(LookupResult::Name));
    (called, request.caller.filter(|_| !is_only(LookupResult::Lrn)))
}
