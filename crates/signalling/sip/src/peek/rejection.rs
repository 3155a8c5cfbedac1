//! Writes a 503 from a request's raw lines, for a node that has no time to parse it (RFC 3261 §8.2.7).

use super::{CALL_ID, CSEQ, FROM, TO, UnparsedMessagePeek, VIA, next_header};
use crate::flow::Flow;
use crate::param::find_outside_quotes;
use crate::via::Via;
use bytes::Bytes;
use primitives::clock::Wall;
use std::io::Write as _;

/// How long a peer applies the overload control value `oc` (RFC 7339), in milliseconds. Every rejection renews it, so
/// it expires soon after the overload.
const OVERLOAD_CONTROL_VALIDITY_MS: u32 = 1_000;

/// What a 503 tells the sender of a request.
#[derive(Clone, Copy, Debug)]
pub struct OverloadRejection<'a> {
    /// The To tag. It must be the same for every retransmission of the request.
    pub tag: &'a str,
    /// Retry-After, for a peer without overload control.
    pub retry_after_s: u32,
    /// The percentage of requests to hold back, for a peer that offers the loss-based scheme of RFC 7339 §7.
    pub loss_percent: u8,
    /// The time, which orders the `oc` values (`oc-seq`).
    pub now: Wall,
}

impl UnparsedMessagePeek<'_> {
    /// The 503 for this request and the flow to send it on; `None` without a readable Via.
    #[must_use]
    pub fn reject(&self, mut flow: Flow, rejection: OverloadRejection<'_>) -> Option<(Bytes, Flow)> {
        let top = std::str::from_utf8(self.value(VIA)).ok()?;
        let (top, others) = top.split_at(find_outside_quotes(top, b',').unwrap_or(top.len()));
        let via = Via::parse(top)?;
        let mut out = Vec::with_capacity(512);
        out.extend_from_slice(b"SIP/2.0 503 Service Unavailable\r\nVia: ");
        out.extend_from_slice(top.split(';').next()?.trim_end().as_bytes());
        let ViaExtensions { rport, loss } = copy_params(&mut out, &via);
        // Writing to a vector cannot fail.
        let _ = write!(out, ";received={}", flow.remote.ip().to_canonical());
        if rport {
            let _ = write!(out, ";rport={}", flow.remote.port());
        } else if !flow.transport.is_reliable() {
            flow.remote.set_port(via.port.unwrap_or(flow.transport.default_port()));
        }
        if loss {
            let (percent, seconds, ms) = (rejection.loss_percent, rejection.now.0 / 1_000, rejection.now.0 % 1_000);
            let _ = write!(
                out,
                ";oc={percent};oc-algo=\"loss\";oc-validity={OVERLOAD_CONTROL_VALIDITY_MS};oc-seq={seconds}.{ms:03}"
            );
        }
        out.extend_from_slice(others.as_bytes());
        out.extend_from_slice(b"\r\n");
        self.copy_lines(&mut out, rejection.tag);
        // Retry-After would make the peer hold back all of its requests instead of a percentage.
        if !loss {
            let _ = write!(out, "Retry-After: {}\r\n", rejection.retry_after_s);
        }
        out.extend_from_slice(b"Content-Length: 0\r\n\r\n");
        Some((out.into(), flow))
    }

    /// Copies what RFC 3261 §8.2.6.2 requires, except the first Via line.
    fn copy_lines(&self, out: &mut Vec<u8>, tag: &str) {
        let (mut rest, mut has_via) = (self.rest, false);
        while let Some((line, after)) = next_header(rest).filter(|(line, _)| !line.is_empty()) {
            rest = after;
            if TO.value(line).is_some() {
                out.extend_from_slice(line.trim_ascii_end());
                out.extend_from_slice(b";tag=");
                out.extend_from_slice(tag.as_bytes());
            } else if VIA.value(line).is_some() && std::mem::replace(&mut has_via, true)
                || [FROM, CALL_ID, CSEQ].iter().any(|wanted| wanted.value(line).is_some())
            {
                out.extend_from_slice(line);
            } else {
                continue;
            }
            out.extend_from_slice(b"\r\n");
        }
    }
}

/// The extensions that a Via asks for.
struct ViaExtensions {
    rport: bool,
    loss: bool,
}

/// Copies a Via's parameters, except those that the response fills in.
fn copy_params(out: &mut Vec<u8>, via: &Via<'_>) -> ViaExtensions {
    // Every client that sends `oc` must support the loss-based scheme, whatever else it lists (RFC 7339 §4.2).
    let offers = ViaExtensions { rport: via.params.has("rport"), loss: via.params.has("oc") };
    let filled_in = ["received", "rport", "oc", "oc-algo", "oc-validity", "oc-seq"];
    for (name, value) in via.params.iter() {
        if !filled_in.iter().any(|known| known.eq_ignore_ascii_case(name)) {
            let pieces = [";", name, if value.is_some() { "=" } else { "" }, value.unwrap_or("")];
            pieces.iter().for_each(|piece| out.extend_from_slice(piece.as_bytes()));
        }
    }
    offers
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Message, Transport};

    fn reject(via: &str) -> Option<(String, u16)> {
        let request = format!(
            "INVITE sip:b@h SIP/2.0\r\n{via}Max-Forwards: 70\r\nf: <sip:a@h>;tag=1\r\nTo: <sip:b@h> \r\n\
             Call-ID: c\r\nCSeq: 7 INVITE\r\nContact: <sip:a@h>\r\n\r\nTo: body\r\n"
        );
        let flow = Flow::new(Transport::Udp, "192.0.2.1:5060".parse().unwrap(), "192.0.2.2:4000".parse().unwrap());
        let rejection =
            OverloadRejection { tag: "t", retry_after_s: 3, loss_percent: 80, now: Wall(1_800_000_000_042) };
        let (response, flow) = UnparsedMessagePeek::of(request.as_bytes()).unwrap().reject(flow, rejection)?;
        assert!(Message::parse(response.clone()).unwrap().check().is_ok());
        Some((String::from_utf8(response.to_vec()).unwrap(), flow.remote.port()))
    }

    #[test]
    fn the_response_has_every_via_and_retry_after() {
        let via = "v: SIP/2.0/UDP p:5070;branch=z9hG4bKa, SIP/2.0/UDP q;oc\r\nVia: SIP/2.0/UDP r\r\n";
        let expected = "SIP/2.0 503 Service Unavailable\r\n\
            Via: SIP/2.0/UDP p:5070;branch=z9hG4bKa;received=192.0.2.2, SIP/2.0/UDP q;oc\r\nVia: SIP/2.0/UDP r\r\n\
            f: <sip:a@h>;tag=1\r\nTo: <sip:b@h>;tag=t\r\nCall-ID: c\r\nCSeq: 7 INVITE\r\n\
            Retry-After: 3\r\nContent-Length: 0\r\n\r\n";
        assert_eq!(reject(via), Some((expected.to_owned(), 5070)));
        assert_eq!(reject(""), None);
    }

    #[test]
    fn a_peer_with_overload_control_gets_a_percentage_instead_of_retry_after() {
        let (response, port) = reject("Via: SIP/2.0/UDP p;rport;oc;oc-algo=\"loss,A\";branch=z9hG4bKa\r\n").unwrap();
        let via = "Via: SIP/2.0/UDP p;branch=z9hG4bKa;received=192.0.2.2;rport=4000;\
            oc=80;oc-algo=\"loss\";oc-validity=1000;oc-seq=1800000000.042\r\n";
        assert!(response.contains(via) && !response.contains("Retry-After"), "{response}");
        assert_eq!(port, 4000);
    }
}
