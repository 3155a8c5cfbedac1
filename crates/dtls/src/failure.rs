//! Why there are no keys, in words for whoever reads why a call has ended.

/// Why a party cannot be heard, or no longer.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Failure {
    /// Nothing of it has arrived here.
    #[error("no ICE check reached our media port; check that it is open and that the peer can reach its address")]
    Unreachable,
    /// It checks, but does not know our user name and password.
    #[error("the ICE checks use a different user name or password than our SDP")]
    WrongPassword,
    /// ICE has found a way, and no handshake follows.
    #[error("the peer did not start a DTLS handshake")]
    NoHandshake,
    /// A handshake was begun and not ended.
    #[error("the DTLS handshake did not complete")]
    Stalled,
    /// Somebody else has answered, or the description was changed on its way.
    #[error("the DTLS certificate does not match the fingerprint in the SDP")]
    WrongCertificate,
    /// The party speaks DTLS without SRTP (RFC 5764 §4.1), or none of our suites.
    #[error("the DTLS handshake negotiated no SRTP profile")]
    NoSuite,
    /// One of both sides has refused what the other said in the handshake.
    #[error("the DTLS handshake failed: {0}")]
    Refused(String),
    /// A party that could be heard has sent no ICE check, keepalive or media for 30 s.
    #[error("the ICE checks have ended")]
    Gone,
    /// The party has closed the connection and did not hang up.
    #[error("the peer closed the DTLS connection")]
    Closed,
}
