//! The digest authentication of one request, with every step reported to the monitor.

use super::{AuthAttempt, AuthMonitor, RequestSender, hash};
use primitives::clock::Now;
use sip::Message;
use sip::digest::{Challenger, Credentials, DigestAlgorithm, DigestVerdict, Ha1};
use std::sync::atomic::{AtomicBool, Ordering};

/// A request that needs digest authentication.
#[derive(Debug)]
pub struct DigestExchange<'a> {
    /// The node's monitor of authentication failures and bans.
    pub monitor: &'a AuthMonitor,
    /// The challenger for the sender's realm.
    pub challenger: Challenger,
    /// The time.
    pub now: Now,
    /// The sender.
    pub peer: RequestSender,
    /// The request.
    pub request: &'a Message,
    /// Set by [`Self::verify`] if the password is right and only a ban made it fail. The sender must not learn this.
    pub failed_by_ban: AtomicBool,
}

impl DigestExchange<'_> {
    /// The request's credentials for this realm.
    #[must_use]
    pub fn credentials(&self) -> Option<Credentials<'_>> {
        Credentials::of(self.request, self.challenger.realm(), false)
    }

    /// A hash that the request shares with its retransmissions.
    #[must_use]
    pub fn request_hash(&self) -> u64 {
        hash(&[self.request.bytes()])
    }

    /// A hash that a challenged request shares with its repetition with credentials (RFC 3261 §8.1.3.5).
    #[must_use]
    pub fn call_id_hash(&self) -> u64 {
        hash(&[self.request.call_id().as_bytes()])
    }

    /// The value of WWW-Authenticate for a challenge. `stale` is set in reply to a correct password with an unusable
    /// nonce; otherwise the request had no credentials.
    #[must_use]
    pub fn challenge(&self, algorithm: DigestAlgorithm, stale: bool) -> String {
        if !stale {
            self.monitor.unauthenticated(self.now.mono, self.peer);
        }
        self.challenger.challenge_request(self.request.bytes(), self.now.wall, algorithm, stale)
    }

    /// The one of several `secrets` with which `credentials` were made. The result must still pass [`Self::verify`].
    pub fn find_secret<'s>(
        &self,
        credentials: &Credentials<'_>,
        mut secrets: impl Iterator<Item = &'s Ha1>,
    ) -> Option<&'s Ha1> {
        let (method, uri) = (self.request.method_text(), self.request.uri());
        secrets.find(|secret| {
            self.challenger.verify(self.now.wall, credentials, method, uri, secret, DigestAlgorithm::Md5)
                != DigestVerdict::Wrong
        })
    }

    /// Verifies credentials. `user` is the name and secret of the user that they name, if it exists. An unknown user
    /// is treated like a wrong password, so that names cannot be enumerated. `least` is the weakest algorithm allowed.
    #[must_use]
    pub fn verify(
        &self,
        credentials: &Credentials<'_>,
        user: Option<(&str, &Ha1)>,
        least: DigestAlgorithm,
    ) -> DigestVerdict {
        let dummy = Ha1 { md5: String::new(), sha256: Some(String::new()) };
        let (request, secret) = (self.request, user.map_or(&dummy, |(_, secret)| secret));
        let verdict =
            self.challenger.verify(self.now.wall, credentials, request.method_text(), request.uri(), secret, least);
        let attempt =
            AuthAttempt { user: user.map(|(name, _)| name), peer: self.peer, request: request.bytes(), credentials };
        let reviewed = self.monitor.review(self.now, attempt, verdict);
        self.failed_by_ban
            .store(reviewed == DigestVerdict::Wrong && verdict != DigestVerdict::Wrong, Ordering::Relaxed);
        reviewed
    }
}
