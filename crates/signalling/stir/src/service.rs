//! A node's keys, trusted CAs and cache of validated certificates, shared by all its calls.

use crate::chain::Chain;
use crate::failure::Failure;
use crate::key::Key;
use crate::trust::{Signer, Trust};
use parking_lot::RwLock;
use primitives::clock::Wall;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The most URLs in the cache. The one that expires first makes room.
const MAX_CACHED: usize = 10_000;
/// How long a valid certificate is used before it is fetched again.
const VALID_MS: u64 = 3_600_000;
/// How long a URL is left alone after a failure.
const RETRY_MS: u64 = 60_000;

/// Signs and verifies for a node. The default has no key and trusts no CA.
#[derive(Debug, Default)]
pub struct Service(RwLock<Arc<Configured>>);

/// The cache belongs to one configuration, so that no verdict outlives the CAs and revocations that it was based on.
#[derive(Debug, Default)]
struct Configured {
    keys: BTreeMap<String, Arc<Key>>,
    trust: Trust,
    cache: RwLock<BTreeMap<Arc<str>, Cached>>,
}

#[derive(Debug)]
struct Cached {
    signer: Result<Signer, Failure>,
    /// When to fetch it again.
    until: Wall,
}

impl Service {
    /// Replaces the named keys and the CAs, and empties the cache.
    pub fn configure(&self, keys: BTreeMap<String, Arc<Key>>, trust: Trust) {
        *self.0.write() = Arc::new(Configured { keys, trust, cache: RwLock::default() });
    }

    /// The signing key with this name.
    #[must_use]
    pub fn key(&self, name: &str) -> Option<Arc<Key>> {
        self.0.read().keys.get(name).cloned()
    }

    /// The URLs to fetch and [`store`](Self::store) before `chain` is verified.
    #[must_use]
    pub fn missing(&self, chain: &Chain<'_>, now: Wall) -> Vec<Arc<str>> {
        let configured = self.configured();
        let cache = configured.cache.read();
        let urls = chain.0.iter().map(|passport| passport.x5u());
        urls.filter(|url| cache.get(*url).is_none_or(|cached| cached.until <= now)).map(Arc::from).collect()
    }

    /// Validates and caches what a URL returned; `None` if it could not be fetched. A certificate that was valid stays
    /// in use while its repository is unavailable.
    ///
    /// # Errors
    /// Returns why the URL gave no valid certificate.
    pub fn store(&self, url: &Arc<str>, body: Option<&[u8]>, now: Wall) -> Result<(), Failure> {
        let configured = self.configured();
        let fetched = body.ok_or(Failure::Unavailable).and_then(|pem| configured.trust.validate(pem, now));
        let outcome = fetched.as_ref().map(|_| ()).map_err(|failure| *failure);
        let until =
            fetched.as_ref().map_or(Wall(now.0 + RETRY_MS), |signer| signer.expires.min(Wall(now.0 + VALID_MS)));
        let mut cache = configured.cache.write();
        let signer = match cache.remove(url) {
            Some(Cached { signer: Ok(former), .. }) if outcome == Err(Failure::Unavailable) => Ok(former),
            Some(_) | None => fetched,
        };
        if cache.len() >= MAX_CACHED
            && let Some(first) = cache.iter().min_by_key(|(_, cached)| cached.until).map(|(url, _)| Arc::clone(url))
        {
            cache.remove(&first);
        }
        cache.insert(Arc::clone(url), Cached { signer, until });
        outcome
    }

    /// Checks every signature of a chain with the cached certificates.
    ///
    /// # Errors
    /// Fails if a certificate is missing or unacceptable, or a signature is wrong.
    pub fn verify(&self, chain: &Chain<'_>, now: Wall) -> Result<(), Failure> {
        let configured = self.configured();
        for passport in &chain.0 {
            let cached = configured.cache.read().get(passport.x5u()).map(|cached| cached.signer.clone());
            let signer = cached.unwrap_or(Err(Failure::Unavailable))?;
            if signer.expires < now {
                return Err(Failure::Untrusted("signer's certificate has expired"));
            }
            if !passport.is_signed_by(&signer.public_key) {
                return Err(Failure::Invalid("signature is wrong"));
            }
        }
        Ok(())
    }

    fn configured(&self) -> Arc<Configured> {
        Arc::clone(&self.0.read())
    }
}
