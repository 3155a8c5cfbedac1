//! Trunk options that adapt signalling to a particular peer.

use super::{Name, words};
use serde::{Deserialize, Serialize};
use std::fmt;

words! {
    /// How reliable provisional responses (RFC 3262) are used on a trunk's leg.
    Prack {
        /// End to end, if both parties support them.
        Pass = "pass",
        /// Between us and the peer, whatever the other party supports.
        Local = "local",
        /// Not at all.
        Off = "off",
    }
}

words! {
    /// How a hold is signalled to a peer (RFC 3264 §8.4).
    Hold {
        /// As the other party signals it.
        Pass = "pass",
        /// With `a=inactive` instead of `a=sendonly`.
        Inactive = "inactive",
    }
}

words! {
    /// Whether a peer accepts an INVITE without SDP.
    LateOffer {
        /// It does.
        Pass = "pass",
        /// It is never sent one.
        Never = "never",
    }
}

words! {
    /// How ISUP bodies are exchanged with a peer (SIP-I, ITU-T Q.1912.5).
    Isup {
        /// Between peers that both send them.
        Pass = "pass",
        /// The peer gets none, and its own are not passed on.
        Strip = "strip",
        /// The peer gets them in every call.
        Generate = "generate",
    }
}

impl Isup {
    pub(super) const fn is_pass(&self) -> bool {
        matches!(self, Self::Pass)
    }
}

words! {
    /// How preconditions (RFC 3312) are used on a trunk's leg, if not end to end.
    Preconditions {
        /// Between us and the peer, whatever the other party supports.
        Local = "local",
        /// Only if the peer requires them.
        Off = "off",
    }
}

words! {
    /// A header that lists who has forwarded a call.
    ForwardingHeader {
        /// Diversion (RFC 5806).
        Diversion = "diversion",
        /// History-Info (RFC 7044).
        HistoryInfo = "history-info",
    }
}

words! {
    /// What happens to a callee's audio before the answer (RFC 3960).
    EarlyMedia {
        /// The caller hears it.
        Pass = "pass",
        /// The caller gets 180 Ringing without SDP instead.
        Suppress = "suppress",
    }
}

/// Our digest credentials at a carrier that we do not register with.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CarrierLogin {
    /// Our user name at the carrier.
    pub username: Name,
    /// Our password. It is stored unhashed, because the realm of the carrier's challenge is not known in advance.
    pub password: Name,
}

/// Omits the password.
impl fmt::Debug for CarrierLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Login({})", self.username)
    }
}
