//! The SIP messages of a test call, parsed and built by `rsip`, independently of the node that is being tested.
//!
//! URIs stay text, because `rsip` can neither parse nor print an IPv6 reference.

use bytes::Bytes;
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use rsip::prelude::{HasHeaders as _, HeadersExt as _, ToTypedHeader as _, UntypedHeader as _};
use rsip::{Header, Headers, Host, Method, Request, Response, SipMessage, StatusCode, Uri, Version};
use sip::multipart::{Multipart, is_sdp};
use std::net::SocketAddr;

/// The headers that the agent reads. The others may come from a carrier, in syntax that `rsip` rejects.
const PARSED_HEADERS: [&str; 7] = ["Via", "From", "To", "Call-ID", "CSeq", "Contact", "Content-Type"];

/// A random number for a Call-ID, nonce or STUN transaction.
pub(crate) fn random() -> u64 {
    StdRng::from_os_rng().random()
}

/// A message from the node.
pub(crate) struct Message(SipMessage);

impl Message {
    /// `None` if the datagram is not SIP.
    pub(crate) fn parse(datagram: &[u8]) -> Option<Self> {
        let text = String::from_utf8_lossy(datagram);
        let (head, body) = text.split_once("\r\n\r\n")?;
        let mut lines = head.lines();
        // `rsip` rejects some valid reason phrases, Request-URIs and methods. The method is read from CSeq instead.
        let mut kept = match lines.next()?.strip_prefix("SIP/2.0 ") {
            Some(status) => format!("SIP/2.0 {} Reason\r\n", status.get(..3)?),
            None => "INFO sip:agent SIP/2.0\r\n".to_owned(),
        };
        for (name, value) in lines.filter_map(|line| line.split_once(':')) {
            // Content-Type is passed on with a carrier's body, possibly in its compact form.
            let name = if name.eq_ignore_ascii_case("c") { "Content-Type" } else { name.trim_end() };
            if PARSED_HEADERS.iter().any(|known| known.eq_ignore_ascii_case(name)) {
                kept.extend([name, ":", value, "\r\n"]);
            }
        }
        SipMessage::try_from(format!("{kept}\r\n{body}")).ok().map(Self)
    }

    /// The status code; `None` for a request.
    pub(crate) fn code(&self) -> Option<u16> {
        match &self.0 {
            SipMessage::Request(_) => None,
            SipMessage::Response(response) => Some(response.status_code.code()),
        }
    }

    /// The method of the transaction; `None` for an extension method.
    pub(crate) fn method(&self) -> Option<Method> {
        Some(self.0.cseq_header().ok()?.typed().ok()?.method)
    }

    pub(crate) fn to_tag(&self) -> Option<&str> {
        self.0.to_header().ok()?.value().rsplit_once(";tag=")?.1.split(';').next()
    }

    /// The CSeq number.
    pub(crate) fn sequence(&self) -> Option<u32> {
        Some(self.0.cseq_header().ok()?.typed().ok()?.seq)
    }

    /// The decimal digit in an `application/dtmf-relay` body.
    pub(crate) fn digit(&self) -> Option<u8> {
        let body = std::str::from_utf8(self.0.body()).ok()?;
        body.lines().find_map(|line| line.strip_prefix("Signal=")?.trim().parse().ok())
    }

    /// The body if it is SDP, or its SDP part.
    pub(crate) fn sdp(&self) -> Option<Bytes> {
        let kind = self
            .0
            .headers()
            .iter()
            .find_map(|header| if let Header::ContentType(kind) = header { Some(kind.value()) } else { None })?;
        let body = Bytes::from(self.0.body().clone());
        if is_sdp(kind) {
            return Some(body);
        }
        let parts = Multipart::parse(kind, body)?;
        parts.sdp().map(|part| parts.content(part))
    }
}

/// What identifies the agent's requests: those of the INVITE transaction, or those of the dialog.
#[derive(Clone)]
pub(crate) struct SipRequestAddressing {
    local: SocketAddr,
    /// The Request-URI.
    target: String,
    from: String,
    to: String,
    call_id: String,
    /// The CSeq number of the INVITE.
    sequence: u32,
    credentials: Option<Header>,
}

impl SipRequestAddressing {
    /// For a call from the agent at `local` to the URI `target`. Without the URI of a `caller`, it is anonymous.
    pub(crate) fn new(local: SocketAddr, caller: Option<&str>, target: &str, call_id: &str) -> Self {
        let from = caller
            .map_or_else(|| "\"Anonymous\" <sip:anonymous@anonymous.invalid>".to_owned(), |uri| format!("<{uri}>"));
        let (from, to) = (format!("{from};tag=test"), format!("<{target}>"));
        Self { local, from, to, target: target.to_owned(), call_id: call_id.to_owned(), sequence: 1, credentials: None }
    }

    /// For the INVITE that answers the challenge in `response` (RFC 3261 §22.2). `None` if there is no challenge, or if
    /// one was answered already.
    pub(crate) fn authorized(&self, response: &[u8], username: &str, password: &str) -> Option<Self> {
        let response = sip::Message::parse(Bytes::copy_from_slice(response)).ok()?;
        let mut challenge = sip::digest::Challenge::choose(&response).filter(|_| self.credentials.is_none())?;
        let value = challenge.authorize(username, password, "INVITE", &self.target, random());
        let name = if response.code() == Some(407) { "Proxy-Authorization" } else { "Authorization" };
        Some(Self { sequence: self.sequence + 1, credentials: Some(Header::Other(name.into(), value)), ..self.clone() })
    }

