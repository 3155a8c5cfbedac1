//! Explains connection errors and how to fix them.

use std::io::ErrorKind;

/// Translates the HTTP client's socket or certificate error into advice.
pub(super) fn why(base: &str, seen: &ureq::Error) -> String {
    let is_io = |kind: ErrorKind| matches!(seen, ureq::Error::Io(error) if error.kind() == kind);
    // A failed handshake appears as several error variants with the same inner cause.
    let inner = format!("{seen:?}");
    let why = match () {
        () if is_io(ErrorKind::ConnectionRefused) => {
            "no node answers there; start one, or name another with --node or TANDEM_NODE"
        }
        () if matches!(seen, ureq::Error::Timeout(_)) || is_io(ErrorKind::TimedOut) => {
            "the request timed out; check that the node is up and that no firewall blocks it"
        }
        () if matches!(seen, ureq::Error::HostNotFound) || inner.contains("failed to lookup address") => {
            "the host name does not resolve; correct --node or TANDEM_NODE"
        }
        () if matches!(seen, ureq::Error::BadUri(_) | ureq::Error::Http(_)) => {
            "this is not a valid node URL; write it as http://127.0.0.1:8060"
        }
        () if inner.contains("UnknownIssuer") => {
            "its certificate is not signed by a trusted CA; name the CA with --ca or TANDEM_CA"
        }
        () if inner.contains("NotValidForName") => {
            "its certificate is for another name; use a name from the certificate"
        }
        () if inner.contains("Expired") || inner.contains("NotValidYet") => {
            "its certificate is not valid now; renew it, or set the clock of this machine"
        }
        () if inner.contains("InvalidContentType") => "it does not speak HTTPS; write http://",
        () => {
            return format!(
                "{base}: no node answers there ({seen}); start one, or name another with --node or TANDEM_NODE"
            );
        }
    };
    format!("{base}: {why}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_errors_are_reported_with_a_hint() {
        let io = |kind: ErrorKind| ureq::Error::Io(kind.into());
        for (seen, words) in [
            (io(ErrorKind::ConnectionRefused), "start one"),
            (io(ErrorKind::TimedOut), "firewall"),
            (ureq::Error::HostNotFound, "host name does not resolve"),
            (ureq::Error::BadUri("x".into()), "http://127.0.0.1:8060"),
            (ureq::Error::Io(std::io::Error::other("InvalidCertificate(UnknownIssuer)")), "--ca"),
            (io(ErrorKind::ConnectionReset), "no node answers there ("),
        ] {
            let message = why("http://a", &seen);
            assert!(message.starts_with("http://a: ") && message.contains(words), "{message}");
        }
    }
}
