//! The seeded generator of a call's random values: tags, Call-IDs, SDP session ids, jitter.

use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;

/// A call's pseudo-random generator: SipHash keyed with a secret counter. An output does not reveal the state, so a
/// peer cannot compute the other leg's tag or Call-ID from its own (RFC 3261 §19.3). The state is 64 bits because the
/// checkpoint format has a fixed field for it.
#[derive(Clone, Debug, Serialize, Deserialize, Default)]
pub(crate) struct CallRng(u64);

impl CallRng {
    pub(crate) const fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Starts a new sequence after a takeover, so that values the previous owner drew since its checkpoint do not
    /// recur.
    pub(crate) fn start_new_sequence(&mut self, by: u64) {
        self.0 = SipHasher13::new_with_keys(self.0, by).hash(b"diverge");
    }

    pub(crate) fn next_u64(&mut self) -> u64 {
        // A large odd step keeps the sequences of neighbouring seeds apart.
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        SipHasher13::new_with_keys(self.0, 0).hash(&[])
    }
}
