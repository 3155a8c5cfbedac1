//! Per-source rate limits, applied before parsing.
//!
//! Only messages that match no call are limited: initial INVITEs, REGISTERs, OPTIONS and strays. Each source has a
//! token bucket, per [`network`] for unknown ones, so a flood harms only its sender. When the bounded table is full of
//! busy sources, new unknown sources share one bucket, and new trunk sources another.

use parking_lot::Mutex;
use primitives::clock::Instant;
use protection::network;
use rustc_hash::{FxBuildHasher, FxHashMap};
use std::hash::BuildHasher;
use std::net::IpAddr;

/// The rate limit, in requests per second and burst size, for a trunk's source address. The trunk's `cps` is the finer
/// limit.
const TRUNK_RATE_LIMIT: (f64, f64) = (20_000.0, 20_000.0);
/// The rate limit, in requests per second and burst size, for a source address that is not a trunk's: enough for a site
/// full of phones behind one address.
const DEFAULT_RATE_LIMIT: (f64, f64) = (100.0, 400.0);
/// Maximum number of tracked sources.
const MAX_RATE_LIMITER_SOURCES: usize = 65_536;
/// Number of separately locked partitions of the source table, to reduce contention.
const RATE_LIMITER_PARTITION_COUNT: usize = 16;

struct SourceTokenBucket {
    tokens: f64,
    at: Instant,
}

/// One partition's buckets, and the time of its last scan for idle sources.
#[derive(Default)]
struct RateLimiterPartition {
    buckets: FxHashMap<IpAddr, SourceTokenBucket>,
    looked: Option<Instant>,
}

/// The rate limiter: one token bucket per source address.
#[derive(Default)]
pub struct RateLimiter {
    parts: [Mutex<RateLimiterPartition>; RATE_LIMITER_PARTITION_COUNT],
}

impl RateLimiter {
    /// Whether one more message of `source` may pass now.
    pub fn admit(&self, now: Instant, source: IpAddr, known: bool) -> bool {
        let (rate, burst) = if known { TRUNK_RATE_LIMIT } else { DEFAULT_RATE_LIMIT };
        // A trunk's addresses are configured. Any other sender could use every address in its network.
        let source = if known { source } else { network(source) };
        // The low 26 bits of the hash are well mixed, and the lowest of those select the slot within a partition.
        let part = usize::try_from(FxBuildHasher.hash_one(source) >> 20).unwrap_or(0) % RATE_LIMITER_PARTITION_COUNT;
        let mut part = self.parts[part].lock();
        let key = if part.buckets.len() >= MAX_RATE_LIMITER_SOURCES / RATE_LIMITER_PARTITION_COUNT
            && !part.buckets.contains_key(&source)
        {
            part.forget_idle(now);
            if part.buckets.len() >= MAX_RATE_LIMITER_SOURCES / RATE_LIMITER_PARTITION_COUNT {
                IpAddr::from([0, 0, 0, u8::from(known)])
            } else {
                source
            }
        } else {
            source
        };
        let bucket = part.buckets.entry(key).or_insert(SourceTokenBucket { tokens: burst, at: now });
        bucket.tokens = (bucket.tokens + now.since(bucket.at).as_secs_f64() * rate).min(burst);
        bucket.at = now;
        if bucket.tokens < 1.0 {
            return false;
        }
        bucket.tokens -= 1.0;
        true
    }
}

impl RateLimiterPartition {
    /// Removes buckets idle for ten seconds, which are full again anyway. Scans at most once per second, because a
    /// flood from ever new sources calls this for every message.
    fn forget_idle(&mut self, now: Instant) {
        if self.looked.is_none_or(|looked| now.since(looked).as_secs() >= 1) {
            self.looked = Some(now);
            self.buckets.retain(|_, bucket| now.since(bucket.at).as_secs() < 10);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_flood_drains_its_own_bucket_only_and_refills_with_time() {
        let gate = RateLimiter::default();
        let now = Instant::from_micros(1_000_000);
        let [flood, other] = [IpAddr::from([127, 0, 0, 1]), IpAddr::from([127, 0, 0, 2])];
        let passed = (0..10_000).filter(|_| gate.admit(now, flood, false)).count();
        assert_eq!(passed, 400);
        assert!(gate.admit(now, other, false));
        let later = now + Duration::from_secs(1);
        assert_eq!((0..10_000).filter(|_| gate.admit(later, flood, false)).count(), 100);
    }

    #[test]
    fn addresses_of_one_ipv6_network_share_a_bucket() {
        let gate = RateLimiter::default();
        let now = Instant::from_micros(1_000_000);
        let at = |network: u16, host: u16| IpAddr::from([0x2001, 0xdb8, 0, network, 0, 0, 0, host]);
        assert_eq!((0..10_000).filter(|host| gate.admit(now, at(1, *host), false)).count(), 400);
        assert!(gate.admit(now, at(2, 1), false), "another network is somebody else");
        assert!(gate.admit(now, at(1, 1), true), "nor does a trunk share with its neighbours");
    }

    #[test]
    fn the_table_is_bounded() {
        let gate = RateLimiter::default();
        let now = Instant::from_micros(1_000_000);
        for n in 0..u32::try_from(2 * MAX_RATE_LIMITER_SOURCES).expect("small") {
            gate.admit(now, IpAddr::from(n.to_be_bytes()), false);
        }
        let sizes = gate.parts.each_ref().map(|part| part.lock().buckets.len());
        assert!(
            sizes.iter().all(|size| *size <= MAX_RATE_LIMITER_SOURCES / RATE_LIMITER_PARTITION_COUNT + 1),
            "{sizes:?}"
        );
        assert!(
            sizes.iter().all(|size| *size > MAX_RATE_LIMITER_SOURCES / RATE_LIMITER_PARTITION_COUNT / 2),
            "sources spread over all parts: {sizes:?}"
        );
        assert!(gate.admit(now, IpAddr::from([192, 0, 2, 7]), true), "a trunk does not share with strangers");
        // Later all sources are idle, so each new one gets a bucket.
        gate.admit(now + Duration::from_secs(20), IpAddr::from([192, 0, 2, 1]), false);
        let sizes = gate.parts.each_ref().map(|part| part.lock().buckets.len());
        assert!(sizes.contains(&1), "{sizes:?}");
    }
}
