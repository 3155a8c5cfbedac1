//! Classifies the protocol field of an `m=` line for the relay, without inspecting packets.

/// The transport protocol of a media stream (RFC 8866 §5.14), as far as a relay has to know it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum MediaProtocol {
    /// RTP in the clear.
    Rtp,
    /// SRTP with keys in the SDP (SDES, RFC 4568).
    Srtp,
    /// SRTP whose keys come out of a DTLS handshake on the same port (RFC 5764).
    DtlsSrtp,
    /// Other datagrams: T.38 over UDPTL, BFCP, data channels.
    Datagrams,
    /// A direct end-to-end connection: TCP, MSRP or an unknown protocol.
    Connection,
}

impl MediaProtocol {
    /// Classifies the `m=` line's protocol, given whether the media has a fingerprint and SDES keys.
    pub(super) fn of(proto: &str, has_fingerprint: impl Fn() -> bool, has_keys: impl Fn() -> bool) -> Self {
        // Fast path for the usual case.
        if proto == "RTP/AVP" {
            return Self::Rtp;
        }
        let has =
            |names: &[&str]| proto.split('/').any(|part| names.iter().any(|name| part.eq_ignore_ascii_case(name)));
        if has(&["TCP"]) || !has(&["RTP", "SRTP", "UDP", "UDPTL", "DTLS"]) {
            return Self::Connection;
        }
        if !has(&["RTP", "SRTP"]) {
            return Self::Datagrams;
        }
        // Before RFC 5764, and in browsers long after, DTLS was signalled by the fingerprint alone.
        if has(&["TLS", "DTLS"]) || (has(&["SAVP", "SAVPF"]) && has_fingerprint() && !has_keys()) {
            return Self::DtlsSrtp;
        }
        if has(&["SAVP", "SAVPF", "SRTP"]) { Self::Srtp } else { Self::Rtp }
    }

    /// Whether the protocol may use a DTLS handshake.
    #[must_use]
    pub const fn may_use_dtls(self) -> bool {
        !matches!(self, Self::Rtp | Self::Srtp)
    }
}

#[cfg(test)]
mod tests {
    use super::super::session::SessionDescription;
    use super::*;

    fn of(proto: &str, more: &str) -> MediaProtocol {
        let session = SessionDescription::parse(format!("v=0\r\nm=audio 4 {proto} 0\r\n{more}").as_bytes()).unwrap();
        session.media(0).unwrap().protocol()
    }

    #[test]
    fn protocol_is_classified_by_its_name_and_keying_attributes() {
        let fingerprint = "a=fingerprint:sha-256 AB\r\n";
        assert_eq!((of("RTP/AVP", ""), of("rtp/avpf", fingerprint)), (MediaProtocol::Rtp, MediaProtocol::Rtp));
        assert_eq!(of("RTP/SAVP", "a=crypto:1 AES_CM_128_HMAC_SHA1_80 inline:k\r\n"), MediaProtocol::Srtp);
        assert_eq!(of("UDP/TLS/RTP/SAVPF", fingerprint), MediaProtocol::DtlsSrtp);
        assert_eq!(of("RTP/SAVPF", fingerprint), MediaProtocol::DtlsSrtp);
        for datagrams in ["udptl", "UDPTL", "UDP", "UDP/TLS/BFCP", "UDP/DTLS/SCTP", "DTLS/SCTP"] {
            assert_eq!(of(datagrams, ""), MediaProtocol::Datagrams, "{datagrams}");
        }
        for connection in ["TCP/MSRP", "TCP", "TCP/RTP/AVP", "TCP/TLS/BFCP", "H.323c"] {
            assert_eq!(of(connection, ""), MediaProtocol::Connection, "{connection}");
        }
    }
}
