//! The SDP of test calls: one audio stream, PCMA or PCMU, with or without SRTP. Telephone events are offered but never
//! sent.

use srtp::Keys;
use std::net::{IpAddr, SocketAddr};

use crate::Codec;

/// The relevant parts of the far end's SDP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RemoteSdp {
    /// The far end's RTP address.
    pub(crate) rtp: SocketAddr,
    /// The first of the far end's codecs that we support.
    pub(crate) codec: Codec,
    /// The far end's SRTP keys, if any.
    pub(crate) keys: Option<Keys>,
}

/// Builds our SDP. `codecs` are in order of preference, and `keys` enable SRTP.
pub(crate) fn describe(rtp: SocketAddr, session: u64, codecs: &[Codec], keys: Option<&Keys>) -> String {
    let family = if rtp.is_ipv4() { "IP4" } else { "IP6" };
    let (ip, port) = (rtp.ip(), rtp.port());
    let types: String = codecs.iter().map(|codec| format!(" {}", codec.payload_type())).collect();
    let maps: String = codecs
        .iter()
        .map(|codec| match codec {
            Codec::Pcma => "a=rtpmap:8 PCMA/8000\r\n",
            Codec::Pcmu => "a=rtpmap:0 PCMU/8000\r\n",
        })
        .collect();
    let protocol = if keys.is_some() { "SAVP" } else { "AVP" };
    let crypto = keys.map(|keys| format!("a=crypto:1 {} {}\r\n", keys.suite(), keys.to_sdes())).unwrap_or_default();
    format!(
        "v=0\r\no=load {session} 1 IN {family} {ip}\r\ns=-\r\nc=IN {family} {ip}\r\nt=0 0\r\n\
         m=audio {port} RTP/{protocol}{types} 101\r\n{crypto}{maps}a=rtpmap:101 telephone-event/8000\r\na=fmtp:101 0-15\r\n\
         a=ptime:20\r\na=sendrecv\r\n"
    )
}

/// Parses the first audio stream of an SDP body; `None` if there is no usable one.
pub(crate) fn read(body: &str) -> Option<RemoteSdp> {
    let (mut session_ip, mut media_ip, mut audio, mut keys) = (None, None, None, None);
    for line in body.lines() {
        if let Some(address) = line.strip_prefix("c=IN IP") {
            let ip: IpAddr = address.split_once(' ')?.1.trim().parse().ok()?;
            if audio.is_none() { session_ip = Some(ip) } else { media_ip = media_ip.or(Some(ip)) }
        } else if let Some(rest) = line.strip_prefix("m=") {
            if audio.is_some() {
                break;
            }
            audio = rest.strip_prefix("audio ");
        } else if let Some(crypto) = line.strip_prefix("a=crypto:") {
            let mut words = crypto.split_whitespace().skip(1);
            let read = || Keys::from_sdes(words.next()?.parse().ok()?, words.next()?).ok();
            keys = keys.or_else(read);
        }
    }
    let mut words = audio?.split_whitespace();
    let port: u16 = words.next()?.parse().ok()?;
    let codec = words.skip(1).find_map(|format| match format {
        "8" => Some(Codec::Pcma),
        "0" => Some(Codec::Pcmu),
        _ => None,
    })?;
    Some(RemoteSdp { rtp: SocketAddr::new(media_ip.or(session_ip)?, port), codec, keys })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sdp_survives_a_round_trip() {
        let rtp = "127.0.9.1:16384".parse().expect("an address");
        let keys = Keys::from_bytes(srtp::Suite::AesCm128HmacSha1_80, &[7; 30]).expect("30 bytes");
        for keys in [None, Some(keys)] {
            let body = describe(rtp, 7, &[Codec::Pcmu, Codec::Pcma], keys.as_ref());
            assert_eq!(body.contains("RTP/SAVP "), keys.is_some());
            assert_eq!(read(&body), Some(RemoteSdp { rtp, codec: Codec::Pcmu, keys }));
        }
        assert_eq!(read("v=0\r\nm=video 5 RTP/AVP 8\r\n"), None);
    }

    #[test]
    fn the_address_of_the_stream_wins_over_that_of_the_session() {
        let body = "c=IN IP4 10.0.0.1\r\nm=audio 4000 RTP/AVP 18 8\r\nc=IN IP4 10.0.0.2\r\n";
        let far = read(body).expect("a stream");
        assert_eq!((far.rtp.to_string().as_str(), far.codec), ("10.0.0.2:4000", Codec::Pcma));
    }
}
