//! A received SIP message, parsed by `rsip`.

mod rsip_workarounds;
#[cfg(test)]
mod tests;

use std::time::Instant;

use rsip::headers::{self, ToTypedHeader as _, UntypedHeader as _};
use rsip::{Error, SipMessage};

/// The compact forms of the headers that the agent reads (RFC 3261 §7.3.3), which `rsip` does not recognise.
const COMPACT_HEADERS: [(&str, &str); 6] =
    [("Via", "v"), ("From", "f"), ("To", "t"), ("Call-ID", "i"), ("Contact", "m"), ("Content-Length", "l")];

/// A message that was rejected, with the reason.
#[derive(Debug, thiserror::Error)]
#[error("received a malformed SIP message ({reason}); if it is valid, extend sip-agent/src/message/gaps.rs:\n{text}")]
pub struct MalformedMessageError {
    reason: String,
    text: String,
}

/// A well-formed request or response.
#[derive(Clone, Debug)]
pub struct Message {
    /// The whole message.
    pub text: String,
    /// When it was read.
    pub arrived: Instant,
    /// The status code; `None` in a request.
    pub code: Option<u16>,
    /// The method in CSeq, which a response has too.
    pub method: String,
    /// The number in CSeq.
    pub cseq: u32,
    /// The branch of the top Via.
    pub branch: String,
    /// The tag of From.
    pub from_tag: Option<String>,
    /// The tag of To.
    pub to_tag: Option<String>,
}

impl Message {
    /// Parses one message, including every Via, From, To, CSeq, Contact and digest challenge in it.
    ///
    /// # Errors
    /// Fails if `rsip` rejects any of these, a mandatory header is missing, or Content-Length is wrong.
    pub fn parse(bytes: &[u8]) -> Result<Self, MalformedMessageError> {
        Self::read(bytes).map_err(|error| MalformedMessageError {
            reason: error.to_string(),
            text: String::from_utf8_lossy(bytes).into_owned(),
        })
    }

    fn read(bytes: &[u8]) -> Result<Self, Error> {
        let (arrived, text) = (Instant::now(), String::from_utf8_lossy(bytes).into_owned());
        let code = match SipMessage::try_from(rsip_workarounds::message(&text))? {
            SipMessage::Request(_) => None,
            SipMessage::Response(response) => Some(response.status_code.code()),
        };
        if length(bytes) != Some(bytes.len()) {
            return Err(Error::ParseError("Content-Length differs from the length of the body".into()));
        }
        let required = |name| values(&text, name).next().ok_or_else(|| Error::missing_header(name));
        required("Call-ID")?;
        let (number, method) = required("CSeq")?.split_once(' ').unwrap_or_default();
        let cseq = headers::CSeq::new(format!("{number} {}", rsip_workarounds::method(method))).into_typed()?.seq;
        if code.is_none() && text.split(' ').next() != Some(method) {
            return Err(Error::ParseError("CSeq names another method".into()));
        }
        let from = headers::From::new(rsip_workarounds::address(required("From")?)).into_typed()?;
        let to = headers::To::new(rsip_workarounds::address(required("To")?)).into_typed()?;
        let vias = values(&text, "Via")
            .flat_map(rsip_workarounds::list)
            .map(|via| headers::Via::new(rsip_workarounds::via(&via)).into_typed());
        let vias = vias.collect::<Result<Vec<_>, _>>()?;
        let branch =
            vias.first().and_then(|via| via.branch()).ok_or_else(|| Error::missing_header("Via with branch"))?;
        for contact in values(&text, "Contact").flat_map(rsip_workarounds::list) {
            headers::Contact::new(rsip_workarounds::address(&contact)).into_typed()?;
        }
        for challenge in values(&text, "WWW-Authenticate").chain(values(&text, "Proxy-Authenticate")) {
            headers::WwwAuthenticate::new(rsip_workarounds::challenge(challenge)).into_typed()?;
        }
        let [from_tag, to_tag] = [from.tag(), to.tag()].map(|tag| tag.map(ToString::to_string));
        Ok(Self { arrived, code, method: method.to_owned(), cseq, branch: branch.to_string(), from_tag, to_tag, text })
    }

    /// Whether it is a request with this method.
    pub fn is_request(&self, method: &str) -> bool {
        self.code.is_none() && self.method == method
    }

    /// The value of the first header line with this name; empty if there is none.
    pub fn header(&self, name: &str) -> &str {
        values(&self.text, name).next().unwrap_or_default()
    }

    /// The value of Call-ID.
    pub fn call_id(&self) -> &str {
        self.header("Call-ID")
    }

    /// The body, which may be empty.
    pub fn body(&self) -> &str {
        self.text.split_once("\r\n\r\n").unwrap_or_default().1
    }

    /// The URI of the first Contact.
    pub(crate) fn contact(&self) -> Option<&str> {
        values(&self.text, "Contact").next().map(|contact| contact.split(['<', '>']).nth(1).unwrap_or(contact))
    }

    /// The MD5 challenge of a 401 or 407, and the name of the header that answers it.
    pub(crate) fn challenge(&self) -> Option<(&str, &'static str)> {
        let (name, answer) = match self.code? {
            401 => ("WWW-Authenticate", "Authorization"),
            407 => ("Proxy-Authenticate", "Proxy-Authorization"),
            _ => return None,
        };
        Some((values(&self.text, name).find(|value| !value.contains("algorithm=SHA"))?, answer))
    }

    /// Writes a response to this request (RFC 3261 §8.2.6). `head` is the status code and reason phrase, optionally
    /// followed by header lines. `tag` is added to a To without one. `sdp` may be empty.
    pub fn response(&self, head: &str, tag: &str, sdp: &str) -> String {
        let mut text = format!("SIP/2.0 {}\r\n", head.trim_end());
        for name in ["Via", "Record-Route", "From", "Call-ID", "CSeq"] {
            values(&self.text, name).for_each(|value| text.extend([name, ": ", value, "\r\n"]));
        }
        let tag = if self.to_tag.is_some() { String::new() } else { format!(";tag={tag}") };
        finish(&format!("{text}To: {}{tag}\r\n", self.header("To")), sdp)
    }
}

/// Completes a message. The body is SDP unless `head` has a Content-Type.
pub(crate) fn finish(head: &str, body: &str) -> String {
    let kind = if body.is_empty() || head.contains("Content-Type:") { "" } else { "Content-Type: application/sdp\r\n" };
    format!("{head}{kind}Content-Length: {}\r\n\r\n{body}", body.len())
}

/// The length in bytes that the first message declares, once its headers are complete.
pub(crate) fn length(bytes: &[u8]) -> Option<usize> {
    let head = bytes.windows(4).position(|end| end == b"\r\n\r\n")? + 4;
    let text = String::from_utf8_lossy(&bytes[..head]);
    Some(head + values(&text, "Content-Length").find_map(|value| value.parse().ok()).unwrap_or(0))
}

fn values<'t>(text: &'t str, name: &str) -> impl Iterator<Item = &'t str> {
    let lines = text.lines().skip(1).take_while(|line| !line.is_empty()).filter_map(|line| line.split_once(':'));
    lines
        .filter(move |(found, _)| {
            found.eq_ignore_ascii_case(name) || found.len() == 1 && COMPACT_HEADERS.contains(&(name, found))
        })
        .map(|(_, value)| value.trim())
}
