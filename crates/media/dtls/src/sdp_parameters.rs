//! The DTLS and ICE parameters negotiated in SDP.

use crate::{Fingerprint, IceCredentials};
use serde::{Deserialize, Serialize};

/// The SDP parameters that an [`crate::Endpoint`] needs. The only secret in it is the password in [`IceCredentials`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SdpParameters {
    /// We initiate the handshake: our SDP has `a=setup:active` (RFC 4145 §4, RFC 5763 §5).
    pub active: bool,
    /// The peer's `a=fingerprint` lines. Its certificate must match one of those with the strongest hash (RFC 8122 §5).
    pub theirs: Vec<Fingerprint>,
    /// Our ICE credentials, if the peer uses ICE.
    pub ice: Option<IceCredentials>,
}

impl SdpParameters {
    /// Whether a DER certificate matches the peer's SDP fingerprints.
    pub(crate) fn allow(&self, certificate: &[u8]) -> bool {
        let strongest = self.theirs.iter().map(Fingerprint::hash).max();
        self.theirs.iter().any(|declared| Some(declared.hash()) == strongest && declared.is_of(certificate))
    }
}
