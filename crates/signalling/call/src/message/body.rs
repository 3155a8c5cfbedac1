//! Forwards message bodies. SDP is replaced, also inside a multipart body (emergency calls with a location,
//! encapsulated ISUP). All other parts and bodies pass byte for byte here; `core/sip_i.rs` then decides on ISUP.

use bytes::Bytes;
use sip::multipart::Multipart;
use sip::{Message, MessageBuilder, Name};
use std::borrow::Cow;

/// The content type and body to forward, with the message's SDP replaced by `sdp`. Without `sdp`, only a body that has
/// no SDP is forwarded.
pub(crate) fn body_with_sdp<'a>(message: &'a Message, sdp: Option<&'a [u8]>) -> (&'a str, Cow<'a, [u8]>) {
    let kind = message.get(Name::ContentType).unwrap_or("text/plain");
    match sdp {
        None if message.has_sdp() => ("", Cow::Borrowed(b"")),
        None => (kind, Cow::Owned(message.body().to_vec())),
        Some(sdp) => match parts_with_sdp(message, kind) {
            Some((parts, at)) => (kind, Cow::Owned(parts.replace(at, sdp))),
            None => ("application/sdp", Cow::Borrowed(sdp)),
        },
    }
}

/// The parts of a multipart body, and the index of the SDP part.
fn parts_with_sdp(message: &Message, kind: &str) -> Option<(Multipart, usize)> {
    let is_multipart = kind.get(..10).is_some_and(|lead| lead.eq_ignore_ascii_case("multipart/"));
    let parts = is_multipart.then(|| Multipart::parse(kind, message.body())).flatten()?;
    let at = parts.sdp()?;
    Some((parts, at))
}

/// Finishes a message with the forwarded body of another.
pub(crate) fn finish_with_forwarded_body(builder: MessageBuilder, message: &Message, sdp: Option<&Bytes>) -> Bytes {
    let (kind, body) = body_with_sdp(message, sdp.map(|sdp| &**sdp));
    let bytes = builder.finish_with(kind, &body);
    if !isup::is_present(message) || sdp.is_some() == message.has_sdp() {
        return bytes;
    }
    // Adding or omitting SDP has replaced the whole body, but the ISUP still applies.
    let Ok(finished) = Message::parse(bytes.clone()) else { return bytes };
    let mut body = isup::SplitBody::of(&finished);
    body.copy_from(message);
    body.finish(&[])
}
