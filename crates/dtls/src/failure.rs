//! Why there are no keys, in words for whoever reads why a call has ended.

/// Why a party cannot be heard, or no longer.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Failure {
    /// Nothing of it has arrived here.
    #[error("no ICE check has reached our media port: is it open, and the address the one that the party sees?")]
    Unreachable,
    /// It checks, but does not know our user name and password.
    #[error("the ICE checks have another user name or password than our SDP")]
    WrongPassword,
    /// ICE has found a way, and no handshake follows.
    #[error("no DTLS handshake was begun")]
    NoHandshake,
    /// A handshake was begun and not ended.
    #[error("the DTLS handshake did not come to its end")]
    Stalled,
    /// Somebody else has answered, or the description was changed on its way.
    #[error("the certificate of the DTLS handshake is not the one whose fingerprint is in the SDP")]
    WrongCertificate,
    /// The party speaks DTLS without SRTP (RFC 5764 §4.1), or none of our suites.
    #[error("the DTLS handshake has agreed on no SRTP")]
    NoSuite,
    /// One of both sides has refused what the other said in the handshake.
    #[error("the DTLS handshake failed: {0}")]
    Refused(String),
    /// A party that could be heard has sent no ICE check, keepalive or media for 30 s.
    #[error("the ICE checks have ended")]
    Gone,
    /// The party has closed the connection and did not hang up.
    #[error("the party has closed its DTLS connection")]
    Closed,
}
