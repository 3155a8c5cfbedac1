//! Key exchange failures, worded for the operator who reads why a call ended.

/// Why media with a peer cannot be established or continued.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum KeyExchangeError {
    /// No ICE check has arrived.
    #[error("no ICE check reached our media port; check that it is open and that the peer can reach its address")]
    Unreachable,
    /// The peer sends checks, but with the wrong credentials.
    #[error("the ICE checks use a different user name or password than our SDP")]
    WrongPassword,
    /// ICE succeeded, but no handshake followed.
    #[error("the peer did not start a DTLS handshake")]
    NoHandshake,
    /// A handshake started but did not complete.
    #[error("the DTLS handshake did not complete")]
    Stalled,
    /// The peer's certificate does not match its SDP fingerprint: another host responded, or the SDP was altered in
    /// transit.
    #[error("the DTLS certificate does not match the fingerprint in the SDP")]
    WrongCertificate,
    /// The peer uses DTLS without SRTP (RFC 5764 §4.1), or supports none of our suites.
    #[error("the DTLS handshake negotiated no SRTP profile")]
    NoSuite,
    /// One side rejected the other's handshake message.
    #[error("the DTLS handshake failed: {0}")]
    Refused(String),
    /// A previously reachable peer has sent no ICE check, keepalive or media for 30 s.
    #[error("the peer has stopped sending ICE connectivity checks")]
    Gone,
    /// The peer closed the DTLS connection without hanging up.
    #[error("the peer closed the DTLS connection")]
    Closed,
}
