//! A node's keys, trusted CAs and cache of validated certificates, shared by all its calls.

use crate::certificate::Certificate;
use crate::chain::PassportChain;
use crate::failure::VerificationFailure;
use crate::key::PassportSigningKey;
use crate::path::{CERTIFICATE_EXPIRED, CertificatePath};
use crate::trust::TrustStore;
use parking_lot::RwLock;
use primitives::clock::Wall;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The most URLs in the cache. The one that expires first makes room.
const MAX_CACHED_CERTIFICATES: usize = 10_000;
/// How long a valid certificate is used before it is fetched again.
const CERTIFICATE_CACHE_TTL_MS: u64 = 3_600_000;
/// How long a URL is left alone after a failure.
const CERTIFICATE_FETCH_RETRY_MS: u64 = 60_000;

/// Signs and verifies for a node. The default has no key and trusts no CA.
#[derive(Debug, Default)]
pub struct SignerVerifier {
    /// Held from a validation until its verdict is cached, so that no verdict outlives the lists that it was based on.
    /// Calls never take this lock.
    trust: RwLock<TrustStore>,
    state: RwLock<SignerVerifierState>,
}

/// What calls read.
#[derive(Debug, Default)]
struct SignerVerifierState {
    keys: BTreeMap<String, Arc<PassportSigningKey>>,
    cache: BTreeMap<Arc<str>, CachedCertificate>,
    /// A copy of [`TrustStore::deadline`].
    deadline: Option<Wall>,
}

#[derive(Debug)]
struct CachedCertificate {
    /// The path with which the certificate was last valid; empty if it never was.
    path: CertificatePath,
    verdict: Result<(), VerificationFailure>,
    /// When to fetch it again.
    until: Wall,
}

impl CachedCertificate {
    /// The entry under new lists. `None` for a certificate that never was valid, so that the next call fetches it.
    fn revalidated(&self, trust: &TrustStore) -> Option<Self> {
        (!self.path.is_empty()).then(|| match trust.revalidate(&self.path) {
            Ok(path) => Self { path, verdict: Ok(()), until: self.until },
            // The signer may already have published a replacement.
            Err(failure) => Self { path: self.path.clone(), verdict: Err(failure), until: Wall(0) },
        })
    }
}

impl SignerVerifier {
    /// Replaces the named keys and the lists, and validates the cached certificates against those.
    pub fn configure(&self, keys: BTreeMap<String, Arc<PassportSigningKey>>, trust: TrustStore) {
        let mut current = self.trust.write();
        let revalidated =
            |(url, cached): (&Arc<str>, &CachedCertificate)| Some((Arc::clone(url), cached.revalidated(&trust)?));
        let cache = self.state.read().cache.iter().filter_map(revalidated).collect();
        // Freed after the lock is released, so that calls do not wait for that.
        let _previous =
            std::mem::replace(&mut *self.state.write(), SignerVerifierState { keys, cache, deadline: trust.deadline });
        *current = trust;
    }

    /// The signing key with this name.
    #[must_use]
    pub fn key(&self, name: &str) -> Option<Arc<PassportSigningKey>> {
        self.state.read().keys.get(name).cloned()
    }

    /// The URLs to fetch and [`store`](Self::store) before `chain` is verified.
    #[must_use]
    pub fn missing(&self, chain: &PassportChain<'_>, now: Wall) -> Vec<Arc<str>> {
        let cache = &self.state.read().cache;
        let urls = chain.0.iter().map(|passport| passport.x5u());
        urls.filter(|url| cache.get(*url).is_none_or(|cached| cached.until <= now)).map(Arc::from).collect()
    }

    /// Validates and caches what a URL returned; `None` if it could not be fetched. A certificate that was valid stays
    /// in use while its repository is unavailable.
    ///
    /// # Errors
    /// Returns why the URL gave no valid certificate.
    pub fn store(&self, url: &Arc<str>, body: Option<&[u8]>, now: Wall) -> Result<(), VerificationFailure> {
        let chain: Vec<_> = body.into_iter().flat_map(Certificate::all_in).flatten().collect();
        let trust = self.trust.read();
        let fetched = trust.validate(&chain, Some(now));
        let outcome = fetched.as_ref().map(|_| ()).map_err(|failure| *failure);
        let (mut state, retry) = (self.state.write(), Wall(now.0 + CERTIFICATE_FETCH_RETRY_MS));
        let cache = &mut state.cache;
        let entry = match (fetched, cache.remove(url)) {
            (Ok(path), _) => {
                let until = path
                    .iter()
                    .map(|certificate| certificate.not_after)
                    .fold(Wall(now.0 + CERTIFICATE_CACHE_TTL_MS), Wall::min);
                CachedCertificate { path, verdict: Ok(()), until }
            }
            (Err(VerificationFailure::Unavailable), Some(former)) if !former.path.is_empty() => {
                CachedCertificate { until: retry, ..former }
            }
            (Err(failure), _) => {
                CachedCertificate { path: CertificatePath::new(), verdict: Err(failure), until: retry }
            }
        };
        if cache.len() >= MAX_CACHED_CERTIFICATES
            && let Some(first) = cache.iter().min_by_key(|(_, cached)| cached.until).map(|(url, _)| Arc::clone(url))
        {
            cache.remove(&first);
        }
        cache.insert(Arc::clone(url), entry);
        outcome
    }

    /// Checks every signature of a chain with the cached certificates.
    ///
    /// # Errors
    /// Fails if a certificate is missing or unacceptable, or a signature is wrong.
    pub fn verify(&self, chain: &PassportChain<'_>, now: Wall) -> Result<(), VerificationFailure> {
        for passport in &chain.0 {
            if !passport.is_signed_by(&self.signer(passport.x5u(), now)?.key.bytes) {
                return Err(VerificationFailure::Invalid("signature is wrong"));
            }
        }
        Ok(())
    }

    /// The valid certificate of a URL.
    fn signer(&self, url: &str, now: Wall) -> Result<Arc<Certificate>, VerificationFailure> {
        let state = self.state.read();
        let cached = state.cache.get(url).ok_or(VerificationFailure::Unavailable)?;
        cached.verdict?;
        if cached.path.iter().any(|certificate| certificate.not_after < now) {
            return Err(CERTIFICATE_EXPIRED);
        }
        if state.deadline.is_some_and(|deadline| deadline < now) {
            return Err(VerificationFailure::Untrusted("signer's certificate cannot be checked without a current CRL"));
        }
        cached.path.first().cloned().ok_or(VerificationFailure::Unavailable)
    }
}
