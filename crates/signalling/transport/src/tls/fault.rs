//! Turns the TLS library's errors into causes and advice that an operator can act on.

use rustls::{AlertDescription as Alert, CertificateError as Certificate, Error};
use sip::TlsFault;
use std::io;

/// The cause of an error on a TLS connection; `None` for a network error or an orderly close.
pub(crate) fn of(error: &io::Error) -> Option<TlsFault> {
    let library = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    let is_tls = matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::Other);
    is_tls.then(|| library.map_or(TlsFault::Handshake, classify))
}

#[allow(clippy::wildcard_enum_match_arm, reason = "the library's enums are non-exhaustive")]
pub(crate) fn classify(error: &Error) -> TlsFault {
    match error {
        Error::InvalidCertificate(why) => match why {
            Certificate::UnknownIssuer | Certificate::BadSignature => TlsFault::Untrusted,
            Certificate::Expired
            | Certificate::ExpiredContext { .. }
            | Certificate::NotValidYet
            | Certificate::NotValidYetContext { .. } => TlsFault::Expired,
            Certificate::NotValidForName | Certificate::NotValidForNameContext { .. } => TlsFault::WrongName,
            _ => TlsFault::Unsupported,
        },
        Error::PeerIncompatible(_)
        | Error::AlertReceived(Alert::HandshakeFailure | Alert::ProtocolVersion | Alert::InsufficientSecurity) => {
            TlsFault::Incompatible
        }
        Error::AlertReceived(
            Alert::BadCertificate
            | Alert::UnsupportedCertificate
            | Alert::CertificateRevoked
            | Alert::CertificateExpired
            | Alert::CertificateUnknown
            | Alert::CertificateRequired
            | Alert::UnknownCA
            | Alert::AccessDenied,
        ) => TlsFault::Rejected,
        _ => TlsFault::Handshake,
    }
}

/// The cause, the library's own text and how to fix it, for the log.
pub(crate) fn explain(fault: TlsFault, detail: &dyn std::fmt::Display) -> String {
    let advice = match fault {
        TlsFault::Untrusted => {
            "add its CA to gateway_ca (or client_ca) in [sip.tls], or pin the certificate in [sip.tls.pinned]"
        }
        TlsFault::Expired => "ask the peer to renew its certificate, and check this node's clock",
        TlsFault::WrongName => {
            "address the gateway by a name in its certificate, or pin the certificate in [sip.tls.pinned]"
        }
        TlsFault::Unsupported => {
            "it needs X.509 version 3 (or a pin in [sip.tls.pinned]) and a key of RSA 2048 to 8192, P-256, P-384 or Ed25519"
        }
        TlsFault::Incompatible => "the peer needs TLS 1.3, or TLS 1.2 with ECDHE and AES-GCM or ChaCha20",
        TlsFault::Rejected => {
            "have the peer trust the CA of `cert` in [sip.tls], and check that file's names and dates"
        }
        TlsFault::Handshake => "check that the peer speaks TLS on this port",
    };
    format!("{} ({detail}); {advice}", fault.reason())
}
