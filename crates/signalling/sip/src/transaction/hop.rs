//! The two hop-by-hop requests that follow the INVITE's path: the ACK of a failure, and CANCEL.

use crate::build::MessageBuilder;
use crate::message::Message;
use crate::method::Method;
use crate::name::Name;
use bytes::Bytes;

/// The ACK for a final response other than 2xx, on the INVITE's own branch (RFC 3261 §17.1.1.3).
#[must_use]
pub fn ack_for(invite: &Message, response: &Message) -> Bytes {
    let mut ack = along(invite, Method::Ack);
    ack.copy_ref(response, &[Name::To]);
    // An ACK cannot be challenged, so it repeats the INVITE's credentials (RFC 3261 §22.1).
    ack.copy_ref(invite, &[Name::Authorization, Name::ProxyAuthorization]);
    ack.finish()
}

/// The CANCEL for a request, on the same branch (RFC 3261 §9.1). `reason` has one Reason value (RFC 3326) per line.
/// Each gets its own header, since some peers read only the first value of a list.
#[must_use]
pub fn cancel_for(request: &Message, reason: Option<&str>) -> Bytes {
    let mut cancel = along(request, Method::Cancel);
    cancel.copy_ref(request, &[Name::To]);
    reason.iter().flat_map(|reason| reason.lines()).for_each(|reason| cancel.add(Name::Reason, reason));
    cancel.finish()
}

/// Builds a request with another method but the same Request-URI, top Via, routes, From, Call-ID and CSeq number.
fn along(request: &Message, method: Method) -> MessageBuilder {
    let mut builder = MessageBuilder::request(method, request.uri());
    builder.add_pieces(Name::Via, &[request.values(Name::Via).next().unwrap_or("")]);
    builder.copy_ref(request, &[Name::Route]);
    builder.add_number(Name::MaxForwards, 70);
    builder.copy_ref(request, &[Name::From, Name::CallId]);
    builder.add_cseq(request.cseq().map_or(0, |cseq| cseq.number), method.token());
    builder
}
