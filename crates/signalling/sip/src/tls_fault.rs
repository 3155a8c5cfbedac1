//! Why TLS to a peer failed. `transport` finds the cause; calls, traces and trunk status report it.

use serde::{Deserialize, Serialize};

/// The cause of a failed TLS handshake.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum TlsFault {
    /// The peer's certificate is not signed by a trusted CA and is not pinned.
    Untrusted,
    /// The peer's certificate has expired or is not yet valid.
    Expired,
    /// The peer's certificate is for another name.
    WrongName,
    /// The peer's certificate has an unsupported version, key or extension.
    Unsupported,
    /// There is no common TLS version, cipher suite or key exchange.
    Incompatible,
    /// The peer rejected our certificate.
    Rejected,
    /// Any other failure, such as a timeout or a peer that does not speak TLS.
    Handshake,
}

impl TlsFault {
    /// The `reason` column of the CDR; traces and `tandem trunks` show the same text.
    #[must_use]
    pub const fn reason(self) -> &'static str {
        match self {
            Self::Untrusted => "TLS certificate not trusted",
            Self::Expired => "TLS certificate expired or not yet valid",
            Self::WrongName => "TLS certificate is for another name",
            Self::Unsupported => "TLS certificate not supported",
            Self::Incompatible => "no common TLS version or cipher suite",
            Self::Rejected => "peer rejected our TLS certificate",
            Self::Handshake => "TLS handshake failed",
        }
    }
}