    /// Whether a response belongs to the latest INVITE.
    pub(crate) fn is_current(&self, response: &Message) -> bool {
        response.sequence() == Some(self.sequence)
    }

    /// For the requests after a final response. Only a 2xx changes the target (RFC 3261 §12.1.2, §17.1.1.3).
    pub(crate) fn after(&self, response: &Message) -> Self {
        let to = response.0.to_header().map_or(self.to.as_str(), |to| to.value());
        let contact = response.0.contact_header().ok().filter(|_| response.code() < Some(300));
        let target = contact.and_then(|contact| contact.value().split(['<', '>']).nth(1)).unwrap_or(&self.target);
        let sequence = response.sequence().map_or(self.sequence, |sequence| sequence.min(self.sequence));
        Self { to: to.to_owned(), target: target.to_owned(), sequence, ..self.clone() }
    }

    /// A request in the transaction that the method `transaction` starts.
    pub(crate) fn request(&self, method: Method, transaction: Method, sdp: Option<String>) -> Vec<u8> {
        let (local, seq) = (self.local, self.sequence + u32::from(method == Method::Bye));
        let via = format!("SIP/2.0/UDP {local};branch=z9hG4bK{}{transaction}{seq};rport", local.port());
        let mut headers = vec![
            Header::Via(via.into()),
            Header::MaxForwards("70".into()),
            Header::From(self.from.as_str().into()),
            Header::To(self.to.as_str().into()),
            Header::CallId(self.call_id.as_str().into()),
            rsip::typed::CSeq { seq, method }.into(),
        ];
        headers.extend(self.credentials.clone().filter(|_| method == Method::Invite));
        let (headers, body) = self.with_body(headers, sdp);
        // A host name is printed as it is.
        let uri = Uri { host_with_port: Host::from(self.target.as_str()).into(), ..Uri::default() };
        Request { method, uri, version: Version::V2, headers, body }.into()
    }

    /// The response to a request in the dialog (RFC 3261 §8.2.6.2).
    pub(crate) fn response(&self, request: &Message, status_code: StatusCode, sdp: Option<String>) -> Vec<u8> {
        let copied =
            request.0.headers().iter().filter(|header| !matches!(header, Header::Contact(_) | Header::ContentType(_)));
        let (headers, body) = self.with_body(copied.cloned().collect(), sdp);
        Response { status_code, version: Version::V2, headers, body }.into()
    }

    fn with_body(&self, mut headers: Vec<Header>, sdp: Option<String>) -> (Headers, Vec<u8>) {
        if sdp.is_some() {
            headers.push(Header::Contact(format!("<sip:test@{}>", self.local).into()));
            headers.push(Header::ContentType("application/sdp".into()));
        }
        let body = sdp.unwrap_or_default().into_bytes();
        headers.push(Header::ContentLength(body.len().to_string().into()));
        (headers.into(), body)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADERS: &str = "Via: SIP/2.0/UDP [::1]:7000;branch=z9hG4bK1\r\nFrom: <sip:a@[::1]>;tag=test\r\n\
        To: <sip:b@[::1]>;tag=far\r\nCall-ID: id\r\nX-Carrier : folded\r\n line\r\nContact: <sip:1.2.3@[::1]:5060>\r\n";

    fn addressing() -> SipRequestAddressing {
        SipRequestAddressing::new("[::1]:7000".parse().unwrap(), None, "sip:+442079460000@[::1]:5060;user=phone", "id")
    }

    #[test]
    fn only_an_answer_moves_requests_to_its_contact() {
        for (code, target) in [(200, "sip:1.2.3@[::1]:5060"), (302, "sip:+442079460000@[::1]:5060;user=phone")] {
            let text = format!("SIP/2.0 {code} \r\n{HEADERS}CSeq: 1 INVITE\r\nc: application/sdp\r\n\r\nv=0\r\n");
            let response = Message::parse(text.as_bytes()).unwrap();
            assert_eq!(
                (response.code(), response.method(), response.to_tag()),
                (Some(code), Some(Method::Invite), Some("far"))
            );
            assert_eq!(response.sdp().unwrap(), "v=0\r\n");
            let ack = addressing().after(&response).request(Method::Ack, Method::Ack, None);
            assert!(ack.starts_with(format!("ACK {target} SIP/2.0\r\n").as_bytes()));
            assert_eq!(sip::Message::parse(Bytes::from(ack)).unwrap().to_tag(), Some("far"));
        }
    }

    #[test]
    fn request_with_any_method_can_be_answered_over_ipv6() {
        for (name, method) in [("BYE", Some(Method::Bye)), ("UPDATE", Some(Method::Update)), ("PING", None)] {
            let text = format!("{name} sip:test@[::1]:7000 SIP/2.0\r\n{HEADERS}CSeq: 2147483647 {name}\r\n\r\n");
            let request = Message::parse(text.as_bytes()).unwrap();
            assert_eq!((request.code(), request.method()), (None, method));
            let response = addressing().response(&request, StatusCode::OK, Some("v=0\r\n".into()));
            let response = sip::Message::parse(Bytes::from(response)).unwrap();
            assert_eq!((response.code(), response.has_sdp()), (Some(200), true));
        }
    }
}
