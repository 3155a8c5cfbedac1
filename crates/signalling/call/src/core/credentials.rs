//! Answers a carrier's digest challenges (RFC 3261 §22) with the trunk's password, for requests both in
//! and outside a dialog.

use schema::{Egress, Trunk};
use sip::digest::Challenge;
use sip::{Message, Name};
use smallvec::SmallVec;
use std::sync::Arc;

/// The most challenges answered per request: one from a proxy and one from the far end, each repeated once for a stale
/// nonce.
const MAX_CHALLENGES_PER_REQUEST: u8 = 4;

/// Authorization and Proxy-Authorization headers.
pub(crate) type AuthHeaders = SmallVec<[(Name, String); 1]>;

/// The digest authentication state of one outgoing request: the challenges received, and the trunk whose password
/// answers them.
#[derive(Clone, Debug)]
pub(crate) struct OutgoingDigestState {
    trunk: Arc<Trunk>,
    /// The latest challenge per realm.
    challenges: SmallVec<[Challenge; 1]>,
    answered_challenges: u8,
}

impl OutgoingDigestState {
    /// Credentials for a request to this trunk; `None` if it has no password.
    pub(crate) fn for_trunk(trunk: Option<&Arc<Trunk>>) -> Option<Box<Self>> {
        let trunk = trunk.filter(|trunk| trunk.egress.as_ref().is_some_and(|egress| egress.credentials().is_some()))?;
        Some(Box::new(Self { trunk: Arc::clone(trunk), challenges: SmallVec::new(), answered_challenges: 0 }))
    }

    /// Fresh credentials for another request to the same trunk.
    pub(crate) fn for_next_request(&self) -> Option<Box<Self>> {
        Self::for_trunk(Some(&self.trunk))
    }

    /// Whether the request carries credentials.
    pub(crate) const fn has_sent_credentials(&self) -> bool {
        self.answered_challenges > 0
    }

    /// Processes a 401 or 407 and returns whether to retry the request. A challenge that repeats the answered nonce
    /// means a wrong password. A new nonce does not, even without `stale`, which many servers omit.
    pub(crate) fn accept_challenge(&mut self, response: &Message) -> bool {
        let asked = Challenge::all(response);
        let refused = |challenge: &Challenge| {
            !challenge.is_stale() && self.challenges.iter().any(|former| former.same_nonce(challenge))
        };
        if asked.is_empty() || self.answered_challenges >= MAX_CHALLENGES_PER_REQUEST || asked.iter().any(refused) {
            return false;
        }
        self.answered_challenges += 1;
        for challenge in asked {
            self.challenges.retain(|former| !former.same_realm(&challenge));
            self.challenges.push(challenge);
        }
        true
    }

    /// Builds the authorization headers that answer all challenges.
    pub(crate) fn build_authorization_headers(&mut self, method: &str, uri: &str, mut seed: u64) -> AuthHeaders {
        let Some((username, password)) = self.trunk.egress.as_ref().and_then(Egress::credentials) else {
            return AuthHeaders::new();
        };
        let mut answer = |challenge: &mut Challenge| {
            seed = seed.rotate_left(1);
            (challenge.header(), challenge.authorize(username, password, method, uri, seed))
        };
        self.challenges.iter_mut().map(&mut answer).collect()
    }
}
